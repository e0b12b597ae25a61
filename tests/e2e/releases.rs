//! Mixed versions: a cluster is upgraded node by node from the last release to the current code, and everything keeps
//! working.

mod rejections;

use crate::harness::admins::{self, ALICE, BOB, TestBundle, wait_active};
use crate::harness::approvers::{board_message, poll_request, submit_approval, submit_pending, wait_for_signature};
use crate::harness::cluster::Cluster;
use crate::harness::programs;
use crate::harness::released::{self, Fixtures, LIMIT, program};
use crate::harness::requests::*;
use crate::releases_output::assert_compatible;
use std::path::PathBuf;
use tally_client::Client;
use tally_domain::{Edition, Reason};

/// Whole USDC that are paid before the last node is updated: 400 at first, and 200 by each of two leaders.
const PAID_USDC: u128 = 800;

fn open_store(cluster: &Cluster, i: usize) -> rusqlite::Connection {
    rusqlite::Connection::open(cluster.nodes[i].dir.join("data/tally.db")).unwrap()
}

/// The schema of the store of a node that is stopped.
fn schema(cluster: &Cluster, i: usize) -> u32 {
    open_store(cluster, i).pragma_query_value(None, "user_version", |row| row.get(0)).unwrap()
}

/// Restarts a node with another program. Returns the store schema version that the previous program left.
pub async fn restart_with(cluster: &mut Cluster, i: usize, program: PathBuf) -> u32 {
    cluster.stop(i);
    let schema = schema(cluster, i);
    cluster.nodes[i].program = program;
    cluster.launch(i, &[]);
    cluster.wait_serving(i).await;
    schema
}

