//! Signs under a short retention. The data directories must level off apart from tombstones, and the audit of the whole
//! run must pass within its memory bound. `cargo xtask long retention` sets `TALLY_RETENTION_SECONDS`.

use super::{files_below, prepare, start};
use crate::harness::archive::SEGMENT;
use crate::harness::cluster::{Cluster, KillOnDrop};
use crate::harness::requests::{create_fast, message_params, sign};
use futures_util::{StreamExt as _, stream};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The permitted growth for each signature: a tombstone in a partly filled page. A kept signature takes over 2,700.
const TOMBSTONE_BYTES: u64 = 250;

/// An upper bound on what a stored log entry takes, with its share of the requests and the search index.
const ENTRY_BYTES: u64 = 1_500;

/// SQLite's write-ahead logs are reused. The store's is limited to 64 MiB and one group commit.
const WAL_MAX_BYTES: u64 = 80 << 20;

const AUDIT_MAX_KIB: u64 = 256 * 1024;

/// The size of a data directory without its write-ahead logs.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    bytes: u64,
    /// The part that SQLite has freed and will reuse.
    free_bytes: u64,
}

fn usage(cluster: &Cluster, i: usize) -> Usage {
    let add = |sum: Usage, path: PathBuf| {
        let length = path.metadata().map_or(0, |file| file.len());
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("db-wal" | "db-shm") => {
                assert!(length < WAL_MAX_BYTES, "{}: {length}", path.display());
                sum
            }
            // The file itself lags behind its write-ahead log.
            Some("db") => {
                let db = rusqlite::Connection::open(&path).unwrap();
                let get = |name| u64::from(db.pragma_query_value(None, name, |row| row.get::<_, u32>(0)).unwrap());
                let [bytes, free] = ["page_count", "freelist_count"].map(|pages| get(pages) * get("page_size"));
                Usage { bytes: sum.bytes + bytes, free_bytes: sum.free_bytes + free }
            }
            _ => Usage { bytes: sum.bytes + length, ..sum },
        }
    };
    files_below(&cluster.nodes[i].dir.join("data")).into_iter().fold(Usage::default(), add)
}

/// Signs without a pause, at least `count` times and for at least `duration`. Returns the number of signatures, and the
/// most entries that the leader stored meanwhile.
async fn load(cluster: &Cluster, count: u64, duration: Duration) -> (u64, u64) {
    let client = cluster.client("payouts-1");
    let started = Instant::now();
    let one = async |n: u64| {
        sign(&client, message_params(&format!("payment {n}"))).await.unwrap();
        let status = if n.is_multiple_of(32) { Some(cluster.archive_status(0).await) } else { None };
        status.map_or(0, |status| status.log_size - status.dropped_entries)
    };
    let numbers = (0..u64::MAX).take_while(|n| *n < count || started.elapsed() < duration);
    let stored: Vec<u64> = stream::iter(numbers).map(one).buffer_unordered(8).collect().await;
    (stored.len() as u64, stored.into_iter().max().unwrap())
}

/// Waits until no full segment is left, and updates the first node's search index.
async fn settle(cluster: &Cluster) -> [Usage; 3] {
    for i in 0..3 {
        cluster.wait_for_archive(i, |status| status.log_size - status.dropped_entries < SEGMENT).await;
    }
    cluster.run_json(0, "tally request list --key fast --limit 1");
    [0, 1, 2].map(|i| usage(cluster, i))
}

/// Runs the audit, and returns the peak of its resident memory.
pub(super) fn audit(cluster: &Cluster) -> u64 {
    cluster.run_text(0, "tally audit export --out logs");
    let mut child = KillOnDrop(cluster.command_line("tally audit verify logs --bundle policy").spawn().unwrap());
    let mut peak_kib = 0;
    loop {
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.0.id())).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB")?.trim().parse().ok());
        peak_kib = peak.unwrap_or(peak_kib);
        if let Some(exit) = child.0.try_wait().unwrap() {
            assert!(exit.success());
            return peak_kib;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_use_levels_off_apart_from_tombstones_and_the_audit_passes() {
    let seconds = std::env::var("TALLY_RETENTION_SECONDS").map_or(0, |text| text.parse().unwrap());
    let quarter = Duration::from_secs(seconds) / 4;
    let mut cluster = prepare(Some("1s"), None);
    (1..3).for_each(|i| cluster.enable_archive(i, Some("1s")));
    cluster.enable_presignatures();
    start(&mut cluster).await;
    create_fast(&cluster.at(0)).await;
    settle(&cluster).await;

    let (warm_up, _) = load(&cluster, 16, quarter).await;
    let before = settle(&cluster).await;
    let (signatures, stored_max) = load(&cluster, 200, 3 * quarter).await;
    let after = settle(&cluster).await;
    println!("after {warm_up} signatures: {before:?}\nafter {signatures} more: {after:?}");
    println!("the leader stored at most {stored_max} entries");

    let allowed = signatures * TOMBSTONE_BYTES + SEGMENT * ENTRY_BYTES;
    for (before, after) in before.into_iter().zip(after) {
        assert!(after.bytes - after.free_bytes <= before.bytes - before.free_bytes + allowed, "{after:?}");
        assert!(after.bytes <= before.bytes + allowed + stored_max * ENTRY_BYTES, "free pages are reused: {after:?}");
    }
    let log_size = cluster.archive_status(0).await.log_size;
    assert!(seconds == 0 || stored_max < log_size / 4, "dropping must keep up with signing");

    let peak_kib = audit(&cluster);
    println!("the audit used {peak_kib} KiB");
    assert!(peak_kib <= AUDIT_MAX_KIB);
}
