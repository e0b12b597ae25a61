//! Outcomes: a client's signed report on what happened to a signed payment. Nodes never submit transactions, so only a
//! client knows.

use crate::base::digest::Digest;
use crate::base::ids::{ClientId, ClusterId, RequestId, Tenant};
use crate::base::time::UnixMillis;
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
use crate::request::intent::decode_canonical;
use prost::Message as _;
use tally_formats::OutcomeBody;

/// DSSE payload type of an outcome.
pub const OUTCOME_TYPE: &str = "application/vnd.tally.outcome.v1+protobuf";

/// Maximum length of a transaction ID. Solana's have 88 characters.
const TRANSACTION_MAX_BYTES: usize = 128;

/// The settlement status of a signed payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// It was submitted to the network or the bank.
    Sent = 1,
    /// It is paid.
    Final = 2,
    /// It is not paid, and will not be.
    Failed = 3,
}

impl Progress {
    const ALL: [Self; 3] = [Self::Sent, Self::Final, Self::Failed];

    /// The status as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Final => "final",
            Self::Failed => "failed",
        }
    }

    /// Parses the status from text.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|progress| progress.as_str() == name)
    }
}

/// A client's report on a request of its tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    pub cluster: ClusterId,
    pub tenant: Tenant,
    /// The reporting client. It may differ from the requesting client, because another one may have submitted the
    /// payment.
    pub client: ClientId,
    pub request_id: RequestId,
    pub intent_digest: Digest,
    /// The settlement status.
    pub progress: Progress,
    /// The transaction's hash or the bank's reference; see [`Outcome::is_valid_transaction_id`].
    pub transaction: String,
    /// The time of the report, by the client's clock. The latest report takes precedence.
    pub at: UnixMillis,
}

impl Outcome {
    /// Whether a text can name a transaction: up to 128 letters, digits and `._:/-`. It may be empty.
    pub fn is_valid_transaction_id(text: &str) -> bool {
        text.len() <= TRANSACTION_MAX_BYTES && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._:/-".contains(&b))
    }

    /// The canonical bytes that the client signs.
    pub fn to_bytes(&self) -> Vec<u8> {
        OutcomeBody {
            cluster: self.cluster.as_str().into(),
            tenant: self.tenant.as_str().into(),
            client: self.client.as_str().into(),
            request_id: self.request_id.0.to_vec(),
            intent_digest: self.intent_digest.0.to_vec(),
            progress: self.progress as u32,
            transaction: self.transaction.clone(),
            at_ms: self.at.0,
        }
        .encode_to_vec()
    }

    pub fn sign(&self, key: &SigningKey) -> Envelope {
        key.seal(OUTCOME_TYPE, self.to_bytes())
    }

    /// Decodes an outcome without verifying its signature. Returns `None` unless the bytes are canonical and valid.
    pub fn read_unverified(envelope: &Envelope) -> Option<Self> {
        let body: OutcomeBody = decode_canonical(&envelope.payload).ok()?;
        Some(Self {
            cluster: ClusterId::parse(&body.cluster).ok()?,
            tenant: Tenant::parse(&body.tenant).ok()?,
            client: ClientId::parse(&body.client).ok()?,
            request_id: RequestId::from_slice(&body.request_id)?,
            intent_digest: Digest::from_slice(&body.intent_digest)?,
            progress: Progress::ALL.into_iter().find(|progress| *progress as u32 == body.progress)?,
            transaction: Some(body.transaction).filter(|text| Self::is_valid_transaction_id(text))?,
            at: UnixMillis(body.at_ms),
        })
    }

    /// Decodes an outcome, and verifies that a client in the roster signed it for its own tenant and this cluster.
    pub fn verify(envelope: &Envelope, roster: &Roster) -> Option<Self> {
        let outcome = Self::read_unverified(envelope)?;
        let client = roster.client(&outcome.client)?;
        client.intent_key.verify_envelope(envelope, OUTCOME_TYPE).ok()?;
        (outcome.tenant == client.tenant && outcome.cluster == roster.cluster).then_some(outcome)
    }
}