/// Exercises the cluster's operations with one node as the leader.
async fn exercise_all(cluster: &Cluster, fixtures: &Fixtures, leader: usize, round: &str) {
    let text = format!("{round}, led by {leader}");
    let client = cluster.client("payouts-1").rotated(leader);
    released::check_signing(&client, fixtures, &text).await;
    released::check_stored_data(&client, fixtures, &text).await;
    released::check_approvals(cluster, fixtures, leader, &text).await;
    released::check_freezes(cluster, leader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_from_the_released_version_keeps_everything_working() {
    let (mut cluster, first) = released::prepare();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    let fixtures = released::create_fixtures(&client).await;
    released::check_payment(&client, &fixtures, 0, 400).await;
    let output = assert_compatible(&cluster, &fixtures, "released", None);

    let waiting = submit_pending(&client, board_message("asked of the release")).await.request_id();

    // One upgraded node and two on the release.
    let released_schema = restart_with(&mut cluster, 2, programs::path("tallyd")).await;
    exercise_all(&cluster, &fixtures, 0, "one of three").await;
    exercise_all(&cluster, &fixtures, 2, "one of three").await;
    pays_with_a_presignature(&cluster, &fixtures, 2, 10).await;
    // The next rounds sign with the new shares.
    cluster.run_text(0, "tally key refresh hot");
    cluster.run_text(0, "tally key refresh fast");
    let second = activate_bundle(&cluster, &first, 0).await;

    // Upgrade a second node. Signing continues meanwhile.
    let signing = tokio::spawn({
        let client = cluster.client("payouts-1").rotated(1);
        let fixtures = fixtures.clone();
        async move {
            for n in 0..10 {
                let text = format!("meanwhile {n}");
                verify_ed25519(
                    &fixtures.fast,
                    text.as_bytes(),
                    &sign(&client, message_params(&text)).await.unwrap().signature,
                );
            }
        }
    });
    restart_with(&mut cluster, 0, programs::path("tallyd")).await;
    signing.await.unwrap();
    exercise_all(&cluster, &fixtures, 1, "two of three").await;
    pays_with_a_presignature(&cluster, &fixtures, 1, 20).await;
    downgrade_if_schema_allows(&mut cluster, &fixtures, released_schema).await;

    // With all nodes upgraded, the limit's usage is still exact to the last unit.
    restart_with(&mut cluster, 1, programs::path("tallyd")).await;
    exercise_all(&cluster, &fixtures, 1, "all").await;
    assert_eq!(reason(sign(&cluster.at(0), pay(3, LIMIT - PAID_USDC + 1)).await), Reason::VelocityLimit);
    released::check_payment(&cluster.at(0), &fixtures, 4, LIMIT - PAID_USDC).await;
    assert_eq!(reason(sign(&cluster.at(1), pay(5, 1)).await), Reason::VelocityLimit);
    for (i, approver) in ["alice", "bob"].into_iter().enumerate() {
        submit_approval(&cluster.at(i), waiting, approver).await.unwrap();
    }
    verify_ed25519(&fixtures.board, b"asked of the release", &wait_for_signature(&cluster, 2, waiting).await.signature);
    assert_compatible(&cluster, &fixtures, "today", Some(&output));
    admins::verify_logs(&cluster, &[&first, &second]).await;
}

/// Follows "Roll back one node" in docs/operate/upgrades.md.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_upgrade_can_be_rolled_back_until_the_next_edition_is_active() {
    let (mut cluster, first) = released::prepare();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let public_key = create_fast(&cluster.client("payouts-1")).await;

    // The new version stores a share, a bundle and a signature, and then crashes.
    let config = cluster.file("node-3/node.toml");
    let old_config = std::fs::read_to_string(&config).unwrap();
    restart_with(&mut cluster, 2, programs::path("tallyd")).await;
    wait_healthy(&cluster).await;
    cluster.run_text(0, "tally key refresh fast");
    let second = activate_bundle(&cluster, &first, 2).await;
    let intent = cluster.at(2).sign_intent(message_params("upgraded")).unwrap();
    let signature = cluster.at(2).sign(&intent).await.unwrap().signature;
    let first_event = cluster.run_json(0, "tally events --node node-3 --since beginning --count 1");
    let resume = format!("tally events --since {} --count 1", first_event["cursor"].as_str().unwrap());
    let second_event = cluster.run_json(0, &resume);
    cluster.kill(2);

    cluster.nodes[2].program = program("tallyd");
    std::fs::write(&config, format!("{old_config}[later_feature]\n")).unwrap();
    assert!(cluster.refuses_to_start(2).contains("unknown field `later_feature`"));
    std::fs::write(&config, old_config).unwrap();
    a_later_schema_is_refused(&cluster, 2);
    let downgrade = "tallyd --config node-3/node.toml --downgrade-store";
    assert!(cluster.run_text(0, downgrade).contains("can now open the store"));
    assert!(cluster.nodes[2].tallyd().arg("--check-config").status().unwrap().success());
    cluster.launch(2, &[]);
    wait_healthy(&cluster).await;
    assert_eq!(cluster.at(2).sign(&intent).await.unwrap().signature, signature);
    assert_eq!(cluster.run_json(0, &resume)["id"], second_event["id"], "a hashed cursor works at the release");
    verify_ed25519(&public_key, b"back", &sign(&cluster.at(2), message_params("back")).await.unwrap().signature);

    for i in 0..3 {
        restart_with(&mut cluster, i, programs::path("tallyd")).await;
    }
    released::wait_all_updated(&cluster).await;
    let third = released::raise_edition(&second);
    let edition = format!("edition {}", Edition::NEWEST);
    // Without the first node's vote, the bundle stays pending.
    cluster.stop(0);
    admins::propose(&cluster.at(2), &third).await.unwrap();
    assert!(cluster.run_text(1, downgrade).contains("stop it first"));
    cluster.stop(2);
    assert!(cluster.run_text(0, downgrade).contains(&format!("warning: the proposed bundle version 3 has {edition}")));
    crate::backups::rebuild::serve(&mut cluster, &[0, 2]).await;
    wait_active(&cluster, 2, &third).await;
    cluster.stop(2);
    let refusal = cluster.command_line(downgrade).output().unwrap();
    assert!(!refusal.status.success() && String::from_utf8_lossy(&refusal.stderr).contains(&edition), "{refusal:?}");
    cluster.launch(2, &[]);
    wait_healthy(&cluster).await;
    admins::verify_logs(&cluster, &[&first, &second, &third]).await;
}

/// Raises the schema's number by hand, because the current code need not have a migration that the release lacks.
fn a_later_schema_is_refused(cluster: &Cluster, i: usize) {
    let current = schema(cluster, i);
    open_store(cluster, i).pragma_update(None, "user_version", current + 1).unwrap();
    assert!(cluster.refuses_to_start(i).contains("run a newer program"));
    open_store(cluster, i).pragma_update(None, "user_version", current).unwrap();
}

async fn wait_healthy(cluster: &Cluster) {
    let is_healthy = async || cluster.command_line("tally node status").output().unwrap().status.success();
    crate::harness::wait::wait_until("the cluster is healthy", is_healthy).await;
}

/// A restrictive change that affects no request in this test, because none is this long.
const RESTRICTIVE: (&str, &str, &str) = (
    "policy.cedar",
    "@id(\"raw\")",
    "@id(\"no-large\") forbid (principal, action == Action::\"sign_message\", resource) when { context.message.bytes > 4096 };\n@id(\"raw\")",
);

/// Pays twice. Both peers of `leader` run the other version, so the second payment uses a presignature that the two
/// versions have made together.
async fn pays_with_a_presignature(cluster: &Cluster, fixtures: &Fixtures, leader: usize, nonce: u64) {
    let client = cluster.at(leader);
    let offline_rounds = async || {
        let stages = client.node().await.unwrap().work.stages;
        stages.iter().filter(|s| s.session == "sign" && s.stage == "offline").map(|s| s.count).sum::<u64>()
    };
    released::check_payment(&client, fixtures, nonce, 100).await;
    let ready = async |c: Client| c.node().await.ok()?.presignatures.remove(&key("hot")).filter(|pool| pool.ready > 0);
    poll_request(cluster, leader, "it has a presignature", ready).await;
    let before = offline_rounds().await;
    assert!(before > 0, "the first payment has found no presignature, and must be counted");
    released::check_payment(&client, fixtures, nonce + 1, 100).await;
    assert_eq!(offline_rounds().await, before, "node {leader} has not used its presignature");
}

/// Proposes a restrictive bundle at one node, and waits until it is active at all nodes.
async fn activate_bundle(cluster: &Cluster, first: &TestBundle, at: usize) -> TestBundle {
    let second = first.next(2, RESTRICTIVE, &[ALICE, BOB]);
    assert_eq!(admins::propose(&cluster.at(at), &second).await.unwrap().proposal.state, "active");
    for i in 0..3 {
        wait_active(cluster, i, &second).await;
    }
    second
}

/// Downgrades a node to the release. The release runs if it knows the store's schema, and otherwise refuses to start.
async fn downgrade_if_schema_allows(cluster: &mut Cluster, fixtures: &Fixtures, released_schema: u32) {
    cluster.stop(2);
    let schema = schema(cluster, 2);
    cluster.nodes[2].program = program("tallyd");
    if schema == released_schema {
        cluster.launch(2, &[]);
        cluster.wait_serving(2).await;
        released::check_signing(&cluster.client("payouts-1").rotated(2), fixtures, "back").await;
        cluster.stop(2);
    } else {
        let output_text = cluster.refuses_to_start(2);
        assert!(
            output_text.contains(&format!("schema {schema}")) && output_text.contains("run a newer program"),
            "{output_text}"
        );
    }
    cluster.nodes[2].program = programs::path("tallyd");
    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
}
