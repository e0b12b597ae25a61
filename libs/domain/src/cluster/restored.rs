//! Signed messages for handling nodes that were restored from an older copy. In one, a node states the position of its
//! audit log. In the other, a peer's operator accepts the node's current state.

use crate::base::digest::Digest;
use crate::base::ids::{Incarnation, NodeName};
use crate::base::time::UnixMillis;
use crate::cluster::boot::{BadSignedMessage, BootCert, SignedMessage};
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey, VerifyingKey};
use crate::request::intent::decode_canonical;
use prost::Message as _;
pub use tally_formats::StartBody;
use tally_formats::{AcceptanceBody, LastLogEntryBody};

/// DSSE payload type of a message that identifies a node's last audit log entry.
pub const LAST_ENTRY_TYPE: &str = "application/vnd.tally.last-leaf.v1+protobuf";
/// DSSE payload type of an operator's acceptance.
pub const ACCEPTANCE_TYPE: &str = "application/vnd.tally.acceptance.v1+protobuf";

/// Maximum number of a peer's starts that a node remembers. A message is delayed by seconds at most, and no node
/// restarts this often in that time.
pub const STARTS_MAX: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Start {
    /// How many times the node had started.
    pub incarnation: Incarnation,
    pub boot_key_digest: Digest,
}

impl Start {
    /// The start in which a boot certificate was made.
    pub fn from_boot_cert(cert: &BootCert) -> Self {
        Self::from_boot_key(cert.incarnation, &cert.boot_key)
    }

    pub fn from_boot_key(incarnation: Incarnation, boot_key: &VerifyingKey) -> Self {
        Self { incarnation, boot_key_digest: Digest::of(boot_key.to_string().as_bytes()) }
    }
}

/// The last audit log entry that a node had written when it sent a vote, a partial signature or a result. The node
/// signs this and attaches it. A peer can later send it back as proof of what the node's log contained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastLogEntry {
    pub index: u64,
    /// Its Merkle leaf hash.
    pub hash: Digest,
}

/// An operator's acceptance of the current state of a node that was restored from an older copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acceptance {
    pub node: NodeName,
    /// The number of the restored node's audit log entries that the operator's node had seen.
    pub entries_seen: u64,
    /// Starts of the restored node that the operator's node knew, oldest first. The restored log continues from the
    /// latest of these starts that it contains.
    pub starts: Vec<Start>,
    /// Time of the acceptance, by the clock of the operator's node.
    pub accepted_at: UnixMillis,
}

impl From<Start> for StartBody {
    fn from(start: Start) -> Self {
        Self { incarnation: start.incarnation.0, key: start.boot_key_digest.0.to_vec() }
    }
}

impl TryFrom<&StartBody> for Start {
    type Error = BadSignedMessage;

    fn try_from(body: &StartBody) -> Result<Self, BadSignedMessage> {
        let key = Digest::from_slice(&body.key).ok_or(BadSignedMessage::Malformed)?;
        Ok(Self { incarnation: Incarnation(body.incarnation), boot_key_digest: key })
    }
}

impl LastLogEntry {
    /// The bytes that are signed as [`LAST_ENTRY_TYPE`].
    pub fn to_bytes(&self) -> Vec<u8> {
        LastLogEntryBody { index: self.index, hash: self.hash.0.to_vec() }.encode_to_vec()
    }

    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(LAST_ENTRY_TYPE, self.to_bytes(), boot_key, boot_cert)
    }

    /// Verifies a node's signed message. Returns the boot certificate that it was signed under, and the log position.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(BootCert, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(LAST_ENTRY_TYPE, roster)?;
        let body: LastLogEntryBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        let hash = Digest::from_slice(&body.hash).ok_or(BadSignedMessage::Malformed)?;
        Ok((cert, Self { index: body.index, hash }))
    }

    /// Decodes a message without verifying its signature. Use it only to find the latest of a node's messages.
    pub fn read_unverified(message: &SignedMessage) -> Option<Self> {
        let body: LastLogEntryBody = decode_canonical(&message.signed.as_ref()?.payload).ok()?;
        Some(Self { index: body.index, hash: Digest::from_slice(&body.hash)? })
    }
}

impl Acceptance {
    /// The canonical bytes, which the operator's node signs.
    pub fn to_bytes(&self) -> Vec<u8> {
        AcceptanceBody {
            node: self.node.as_str().into(),
            entries_seen: self.entries_seen,
            starts: self.starts.iter().map(|start| (*start).into()).collect(),
            at_ms: self.accepted_at.0,
        }
        .encode_to_vec()
    }

    /// Signs the acceptance with the boot key of the operator's node.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(ACCEPTANCE_TYPE, self.to_bytes(), boot_key, boot_cert)
    }

    /// Reads canonical bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSignedMessage> {
        let body: AcceptanceBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        if body.starts.len() > STARTS_MAX {
            return Err(BadSignedMessage::Malformed);
        }
        Ok(Self {
            node: NodeName::parse(&body.node).map_err(|_| BadSignedMessage::Malformed)?,
            entries_seen: body.entries_seen,
            starts: body.starts.iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            accepted_at: UnixMillis(body.at_ms),
        })
    }

    /// Verifies a signed acceptance. Returns the node whose operator accepts, and the acceptance.
    ///
    /// # Errors
    /// [`BadSignedMessage`], including when a node accepts itself.
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(NodeName, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(ACCEPTANCE_TYPE, roster)?;
        let acceptance = Self::from_bytes(bytes)?;
        if acceptance.node == cert.node { Err(BadSignedMessage::Malformed) } else { Ok((cert.node, acceptance)) }
    }
}
