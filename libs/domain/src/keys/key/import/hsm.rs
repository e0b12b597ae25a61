//! The import of a signing key into an HSM (`docs/adr/0057-importing-hsm-keys.md`).
//!
//! An [`HsmImportRequest`] carries the public half of a one-time key from the home node's HSM to an offline program,
//! which returns a [`WrappedKeyFile`]. That file travels beside an intent, which has only the [`HsmImportParams`].

use super::request::id_digits;
use super::{BadImport, armor};
use crate::base::digest::{Digest, TaggedHash};
use crate::base::ids::{ClusterId, KeyName, Tenant};
use crate::base::time::UnixMillis;
use crate::crypto::hsm_public_key::HsmPublicKey;
use crate::keys::hsm_key::HsmKeyRecord;
use crate::keys::hsm_key_spec::ExactHsmKeySpec;
use crate::request::intent::{ActionKind, ExactAction, Intent, decode_canonical};
use crate::request::reason::Refusal;
use prost::Message as _;
use std::ops::RangeInclusive;
use tally_formats::{HsmImportRequestBody, ImportHsmKeyBody, WrappedKeyFileBody};

/// The lengths of a wrapped key. An Ed25519 key has 56 bytes, and an RSA key of 4096 bits about 2,400.
const WRAPPED_BYTES: RangeInclusive<usize> = 56..=4096;

/// The name and parameters that an imported HSM key will have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmImportTarget {
    pub cluster: ClusterId,
    /// The tenant that will own the key.
    pub tenant: Tenant,
    pub name: KeyName,
    /// The scheme, purpose and home node.
    pub spec: ExactHsmKeySpec,
}

/// The public half of the one-time key that an HSM has generated for one import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmImportRequest {
    pub target: HsmImportTarget,
    /// The RSA modulus, big-endian. The exponent is 65537.
    pub modulus: Vec<u8>,
    /// The time at which the one-time key expires.
    pub expires_at: UnixMillis,
}

impl HsmImportRequest {
    /// Reads a request file.
    ///
    /// # Errors
    /// [`BadImport`].
    pub fn parse(file: &[u8]) -> Result<Self, BadImport> {
        Self::from_body(armor::HSM_REQUEST.read(file)?).ok_or(BadImport::Damaged)
    }

    /// The text of the request file.
    pub fn to_text(&self) -> String {
        armor::HSM_REQUEST.write(&self.body())
    }

    /// The ID that the home node's operator confirms. It covers the whole request.
    pub fn id(&self) -> Digest {
        TaggedHash::new("tally/v1/hsm-one-time-key").field(&self.body().encode_to_vec()).finish()
    }

    /// Compares the ID with the one that the operator has given, as [`super::ImportRequest::confirm`] does.
    ///
    /// # Errors
    /// [`BadImport::NotAnId`], [`BadImport::UnknownId`].
    pub fn confirm(&self, id: &str) -> Result<(), BadImport> {
        let digits = id_digits(id).ok_or(BadImport::NotAnId { position: 1 })?;
        if self.id().to_string().starts_with(&digits) { Ok(()) } else { Err(BadImport::UnknownId { position: 1 }) }
    }

    fn body(&self) -> HsmImportRequestBody {
        HsmImportRequestBody {
            cluster: self.target.cluster.to_string(),
            tenant: self.target.tenant.to_string(),
            name: self.target.name.to_string(),
            spec: self.target.spec.to_bytes(),
            modulus: self.modulus.clone(),
            expires_at_ms: self.expires_at.0,
        }
    }

    fn from_body(body: HsmImportRequestBody) -> Option<Self> {
        let target = HsmImportTarget {
            cluster: ClusterId::parse(&body.cluster).ok()?,
            tenant: Tenant::parse(&body.tenant).ok()?,
            name: KeyName::parse(&body.name).ok()?,
            spec: ExactHsmKeySpec::from_bytes(&body.spec).ok()?,
        };
        Some(Self { target, modulus: body.modulus, expires_at: UnixMillis(body.expires_at_ms) })
    }
}

/// The content of an intent to import an HSM key. Everything in it is public.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmImportParams {
    /// The scheme, purpose and home node.
    pub spec: ExactHsmKeySpec,
    /// The public key, of that scheme.
    pub public_key: HsmPublicKey,
}

impl HsmImportParams {
    /// The action that imports an HSM key.
    pub const ACTION: ExactAction = ActionKind::ImportHsmKey.to_exact();

    /// Reads an intent's content.
    ///
    /// # Errors
    /// `MALFORMED`, also if the intent has another action.
    pub fn read(intent: &Intent) -> Result<Self, Refusal> {
        let content = intent.exact_content(Self::ACTION)?;
        let read = || {
            let body: ImportHsmKeyBody = decode_canonical(&content).ok()?;
            let spec = ExactHsmKeySpec::from_bytes(&body.spec).ok()?;
            Some(Self { public_key: HsmPublicKey::from_spki(spec.scheme, &body.public_key).ok()?, spec })
        };
        read().ok_or_else(|| Refusal::malformed("content"))
    }

    /// The canonical bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        ImportHsmKeyBody { spec: self.spec.to_bytes(), public_key: self.public_key.to_spki() }.encode_to_vec()
    }

    /// The SHA-256 of the SubjectPublicKeyInfo, by which people compare the key.
    pub fn fingerprint(&self) -> Digest {
        Digest::of(&self.public_key.to_spki())
    }

    /// Whether the record is of this key, and marks it as imported.
    pub fn describes(&self, record: &HsmKeyRecord) -> bool {
        record.imported
            && record.public_key() == Some(&self.public_key)
            && (&record.home, record.purpose) == (&self.spec.home, self.spec.purpose)
    }
}

/// The file that `tally-recover wrap` writes. Only the HSM that has the request's one-time key can unwrap it.
#[derive(Clone, PartialEq, Eq)]
pub struct WrappedKeyFile {
    /// The request for which the key was wrapped.
    pub request: HsmImportRequest,
    pub public_key: HsmPublicKey,
    /// A fresh AES-256 key, encrypted to the one-time key.
    pub carrier: Vec<u8>,
    /// The private key, wrapped under that AES key.
    pub wrapped: Vec<u8>,
}

impl WrappedKeyFile {
    /// Reads the file.
    ///
    /// # Errors
    /// [`BadImport`].
    pub fn parse(file: &[u8]) -> Result<Self, BadImport> {
        let WrappedKeyFileBody { request, public_key, carrier, wrapped } = armor::WRAPPED_KEY.read(file)?;
        let request = request.and_then(HsmImportRequest::from_body).ok_or(BadImport::Damaged)?;
        let public_key =
            HsmPublicKey::from_spki(request.target.spec.scheme, &public_key).map_err(|_| BadImport::Damaged)?;

        // An RSA ciphertext has the length of the modulus.
        if carrier.len() != request.modulus.len() || !WRAPPED_BYTES.contains(&wrapped.len()) {
            return Err(BadImport::Damaged);
        }

        Ok(Self { request, public_key, carrier, wrapped })
    }

    /// The text of the file.
    pub fn to_text(&self) -> String {
        armor::WRAPPED_KEY.write(&WrappedKeyFileBody {
            request: Some(self.request.body()),
            public_key: self.public_key.to_spki(),
            carrier: self.carrier.clone(),
            wrapped: self.wrapped.clone(),
        })
    }

    /// The content of the intent that imports this key.
    pub fn params(&self) -> HsmImportParams {
        HsmImportParams { spec: self.request.target.spec.clone(), public_key: self.public_key.clone() }
    }
}
