//! Measures the write batches of a signature (request ID registration, vote, release and completion) in stores with ten
//! thousand, a million and ten million requests. The runs are interleaved, with one caller and with sixteen, against
//! the baseline of a bare group commit. Also measures reads and the disk space per request.
//!
//! The measured writes have audit log entries and blobs of realistic sizes. The filler rows have the real shape in
//! every table and index, with random IDs, but small blobs. Large blobs are only appended, and do not deepen any index.
//!
//! Run `cargo bench -p tally-store --bench requests`. Add `-- --count 1000000` to cap the store size.
//!
//! `cargo bench -p tally-store --bench requests -- --into FILE --count N` fills the store of a stopped node, to measure
//! one cluster before and after. The file is lost if the filler dies. On its next start, the node reads the new audit
//! log entries once to sign them. For ten minutes after the filling, they all fall within the window that the node
//! reads to explain a request.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    dead_code,
    reason = "a measuring program, run by hand"
)]

#[path = "../tests/support/helpers.rs"]
mod helpers;

use helpers::{key, tenant, wait};
use rusqlite::{Connection, OptionalExtension as _, params};
use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tally_audit::{Event, EventBody};
use tally_domain::{Action, Attempt, ClientId, Digest, Incarnation, NodeName, RequestId, UnixMillis};
use tally_ports::store::tokens::Vault as _;
use tally_ports::store::{AttemptId, ReserveId, Store as _, Write, WriteBatch};
use tally_store::SqliteStore;

const SIZES: [u64; 3] = [10_000, 1_000_000, 10_000_000];

/// Requests of one transaction while filling: each one writes nearly every page of an index once.
const FILL_BATCH: u64 = 1_000_000;

/// The number of audit log entries that a node writes for a request, in four to five write batches.
const LOG_ENTRIES: u64 = 4;

/// The number of interleaved rounds, and the repetitions of each operation per round.
const ROUNDS: u64 = 40;
const REPETITIONS: u64 = 25;

/// The number of concurrent callers.
const CALLERS: u64 = 16;

const AT: UnixMillis = UnixMillis(1_795_298_460_000);

/// The audit log entry sizes of each write batch: intent and decision, vote, release, result.
const ENTRY_BYTES: [&[usize]; 4] = [&[330, 240], &[750], &[1_450], &[280]];
const BATCH_NAMES: [&str; 4] = ["claim", "vote", "release", "completion"];

