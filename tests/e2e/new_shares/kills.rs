//! `kill -9` at each write of a change. Before and after each, the key is 2 of nodes 1 to 3.

use super::*;
use crate::harness::wait::wait_until;

/// One key of each scheme.
const KEYS: [&str; 3] = ["fast", "tap", "hot"];

/// Returns the failpoints before and after each of these writes.
fn points(writes: &[&str]) -> Vec<String> {
    writes.iter().flat_map(|write| ["before", "after"].map(|at| format!("{write}.{at}"))).collect()
}

/// All three operations make the same writes for every scheme, so the test rotates through operations and schemes. With
/// `TALLY_ALL_KILLS`, every operation runs against every failpoint of every holder. A new holder and a departing dealer
/// are then also killed at all of their failpoints.
pub async fn a_node_dies_at_each_write(cluster: &mut Cluster) {
    [0, 1].into_iter().for_each(|i| accept_repair(cluster, i, "*", 2));
    changed(cluster, "tap", reshare(2, &[0, 1, 2])).await;
    let all = std::env::var_os("TALLY_ALL_KILLS").is_some();
    let (joins, leaves) = (reshare(3, &[0, 1, 2, 3]), reshare(2, &[0, 3, 4]));
    let operations = [ShareChange::Refresh, ShareChange::Repair([node(2)].into()), joins.clone()];
    let victims = if all { &[0, 1, 2][..] } else { &[0, 2] };
    let of_holder = points(&["epoch-prepare", "epoch-vote", "epoch-switch", "epoch-erased"]);
    let mut kills = Vec::new();
    for (turn, (point, victim)) in of_holder.iter().flat_map(|p| victims.iter().map(move |v| (p, *v))).enumerate() {
        let chosen = operations.iter().enumerate().filter(|(i, _)| all || *i == turn % 3);
        kills.extend(chosen.map(|(_, operation)| (point.clone(), victim, operation)));
    }
    let of_newcomer = of_holder.iter().filter(|point| all || *point == "epoch-vote.after").cloned();
    kills.extend(of_newcomer.chain(points(&["epoch-ids"])).map(|point| (point, 3, &joins)));
    // A dealer that leaves prepares nothing, and the leader need not wait for its vote.
    let of_leaver = points(&["epoch-switch", "epoch-erased", "epoch-ids"]).into_iter();
    kills.extend(of_leaver.filter(|point| all || point == "epoch-switch.after").map(|point| (point, 1, &leaves)));
    for (turn, (point, victim, operation)) in kills.iter().enumerate() {
        // A period of 7 combines each scheme with each operation and each victim. ECDSA is the slowest, so it appears
        // once per period.
        dies_at(cluster, KEYS[[0, 1, 0, 1, 0, 1, 2][turn % 7]], point, *victim, operation).await;
    }
    for &victim in if all { victims } else { &[2] } {
        for point in points(&["epoch-discard"]) {
            dies_as_it_discards(cluster, &point, victim).await;
        }
        cluster.kill(victim);
        cluster.back_up(victim);
        start(cluster, victim, &[]).await;
        for (turn, point) in points(&["backup"]).iter().enumerate() {
            is_backed_up(cluster, victim).await;
            dies_at(cluster, KEYS[(victim + turn) % 3], point, victim, &operations[(victim + 2 * turn) % 3]).await;
        }
    }
}

/// Waits until a node has nothing left to write to its backup directory, so that its next backup is of new shares.
async fn is_backed_up(cluster: &Cluster, i: usize) {
    for name in KEYS {
        let certificate = format!("certificate.{name}.{}.", record(cluster, 0, name).epoch.0);
        let is_there = async |_| cluster.backup_files(i, &certificate).pop();
        until(cluster, i, &certificate, is_there).await;
    }
    cluster.backups_are(i, |backups| backups.item_count > 0 && backups.missing_count == 0).await;
}

/// Checks that the key signs, under the public key that it has always had.
async fn signs(client: &Client, record: &KeyRecord) {
    let (name, public_key) = (record.name.clone(), client.key(&record.name).await.unwrap().public_key);
    let order =
        if record.scheme == Scheme::EcdsaSecp256k1 { pay(0, 1) } else { Order::sign_message(name, b"hi".to_vec()) };
    let signed = sign(client, order).await.unwrap();
    match record.scheme {
        Scheme::EcdsaSecp256k1 => assert_eq!(recovered(&signed), record.public_key),
        Scheme::Ed25519 => verified_ed25519(&record.public_key, b"hi", &signed.signature),
        Scheme::Taproot => assert_eq!(signed.public_key, public_key),
    }
}

async fn arm(cluster: &mut Cluster, victim: usize, point: &str) {
    none_left(cluster, victim, "state IN ('prepared', 'replaced', 'discarded') OR until = -1").await;
    cluster.kill(victim);
    start(cluster, victim, &[("TALLY_FAILPOINT", point)]).await;
    all_meet(cluster).await;
}

async fn dies_at(cluster: &mut Cluster, name: &str, point: &str, victim: usize, operation: &ShareChange) {
    arm(cluster, victim, point).await;
    let (intent, before) = (order(cluster, name, operation.clone()), record(cluster, 0, name));
    let (what, client) = (format!("{name}: {operation:?}, node {victim} at {point}"), cluster.client("payouts-1"));
    println!("{what}");
    // The response depends on whether the change needed the victim. The victim's crash shows that the change reached
    // that write.
    println!("  {:?}", ordered(cluster, 0, &intent).await);
    cluster.died(victim).await;
    let others = || (0..cluster.nodes.len()).filter(|i| *i != victim);
    sessions_end(cluster, others()).await;
    wait_until(&format!("the others are at one epoch ({what})"), async || {
        let epochs = || others().map(|i| record(cluster, i, name).epoch);
        epochs().min() == epochs().max()
    })
    .await;
    signs(&client, &before).await;
    start(cluster, victim, &[]).await;
    all_meet(cluster).await;
    confirmed(cluster, 0, &intent, &[]).await;
    if record(cluster, victim, name).party(&node(victim)).is_some() {
        signs(&cluster.at(victim), &before).await;
    } else {
        assert!(stored(cluster, victim, "sealed_share FROM key", name).is_empty(), "{what}: it has no share");
    }
    if matches!(operation, ShareChange::Reshare { .. }) {
        // Wait for all nodes, because a lagging one would hit the next failpoint while catching up with this change.
        changed(cluster, name, reshare(2, &[0, 1, 2])).await;
    }
}

async fn dies_as_it_discards(cluster: &mut Cluster, point: &str, victim: usize) {
    arm(cluster, victim, point).await;
    let (intent, before) = (order(cluster, "fast", ShareChange::Refresh), record(cluster, victim, "fast"));
    prepared(cluster, &intent).await;
    // The victim may die before it answers; the others' promises are enough. Without them the share stays for minutes.
    let (id, leader) = (intent.request_id(), if victim == 0 { 1 } else { 0 });
    cluster.at(leader).cancel_request(id).await.unwrap();
    cluster.died(victim).await;
    start(cluster, victim, &[]).await;
    none_left(cluster, victim, "state IN ('prepared', 'discarded')").await;
    assert_eq!(record(cluster, victim, "fast"), before);
    all_meet(cluster).await;
    signs(&cluster.at(victim), &before).await;
}
