//! The journal's archive marks and tombstones. Dropped entries stay in `Rows::entries`, which then stands for the
//! archive, but the store port no longer returns them.

use super::RequestKey;
use super::port::JournalStore;
use super::rows::Rows;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::Attempt;
use tally_domain::key::KeyState;
use tally_ports::store::rules::{ExpiryEdit, Read, RequestRef, StoredAttempt, Tables as _};
use tally_ports::store::{
    ArchiveMarks, ArchiveStore, ArchiveWrite, AttemptState, ExpiryRow, RequestRow, RequestState, SegmentRow,
    ShrinkCandidate, Tombstone, TombstoneOutcome,
};

/// The rows of retention.
#[derive(Clone, Default)]
pub(super) struct Retention {
    pub key: Option<Vec<u8>>,
    pub marks: ArchiveMarks,
    pub segments: Vec<SegmentRow>,
    pub tombstones: BTreeMap<RequestKey, Tombstone>,
    pub expirable: BTreeSet<ExpiryRow>,
    /// Where the log has each request's intent.
    pub first_entries: BTreeMap<RequestKey, u64>,
    /// The rows that shrinking has deleted. Only the invariant checks read them, because a signature still exists
    /// after its signers have forgotten it.
    pub deleted_requests: BTreeMap<RequestKey, RequestRow>,
    pub deleted_attempts: BTreeMap<(RequestKey, Attempt), StoredAttempt>,
}

impl Retention {
    pub fn apply_expiry(&mut self, edit: ExpiryEdit<'_>) {
        match edit {
            // The request's own row has it.
            ExpiryEdit::PutRequestTime(..) => {}
            ExpiryEdit::PutRow(row) => _ = self.expirable.insert(row),
            ExpiryEdit::DeleteRow(row) => _ = self.expirable.remove(&row),
            ExpiryEdit::DeleteTombstone(row) => _ = self.tombstones.remove(&(row.tenant, row.request)),
            ExpiryEdit::PutMark(mark) => self.marks.expiry_mark = Some(mark),
        }
        self.marks.oldest_expirable = self.expirable.first().map(|row| row.not_before);
    }
}

impl Rows {
    pub fn store_archive(&mut self, write: ArchiveWrite) {
        let retention = &mut self.retention;
        match write {
            ArchiveWrite::PutKey(key) => retention.key = Some(key),
            ArchiveWrite::Mark(segment) => {
                retention.marks.archived = segment.entries.end;
                retention.segments.push(segment);
            }
            ArchiveWrite::Drop { before, announced_by } => {
                retention.marks.first_stored = before;
                retention.marks.announced_by = Some(announced_by);
                self.spent.retain(|_, log_size| *log_size > before);
                self.old_checkpoints.retain(|_, old| old.size >= before);
            }
            // The rules turn these into other edits.
            ArchiveWrite::Shrink { .. }
            | ArchiveWrite::Inherit(_)
            | ArchiveWrite::Expire { .. }
            | ArchiveWrite::InheritExpiryMark(_) => {}
        }
    }

    pub fn delete_request(&mut self, key: &RequestKey) {
        let (deleted, kept): (BTreeMap<_, _>, _) =
            std::mem::take(&mut self.attempts).into_iter().partition(|((request, _), _)| request == key);
        self.attempts = kept;
        self.retention.deleted_attempts.extend(deleted);
        self.retention.deleted_requests.extend(self.requests.remove_entry(key));
        self.voted.remove(key);
        self.pending.remove(key);
        self.verdicts.remove(key);
        self.cancellations.remove(key);
    }

    pub fn candidate(&self, key: &RequestKey) -> Option<ShrinkCandidate> {
        let row = self.requests.get(key)?;
        let generated = self.keys.get(&row.reserved_id.key).filter(|generated| generated.request == key.1);
        Some(ShrinkCandidate {
            reserved_id: row.reserved_id.clone(),
            position: row.position,
            outcome: match &row.state {
                RequestState::Completed(_) => TombstoneOutcome::Completed,
                RequestState::Refused(code) => TombstoneOutcome::Refused(code.clone()),
                RequestState::Received => TombstoneOutcome::Unknown,
            },
            updated_at: row.updated_at,
            first_entry: self.retention.first_entries.get(key).copied(),
            result_entry: None,
            released: self.attempts_at(key).any(|attempt| matches!(attempt.state, AttemptState::Released { .. })),
            pending: self.still_pending(key).is_some() || generated.is_some_and(|key| key.state == KeyState::Pending),
        })
    }
}

impl ArchiveStore for JournalStore {
    fn archive_key(&self) -> Read<Option<Vec<u8>>> {
        self.rows().archive_key()
    }

    fn archive_marks(&self) -> Read<ArchiveMarks> {
        self.rows().archive_marks()
    }

    fn segment_containing(&self, entry: u64) -> Read<Option<SegmentRow>> {
        self.rows().segment_containing(entry)
    }

    fn tombstone(&self, request: RequestRef<'_>) -> Read<Option<Tombstone>> {
        self.rows().tombstone(request)
    }

    fn list_tombstones(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<Tombstone>> {
        let rows = self.rows();
        let all = rows.retention.tombstones.iter().map(|((tenant, id), tombstone)| ((id, tenant), tombstone.clone()));
        super::state_sync::page(all, after.map(|(tenant, id)| (id, tenant)), limit)
    }

    fn shrink_candidates(&self, from: u64, limit: u32) -> Read<Vec<ShrinkCandidate>> {
        let rows = self.rows();
        let all = rows.requests.keys().filter_map(|key| rows.candidate(key)).map(|row| (row.position, row));
        super::state_sync::page(all, from.checked_sub(1), limit)
    }
}
