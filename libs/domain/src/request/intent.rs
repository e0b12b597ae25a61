//! Intents: a client's request as a deterministic protobuf body, signed in a DSSE envelope and read strictly.
//!
//! Strict means: the signature is checked over the received bytes first; then the body must decode, and encoding it
//! again must give the same bytes (invariant 2). prost drops unknown fields silently; this comparison refuses them
//! (S-2.2 step 1). The body has no map and no float, so it has one encoding.

mod actions;
mod asking;
mod content;
mod exact;
mod kinds;

pub use actions::{ActionKind, Effect, FreezeCheck, Pending};
pub use content::{PayloadKind, WalletKind};
pub use exact::ExactAction;
pub use kinds::{Action, ContentKind};

use crate::base::digest::Digest;
use crate::base::ids::{ClientId, ClusterId, KeyName, RequestId, Tenant};
use crate::base::path::DerivationPath;
use crate::base::scheme::{Purpose, Scheme};
use crate::base::threshold::Threshold;
use crate::base::time::UnixMillis;
use crate::crypto::dsse::{self, BadSignature, Envelope, VerifyingKey};
use crate::request::detached::{ContentId, ContentRef};
use crate::request::source;
use prost::Message as _;
use tally_formats::{IntentBody, KeySpecBody};

/// DSSE payload type of an intent.
pub const PAYLOAD_TYPE: &str = "application/vnd.tally.intent.v1+protobuf";

/// Largest envelope a client may send.
pub const ENVELOPE_MAX_BYTES: usize = 64 * 1024;

/// Maximum length of the free-text note, which is written to every audit log.
pub const NOTE_MAX_BYTES: usize = 256;

/// A decoded intent. [`Intent::open`] checks the signature before decoding; [`Intent::read_unverified`] does not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Intent {
    /// Sixteen random bytes. Within the tenant, the id stays bound to this intent's digest for ever.
    pub request_id: RequestId,
    pub tenant: Tenant,
    /// The client that signed the intent.
    pub client: ClientId,
    /// The category of the requested operation. [`Intent::action_kind`] returns the operation itself.
    pub action: Action,
    /// Name of the key that the action is about.
    pub key: KeyName,
    /// Derivation path of the child key; empty for the key itself.
    pub path: DerivationPath,
    /// Type of `content`.
    pub kind: ContentKind,
    /// The chain that a transaction or typed data is for, as CAIP-2 (`eip155:1`); empty for anything else.
    pub chain: String,
    /// The raw unsigned transaction, message or key specification. Detached content is empty here until
    /// [`Intent::attach`] has put it in.
    pub content: Vec<u8>,
    /// Hash and size of the content, if it travels beside the intent. The client signs these in its place.
    pub detached: Option<ContentRef>,
    /// The purpose that the client expects the key to have.
    pub purpose: Purpose,
    /// The first moment at which the intent is valid.
    pub not_before: UnixMillis,
    /// Not valid from this moment on.
    pub expires_at: UnixMillis,
    /// Lowest policy bundle version the client accepts.
    pub min_bundle_version: u64,
    /// Free text for people.
    pub note: String,
    /// The cluster that the request is for. Another cluster refuses it, even if its tenant, client and key names are
    /// the same.
    pub cluster: ClusterId,
    /// Risk providers' attestations about a signing request, sorted by provider name. See [`crate::request::source`].
    ///
    /// [`Intent::ask_approval`] adds an entry that is no attestation. Read the list with [`Intent::attestations`], and
    /// extend it instead of replacing it.
    pub statements: Vec<Envelope>,
}

/// Specification of a new threshold key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeySpec {
    pub scheme: Scheme,
    /// How many nodes sign (t) and how many hold shares (n).
    pub threshold: Threshold,
    /// The key's one purpose.
    pub purpose: Purpose,
}

/// Why bytes are refused as an intent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadIntent {
    /// The envelope is larger than [`ENVELOPE_MAX_BYTES`].
    #[error("the envelope is larger than {} bytes", ENVELOPE_MAX_BYTES)]
    Oversized,
    /// The signature does not verify under the client's key.
    #[error("the intent's signature does not verify under the client's key")]
    Signature,
    /// Not protobuf, or not the canonical encoding (unknown fields included).
    #[error("the intent is not canonical protobuf of the known fields")]
    NotCanonical,
    /// A field's value is not allowed.
    #[error("the intent's field `{field}` is not valid")]
    Field {
        /// Name of the field.
        field: &'static str,
    },
}

