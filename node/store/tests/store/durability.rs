//! Every acknowledged write is on disk. Covers group commits, reopening, a killed process, a full disk, and files that
//! are refused.

use crate::helpers::*;
use rusqlite::Connection;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use tally_domain::Incarnation;
use tally_ports::store::{AttemptState, Committed, Conflict, Store, StoreError, Write, WriteBatch};
use tally_store::{Options, SqliteStore};

fn log_entry(n: u64, part: u8) -> Vec<u8> {
    format!("{n}/{part}").into_bytes()
}

/// A write batch with a row in each of two tables and two audit log entries.
fn batch(n: u64) -> WriteBatch {
    WriteBatch { writes: vec![reserve_id(n), vote(n, b"yes")], log_entries: vec![log_entry(n, 0), log_entry(n, 1)] }
}

fn assert_stored(s: &SqliteStore, n: u64) {
    assert!(s.request(&tenant(), &request(n)).unwrap().is_some(), "request {n}");
    let attempts = s.attempts(&tenant(), &request(n)).unwrap();
    assert_eq!(attempts[0].state, AttemptState::Voted(b"yes".to_vec()), "attempt {n}");
}

fn unavailable(result: Result<SqliteStore, StoreError>) -> String {
    match result.err() {
        Some(StoreError::Unavailable { detail: message }) => message,
        other => panic!("{other:?}"),
    }
}

fn database() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.db");
    (dir, path)
}

#[test]
fn concurrent_writers_get_distinct_adjacent_log_entries() {
    let (_dir, path) = database();
    let s = SqliteStore::open(&path).unwrap();
    std::thread::scope(|scope| {
        for thread in 0..32 {
            let s = &s;
            scope.spawn(move || {
                for n in (0..40).map(|i| thread * 1_000 + i) {
                    let Committed { first_entry } = wait(s.commit(batch(n))).unwrap();
                    assert_eq!(s.log_entries(first_entry, 2).unwrap(), [log_entry(n, 0), log_entry(n, 1)]);
                    assert_stored(s, n);
                }
            });
        }
    });
    assert_eq!(s.log_size().unwrap(), 32 * 40 * 2);
}

#[test]
fn one_conflicting_batch_commits_and_the_others_roll_back() {
    let (_dir, path) = database();
    let s = SqliteStore::open(&path).unwrap();
    let wins = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for thread in 0..32_u8 {
            let s = &s;
            let wins = &wins;
            scope.spawn(move || {
                let clashing = WriteBatch { writes: vec![vote(1, &[thread])], log_entries: vec![vec![thread]] };
                match wait(s.commit(clashing)) {
                    Ok(_) => assert_eq!(wins.fetch_add(1, Ordering::SeqCst), 0),
                    Err(e) => assert_eq!(e, StoreError::Conflict(Conflict::Voted)),
                }
                wait(s.commit(batch(100 + u64::from(thread)))).unwrap();
            });
        }
    });
    let AttemptState::Voted(winner) = s.attempts(&tenant(), &request(1)).unwrap().remove(0).state else { panic!() };
    let single: Vec<_> = s.log_entries(0, 1_000).unwrap().into_iter().filter(|l| l.len() == 1).collect();
    assert_eq!((wins.into_inner(), single), (1, vec![winner]));
    assert_eq!(s.log_size().unwrap(), 1 + 32 * 2);
}

#[test]
fn failed_batches_roll_back_and_neighbouring_batches_commit_once() {
    let (_dir, path) = database();
    let s = SqliteStore::open(&path).unwrap();
    assert_commits(&s, vote(0, b"first"));
    let fails = |n: u64| n % 7 == 3;
    let queue = |n| {
        let mut batch = batch(n);
        batch.writes.extend(fails(n).then(|| vote(0, b"second")));
        s.commit(batch)
    };
    // All at once, so that they share transactions.
    let outcomes: Vec<_> = Vec::from_iter((1..200).map(queue)).into_iter().map(wait).collect();
    for (n, outcome) in (1..).zip(outcomes) {
        assert_eq!((outcome.is_err(), s.request(&tenant(), &request(n)).unwrap().is_none()), (fails(n), fails(n)));
        if let Ok(committed) = outcome {
            assert_eq!(s.log_entries(committed.first_entry, 2).unwrap(), [log_entry(n, 0), log_entry(n, 1)]);
        }
    }
    assert_eq!(s.log_size().unwrap(), 2 * (1..200).filter(|n| !fails(*n)).count() as u64);
}

