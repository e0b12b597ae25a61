//! `kill -9` at each write of a change. Before and after each, the key is 2 of nodes 1 to 3.

use super::*;
use crate::harness::wait::wait_until;

/// One key of each scheme.
const KEYS: [&str; 3] = ["fast", "tap", "hot"];

/// Returns the failpoints before and after each of these writes.
fn failpoints(writes: &[&str]) -> Vec<String> {
    writes.iter().flat_map(|write| ["before", "after"].map(|at| format!("{write}.{at}"))).collect()
}

/// All three operations make the same writes for every scheme, so the test rotates through operations and schemes. With
/// `TALLY_ALL_KILLS`, every operation runs against every failpoint of every holder. A new holder and a departing dealer
/// are then also killed at all of their failpoints.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_dies_at_each_write() {
    let (cluster, _) = &mut start_with_fast().await;
    create_reshared(cluster, "tap", Scheme::Taproot, Purpose::Message).await;
    create_reshared(cluster, "hot", Scheme::EcdsaSecp256k1, Purpose::Transaction).await;
    [0, 1].into_iter().for_each(|i| accept_repair(cluster, i, "*", 2));
    let all = std::env::var_os("TALLY_ALL_KILLS").is_some();
    let joins = reshare(3, &[0, 1, 2, 3]);
    let entries = reshare(2, &[0, 3, 4]);
    let operations = [ShareChange::Refresh, ShareChange::Repair([node(2)].into()), joins.clone()];
    let victims = if all { &[0, 1, 2][..] } else { &[0, 2] };
    let of_holder = failpoints(&["epoch-prepare", "epoch-vote", "epoch-switch", "epoch-erased"]);
    let mut kills = Vec::new();
    for (turn, (failpoint, victim)) in of_holder.iter().flat_map(|p| victims.iter().map(move |v| (p, *v))).enumerate() {
        let chosen = operations.iter().enumerate().filter(|(i, _)| all || *i == turn % 3);
        kills.extend(chosen.map(|(_, operation)| (failpoint.clone(), victim, operation)));
    }
    let of_newcomer = of_holder.iter().filter(|failpoint| all || *failpoint == "epoch-vote.after").cloned();
    kills.extend(of_newcomer.chain(failpoints(&["epoch-ids"])).map(|failpoint| (failpoint, 3, &joins)));
    // A dealer that leaves prepares nothing, and the leader need not wait for its vote.
    let of_leaver = failpoints(&["epoch-switch", "epoch-erased", "epoch-ids"]).into_iter();
    kills.extend(
        of_leaver
            .filter(|failpoint| all || failpoint == "epoch-switch.after")
            .map(|failpoint| (failpoint, 1, &entries)),
    );
    for (turn, (failpoint, victim, operation)) in kills.iter().enumerate() {
        // A period of 7 combines each scheme with each operation and each victim.
        crash_at(cluster, KEYS[[0, 1, 0, 1, 0, 1, 2][turn % 7]], failpoint, *victim, operation).await;
    }
    for &victim in if all { victims } else { &[2] } {
        for failpoint in failpoints(&["epoch-discard"]) {
            crash_during_discard(cluster, &failpoint, victim).await;
        }
        cluster.kill(victim);
        cluster.enable_backups(victim);
        start(cluster, victim, &[]).await;
        for (turn, failpoint) in failpoints(&["backup"]).iter().enumerate() {
            wait_backed_up(cluster, victim).await;
            crash_at(cluster, KEYS[(victim + turn) % 3], failpoint, victim, &operations[(victim + 2 * turn) % 3]).await;
        }
    }
    assert_clean_history(cluster).await;
}

/// Waits until a node has nothing left to write to its backup directory, so that its next backup is of new shares.
async fn wait_backed_up(cluster: &Cluster, i: usize) {
    for name in KEYS {
        let certificate = format!("certificate.{name}.{}.", record(cluster, 0, name).epoch.0);
        let is_there = async |_| cluster.backup_files(i, &certificate).pop();
        poll_request(cluster, i, &certificate, is_there).await;
    }
    cluster.wait_for_backups(i, |backups| backups.item_count > 0 && backups.missing_count == 0).await;
}

