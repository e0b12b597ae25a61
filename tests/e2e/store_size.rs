//! A signature takes its log entries plus at most 1 KB of each node's database file.

use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use tally_client::RequestParams;
use tally_ports::store::Store as _;
use tally_store::SqliteStore;

/// Enough that whole pages do not distort the average.
const SIGNATURES: u64 = 60;

const OVERHEAD_MAX_BYTES: i64 = 1_000;

const HOT_LIMIT: &str = "[[limit]]\nid = \"hot-hour\"\nkey = \"hot\"\ncount = 1000\nper = \"1h\"\n";

/// The bytes of a node's database pages, with indexes and unused space in them, minus those of its log entries.
fn overhead(cluster: &Cluster, i: usize) -> i64 {
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path().join("copy.db");
    let from = rusqlite::Connection::open(cluster.nodes[i].dir.join("data/tally.db")).unwrap();
    from.backup("main", &copy, None::<fn(_)>).unwrap();
    let entries = SqliteStore::open(&copy).unwrap().log_entries(0, u32::MAX).unwrap();
    // Key generation leaves free pages, which would hide the growth.
    let sql = "SELECT (page_count - freelist_count) * page_size
               FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
    let used: i64 = rusqlite::Connection::open(&copy).unwrap().query_row(sql, [], |row| row.get(0)).unwrap();
    used - entries.iter().map(|entry| entry.len() as i64).sum::<i64>()
}

async fn assert_small(cluster: &Cluster, what: &str, params: impl Fn(u64) -> RequestParams) {
    let before: Vec<_> = (0..cluster.nodes.len()).map(|i| overhead(cluster, i)).collect();
    let client = cluster.at(0);
    for n in 0..SIGNATURES {
        sign(&client, params(n)).await.unwrap();
    }
    for (i, before) in before.into_iter().enumerate() {
        let bytes = (overhead(cluster, i) - before) / SIGNATURES.cast_signed();
        println!("{what}: {bytes} bytes at node {i}");
        assert!(bytes <= OVERHEAD_MAX_BYTES, "{what}: {bytes} bytes beyond the log entries at node {i}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signature_takes_its_log_entries_and_at_most_a_kilobyte() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 2, limits: Some(HOT_LIMIT) });
    cluster.enable_presignatures();
    (0..5).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    create_hot(&client).await;
    // The first signature stores what is needed only once, such as the peers' boot certificates.
    sign(&client, pay(SIGNATURES, 1)).await.unwrap();
    assert_small(&cluster, "Ed25519 on the direct path", |n| message_params(&format!("message {n}"))).await;
    assert_small(&cluster, "ECDSA under a limit", |n| pay(n, 1)).await;
}
