//! One node's simulated disk: rows in memory, under the same rules as the SQLite store. A crash loses an uncommitted
//! write batch, while a committed one survives to the next start.

mod apply;
mod archive;
mod port;
mod rows;
mod state_sync;

pub use port::JournalStore;

use crate::heartbeat::PeerState;
use prost::Message as _;
use rows::Rows;
use std::collections::BTreeMap;
use tally_domain::boot::SignedMessage;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::KeyState;
use tally_domain::reservation::BucketLedger;
use tally_domain::{
    ApproverName, Attempt, BucketId, Digest, Freeze, Incarnation, KeyName, NodeName, RequestId, Tenant,
};
use tally_ports::store::rules::StoredAttempt;
use tally_ports::store::{
    ApprovalRow, ArchiveMarks, AttemptId, AttemptRow, AttemptState, Conflict, FreezeState, FreezeWrite,
    PendingApprovalRow, RequestRow, RequestState, ReserveId, StoreError, Tombstone, Write, WriteBatch,
};
use tally_signer::freeze::{Freezes, SignedFreeze};

/// A request's name.
pub type RequestKey = (Tenant, RequestId);

/// A stored key. Its share is not encrypted, because the simulator has no HSM.
#[derive(Clone)]
pub struct StoredKey {
    /// Encoded record.
    pub record: Vec<u8>,
    /// This node's share.
    pub share: Vec<u8>,
    pub state: KeyState,
}

/// One node's durable state and log.
#[derive(Clone, Default)]
pub struct Journal {
    rows: Rows,
    /// The rows of freezes, decoded, as a node keeps them in memory.
    freezes: Freezes,
    pub(crate) peers: BTreeMap<NodeName, PeerState>,
    /// Distinguishes the successive machines of one node; 0 for the original machine.
    pub(crate) machine: u64,
}

impl Journal {
    /// Applies a write batch atomically.
    ///
    /// # Errors
    /// The rule that a write breaks.
    pub fn commit(&mut self, batch: WriteBatch) -> Result<(), Conflict> {
        let changes_freezes = batch
            .writes
            .iter()
            .any(|write| matches!(write, Write::Freeze(FreezeWrite::Put { .. } | FreezeWrite::Lift { .. })));
        match self.rows.commit(batch) {
            Ok(_) if changes_freezes => self.decode_freezes(),
            Ok(_) => {}
            Err(StoreError::Conflict(conflict)) => return Err(conflict),
            Err(other) => panic!("{other}"),
        }
        Ok(())
    }

    fn decode_freezes(&mut self) {
        self.freezes = Freezes::default();
        for (name, state) in &self.rows.freezes {
            match state {
                FreezeState::InForce { message, .. } => {
                    let message = SignedMessage::decode(message.as_slice()).expect("an own statement");
                    let signed = message.signed.as_ref().expect("a whole statement");
                    let freeze = Freeze::from_bytes(&signed.payload).expect("a freeze");
                    self.freezes.note_freeze(SignedFreeze { imposed_by: name.by.clone(), freeze, message });
                }
                FreezeState::Lifted => self.freezes.note_lifted(name.clone()),
            }
        }
    }

    /// Injects a bug: this node frees a request ID even after voting for its limit reservations as a non-signer.
    pub(crate) fn forget_votes(&mut self) {
        self.rows.forgets_votes = true;
    }

    /// Injects a fault by deleting an attempt's row, which a real store never does.
    pub(crate) fn forget(&mut self, attempt: &AttemptId) {
        self.rows.attempts.remove(&rows::attempt_key(attempt));
    }

    /// A copy of the rows, behind the store port.
    pub fn as_store(&self) -> JournalStore {
        JournalStore(self.rows.clone().into())
    }

    /// The active bundle. An original machine has none on disk before the first change.
    pub(crate) fn active_bundle(&self) -> Option<Digest> {
        self.rows.active_bundle.map(|active| active.name.digest)
    }

    /// Whether this is a new machine that does not vote yet.
    pub fn is_syncing(&self) -> bool {
        self.rows.state_sync.is_some_and(|row| !row.finished)
    }

    /// The data about a request that this machine received through state sync.
    pub fn inherited(&self, key: &RequestKey) -> Option<&InheritedRequest> {
        self.rows.inherited.get(key)
    }

    /// A request's whole row.
    pub(crate) fn request_row(&self, key: &RequestKey) -> Option<RequestRow> {
        self.rows.requests.get(key).cloned()
    }

    pub fn tombstone(&self, key: &RequestKey) -> Option<&Tombstone> {
        self.rows.retention.tombstones.get(key)
    }

