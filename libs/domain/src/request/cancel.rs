//! Cancellations. A client withdraws its own request by signing the request ID and the intent's digest. The signature
//! is valid for no other purpose.

use crate::base::digest::Digest;
use crate::base::ids::{ClientId, ClusterId, KeyName, RequestId, Tenant};
use crate::crypto::dsse::{Envelope, SigningKey, VerifyingKey};
use crate::request::intent::{Action, decode_canonical};
use prost::Message as _;
use tally_formats::CancellationBody;

/// DSSE payload type of a cancellation.
pub const CANCELLATION_TYPE: &str = "application/vnd.tally.cancellation.v1+protobuf";

/// The content of a cancellation, which the client signs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cancellation {
    /// Cluster of the request.
    pub cluster: ClusterId,
    /// Tenant of the request.
    pub tenant: Tenant,
    /// The client whose request it is.
    pub client: ClientId,
    /// The request.
    pub request_id: RequestId,
    /// Digest of the client's intent. A node that has not seen the request binds the request ID to this intent.
    pub intent_digest: Digest,
    /// Name of the key in the intent.
    pub key: KeyName,
    /// The action in the intent.
    pub action: Action,
}

/// Why bytes are not a cancellation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadCancellation {
    /// Not canonical protobuf of known, valid fields.
    #[error("the cancellation is not canonical protobuf of known, valid fields")]
    NotCanonical,
    /// The signature is not by the client's key.
    #[error("the cancellation's signature does not verify under the client's key")]
    Signature,
}

impl Cancellation {
    /// The canonical bytes that the client signs.
    pub fn to_bytes(&self) -> Vec<u8> {
        CancellationBody {
            cluster: self.cluster.as_str().into(),
            tenant: self.tenant.as_str().into(),
            client: self.client.as_str().into(),
            request_id: self.request_id.0.to_vec(),
            intent_digest: self.intent_digest.0.to_vec(),
            key: self.key.as_str().into(),
            action: self.action.number(),
        }
        .encode_to_vec()
    }

    /// Signs the cancellation.
    pub fn sign(&self, key: &SigningKey) -> Envelope {
        key.seal(CANCELLATION_TYPE, self.to_bytes())
    }

    /// The client that the payload names, unverified. Use it only to look up the key that checks the signature.
    ///
    /// # Errors
    /// [`BadCancellation::NotCanonical`].
    pub fn claimed_client(envelope: &Envelope) -> Result<ClientId, BadCancellation> {
        Self::read(&envelope.payload).map(|cancellation| cancellation.client)
    }

    /// Decodes a cancellation without verifying its signature. Rely on the result only if the signature is verified
    /// separately.
    ///
    /// # Errors
    /// [`BadCancellation::NotCanonical`].
    pub fn read_unverified(envelope: &Envelope) -> Result<Self, BadCancellation> {
        Self::read(&envelope.payload)
    }

    /// Checks the signature over the received payload and only then reads it.
    ///
    /// # Errors
    /// [`BadCancellation`].
    pub fn verify(envelope: &Envelope, key: &VerifyingKey) -> Result<Self, BadCancellation> {
        key.verify_envelope(envelope, CANCELLATION_TYPE).map_err(|_| BadCancellation::Signature)?;
        Self::read(&envelope.payload)
    }

    fn read(payload: &[u8]) -> Result<Self, BadCancellation> {
        let body: CancellationBody = decode_canonical(payload).map_err(|_| BadCancellation::NotCanonical)?;
        Self::from_body(&body).ok_or(BadCancellation::NotCanonical)
    }

    fn from_body(b: &CancellationBody) -> Option<Self> {
        Some(Self {
            cluster: ClusterId::parse(&b.cluster).ok()?,
            tenant: Tenant::parse(&b.tenant).ok()?,
            client: ClientId::parse(&b.client).ok()?,
            request_id: RequestId::from_slice(&b.request_id)?,
            intent_digest: Digest::from_slice(&b.intent_digest)?,
            key: KeyName::parse(&b.key).ok()?,
            action: Action::from_number(b.action)?,
        })
    }
}
