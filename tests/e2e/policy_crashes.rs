//! Nodes are unreachable, killed or given other files while bundles change. The highest version stays active, and all
//! nodes converge on it.

use crate::harness::admins::{self, *};
use crate::harness::cluster::{Cluster, expect_start_failure, tallyd};
use crate::harness::requests::*;
use crate::harness::states::LONG_S;
use crate::harness::wait::wait_until;
use tally_audit_verify::verify::{TrustedInputs, verify_together};
use tally_client::RequestParams;
use tally_domain::Reason;
use tally_domain::activation::BundleName;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_3_node_killed_at_any_durable_write_converges_on_the_bundle_of_its_peers() {
    let (mut cluster, first) = admins::start().await;
    let mut chain = vec![first];
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    let places = ["bundle-seen", "bundle-ready", "bundle-vote", "bundle-active"];
    let moments = places.iter().flat_map(|place| [format!("{place}.before"), format!("{place}.after")]);
    for (n, place) in moments.enumerate() {
        // The victim alternates between the node that receives the proposal and one of its peers.
        let victim = n % 2;
        let requested = 0;
        cluster.kill(victim);
        cluster.launch(victim, &[("TALLY_FAILPOINT", &place)]);
        cluster.wait_serving(victim).await;
        let last = chain.last().unwrap();
        let next = last.next(last.bundle.version() + 1, NO_CHANGE, &[ALICE, BOB]);
        // It may have died before it could answer.
        let _ = admins::propose(&cluster.at(requested), &next).await;
        cluster.wait_for_crash(victim).await;
        cluster.launch(victim, &[]);
        cluster.wait_serving(victim).await;
        // Propose again, because the proposal can be lost if the receiving node crashed before announcing it.
        admins::propose(&cluster.at(requested), &next).await.unwrap();
        for i in 0..3 {
            wait_active(&cluster, i, &next).await;
        }
        sign(&cluster.at(victim), message_params(&place)).await.unwrap();
        chain.push(next);
    }
    assert_eq!(chain.len(), 9);
    verify_logs(&cluster, &chain.iter().collect::<Vec<_>>()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_a_node_killed_in_its_first_start_starts_again() {
    let (mut cluster, first) = admins::prepare();
    for (i, place) in ["start.before", "start.after"].into_iter().enumerate() {
        cluster.launch(i, &[("TALLY_FAILPOINT", place)]);
        cluster.wait_for_crash(i).await;
    }
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    verify_logs(&cluster, &[&first]).await;
}

/// Waits until a node has received a veto.
async fn wait_for_veto(cluster: &Cluster, i: usize, version: u64) {
    let is_vetoed = async || state(cluster, i, version).await == "vetoed";
    wait_until(&format!("node {i} has the veto of version {version}"), is_vetoed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_3_veto_holds_once_durable_and_can_be_retried_until_then() {
    let (mut cluster, first) = admins::start_with_delay(LONG_S).await;
    let client = cluster.client("payouts-1");
    let mut vetoed = Vec::new();
    // The victim is either the node that receives the veto or one of its peers.
    let places = [(0, "before"), (0, "after"), (1, "before"), (1, "after")];
    for (version, (victim, moment)) in (2..).zip(places) {
        let permissive = first.next(version, PERMISSIVE, &[ALICE, BOB]);
        assert_eq!(admins::propose(&client, &permissive).await.unwrap().proposal.state, "waiting");
        let name = BundleName { version, digest: permissive.digest() };
        let veto = client.sign_intent(RequestParams::veto_policy(name).unwrap()).unwrap();
        cluster.kill(victim);
        cluster.launch(victim, &[("TALLY_FAILPOINT", &format!("bundle-veto.{moment}"))]);
        cluster.wait_serving(victim).await;
        let outcome = cluster.at(0).veto(&veto).await;
        assert_eq!(outcome.is_ok(), victim != 0, "{victim} {moment}: {outcome:?}");
        cluster.wait_for_crash(victim).await;
        if (victim, moment) == (0, "before") {
            assert_eq!(state(&cluster, 1, version).await, "waiting", "nobody has heard of it");
        }
        cluster.launch(victim, &[]);
        cluster.wait_serving(victim).await;
        let own = state(&cluster, victim, version).await;
        match (victim, moment) {
            (0, "before") => assert_eq!(own, "waiting"),
            (_, "after") => assert_eq!(own, "vetoed"),
            // A peer may have resent the veto meanwhile.
            _ => {}
        }
        // Retrying the request either applies the veto now, or reports that it was already applied.
        let again = cluster.at(0).veto(&veto).await.unwrap();
        assert_eq!(again.rule.is_some(), (victim, moment) == (0, "before"), "{victim} {moment}");
        for i in 0..3 {
            wait_for_veto(&cluster, i, version).await;
            assert_eq!(reason(cluster.at(i).activate(version).await), Reason::BundleVetoed, "{victim} {moment} {i}");
            assert_eq!(cluster.at(i).policy().await.unwrap().digest, first.digest());
        }
        vetoed.push(permissive);
    }
    let facts = vetoed.iter().fold(bundles(&[&first]), |all, one| all.merge(bundles(&[&first, one])));
    let logs = crate::signing::export_logs(&cluster).await;
    verify_together(TrustedInputs::from(first.bundle.roster()).with_bundles(&facts), &logs).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_node_catches_up_before_serving_and_receives_a_veto() {
    let (mut cluster, first) = admins::prepare();
    set_delay(&cluster, 1);
    // The third node votes for the bundle but cannot store its activation, so it goes down with the old bundle.
    let full = cluster.file("disk-full");
    std::fs::write(&full, "bundle-active").unwrap();
    (0..2).for_each(|i| cluster.launch(i, &[]));
    cluster.launch(2, &[("TALLY_DISK_FULL", full.to_str().unwrap())]);
    cluster.wait_all_serving().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    let permissive = first.next(2, PERMISSIVE, &[ALICE, BOB]);
    admins::propose(&client, &permissive).await.unwrap();
    for i in 0..2 {
        wait_active(&cluster, i, &permissive).await;
    }
    assert_eq!(cluster.at(2).policy().await.unwrap().digest, first.digest());
    cluster.kill(2);
    // Meanwhile, the nodes that have the new bundle decide requests under it.
    sign(&client, message_params("two of three")).await.unwrap();
    // Two of three nodes are not a quorum, so the bundle waits for the third. That node also misses a veto.
    let waits = permissive.next(3, NO_CHANGE, &[ALICE, BOB]);
    let proposed = admins::propose(&client, &waits).await.unwrap();
    assert_eq!(proposed.proposal.state, "ready");
    let not = proposed.not_active.unwrap();
    assert_eq!((not.reason.as_str(), not.votes_needed, not.votes), ("PARTICIPANTS", 3, 2));
    let more_permissive = permissive.next(4, ("policy.cedar", "decimal(\"5000\")", "decimal(\"6000\")"), &[ALICE, BOB]);
    admins::propose(&client, &more_permissive).await.unwrap();
    let name = BundleName { version: 4, digest: more_permissive.digest() };
    let vetoed = client.veto(&client.sign_intent(RequestParams::veto_policy(name).unwrap()).unwrap()).await.unwrap();
    assert_eq!(vetoed.told.waiting.len(), 1);
    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    let active = cluster.at(2).policy().await.unwrap();
    assert!(active.version >= 2, "it serves with version {}", active.version);
    for i in 0..3 {
        wait_active(&cluster, i, &waits).await;
        assert_ne!(state(&cluster, i, 4).await, "active");
    }
    sign(&cluster.at(2), message_params("back")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_4_no_file_can_roll_a_node_back_to_an_older_bundle() {
    let (mut cluster, first) = admins::start().await;
    let restrictive = first.next(2, RESTRICTIVE, &[ALICE, BOB]);
    admins::propose(&cluster.at(0), &restrictive).await.unwrap();
    for i in 0..3 {
        wait_active(&cluster, i, &restrictive).await;
    }
    // The first bundle's file still exists, but a restart does not use it.
    cluster.stop(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    assert_eq!(cluster.at(0).policy().await.unwrap().digest, restrictive.digest());
    assert_eq!(
        reason(admins::propose(&cluster.at(0), &first.next(2, PERMISSIVE, &[ALICE, BOB])).await),
        Reason::BundleForked
    );
    cluster.stop(0);
    let config = cluster.nodes[0].dir.join("node.toml");
    let good = std::fs::read_to_string(&config).unwrap();
    let other = first.next(3, PERMISSIVE, &[ALICE, BOB]);
    std::fs::write(cluster.dir.path().join("other.bundle"), other.bytes()).unwrap();
    let pinned = |digest| {
        good.replace(&first.digest().to_string(), &format!("{digest}")).replace("first.bundle", "other.bundle")
    };
    for (text, wanted) in [
        (pinned(other.digest()), "a node never changes its first bundle"),
        (good.replace("[policy]", "bundle_dir = \"../policy\"\n[policy]"), "unknown field"),
        (
            good.replace("\"development\"", "\"production\""),
            "`delay_max` under [policy] is for `mode = \"development\"` only",
        ),
        (
            good.split("[policy]").next().unwrap().replace("[tls]", "bundle_dir = \"../policy\"\n[tls]"),
            "does not go back to a directory",
        ),
        (good.split("[policy]").next().unwrap().to_owned(), "the configuration needs either [policy]"),
    ] {
        std::fs::write(&config, text).unwrap();
        let output_text = expect_start_failure(tallyd(&config));
        assert!(output_text.contains(wanted), "{wanted}: {output_text}");
    }
    std::fs::write(&config, good).unwrap();
    // Another bundle in its place is not used either, and the log says so.
    assert!(!cluster.log_of(0).contains("which is not used"));
    std::fs::write(cluster.dir.path().join("first.bundle"), other.bytes()).unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    assert_eq!(cluster.at(0).policy().await.unwrap().digest, restrictive.digest());
    let found = other.digest();
    let active = restrictive.digest();
    let warning = format!("has bundle {found}, which is not used: bundle {active} is active");
    assert!(cluster.log_of(0).contains(&warning), "{}", cluster.log_of(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_bundle_must_be_pinned_sufficiently_signed_and_within_its_validity_period() {
    let (cluster, first) = admins::prepare();
    let file = cluster.dir.path().join("first.bundle");
    let config = cluster.nodes[0].dir.join("node.toml");
    let other = first.next(2, RESTRICTIVE, &[ALICE, BOB]);
    std::fs::write(&file, other.bytes()).unwrap();
    let output_text = expect_start_failure(tallyd(&config));
    assert!(
        output_text.contains("is not the one that [policy] pins") && output_text.contains(&first.digest().to_string()),
        "{output_text}"
    );
    std::fs::write(&file, b"[policy]").unwrap();
    let output_text = expect_start_failure(tallyd(&config));
    assert!(output_text.contains("is not a signed policy bundle"), "{output_text}");
    let mut unsigned = first.envelope.to_bytes();
    let signature = unsigned.len() - 1;
    unsigned[signature] ^= 1;
    std::fs::write(&file, unsigned).unwrap();
    let output_text = expect_start_failure(tallyd(&config));
    assert!(output_text.contains("does not verify"), "{output_text}");
    let text = std::fs::read_to_string(&config).unwrap();
    let directory = text.split("[policy]").next().unwrap().replace("[tls]", "bundle_dir = \"../policy\"\n[tls]");
    std::fs::write(&config, directory.replace("\"development\"", "\"production\"")).unwrap();
    let output_text = expect_start_failure(tallyd(&config));
    assert!(output_text.contains("`bundle_dir` names an unsigned policy"), "{output_text}");
}
