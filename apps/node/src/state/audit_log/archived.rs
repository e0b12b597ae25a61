//! Reads dropped entries and their leaf hashes from the archive. Each block is checked against its stored hash, and
//! that hash against the signed checkpoint.
//!
//! Every read runs on a thread of its own, because a network file system can block for ever. The thread fills the
//! cache even if its caller has given up.

use super::tree::ArchiveWait;
use super::{AuditLog, ReadError, damaged};
use crate::blocking;
use crate::state::archive::ArchiveHandle;
use crate::telemetry::causes::log_cause;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tally_archive::{Archive, ArchiveError, Block, SegmentId};
use tally_audit::merkle::BLOCK_ENTRIES;
use tally_domain::Digest;
use tally_ports::store::ArchiveStore as _;

/// Maximum concurrent reads. This is also the most threads that a hung archive can occupy.
const READS_MAX: usize = 8;

/// How long a caller waits for one read. It is short enough for a client to get the error before its own timeout.
const READ_TIMEOUT: Duration = Duration::from_secs(8);

/// If the archive takes longer than this to fail, callers get the same error at once for as long again. Event sinks
/// thus keep moving while the archive hangs.
const SLOW_FAILURE: Duration = Duration::from_secs(2);

/// The minimum time between two log messages about failed reads.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The size of one read of entries. It holds a whole block of ordinary entries, so a scan reads each block once.
const RUN_BYTES: usize = 1 << 20;

/// The size of each of the two caches of blocks (1 MiB). The heartbeats of 15 peers need at most three blocks each.
const BLOCKS_CACHED: usize = 48;

/// The size of the cache of entries: one run for each concurrent read. The newest run stays even if it is larger.
const CACHED_BYTES_MAX: usize = READS_MAX * RUN_BYTES;

pub(super) struct ArchiveReader {
    archive: Arc<ArchiveHandle>,
    state: Mutex<State>,
    read_finished: Condvar,
}

#[derive(Default)]
struct State {
    /// The entry that each running read was started for.
    running: Vec<u64>,
    paused: Option<(Instant, ArchiveError)>,
    warned_at: Option<Instant>,
    blocks: VecDeque<(u64, Arc<Block>)>,
    /// Blocks that heartbeats wait for. An export would push them out of `blocks` before the next heartbeat.
    prefetched: VecDeque<(u64, Arc<Block>)>,
    runs: VecDeque<Arc<Run>>,
}

/// Consecutive entries of one block.
struct Run {
    indexes: Range<u64>,
    entries: Vec<Vec<u8>>,
    bytes: usize,
}

type Outcome<T> = Result<T, ArchiveError>;

impl ArchiveReader {
    pub(super) fn new(archive: Arc<ArchiveHandle>) -> Arc<Self> {
        Arc::new(Self { archive, state: Mutex::default(), read_finished: Condvar::new() })
    }

    /// The first of the wanted entries: at least one, and none from a later block.
    pub(super) fn entries(self: &Arc<Self>, log: &AuditLog, wanted: Range<u64>) -> Result<Vec<Vec<u8>>, ReadError> {
        let index = wanted.start;
        let number = wanted.start / BLOCK_ENTRIES;
        let mut cached: Vec<_> = self.state.lock().runs.iter().cloned().collect();
        cached.retain(|run| run.indexes.start / BLOCK_ENTRIES == number);
        // Readers of events look back by a few entries, so the first read of a block begins at its start.
        if cached.is_empty() {
            cached.push(self.run(log, number * BLOCK_ENTRIES)?);
        }
        let run = cached.into_iter().find(|run| run.indexes.contains(&index));
        let run = run.map_or_else(|| self.run(log, index), Ok)?;
        Ok(select(run.indexes.start, &run.entries, &wanted))
    }

    /// The hashes of entries within one block.
    pub(super) fn leaf_hashes(
        self: &Arc<Self>,
        log: &AuditLog,
        leaves: Range<u64>,
        wait: ArchiveWait,
    ) -> Result<Vec<Digest>, ReadError> {
        let number = leaves.start / BLOCK_ENTRIES;
        Ok(select(number * BLOCK_ENTRIES, &self.block(log, number, wait)?.leaf_hashes(), &leaves))
    }

    fn run(self: &Arc<Self>, log: &AuditLog, first: u64) -> Result<Arc<Run>, ReadError> {
        let block = self.block(log, first / BLOCK_ENTRIES, ArchiveWait::Wait)?;
        Ok(self.wait_for(first, move |archive, state| {
            let entries = archive.entries(&block, first..u64::MAX, RUN_BYTES)?;
            let indexes = first..first + entries.len() as u64;
            let bytes = entries.iter().map(Vec::len).sum();
            let run = Arc::new(Run { indexes, entries, bytes });
            let mut state = state.lock();
            let mut total = bytes;
            state.runs.retain(|older| {
                total += older.bytes;
                total <= CACHED_BYTES_MAX
            });
            state.runs.push_front(run.clone());
            Ok(run)
        })?)
    }

