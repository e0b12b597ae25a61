//! An unsigned intent that is collecting attestations from risk providers.

use super::SignedIntent;
use crate::error::ClientError;
use crate::profile::Profile;
use prost::Message as _;
use tally_domain::detached::ContentRef;
use tally_domain::dsse::Envelope;
use tally_domain::intent::ENVELOPE_MAX_BYTES;
use tally_domain::source::{self, ATTESTATIONS_MAX_BYTES, Attestation};
use tally_domain::{Action, EditionRule, Intent, PayloadKind};
use tally_tokenization::plaintext::field_with_pan;

/// Space reserved for the envelope's overhead: the payload type, the key ID and a signature.
const ENVELOPE_BYTES: usize = 256;

/// An unsigned intent with a fixed request ID and validity period, to which risk providers' attestations are added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Draft {
    intent: Intent,
    attestations: Vec<(Attestation, Envelope)>,
}

impl Draft {
    /// Decides now whether to detach the content (send it separately from the intent), because that affects the digest
    /// that risk providers sign. Leaves space for their attestations.
    pub(super) fn new(mut intent: Intent) -> Result<Self, ClientError> {
        if intent.action != Action::Sign {
            return Err(ClientError::Order { field: "action", want: "only signing requests can carry attestations" });
        }
        let since = intent.payload_kind().ok().and_then(PayloadKind::detachable_since);
        // Content that only edition 3 detaches stays in the intent if it can, so that older bundles accept it.
        let reserved = if since == Some(EditionRule::DetachedFiles.since()) { ATTESTATIONS_MAX_BYTES } else { 0 };
        let fits = intent.to_bytes().len() + reserved + ENVELOPE_BYTES <= ENVELOPE_MAX_BYTES;
        if !fits && since.is_some() {
            let too_large = ClientError::Order { field: "content", want: "at most 16 MiB" };
            intent.detached = Some(ContentRef::of(&intent.content).ok_or(too_large)?);
        }
        Ok(Self { intent, attestations: Vec::new() })
    }

    /// The intent, without attestations.
    pub fn intent(&self) -> &Intent {
        &self.intent
    }

    /// Returns the message to send to each risk provider: a protobuf `SourceRequest`.
    pub fn attestation_request(&self) -> Vec<u8> {
        source::request_for(&self.intent)
    }

    /// Adds a risk provider's response, a protobuf `Envelope`, and returns the attestation in it. Verifying its
    /// signature is left to the nodes.
    ///
    /// # Errors
    /// [`ClientError::Order`] if the response is not a valid attestation, is about another request, or is the
    /// provider's second one.
    pub fn add_attestation(&mut self, response: &[u8]) -> Result<Attestation, ClientError> {
        let bad = |want| ClientError::Order { field: "statement", want };
        let read =
            Envelope::decode(response).ok().and_then(|envelope| Some((Attestation::claimed(&envelope)?, envelope)));
        let (attestation, envelope) =
            read.ok_or(bad("it must be a binary protobuf Envelope that contains a SourceStatementBody"))?;
        if attestation.subject != self.intent.subject_digest() {
            return Err(bad("the attestation must be about this request; query the risk provider for each request"));
        }
        if self.attestations.len() >= source::RISK_PROVIDERS_MAX
            || self.attestations.iter().any(|(other, _)| other.source == attestation.source)
        {
            return Err(bad("at most one attestation per risk provider, and 8 in total"));
        }
        self.attestations.push((attestation.clone(), envelope));
        Ok(attestation)
    }

    /// Adds the attestations to the intent and signs it.
    ///
    /// # Errors
    /// [`ClientError::Order`].
    pub fn sign(mut self, profile: &Profile) -> Result<SignedIntent, ClientError> {
        self.attestations.sort_by(|(one, _), (other, _)| one.source.cmp(&other.source));
        let mut intent = self.intent;
        intent.statements.extend(self.attestations.into_iter().map(|(_, envelope)| envelope));
        match field_with_pan(&intent) {
            Some(field) => Err(ClientError::Order { field, want: super::CARD_NUMBER_HINT }),
            None => SignedIntent::sign(intent, profile),
        }
    }
}
