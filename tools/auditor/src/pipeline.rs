//! Feeds the verifier. The calling thread merges the logs by time into batches, a pool of threads prepares them, and
//! the calling thread applies them in order.
//!
//! A batch covers the same period in all logs, so the copies of a signature mostly go to the same thread, which
//! verifies it once.

use crate::log_file::{LENGTH_BYTES, Reader};
use crate::{AuditError, Observer, Phase};
use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Mutex, PoisonError};
use tally_audit_verify::verify::{Prepared, Preparer, RosterRef, Verifier, decoded_bytes};
use tally_domain::UnixMillis;

/// The estimated memory at which a batch is full. That is about 50 signatures, or 15 ms of work.
const BATCH_BYTES: usize = 3 * 1024 * 1024;

/// A batch above this size has a huge entry. The calling thread handles it while no other batch exists, because the
/// allocator would keep such a block for each thread that has used one.
const SHARED_BATCH_MAX_BYTES: usize = BATCH_BYTES + 1024 * 1024;

/// The number of batches that have been read and not applied. It keeps the pool busy while the state is written.
const PENDING_MAX: usize = crate::THREADS_MAX;

/// The state is saved after this many bytes of entries, and then at doubling intervals.
const SAVE_FIRST_BYTES: u64 = 16 * 1024;

/// The longest interval, and so the most work that a killed audit loses: about ten seconds.
const SAVE_MAX_BYTES: u64 = 256 * 1024 * 1024;

/// Entries, each with the number of its log and the roster that probably applies.
#[derive(Default)]
struct Batch {
    entries: Vec<(usize, RosterRef, Vec<u8>)>,
    file_bytes: u64,
    memory_bytes: usize,
}

struct PreparedBatch {
    entries: Vec<(usize, Prepared)>,
    file_bytes: u64,
}

impl Batch {
    fn prepare(self, preparer: &Preparer) -> PreparedBatch {
        let entries = self.entries.into_iter().map(|(log, roster, entry)| (log, preparer.prepare(&entry, &roster)));
        PreparedBatch { entries: entries.collect(), file_bytes: self.file_bytes }
    }
}

/// A log's reader, and the time of its next entry unless it is at the end.
struct Cursor<'a> {
    reader: Reader<'a>,
    time: Option<UnixMillis>,
}

fn next_batch(cursors: &mut [Cursor<'_>], verifier: &Verifier<'_>) -> Result<Option<Batch>, AuditError> {
    let mut batch = Batch::default();
    while batch.memory_bytes < BATCH_BYTES {
        let unfinished = cursors.iter_mut().enumerate().filter(|(_, cursor)| cursor.time.is_some());
        let Some((log, cursor)) = unfinished.min_by_key(|(_, cursor)| cursor.time) else { break };
        let entry = cursor.reader.entry()?;
        cursor.time = cursor.reader.head()?.map(|head| head.time);
        batch.file_bytes += (LENGTH_BYTES + entry.len()) as u64;
        batch.memory_bytes += decoded_bytes(&entry);
        batch.entries.push((log, verifier.roster(log), entry));
    }
    Ok((!batch.entries.is_empty()).then_some(batch))
}

/// Applies the unread entries of all logs. Calls `commit` whenever the verifier has been saved.
pub(crate) fn feed(
    verifier: &mut Verifier<'_>,
    readers: Vec<Reader<'_>>,
    observer: &dyn Observer,
    commit: &dyn Fn() -> Result<(), AuditError>,
) -> Result<(), AuditError> {
    observer.begin(Phase::Verifying, readers.iter().map(Reader::remaining).sum());
    let mut cursors = Vec::new();
    for mut reader in readers {
        cursors.push(Cursor { time: reader.head()?.map(|head| head.time), reader });
    }
    let mut unsaved = 0;
    let mut interval = SAVE_FIRST_BYTES;
    let mut apply = |verifier: &mut Verifier<'_>, batch: PreparedBatch| -> Result<(), AuditError> {
        batch.entries.into_iter().for_each(|(log, entry)| verifier.apply(log, entry));
        unsaved += batch.file_bytes;
        if unsaved >= interval {
            verifier.save()?;
            commit()?;
            interval = SAVE_MAX_BYTES.min(2 * unsaved);
            unsaved = 0;
        }
        observer.advance(batch.file_bytes);
        Ok(())
    };
    let (jobs, queue) = sync_channel::<(Batch, SyncSender<PreparedBatch>)>(PENDING_MAX);
    let preparer = &*verifier.preparer();
    let queue = &Mutex::new(queue);
    // The closure owns `jobs`, so the threads end whenever it returns.
    std::thread::scope(move |scope| {
        for _ in 0..crate::thread_count() {
            let next = move || queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
            scope.spawn(move || {
                std::iter::from_fn(next).for_each(|(batch, reply)| drop(reply.send(batch.prepare(preparer))))
            });
        }
        let mut pending = VecDeque::<Receiver<PreparedBatch>>::new();
        loop {
            let batch = next_batch(&mut cursors, verifier)?;
            let is_shared = batch.as_ref().is_some_and(|batch| batch.memory_bytes <= SHARED_BATCH_MAX_BYTES);
            let due = pending.len().saturating_sub(if is_shared { PENDING_MAX - 1 } else { 0 });
            for result in pending.drain(..due) {
                apply(verifier, result.recv().map_err(|_| AuditError::Thread)?)?;
            }
            match batch {
                None => return Ok(()),
                Some(batch) if is_shared => {
                    let (reply, result) = sync_channel(1);
                    jobs.send((batch, reply)).map_err(|_| AuditError::Thread)?;
                    pending.push_back(result);
                }
                Some(batch) => apply(verifier, batch.prepare(preparer))?,
            }
        }
    })
}
