//! Records of threshold keys, signed by all nodes that hold a share. For HSM keys, see `hsm_key.rs`.

pub mod change;
pub mod end;
pub mod epoch;
pub mod import;

use crate::base::digest::Digest;
use crate::base::ids::{ClusterId, Epoch, KeyName, NodeName, PartyIndex, RequestId, Tenant};
use crate::base::scheme::{Purpose, Scheme};
use crate::base::threshold::Threshold;
use crate::cluster::boot::{BadSignedMessage, SignedMessage};
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
pub use crate::records::KeyCertificate;
use crate::request::intent::{decode_canonical, threshold_purpose};
use prost::Message as _;
use std::collections::BTreeSet;
use tally_formats::KeyRecordBody;

/// DSSE payload type of a node's signed confirmation that it holds a share of exactly this key.
pub const KEY_TYPE: &str = "application/vnd.tally.key.v1+protobuf";

/// Description of a threshold key. Everything in it is public.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRecord {
    /// The cluster that created the key.
    pub cluster: ClusterId,
    pub name: KeyName,
    /// The tenant whose request created the key.
    pub tenant: Tenant,
    /// The ID of the request that created the key.
    pub request_id: RequestId,
    pub scheme: Scheme,
    /// Its one purpose.
    pub purpose: Purpose,
    /// How many nodes sign (t) and how many hold shares (n).
    pub threshold: Threshold,
    /// Generation of the shares.
    pub epoch: Epoch,
    /// Share-holders in the order of their party index.
    pub participants: Vec<NodeName>,
    /// Public key from which all child keys derive. secp256k1: 33 bytes compressed, for Taproot too. Ed25519: 32 bytes.
    pub public_key: Vec<u8>,
    /// Each party's public share, in the order of `participants`, encoded as `public_key` is.
    pub public_shares: Vec<Vec<u8>>,
    /// BIP-32 chain code, agreed in key generation.
    pub chain_code: Digest,
    /// Hash over all messages of the session that made these shares.
    pub transcript: Digest,
    /// Whether the key was imported, and has therefore existed in one piece outside the cluster.
    pub imported: bool,
}

/// The progress of a key's creation. For retirement and destruction, see [`end::RetirementState`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyState {
    /// This node has stored its share and signed the record; signatures of other nodes are missing.
    Pending,
    /// All n nodes have signed the record; the key can sign.
    Active,
}

impl KeyState {
    /// The name in commands and responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Active => "active",
        }
    }
}

impl KeyRecord {
    /// The canonical bytes, which all nodes sign.
    pub fn to_bytes(&self) -> Vec<u8> {
        KeyRecordBody {
            cluster: self.cluster.as_str().into(),
            name: self.name.as_str().into(),
            tenant: self.tenant.as_str().into(),
            request_id: self.request_id.0.to_vec(),
            scheme: self.scheme.number(),
            purpose: self.purpose.number(),
            t: u32::from(self.threshold.t()),
            n: u32::from(self.threshold.n()),
            epoch: self.epoch.0,
            participants: self.participants.iter().map(|p| p.as_str().into()).collect(),
            public_key: self.public_key.clone(),
            public_shares: self.public_shares.clone(),
            chain_code: self.chain_code.0.to_vec(),
            transcript: self.transcript.0.to_vec(),
            imported: self.imported,
        }
        .encode_to_vec()
    }

