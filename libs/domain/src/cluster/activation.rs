//! Activation of policy bundles. A quorum of matching votes activates a bundle everywhere (S-2.3), and any one node can
//! veto a bundle. This module has the signed messages, and [`rounds`] has the rules for signing them.
//!
//! Nodes vote on the successor of a digest, not on a version number, so two bundles with different versions cannot both
//! follow the same one. All nodes therefore follow one chain of bundles, in whatever order votes and vetoes arrive.

mod ready;
pub mod rounds;
mod spec;

pub use ready::ReadyProof;
pub use spec::VetoParams;

use crate::base::digest::Digest;
use crate::base::ids::{ClusterId, NodeName};
use crate::base::time::UnixMillis;
use crate::cluster::boot::{BadSignedMessage, SignedMessage};
use crate::cluster::quorum::{Quorum, quorum_without};
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
pub use crate::records::BundleCertificate;
use crate::request::intent::decode_canonical;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_formats::{BundleVetoBody, BundleVoteBody};

/// DSSE payload type of a node's vote for a bundle.
pub const BUNDLE_VOTE_TYPE: &str = "application/vnd.tally.bundle-vote.v1+protobuf";
/// DSSE payload type of a node's veto of a bundle.
pub const BUNDLE_VETO_TYPE: &str = "application/vnd.tally.bundle-veto.v1+protobuf";

/// The version and digest of a bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BundleName {
    /// The version number.
    pub version: u64,
    /// Its digest.
    pub digest: Digest,
}

/// A node's vote to activate a bundle. The votes of a quorum must be the same, to the byte.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BundleVote {
    pub cluster: ClusterId,
    /// The digest of the preceding bundle.
    pub previous: Digest,
    pub bundle: BundleName,
    /// Nodes that the voter's operator has declared permanently unavailable. The quorum is computed without them
    /// ([`quorum_without`]).
    pub excluded: BTreeSet<NodeName>,
    /// The number of the voting round, or [`rounds::NO_ROUND`] in a permanent vote.
    pub round: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BundleVeto {
    pub cluster: ClusterId,
    pub bundle: BundleName,
    /// Digest of the client's intent that asked for it.
    pub intent: Digest,
    /// The time of the veto, by the node's own clock.
    pub time: UnixMillis,
}

impl BundleName {
    fn from_parts(version: u64, digest: &[u8]) -> Option<Self> {
        Some(Self { version, digest: Digest::from_slice(digest)? })
    }
}

impl std::fmt::Display for BundleName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({})", self.version, self.digest)
    }
}

impl BundleVote {
    /// The canonical bytes, which nodes sign.
    pub fn to_bytes(&self) -> Vec<u8> {
        BundleVoteBody {
            cluster: self.cluster.as_str().into(),
            previous: self.previous.0.to_vec(),
            version: self.bundle.version,
            digest: self.bundle.digest.0.to_vec(),
            excluded: self.excluded.iter().map(ToString::to_string).collect(),
            round: self.round,
        }
        .encode_to_vec()
    }

    /// Signs the vote with a node's boot key. The node stores it before it sends it.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(BUNDLE_VOTE_TYPE, self.to_bytes(), boot_key, boot_cert)
    }

    /// Verifies one node's signed vote, and returns the node and the vote. Activation requires a quorum of them.
    ///
    /// # Errors
    /// [`BadSignedMessage`], including for a vote from another cluster.
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(NodeName, Self), BadSignedMessage> {
        Self::open(BUNDLE_VOTE_TYPE, message, roster)
    }

    pub fn in_round(&self) -> rounds::Round {
        rounds::Round { number: self.round, bundle: self.bundle }
    }

    fn open(
        payload_type: &str,
        message: &SignedMessage,
        roster: &Roster,
    ) -> Result<(NodeName, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(payload_type, roster)?;
        let vote = Self::from_bytes(bytes)?;
        if vote.cluster == roster.cluster { Ok((cert.node, vote)) } else { Err(BadSignedMessage::UnknownNode) }
    }

    /// Reads the canonical bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSignedMessage> {
        let body: BundleVoteBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        Self::from_body(&body).ok_or(BadSignedMessage::Malformed)
    }

    fn from_body(b: &BundleVoteBody) -> Option<Self> {
        if !b.excluded.is_sorted_by(|a, b| a < b) {
            return None;
        }
        Some(Self {
            cluster: ClusterId::parse(&b.cluster).ok()?,
            previous: Digest::from_slice(&b.previous)?,
            bundle: BundleName::from_parts(b.version, &b.digest)?,
            excluded: b.excluded.iter().map(|name| NodeName::parse(name).ok()).collect::<Option<_>>()?,
            round: b.round,
        })
    }
}

impl BundleVeto {
    /// The canonical bytes, which the node signs.
    pub fn to_bytes(&self) -> Vec<u8> {
        BundleVetoBody {
            cluster: self.cluster.as_str().into(),
            version: self.bundle.version,
            digest: self.bundle.digest.0.to_vec(),
            intent: self.intent.0.to_vec(),
            time_ms: self.time.0,
        }
        .encode_to_vec()
    }

    /// Signs the veto with a node's boot key. The node stores it before it announces it.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(BUNDLE_VETO_TYPE, self.to_bytes(), boot_key, boot_cert)
    }

    /// Verifies a node's signed veto, and returns the node and the veto.
    ///
    /// # Errors
    /// [`BadSignedMessage`], including for a veto from another cluster.
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(NodeName, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(BUNDLE_VETO_TYPE, roster)?;
        let veto = Self::from_bytes(bytes)?;
        if veto.cluster == roster.cluster { Ok((cert.node, veto)) } else { Err(BadSignedMessage::UnknownNode) }
    }

    /// Reads the canonical bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSignedMessage> {
        let body: BundleVetoBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        Self::from_body(&body).ok_or(BadSignedMessage::Malformed)
    }

    fn from_body(b: &BundleVetoBody) -> Option<Self> {
        Some(Self {
            cluster: ClusterId::parse(&b.cluster).ok()?,
            bundle: BundleName::from_parts(b.version, &b.digest)?,
            intent: Digest::from_slice(&b.intent)?,
            time: UnixMillis(b.time_ms),
        })
    }
}

impl BundleCertificate {
    /// Verifies that a quorum of distinct nodes cast the same vote, and returns that vote.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify(&self, roster: &Roster) -> Result<BundleVote, BadSignedMessage> {
        open_quorum(BUNDLE_VOTE_TYPE, &self.votes, roster).map(|(vote, _)| vote)
    }
}

/// Verifies that a quorum of distinct nodes signed the same statement. Returns it, and those nodes.
fn open_quorum(
    payload_type: &str,
    messages: &[SignedMessage],
    roster: &Roster,
) -> Result<(BundleVote, BTreeSet<NodeName>), BadSignedMessage> {
    let mut common_vote: Option<BundleVote> = None;
    let mut voters = BTreeSet::new();
    for message in messages {
        let (node, vote) = BundleVote::open(payload_type, message, roster)?;
        if common_vote.as_ref().is_some_and(|first| *first != vote) || !voters.insert(node) {
            return Err(BadSignedMessage::Malformed);
        }
        common_vote = Some(vote);
    }
    let vote = common_vote.filter(|vote| quorum_without(roster, &vote.excluded).is_reached_by(&voters));
    Ok((vote.ok_or(BadSignedMessage::Malformed)?, voters))
}

/// Whether these voters can activate a bundle. Any two quorums share an honest node.
pub fn is_quorum(voters: &BTreeSet<NodeName>, roster: &Roster) -> bool {
    Quorum::for_roster(roster).is_reached_by(voters)
}
