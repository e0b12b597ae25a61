//! The store port. A node writes in atomic write batches. The audit log entries that record a batch are
//! committed in the same transaction.
//!
//! A pending or interrupted "check" is a consistency check of a peer's messages in threshold ECDSA. A failed check can
//! leak secret bits to that peer, so the node records each check beforehand, and counts those that a crash interrupts.

mod approvals;
mod archive;
mod bundle;
mod epoch;
mod error;
mod evidence;
mod freeze;
pub mod hsm_backup;
mod kek;
mod outbox;
mod refusal;
mod retirement;
mod rows;
pub mod rules;
mod state_sync;
pub mod tokens;
mod tombstone;
mod tree_hashes;
mod write;

pub use approvals::*;
pub use archive::*;
pub use bundle::*;
pub use epoch::*;
pub use error::*;
pub use evidence::*;
pub use freeze::*;
pub use kek::*;
pub use outbox::*;
pub use retirement::*;
pub use rows::*;
pub use state_sync::*;
pub use tally_domain::limit::NamedBucket;
pub use tombstone::*;
pub use tree_hashes::*;
pub use write::*;

use super::Pending;
use tally_domain::detached::ContentId;
use tally_domain::ids::{Incarnation, KeyName, NodeName, RequestId, Tenant};
use tally_domain::limit::BucketId;
use tally_domain::reservation::BucketLedger;

/// The durable state of one node. A read sees every write batch whose future completed before the read began.
pub trait Store: Approvals + ArchiveStore + Freezes + StateSyncStore + Bundles + Send + Sync {
    /// Commits a write batch. The future completes when the batch is on disk or rejected.
    fn commit(&self, batch: WriteBatch) -> Pending<Result<Committed, StoreError>>;

    /// One request, unless it has shrunk to a [tombstone](ArchiveStore::tombstone).
    ///
    /// # Errors
    /// [`StoreError`], here and in all reads below.
    fn request(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<RequestRow>, StoreError>;

    /// Returns up to `limit` of a tenant's requests, newest first, from before the given
    /// [position](RequestRow::position).
    ///
    /// # Errors
    /// [`StoreError`].
    fn requests(&self, tenant: &Tenant, before: Option<u64>, limit: u32) -> Result<Vec<RequestRow>, StoreError>;

    /// All attempts at a request that this node has a record of, in order.
    ///
    /// # Errors
    /// [`StoreError`].
    fn attempts(&self, tenant: &Tenant, request: &RequestId) -> Result<Vec<AttemptRow>, StoreError>;

    /// The reservations that this node has recorded in a limit bucket.
    ///
    /// # Errors
    /// [`StoreError`].
    fn bucket(&self, bucket: &BucketId) -> Result<BucketLedger, StoreError>;

    /// Returns up to `limit` limit buckets that have a name and recorded reservations.
    ///
    /// # Errors
    /// [`StoreError`].
    fn named_buckets(&self, limit: u32) -> Result<Vec<NamedBucket>, StoreError>;

    /// One key.
    ///
    /// # Errors
    /// [`StoreError`].
    fn key(&self, name: &KeyName) -> Result<Option<KeyRow>, StoreError>;

    /// All keys by name.
    ///
    /// # Errors
    /// [`StoreError`].
    fn keys(&self) -> Result<Vec<KeyRow>, StoreError>;

    /// A key's epochs, in order. They are recorded only once a change of its shares has been started.
    ///
    /// # Errors
    /// [`StoreError`].
    fn key_epochs(&self, name: &KeyName) -> Result<Vec<EpochRow>, StoreError>;

    /// All HSM keys by name.
    ///
    /// # Errors
    /// [`StoreError`].
    fn hsm_keys(&self) -> Result<Vec<HsmKeyRow>, StoreError>;

    /// One HSM key.
    ///
    /// # Errors
    /// [`StoreError`].
    fn hsm_key(&self, name: &KeyName) -> Result<Option<HsmKeyRow>, StoreError>;

    /// All retired and destroyed keys by name.
    ///
    /// # Errors
    /// [`StoreError`].
    fn key_retirements(&self) -> Result<Vec<RetirementRow>, StoreError>;

    /// All versions of one KEK, or of all of them, by name and number.
    ///
    /// # Errors
    /// [`StoreError`].
    fn kek_versions(&self, kek: Option<&KeyName>) -> Result<Vec<KekVersionRow>, StoreError>;

    /// Whether [`Write::KeepPendingKey`] has named the key's present record.
    ///
    /// # Errors
    /// [`StoreError`].
    fn is_key_kept(&self, name: &KeyName) -> Result<bool, StoreError>;

    /// All bans.
    ///
    /// # Errors
    /// [`StoreError`].
    fn bans(&self) -> Result<Vec<BanRow>, StoreError>;

    /// Checks that were pending when the node last went down.
    ///
    /// # Errors
    /// [`StoreError`].
    fn pending_checks(&self) -> Result<Vec<PendingCheck>, StoreError>;

    /// The number of interrupted checks for each key and peer, ordered by key and peer.
    ///
    /// # Errors
    /// [`StoreError`].
    fn interrupted_checks(&self) -> Result<Vec<InterruptedCheck>, StoreError>;

    /// This node's last recorded incarnation (start count), or 0 before its first start.
    ///
    /// # Errors
    /// [`StoreError`].
    fn incarnation(&self) -> Result<Incarnation, StoreError>;

    /// The highest incarnation seen from a peer.
    ///
    /// # Errors
    /// [`StoreError`].
    fn peer_incarnation(&self, node: &NodeName) -> Result<Option<Incarnation>, StoreError>;

    /// The furthest audit log position that a peer has reported, if any.
    ///
    /// # Errors
    /// [`StoreError`].
    fn peer_head(&self, node: &NodeName) -> Result<Option<PeerHead>, StoreError>;

    /// The encoded state that this node stores about a peer, apart from its incarnation and log position; see
    /// [`Write::PeerState`].
    ///
    /// # Errors
    /// [`StoreError`].
    fn peer_state(&self, node: &NodeName) -> Result<Option<Vec<u8>>, StoreError>;

    /// The index of the first audit log entry that holds this detached content. The entry may have been dropped.
    ///
    /// # Errors
    /// [`StoreError`].
    fn content_entry(&self, id: &ContentId) -> Result<Option<u64>, StoreError>;

    /// The number of audit log entries, including dropped ones.
    ///
    /// # Errors
    /// [`StoreError`].
    fn log_size(&self) -> Result<u64, StoreError>;

    /// Returns up to `limit` audit log entries, starting at index `from`. It may return fewer once they exceed 64 MiB.
    ///
    /// # Errors
    /// [`StoreError::Dropped`] if entry `from` is only in the archive, or another [`StoreError`].
    fn log_entries(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, StoreError>;

    /// Returns a Merkle frontier of the audit log at or shortly before `size` entries, or `None` if no checkpoint is
    /// that early.
    ///
    /// # Errors
    /// [`StoreError`].
    fn frontier_at_or_before(&self, size: u64) -> Result<Option<Vec<u8>>, StoreError>;

    /// Last checkpoint.
    ///
    /// # Errors
    /// [`StoreError`].
    fn checkpoint(&self) -> Result<Option<CheckpointRow>, StoreError>;
}
