//! Freezes. One node alone can stop the use of a key, or of every key; a majority of nodes lifts exactly the freezes
//! that it names.
//!
//! A freeze is identified by its node and an ID. Once it is lifted, replaying its signed message cannot reinstate it. A
//! later request creates a freeze with a different ID.

mod spec;

pub use crate::base::freeze_name::{FreezeId, FreezeName, Scope};
pub use spec::{FreezeSpec, UnfreezeSpec};

use crate::base::digest::Digest;
use crate::base::ids::{ClusterId, NodeName};
use crate::base::time::UnixMillis;
use crate::cluster::boot::{BadSignedMessage, SignedMessage};
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
pub use crate::records::UnfreezeCertificate;
use crate::request::intent::decode_canonical;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_formats::{FreezeBody, FreezeNameBody, UnfreezeBody};

/// DSSE payload type of a node's freeze announcement.
pub const FREEZE_TYPE: &str = "application/vnd.tally.freeze.v1+protobuf";
/// DSSE payload type of a node's unfreeze vote.
pub const UNFREEZE_TYPE: &str = "application/vnd.tally.unfreeze.v1+protobuf";

/// Maximum number of freezes that one quorum certificate lifts. Each vote repeats their names, of about 100 bytes each,
/// and a certificate with 16 votes must fit in a peer message.
pub const LIFTS_MAX: usize = 64;

/// Maximum active freezes per node, counted separately for key and cluster freezes. Every node stores and forwards all
/// freezes, so a malicious node could otherwise fill the others' disks.
pub const IN_FORCE_MAX: usize = 64;

/// A node's announcement that it freezes a key or the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Freeze {
    pub cluster: ClusterId,
    pub scope: Scope,
    /// The ID that the node chose for the freeze.
    pub id: FreezeId,
    /// Digest of the client's intent that asked for it.
    pub intent: Digest,
    /// The time of the freeze, by the node's own clock.
    pub time: UnixMillis,
}

/// A node's vote to lift freezes. The votes of a majority must be byte-identical.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unfreeze {
    pub cluster: ClusterId,
    /// Digest of the client's intent that asked for it.
    pub intent: Digest,
    /// The freezes to lift; at least one and at most [`LIFTS_MAX`].
    pub lifts: BTreeSet<FreezeName>,
}

fn encode_names(names: &BTreeSet<FreezeName>) -> Vec<FreezeNameBody> {
    names.iter().map(|name| FreezeNameBody { by: name.by.as_str().into(), id: name.id.0.to_vec() }).collect()
}

/// Reads names in ascending order without repetition, so that each set has one encoding.
fn decode_names(bodies: &[FreezeNameBody]) -> Option<BTreeSet<FreezeName>> {
    let name =
        |b: &FreezeNameBody| Some(FreezeName { by: NodeName::parse(&b.by).ok()?, id: FreezeId::from_slice(&b.id)? });
    let names: Vec<FreezeName> = bodies.iter().map(name).collect::<Option<_>>()?;
    let ascending = names.is_sorted_by(|a, b| a < b);
    (ascending && (1..=LIFTS_MAX).contains(&names.len())).then(|| names.into_iter().collect())
}

impl Freeze {
    /// The canonical bytes, which the node signs.
    pub fn to_bytes(&self) -> Vec<u8> {
        FreezeBody {
            cluster: self.cluster.as_str().into(),
            key: self.scope.to_text(),
            id: self.id.0.to_vec(),
            intent: self.intent.0.to_vec(),
            time_ms: self.time.0,
        }
        .encode_to_vec()
    }

    /// Signs the freeze with a node's boot key. The node stores it before announcing it.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(FREEZE_TYPE, self.to_bytes(), boot_key, boot_cert)
    }

    /// Reads canonical bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSignedMessage> {
        let body: FreezeBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        Self::from_body(&body).ok_or(BadSignedMessage::Malformed)
    }

    /// Verifies a signed freeze, and returns the node and the freeze.
    ///
    /// # Errors
    /// [`BadSignedMessage`], including for a freeze from another cluster.
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(NodeName, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(FREEZE_TYPE, roster)?;
        let freeze = Self::from_bytes(bytes)?;
        if freeze.cluster == roster.cluster { Ok((cert.node, freeze)) } else { Err(BadSignedMessage::UnknownNode) }
    }

    fn from_body(b: &FreezeBody) -> Option<Self> {
        Some(Self {
            cluster: ClusterId::parse(&b.cluster).ok()?,
            scope: Scope::from_text(&b.key)?,
            id: FreezeId::from_slice(&b.id)?,
            intent: Digest::from_slice(&b.intent)?,
            time: UnixMillis(b.time_ms),
        })
    }
}

impl Unfreeze {
    /// The canonical bytes, which the nodes sign.
    pub fn to_bytes(&self) -> Vec<u8> {
        UnfreezeBody {
            cluster: self.cluster.as_str().into(),
            intent: self.intent.0.to_vec(),
            lifts: encode_names(&self.lifts),
        }
        .encode_to_vec()
    }

    /// Signs the vote with a node's boot key. The node stores it before sending it.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(UNFREEZE_TYPE, self.to_bytes(), boot_key, boot_cert)
    }

    /// Verifies one node's unfreeze vote, and returns the node and the vote. Lifting requires a majority of them.
    ///
    /// # Errors
    /// [`BadSignedMessage`], including for a vote from another cluster.
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(NodeName, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(UNFREEZE_TYPE, roster)?;
        let unfreeze = Self::from_bytes(bytes)?;
        if unfreeze.cluster == roster.cluster { Ok((cert.node, unfreeze)) } else { Err(BadSignedMessage::UnknownNode) }
    }

    /// Reads the canonical bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSignedMessage> {
        let body: UnfreezeBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        Self::from_body(&body).ok_or(BadSignedMessage::Malformed)
    }

    fn from_body(b: &UnfreezeBody) -> Option<Self> {
        Some(Self {
            cluster: ClusterId::parse(&b.cluster).ok()?,
            intent: Digest::from_slice(&b.intent)?,
            lifts: decode_names(&b.lifts)?,
        })
    }
}

impl UnfreezeCertificate {
    /// Verifies that a majority of distinct nodes cast the same unfreeze vote, and returns that vote.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify(&self, roster: &Roster) -> Result<Unfreeze, BadSignedMessage> {
        let mut common_vote: Option<Unfreeze> = None;
        let mut signers = BTreeSet::new();
        for message in &self.votes {
            let (node, unfreeze) = Unfreeze::verify(message, roster)?;
            if common_vote.as_ref().is_some_and(|first| *first != unfreeze) || !signers.insert(node) {
                return Err(BadSignedMessage::Malformed);
            }
            common_vote = Some(unfreeze);
        }
        common_vote.filter(|_| signers.len() >= roster.majority()).ok_or(BadSignedMessage::Malformed)
    }
}
