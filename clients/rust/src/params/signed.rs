//! A signed intent, together with its detached content if it has any.

use super::to_wire;
use crate::error::ClientError;
use crate::profile::Profile;
use prost::Message as _;
use tally_domain::detached::ContentRef;
use tally_domain::dsse::Envelope;
use tally_domain::intent::{ENVELOPE_MAX_BYTES, PAYLOAD_TYPE};
use tally_domain::{Intent, PayloadKind, RequestId};
use tally_proto::v1;

/// A signed intent. Every retry sends the same bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedIntent {
    intent: Intent,
    envelope: Envelope,
}

impl SignedIntent {
    /// Signs an intent. Content is detached only if the envelope would exceed 64 KiB, because older nodes do not
    /// support detached content.
    pub(super) fn sign(mut intent: Intent, profile: &Profile) -> Result<Self, ClientError> {
        let key = profile.intent_key()?;
        let seal = |intent: &Intent| -> Result<Option<Envelope>, ClientError> {
            let body = Some(intent.to_bytes()).filter(|body| body.len() <= ENVELOPE_MAX_BYTES);
            let envelope = body.map(|body| key.seal(PAYLOAD_TYPE, body)).transpose()?;
            Ok(envelope.filter(|envelope| envelope.encoded_len() <= ENVELOPE_MAX_BYTES))
        };
        let too_large = |want| ClientError::Order { field: "content", want };
        let mut envelope = seal(&intent)?;
        if envelope.is_none() && intent.payload_kind().ok().and_then(PayloadKind::detachable_since).is_some() {
            intent.detached = Some(ContentRef::of(&intent.content).ok_or(too_large("at most 16 MiB"))?);
            envelope = seal(&intent)?;
        }
        Ok(Self {
            intent,
            envelope: envelope.ok_or(too_large("the intent must be at most 64 KiB with its signature"))?,
        })
    }

    /// The request ID, which is the request's permanent idempotency key.
    pub fn request_id(&self) -> RequestId {
        self.intent.request_id
    }

    /// The intent that was signed.
    pub fn intent(&self) -> &Intent {
        &self.intent
    }

    /// The signed bytes and the signature.
    pub fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    /// Encodes the envelope in protobuf, followed by any detached content. Store the bytes until the outcome is known,
    /// so that the request can be resent unchanged.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = self.envelope.encode_to_vec();
        if self.intent.detached.is_some() {
            bytes.extend(StoredContent { content: self.intent.content.clone() }.encode_to_vec());
        }
        bytes
    }

    /// Decodes a stored intent. It must be signed by this profile's own key.
    ///
    /// # Errors
    /// [`ClientError::Order`].
    pub fn from_bytes(bytes: &[u8], profile: &Profile) -> Result<Self, ClientError> {
        let bad = || ClientError::Order {
            field: "kept intent",
            want: "it must be an envelope that this profile's key has signed",
        };
        let envelope: Envelope = prost::Message::decode(bytes).map_err(|_| bad())?;
        let mut intent = Intent::open(&envelope, &profile.intent_key()?.verifying_key()).map_err(|_| bad())?;
        if intent.detached.is_some() {
            intent = StoredContent::decode(bytes)
                .ok()
                .and_then(|stored| intent.attach(stored.content).ok())
                .ok_or_else(bad)?;
        }
        Ok(Self { intent, envelope })
    }

    /// Decodes any client's stored intent without verifying its signature. Detached content stays empty if the bytes
    /// do not include it. Returns `None` if they are malformed, or include other content than the intent names.
    pub fn read_unverified(bytes: &[u8]) -> Option<Self> {
        let envelope = Envelope::decode(bytes).ok()?;
        let intent = Intent::read_unverified(&envelope).ok()?;
        let StoredContent { content } = StoredContent::decode(bytes).ok()?;
        Some(Self { intent: if content.is_empty() { intent } else { intent.attach(content).ok()? }, envelope })
    }

    pub(crate) fn to_wire(&self) -> v1::Envelope {
        to_wire(&self.envelope)
    }
}

/// Detached content in a stored intent, encoded as an extra field after the envelope's fields.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredContent {
    #[prost(bytes = "vec", tag = "16")]
    content: Vec<u8>,
}
