//! Writes and rows of the epochs of a key's shares. The active share itself is in the key's own row.

use tally_domain::key::KeyRecord;
use tally_domain::{Epoch, RequestId, UnixMillis};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EpochWrite {
    /// Stores a new share beside the active one. It replaces any share of the same epoch that this node has not voted
    /// for.
    Prepare {
        /// The epoch that must be active. Otherwise the write fails with [`super::Conflict::StaleEpoch`].
        active_epoch: Epoch,
        /// The ID of the request for this change.
        request: RequestId,
        /// When that request expires.
        expires_at: UnixMillis,
        sealed_share: Vec<u8>,
    },
    /// Stores this node's single vote for the epoch. Fails with [`super::Conflict::EpochTaken`] after a vote for a
    /// different record of this epoch, or for a later epoch.
    Vote {
        /// The epoch that must be active.
        active_epoch: Epoch,
        /// Whether this node is a new holder, and so must have prepared this very record.
        is_holder: bool,
    },
    /// Makes a certified epoch the active one, with the share that was prepared for it, and overwrites all earlier
    /// shares.
    Switch {
        /// Encoded [`tally_domain::key::KeyCertificate`].
        key_certificate: Vec<u8>,
        /// Encoded [`tally_domain::key::epoch::EpochCertificate`].
        certificate: Vec<u8>,
        at: UnixMillis,
    },
    /// Overwrites a prepared share, unless this node has voted for it.
    Discard,
    /// Records that the sealing key of a discarded or replaced epoch is gone from the HSM.
    Erased,
    /// This node has copied the request ids that the holders of a replaced epoch know.
    IdsCopied { at: UnixMillis },
}

/// One epoch as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochRow {
    pub record: KeyRecord,
    pub state: EpochState,
}

/// The lifecycle state of an epoch at one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EpochState {
    /// The share is on disk, but this node has not voted for the epoch.
    Prepared {
        /// The ID of the request for this change.
        request: RequestId,
        /// When that request expires.
        expires_at: UnixMillis,
        sealed_share: Vec<u8>,
    },
    /// This node has voted, so a quorum certificate may exist elsewhere. The share is retained until this epoch or a
    /// later one is active.
    Voted {
        /// The encrypted share, or empty if this node is not a holder.
        sealed_share: Vec<u8>,
    },
    /// The epoch's shares are in use for signing.
    Active {
        /// Encoded [`tally_domain::key::epoch::EpochCertificate`].
        certificate: Vec<u8>,
    },
    /// The epoch never became active at this node. The HSM may still have its sealing key.
    Discarded,
    /// The epoch was active earlier. Its record is retained for the results and partial signatures from that time.
    Replaced {
        /// Whether its sealing key is destroyed.
        erased: bool,
        /// Set if the next epoch has different signer sets, which are not guaranteed to intersect this epoch's. A
        /// leader then queries this epoch's holders about requests that it first saw up to this time. The value is
        /// [`UNTIL_COPIED`] until the node has copied their request IDs.
        query_until: Option<UnixMillis>,
    },
}

/// A sentinel time that is later than every request.
pub const UNTIL_COPIED: UnixMillis = UnixMillis(u64::MAX);

impl EpochRow {
    /// The encrypted share of an epoch that may still become active. It is empty if this node is not a holder.
    pub fn pending_share(&self) -> Option<&[u8]> {
        match &self.state {
            EpochState::Prepared { sealed_share, .. } | EpochState::Voted { sealed_share } => Some(sealed_share),
            EpochState::Active { .. } | EpochState::Discarded | EpochState::Replaced { .. } => None,
        }
    }

    /// See [`EpochState::Replaced`].
    pub fn query_until(&self) -> Option<UnixMillis> {
        if let EpochState::Replaced { query_until, .. } = self.state { query_until } else { None }
    }
}
