//! Mixed versions: a cluster is upgraded node by node from the last release to the current code, and everything keeps
//! working.

use crate::harness::admins::{self, ALICE, BOB, Signed, decides_by};
use crate::harness::cluster::Cluster;
use crate::harness::orders::*;
use crate::harness::people::{approves, asked, done, minute, until};
use crate::harness::released::{self, LIMIT, Made, program, todays};
use crate::releases_output::same;
use std::path::PathBuf;
use tally_client::Client;
use tally_domain::Reason;

/// Whole USDC that are paid before the last node is updated: 400 at first, and 200 by each of two leaders.
const PAID: u128 = 800;

/// The schema of the store of a node that is stopped.
fn schema(cluster: &Cluster, i: usize) -> u32 {
    let store = rusqlite::Connection::open(cluster.nodes[i].dir.join("data/tally.db")).unwrap();
    store.pragma_query_value(None, "user_version", |row| row.get(0)).unwrap()
}

/// Restarts a node with another program. Returns the store schema version that the previous program left.
async fn exchange(cluster: &mut Cluster, i: usize, program: PathBuf) -> u32 {
    cluster.stop(i);
    let schema = schema(cluster, i);
    cluster.nodes[i].program = program;
    cluster.launch(i, &[]);
    cluster.serving(i).await;
    schema
}

/// Exercises the cluster's operations with one node as the leader.
async fn everything(cluster: &Cluster, made: &Made, leader: usize, round: &str) {
    let (text, client) = (format!("{round}, led by {leader}"), cluster.client("payouts-1").rotated(leader));
    released::signs_all(&client, made, &text).await;
    released::keeps(&client, made, &text).await;
    released::waits_for_persons(cluster, made, leader, &text).await;
    released::freezes(cluster, leader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_from_the_released_version_keeps_everything_working() {
    let (mut cluster, first) = released::prepare();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.all_serving().await;
    let client = cluster.client("payouts-1");
    let made = released::make(&client).await;
    released::pays(&client, &made, 0, 400).await;
    let output = same(&cluster, &made, "released", None);

    let waiting = asked(&client, minute("asked of the release")).await.request_id();

    // One upgraded node and two on the release.
    let released_schema = exchange(&mut cluster, 2, todays("tallyd")).await;
    everything(&cluster, &made, 0, "one of three").await;
    everything(&cluster, &made, 2, "one of three").await;
    pays_with_a_presignature(&cluster, &made, 2, 10).await;
    // The next rounds sign with the new shares.
    cluster.printed(0, "tally key refresh fast");
    let second = takes_a_bundle(&cluster, &first, 0).await;

    // Upgrade a second node. Signing continues meanwhile.
    let signing = tokio::spawn({
        let (client, made) = (cluster.client("payouts-1").rotated(1), made.clone());
        async move {
            for n in 0..10 {
                let text = format!("meanwhile {n}");
                verified_ed25519(&made.fast, text.as_bytes(), &sign(&client, say(&text)).await.unwrap().signature);
            }
        }
    });
    exchange(&mut cluster, 0, todays("tallyd")).await;
    signing.await.unwrap();
    everything(&cluster, &made, 1, "two of three").await;
    pays_with_a_presignature(&cluster, &made, 1, 20).await;
    goes_back_if_its_store_allows(&mut cluster, &made, released_schema).await;

    // With all nodes upgraded, the limit's usage is still exact to the last unit.
    exchange(&mut cluster, 1, todays("tallyd")).await;
    everything(&cluster, &made, 1, "all").await;
    assert_eq!(reason(sign(&cluster.at(0), pay(3, LIMIT - PAID + 1)).await), Reason::VelocityLimit);
    released::pays(&cluster.at(0), &made, 4, LIMIT - PAID).await;
    assert_eq!(reason(sign(&cluster.at(1), pay(5, 1)).await), Reason::VelocityLimit);
    for (i, person) in ["alice", "bob"].into_iter().enumerate() {
        approves(&cluster.at(i), waiting, person).await.unwrap();
    }
    verified_ed25519(&made.board, b"asked of the release", &done(&cluster, 2, waiting).await.signature);
    same(&cluster, &made, "today", Some(&output));
    admins::logs_verify(&cluster, &[&first, &second]).await;
}

/// A restrictive change that affects no request in this test, because none is this long.
const TIGHTER: (&str, &str, &str) = (
    "policy.cedar",
    "@id(\"raw\")",
    "@id(\"no-large\") forbid (principal, action == Action::\"sign_message\", resource) when { context.message.bytes > 4096 };\n@id(\"raw\")",
);

/// Pays twice. Both peers of `leader` run the other version, so the second payment uses a presignature that the two
/// versions have made together.
async fn pays_with_a_presignature(cluster: &Cluster, made: &Made, leader: usize, nonce: u64) {
    let client = cluster.at(leader);
    let offline_rounds = async || {
        let stages = client.node().await.unwrap().work.stages;
        stages.iter().filter(|s| s.session == "sign" && s.stage == "offline").map(|s| s.count).sum::<u64>()
    };
    released::pays(&client, made, nonce, 100).await;
    let ready = async |c: Client| c.node().await.ok()?.presignatures.remove(&key("hot")).filter(|pool| pool.ready > 0);
    until(cluster, leader, "it has a presignature", ready).await;
    let before = offline_rounds().await;
    assert!(before > 0, "the first payment has found no presignature, and must be counted");
    released::pays(&client, made, nonce + 1, 100).await;
    assert_eq!(offline_rounds().await, before, "node {leader} has not used its presignature");
}

/// Proposes a restrictive bundle at one node, and waits until it is active at all nodes.
async fn takes_a_bundle(cluster: &Cluster, first: &Signed, at: usize) -> Signed {
    let second = first.next(2, TIGHTER, &[ALICE, BOB]);
    assert_eq!(admins::propose(&cluster.at(at), &second).await.unwrap().proposal.state, "active");
    for i in 0..3 {
        decides_by(cluster, i, &second).await;
    }
    second
}

/// Downgrades a node to the release. The release runs if it knows the store's schema, and otherwise refuses to start.
async fn goes_back_if_its_store_allows(cluster: &mut Cluster, made: &Made, released_schema: u32) {
    cluster.stop(2);
    let schema = schema(cluster, 2);
    cluster.nodes[2].program = program("tallyd");
    if schema == released_schema {
        cluster.launch(2, &[]);
        cluster.serving(2).await;
        released::signs_all(&cluster.client("payouts-1").rotated(2), made, "back").await;
        cluster.stop(2);
    } else {
        let said = cluster.refuses_to_start(2);
        assert!(said.contains(&format!("schema {schema}")) && said.contains("run a newer program"), "{said}");
    }
    cluster.nodes[2].program = todays("tallyd");
    cluster.launch(2, &[]);
    cluster.serving(2).await;
}
