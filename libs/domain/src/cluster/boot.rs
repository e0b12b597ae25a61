//! Boot certificates. At each start, a node generates an in-memory boot key and certifies it with its HSM identity key.
//! The boot key signs votes and other messages. Anyone with the roster can verify the chain offline.

use crate::base::digest::Digest;
use crate::base::ids::{ClusterId, Incarnation, NodeName};
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{BadSignature, Envelope, SigningKey, VerifyingKey};
pub use crate::records::SignedMessage;
use crate::request::intent::decode_canonical;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeMap;
use tally_formats::BootCertBody;

/// Deprecated name of [`SignedMessage`].
pub use self::SignedMessage as Statement;

/// Capacity of the cache of verified boot certificates, enough for a few starts of each node. A full cache is cleared.
const BOOT_CACHE_MAX: usize = 256;

/// DSSE payload type of a boot certificate.
pub const PAYLOAD_TYPE: &str = "application/vnd.tally.boot.v1+protobuf";

/// The content of a boot certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootCert {
    /// Cluster of the node.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeName,
    /// How many times it has started.
    pub incarnation: Incarnation,
    /// Public half of the boot key.
    pub boot_key: VerifyingKey,
}

/// Why a boot certificate, or a message signed under one, fails verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadSignedMessage {
    /// Not canonical, or a field is not valid.
    #[error("the signed message is malformed")]
    Malformed,
    /// The node is not in the roster, or the certificate is for another cluster.
    #[error("the node that signed the message is not in the roster")]
    UnknownNode,
    /// A signature does not verify.
    #[error("the message's signature does not verify")]
    Signature,
}

impl From<BadSignature> for BadSignedMessage {
    fn from(_: BadSignature) -> Self {
        Self::Signature
    }
}

impl BootCert {
    /// The bytes that the identity key signs, inside [`crate::crypto::dsse::pae`] with [`PAYLOAD_TYPE`].
    pub fn to_bytes(&self) -> Vec<u8> {
        BootCertBody {
            cluster: self.cluster.as_str().into(),
            node: self.node.as_str().into(),
            incarnation: self.incarnation.0,
            boot_key: self.boot_key.to_string(),
        }
        .encode_to_vec()
    }

    /// Checks a certificate against the roster's identity key for the node that it names.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify(envelope: &Envelope, roster: &Roster) -> Result<Self, BadSignedMessage> {
        if let Some(cert) = roster.boot_cache.get(envelope, roster) {
            return Ok(cert);
        }
        let body: BootCertBody = decode_canonical(&envelope.payload).map_err(|_| BadSignedMessage::Malformed)?;
        let cert = Self {
            cluster: ClusterId::parse(&body.cluster).map_err(|_| BadSignedMessage::Malformed)?,
            node: NodeName::parse(&body.node).map_err(|_| BadSignedMessage::Malformed)?,
            incarnation: Incarnation(body.incarnation),
            boot_key: VerifyingKey::parse(&body.boot_key).map_err(|_| BadSignedMessage::Malformed)?,
        };
        let node = roster.node(&cert.node).ok_or(BadSignedMessage::UnknownNode)?;
        if cert.cluster != roster.cluster {
            return Err(BadSignedMessage::UnknownNode);
        }
        node.identity.verify_envelope(envelope, PAYLOAD_TYPE)?;
        roster.boot_cache.insert(envelope, node.identity.clone(), cert.clone());
        Ok(cert)
    }
}

/// A cache of verified boot certificates. The same certificate comes with every vote of a node. An entry records which
/// identity key signed the bytes, so it is valid for any roster with that key.
#[derive(Debug, Default)]
pub struct BootCertCache(Mutex<BTreeMap<Vec<u8>, VerifiedCert>>);

/// What the cache holds for a certificate's payload.
#[derive(Debug)]
struct VerifiedCert {
    signature: Vec<u8>,
    identity: VerifyingKey,
    cert: BootCert,
}

impl BootCertCache {
    /// Compares every part of the envelope that verification reads: the payload, its type and the only signature.
    fn get(&self, envelope: &Envelope, roster: &Roster) -> Option<BootCert> {
        let [sole_signature] = envelope.signatures.as_slice() else { return None };
        let cache = self.0.lock();
        let VerifiedCert { signature, identity, cert } = cache.get(&envelope.payload)?;
        let matches_envelope = envelope.payload_type == PAYLOAD_TYPE && sole_signature.signature == *signature;
        let matches_roster = cert.cluster == roster.cluster && roster.node(&cert.node)?.identity == *identity;
        (matches_envelope && matches_roster).then(|| cert.clone())
    }

    fn insert(&self, envelope: &Envelope, identity: VerifyingKey, cert: BootCert) {
        let [sole_signature] = envelope.signatures.as_slice() else { return };
        let mut cache = self.0.lock();
        if cache.len() >= BOOT_CACHE_MAX {
            cache.clear();
        }
        let signature = sole_signature.signature.clone();
        cache.insert(envelope.payload.clone(), VerifiedCert { signature, identity, cert });
    }
}

impl Clone for BootCertCache {
    fn clone(&self) -> Self {
        Self::default()
    }
}

/// The cache is ignored when rosters are compared.
impl PartialEq for BootCertCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for BootCertCache {}

impl SignedMessage {
    /// Signs `body` as `payload_type`.
    pub fn sign(payload_type: &str, body: Vec<u8>, boot_key: &SigningKey, boot_cert: &Envelope) -> Self {
        Self { signed: Some(boot_key.seal(payload_type, body)), boot_cert: Some(boot_cert.clone()) }
    }

    /// Verifies the signatures of the boot certificate and of the message. Returns the boot certificate and the
    /// message's bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn open(&self, payload_type: &str, roster: &Roster) -> Result<(BootCert, &[u8]), BadSignedMessage> {
        let (Some(signed), Some(cert)) = (&self.signed, &self.boot_cert) else {
            return Err(BadSignedMessage::Malformed);
        };
        let cert = BootCert::verify(cert, roster)?;
        cert.boot_key.verify_envelope(signed, payload_type)?;
        Ok((cert, &signed.payload))
    }

    /// Like [`SignedMessage::open`], for a past message from a current or former machine
    /// ([`Roster::verify_with_history`]).
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn open_past(&self, payload_type: &str, roster: &Roster) -> Result<(BootCert, &[u8]), BadSignedMessage> {
        roster.verify_with_history(|past_roster| self.open(payload_type, past_roster))
    }

    /// Returns the claimed signer and the signed bytes without verifying them. Used to display a node's own audit log.
    pub fn claimed(&self) -> Option<(NodeName, &[u8])> {
        let cert: BootCertBody = decode_canonical(&self.boot_cert.as_ref()?.payload).ok()?;
        Some((NodeName::parse(&cert.node).ok()?, &self.signed.as_ref()?.payload))
    }

    /// Digest of the whole signed message, including the signatures.
    pub fn digest(&self) -> Digest {
        Digest::of(&self.encode_to_vec())
    }
}
