//! The errors of a write batch.

use super::tokens;
use tally_domain::freeze::{FreezeName, Scope};
use tally_domain::ids::ApproverName;
use tally_domain::limit::BucketId;
use tally_domain::reservation::ReservationConflict;

/// A failed precondition of a write. Nothing of the write batch was stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    /// The request ID is bound to a different intent.
    #[error("the request ID is already used for a different intent")]
    RequestDigest,
    /// The request has shrunk to this tombstone.
    #[error("the request has been archived")]
    Tombstoned(Box<super::Tombstone>),
    /// The intent is no later than the expiry mark, so its tombstone may have expired.
    #[error("the node no longer knows whether it has carried out the request")]
    Forgotten,
    /// The request ID was never reserved at this node.
    #[error("the request ID was never reserved")]
    NoRequest,
    /// Another vote was given for the attempt.
    #[error("this node has already cast a different vote for this signing attempt")]
    Voted,
    #[error("the presignature was already used for a vote")]
    Spent,
    /// No vote was given for the attempt.
    #[error("this node has not voted for this signing attempt")]
    NotVoted,
    #[error("a partial signature was released for this signing attempt")]
    Released,
    #[error("the signing attempt was abandoned")]
    Abandoned,
    /// The request has another result.
    #[error("a different result is already stored for the request")]
    Completed,
    #[error("the key name is taken")]
    KeyExists,
    /// The key does not exist, or has a different record.
    #[error("there is no such key with that record")]
    NoKey,
    /// The key is retired or destroyed.
    #[error("the key is retired")]
    Retired,
    /// The key's retirement, or its destruction, is not certified here.
    #[error("the key's retirement or destruction has no quorum certificate on this node")]
    NotRetired,
    /// The key's active shares are of another epoch.
    #[error("the key is in another epoch than this write expects; check `tally key show`")]
    StaleEpoch,
    /// This node has voted for another record of that epoch or for a later one, or its new share is of another record.
    #[error("the key's epoch number is already used by another change of the shares")]
    EpochTaken,
    /// This version does not continue the KEK's sequence of versions.
    #[error("the KEK version is not the next in sequence, or reuses another version's key")]
    KekVersion,
    #[error("the KEK's version is in another state than this write expects; check `tally wrap show`")]
    KekState,
    /// A freeze in force covers the key.
    #[error("freeze {0} blocks {1}")]
    Frozen(FreezeName, Scope),
    /// An approver has rejected the request.
    #[error("approver {0} has rejected the request")]
    Rejected(ApproverName),
    #[error("the client has cancelled the request")]
    Cancelled,
    /// This machine is new and has not completed state sync with enough nodes.
    #[error("this machine has not finished state sync")]
    Syncing,
    #[error("another bundle is the active one, so a write made under this policy bundle no longer applies")]
    OtherBundle,
    /// Another bundle has that number.
    #[error("another bundle has that version")]
    BundleForked,
    #[error("the bundle has been vetoed")]
    BundleVetoed,
    /// A monotonic counter would decrease.
    #[error(
        "a counter would decrease or is out of sequence (a start number, log position, bundle version or state \
         sync page)"
    )]
    Backwards,
    /// The reservation conflicts with another one, or with this node's record of the limit bucket.
    #[error("the reservation in limit bucket {} failed: {cause}", .bucket.0)]
    Reservation { bucket: BucketId, cause: ReservationConflict },
}

/// Why the store did not commit a write batch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The condition of a write does not hold.
    #[error(transparent)]
    Conflict(#[from] Conflict),
    /// The condition of a write to the vault does not hold.
    #[error(transparent)]
    Vault(#[from] tokens::VaultConflict),
    /// The disk or storage engine failed. Nothing of the write batch was stored.
    #[error("the store cannot write: {detail}")]
    Unavailable {
        /// A description for the operator.
        detail: String,
    },
    /// The log entry has left the store, and is only in the archive.
    #[error("the audit log entries before {first_stored} are only in the archive")]
    Dropped {
        /// The first entry that the store still has.
        first_stored: u64,
    },
    /// A stored row is corrupt.
    #[error("stored data is damaged: {detail}")]
    Damaged {
        /// The affected table and row.
        detail: String,
    },
}