#[test]
fn dropping_the_store_flushes_queued_writes() {
    let (_dir, path) = database();
    let s = SqliteStore::open(&path).unwrap();
    let pending: Vec<_> = (0..500).map(|n| s.commit(batch(n))).collect();
    drop(s);
    let s = SqliteStore::open(&path).unwrap();
    for (n, reply) in (0..).zip(pending) {
        wait(reply).unwrap();
        assert_stored(&s, n);
    }
    assert_eq!(s.log_size().unwrap(), 1_000);
}

#[test]
fn full_queue_rejects_writes_instead_of_blocking() {
    let (_dir, path) = database();
    let s = SqliteStore::open(&path).unwrap();
    let large = || WriteBatch { writes: vec![], log_entries: vec![vec![7; 4_096]; 8] };
    let replies: Vec<_> = (0..20_000).map(|_| s.commit(large())).collect();
    let results: Vec<_> = replies.into_iter().map(wait).collect();
    let stored = results.iter().filter(|r| r.is_ok()).count() as u64;
    assert!(stored >= 1_024 && results.iter().any(|r| matches!(r, Err(StoreError::Unavailable { .. }))), "{stored}");
    assert_eq!(s.log_size().unwrap(), stored * 8);
}

#[test]
fn reopening_preserves_all_data_and_continues_the_log() {
    let (_dir, path) = database();
    for round in 0..3 {
        let s = SqliteStore::open(&path).unwrap();
        assert_eq!(s.incarnation().unwrap(), Incarnation(round));
        assert_commits(&s, Write::Incarnation(Incarnation(round + 1)));
        assert_eq!(wait(s.commit(batch(round))).unwrap().first_entry, round * 2);
        (0..=round).for_each(|n| assert_stored(&s, n));
    }
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
}

const CHILD_FILE: &str = "TALLY_STORE_TEST_FILE";
const CHILD_FIRST: &str = "TALLY_STORE_TEST_FIRST";

/// The body of the process to kill. Eight threads print each write batch's number once the store acknowledges it.
fn write_until_killed(path: &Path) -> ! {
    let s = SqliteStore::open(path).unwrap();
    let next = AtomicU64::new(std::env::var(CHILD_FIRST).unwrap().parse().unwrap());
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                loop {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    wait(s.commit(batch(n))).unwrap();
                    println!("\nack {n}");
                }
            });
        }
    });
    panic!("never ends by itself")
}

fn run_and_kill(path: &Path, first: u64, after_acks: usize) -> Vec<u64> {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "durability::acknowledged_batches_survive_a_process_kill", "--nocapture"])
        .env(CHILD_FILE, path)
        .env(CHILD_FIRST, first.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut acks = Vec::new();
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        if let Some(n) = line.unwrap().strip_prefix("ack ") {
            acks.push(n.parse().unwrap());
            if acks.len() == after_acks {
                child.kill().unwrap();
            }
        }
    }
    use std::os::unix::process::ExitStatusExt as _;
    assert_eq!(child.wait().unwrap().signal(), Some(9));
    acks
}

#[test]
fn acknowledged_batches_survive_a_process_kill() {
    if let Some(path) = std::env::var_os(CHILD_FILE) {
        write_until_killed(Path::new(&path));
    }
    let (_dir, path) = database();
    let mut acknowledged = Vec::new();
    for (round, after_acks) in (0..).zip([50, 400, 1_500]) {
        acknowledged.extend(run_and_kill(&path, round * 1_000_000, after_acks));
        let s = SqliteStore::open(&path).unwrap();
        acknowledged.iter().for_each(|n| assert_stored(&s, *n));

        // Unacknowledged write batches may be present, but only in full.
        let requests = s.requests(&tenant(), None, u32::MAX).unwrap();
        let entries = s.log_entries(0, u32::MAX).unwrap();
        assert_eq!(entries.len(), requests.len() * 2);
        for (pair, r) in entries.chunks(2).zip(requests.iter().rev()) {
            let n = u64::from_be_bytes(r.reserved_id.request.0[..8].try_into().unwrap());
            assert_eq!(pair, [log_entry(n, 0), log_entry(n, 1)]);
            assert_stored(&s, n);
        }
    }
    assert!(acknowledged.len() >= 1_950);
}

#[test]
fn a_presignature_serves_one_vote_also_after_a_restart() {
    let (_dir, path) = database();
    let spending = |n| {
        let mut batch = batch(n);
        batch.writes.push(Write::SpendPresignature(tally_domain::Digest([7; 32])));
        batch
    };
    wait(SqliteStore::open(&path).unwrap().commit(spending(1))).unwrap();
    let s = SqliteStore::open(&path).unwrap();
    assert_eq!(wait(s.commit(spending(2))), Err(Conflict::Spent.into()));
    assert_eq!(s.attempts(&tenant(), &request(2)).unwrap(), []);
}

