//! Version numbers that run out, and one that two bundles share.

use super::{FIVE, launch};
use crate::harness::admins::{self, ALICE, BOB, DAY_MS, PERMISSIVE, TestBundle, propose, state, veto, wait_active};
use crate::harness::certs::write_secret;
use crate::harness::cluster::Cluster;
use crate::harness::requests::reason;
use crate::harness::states::{LONG_S, restart_ahead, wait_all_connected};
use crate::harness::wait::wait_until;
use tally_domain::Reason;
use tally_domain::health::{FindingKind, Severity};

const RENEW: &str = "tally policy renew --key alice.key --key bob.key";

fn prepare(cluster: &Cluster) -> TestBundle {
    let first = admins::sign_first(cluster, 30 * DAY_MS);
    admins::set_delay(cluster, LONG_S);
    for (file, seed) in [("alice.key", ALICE), ("bob.key", BOB)] {
        write_secret(&cluster.file(file), format!("ed25519:{}\n", hex::encode([seed; 32])).as_bytes());
    }
    first
}

async fn finding(cluster: &Cluster, i: usize, kind: FindingKind) -> Option<Severity> {
    let findings = cluster.at(i).node_status().await.unwrap().health.unwrap().findings;
    findings.iter().find(|finding| finding.kind == kind).map(|finding| finding.severity)
}

async fn wait_finding(cluster: &Cluster, i: usize, kind: FindingKind, wanted: Option<Severity>) {
    wait_until(&format!("{kind:?} is {wanted:?}"), async || finding(cluster, i, kind).await == wanted).await;
}

async fn propose_and_veto(cluster: &Cluster, active: &TestBundle, versions: impl IntoIterator<Item = u64>) {
    for version in versions {
        let bundle = active.next(version, PERMISSIVE, &[ALICE, BOB]);
        propose(&cluster.at(0), &bundle).await.unwrap();
        veto(cluster, 0, &bundle).await.unwrap();
    }
}

