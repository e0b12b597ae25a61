//! Renewals of the policy bundle: immediate, scheduled, competing with changes, and the reminders about them.

use crate::harness::admins::{self, ALICE, BOB, NO_CHANGE, PERMISSIVE, RESTRICTIVE, TestBundle, state, wait_active};
use crate::harness::certs::write_secret;
use crate::harness::cluster::Cluster;
use crate::harness::sinks::{self, Receiver};
use crate::harness::states::{LONG_S, restart_ahead, wait_all_connected};
use crate::harness::wait::wait_until;
use crate::harness::{programs, released};
use tally_domain::{Edition, Reason};
use tally_node::timings::Task;

const DAY_MS: u64 = 24 * 3_600_000;
const RENEW: &str = "tally policy renew --key alice.key --key bob.key";

/// Starts three nodes under a bundle that is valid for 30 days. The first has a Slack sink with the default events.
async fn start(mut cluster: Cluster) -> (Cluster, TestBundle, Receiver) {
    let first = admins::sign_first(&cluster, 30 * DAY_MS);
    admins::set_delay(&cluster, LONG_S);
    for (file, seed) in [("alice.key", ALICE), ("bob.key", BOB)] {
        write_secret(&cluster.file(file), format!("ed25519:{}\n", hex::encode([seed; 32])).as_bytes());
    }
    let chat = Receiver::start(Some(&cluster.authority.issue("spiffe://test/receiver"))).await;
    write_secret(&cluster.nodes[0].dir.join("slack"), chat.url("slack").as_bytes());
    let sink = "[[sink]]\nname = \"slack\"\nkind = \"slack\"\nurl_file = \"slack\"\nca = \"../ca.pem\"\n\
         allow = [\"127.0.0.1\"]\ntenants = [\"acme\"]\n";
    sinks::configure(&cluster, 0, sink);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    wait_all_connected(&cluster).await;
    (cluster, first, chat)
}

#[track_caller]
fn expect(cluster: &Cluster, code: i32, line: &str, part: &str) {
    let output = cluster.run_text(code, line);
    println!("$ {line}\n{output}");
    assert!(output.contains(part), "expected: {part}");
}

async fn wait_notice(chat: &Receiver, part: &str) {
    wait_until(part, async || chat.deliveries("slack").iter().any(|notice| notice.body.contains(part))).await;
}