#[test]
fn wal_stays_short_under_continuous_writes() {
    const ENTRY_BYTES: usize = 256 * 1024;
    const BATCHES: u64 = 600;
    let (_dir, path) = database();
    let s = SqliteStore::open(&path).unwrap();
    let large = |n: u64| vec![n.to_be_bytes()[7]; ENTRY_BYTES];
    for n in 0..BATCHES {
        wait(s.commit(WriteBatch { writes: vec![reserve_id(n)], log_entries: vec![large(n)] })).unwrap();
    }
    // The file is never truncated, so its size is its high-water mark.
    let longest = PathBuf::from(format!("{}-wal", path.display())).metadata().unwrap().len();
    assert!(longest < BATCHES * ENTRY_BYTES as u64 / 2, "{longest}");
    drop(s);
    let s = SqliteStore::open(&path).unwrap();
    (0..BATCHES).for_each(|n| assert!(s.log_entries(n, 1).unwrap() == [large(n)], "leaf {n}"));
}

#[test]
fn full_disk_fails_the_batch_and_the_store_remains_usable() {
    let (_dir, path) = database();
    let s = SqliteStore::open_with(&path, &Options { max_pages: Some(64), ..Options::default() }).unwrap();
    wait(s.commit(batch(1))).unwrap();
    let too_large = || WriteBatch { writes: vec![reserve_id(2)], log_entries: vec![vec![7; 1_000_000]] };
    for _ in 0..3 {
        let Err(StoreError::Unavailable { detail: message }) = wait(s.commit(too_large())) else { panic!() };
        assert!(message.starts_with("full"), "{message}");
        assert_eq!((s.log_size().unwrap(), s.request(&tenant(), &request(2)).unwrap()), (2, None));
    }
    assert_eq!(wait(s.commit(batch(3))).unwrap().first_entry, 2);

    let mut n = 10;
    while wait(s.commit(batch(n))).is_ok() {
        n += 1;
        assert!(n < 10_000, "the quota was never reached");
    }
    assert_eq!(s.request(&tenant(), &request(n)).unwrap(), None);
    let size = s.log_size().unwrap();
    drop(s);

    let s = SqliteStore::open(&path).unwrap();
    assert_eq!(wait(s.commit(too_large())).unwrap().first_entry, size);
    (10..n).chain([1, 3]).for_each(|n| assert_stored(&s, n));
}

#[test]
fn audit_log_is_append_only_for_every_writer() {
    let (_dir, path) = database();
    wait(SqliteStore::open(&path).unwrap().commit(batch(1))).unwrap();
    let c = Connection::open(&path).unwrap();
    for sql in [
        "UPDATE log SET leaf = x'00' WHERE idx = 0",
        "DELETE FROM log WHERE idx = 1",
        "INSERT OR REPLACE INTO log (idx, leaf) VALUES (0, x'00')",
        "INSERT INTO log (idx, leaf) VALUES (3, x'00')",
        "UPDATE attempt SET partial = x'00', certificate = x'00', abandoned = x'00'",
    ] {
        assert!(c.execute(sql, []).is_err(), "{sql}");
    }
    c.execute("INSERT INTO log (idx, leaf) VALUES (2, x'00')", []).unwrap();
}

#[test]
fn invalid_rows_are_reported_as_damaged() {
    let (_dir, path) = database();
    wait(SqliteStore::open(&path).unwrap().commit(batch(1))).unwrap();
    let c = Connection::open(&path).unwrap();
    c.execute_batch("DROP TRIGGER log_is_never_cut; DELETE FROM log WHERE idx = 0; UPDATE request SET client = 'a b'")
        .unwrap();
    drop(c);
    let s = SqliteStore::open(&path).unwrap();
    assert!(matches!(s.log_entries(0, 10), Err(StoreError::Damaged { .. })));
    assert!(matches!(s.request(&tenant(), &request(1)), Err(StoreError::Damaged { .. })));
}

#[test]
fn a_second_opener_is_refused_until_the_first_has_closed() {
    let (dir, path) = database();
    let first = SqliteStore::open(&path).unwrap();
    let link = dir.path().join("link.db");
    std::os::unix::fs::symlink(&path, &link).unwrap();
    for name in [&path, &link] {
        let error = unavailable(SqliteStore::open(name));
        assert!(error.contains("is open in another node") && error.contains("stop the node"), "{error}");
    }
    wait(first.commit(batch(1))).unwrap();
    drop(first);
    assert_stored(&SqliteStore::open(&link).unwrap(), 1);
}

