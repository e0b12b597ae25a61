//! Measures replicas with a large store, on a PostgreSQL server with a synchronous standby. The baselines are the same
//! store without replicas, and a plain copy of its file.
//!
//! Run `cargo bench -p tally-store-replica --bench large_store -- MEGABYTES`. The default is 3000. The temporary
//! directory needs eight times that space.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a measuring program, run by hand")]

use futures_util::future::join_all;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::SecretBytes;
use tally_ports::store::{Store as _, WriteBatch};
use tally_store::{Options, SqliteStore};
use tally_store_replica::testing::{Postgres, free_port, url};
use tally_store_replica::{CopyState, Database, Durability, Follower, FollowerState, JournalKey, PollOutcome, Replica};
use tally_store_replica::{LEASE_RANGE, ReplicaError, SNAPSHOT_AFTER_BYTES, Settings, SynchronousCommit, move_in};
use tempfile::TempDir;

const DB: &str = "postgres";

/// The size of an audit log entry.
const ENTRY_BYTES: usize = 1_000;

/// The duration of each measurement of the commit rate.
const SAMPLE: Duration = Duration::from_secs(2);

/// The number of appends behind an old database snapshot before the rate is measured.
const OLD_VERSIONS: usize = 30_000;

fn main() {
    let megabytes = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(3_000_u64);
    let a = TempDir::new().unwrap();
    let b = TempDir::new().unwrap();
    fill_and_measure_baselines(a.path(), megabytes);
    let mut primary = Postgres::start(free_port());
    // The standby must not fall behind the oldest WAL that the primary keeps.
    primary.kill();
    primary.configure("shared_buffers = 128MB\nwal_keep_size = 512MB");
    primary.run();
    let _standby = primary.standby(free_port());
    primary.set("synchronous_standby_names", "ANY 1 (*)");
    primary.wait_until(DB, "SELECT count(*) = 1 FROM pg_stat_replication WHERE sync_state = 'quorum'");

    let first = open(&primary, "a", a.path());
    let began = primary.sql(DB, "SELECT now()");
    timed("move to PostgreSQL, with verification", || move_in(&first, |_| Ok::<_, ReplicaError>(())).unwrap());
    let upload = primary.sql(DB, &format!("SELECT round(extract(epoch FROM made - '{began}'), 2) FROM tally_snapshot"));
    println!("of which the snapshot (copy, upload, read back): {upload} s");
    let owner = Follower::new(first.clone(), Vec::new()).take_over().unwrap();
    let mut follower = Follower::new(open(&primary, "b", b.path()), Vec::new());
    timed("start of an empty follower", || catch_up(&mut follower));

    rates("synchronous standby", &first.store);
    let dump = primary.hold_snapshot(DB, "tally_owner");
    (0..OLD_VERSIONS).for_each(|_| commit(&first.store, 1, 1));
    rates("after 30,000 appends behind an old database snapshot", &first.store);
    drop(dump);
    rates("after that snapshot has ended", &first.store);

    catch_up(&mut follower);
    owner.end_startup();
    let head = first.store.replication_status();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while first.store.replication_status() == head {
                std::thread::sleep(SAMPLE);
            }
            rates("during a comparison, with a running follower", &first.store);
        });
        timed("comparison of the copies", || {
            while follower.copy_state() == CopyState::Unchecked {
                catch_up(&mut follower);
                std::thread::sleep(Duration::from_millis(100));
            }
        });
    });
    assert_eq!(follower.copy_state(), CopyState::Matches);
    catch_up(&mut follower);
    timed("takeover of a released lease, until the first commit", || {
        owner.release();
        let next = follower.take_over().unwrap();
        commit(&next.replica().store, 1, 1);
        next
    });
}

fn fill_and_measure_baselines(dir: &Path, megabytes: u64) {
    let file = dir.join("tally.db");
    let copy = dir.join("copy");
    let store = SqliteStore::open(&file).unwrap();
    (0..megabytes.div_ceil(4)).for_each(|_| commit(&store, 4, 1_000_000 / ENTRY_BYTES));
    rates("baseline, SQLite only", &store);
    drop(store);
    let bytes = timed("baseline, copy of the file with fsync", || {
        let bytes = std::fs::copy(&file, &copy).unwrap();
        std::fs::File::open(&copy).unwrap().sync_all().unwrap();
        bytes
    });
    std::fs::remove_file(copy).unwrap();
    println!("store: {} MB", bytes / 1_000_000);
}

fn open(server: &Postgres, name: &str, dir: &Path) -> Arc<Replica> {
    let store = SqliteStore::open_with(&dir.join("tally.db"), &Options { replica: true, ..Options::default() });
    let durability = Durability { commit: SynchronousCommit::On, standby: true, full_page_writes: true };
    let settings = Settings {
        database: Database::new(&url(&[server.port], DB), None, durability).unwrap(),
        node: "bench/node-1".into(),
        address: name.into(),
        dir: dir.into(),
        snapshot_after: SNAPSHOT_AFTER_BYTES,
        ask: None,
        // No node renews the lease here, so it must outlast the comparison.
        lease: *LEASE_RANGE.end() * 100,
        replicas: None,
    };
    let key = JournalKey::new(&SecretBytes::new(vec![7; 32]), Vec::new());
    Arc::new(Replica {
        settings,
        store: Arc::new(store.unwrap()),
        key: Arc::new(key),
        is_failing: false.into(),
        fingerprints: Default::default(),
    })
}

fn catch_up(follower: &mut Follower) {
    while matches!(follower.poll().unwrap(), PollOutcome::Follows(FollowerState::Behind(_))) {}
}

/// Commits `batches` write batches concurrently, each with `entries` audit log entries.
fn commit(store: &SqliteStore, batches: usize, entries: usize) {
    let batch = || WriteBatch { writes: Vec::new(), log_entries: vec![vec![7; ENTRY_BYTES]; entries] };
    let all = join_all((0..batches).map(|_| store.commit(batch())));
    for outcome in tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(all) {
        outcome.unwrap();
    }
}

fn rates(condition: &str, store: &SqliteStore) {
    for callers in [1, 32] {
        let began = Instant::now();
        let mut waits = Vec::new();
        while began.elapsed() < SAMPLE {
            let sent = Instant::now();
            commit(store, callers, 1);
            waits.push(sent.elapsed());
        }
        let rate = (waits.len() * callers) as f64 / began.elapsed().as_secs_f64();
        waits.sort_unstable();
        let [p50, p99] = [50, 99].map(|percent| waits.get(waits.len() * percent / 100).unwrap());
        println!("{condition}, {callers} at a time: {rate:.0} write batches/s, p50 {p50:.2?}, p99 {p99:.2?}");
    }
}

fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let value = work();
    println!("{what}: {:.2} s", began.elapsed().as_secs_f64());
    value
}
