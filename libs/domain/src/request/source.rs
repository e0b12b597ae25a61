//! Attestations that risk providers, such as risk engines or screening services, sign about one request.
//!
//! Attestations are part of the intent, so that votes, approvals and logs cover them. Each refers to the intent without
//! its attestations ([`Intent::subject_digest`]), so that several providers can be queried concurrently.

use crate::base::digest::Digest;
use crate::base::ids::{ModelName, RiskProviderName, VerdictName};
use crate::base::time::UnixMillis;
use crate::crypto::dsse::{Envelope, SigningKey, VerifyingKey};
use crate::request::intent::{Intent, decode_canonical};
use prost::Message as _;
use tally_formats::{AttestationBody, AttestationRequest};

/// Deprecated name of [`Attestation`].
pub use self::Attestation as SourceStatement;

/// DSSE payload type of an attestation.
pub const ATTESTATION_TYPE: &str = "application/vnd.tally.source-statement.v1+protobuf";

/// Maximum number of risk providers in a bundle, and of attestations in an intent. Each attestation costs every node
/// one signature check per decision.
pub const RISK_PROVIDERS_MAX: usize = 8;

/// Maximum total size of an intent's attestations. One takes at most 450 bytes, including its envelope.
pub const ATTESTATIONS_MAX_BYTES: usize = RISK_PROVIDERS_MAX * 512;

/// Length of a signature by Ed25519 or P-256.
const SIGNATURE_BYTES: usize = 64;

/// A risk provider's attestation about one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attestation {
    /// The risk provider's name in the policy bundle.
    pub source: RiskProviderName,
    /// [`Intent::subject_digest`] of the request.
    pub subject: Digest,
    /// The version of the model or lists that assessed the request.
    pub model: ModelName,
    /// Its score.
    pub score: Option<u32>,
    /// Its verdict.
    pub verdict: Option<VerdictName>,
    /// The time from which the attestation is invalid.
    pub expires_at: UnixMillis,
}

impl Attestation {
    /// Signs the attestation with a key of the risk provider.
    pub fn sign(&self, key: &SigningKey) -> Envelope {
        let body = AttestationBody {
            source: self.source.to_string(),
            subject: self.subject.0.to_vec(),
            model: self.model.to_string(),
            score: self.score,
            verdict: self.verdict.as_ref().map(ToString::to_string).unwrap_or_default(),
            expires_at_ms: self.expires_at.0,
        };
        key.seal(ATTESTATION_TYPE, body.encode_to_vec())
    }

    /// Decodes an attestation without verifying it; [`is_signed_by`] checks the signature. Returns `None` unless the
    /// envelope has the canonical form. That form allows no extra text, because intents are logged verbatim.
    pub fn claimed(envelope: &Envelope) -> Option<Self> {
        let [signature] = envelope.signatures.as_slice() else { return None };
        let names_a_key = signature.key_id.is_empty() || VerifyingKey::parse(&signature.key_id).is_ok();
        if envelope.payload_type != ATTESTATION_TYPE || signature.signature.len() != SIGNATURE_BYTES || !names_a_key {
            return None;
        }
        let body: AttestationBody = decode_canonical(&envelope.payload).ok()?;
        let verdict = Some(body.verdict).filter(|name| !name.is_empty());
        Some(Self {
            source: RiskProviderName::parse(&body.source).ok()?,
            subject: Digest::from_slice(&body.subject)?,
            model: ModelName::parse(&body.model).ok()?,
            score: body.score,
            verdict: verdict.map(VerdictName::try_from).transpose().ok()?,
            expires_at: UnixMillis(body.expires_at_ms),
        })
    }
}

/// Whether one of these keys has signed the envelope as an attestation.
pub fn is_signed_by<'a>(envelope: &Envelope, keys: impl IntoIterator<Item = &'a VerifyingKey>) -> bool {
    keys.into_iter().any(|key| key.verify_envelope(envelope, ATTESTATION_TYPE).is_ok())
}

/// Whether this is a valid list of attestations for an intent: at most [`RISK_PROVIDERS_MAX`], sorted by provider name,
/// and one per provider.
pub fn are_well_formed(attestations: &[Envelope]) -> bool {
    let providers = || attestations.iter().map(|envelope| Some(Attestation::claimed(envelope)?.source));
    attestations.len() <= RISK_PROVIDERS_MAX
        && providers().collect::<Option<Vec<_>>>().is_some_and(|names| names.is_sorted_by(|a, b| a < b))
}

/// Encodes the request to a risk provider for an intent that has no attestations yet. It holds the intent's body and
/// any detached content.
pub fn request_for(intent: &Intent) -> Vec<u8> {
    let content = if intent.detached.is_some() { intent.content.clone() } else { Vec::new() };
    AttestationRequest { intent: intent.to_bytes(), content }.encode_to_vec()
}

/// Decodes a request to a risk provider. Detached content is checked against the intent and attached to it.
pub fn read_request(bytes: &[u8]) -> Option<Intent> {
    let AttestationRequest { intent: payload, content } = AttestationRequest::decode(bytes).ok()?;
    let intent = Intent::read_unverified(&Envelope { payload, ..Envelope::default() }).ok()?;
    if intent.detached.is_some() { intent.attach(content).ok() } else { Some(intent) }
}
