//! A bundle can always get a successor, whatever rivals, vetoes and lost nodes interrupt the vote.

mod versions;

use crate::harness::admins::{self, ALICE, BOB, DAY_MS, RESTRICTIVE, TestBundle, propose, veto, wait_active};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::reason;
use crate::harness::votes::{Ballot, accepts_certificate};
use crate::harness::wait::{wait_for, wait_until};
use crate::signing::export_logs;
use tally_audit::event::{BundleEvent, Event, EventBody};
use tally_domain::health::FindingKind;
use tally_domain::{Edition, Reason};

const FIVE: ClusterSpec<'static> = ClusterSpec { signers: 3, witnesses: 2, limits: None };

fn change(active: &TestBundle, version: u64) -> TestBundle {
    active.next(version, RESTRICTIVE, &[ALICE, BOB])
}

async fn launch(cluster: &mut Cluster, nodes: &[usize], env: &[(&str, &str)]) {
    nodes.iter().for_each(|i| cluster.launch(*i, env));
    for i in nodes {
        cluster.wait_serving(*i).await;
    }
}

fn consent(cluster: &Cluster, i: usize, arguments: &[&str]) {
    let output = cluster.nodes[i].tallyd().args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

async fn reports_split(cluster: &Cluster, i: usize) -> bool {
    let findings = cluster.at(i).node_status().await.unwrap().health.unwrap().findings;
    findings.iter().any(|one| one.kind == FindingKind::VotesSplit && one.is_critical())
}

/// Proposes a bundle, and kills these nodes when exactly one has voted. Returns that one.
pub async fn only_one_votes(cluster: &mut Cluster, nodes: &[usize], bundle: &TestBundle) -> usize {
    let mut pauses: Vec<_> = nodes.iter().map(|i| cluster.pause_at(*i, "bundle-vote.before")).collect();
    let client = cluster.at(nodes[0]);
    let bytes = bundle.bytes();
    let proposing = tokio::spawn(async move { client.propose(bytes).await });
    let is_paused = |i: &usize| cluster.nodes[*i].dir.join("bundle-vote.before.reached").exists();
    let position = wait_for("a node is about to vote", async || nodes.iter().position(is_paused)).await;
    let voted = cluster.pause_at(nodes[position], "bundle-vote.after");
    drop(pauses.remove(position));
    voted.wait_reached().await;
    proposing.abort();
    nodes.iter().for_each(|i| cluster.kill(*i));
    nodes[position]
}

async fn veto_and_rivals_leave_a_successor(edition: u32) {
    let mut cluster = Cluster::prepare_with(FIVE).with_edition(edition);
    let first = admins::sign_first(&cluster, DAY_MS);
    let vetoed = change(&first, 2);
    let left = change(&first, 3);
    let right = change(&first, 4);
    launch(&mut cluster, &[0], &[]).await;
    assert_eq!(propose(&cluster.at(0), &vetoed).await.unwrap().proposal.state, "ready");
    assert_eq!(reason(veto(&cluster, 0, &vetoed).await), Reason::Participants, "the other four are a quorum");
    launch(&mut cluster, &[1, 4], &[]).await;
    wait_until("all three have the veto", async || {
        propose(&cluster.at(0), &vetoed).await.unwrap().told.waiting.len() == 2
    })
    .await;
    veto(&cluster, 0, &vetoed).await.unwrap();

    propose(&cluster.at(0), &left).await.unwrap();
    [0, 1, 4].into_iter().for_each(|i| cluster.kill(i));
    launch(&mut cluster, &[2, 3], &[]).await;
    propose(&cluster.at(2), &right).await.unwrap();
    launch(&mut cluster, &[0, 1, 4], &[]).await;
    let winner = wait_for("a rival is active", async || {
        let active = cluster.at(0).node().await.unwrap().bundle_digest;
        [&left, &right].into_iter().find(|rival| rival.digest() == active)
    })
    .await;
    for i in 0..5 {
        wait_active(&cluster, i, winner).await;
    }
    admins::verify_logs(&cluster, &[&first, &vetoed, &left, &right]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_3_a_veto_and_rivals_leave_a_successor() {
    veto_and_rivals_leave_a_successor(Edition::NEWEST.number()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn updated_nodes_are_protected_under_edition_three() {
    veto_and_rivals_leave_a_successor(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_is_finished_despite_a_late_veto_an_expiry_a_fork_and_a_lost_node() {
    let mut cluster = Cluster::prepare_with(FIVE);
    let first = admins::sign_first(&cluster, 30 * DAY_MS);
    let next = first.next_within(2, RESTRICTIVE, &[ALICE, BOB], DAY_MS);
    let fork = first.next_within(2, RESTRICTIVE, &[ALICE, BOB], DAY_MS / 2);
    launch(&mut cluster, &[2], &[]).await;
    propose(&cluster.at(2), &fork).await.unwrap();
    cluster.kill(2);
    let quorum = [0, 1, 3, 4];
    launch(&mut cluster, &quorum, &[]).await;
    let voter = only_one_votes(&mut cluster, &quorum, &next).await;
    let lost = if voter == 4 { 3 } else { 4 };
    let remaining = [0, 1, 7 - lost, 2];
    launch(&mut cluster, &remaining[..3], &[]).await;
    assert!(cluster.run_text(5, "tally policy veto 2").starts_with("NOT FINAL"));
    remaining[..3].iter().for_each(|i| cluster.kill(*i));

    launch(&mut cluster, &remaining, &[("TALLY_TEST_CLOCK_OFFSET_MS", &(2 * DAY_MS).to_string())]).await;
    let renewal = next.next_within(3, admins::NO_CHANGE, &[ALICE, BOB], 9 * DAY_MS);
    wait_active(&cluster, 2, &next).await;
    propose(&cluster.at(2), &renewal).await.unwrap();
    wait_active(&cluster, 0, &renewal).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_refuses_or_has_just_answered_is_not_offered_as_gone() {
    let (mut cluster, first) = admins::prepare();
    cluster.production_timings();
    launch(&mut cluster, &[1], &[]).await;
    propose(&cluster.at(1), &first.next(2, admins::PERMISSIVE, &[ALICE, BOB])).await.unwrap();
    cluster.kill(1);
    launch(&mut cluster, &[0], &[]).await;
    let next = change(&first, 2);
    let waits_for =
        async |cluster: &Cluster| propose(&cluster.at(0), &next).await.unwrap().not_active.unwrap().waits_for;
    assert_eq!(waits_for(&cluster).await[1], "node-3: is slow, or has only just stopped");
    launch(&mut cluster, &[1], &[]).await;
    wait_until("the refusal is reported", async || waits_for(&cluster).await[0].starts_with("node-2: BUNDLE_FORKED"))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_veto_that_only_one_disk_holds_is_not_final() {
    let (mut cluster, first) = admins::prepare();
    let next = change(&first, 2);
    for i in [1, 0] {
        launch(&mut cluster, &[i], &[]).await;
        propose(&cluster.at(i), &next).await.unwrap();
        cluster.kill(i);
    }
    launch(&mut cluster, &[0], &[]).await;
    let outcome = veto(&cluster, 0, &next).await;
    cluster.kill(0);
    launch(&mut cluster, &[1, 2], &[]).await;
    (1..3).for_each(|i| consent(&cluster, i, &["--accept-node", "node-1=none"]));
    wait_active(&cluster, 1, &next).await;
    assert_eq!(reason(outcome), Reason::Participants);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_is_finished_after_the_clocks_are_set_back() {
    let (mut cluster, first) = admins::prepare_within(30 * DAY_MS);
    let all = [0, 1, 2];
    let next = first.next_within(2, RESTRICTIVE, &[ALICE, BOB], 30 * DAY_MS);
    launch(&mut cluster, &all, &[("TALLY_TEST_CLOCK_OFFSET_MS", &(2 * DAY_MS).to_string())]).await;
    only_one_votes(&mut cluster, &all, &next).await;
    launch(&mut cluster, &all, &[]).await;
    wait_active(&cluster, 0, &next).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_declared_gone_cannot_veto_later_bundles() {
    let (mut cluster, first) = admins::prepare();
    let next = change(&first, 2);
    launch(&mut cluster, &[0, 1], &[]).await;
    (0..2).for_each(|i| consent(&cluster, i, &["--accept-node", "node-3=none", "--even-if-alive"]));
    cluster.kill(1);
    launch(&mut cluster, &[2], &[]).await;
    wait_until("node-3 reaches node-1", async || propose(&cluster.at(2), &next).await.unwrap().told.waiting.len() == 1)
        .await;
    assert_eq!(reason(veto(&cluster, 2, &next).await), Reason::Participants);
    launch(&mut cluster, &[1], &[]).await;
    wait_active(&cluster, 0, &next).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_consent_is_not_reported_as_a_split() {
    let mut cluster = Cluster::prepare(3).with_edition(3);
    let next = change(&admins::sign_first(&cluster, DAY_MS), 2);
    launch(&mut cluster, &[0, 1, 2], &[]).await;
    let voter = only_one_votes(&mut cluster, &[0, 1, 2], &next).await;
    let other = (voter + 1) % 3;
    let gone = format!("node-{}=none", (voter + 2) % 3 + 1);
    consent(&cluster, voter, &["--accept-node", &gone]);
    launch(&mut cluster, &[voter, other], &[]).await;
    wait_until("only a consent is missing", async || {
        let waits_for = propose(&cluster.at(voter), &next).await.unwrap().not_active.unwrap().waits_for;
        waits_for.concat().contains("NODE_NOT_ACCEPTED")
    })
    .await;
    assert!(!reports_split(&cluster, voter).await);
    consent(&cluster, other, &["--accept-node", &gone]);
    wait_active(&cluster, voter, &next).await;
}

mod splits {
    use super::*;

    /// Five nodes whose votes are permanent, none of them running yet.
    fn prepare() -> (Cluster, TestBundle) {
        let cluster = Cluster::prepare_with(FIVE).with_edition(3);
        let first = admins::sign_first(&cluster, DAY_MS);
        (cluster, first)
    }

    /// Has each group of nodes vote for its own rival, and then veto it.
    async fn split(cluster: &mut Cluster, groups: &[&[usize]], rivals: &[TestBundle]) {
        let mut ballots = Vec::new();
        for rival in rivals {
            ballots.push(Ballot::prepare(cluster, rival).await);
        }

        for (group, ballot) in groups.iter().zip(ballots) {
            for i in *group {
                ballot.vote_and_veto(cluster, *i).await;
            }
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_split_between_bundles_with_one_version_is_reported() {
        let (mut cluster, first) = prepare();
        let forks = [DAY_MS, DAY_MS / 2].map(|valid_ms| first.next_within(2, RESTRICTIVE, &[ALICE, BOB], valid_ms));
        split(&mut cluster, &[&[0], &[1]], &forks).await;
        launch(&mut cluster, &[0, 1, 2, 3, 4], &[]).await;
        assert_eq!(propose(&cluster.at(2), &change(&first, 3)).await.unwrap().proposal.state, "ready");
        wait_until("the split is reported", async || reports_split(&cluster, 0).await).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_split_of_two_two_and_one_is_critical_until_a_revote() {
        let (mut cluster, first) = prepare();
        let rivals = [2, 3, 4].map(|version| change(&first, version));
        split(&mut cluster, &[&[0, 3], &[1, 4], &[2]], &rivals).await;
        admins::set_delay(&cluster, crate::harness::states::LONG_S);
        launch(&mut cluster, &[0, 1, 2, 3, 4], &[]).await;
        wait_until("the split is reported", async || reports_split(&cluster, 0).await).await;
        assert!(cluster.run_text(5, "tally node status").contains("--accept-revote 1"));

        let time_locked = first.next(5, admins::PERMISSIVE, &[ALICE, BOB]);
        let next = change(&first, 6);
        propose(&cluster.at(0), &time_locked).await.unwrap();
        (0..4).for_each(|i| consent(&cluster, i, &["--accept-revote", "1"]));
        consent(&cluster, 4, &["--accept-revote", "2"]);
        let waits_for = async || propose(&cluster.at(0), &next).await.unwrap().not_active.unwrap().waits_for;
        let missing = ["node-5: BUNDLE_WAITS, its operator has not run `tallyd --accept-revote 1`"];
        wait_until("a quorum of consents is not enough", async || waits_for().await == missing).await;
        consent(&cluster, 4, &["--accept-revote", "1"]);
        for i in 0..5 {
            wait_active(&cluster, i, &next).await;
            assert!(!reports_split(&cluster, i).await);
        }
        let renewal = next.next(7, admins::NO_CHANGE, &[ALICE, BOB]);
        propose(&cluster.at(1), &renewal).await.unwrap();
        wait_active(&cluster, 0, &renewal).await;
        let chain: Vec<_> = [&first].into_iter().chain(&rivals).chain([&next, &renewal, &time_locked]).collect();
        admins::verify_logs(&cluster, &chain).await;
        let annulled = EventBody::Bundle(BundleEvent::VotesAnnulled { previous: first.digest() });
        for log in export_logs(&cluster).await {
            assert_eq!(
                log.entries.iter().filter(|entry| Event::from_entry(entry).unwrap().body == annulled).count(),
                1
            );
        }
        cluster.stop(0);
        let downgrade = cluster.nodes[0].tallyd().arg("--downgrade-store").output().unwrap();
        assert!(downgrade.status.success(), "the last release reads a revote: {downgrade:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_certificate_of_annulled_votes_is_refused() {
        let (mut cluster, first) = prepare();
        let hidden = change(&first, 2);
        let next = change(&first, 3);
        let ballot = Ballot::prepare(&mut cluster, &hidden).await;
        let mut certificate = Vec::new();
        for i in [0, 1, 3, 4] {
            certificate.push(ballot.vote_and_veto(&mut cluster, i).await);
        }
        ballot.vote_and_veto(&mut cluster, 2).await;

        let all = [0, 1, 2, 3, 4];
        (0..5).for_each(|i| consent(&cluster, i, &["--accept-revote", "1"]));
        launch(&mut cluster, &all, &[]).await;
        let voter = only_one_votes(&mut cluster, &all, &next).await;

        // Only the node that has voted again is bound. The other one shows that the certificate is valid.
        for (i, is_accepted) in [(voter, false), ((voter + 1) % 5, true)] {
            launch(&mut cluster, &[i], &[]).await;
            assert!(!accepts_certificate(&cluster, i, &hidden, &certificate).await);
            consent(&cluster, i, &["--accept-revote", "1", "--withdraw"]);
            assert_eq!(accepts_certificate(&cluster, i, &hidden, &certificate).await, is_accepted);
            cluster.kill(i);
        }
    }
}
