//! Keys in one node's HSM: signing keys, KEKs and token domains. Defines the client's specification, the key's record,
//! and the quorum certificate that assigns the key its name.
//!
//! Only the home node holds the key, authorizes its use and uses it. The other nodes only store its record. A node
//! never signs two records for one name, so two keys with the same name cannot both get a majority.

use crate::base::digest::Digest;
use crate::base::exact_scheme::{ExactHsmScheme, ExactPurpose};
use crate::base::ids::{ClusterId, KeyName, NodeName, RequestId, Tenant};
use crate::base::scheme::{HsmScheme, Purpose};
use crate::cluster::boot::{BadSignedMessage, SignedMessage};
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
use crate::crypto::hsm_public_key::HsmPublicKey;
use crate::keys::hsm_object::{KekId, KeyCheckValue, ObjectId};
pub use crate::records::HsmKeyCertificate;
use crate::request::intent::{BadIntent, decode_canonical};
use prost::Message as _;
use std::collections::BTreeSet;
use tally_formats::{HsmKeyRecordBody, HsmKeySpecBody};

/// DSSE payload type of a node's vote that assigns a name exclusively to one key.
pub const HSM_KEY_TYPE: &str = "application/vnd.tally.hsm-key.v1+protobuf";

/// Specification of a new signing key. The client names the home node, so that one intent creates one key, whichever
/// node receives it. [`crate::ExactHsmKeySpec`] also has the newer schemes and purposes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmKeySpec {
    /// Scheme of the key.
    pub scheme: HsmScheme,
    /// The key's one purpose.
    pub purpose: Purpose,
    /// The node whose HSM will hold the key.
    pub home: NodeName,
}

/// Description of a key in an HSM. Everything in it is public.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmKeyRecord {
    /// The cluster that created the key.
    pub cluster: ClusterId,
    /// Its name.
    pub name: KeyName,
    /// The tenant whose request created the key.
    pub tenant: Tenant,
    /// The ID of the request that created the key.
    pub request_id: RequestId,
    /// Its one purpose.
    pub purpose: ExactPurpose,
    /// The node whose HSM holds the key.
    pub home: NodeName,
    /// Public facts about the key itself.
    pub material: Material,
    /// Whether this is a signing key that was imported, and has therefore existed outside the HSM.
    pub imported: bool,
}

/// Public facts about a key, as it was made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Material {
    /// A signing key's public key and scheme.
    Signing(HsmPublicKey),
    /// The first version of a KEK, with purpose [`Purpose::Wrap`]. Only its home node knows the later versions.
    Kek {
        /// The key's ID in the HSM.
        id: KekId,
        /// The key check value, which shows whether two HSMs hold the same key.
        check_value: KeyCheckValue,
    },
    /// A token domain, with purpose [`Purpose::Tokenize`]. Only its home node knows the domain's keys.
    Tokens {
        /// SHA-256 of the domain's specification, which never changes.
        spec: Digest,
    },
}

impl HsmKeySpec {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        HsmKeySpecBody { scheme: self.scheme.number(), purpose: self.purpose.number(), home: self.home.as_str().into() }
            .encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let b: HsmKeySpecBody = decode_canonical(bytes)?;
        Ok(Self {
            scheme: HsmScheme::from_number(b.scheme).ok_or(BadIntent::Field { field: "scheme" })?,
            purpose: Purpose::from_number(b.purpose)
                .filter(|purpose| !matches!(purpose, Purpose::Wrap | Purpose::Tokenize))
                .ok_or(BadIntent::Field { field: "purpose" })?,
            home: NodeName::parse(&b.home).map_err(|_| BadIntent::Field { field: "home" })?,
        })
    }
}

impl HsmKeyRecord {
    /// The public key, if this is a signing key.
    pub fn public_key(&self) -> Option<&HsmPublicKey> {
        match &self.material {
            Material::Signing(public_key) => Some(public_key),
            Material::Kek { .. } | Material::Tokens { .. } => None,
        }
    }

