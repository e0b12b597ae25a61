//! An interrupted key generation: the third node has signed the key's record, but has not stored its certificate.

use super::clock::Clock;
use super::{read, write};
use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_fast, message_params, sign, verify_ed25519};
use crate::harness::states::wait_key_active;

const LEADER: usize = 1;
const INTERRUPTED: usize = 2;

/// Lists the writes that fail at the interrupted node.
pub const FULL_DISK_FILE: &str = "full-disk";

/// Launches a node of the recording so that [`record`] can interrupt it.
pub fn launch(cluster: &mut Cluster, i: usize) {
    let file = cluster.nodes[i].dir.join(FULL_DISK_FILE);
    cluster.launch(i, &[("TALLY_DISK_FULL", file.to_str().unwrap())]);
}

/// From now on, the interrupted node completes no request.
pub async fn record(cluster: &Cluster) {
    std::fs::write(cluster.nodes[INTERRUPTED].dir.join(FULL_DISK_FILE), "complete").unwrap();
    write(cluster, "fast.public", create_fast(&cluster.at(LEADER)).await);
    wait_key_active(cluster, 0, "fast").await;
}

/// Call this before the nodes start.
pub fn assert_pending(cluster: &Cluster) {
    let store = rusqlite::Connection::open(cluster.nodes[INTERRUPTED].dir.join("data/tally.db")).unwrap();
    let query = "SELECT 1 FROM kept_key JOIN key USING (name, record) WHERE name = 'fast' AND certificate IS NULL";
    assert!(store.prepare(query).unwrap().exists([]).unwrap());
}

/// The first node must be down. A node that did not know that it keeps its share would wait for all other holders.
pub async fn key_becomes_active_without_the_first_node(cluster: &Cluster, clock: Clock) {
    wait_key_active(cluster, INTERRUPTED, "fast").await;
    let signed = sign(&cluster.at(INTERRUPTED), message_params("kept").issued_at(clock.now())).await.unwrap();
    verify_ed25519(&read(cluster, "fast.public"), b"kept", &signed.signature);
}
