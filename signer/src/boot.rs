//! The node's identity for the current run: a boot key that exists only in memory, certified by the identity key in the
//! HSM.

use tally_audit::event::{Event, EventBody};
use tally_domain::boot::{BootCert, SignedMessage};
use tally_domain::dsse::{Envelope, LoadedKey, Signature, SigningKey, pae};
use tally_domain::restored::Start;
use tally_domain::{ClusterId, Incarnation, NodeName, UnixMillis};

/// This node's identity until it stops. The boot key has no `Clone` and is never stored.
pub struct BootIdentity {
    pub cluster: ClusterId,
    pub node: NodeName,
    /// The number of this start of the node.
    pub incarnation: Incarnation,
    key: LoadedKey,
    cert: Envelope,
}

/// A boot key that the HSM identity has not certified yet.
pub struct UncertifiedBootKey {
    cert: BootCert,
    key: LoadedKey,
}

impl UncertifiedBootKey {
    /// Takes 32 fresh random bytes as the boot key of this start.
    pub fn new(cluster: ClusterId, node: NodeName, incarnation: Incarnation, seed: &[u8; 32]) -> Self {
        let key = LoadedKey::new(seed);
        Self { cert: BootCert { cluster, node, incarnation, boot_key: key.plain().verifying_key() }, key }
    }

    /// The bytes that the identity key signs.
    pub fn to_sign(&self) -> Vec<u8> {
        pae(tally_domain::boot::PAYLOAD_TYPE, &self.cert.to_bytes())
    }

    /// Adds the identity's signature; peers check it against the roster.
    pub fn certify(self, identity_key_id: String, signature: Vec<u8>) -> BootIdentity {
        let cert = Envelope {
            payload: self.cert.to_bytes(),
            payload_type: tally_domain::boot::PAYLOAD_TYPE.into(),
            signatures: vec![Signature { key_id: identity_key_id, signature }],
        };
        let BootCert { cluster, node, incarnation, .. } = self.cert;
        BootIdentity { cluster, node, incarnation, key: self.key, cert }
    }
}

impl BootIdentity {
    /// The boot key, which signs this node's messages.
    pub fn key(&self) -> &SigningKey {
        self.key.plain()
    }

    /// As [`SignedMessage::sign`] with this key and certificate, but faster.
    pub fn sign(&self, payload_type: &str, body: Vec<u8>) -> SignedMessage {
        SignedMessage { signed: Some(self.key.seal(payload_type, body)), boot_cert: Some(self.cert.clone()) }
    }

    /// Identifies this start, in the form that peers store.
    pub fn start(&self) -> Start {
        Start::from_boot_key(self.incarnation, &self.key().verifying_key())
    }

    /// The boot key's certificate.
    pub fn cert(&self) -> &Envelope {
        &self.cert
    }

    /// Builds an audit log entry for this node at `time`.
    pub fn log_entry(&self, time: UnixMillis, body: EventBody) -> Vec<u8> {
        Event { node: self.node.clone(), incarnation: self.incarnation, time, body }.to_entry()
    }
}