#[test]
fn newer_or_foreign_database_files_are_rejected_and_left_unmodified() {
    let (_dir, path) = database();
    drop(SqliteStore::open(&path).unwrap());
    Connection::open(&path).unwrap().pragma_update(None, "user_version", 99).unwrap();
    let message = unavailable(SqliteStore::open(&path));
    assert!(message.contains("has schema 99 and this program knows up to "), "{message}");

    let (_dir, path) = database();
    Connection::open(&path).unwrap().execute_batch("CREATE TABLE theirs (x)").unwrap();
    assert!(unavailable(SqliteStore::open(&path)).contains("another program's database"));
    Connection::open(&path).unwrap().execute_batch("INSERT INTO theirs VALUES (1)").unwrap();

    let (dir, path) = database();
    std::fs::write(&path, vec![b'x'; 8_192]).unwrap();
    assert!(matches!(SqliteStore::open(&path), Err(StoreError::Damaged { .. })));
    assert!(unavailable(SqliteStore::open(&dir.path().join("no/such/dir.db"))).contains("no/such/dir.db"));
}

/// Copies a store's files in the state that a killed process would leave them.
fn copy_as_crashed(path: &Path) -> (tempfile::TempDir, PathBuf) {
    let (dir, copy) = database();
    for end in ["", "-wal"] {
        let of = |path: &Path| PathBuf::from(format!("{}{end}", path.display()));
        std::fs::copy(of(path), of(&copy)).unwrap();
    }
    (dir, copy)
}

#[test]
fn wal_of_a_killed_process_is_checkpointed_before_further_use() {
    let (_dir, path) = database();
    let s = SqliteStore::open(&path).unwrap();
    for n in 0..5 {
        wait(s.commit(batch(n))).unwrap();
    }
    let (_left, copy) = copy_as_crashed(&path);
    let log = PathBuf::from(format!("{}-wal", copy.display()));
    assert!(log.metadata().unwrap().len() > 0);
    let again = SqliteStore::open(&copy).unwrap();
    assert_eq!(log.metadata().unwrap().len(), 0);
    (0..5).for_each(|n| assert_stored(&again, n));

    // While another program reads the write-ahead log, durability cannot be confirmed, so the store does not open.
    let (_left, copy) = copy_as_crashed(&path);
    let reader = Connection::open(&copy).unwrap();
    reader.execute_batch("BEGIN; SELECT COUNT(*) FROM request").unwrap();
    let message = unavailable(SqliteStore::open(&copy));
    assert!(message.contains("stop other programs that read this file"), "{message}");
    drop(reader);
    SqliteStore::open(&copy).unwrap();
}

#[test]
fn merkle_frontiers_are_stored_at_intervals_along_the_log() {
    let (_dir, path) = database();
    let s = SqliteStore::open(&path).unwrap();
    let sizes = [3, 9, 16_383, 16_385, 20_000, 70_000, 70_001];
    for size in sizes {
        assert_commits(&s, Write::Checkpoint { size, note: "note".into(), frontier: size.to_be_bytes().to_vec() });
    }
    let at = |size: u64| s.frontier_at_or_before(size).unwrap().map(|f| u64::from_be_bytes(f.try_into().unwrap()));
    for (size, stored) in [(2, None), (3, Some(3)), (16_384, Some(3)), (16_385, Some(16_385)), (69_999, Some(16_385))] {
        assert_eq!(at(size), stored, "{size}");
    }
    assert_eq!(at(u64::MAX), Some(70_000));
}

#[test]
fn no_write_is_acknowledged_after_the_files_were_deleted_or_replaced() {
    let faults: [fn(&Path); 3] = [
        |path| std::fs::remove_dir_all(path.parent().unwrap()).unwrap(),
        |path| std::fs::remove_file(format!("{}-wal", path.display())).unwrap(),
        |path| {
            std::fs::copy(path, path.with_extension("copy")).unwrap();
            std::fs::rename(path.with_extension("copy"), path).unwrap();
        },
    ];
    for fault in faults {
        let (_dir, path) = database();
        let s = SqliteStore::open(&path).unwrap();
        wait(s.commit(batch(1))).unwrap();
        fault(&path);
        for n in 2..4 {
            let error = wait(s.commit(batch(n))).unwrap_err().to_string();
            assert!(error.contains("was deleted, moved or replaced"), "{error}");
        }
        assert!(s.io_state().status().are_files_lost);
    }
}