    /// Name of its algorithm.
    pub fn algorithm(&self) -> &'static str {
        match &self.material {
            Material::Signing(public_key) => public_key.scheme().as_str(),
            Material::Kek { .. } | Material::Tokens { .. } => "aes-256",
        }
    }

    /// The object ID of a signing key in its home node's HSM.
    pub fn object(&self) -> ObjectId {
        ObjectId::derive(&self.name, &self.request_id)
    }

    /// The canonical bytes, which nodes sign.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut body = HsmKeyRecordBody {
            cluster: self.cluster.as_str().into(),
            name: self.name.as_str().into(),
            tenant: self.tenant.as_str().into(),
            request_id: self.request_id.0.to_vec(),
            purpose: self.purpose.number(),
            home: self.home.as_str().into(),
            imported: self.imported,
            ..HsmKeyRecordBody::default()
        };
        match &self.material {
            Material::Signing(public_key) => {
                body.scheme = public_key.scheme().number();
                body.public_key = public_key.to_spki();
            }
            Material::Kek { id, check_value } => {
                body.kek_id = id.0.to_vec();
                body.check_value = check_value.0.to_vec();
            }
            Material::Tokens { spec } => body.spec = spec.0.to_vec(),
        }
        body.encode_to_vec()
    }

    /// Reads canonical bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSignedMessage> {
        let b: HsmKeyRecordBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        Self::from_body(&b).ok_or(BadSignedMessage::Malformed)
    }

    fn from_body(b: &HsmKeyRecordBody) -> Option<Self> {
        let purpose = ExactPurpose::from_number(b.purpose)?;
        if b.imported && b.public_key.is_empty() {
            return None;
        }
        Some(Self {
            cluster: ClusterId::parse(&b.cluster).ok()?,
            name: KeyName::parse(&b.name).ok()?,
            tenant: Tenant::parse(&b.tenant).ok()?,
            request_id: RequestId::from_slice(&b.request_id)?,
            purpose,
            home: NodeName::parse(&b.home).ok()?,
            imported: b.imported,
            material: match purpose {
                ExactPurpose::Wrap => kek_material(b)?,
                ExactPurpose::Tokenize => tokens_material(b)?,
                ExactPurpose::Transaction | ExactPurpose::Message | ExactPurpose::Raw | ExactPurpose::Jwt => {
                    signing_material(b, purpose)?
                }
            },
        })
    }

    /// Signs the record with a node's boot key. The caller must first store the name's assignment to this key.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(HSM_KEY_TYPE, self.to_bytes(), boot_key, boot_cert)
    }

    /// Verifies one node's signed record, and returns the node and the record.
    ///
    /// # Errors
    /// [`BadSignedMessage`], including for a record from another cluster.
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(NodeName, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(HSM_KEY_TYPE, roster)?;
        let record = Self::from_bytes(bytes)?;
        if record.cluster != roster.cluster || roster.node(&record.home).is_none() {
            return Err(BadSignedMessage::UnknownNode);
        }
        Ok((cert.node, record))
    }
}

fn signing_material(b: &HsmKeyRecordBody, purpose: ExactPurpose) -> Option<Material> {
    let scheme = ExactHsmScheme::from_number(b.scheme)?;
    let public_key = HsmPublicKey::from_spki(scheme, &b.public_key).ok()?;
    let fields_match_kind = purpose.suits(scheme) && b.kek_id.is_empty();
    (fields_match_kind && b.check_value.is_empty() && b.spec.is_empty()).then_some(Material::Signing(public_key))
}

fn kek_material(b: &HsmKeyRecordBody) -> Option<Material> {
    let id = b.kek_id.as_slice().try_into().ok()?;
    let check_value = b.check_value.as_slice().try_into().ok()?;
    let fields_match_kind = b.scheme == 0 && b.public_key.is_empty() && b.spec.is_empty();
    fields_match_kind.then_some(Material::Kek { id: KekId(id), check_value: KeyCheckValue(check_value) })
}

fn tokens_material(b: &HsmKeyRecordBody) -> Option<Material> {
    let other_fields_empty =
        b.scheme == 0 && b.public_key.is_empty() && b.kek_id.is_empty() && b.check_value.is_empty();
    Digest::from_slice(&b.spec).filter(|_| other_fields_empty).map(|spec| Material::Tokens { spec })
}

impl HsmKeyCertificate {
    /// Verifies that a majority of distinct nodes, including the home node, signed the same record. Returns the record.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify(&self, roster: &Roster) -> Result<HsmKeyRecord, BadSignedMessage> {
        let mut record: Option<HsmKeyRecord> = None;
        let mut signers = BTreeSet::new();
        for message in &self.signed_records {
            let (node, r) = HsmKeyRecord::verify(message, roster)?;
            if record.as_ref().is_some_and(|first| *first != r) || !signers.insert(node) {
                return Err(BadSignedMessage::Malformed);
            }
            record = Some(r);
        }
        let record = record.ok_or(BadSignedMessage::Malformed)?;
        if signers.len() >= roster.majority() && signers.contains(&record.home) {
            Ok(record)
        } else {
            Err(BadSignedMessage::Malformed)
        }
    }
}
