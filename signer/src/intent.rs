//! Verifies a client's signed intent, which is the first step of every request.

mod checks;

pub(crate) use checks::{
    check_admin_times, check_bundle_version, check_current, check_purpose, check_short_validity, expect_action,
};
pub use checks::{check_sign_times, check_window_times};

use std::sync::Arc;
use tally_domain::dsse::Envelope;
use tally_domain::{Digest, Edition, EditionRule, ExactReason, Intent, PayloadKind, Reason, Refusal, dsse};
use tally_policy::Bundle;
use tally_tokenization::plaintext::field_with_pan;

/// An intent from a known client, whose signature has been verified over the received bytes. The policy has not been
/// evaluated yet.
#[derive(Debug, Clone)]
#[must_use]
pub struct VerifiedIntent {
    /// Shared by clones: its content may have megabytes.
    intent: Arc<Intent>,
    envelope: Arc<Envelope>,
    digest: Digest,
    approvals: Vec<Envelope>,
    bundle: Digest,
    edition: Edition,
}

impl VerifiedIntent {
    pub fn intent(&self) -> &Intent {
        &self.intent
    }

    /// The bytes as received.
    pub fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    /// Digest of the signed bytes.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Attaches content that was sent separately from the intent. Without it the payload is empty, and an empty payload
    /// is never signed.
    ///
    /// # Errors
    /// `MALFORMED` unless it has the hash that the client signed, and is of a kind that may be detached.
    pub fn with_content(self, content: Vec<u8>) -> Result<Self, Refusal> {
        Ok(Self { intent: Arc::new(Arc::unwrap_or_clone(self.intent).attach(content)?), ..self })
    }

    /// Adds the approvals that came with the request. They are verified later, by the decision.
    pub fn with_approvals(self, approvals: Vec<Envelope>) -> Self {
        Self { approvals, ..self }
    }

    /// The approvals that came with the request, unverified.
    pub fn approvals(&self) -> &[Envelope] {
        &self.approvals
    }

    /// The bundle that was active when the intent was verified. Its roster lists the client.
    pub fn bundle(&self) -> Digest {
        self.bundle
    }

    /// The edition of the rules for reading the content, as the deciding bundle sets it.
    pub fn edition(&self) -> Edition {
        self.edition
    }

    /// Adopts the edition of the deciding bundle, which may have changed since the intent was verified.
    pub(crate) fn with_bundle_edition(self, bundle: &Bundle) -> Self {
        Self { edition: bundle.edition(), ..self }
    }
}

/// Checks size, client, cluster, tenant and signature, and accepts only the canonical encoding of the intent. Every
/// node keeps and logs the intent's plain text, so an intent with a card number in it is refused before anything is
/// written.
///
/// # Errors
/// `OVERSIZED`, `MALFORMED`, `UNKNOWN_CLIENT`, `INTENT_SIGNATURE`, `ACL`, `CARD_IN_TEXT`.
pub fn verify_intent(bundle: &Bundle, envelope: impl Into<Arc<Envelope>>) -> Result<VerifiedIntent, Refusal> {
    let envelope = envelope.into();
    let client_id = Intent::claimed_client(&envelope)?;
    let client = bundle.roster().client(&client_id).ok_or(Reason::UnknownClient)?;
    let intent = client.verify_intent(&envelope)?;
    check_may_ask(&intent, bundle)?;
    if intent.cluster != bundle.roster().cluster {
        return Err(Refusal::new(Reason::Acl).with("field", "cluster"));
    }
    if intent.tenant != client.tenant {
        return Err(Reason::Acl.into());
    }
    // Nodes that run the first software version cannot read an intent with attestations (`statements`).
    if bundle.edition().lacks(EditionRule::RiskProviders) && !intent.statements.is_empty() {
        return Err(Refusal::malformed("statements").with("detail", "the active policy bundle lists no risk provider"));
    }
    let is_file =
        intent.kind.payload().and_then(PayloadKind::detachable_since) == Some(EditionRule::DetachedFiles.since());
    if intent.detached.is_some() && !is_file && bundle.edition().lacks(EditionRule::DetachedEvmContent) {
        let detail = "under this policy bundle, the transaction and its intent must fit into 64 KiB";
        return Err(Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", "3").with("detail", detail));
    }
    if let Some(field) = field_with_pan(&intent) {
        return Err(Refusal::new(Reason::CardInText).with("field", field));
    }
    let digest = dsse::content_digest(&envelope);
    Ok(VerifiedIntent {
        intent: Arc::new(intent),
        envelope,
        digest,
        approvals: Vec::new(),
        bundle: bundle.digest(),
        edition: bundle.edition(),
    })
}

/// Before edition 4, the cluster may have nodes to which `ask_approval` is an unknown field. All give their reason.
pub(crate) fn check_may_ask(intent: &Intent, bundle: &Bundle) -> Result<(), Refusal> {
    if intent.asks_for_approval() && bundle.edition().lacks(EditionRule::AskingForApproval) {
        let detail = "asking for approval needs a policy bundle of edition 4";
        return Err(Refusal::new(Reason::Malformed).with("detail", detail));
    }
    Ok(())
}
