//! Presignature pools follow recent demand. Each presignature is used once, and is discarded on a restart, new shares,
//! a freeze or a ban.

use crate::freezes::{freeze, key_scope, unfreeze};
use crate::harness::cluster::Cluster;
use crate::harness::processor::append;
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::harness::wait::wait_until;
use crate::signing::export_logs;
use std::collections::BTreeSet;
use tally_audit_verify::verify::verify_together;
use tally_client::SignedIntent;

const REFRESH: &str =
    r#"@id("refresh") permit (principal in Group::"operators", action == Action::"refresh_key", resource);"#;

/// The first node's number of ready presignatures for a key, and its target.
async fn pool(cluster: &Cluster, name: &str) -> (u32, u32) {
    pool_of(cluster, 0, name).await
}

async fn pool_of(cluster: &Cluster, i: usize, name: &str) -> (u32, u32) {
    let stocks = cluster.at(i).node().await.unwrap().presignatures;
    stocks.get(&key(name)).map_or((0, 0), |stock| (stock.ready, stock.wanted))
}

pub async fn wait_pool_filled(cluster: &Cluster, name: &str) {
    wait_until(
        "the pool is full",
        async || matches!(pool(cluster, name).await, (ready, wanted) if ready >= wanted.max(1)),
    )
    .await;
}

/// How often the first node has been through a stage of signing.
async fn stage_count(cluster: &Cluster, stage: &str) -> u64 {
    let stages = cluster.at(0).node().await.unwrap().work.stages;
    stages.iter().filter(|s| s.session == "sign" && s.stage == stage).map(|s| s.count).sum()
}

pub fn held_for_peers(cluster: &Cluster, i: usize) -> f64 {
    telemetry::metric_value(cluster, i, "tally_presignatures{leader=\"peer\"}")
}

async fn restart(cluster: &mut Cluster, i: usize, env: &[(&str, &str)]) {
    cluster.kill(i);
    cluster.launch(i, env);
    cluster.wait_serving(i).await;
}

/// Permits `tally key refresh` in a cluster that has not started yet. Its bundle must have edition 2 or later.
pub fn permit_refresh(cluster: &Cluster) {
    let policy = cluster.dir.path().join("policy");
    std::fs::write(policy.join("policy.cedar"), [include_str!("harness/policy.cedar"), REFRESH].concat()).unwrap();
}

async fn presigning_cluster() -> Cluster {
    let mut cluster = Cluster::prepare(3);
    permit_refresh(&cluster);
    cluster.enable_presignatures();
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    cluster
}

