//! Writes and rows of state sync, in which a new machine copies the used request IDs (with their attempts, rejections
//! and cancellations), limit reservations and key names from its peers.
//!
//! Each sync source sends its data in batches, which are called pages.

use super::rules::{Read, RequestRef};
use super::{HsmKeyRow, NamedBucket};
use tally_domain::inherited::InheritedRequest;
use tally_domain::reservation::VotedReservation;
use tally_domain::{Action, BucketId, Digest, KeyName, NodeName, RequestId, Tenant, UnixMillis};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateSyncWrite {
    /// Starts state sync. Repeating the write has no effect.
    ///
    /// Until [`Self::Finish`], the store returns [`super::Conflict::Syncing`] for every request except freezes and
    /// vetoes, and for every vote, promise to abandon an attempt, new key name and key use.
    Begin {
        /// The number of sync sources required.
        sources_needed: u32,
    },
    /// Records a sync source's progress, including the other writes in this batch. Fails with
    /// [`super::Conflict::Backwards`] after [`Self::Finish`], or unless the page count increases by exactly one.
    Progress(SyncSourceRow),
    /// Adds constraints on a request. They are never removed.
    Request(InheritedRequest),
    /// Stores a reservation as if this node had voted for it, even if it overlaps others. The store renumbers it.
    Reservation(BucketId, VotedReservation),
    /// Records that a sync source may have pruned this bucket's reservations that were last issued before this time.
    PrunedBefore(BucketId, UnixMillis),
    /// Records a sync source's assignment of a name to a key. Only its first report is retained. Assigning the name to
    /// another key then fails with [`super::Conflict::KeyExists`].
    Name(SyncedKeyName),
    /// Stores a certified HSM key. This is not a vote, so it is allowed during state sync and regardless of the names
    /// that sync sources reported. Fails with [`super::Conflict::KeyExists`] if the name has a different record at this
    /// node.
    AdoptHsmKey { name: KeyName, row: HsmKeyRow, at: UnixMillis },
    /// Ends state sync, so that the machine can vote. Fails with [`super::Conflict::Syncing`] unless enough sync
    /// sources have sent everything.
    Finish,
}

/// The status of this machine's state sync. A founding node of the cluster has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateSyncRow {
    /// The number of sync sources required.
    pub sources_needed: u32,
    /// Whether state sync is complete, so that the machine votes.
    pub finished: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncSourceRow {
    pub sync_source: NodeName,
    /// The cursor of its next page, in its own encoding. `None` once it has sent everything.
    pub next_cursor: Option<Vec<u8>>,
    /// Pages so far.
    pub pages: u64,
    /// Request ids so far.
    pub ids: u64,
    /// Reservations so far.
    pub reservations: u64,
    /// Names so far.
    pub names: u64,
}

impl SyncSourceRow {
    /// A sync source that has sent nothing yet.
    pub fn new(sync_source: NodeName) -> Self {
        Self { sync_source, next_cursor: Some(Vec::new()), pages: 0, ids: 0, reservations: 0, names: 0 }
    }

    /// Whether it has sent everything.
    pub fn is_done(&self) -> bool {
        self.next_cursor.is_none()
    }
}

/// A key name as one sync source reported it, unverified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncedKeyName {
    pub name: KeyName,
    pub sync_source: NodeName,
    /// The encoded record of a threshold or HSM key. Empty if the name is disputed at the sync source.
    pub record: Vec<u8>,
    /// The encoded certificate of the record. Empty unless the key is active at the sync source.
    pub certificate: Vec<u8>,
    /// As [`HsmKeyRow::intent`]; empty for a threshold key.
    pub intent: Vec<u8>,
}

/// A request of this node, without its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestIdRow {
    pub tenant: Tenant,
    pub request: RequestId,
    pub intent: Digest,
    /// Whether it has a result.
    pub completed: bool,
    /// Whether its latest outcome was a denial or error.
    pub refused: bool,
    pub action: Action,
    /// As [`super::rules::Activity::voted`].
    pub voted: bool,
}

/// The sort key of reservations across all limit buckets: claimant, bucket, request and number.
pub type ReservationKey = (Digest, BucketId, RequestId, u32);

pub fn reservation_key(bucket: BucketId, voted: &VotedReservation) -> ReservationKey {
    (voted.claimant.exclusion_key, bucket, voted.claimant.request, voted.sequence)
}

/// A limit bucket without its reservations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketRow {
    pub bucket: BucketId,
    /// As [`tally_domain::reservation::BucketLedger::pruned_before`].
    pub pruned_before: UnixMillis,
    pub named: Option<NamedBucket>,
}

/// Reads for both sides of state sync. Each list returns at most `limit` rows after `after`, in key order, so writes
/// between two pages cannot cause other rows to be skipped.
pub trait StateSyncStore {
    /// The status of this machine's state sync.
    fn state_sync(&self) -> Read<Option<StateSyncRow>>;
    /// The sync sources that have sent data, ordered by name.
    fn sync_sources(&self) -> Read<Vec<SyncSourceRow>>;
    /// The constraints received for a request.
    fn inherited_request(&self, request: RequestRef<'_>) -> Read<Option<InheritedRequest>>;
    /// The reports received for a key name, ordered by sync source.
    fn synced_name(&self, name: &KeyName) -> Read<Vec<SyncedKeyName>>;

    /// This node's own requests.
    fn list_request_ids(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<RequestIdRow>>;
    /// The requests received in state sync.
    fn list_inherited_requests(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<InheritedRequest>>;
    fn list_reservations(&self, after: Option<ReservationKey>, limit: u32) -> Read<Vec<(BucketId, VotedReservation)>>;
    /// The limit buckets that have ever had a reservation.
    fn list_buckets(&self, after: Option<BucketId>, limit: u32) -> Read<Vec<BucketRow>>;
    /// The names of threshold and HSM keys, and the names received in state sync.
    fn list_names(&self, after: Option<&KeyName>, limit: u32) -> Read<Vec<KeyName>>;
}
