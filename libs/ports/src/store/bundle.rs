//! Writes and rows of policy bundles.

use super::StoreError;
use tally_domain::activation::BundleName;
use tally_domain::activation::rounds::{Round, VoteKind};
use tally_domain::digest::Digest;
use tally_domain::ids::NodeName;
use tally_domain::time::UnixMillis;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BundleWrite {
    /// Records the configured bundle at startup. Fails with [`super::Conflict::OtherBundle`] if a different signed
    /// bundle is already active.
    Begin {
        bundle: BundleName,
        /// Encoded signed bundle. None for a directory of rules, which any other directory may replace.
        envelope: Option<Vec<u8>>,
        at: UnixMillis,
    },
    /// Stores a proposed bundle. Has no effect if it is already known. Fails with [`super::Conflict::BundleForked`] if
    /// a different bundle has the same version.
    Propose {
        bundle: BundleName,
        /// The digest of the preceding bundle.
        previous: Digest,
        /// Encoded signed bundle.
        envelope: Vec<u8>,
        /// Whether all of its changes to the previous bundle are restrictive.
        restrictive: bool,
        /// When this node first saw it.
        at: UnixMillis,
        /// When this node votes for it, unless it is vetoed.
        vote_due_at: UnixMillis,
    },
    /// Stores this node's permanent vote for the successor of the active bundle. Repeating the same vote has no effect.
    ///
    /// Fails with [`super::Conflict::OtherBundle`] if `previous` is not active, [`super::Conflict::Voted`] if the node
    /// voted for another successor, or [`super::Conflict::BundleVetoed`] if the bundle was vetoed.
    Vote {
        /// The digest of the preceding bundle.
        previous: Digest,
        bundle: BundleName,
        /// The encoded signed vote.
        message: Vec<u8>,
        /// Nodes whose machines the bundle removes or replaces. Their vetoes do not count.
        removed_nodes: Vec<NodeName>,
    },
    /// Stores this node's answer in a voting round. It replaces the same step of an earlier round for that bundle. Fails
    /// with [`super::Conflict::OtherBundle`] if `previous` is not active.
    Round {
        /// The digest of the preceding bundle.
        previous: Digest,
        row: RoundRow,
    },
    /// Forgets a proposal, to make room for another with the same version. Fails with [`super::Conflict::Backwards`]
    /// unless the version is above the active bundle's.
    Discard { version: u64 },
    /// Stores any node's veto, even of a bundle that this node has not seen. Only each node's first veto is retained.
    Veto {
        bundle: BundleName,
        vetoed_by: NodeName,
        /// The encoded signed veto.
        message: Vec<u8>,
        /// The time at which this node stored the row.
        at: UnixMillis,
    },
    /// Activates a bundle that a quorum has voted for. Fails with [`super::Conflict::OtherBundle`] if `previous` is not
    /// active, or [`super::Conflict::Backwards`] if the version does not increase.
    Activate {
        bundle: BundleName,
        /// The digest of the preceding bundle.
        previous: Digest,
        /// Encoded signed bundle.
        envelope: Vec<u8>,
        /// The encoded quorum certificate.
        certificate: Vec<u8>,
        /// The time at which this node stored the row.
        at: UnixMillis,
    },
    /// A precondition that writes nothing. The write batch fails with [`super::Conflict::OtherBundle`] unless this
    /// bundle is active.
    StillActive {
        /// Digest of the bundle under which the decision was made.
        digest: Digest,
    },
}

/// A bundle as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BundleRow {
    pub bundle: BundleName,
    /// Digest of the bundle before it; none for the first.
    pub previous: Option<Digest>,
    /// When this node first saw it.
    pub first_seen: UnixMillis,
    /// When this node votes for it, unless it is vetoed.
    pub vote_due_at: UnixMillis,
    /// Whether all of its changes to the previous bundle are restrictive.
    pub restrictive: bool,
    /// This node's encoded permanent vote, if it is for this bundle.
    pub vote: Option<Vec<u8>>,
    /// The encoded quorum certificate and the time it was stored, if the bundle was activated.
    pub activated: Option<(Vec<u8>, UnixMillis)>,
}

/// The latest round in which this node was ready for a bundle, or has voted for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoundRow {
    pub kind: VoteKind,
    pub round: Round,
    /// The encoded proof on which the node has voted; none if the row only says that it was ready.
    pub proof: Option<Vec<u8>>,
}

/// A veto as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VetoRow {
    pub bundle: BundleName,
    pub vetoed_by: NodeName,
    /// The encoded signed veto.
    pub message: Vec<u8>,
}

/// Reads of stored bundles, votes and vetoes.
pub trait Bundles {
    /// The active bundle; none before the first start.
    ///
    /// # Errors
    /// [`StoreError`].
    fn active_bundle(&self) -> Result<Option<BundleName>, StoreError>;

    /// All signed bundles that became active or still may, ordered by number.
    ///
    /// # Errors
    /// [`StoreError`].
    fn bundles(&self) -> Result<Vec<BundleRow>, StoreError>;

    /// A signed bundle, encoded.
    ///
    /// # Errors
    /// [`StoreError`].
    fn bundle(&self, digest: &Digest) -> Result<Option<Vec<u8>>, StoreError>;

    /// This node's answers in the voting rounds for the successor of a bundle.
    ///
    /// # Errors
    /// [`StoreError`].
    fn rounds(&self, previous: &Digest) -> Result<Vec<RoundRow>, StoreError>;

    /// All vetoes, by bundle and node.
    ///
    /// # Errors
    /// [`StoreError`].
    fn vetoes(&self) -> Result<Vec<VetoRow>, StoreError>;
}
