//! A node's signed statement that it is ready to vote in a round. It has the body of a vote and another payload type.

use super::rounds::VoteKind;
use super::{BundleVote, open_quorum};
use crate::base::ids::NodeName;
use crate::cluster::boot::{BadSignedMessage, SignedMessage};
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
use std::collections::BTreeSet;

/// The types differ, so that no proof from before a revote can override a veto in it.
fn payload_type(kind: VoteKind) -> &'static str {
    match kind {
        VoteKind::Permanent => "application/vnd.tally.bundle-ready-once.v1+protobuf",
        VoteKind::Repeatable => "application/vnd.tally.bundle-ready.v1+protobuf",
    }
}

impl BundleVote {
    /// Signs that the node is ready to cast this vote.
    pub fn sign_ready(&self, kind: VoteKind, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(payload_type(kind), self.to_bytes(), boot_key, boot_cert)
    }

    /// Verifies one node's statement that it is ready, and returns the node and the vote that it is ready for.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify_ready(
        kind: VoteKind,
        message: &SignedMessage,
        roster: &Roster,
    ) -> Result<(NodeName, Self), BadSignedMessage> {
        Self::open(payload_type(kind), message, roster)
    }
}

/// Shows that a quorum was ready in one round.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadyProof {
    /// The vote that the nodes were ready for.
    pub vote: BundleVote,
    pub signers: BTreeSet<NodeName>,
}

impl ReadyProof {
    /// Verifies the nodes' statements.
    ///
    /// # Errors
    /// [`BadSignedMessage`], also if they differ or are too few.
    pub fn verify(kind: VoteKind, messages: &[SignedMessage], roster: &Roster) -> Result<Self, BadSignedMessage> {
        open_quorum(payload_type(kind), messages, roster).map(|(vote, signers)| Self { vote, signers })
    }
}
