//! The quorum certificate that switches a key to new shares. Every new holder signs the new key record. A quorum of all
//! nodes votes for it, each applying the policy independently.

use super::KeyRecord;
use crate::base::digest::Digest;
use crate::base::ids::{NodeName, RequestId};
use crate::cluster::boot::{BadSignedMessage, SignedMessage};
use crate::cluster::quorum::Quorum;
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
pub use crate::records::EpochCertificate;
use crate::request::intent::decode_canonical;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_formats::EpochVoteBody;

/// DSSE payload type of a node's vote for a key's next epoch.
pub const EPOCH_TYPE: &str = "application/vnd.tally.key-epoch.v1+protobuf";

/// A vote for a key's next epoch. Its bytes are the request's result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochVote {
    /// The record of the new shares.
    pub record: KeyRecord,
    /// The ID of the request for the new shares. The request belongs to the key's tenant.
    pub request_id: RequestId,
    /// Digest of that request's intent.
    pub intent: Digest,
}

impl EpochVote {
    /// The canonical bytes, which the nodes sign.
    pub fn to_bytes(&self) -> Vec<u8> {
        EpochVoteBody {
            record: self.record.to_bytes(),
            request_id: self.request_id.0.to_vec(),
            intent: self.intent.0.to_vec(),
        }
        .encode_to_vec()
    }

    /// Reads canonical bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSignedMessage> {
        let body: EpochVoteBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        let ids = RequestId::from_slice(&body.request_id).zip(Digest::from_slice(&body.intent));
        let (request_id, intent) = ids.ok_or(BadSignedMessage::Malformed)?;
        Ok(Self { record: KeyRecord::from_bytes(&body.record)?, request_id, intent })
    }

    /// Signs the vote with a node's boot key. The node stores it before it sends it.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(EPOCH_TYPE, self.to_bytes(), boot_key, boot_cert)
    }

    /// Verifies one node's signed vote, and returns the node and the vote.
    ///
    /// # Errors
    /// [`BadSignedMessage`], including for a vote from another cluster.
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(NodeName, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(EPOCH_TYPE, roster)?;
        let vote = Self::from_bytes(bytes)?;
        if vote.record.cluster == roster.cluster { Ok((cert.node, vote)) } else { Err(BadSignedMessage::UnknownNode) }
    }
}

impl EpochCertificate {
    /// Verifies the holders' signatures and the quorum's votes, and returns the vote.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify(&self, roster: &Roster) -> Result<EpochVote, BadSignedMessage> {
        let unverified_vote = self.unverified_vote().ok_or(BadSignedMessage::Malformed)?;

        // The first vote only serves for comparison. It is verified here with all others.
        let voter = |message| match EpochVote::verify(message, roster)? {
            (voter, vote) if vote == unverified_vote => Ok(voter),
            _ => Err(BadSignedMessage::Malformed),
        };
        let voters = self.votes.iter().map(voter).collect::<Result<BTreeSet<_>, _>>()?;

        // A node erases its old share when it sees this certificate. The quorum's votes are therefore not enough: every
        // new holder must also have signed the same record (section 10.5 of the specification).
        let is_quorum = voters.len() == self.votes.len() && voters.len() >= Quorum::for_roster(roster).votes();
        if is_quorum && self.holders.verify(roster)? == unverified_vote.record {
            Ok(unverified_vote)
        } else {
            Err(BadSignedMessage::Malformed)
        }
    }

    /// Returns the first vote without verifying any signature.
    pub fn unverified_vote(&self) -> Option<EpochVote> {
        EpochVote::from_bytes(&self.votes.first()?.signed.as_ref()?.payload).ok()
    }
}
