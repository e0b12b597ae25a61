//! Statements of sources: what a risk engine or a screening service signs about one request.
//!
//! Statements travel inside the intent, so that votes, approvals and logs cover them. A statement names the intent as it
//! is without any statement ([`Intent::subject_digest`]), so that several sources can be asked at once.

use crate::digest::Digest;
use crate::dsse::{Envelope, SigningKey, VerifyingKey};
use crate::ids::{ModelName, SourceName, VerdictName};
use crate::intent::{Intent, decode_canonical};
use crate::time::UnixMillis;
use prost::Message as _;

/// DSSE payload type of a statement.
pub const STATEMENT_TYPE: &str = "application/vnd.tally.source-statement.v1+protobuf";

/// Most sources of a bundle, and statements of an intent: each node checks a signature for each, at each decision.
pub const SOURCES_MAX: usize = 8;

/// Room that all statements of an intent can take in it: one has at most 450 bytes with its envelope.
pub const STATEMENTS_MAX_BYTES: usize = SOURCES_MAX * 512;

/// Length of a signature by Ed25519 or P-256.
const SIGNATURE_BYTES: usize = 64;

/// What a source says about one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceStatement {
    /// The source, by its name in the policy bundle.
    pub source: SourceName,
    /// [`Intent::subject_digest`] of the request.
    pub subject: Digest,
    /// The version of the model, or of the lists, that judged it.
    pub model: ModelName,
    /// Its score.
    pub score: Option<u32>,
    /// Its verdict.
    pub verdict: Option<VerdictName>,
    /// Void from this moment on.
    pub expires_at: UnixMillis,
}

/// Field numbers are those of `SourceStatementBody` in `proto/`.
#[derive(Clone, PartialEq, prost::Message)]
struct Body {
    #[prost(string, tag = "1")]
    source: String,
    #[prost(bytes = "vec", tag = "2")]
    subject: Vec<u8>,
    #[prost(string, tag = "3")]
    model: String,
    #[prost(uint32, optional, tag = "4")]
    score: Option<u32>,
    #[prost(string, tag = "5")]
    verdict: String,
    #[prost(uint64, tag = "6")]
    expires_at_ms: u64,
}

/// What a client sends to a source; field numbers are those of `SourceRequest` in `proto/`.
#[derive(Clone, PartialEq, prost::Message)]
struct RequestBody {
    #[prost(bytes = "vec", tag = "1")]
    intent: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    content: Vec<u8>,
}

impl SourceStatement {
    /// Signs it with a key of the source.
    pub fn sign(&self, key: &SigningKey) -> Envelope {
        let body = Body {
            source: self.source.to_string(),
            subject: self.subject.0.to_vec(),
            model: self.model.to_string(),
            score: self.score,
            verdict: self.verdict.as_ref().map(ToString::to_string).unwrap_or_default(),
            expires_at_ms: self.expires_at.0,
        };
        key.seal(STATEMENT_TYPE, body.encode_to_vec())
    }

    /// Reads what an envelope claims; [`is_signed_by`] says whether to believe it. `None` unless it has the one form of
    /// a statement, which leaves no room for other text: intents are logged as they are.
    pub fn claimed(envelope: &Envelope) -> Option<Self> {
        let [signature] = envelope.signatures.as_slice() else { return None };
        let names_a_key = signature.key_id.is_empty() || VerifyingKey::parse(&signature.key_id).is_ok();
        if envelope.payload_type != STATEMENT_TYPE || signature.signature.len() != SIGNATURE_BYTES || !names_a_key {
            return None;
        }
        let body: Body = decode_canonical(&envelope.payload).ok()?;
        let verdict = Some(body.verdict).filter(|word| !word.is_empty());
        Some(Self {
            source: SourceName::parse(&body.source).ok()?,
            subject: Digest::from_slice(&body.subject)?,
            model: ModelName::parse(&body.model).ok()?,
            score: body.score,
            verdict: verdict.map(VerdictName::try_from).transpose().ok()?,
            expires_at: UnixMillis(body.expires_at_ms),
        })
    }
}

/// Whether one of these keys has signed the envelope as a statement.
pub fn is_signed_by<'a>(envelope: &Envelope, keys: impl IntoIterator<Item = &'a VerifyingKey>) -> bool {
    keys.into_iter().any(|key| key.verify_envelope(envelope, STATEMENT_TYPE).is_ok())
}

/// Whether these can be the statements of an intent: at most [`SOURCES_MAX`], in the order of their sources' names, one
/// of each.
pub fn are_well_formed(statements: &[Envelope]) -> bool {
    let sources = || statements.iter().map(|envelope| Some(SourceStatement::claimed(envelope)?.source));
    statements.len() <= SOURCES_MAX
        && sources().collect::<Option<Vec<_>>>().is_some_and(|names| names.is_sorted_by(|a, b| a < b))
}

/// What a source is sent about an intent that has no statement yet: its body, and its content where that is detached.
pub fn request_for(intent: &Intent) -> Vec<u8> {
    let content = if intent.detached.is_some() { intent.content.clone() } else { Vec::new() };
    RequestBody { intent: intent.to_bytes(), content }.encode_to_vec()
}

/// Reads what a source is sent; detached content is checked against the intent and put in.
pub fn read_request(bytes: &[u8]) -> Option<Intent> {
    let RequestBody { intent: payload, content } = RequestBody::decode(bytes).ok()?;
    let intent = Intent::read_unverified(&Envelope { payload, ..Envelope::default() }).ok()?;
    if intent.detached.is_some() { intent.attach(content).ok() } else { Some(intent) }
}