/// A pseudorandom request ID, the same for every store.
fn id(n: u64) -> RequestId {
    let mut id = [0; 16];
    for (half, bytes) in id.chunks_mut(8).enumerate() {
        let mut z = (2 * n + half as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bytes.copy_from_slice(&(z ^ (z >> 31)).to_be_bytes());
    }
    RequestId(id)
}

/// Write batch `nth` of request `n`.
fn batch(n: u64, nth: usize) -> WriteBatch {
    let blob = |bytes: usize| vec![0x5a; bytes];
    let tenant = tenant();
    let request = id(n);
    let attempt = AttemptId { tenant: tenant.clone(), request, attempt: Attempt(1) };
    let write = match nth {
        0 => Write::ReserveId(ReserveId {
            tenant,
            request,
            intent_digest: Digest::of(&request.0),
            client: ClientId::parse("payouts-1").unwrap(),
            key: key("fast"),
            action: Action::Sign,
            at: AT,
            expirable_since: None,
        }),
        1 => Write::Vote { attempt, message: blob(690), body: blob(220) },
        2 => Write::Release { attempt, partial: blob(185), certificate: blob(1_380) },
        _ => Write::Complete { tenant, request, result: blob(1_550), at: AT },
    };
    WriteBatch { writes: vec![write], log_entries: ENTRY_BYTES[nth].iter().map(|bytes| blob(*bytes)).collect() }
}

/// Adds requests to a file that nobody has open.
fn fill(path: &Path, count: u64) {
    drop(SqliteStore::open(path).unwrap());
    let mut c = Connection::open(path).unwrap();
    let mode: String = c.pragma_update_and_check(None, "journal_mode", "OFF", |row| row.get(0)).unwrap();
    assert_eq!(mode, "off");
    c.execute_batch("PRAGMA synchronous = OFF; PRAGMA cache_size = -3000000; PRAGMA locking_mode = EXCLUSIVE").unwrap();
    let number = |sql| -> u64 { c.query_row(sql, [], |row| row.get::<_, i64>(0)).unwrap().cast_unsigned() };
    let first = number("SELECT COALESCE(MAX(seq), 0) FROM request");
    let mut entry = number("SELECT COALESCE(MAX(idx) + 1, 0) FROM log");
    let last: Option<Vec<u8>> =
        c.query_row("SELECT leaf FROM log ORDER BY idx DESC LIMIT 1", [], |row| row.get(0)).optional().unwrap();
    let mut event = match last {
        Some(entry) => Event::from_entry(&entry).unwrap(),
        None => {
            Event { node: NodeName::parse("node-1").unwrap(), incarnation: Incarnation(1), time: AT, body: failed(0) }
        }
    };
    let began = Instant::now();
    for from in (0..count).step_by(usize::try_from(FILL_BATCH).unwrap()) {
        let tx = c.transaction().unwrap();
        {
            let mut request = tx.prepare(
                "INSERT INTO request (tenant, request, intent_digest, client, key, action, claimed_at, refused, updated_at)
                 VALUES ('acme', ?1, ?2, 'payouts-1', 'fast', 1, ?3, 'EXPIRED', ?3)").unwrap();
            let mut attempt = tx.prepare(
                "INSERT INTO attempt (tenant, request, attempt, statement, body, partial, certificate)
                 VALUES ('acme', ?1, 1, x'0001020304050607', x'0001020304050607', x'0001020304050607', x'0001020304050607')").unwrap();
            let mut log = tx.prepare("INSERT INTO log (idx, leaf) VALUES (?1, ?2)").unwrap();
            for n in from..count.min(from + FILL_BATCH) {
                let id = id(first + n);
                let digest = Digest::of(&id.0);
                request.execute(params![id.0, digest.0, event.time.0.cast_signed()]).unwrap();
                attempt.execute([id.0]).unwrap();
                event.body = failed(first + n);
                let bytes = event.to_entry();
                for index in entry..entry + LOG_ENTRIES {
                    log.execute(params![index.cast_signed(), bytes]).unwrap();
                }
                entry += LOG_ENTRIES;
            }
        }
        tx.commit().unwrap();
    }
    let bytes = std::fs::metadata(path).unwrap().len();
    println!("{count} requests in {:.0?}; the file has {bytes} bytes", began.elapsed());
}

fn failed(n: u64) -> EventBody {
    EventBody::SessionFailed { request_id: Some(id(n)), reason: "EXPIRED".into(), culprit: None, missing: Vec::new() }
}

/// A prefilled store and its measurements.
struct FilledStore {
    _dir: tempfile::TempDir,
    path: PathBuf,
    store: SqliteStore,
    requests: u64,
    next: u64,
    sequential: [Vec<Duration>; 4],
    concurrent: Vec<Duration>,
    reads: [Vec<Duration>; 3],
}

const READS: [&str; 3] = ["a request", "its attempts", "a page of 50 anywhere"];

impl FilledStore {
    fn with(requests: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.db");
        fill(&path, requests);
        let store = SqliteStore::open(&path).unwrap();
        let (sequential, reads) = <([_; 4], [_; 3])>::default();
        Self { _dir: dir, path, store, requests, next: requests, sequential, concurrent: Vec::new(), reads }
    }

    fn run_round(&mut self) {
        for _ in 0..REPETITIONS {
            for (nth, times) in self.sequential.iter_mut().enumerate() {
                let batch = batch(self.next, nth);
                let began = Instant::now();
                wait(self.store.commit(batch)).unwrap();
                times.push(began.elapsed());
            }
            self.next += 1;
            self.read();
        }
        let began = Instant::now();
        for nth in 0..BATCH_NAMES.len() {
            let batches: Vec<_> = (self.next..self.next + CALLERS).map(|n| self.store.commit(batch(n, nth))).collect();
            batches.into_iter().for_each(|batch| assert!(wait(batch).is_ok()));
        }
        self.concurrent.push(began.elapsed());
        self.next += CALLERS;
    }

    fn read(&mut self) {
        let n = self.next.wrapping_mul(0x9e37_79b9_7f4a_7c15) % self.requests;
        let began = Instant::now();
        assert!(black_box(self.store.request(&tenant(), &id(n)).unwrap()).is_some());
        self.reads[0].push(began.elapsed());
        let began = Instant::now();
        assert_eq!(black_box(self.store.attempts(&tenant(), &id(n)).unwrap()).len(), 1);
        self.reads[1].push(began.elapsed());
        let began = Instant::now();
        assert!(!black_box(self.store.requests(&tenant(), Some(n + 2), 50).unwrap()).is_empty());
        self.reads[2].push(began.elapsed());
    }

    fn print(&self, smallest: &Self, fsync: f64) {
        let all: f64 = self.sequential.iter().map(|times| ms(times)).sum();
        let smallest_total: f64 = smallest.sequential.iter().map(|times| ms(times)).sum();
        let batches: Vec<_> =
            BATCH_NAMES.iter().zip(&self.sequential).map(|(batch, t)| format!("{batch} {:.3}", ms(t))).collect();
        println!(
            "{} requests, p50 ms: {}; all four {all:.3}, {:.2} times that of {}, {:.2} times four fsyncs",
            self.requests,
            batches.join(", "),
            all / smallest_total,
            smallest.requests,
            all / (4.0 * fsync)
        );
        let group = ms(&self.concurrent);
        println!("  {CALLERS} at once {group:.3}, {:.2} times", group / ms(&smallest.concurrent));
        let reads: Vec<_> = READS.iter().zip(&self.reads).map(|(read, t)| format!("{read} {:.3}", ms(t))).collect();
        println!("  reads, p50 ms: {}", reads.join(", "));
        self.store.purge_wal().unwrap();
        let bytes = std::fs::metadata(&self.path).unwrap().len();
        println!("  {} bytes a request in the file", bytes / self.next);
    }
}

fn ms(times: &[Duration]) -> f64 {
    let mut times = times.to_vec();
    times.sort_unstable();
    times[times.len() / 2].as_secs_f64() * 1e3
}

fn main() {
    let args: Vec<_> = std::env::args().collect();
    let value = |name: &str| args.iter().position(|arg| arg == name).and_then(|at| args.get(at + 1));
    let count = value("--count").map(|n| n.parse::<u64>().unwrap());
    if let Some(file) = value("--into") {
        assert!(Path::new(file).exists(), "{file} does not exist");
        return fill(Path::new(file), count.unwrap());
    }
    let sizes = SIZES.into_iter().filter(|size| count.is_none_or(|count| *size <= count));
    let mut stores: Vec<_> = sizes.map(FilledStore::with).collect();
    let dir = tempfile::tempdir().unwrap();
    let baseline = SqliteStore::open(&dir.path().join("floor.db")).unwrap();
    let mut fsyncs = Vec::new();
    for _ in 0..ROUNDS {
        for _ in 0..REPETITIONS {
            let began = Instant::now();
            wait(baseline.commit(WriteBatch { writes: Vec::new(), log_entries: vec![vec![0; 900]] })).unwrap();
            fsyncs.push(began.elapsed());
        }
        stores.iter_mut().for_each(FilledStore::run_round);
    }
    println!("one grouped fsync, p50: {:.3} ms", ms(&fsyncs));
    stores.iter().for_each(|store| store.print(&stores[0], ms(&fsyncs)));
}
