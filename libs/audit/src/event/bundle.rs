//! Events of policy bundles.

use tally_domain::activation::BundleCertificate;
use tally_domain::boot::SignedMessage;
use tally_domain::{Digest, NodeName};

/// An event in the lifecycle of a policy bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BundleEvent {
    /// The node begins with this signed bundle, which its configuration pins.
    Pinned {
        /// The encoded signed bundle.
        envelope: Vec<u8>,
    },
    /// The node has seen a proposed bundle, which starts its time lock.
    Seen {
        /// The encoded signed bundle.
        envelope: Vec<u8>,
        /// Whether this node classifies the change as restrictive. A restrictive change has no time lock.
        restrictive: bool,
    },
    /// This node has cast its permanent vote for the successor of the active bundle.
    Voted {
        /// Its vote.
        message: SignedMessage,
    },
    /// This node is ready to cast a repeatable vote.
    Ready {
        /// Its statement.
        message: SignedMessage,
        /// The statements of a quorum that was ready for the bundle, if the node was shown them.
        proof: Vec<SignedMessage>,
    },
    /// This node has cast a repeatable vote.
    VotedInRound {
        /// Its vote.
        message: SignedMessage,
        /// The statements of a quorum that was ready in this round.
        proof: Vec<SignedMessage>,
    },
    /// All operators have consented to a revote. This node no longer accepts permanent votes for the next bundle.
    VotesAnnulled {
        /// The digest of the active bundle.
        previous: Digest,
    },
    /// A node, this or another, has vetoed a bundle.
    Vetoed {
        /// That node's signed veto.
        message: SignedMessage,
    },
    /// A quorum has voted for a bundle. It is this node's active bundle from this entry on.
    Activated {
        /// Their votes.
        certificate: BundleCertificate,
        /// The encoded signed bundle, unless an earlier entry contains it.
        envelope: Vec<u8>,
    },
    /// The bundle in the next entry removes a node's machine from the roster. This entry records how much of that
    /// machine's log this node has seen.
    MachineLeft {
        node: NodeName,
        /// Number of entries in the longest log that the machine has presented, or 0 if it has presented none.
        size: u64,
        /// Merkle root of those entries.
        root: Digest,
    },
    /// Evidence that the admins have signed two different bundles with the same version number.
    Forked {
        /// The encoded signed bundle.
        envelope: Vec<u8>,
    },
}

impl BundleEvent {
    /// Returns the event's kind as one word, for lists.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Pinned { .. } => "bundle-began",
            Self::Seen { .. } => "bundle-seen",
            Self::Ready { .. } => "bundle-ready",
            Self::Voted { .. } | Self::VotedInRound { .. } => "bundle-voted",
            Self::VotesAnnulled { .. } => "votes-annulled",
            Self::Vetoed { .. } => "bundle-vetoed",
            Self::Activated { .. } => "bundle-activated",
            Self::MachineLeft { .. } => "machine-left",
            Self::Forked { .. } => "bundle-forked",
        }
    }
}
