//! Links that work in only one direction, and `tally cluster check`.

use super::{DAY_MS, finding};
use crate::harness::cluster::Cluster;
use crate::harness::custody::backup_dir;
use crate::harness::requests::{create_fast, key};
use crate::harness::wait::wait_for;
use crate::harness::{admins, ports};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use tally_client::RequestParams;
use tally_domain::health::FindingKind;
use tally_domain::{KeySpec, Purpose, Reason, Scheme, Threshold};

const CHECK: &str = "tally cluster check --wait 120";

fn prepare() -> Cluster {
    let cluster = Cluster::prepare(3);
    (0..3).for_each(|i| cluster.enable_backups(i));
    cluster
}

/// Asserts that the check fails, and that its problems of this kind name only `node`.
#[track_caller]
fn assert_blames(cluster: &Cluster, kind: &str, node: &str) {
    let report = cluster.run_json(5, "tally cluster check --wait 0");
    let is_problem = |one: &&Value| one["kind"] == kind && one["severity"] == "critical";
    let problems = report["findings"].as_array().unwrap().iter().filter(is_problem);
    let subjects: BTreeSet<_> = problems.map(|one| one["subject"].as_str().unwrap()).collect();
    assert_eq!(subjects, BTreeSet::from([node]), "{report}");
}

async fn repair_wrong_address_through(proposer: usize) {
    let cluster = prepare();
    let right = format!(":{}", cluster.nodes[2].port);
    let wrong = format!(":{}", ports::free());
    let roster = cluster.file("policy/roster.toml");
    let mistyped = fs::read_to_string(&roster).unwrap().replace(&format!("{right}\""), &format!("{wrong}\""));
    fs::write(roster, mistyped).unwrap();
    let first = admins::sign_first(&cluster, 30 * DAY_MS);
    let cluster = cluster.started().await;

    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let client = cluster.at(proposer);
    let intent = client.sign_intent(RequestParams::create_key(key("fast"), spec)).unwrap();
    let error = client.create_key(&intent).await.unwrap_err();
    let refused = error.refused().unwrap();
    assert_eq!((refused.reason, refused.metadata["node"].as_str()), (Reason::Participants, "node-3"));

    let found = wait_for("node-1 notices", async || finding(&cluster, FindingKind::Unreachable).await).await;
    assert!(found.message.starts_with("node-3 calls node-1") && found.message.ends_with(&wrong), "{found}");
    cluster.run_text(5, "tally node status");
    assert_blames(&cluster, "unreachable", "node-3");

    let mut nodes = first.bundle.roster().nodes.clone();
    nodes[2].address = nodes[2].address.replace(&wrong, &right);
    let repair = first.with_nodes(2, &nodes, &[]);
    (0..3).for_each(|i| cluster.accept(i, &first, &repair, &[]));
    admins::propose(&client, &repair).await.unwrap();
    for i in 0..3 {
        admins::wait_active(&cluster, i, &repair).await;
    }
    cluster.run_text(0, CHECK);
    create_fast(&client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_address_is_named_and_repaired_through_a_good_node() {
    repair_wrong_address_through(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_address_is_named_and_repaired_through_its_own_node() {
    repair_wrong_address_through(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_waits_for_starting_nodes_and_fails_for_unwritable_backups_or_an_unlisted_node() {
    let mut cluster = prepare();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    assert_eq!(cluster.run_json(0, CHECK)["passed"], true);

    // Unlike a lack of permission, a directory in the file's place also stops root.
    let obstacle = cluster.file(&backup_dir(1)).join(".write-test");
    fs::create_dir(&obstacle).unwrap();
    assert_blames(&cluster, "backup", "node-2");
    fs::remove_dir(obstacle).unwrap();
    cluster.run_text(0, CHECK);

    let profile = cluster.file("payouts-1/profile.toml");
    let [second, third] = [1, 2].map(|i| format!(":{}\"", cluster.nodes[i].port));
    fs::write(&profile, fs::read_to_string(&profile).unwrap().replace(&third, &second)).unwrap();
    assert_blames(&cluster, "unreachable", "node-3");
}