    /// Reads canonical bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSignedMessage> {
        let b: KeyRecordBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        Self::from_body(b).ok_or(BadSignedMessage::Malformed)
    }

    fn from_body(b: KeyRecordBody) -> Option<Self> {
        let threshold = Threshold::new(b.t, b.n).ok()?;
        let n = usize::from(threshold.n());

        // A party index is a position in these lists, so each has n entries, and no node has two positions.
        let participants = b.participants.iter().map(|p| NodeName::parse(p).ok()).collect::<Option<Vec<NodeName>>>()?;
        let distinct: BTreeSet<_> = participants.iter().collect();
        if participants.len() != n || distinct.len() != n || b.public_shares.len() != n {
            return None;
        }

        let scheme = Scheme::from_number(b.scheme)?;
        Some(Self {
            cluster: ClusterId::parse(&b.cluster).ok()?,
            name: KeyName::parse(&b.name).ok()?,
            tenant: Tenant::parse(&b.tenant).ok()?,
            request_id: RequestId::from_slice(&b.request_id)?,
            scheme,
            purpose: threshold_purpose(b.purpose, scheme)?,
            threshold,
            epoch: Epoch(b.epoch),
            participants,
            public_key: b.public_key,
            public_shares: b.public_shares,
            chain_code: Digest::from_slice(&b.chain_code)?,
            transcript: Digest::from_slice(&b.transcript)?,
            imported: b.imported,
        })
    }

    /// Digest of the fields that stay the same across epochs.
    pub fn identity(&self) -> Digest {
        let tag = if self.imported { "tally/v1/imported-key-identity" } else { "tally/v1/key-identity" };
        crate::base::digest::TaggedHash::new(tag)
            .field(self.cluster.as_str().as_bytes())
            .field(self.name.as_str().as_bytes())
            .field(self.tenant.as_str().as_bytes())
            .field(&self.request_id.0)
            .number(self.scheme.number().into())
            .number(self.purpose.number().into())
            .field(&self.public_key)
            .field(self.chain_code.as_bytes())
            .finish()
    }

    /// Whether an import of `public_key` by `tenant` may replace this record while it is pending. A node that restarts
    /// during an import loses its one-time key, so the request that left the record can never complete it.
    pub fn is_import_of(&self, tenant: &Tenant, public_key: &[u8]) -> bool {
        self.imported && self.tenant == *tenant && self.public_key == public_key
    }

    /// Whether both records have the same signer sets.
    pub fn has_same_signer_sets(&self, other: &Self) -> bool {
        self.threshold == other.threshold && self.participants.iter().all(|node| other.participants.contains(node))
    }

    /// The number of holders needed to intersect every signer set: n - t + 1.
    pub fn blocking_set_size(&self) -> usize {
        usize::from(self.threshold.n() - self.threshold.t()) + 1
    }

    /// The party index of a node, if it holds a share.
    pub fn party(&self, node: &NodeName) -> Option<PartyIndex> {
        let position = self.participants.iter().position(|p| p == node)?;
        PartyIndex::new(u8::try_from(position + 1).ok()?).ok()
    }

    /// The node with a party index.
    pub fn node(&self, party: PartyIndex) -> Option<&NodeName> {
        self.participants.get(usize::from(party.get()) - 1)
    }

    /// The AAD that binds an encrypted share to its node and to the key's record, which includes the epoch
    /// (invariant 12). Fields are length-prefixed.
    pub fn share_aad(&self, node: &NodeName) -> Digest {
        crate::base::digest::TaggedHash::new("tally/v1/share-aad")
            .field(&self.to_bytes())
            .field(node.as_str().as_bytes())
            .finish()
    }

    /// Signs the record with a node's boot key.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(KEY_TYPE, self.to_bytes(), boot_key, boot_cert)
    }
}

impl KeyCertificate {
    /// Returns the first record without verifying any signature.
    pub fn unverified_record(&self) -> Option<KeyRecord> {
        KeyRecord::from_bytes(&self.signed_records.first()?.signed.as_ref()?.payload).ok()
    }

    /// Verifies that a record is signed by exactly its participants, and returns it.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify(&self, roster: &Roster) -> Result<KeyRecord, BadSignedMessage> {
        let mut record: Option<KeyRecord> = None;
        let mut signers = BTreeSet::new();
        for s in &self.signed_records {
            let (cert, bytes) = s.open(KEY_TYPE, roster)?;
            let r = KeyRecord::from_bytes(bytes)?;
            if record.as_ref().is_some_and(|first| *first != r) || !signers.insert(cert.node) {
                return Err(BadSignedMessage::Malformed);
            }
            record = Some(r);
        }

        // A majority is not enough. Only equal records from all n holders show that each has a share of the same key
        // (invariant 13).
        let record = record.ok_or(BadSignedMessage::Malformed)?;
        let expected: BTreeSet<_> = record.participants.iter().cloned().collect();
        if expected == signers { Ok(record) } else { Err(BadSignedMessage::Malformed) }
    }
}

#[cfg(test)]
mod tests;