async fn wait_state(cluster: &Cluster, nodes: std::ops::Range<usize>, version: u64, wanted: &str) {
    for i in nodes {
        wait_until(&format!("version {version} is {wanted}"), async || state(cluster, i, version).await == wanted)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scheduled_renewal_yields_to_changes_and_starts_by_itself() {
    let (mut cluster, first, chat) = start(Cluster::prepare(3)).await;
    expect(&cluster, 1, &format!("{RENEW} --start 31d"), "choose an earlier start");
    expect(&cluster, 4, "tally policy renew --key alice.key --start 20d", "renew renewal-2.bundle --key");
    expect(&cluster, 4, "tally policy renew renewal-2.bundle --key alice.key", "already signed");
    expect(&cluster, 4, "tally policy renew mistyped.bundle --key bob.key", "starts a NEW renewal");
    expect(&cluster, 0, "tally policy renew renewal-2.bundle --key bob.key", "SCHEDULED version 2");
    expect(&cluster, 5, "tally policy activate 2", "no vote before its start");

    // A later change is not blocked, and voids the renewal.
    tally_cli_support::bundle::create(&cluster.file("next"), &first.next(2, RESTRICTIVE, &[]).files).unwrap();
    expect(&cluster, 1, "tally policy sign next --previous first.bundle --dry-run", "set `version = 3`");
    let third = first.next(3, RESTRICTIVE, &[ALICE, BOB]);
    std::fs::write(cluster.file("3.bundle"), third.bytes()).unwrap();
    expect(&cluster, 1, &format!("{RENEW} 3.bundle"), "is not a renewal");
    expect(&cluster, 0, "tally policy propose 3.bundle", "renewal version 2 is now void");
    wait_notice(&chat, "Renewal version 2 will not start").await;
    expect(&cluster, 0, "tally node status", "renewal version 2 is void");
    expect(&cluster, 1, &format!("{RENEW} renewal-2.bundle"), "is void");
    expect(&cluster, 0, "tally policy veto 2", "VETOED");

    // A renewal that has started waits for a pending change, and continues when that is vetoed.
    admins::propose(&cluster.at(0), &third.next(4, PERMISSIVE, &[ALICE, BOB])).await.unwrap();
    expect(&cluster, 1, RENEW, "version 4 is pending");
    expect(&cluster, 1, &format!("{RENEW} --start 20h"), "would make this renewal void");
    let fifth = third.next(5, NO_CHANGE, &[ALICE, BOB]);
    admins::propose(&cluster.at(1), &fifth).await.unwrap();
    cluster.wait_rounds(0, Task::Housekeeping, 1).await;
    wait_state(&cluster, 0..3, 5, "held").await;
    expect(&cluster, 0, "tally policy veto 4", "VETOED");
    wait_state(&cluster, 0..3, 5, "active").await;
    admins::propose(&cluster.at(0), &fifth.next(6, PERMISSIVE, &[ALICE, BOB])).await.unwrap();
    expect(&cluster, 0, &format!("{RENEW} --supersede"), "version 6, which was pending");

    // Scheduled renewals and their vetoes survive restarts.
    expect(&cluster, 0, &format!("{RENEW} --start 10d"), "SCHEDULED version 8");
    expect(&cluster, 0, "tally policy veto 8", "VETOED");
    expect(&cluster, 0, &format!("{RENEW} --start 25d"), "SCHEDULED version 9");
    restart_ahead(&mut cluster, 23 * DAY_MS).await;
    wait_notice(&chat, "A renewal is scheduled for").await;
    wait_state(&cluster, 0..3, 9, "scheduled").await;
    restart_ahead(&mut cluster, 25 * DAY_MS).await;
    wait_state(&cluster, 0..3, 9, "active").await;
    cluster.run_text(0, "tally audit export --out logs");
    assert!(!cluster.run_text(0, "tally audit verify logs --bundle first.bundle").contains("voted for"));
}

/// All three votes are needed, so one vote for each bundle would leave the active bundle without a successor for ever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewal_and_a_change_never_split_the_votes() {
    let (mut cluster, first, _chat) = start(Cluster::prepare(3)).await;
    let renewal = first.next(2, NO_CHANGE, &[ALICE, BOB]);
    let voter = crate::successors::only_one_votes(&mut cluster, &[0, 1, 2], &renewal).await;

    // Only one node has voted for the renewal. The others receive a change while that node is down.
    let others = [(voter + 1) % 3, (voter + 2) % 3];
    others.into_iter().for_each(|i| cluster.launch(i, &[]));
    let change = first.next(3, RESTRICTIVE, &[ALICE, BOB]);
    for i in others {
        cluster.wait_serving(i).await;
        assert_eq!(admins::propose(&cluster.at(i), &change).await.unwrap().proposal.state, "ready");
        assert_eq!(state(&cluster, i, 2).await, "held");
    }
    cluster.launch(voter, &[]);
    cluster.wait_serving(voter).await;
    wait_state(&cluster, 0..3, 2, "active").await;

    // A renewal that lacks a node has used no votes, so a later change still wins.
    cluster.stop(2);
    expect(&cluster, 5, RENEW, "--accept-node node-3=none");
    expect(&cluster, 5, RENEW, "No new renewal was signed");
    expect(&cluster, 5, "tally node status", "--accept-node node-3=none");
    let change = renewal.next(5, RESTRICTIVE, &[ALICE, BOB]);
    admins::propose(&cluster.at(0), &change).await.unwrap();
    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    wait_state(&cluster, 0..3, 5, "active").await;

    // The printed step works.
    cluster.stop(2);
    expect(&cluster, 5, RENEW, "Next (each other operator)");
    for node in &cluster.nodes[..2] {
        assert!(node.tallyd().args(["--accept-node", "node-3=none"]).output().unwrap().status.success());
    }
    wait_state(&cluster, 0..2, 6, "active").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_version_skips_a_void_bundle_that_only_one_node_has_seen() {
    let (mut cluster, first, _chat) = start(Cluster::prepare(3)).await;
    (0..2).for_each(|i| cluster.kill(i));
    admins::propose(&cluster.at(2), &first.next(3, PERMISSIVE, &[ALICE, BOB])).await.unwrap();
    cluster.kill(2);
    for i in 0..2 {
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
        assert!(cluster.nodes[i].tallyd().args(["--accept-node", "node-3=none"]).output().unwrap().status.success());
    }
    admins::propose(&cluster.at(0), &first.next(2, NO_CHANGE, &[ALICE, BOB])).await.unwrap();
    wait_state(&cluster, 0..2, 2, "active").await;

    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    expect(&cluster, 0, "tally policy fetch next", "has `version = 4`");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_cluster_of_edition_two_is_reminded_and_renews_after_expiry() {
    let (mut cluster, first, chat) = start(Cluster::prepare(3).with_edition(2)).await;
    tally_cli_support::bundle::create(&cluster.file("next"), &first.next(2, NO_CHANGE, &[]).files).unwrap();
    cluster.run_text(0, "tally policy sign next --previous first.bundle --key alice.key --out next.bundle");
    let validity = TestBundle::read(&cluster.file("next.bundle")).bundle.header().validity.unwrap();
    assert_eq!(validity.not_after, validity.not_before.plus(30 * DAY_MS), "the released default of --days");
    expect(&cluster, 1, &format!("{RENEW} --start 20d"), "requires bundle edition 3");
    expect(&cluster, 0, &format!("{RENEW} --days 8"), "ACTIVE version 2");
    wait_notice(&chat, "Version 2 expires at").await;
    cluster.wait_rounds(0, Task::Housekeeping, 2).await;
    assert_eq!(chat.deliveries("slack").len(), 1);
    restart_ahead(&mut cluster, 9 * DAY_MS).await;
    wait_notice(&chat, "Version 2 expired at").await;
    expect(&cluster, 0, "tally events --type bundle.expired", "bundle.expired policy");
    expect(&cluster, 0, RENEW, "ACTIVE version 3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newest_edition_is_refused_until_the_released_node_is_updated() {
    let (mut cluster, first) = released::prepare();

    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    for i in [1, 0] {
        update(&mut cluster, i).await;
    }
    let knows_editions = async || cluster.at(0).node().await.unwrap().peers.iter().all(|peer| peer.edition.is_some());
    wait_until("node-1 knows the editions of its peers", knows_editions).await;
    let from = format!("edition = {}", released::edition());
    let to = format!("edition = {}\nmax_validity = \"400d\"", Edition::NEWEST);
    let next = first.next_within(2, ("bundle.toml", &from, &to), &[ALICE, BOB], 400 * DAY_MS);
    let error = admins::propose(&cluster.at(0), &next).await.unwrap_err();
    let refused = error.refused().unwrap();
    assert_eq!((refused.reason, &*refused.metadata["update_first"]), (Reason::BundleEdition, "node-3"));
    tally_cli_support::bundle::create(&cluster.file("next"), &next.files).unwrap();
    let sign = "tally policy sign next --previous first.bundle --dry-run";
    expect(&cluster, 1, sign, &format!("node-3 cannot read bundle edition {}", Edition::NEWEST));

    update(&mut cluster, 2).await;
    released::wait_all_updated(&cluster).await;
    assert!(!admins::propose(&cluster.at(0), &next).await.unwrap().proposal.tightens);
    wait_active(&cluster, 0, &next).await;
}

async fn update(cluster: &mut Cluster, i: usize) {
    cluster.stop(i);
    cluster.nodes[i].program = programs::path("tallyd");
    cluster.launch(i, &[]);
    cluster.wait_serving(i).await;
}