/// Gives only these nodes a permissive bundle with version 2. No other node may run.
async fn place_twin(cluster: &mut Cluster, first: &TestBundle, nodes: &[usize], days: u64) -> TestBundle {
    let twin = first.next_within(2, PERMISSIVE, &[ALICE, BOB], days * DAY_MS);
    launch(cluster, nodes, &[]).await;
    for i in nodes {
        propose(&cluster.at(*i), &twin).await.unwrap();
    }
    nodes.iter().for_each(|i| cluster.kill(*i));
    twin
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_without_a_free_version_is_warned_and_recovers_with_edition_five() {
    let mut cluster = Cluster::prepare(3).with_edition(4);
    let first = prepare(&cluster);
    launch(&mut cluster, &[0, 1, 2], &[]).await;
    wait_all_connected(&cluster).await;

    propose_and_veto(&cluster, &first, [17]).await;
    assert_eq!(cluster.run_json(0, "tally policy fetch after-typo")["next_version"], 2);
    assert_eq!(finding(&cluster, 0, FindingKind::BundleVersions).await, None);
    propose_and_veto(&cluster, &first, 2..9).await;
    wait_finding(&cluster, 0, FindingKind::BundleVersions, Some(Severity::Warning)).await;
    propose_and_veto(&cluster, &first, 9..17).await;
    wait_finding(&cluster, 0, FindingKind::BundleVersions, Some(Severity::Critical)).await;
    assert!(cluster.run_text(1, RENEW).contains("`edition = 5`"));
    assert_eq!(cluster.run_json(0, "tally policy fetch stuck")["next_version"], 18);

    let raised = first.next(18, ("bundle.toml", "edition = 4", "edition = 5"), &[ALICE, BOB]);
    propose(&cluster.at(0), &raised).await.unwrap();
    restart_ahead(&mut cluster, DAY_MS).await;
    for i in 0..3 {
        wait_active(&cluster, i, &raised).await;
    }
    wait_finding(&cluster, 0, FindingKind::BundleVersions, None).await;
    assert!(cluster.run_text(0, RENEW).contains("ACTIVE version 19"));
    cluster.run_text(0, "tally audit export --out logs");
    cluster.run_text(0, "tally audit verify logs --bundle first.bundle");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_shows_both_bundles_of_a_fork_and_a_veto_stops_both_despite_a_silent_node() {
    let mut cluster = Cluster::prepare_with(FIVE);
    let first = prepare(&cluster);
    let mild = place_twin(&mut cluster, &first, &[0, 1], 10).await;
    let wide = place_twin(&mut cluster, &first, &[2, 3], 20).await;
    launch(&mut cluster, &[0, 1, 2, 3], &[]).await;
    for i in 0..4 {
        wait_finding(&cluster, i, FindingKind::BundleForked, Some(Severity::Critical)).await;
    }

    let history = cluster.run_json(0, "tally policy history");
    for twin in [&mild, &wide] {
        let mut listed = history["bundles"].as_array().unwrap().iter();
        let entry = listed.find(|entry| entry["digest"] == twin.digest().to_string()).unwrap();
        assert_eq!((entry["state"].as_str(), entry["nodes"].as_array().unwrap().len()), (Some("waiting"), 2));
    }
    assert_eq!(history["unanswered"].as_array().unwrap().len(), 1);

    // A console or an older program vetoes one bundle, and must not be told that the version is stopped.
    assert_eq!(reason(veto(&cluster, 0, &mild).await), Reason::Participants);

    // Neither bundle has the three holders that a final veto needs.
    let vetoed = cluster.run_json(0, "tally policy veto 2");
    assert_eq!(vetoed["same_version"][0]["stopped"], true, "{vetoed}");
    assert!(vetoed["unanswered"].as_array().unwrap().contains(&history["unanswered"][0]), "{vetoed}");
    for i in 0..4 {
        wait_until("each node has its veto", async || state(&cluster, i, 2).await == "vetoed").await;
        wait_finding(&cluster, i, FindingKind::BundleForked, None).await;
    }

    assert!(cluster.run_text(0, RENEW).contains("ACTIVE version 3"));
    launch(&mut cluster, &[4], &[]).await;
    cluster.run_text(0, "tally audit export --out logs");
    cluster.run_text(0, "tally audit verify logs --bundle first.bundle");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_veto_of_an_overtaken_bundle_says_nothing_about_silent_nodes() {
    let mut cluster = Cluster::prepare(3);
    let first = prepare(&cluster);
    launch(&mut cluster, &[0, 1, 2], &[]).await;
    wait_all_connected(&cluster).await;
    propose_and_veto(&cluster, &first, [5]).await;
    assert!(cluster.run_text(0, RENEW).contains("ACTIVE version 2"));
    cluster.run_text(0, "tally policy veto 5");

    // They could hold a successor of version 2 under that number.
    (1..3).for_each(|i| cluster.kill(i));
    assert!(cluster.run_text(5, "tally policy veto 5").starts_with("NOT FINAL"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_claims_every_version_does_not_stop_a_renewal_once_it_is_declared_gone() {
    let mut cluster = Cluster::prepare(3).with_edition(4);
    let first = prepare(&cluster);

    // The first endpoint holds bundles that the others refuse as expired, so it shows what a lying node would.
    launch(&mut cluster, &[0], &[]).await;
    for version in 2..18 {
        propose(&cluster.at(0), &first.next_within(version, PERMISSIVE, &[ALICE, BOB], DAY_MS)).await.unwrap();
    }
    launch(&mut cluster, &[1, 2], &[("TALLY_TEST_CLOCK_OFFSET_MS", &(2 * DAY_MS).to_string())]).await;
    (1..3).for_each(|i| super::consent(&cluster, i, &["--accept-node", "node-1=none", "--even-if-alive"]));
    wait_all_connected(&cluster).await;

    assert!(cluster.run_text(0, RENEW).contains("ACTIVE version 2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stolen_client_cannot_veto_the_rule_that_stops_it() {
    let mut cluster = Cluster::prepare(3);
    let first = prepare(&cluster);
    let rule = "@id(\"stop-thief\") forbid (principal == Client::\"payouts-1\", action, resource) \
        unless { action in [Action::\"freeze\", Action::\"veto_policy\"] };\n@id(\"raw\")";
    let stop = first.next(2, ("policy.cedar", "@id(\"raw\")", rule), &[ALICE, BOB]);
    launch(&mut cluster, &[0, 1], &[]).await;
    assert_eq!(propose(&cluster.at(0), &stop).await.unwrap().proposal.state, "ready");

    assert!(cluster.run_text(3, "tally policy veto 2").contains("revokes rights"));
    launch(&mut cluster, &[2], &[]).await;
    wait_active(&cluster, 0, &stop).await;
}
