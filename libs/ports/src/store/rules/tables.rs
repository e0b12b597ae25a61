//! The rows that the rules read.
//!
//! A pending or interrupted "check" is a consistency check of a peer's messages in threshold ECDSA. A failed check can
//! leak secret bits to that peer, so the node records each check beforehand, and counts those that a crash interrupts.

use super::RequestRef;
use crate::hsm::KekId;
use crate::store::{
    ApprovalRow, ArchiveMarks, AttemptId, AttemptRow, Conflict, EpochRow, ExpiryRow, HsmKeyRow, InterruptedCheck,
    KeyRow, PeerHead, RequestRow, SegmentRow, ShrinkCandidate, StateSyncRow, StoreError, SyncSourceRow, SyncedKeyName,
    Tombstone,
};
use tally_domain::activation::BundleName;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::end::RetirementState;
use tally_domain::{
    ApproverName, Digest, FreezeName, Incarnation, KekNumber, KekState, KeyName, NodeName, Scope, UnixMillis,
};

/// The outcome of a read, which fails if the engine does or a row is corrupt.
pub type Read<T> = Result<T, StoreError>;

/// A storage engine's rows inside a transaction, including the earlier writes of the same batch. SQLite serves each
/// read with one statement.
pub trait Tables {
    fn request(&self, request: RequestRef<'_>) -> Read<Option<RequestRow>>;
    /// The state needed to store a request's result, if its ID is reserved.
    fn progress(&self, request: RequestRef<'_>) -> Read<Option<Progress>>;
    /// The other rows that a request has.
    fn activity(&self, request: RequestRef<'_>) -> Read<Activity>;
    /// A request's rejection and cancellation.
    fn request_blockers(&self, request: RequestRef<'_>) -> Read<RequestBlockers>;
    /// The approvers' verdicts on a request, ordered by approver.
    fn verdicts(&self, request: RequestRef<'_>) -> Read<Vec<ApprovalRow>>;
    fn attempt(&self, attempt: &AttemptId) -> Read<Option<StoredAttempt>>;
    /// Whether a precomputed presignature has already been used for a vote.
    fn is_spent(&self, presignature: &Digest) -> Read<bool>;

    fn tombstone(&self, request: RequestRef<'_>) -> Read<Option<Tombstone>>;
    /// The facts that decide whether a request may shrink.
    fn shrink_candidate(&self, request: RequestRef<'_>) -> Read<Option<ShrinkCandidate>>;
    /// As [`ArchiveMarks::expiry_mark`].
    fn expiry_mark(&self) -> Read<Option<UnixMillis>>;
    /// Up to `limit` tombstones that can expire and whose `not_before` is at most `until`, oldest first.
    fn expirable(&self, until: UnixMillis, limit: u32) -> Read<Vec<ExpiryRow>>;
    /// The encrypted archive key.
    fn archive_key(&self) -> Read<Option<Vec<u8>>>;
    /// How much of the log is archived and dropped.
    fn archive_marks(&self) -> Read<ArchiveMarks>;
    /// The marked segment that contains a log entry.
    fn segment_containing(&self, entry: u64) -> Read<Option<SegmentRow>>;
    /// The number of log entries, including dropped ones and those of this batch.
    fn log_size(&self) -> Read<u64>;

    /// One threshold key.
    fn key(&self, name: &KeyName) -> Read<Option<KeyRow>>;
    /// A key's epochs, in order.
    fn key_epochs(&self, name: &KeyName) -> Read<Vec<EpochRow>>;
    fn hsm_key(&self, name: &KeyName) -> Read<Option<HsmKeyRow>>;
    /// This node's progress in retiring or destroying a key.
    fn retirement_state(&self, name: &KeyName) -> Read<Option<RetirementState>>;
    /// The state of one version of a KEK.
    fn kek_state(&self, kek: &KeyName, number: KekNumber) -> Read<Option<KekState>>;
    fn last_kek_number(&self, kek: &KeyName) -> Read<Option<KekNumber>>;
    /// Whether a version of any KEK uses this HSM object ID.
    fn has_kek_id(&self, id: KekId) -> Read<bool>;

    /// Whether a freeze is known, in force or lifted.
    fn has_freeze(&self, name: &FreezeName) -> Read<bool>;
    /// The freezes and the retirement that may block a key.
    fn key_blockers(&self, key: &KeyName) -> Read<KeyBlockers>;

    fn state_sync(&self) -> Read<Option<StateSyncRow>>;
    /// The sync sources that have sent any data.
    fn sync_sources(&self) -> Read<Vec<SyncSourceRow>>;
    /// The synced state of a request.
    fn inherited_request(&self, request: RequestRef<'_>) -> Read<Option<InheritedRequest>>;
    /// The synced records for a key name.
    fn synced_name(&self, name: &KeyName) -> Read<Vec<SyncedKeyName>>;

    fn active_bundle(&self) -> Read<Option<ActiveBundle>>;
    /// All signed bundles, in any order.
    fn bundle_names(&self) -> Read<Vec<BundleName>>;
    /// The successor of a bundle that this node has voted for.
    fn bundle_vote(&self, previous: &Digest) -> Read<Option<Digest>>;
    fn vetoed_by(&self, bundle: &Digest) -> Read<Vec<NodeName>>;

    /// The latest start number of a peer, or of this node.
    fn incarnation(&self, peer: Option<&NodeName>) -> Read<Option<Incarnation>>;
    /// The head of the longest audit log that a peer has reported.
    fn peer_head(&self, peer: &NodeName) -> Read<Option<PeerHead>>;
    fn checkpoint_size(&self) -> Read<Option<u64>>;
    /// The interrupted checks of a peer's messages for a key.
    fn interrupted_check(&self, key: &KeyName, peer: &NodeName) -> Read<Option<InterruptedCheck>>;
}

#[derive(Debug, Clone)]
pub struct Progress {
    /// Its encoded result, if it has one.
    pub result: Option<Vec<u8>>,
    /// The request is pending approval, or expired while pending.
    pub awaited_approval: bool,
}

/// The actions recorded for a request, apart from the state in its own row.
#[derive(Debug, Clone, Copy, Default)]
pub struct Activity {
    /// This node has voted for the request's limit reservations, or the row is from an older version that did not
    /// record this.
    pub voted: bool,
    /// This node has voted in an attempt, or abandoned one.
    pub attempted: bool,
    /// The request is pending approval, or expired while pending.
    pub awaited_approval: bool,
    /// An approver has approved or rejected the request.
    pub has_verdict: bool,
}

/// The rejection or cancellation that permanently blocks a request.
#[derive(Debug, Clone, Default)]
pub struct RequestBlockers {
    /// The approver who rejected the request. If there are several, the first by name.
    pub rejected_by: Option<ApproverName>,
    pub cancelled: bool,
}

impl RequestBlockers {
    pub(super) fn any(&self) -> bool {
        self.rejected_by.is_some() || self.cancelled
    }

    pub(super) fn require_none(self) -> Result<(), Conflict> {
        match self.rejected_by {
            Some(approver) => Err(Conflict::Rejected(approver)),
            None => super::require(!self.cancelled, Conflict::Cancelled),
        }
    }
}

/// The freezes and the retirement that may block a key.
#[derive(Debug, Clone)]
pub struct KeyBlockers {
    /// Freezes in force, in any order. The engine may leave out those of other keys.
    pub freezes: Vec<(FreezeName, Scope)>,
    pub retired: bool,
}

/// An attempt and this node's vote, which remains stored after the attempt leaves the state `Voted`.
#[derive(Debug, Clone)]
pub struct StoredAttempt {
    /// The encoded signed vote, if there is one.
    pub message: Option<Vec<u8>>,
    pub row: AttemptRow,
}

#[derive(Debug, Clone, Copy)]
pub struct ActiveBundle {
    pub name: BundleName,
    /// False for an unsigned directory of rules.
    pub signed: bool,
}