    fn block(self: &Arc<Self>, log: &AuditLog, number: u64, wait: ArchiveWait) -> Result<Arc<Block>, ReadError> {
        let state = self.state.lock();
        if let Some((_, block)) = state.prefetched.iter().chain(&state.blocks).find(|(cached, _)| *cached == number) {
            return Ok(block.clone());
        }
        drop(state);
        let first = number * BLOCK_ENTRIES;
        let located = log.store.segment_containing(first)?.zip(log.block_hashes(first..first + BLOCK_ENTRIES)?.pop());
        let (row, hash) = located.ok_or_else(|| damaged(format!("no segment has the dropped log entry {first}")))?;
        let read = move |archive: &Archive, state: &Mutex<State>| {
            let block = Arc::new(archive.block(&SegmentId { entries: row.entries, root: row.root }, number, &hash)?);
            let mut state = state.lock();
            let cache = if matches!(wait, ArchiveWait::Wait) { &mut state.blocks } else { &mut state.prefetched };
            cache.truncate(BLOCKS_CACHED - 1);
            cache.push_front((number, block.clone()));
            Ok(block)
        };
        if matches!(wait, ArchiveWait::Wait) {
            return Ok(self.wait_for(first, read)?);
        }
        let is_running = self.state.lock().running.contains(&first);
        if !is_running {
            self.start(first, Instant::now(), read)?;
        }
        Err(unavailable("the block is being read").into())
    }

    fn wait_for<T: Send + 'static>(
        self: &Arc<Self>,
        entry: u64,
        read: impl FnOnce(&Archive, &Mutex<State>) -> Outcome<T> + Send + 'static,
    ) -> Outcome<T> {
        let began = Instant::now();
        let outcome = blocking::run(|| {
            let pending = self.start(entry, began + READ_TIMEOUT, read)?;
            let received = pending.recv_timeout(READ_TIMEOUT.saturating_sub(began.elapsed()));
            received.map_err(|_| unavailable("it did not respond in time"))?
        });
        if let Err(error @ ArchiveError::Unavailable { .. }) = &outcome
            && began.elapsed() > SLOW_FAILURE
        {
            self.state.lock().paused = Some((Instant::now() + began.elapsed(), error.clone()));
            self.report(error, entry);
        }
        outcome
    }

    /// Starts a read as soon as fewer than [`READS_MAX`] are running, unless the deadline comes first.
    fn start<T: Send + 'static>(
        self: &Arc<Self>,
        entry: u64,
        deadline: Instant,
        read: impl FnOnce(&Archive, &Mutex<State>) -> Outcome<T> + Send + 'static,
    ) -> Outcome<mpsc::Receiver<Outcome<T>>> {
        let archive = self.archive.get()?;
        let mut state = self.state.lock();
        if let Some((_, error)) = state.paused.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return Err(error.clone());
        }
        self.read_finished.wait_while_until(&mut state, |state| state.running.len() >= READS_MAX, deadline);
        if state.running.len() >= READS_MAX {
            return Err(unavailable("earlier reads have not finished"));
        }
        state.running.push(entry);
        drop(state);
        let slot = Slot { reader: self.clone(), entry };
        let (sender, receiver) = mpsc::sync_channel(1);
        let thread = std::thread::Builder::new().name("archive read".into()).spawn(move || {
            let outcome = read(&archive, &slot.reader.state).inspect_err(|error| slot.reader.report(error, entry));
            drop(slot);
            // The caller may have given up.
            drop(sender.send(outcome));
        });
        thread
            .map(|_| receiver)
            .inspect_err(|error| log_cause("cannot start a thread to read the archive", error))
            .map_err(|_| unavailable("the node cannot start a thread"))
    }

    fn report(&self, error: &ArchiveError, entry: u64) {
        self.archive.report(error, entry);
        let mut state = self.state.lock();
        if state.warned_at.is_none_or(|at| at.elapsed() > WARNING_INTERVAL) {
            state.warned_at = Some(Instant::now());
            tracing::warn!(entry, %error, "cannot read a dropped audit log entry from the archive");
        }
    }
}

/// One running read.
struct Slot {
    reader: Arc<ArchiveReader>,
    entry: u64,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.reader.state.lock();
        if let Some(position) = state.running.iter().position(|entry| *entry == self.entry) {
            state.running.swap_remove(position);
        }
        self.reader.read_finished.notify_one();
    }
}

/// The wanted part of items that begin at log index `first`.
fn select<T: Clone>(first: u64, items: &[T], wanted: &Range<u64>) -> Vec<T> {
    (first..).zip(items).filter(|(index, _)| wanted.contains(index)).map(|(_, item)| item.clone()).collect()
}

fn unavailable(detail: &str) -> ArchiveError {
    ArchiveError::Unavailable { detail: detail.into() }
}
