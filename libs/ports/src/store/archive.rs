//! Writes and rows of retention: which segments of the audit log are in the archive, which entries have left the
//! store, and which requests have shrunk to [tombstones](Tombstone).

use super::rules::{Read, RequestRef, tombstone_for};
use super::{ReserveId, Tombstone, TombstoneOutcome, Write, WriteBatch};
use std::ops::Range;
use tally_domain::{Digest, RequestId, Tenant, UnixMillis};

/// Maximum number of log entries that one write drops. Votes wait for the writer meanwhile.
pub const DROP_ENTRIES_MAX: u64 = 256;

/// Number of requests that one write batch shrinks at most. Each changes several random pages, while votes wait.
pub const SHRINK_REQUESTS_MAX: u32 = 64;

/// Number of old requests that may stay whole and still be examined again for each segment, in some milliseconds.
const RESCANNED_REQUESTS_MAX: usize = 1_024;

/// Number of tombstones that one write deletes at most. Each changes one random page, while votes wait.
pub const EXPIRE_TOMBSTONES_MAX: u32 = 128;

/// One write about retention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArchiveWrite {
    /// Stores the archive key, encrypted by the HSM. Another key then fails with [`super::Conflict::KeyExists`].
    PutKey(Vec<u8>),
    /// Records that a segment is in the archive and has been read back. Repeating the write has no effect. Fails with
    /// [`super::Conflict::Backwards`] unless the segment starts where the last one ends, and ends within the log.
    Mark(SegmentRow),
    /// Replaces a request's rows with a tombstone. Has no effect unless [`tombstone_for`] allows it at this moment.
    /// Fails with [`super::Conflict::Backwards`] if the cutoff is beyond the marked segments.
    Shrink {
        tenant: Tenant,
        request: RequestId,
        /// Which requests are old enough.
        cutoff: Cutoff,
    },
    /// Deletes the oldest log entries. Has no effect if they are gone. Fails with [`super::Conflict::Backwards`] if one
    /// is not in a marked segment, or if there are more than [`DROP_ENTRIES_MAX`].
    Drop {
        /// The first entry that stays.
        before: u64,
        /// The index of the `archived` entry that announces the drop. It must stay, so the log is never empty.
        announced_by: u64,
    },
    /// Stores a tombstone that a peer has sent, in state sync or after a reshare. It can only forbid. It replaces
    /// neither a request's full rows nor the intent of this node's own tombstone.
    Inherit(Box<Tombstone>),
    /// Deletes the oldest tombstones whose period has passed, at most [`EXPIRE_TOMBSTONES_MAX`], and raises the expiry
    /// mark to cover them.
    Expire {
        /// The time that a majority of nodes has reached.
        now: UnixMillis,
        /// The period. One below [`tally_domain::time::TOMBSTONE_EXPIRY_MIN_MS`] counts as that minimum.
        period_ms: u64,
    },
    /// Raises the expiry mark to that of a sync source. Has no effect if the mark is higher.
    InheritExpiryMark(UnixMillis),
}

/// A segment of the audit log that is in the archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentRow {
    /// The indexes of its entries.
    pub entries: Range<u64>,
    /// The Merkle root of these entries alone.
    pub root: Digest,
    /// The latest time in its entries, from which the retention period runs.
    pub newest_at: UnixMillis,
}

/// How much of the audit log is in the archive, and how much has left the store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ArchiveMarks {
    /// The end of the last marked segment.
    pub archived: u64,
    /// The first entry that the store still has.
    pub first_stored: u64,
    /// The `archived` entry that announced the last drop.
    pub announced_by: Option<u64>,
    /// The latest `not_before` of an intent whose tombstone has expired, here or at a sync source. It never decreases.
    pub expiry_mark: Option<UnixMillis>,
    /// The earliest `not_before` of the tombstones that can expire.
    pub oldest_expirable: Option<UnixMillis>,
}

