//! Retirement and destruction of signing keys. A key is first retired and then destroyed. It is in the state
//! `destroying` until the node has erased its secret. Neither step can be reversed. Each can lose the key's funds, so
//! each needs a quorum certificate: votes from a majority of nodes, each applying the policy independently.

use crate::base::digest::Digest;
use crate::base::ids::{ClusterId, KeyName, NodeName, RequestId, Tenant};
use crate::cluster::boot::{BadSignedMessage, SignedMessage};
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
use crate::keys::hsm_key_spec::ExactHsmKeySpec;
pub use crate::records::RetirementCertificate;
use crate::request::intent::decode_canonical;
use crate::request::intent::{Action, KeySpec};
use prost::Message as _;
use std::collections::BTreeSet;
use std::fmt;
use tally_formats::RetirementBody;

/// Deprecated name of [`RetirementState`].
pub use self::RetirementState as EndState;

/// DSSE payload type of a node's vote to retire or to destroy a key.
pub const RETIREMENT_TYPE: &str = "application/vnd.tally.key-end.v1+protobuf";

/// The digest by which a vote names the key of an encoded record. New shares do not change it.
pub fn key_digest(record: &[u8]) -> Digest {
    super::KeyRecord::from_bytes(record).map_or_else(|_| Digest::of(record), |record| record.identity())
}

/// The retirement or destruction of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyRetirement {
    /// The key can no longer sign, but its shares or private key remain stored.
    Retire = 1,
    /// The secret of a retired key is erased.
    Destroy = 2,
}

impl KeyRetirement {
    /// Returns the stage that `action` requests, or `None` if it neither retires nor destroys a key.
    pub fn from_action(action: Action) -> Option<Self> {
        [Self::Retire, Self::Destroy].into_iter().find(|stage| stage.action() == action)
    }

    /// The action that asks for it.
    pub fn action(self) -> Action {
        match self {
            Self::Retire => Action::RetireKey,
            Self::Destroy => Action::DestroyKey,
        }
    }

    /// The warning for people. Approvers sign it, so it changes only with a new edition.
    pub fn consequence(self) -> &'static str {
        match self {
            Self::Retire => "the key never signs again, at any path, and nobody can move what its addresses hold",
            Self::Destroy => "the key's secret is erased at every node, and nothing brings it back",
        }
    }

    /// The verb in commands and summaries.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Retire => "retire",
            Self::Destroy => "destroy",
        }
    }

    /// The state of a node that has stored this step's certificate.
    pub fn state_once_certified(self) -> RetirementState {
        match self {
            Self::Retire => RetirementState::Retired,
            Self::Destroy => RetirementState::Destroying,
        }
    }
}

/// The key to retire or destroy, as presented to policy rules and approvers.
#[derive(Debug, Clone)]
pub struct KeyFacts {
    /// The specification that it was created with.
    pub shape: KeyShape,
    /// Its public key, as `GetKey` returns it.
    pub public_key: Vec<u8>,
    /// Its own EVM address, if it has one.
    pub evm_address: Option<String>,
}

/// The specification of a signing key.
#[derive(Debug, Clone)]
pub enum KeyShape {
    /// Nodes hold shares.
    Threshold(KeySpec),
    /// One node's HSM holds it.
    Hsm(ExactHsmKeySpec),
}

impl fmt::Display for KeyShape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Threshold(KeySpec { scheme, purpose, threshold }) => {
                write!(f, "{scheme} {} of {} for {purpose}", threshold.t(), threshold.n())
            }
            Self::Hsm(spec) => write!(f, "{spec}"),
        }
    }
}

impl fmt::Display for KeyFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\npublic key {}", self.shape, hex::encode(&self.public_key))?;
        self.evm_address.iter().try_for_each(|address| write!(f, "\naddress {address}"))
    }
}

/// One node's progress in retiring or destroying a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RetirementState {
    /// The node does not sign or vote for the key.
    Retired,
    /// The destruction is certified, and the node has yet to erase its part of the secret.
    Destroying,
    /// The node holds nothing of the secret.
    Destroyed,
}