/// Checks that the key signs, under the public key that it has always had.
async fn assert_signs(client: &Client, record: &KeyRecord) {
    let name = record.name.clone();
    let public_key = client.key(&record.name).await.unwrap().public_key;
    let params = if record.scheme == Scheme::EcdsaSecp256k1 {
        pay(0, 1)
    } else {
        RequestParams::sign_message(name, b"hi".to_vec())
    };
    let signed = sign(client, params).await.unwrap();
    match record.scheme {
        Scheme::EcdsaSecp256k1 => assert_eq!(recover_public_key(&signed), record.public_key),
        Scheme::Ed25519 => verify_ed25519(&record.public_key, b"hi", &signed.signature),
        Scheme::Taproot => assert_eq!(signed.public_key, public_key),
    }
}

async fn arm(cluster: &mut Cluster, victim: usize, failpoint: &str) {
    wait_no_epoch_rows(cluster, victim, "state IN ('prepared', 'replaced', 'discarded') OR until = -1").await;
    cluster.kill(victim);
    start(cluster, victim, &[("TALLY_FAILPOINT", failpoint)]).await;
    wait_all_connected(cluster).await;
}

async fn crash_at(cluster: &mut Cluster, name: &str, failpoint: &str, victim: usize, operation: &ShareChange) {
    arm(cluster, victim, failpoint).await;
    let intent = change_intent(cluster, name, operation.clone());
    let before = record(cluster, 0, name);
    let description = format!("{name}: {operation:?}, node {victim} at {failpoint}");
    let client = cluster.client("payouts-1");
    println!("{description}");
    // The response depends on whether the change needed the victim. The victim's crash shows that the change reached
    // that write.
    println!("  {:?}", submit_change(cluster, 0, &intent).await);
    cluster.wait_for_crash(victim).await;
    let others = || (0..cluster.nodes.len()).filter(|i| *i != victim);
    wait_sessions_idle(cluster, others()).await;
    wait_until(&format!("the others are at one epoch ({description})"), async || {
        let epochs = || others().map(|i| record(cluster, i, name).epoch);
        epochs().min() == epochs().max()
    })
    .await;
    assert_signs(&client, &before).await;
    start(cluster, victim, &[]).await;
    wait_all_connected(cluster).await;
    wait_confirmed(cluster, 0, &intent, &[]).await;
    if record(cluster, victim, name).party(&node(victim)).is_some() {
        assert_signs(&cluster.at(victim), &before).await;
    } else {
        assert!(stored(cluster, victim, "sealed_share FROM key", name).is_empty(), "{description}: it has no share");
    }
    if matches!(operation, ShareChange::Reshare { .. }) {
        // Wait for all nodes, because a lagging one would hit the next failpoint while catching up with this change.
        change_and_confirm(cluster, name, reshare(2, &[0, 1, 2])).await;
    }
}

async fn crash_during_discard(cluster: &mut Cluster, failpoint: &str, victim: usize) {
    arm(cluster, victim, failpoint).await;
    let intent = change_intent(cluster, "fast", ShareChange::Refresh);
    let before = record(cluster, victim, "fast");
    prepare_shares(cluster, &intent).await;
    // The victim may die before it answers; the others' promises are enough. Without them the share stays for minutes.
    let id = intent.request_id();
    let leader = if victim == 0 { 1 } else { 0 };
    cluster.at(leader).cancel_request(id).await.unwrap();
    cluster.wait_for_crash(victim).await;
    start(cluster, victim, &[]).await;
    wait_no_epoch_rows(cluster, victim, "state IN ('prepared', 'discarded')").await;
    assert_eq!(record(cluster, victim, "fast"), before);
    wait_all_connected(cluster).await;
    assert_signs(&cluster.at(victim), &before).await;
}