/// Selects the requests that are old enough to shrink.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cutoff {
    /// The request's intent and result were logged before this entry.
    pub before_entry: u64,
    /// The current time. A request without a result stays until its intent must have expired.
    pub now: UnixMillis,
}

/// The facts that decide whether a request may shrink, without its large values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShrinkCandidate {
    /// The intent that its ID is reserved for.
    pub reserved_id: ReserveId,
    /// As [`super::RequestRow::position`].
    pub position: u64,
    /// The state in its own row.
    pub outcome: TombstoneOutcome,
    /// The time of the last change.
    pub updated_at: UnixMillis,
    /// As [`Tombstone::first_entry`].
    pub first_entry: Option<u64>,
    /// As [`Tombstone::result_entry`].
    pub result_entry: Option<u64>,
    /// Whether this node has released a partial signature for it.
    pub released: bool,
    /// Whether it is pending approval, or has generated a key that is still pending.
    pub pending: bool,
}

/// Reads about retention.
pub trait ArchiveStore {
    /// The archive key, encrypted by the HSM.
    fn archive_key(&self) -> Read<Option<Vec<u8>>>;
    /// How much of the log is archived and dropped.
    fn archive_marks(&self) -> Read<ArchiveMarks>;
    /// The marked segment that contains a log entry.
    fn segment_containing(&self, entry: u64) -> Read<Option<SegmentRow>>;
    /// A request's tombstone. Read it after the request's own row: a request that shrinks in between is not missed.
    fn tombstone(&self, request: RequestRef<'_>) -> Read<Option<Tombstone>>;
    /// Up to `limit` tombstones after `after`, ordered by request ID and then by tenant.
    fn list_tombstones(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<Tombstone>>;
    /// Up to `limit` requests from a position on, oldest first.
    fn shrink_candidates(&self, from: u64, limit: u32) -> Read<Vec<ShrinkCandidate>>;
}

/// One pass over the old requests. It keeps nothing on disk, so it can be abandoned and started again at any time.
#[derive(Debug)]
pub struct ShrinkPass {
    cutoff: Cutoff,
    position: u64,
    /// Where the last page began. It can have requests that were too new.
    last_page: u64,
    /// How many examined requests have stayed whole.
    kept: usize,
}

impl ShrinkPass {
    /// Starts at the oldest request.
    pub fn new(cutoff: Cutoff) -> Self {
        Self { cutoff, position: 0, last_page: 0, kept: 0 }
    }

    /// A later pass that skips the requests which this one has kept, if they are many. A voter keeps every card call
    /// for days, and examining them all for each segment would take quadratic time.
    pub fn resume(self, cutoff: Cutoff) -> Option<Self> {
        (self.kept > RESCANNED_REQUESTS_MAX).then_some(Self { cutoff, position: self.last_page, ..self })
    }

    /// Examines the next few requests, and returns the batch that shrinks them. It has no writes if they must all stay.
    /// Returns `None` at the end of the pass.
    ///
    /// # Errors
    /// [`super::StoreError`].
    pub fn next_batch(&mut self, store: &(impl ArchiveStore + ?Sized)) -> Read<Option<WriteBatch>> {
        let cutoff = self.cutoff;
        let rows = store.shrink_candidates(self.position, SHRINK_REQUESTS_MAX)?;
        // One new row does not end the pass, because an ID that is reused for another intent keeps its old position.
        if rows.iter().all(|row| row.first_entry >= Some(cutoff.before_entry)) {
            return Ok(None);
        }
        self.last_page = self.position;
        self.position = rows.last().map_or(self.position, |row| row.position + 1);
        let writes = rows.iter().filter_map(|row| tombstone_for(row, cutoff)).map(|tombstone| {
            let ReserveId { tenant, request, .. } = tombstone.reserved_id;
            Write::Archive(ArchiveWrite::Shrink { tenant, request, cutoff })
        });
        let writes: Vec<_> = writes.collect();
        self.kept += rows.len() - writes.len();
        Ok(Some(WriteBatch { writes, log_entries: Vec::new() }))
    }
}