impl RetirementState {
    /// The name in responses and in the store.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Retired => "retired",
            Self::Destroying => "destroying",
            Self::Destroyed => "destroyed",
        }
    }

    /// Parses that name.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Retired, Self::Destroying, Self::Destroyed].into_iter().find(|state| state.as_str() == name)
    }
}

/// A vote to retire or destroy a key. Its bytes are the request's result, and are identical at every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetirementVote {
    pub cluster: ClusterId,
    pub key: KeyName,
    /// [`key_digest`] of the key's record. A node erases no other key of this name.
    pub record: Digest,
    /// Whether to retire or destroy the key.
    pub stage: KeyRetirement,
    /// Tenant of the key and of the request.
    pub tenant: Tenant,
    /// The ID of the request for this change.
    pub request_id: RequestId,
    /// Digest of that request's intent.
    pub intent: Digest,
}

impl RetirementVote {
    /// The canonical bytes, which the nodes sign.
    pub fn to_bytes(&self) -> Vec<u8> {
        RetirementBody {
            cluster: self.cluster.as_str().into(),
            key: self.key.as_str().into(),
            record: self.record.0.to_vec(),
            stage: self.stage as u32,
            tenant: self.tenant.as_str().into(),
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
        decode_canonical(bytes).ok().and_then(Self::from_body).ok_or(BadSignedMessage::Malformed)
    }

    fn from_body(b: RetirementBody) -> Option<Self> {
        Some(Self {
            cluster: ClusterId::parse(&b.cluster).ok()?,
            key: KeyName::parse(&b.key).ok()?,
            record: Digest::from_slice(&b.record)?,
            stage: [KeyRetirement::Retire, KeyRetirement::Destroy]
                .into_iter()
                .find(|stage| *stage as u32 == b.stage)?,
            tenant: Tenant::parse(&b.tenant).ok()?,
            request_id: RequestId::from_slice(&b.request_id)?,
            intent: Digest::from_slice(&b.intent)?,
        })
    }

    /// Signs the vote with a node's boot key. The node stores it before it sends it.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(RETIREMENT_TYPE, self.to_bytes(), boot_key, boot_cert)
    }

    /// Verifies one node's signed vote, and returns the node and the vote.
    ///
    /// # Errors
    /// [`BadSignedMessage`], including for a vote from another cluster.
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(NodeName, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(RETIREMENT_TYPE, roster)?;
        let vote = Self::from_bytes(bytes)?;
        if vote.cluster == roster.cluster { Ok((cert.node, vote)) } else { Err(BadSignedMessage::UnknownNode) }
    }
}

impl RetirementCertificate {
    /// The number of votes required: a majority, and always more than the number of malicious nodes that the roster
    /// tolerates.
    pub fn votes_needed(roster: &Roster) -> usize {
        roster.majority().max(usize::from(roster.tolerance.faulty) + 1)
    }

    /// Verifies that enough distinct nodes cast the same vote, and returns that vote.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify(&self, roster: &Roster) -> Result<RetirementVote, BadSignedMessage> {
        let unverified_vote = self.unverified_vote()?;

        // The first vote only serves for comparison. It is returned after the loop has verified it with all others.
        let mut voters = BTreeSet::new();
        for message in &self.votes {
            let (voter, vote) = RetirementVote::verify(message, roster)?;
            if vote != unverified_vote || !voters.insert(voter) {
                return Err(BadSignedMessage::Malformed);
            }
        }

        if voters.len() >= Self::votes_needed(roster) { Ok(unverified_vote) } else { Err(BadSignedMessage::Malformed) }
    }

    /// Returns the first vote without verifying any signature.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn unverified_vote(&self) -> Result<RetirementVote, BadSignedMessage> {
        let signed = self.votes.first().and_then(|vote| vote.signed.as_ref()).ok_or(BadSignedMessage::Malformed)?;
        RetirementVote::from_bytes(&signed.payload)
    }
}