    /// Injects a fault by deleting all tombstones, which a real store never does.
    pub(crate) fn forget_tombstones(&mut self) {
        self.rows.retention.tombstones.clear();
    }

    /// How much of the log is archived and dropped.
    pub fn archive_marks(&self) -> ArchiveMarks {
        self.rows.retention.marks
    }

    /// An attempt that is on the disk, or was until its request shrank.
    fn attempt_ever_stored(&self, key: &RequestKey, attempt: Attempt) -> Option<&StoredAttempt> {
        let key = (key.clone(), attempt);
        self.rows.attempts.get(&key).or_else(|| self.rows.retention.deleted_attempts.get(&key))
    }

    /// One request, even if it has shrunk.
    pub fn request(&self, key: &RequestKey) -> Option<(&ReserveId, &RequestState)> {
        let row = self.rows.requests.get(key).or_else(|| self.rows.retention.deleted_requests.get(key));
        row.map(|row| (&row.reserved_id, &row.state))
    }

    /// All requests with their results, where they have or had one.
    pub fn results(&self) -> impl Iterator<Item = (&RequestKey, &[u8])> {
        self.rows.retention.deleted_requests.iter().chain(&self.rows.requests).filter_map(|(key, row)| {
            match &row.state {
                RequestState::Completed(bytes) => Some((key, bytes.as_slice())),
                RequestState::Received | RequestState::Refused(_) => None,
            }
        })
    }

    /// The attempts at one request, in order.
    pub fn attempts(&self, key: &RequestKey) -> Vec<AttemptRow> {
        self.rows.attempts_at(key).cloned().collect()
    }

    /// All attempts, including those of requests that have shrunk.
    pub fn all_attempts(&self) -> impl Iterator<Item = (&RequestKey, &AttemptRow)> {
        self.rows
            .retention
            .deleted_attempts
            .iter()
            .chain(&self.rows.attempts)
            .map(|((key, _), stored)| (key, &stored.row))
    }

    /// The vote that was cast in an attempt.
    pub fn vote(&self, key: &RequestKey, attempt: Attempt) -> Option<&[u8]> {
        self.attempt_ever_stored(key, attempt)?.message.as_deref()
    }

    /// The partial that was released in an attempt.
    pub fn released(&self, key: &RequestKey, attempt: Attempt) -> Option<&[u8]> {
        match &self.attempt_ever_stored(key, attempt)?.row.state {
            AttemptState::Released { partial, .. } => Some(partial),
            AttemptState::Voted(_) | AttemptState::Abandoned(_) => None,
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = (&KeyName, StoredKey)> {
        self.rows.keys.iter().map(|(name, row)| {
            (name, StoredKey { record: row.record.clone(), share: row.sealed_share.clone(), state: row.state })
        })
    }

    /// Whether a peer is banned for a key.
    pub fn banned(&self, key: &KeyName, peer: &NodeName) -> bool {
        self.rows.bans.values().any(|ban| ban.key == *key && ban.peer == *peer)
    }

    /// Everyone who is banned.
    pub fn bans(&self) -> impl Iterator<Item = &NodeName> {
        self.rows.bans.values().map(|ban| &ban.peer)
    }

    /// Freezes, in force and lifted.
    pub fn freezes(&self) -> &Freezes {
        &self.freezes
    }

    /// A request that is pending approval.
    pub fn pending(&self, key: &RequestKey) -> Option<&PendingApprovalRow> {
        self.rows.still_pending(key)
    }

    /// The approvals and rejections of a request.
    pub fn verdicts(&self, key: &RequestKey) -> Vec<ApprovalRow> {
        self.rows.verdicts_on(key).cloned().collect()
    }

    /// The approver who rejected a request, if any.
    pub fn rejected_by(&self, key: &RequestKey) -> Option<ApproverName> {
        self.rows.rejected_by(key)
    }

    /// How often checks of a peer's messages for a key were interrupted.
    pub fn interruptions(&self, key: &KeyName, peer: &NodeName) -> u32 {
        self.rows.interrupted.get(&(key.clone(), peer.clone())).map_or(0, |row| row.count)
    }

    /// Checks of peers' messages that have begun and not ended.
    pub fn pending_checks(&self) -> usize {
        self.rows.checks.len()
    }

    /// The stored reservations of a limit bucket.
    pub fn bucket(&self, bucket: &BucketId) -> BucketLedger {
        self.rows.buckets.get(bucket).cloned().unwrap_or_default()
    }

    /// The last start.
    pub fn incarnation(&self) -> Incarnation {
        self.rows.incarnations.get(&None).copied().unwrap_or(Incarnation(0))
    }

    /// The audit log, including the entries that are only in the archive.
    pub fn entries(&self) -> &[Vec<u8>] {
        &self.rows.entries
    }
}