async fn verify_logs(cluster: &Cluster) {
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    verify_together(bundle.roster(), &export_logs(cluster).await).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pool_fills_on_demand_and_is_emptied_by_new_shares_a_freeze_or_a_ban() {
    let mut cluster = presigning_cluster().await;
    let client = cluster.client("payouts-1");
    let first = cluster.at(0);
    let hot = create_hot(&client).await;
    assert_eq!(pool(&cluster, "hot").await, (0, 0), "nothing is made without demand");

    // Each signature but the first finds its presignature, and has a nonce of its own.
    let mut nonces = BTreeSet::new();
    for n in 0..4 {
        let signed = sign(&first, pay(n, 1)).await.unwrap();
        assert!(recover_public_key(&signed) == hot && nonces.insert(signed.signature[..32].to_vec()));
        wait_pool_filled(&cluster, "hot").await;
    }
    assert_eq!((stage_count(&cluster, "direct").await, stage_count(&cluster, "offline").await), (3, 1));
    assert_eq!(pool(&cluster, "hot").await, (4, 4));
    assert_eq!(telemetry::metric_value(&cluster, 0, "tally_presignatures{leader=\"node\"}"), 4.0);
    assert_eq!(held_for_peers(&cluster, 1) + held_for_peers(&cluster, 2), 4.0);

    // With a presignature of the old shares the next signature would not verify, and take a second attempt.
    cluster.run_text(0, "tally key refresh hot");
    assert_eq!(recover_public_key(&sign(&first, pay(10, 1)).await.unwrap()), hot);
    assert!(!cluster.log_of(0).contains("session failed"), "{}", cluster.log_of(0));

    wait_pool_filled(&cluster, "hot").await;
    let frozen = freeze(&first, &key_scope("hot")).await.unwrap();
    let is_empty = async || pool(&cluster, "hot").await.0 == 0 && (1..3).all(|i| held_for_peers(&cluster, i) == 0.0);
    wait_until("a frozen key has no presignatures", is_empty).await;

    // The second node is the only peer. It signs honestly, but cheats when it requests the next presignatures.
    let cheat = cluster.nodes[1].dir.join("cheat");
    cluster.stop(2);
    restart(&mut cluster, 1, &[("TALLY_CHEAT", cheat.to_str().unwrap())]).await;
    // Unfreeze only now. Otherwise presignatures made with the third node could be replaced at any time, and trigger
    // the cheating too early.
    unfreeze(&client, &key_scope("hot"), &[&frozen]).await.unwrap();
    // This also shows that both nodes have received the unfreeze.
    wait_pool_filled(&cluster, "hot").await;
    let second = cluster.at(1);
    sign(&second, pay(20, 1)).await.unwrap();
    let ready = async || matches!(pool_of(&cluster, 1, "hot").await, (ready, wanted) if ready >= wanted.max(1));
    wait_until("the second node has a presignature", ready).await;
    wait_pool_filled(&cluster, "hot").await;
    std::fs::write(&cheat, "offline").unwrap();
    sign(&second, pay(21, 1)).await.unwrap();
    wait_until("the cheat is banned", async || !first.node().await.unwrap().bans.is_empty()).await;
    let is_empty = async || pool(&cluster, "hot").await.0 == 0 && held_for_peers(&cluster, 0) == 0.0;
    wait_until("nothing is left of what was made with the cheat", is_empty).await;
    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    wait_pool_filled(&cluster, "hot").await;
    assert_eq!(recover_public_key(&sign(&first, pay(11, 1)).await.unwrap()), hot);
    verify_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_are_kept_ready_have_presignatures_without_demand_and_renew_them() {
    let cluster = Cluster::prepare(3);
    cluster.enable_presignatures();
    append(&cluster.nodes[0].dir.join("node.toml"), "[signing]\nkeep_ready = [\"hot\", \"fast\", \"mistyped\"]\n");
    let cluster = cluster.started().await;
    let client = cluster.at(0);
    let hot = create_hot(&client).await;
    create_fast(&client).await;
    assert!(cluster.log_of(0).contains("threshold keys have presignatures key=mistyped"));

    wait_until("the pool is full", async || pool(&cluster, "hot").await == (2, 2)).await;
    assert_eq!(pool_of(&cluster, 1, "hot").await, (0, 0), "the setting is each node's own");
    assert_eq!(recover_public_key(&sign(&client, pay(0, 1)).await.unwrap()), hot);
    assert_eq!((stage_count(&cluster, "direct").await, stage_count(&cluster, "offline").await), (1, 0));
    wait_until("the pool is full again", async || pool(&cluster, "hot").await == (2, 2)).await;

    wait_until("successors arrive before the expiry", async || pool(&cluster, "fast").await.0 > 2).await;
    freeze(&client, &key_scope("fast")).await.unwrap();
    wait_until("a frozen key has no presignatures", async || pool(&cluster, "fast").await.0 == 0).await;
}

/// Checks that the nodes return the same signature, whichever node has crashed meanwhile.
async fn assert_one_result(cluster: &Cluster, intent: &SignedIntent, hot: &[u8], description: &str) {
    let first = cluster.client("payouts-1").sign(intent).await.unwrap();
    assert_eq!(recover_public_key(&first), hot);
    assert_eq!(cluster.client("payouts-1").rotated(1).sign(intent).await.unwrap(), first, "{description}");
}

/// The third node is down, so the first two make every presignature and signature. The member writes its vote and
/// partial signature in one batch. The leader writes its partial signature and the result in one batch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_kill_at_any_step_of_single_call_signing_loses_nothing() {
    let mut cluster = presigning_cluster().await;
    let client = cluster.client("payouts-1");
    let hot = create_hot(&client).await;
    cluster.stop(2);
    let arm = cluster.dir.path().join("failpoint");
    let env = [("TALLY_FAILPOINT_FILE", arm.to_str().unwrap())];
    let steps = [(0, "vote"), (1, "vote"), (0, "release"), (1, "complete")];
    let places =
        steps.into_iter().flat_map(|(victim, step)| ["before", "after"].map(|at| (victim, format!("{step}.{at}"))));
    for (n, (victim, place)) in (0..).step_by(2).zip(places) {
        restart(&mut cluster, victim, &env).await;
        // Create demand at the leader. If the member has restarted, the leader discovers here that the member has lost
        // its presignatures.
        let demand = client.sign_intent(pay(n, 1)).unwrap();
        cluster.at(0).sign(&demand).await.unwrap();
        // The member may write this result after the leader has responded. That write must not hit the failpoint.
        cluster.at(1).sign(&demand).await.unwrap();
        wait_pool_filled(&cluster, "hot").await;
        let intent = client.sign_intent(pay(n + 1, 1)).unwrap();
        let direct = stage_count(&cluster, "direct").await;
        std::fs::write(&arm, &place).unwrap();
        let early = cluster.at(0).sign(&intent).await;
        cluster.wait_for_crash(victim).await;
        std::fs::remove_file(&arm).unwrap();
        assert!(victim == 0 || stage_count(&cluster, "direct").await == direct + 1, "{place}");
        cluster.launch(victim, &[]);
        cluster.wait_serving(victim).await;
        assert_one_result(&cluster, &intent, &hot, &place).await;
        if let Ok(early) = early {
            assert_eq!(client.sign(&intent).await.unwrap(), early, "{place}");
        }
    }
    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    verify_logs(&cluster).await;
}