impl From<BadSignature> for BadIntent {
    fn from(_: BadSignature) -> Self {
        Self::Signature
    }
}

fn detached(body: &IntentBody) -> Result<Option<ContentRef>, BadIntent> {
    if body.content_sha256.is_empty() && body.content_size == 0 {
        return Ok(None);
    }

    // Of the exact actions only `sign_transaction` may be detached, which `Intent::attach` checks.
    let may_be_detached = |kind: ContentKind| {
        kind == ExactAction::KIND || kind.payload().and_then(PayloadKind::detachable_since).is_some()
    };
    let detachable =
        body.action == Action::Sign.number() && ContentKind::from_number(body.kind).is_some_and(may_be_detached);

    // An intent has either its content or the hash of it. With both, the signature would cover two contents.
    let sha256 = Digest::from_slice(&body.content_sha256).filter(|_| detachable && body.content.is_empty());
    let sha256 = sha256.ok_or(BadIntent::Field { field: "content_sha256" })?;
    ContentRef::new(sha256, body.content_size).map(Some).ok_or(BadIntent::Field { field: "content_size" })
}

/// Decodes a message and refuses it unless encoding it again gives the same bytes.
///
/// # Errors
/// [`BadIntent::NotCanonical`].
pub fn decode_canonical<M: prost::Message + Default>(bytes: &[u8]) -> Result<M, BadIntent> {
    let m = M::decode(bytes).map_err(|_| BadIntent::NotCanonical)?;
    if m.encode_to_vec() == bytes { Ok(m) } else { Err(BadIntent::NotCanonical) }
}

impl Intent {
    /// Checks the client's signature over the received payload and only then reads it.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn open(envelope: &Envelope, key: &VerifyingKey) -> Result<Self, BadIntent> {
        if envelope.encoded_len() > ENVELOPE_MAX_BYTES {
            return Err(BadIntent::Oversized);
        }

        // The payload reaches the parser only after its signature has passed (invariant 2).
        key.verify_envelope(envelope, PAYLOAD_TYPE)?;
        Self::from_body(decode_canonical(&envelope.payload)?)
    }

    /// The client that the payload names, unverified. Use it only to look up the key that checks the signature.
    ///
    /// # Errors
    /// [`BadIntent`] when the payload is not canonical or names no valid client.
    pub fn claimed_client(envelope: &Envelope) -> Result<ClientId, BadIntent> {
        if envelope.encoded_len() > ENVELOPE_MAX_BYTES {
            return Err(BadIntent::Oversized);
        }

        let body: IntentBody = decode_canonical(&envelope.payload)?;
        ClientId::parse(&body.client).map_err(|_| BadIntent::Field { field: "client" })
    }

    /// Reads an intent without checking its signature, which is up to the caller. Never base a decision on the result
    /// unless the signature has been verified.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn read_unverified(envelope: &Envelope) -> Result<Self, BadIntent> {
        Self::from_body(decode_canonical(&envelope.payload)?)
    }

    /// The canonical bytes that a client signs.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.body(self.attestations().cloned().collect()).encode_to_vec()
    }

    /// The digest that risk providers attest to: the digest of this intent without its attestations.
    pub fn subject_digest(&self) -> Digest {
        Digest::of(&dsse::pae(PAYLOAD_TYPE, &self.body(Vec::new()).encode_to_vec()))
    }

    fn body(&self, attestations: Vec<Envelope>) -> IntentBody {
        IntentBody {
            request_id: self.request_id.0.to_vec(),
            tenant: self.tenant.as_str().into(),
            client: self.client.as_str().into(),
            action: self.action.number(),
            key: self.key.as_str().into(),
            path: self.path.steps().to_vec(),
            kind: self.kind.number(),
            chain: self.chain.clone(),
            content: if self.detached.is_some() { Vec::new() } else { self.content.clone() },
            purpose: self.purpose.number(),
            not_before_ms: self.not_before.0,
            expires_at_ms: self.expires_at.0,
            min_bundle_version: self.min_bundle_version,
            note: self.note.clone(),
            cluster: self.cluster.as_str().into(),
            content_sha256: self.detached.iter().flat_map(|content| content.sha256().0).collect(),
            content_size: self.detached.map_or(0, |content| content.size() as u64),
            attestations,
            ask_approval: self.asks_for_approval(),
        }
    }

    /// The digest that request ids, votes and approvals are bound to.
    pub fn digest(&self) -> Digest {
        Digest::of(&dsse::pae(PAYLOAD_TYPE, &self.to_bytes()))
    }

    /// The id of the detached content, if there is any.
    pub fn content_id(&self) -> Option<ContentId> {
        self.detached.map(|content| content.id(&self.tenant, &self.client))
    }

    /// Attaches the detached content.
    ///
    /// # Errors
    /// [`BadIntent::Field`] unless it has the hash and the size that the intent names, and may be detached.
    pub fn attach(self, content: Vec<u8>) -> Result<Self, BadIntent> {
        // The client has signed only the hash and the size, so they are compared before the content is parsed
        // (invariant 2).
        if !self.detached.is_some_and(|content_ref| content_ref.matches(&content)) {
            return Err(BadIntent::Field { field: "content_sha256" });
        }

        // The name of an exact action is part of the content, so it could not be checked when the intent was read.
        let intent = Self { content, ..self };
        let is_other_action = intent.kind == ExactAction::KIND && intent.transaction().is_none();
        if is_other_action { Err(BadIntent::Field { field: "content" }) } else { Ok(intent) }
    }

    fn from_body(b: IntentBody) -> Result<Self, BadIntent> {
        let field = |field| move || BadIntent::Field { field };

        if b.note.len() > NOTE_MAX_BYTES || b.note.chars().any(char::is_control) {
            return Err(BadIntent::Field { field: "note" });
        }

        // Only a signing request can carry attestations or ask for approval.
        let attestations_allowed = b.attestations.is_empty() || b.action == Action::Sign.number();
        if !attestations_allowed || !source::are_well_formed(&b.attestations) {
            return Err(BadIntent::Field { field: "statements" });
        }
        if b.ask_approval && b.action != Action::Sign.number() {
            return Err(BadIntent::Field { field: "ask_approval" });
        }

        let intent = Self {
            detached: detached(&b)?,
            request_id: RequestId::from_slice(&b.request_id).ok_or_else(field("request_id"))?,
            tenant: Tenant::parse(&b.tenant).map_err(|_| BadIntent::Field { field: "tenant" })?,
            client: ClientId::parse(&b.client).map_err(|_| BadIntent::Field { field: "client" })?,
            action: Action::from_number(b.action).ok_or_else(field("action"))?,
            key: KeyName::parse(&b.key).map_err(|_| BadIntent::Field { field: "key" })?,
            path: DerivationPath::new(b.path).map_err(|_| BadIntent::Field { field: "path" })?,
            kind: ContentKind::from_number(b.kind).ok_or_else(field("kind"))?,
            chain: b.chain,
            content: b.content,
            purpose: Purpose::from_number(b.purpose).ok_or_else(field("purpose"))?,
            not_before: UnixMillis(b.not_before_ms),
            expires_at: UnixMillis(b.expires_at_ms),
            min_bundle_version: b.min_bundle_version,
            note: b.note,
            cluster: ClusterId::parse(&b.cluster).map_err(|_| BadIntent::Field { field: "cluster" })?,
            statements: b.attestations,
        };

        Ok(if b.ask_approval { intent.ask_approval() } else { intent })
    }
}

impl KeySpec {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        KeySpecBody {
            scheme: self.scheme.number(),
            t: u32::from(self.threshold.t()),
            n: u32::from(self.threshold.n()),
            purpose: self.purpose.number(),
        }
        .encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let b: KeySpecBody = decode_canonical(bytes)?;
        let scheme = Scheme::from_number(b.scheme).ok_or(BadIntent::Field { field: "scheme" })?;
        Ok(Self {
            scheme,
            threshold: Threshold::new(b.t, b.n).map_err(|_| BadIntent::Field { field: "threshold" })?,
            purpose: threshold_purpose(b.purpose, scheme).ok_or(BadIntent::Field { field: "purpose" })?,
        })
    }
}

/// Decodes a purpose, rejecting those that a threshold key cannot have. Threshold keys neither wrap keys nor tokenize
/// cards.
///
/// Only Taproot keys may sign raw digests. A digest chosen with knowledge of the nonces is harmless to them, but would
/// endanger an ECDSA presignature.
pub(crate) fn threshold_purpose(number: u32, scheme: Scheme) -> Option<Purpose> {
    let raw = scheme == Scheme::Taproot;
    Purpose::from_number(number).filter(|purpose| match purpose {
        Purpose::Transaction | Purpose::Message => true,
        Purpose::Raw => raw,
        Purpose::Wrap | Purpose::Tokenize => false,
    })
}

#[cfg(test)]
mod tests;
