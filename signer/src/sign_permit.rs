//! Decodes a request to sign with a threshold key, and evaluates the policy for it.

pub(crate) mod payload;

use crate::approval::{ApprovalQuery, PermittedBy};
use crate::ceremony;
use crate::exclusion_key::exclusion_key;
use crate::freeze_ledger::Freezes;
use crate::intent::{VerifiedIntent, check_bundle_version, check_window_times, expect_action};
use crate::key_view::KeyView;
use std::sync::Arc;
use tally_chains::{Decoded, Jobs};
use tally_domain::dsse::Envelope;
use tally_domain::facts::Facts;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::reservation::Claimant;
use tally_domain::{Action, BucketId, Charge, Digest, Edition, Intent, Reason, Refusal, UnixMillis};
use tally_mpc::derive;
use tally_policy::{Bundle, DecisionRequest, PolicyAction};

/// A signing request as this node decodes it: the key, the facts and the data to sign. The policy has not been
/// evaluated yet.
#[derive(Debug, Clone)]
#[must_use]
pub struct SignRequest {
    verified: VerifiedIntent,
    record: KeyRecord,
    facts: Facts,
    jobs: Jobs,
    account_nonce: Option<u64>,
    /// Id of the charged effect, if it can happen only once, whichever request asks for it.
    exclusion_key: Option<Digest>,
}

impl SignRequest {
    /// The facts that another edition's decoders find in the content.
    ///
    /// # Errors
    /// As [`decode_sign_request`].
    pub fn facts_under(&self, edition: Edition) -> Result<Facts, Refusal> {
        payload::for_threshold_key(edition, self.verified.intent(), &self.record).map(|decoded| decoded.facts)
    }

    /// The same request under another epoch of its key.
    pub(crate) fn in_epoch(&self, record: &KeyRecord) -> Self {
        Self { record: record.clone(), ..self.clone() }
    }

    pub fn verified(&self) -> &VerifiedIntent {
        &self.verified
    }

    pub fn intent(&self) -> &Intent {
        self.verified.intent()
    }

    pub fn record(&self) -> &KeyRecord {
        &self.record
    }

    /// The facts that this node decoded.
    pub fn facts(&self) -> &Facts {
        &self.facts
    }

    pub fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    /// One digest that stands for what is to be signed, for votes and session ids.
    pub fn digest_to_sign(&self) -> Digest {
        self.jobs.digest()
    }

    /// The ID of the effect that this request can cause only once, if any, such as using an EVM account's nonce.
    fn derive_exclusion_key(&self, bundle: &Bundle) -> Option<Digest> {
        let sender_public_key = || sender_public_key(&self.record, self.intent());
        exclusion_key(bundle, self.intent(), &self.facts, self.account_nonce, sender_public_key)
    }
}

/// The public key that a request is signed with.
pub(crate) fn sender_public_key(record: &KeyRecord, intent: &Intent) -> Option<Vec<u8>> {
    derive(record.scheme, &record.public_key, &record.chain_code, &intent.path).ok().map(|key| key.public_key)
}

/// Decodes a request to sign against its key: state, purpose, path, content.
///
/// # Errors
/// `KEY_NOT_FOUND`, `KEY_NOT_ACTIVE`, `KEY_PURPOSE`, `KEY_SCHEME`, `PARAMETER_RANGE`, `TX_UNPARSEABLE`, `TX_TYPE`,
/// `TYPED_DATA_INVALID`, `CHAIN_MISMATCH`, `MALFORMED`.
pub fn decode_sign_request(
    verified: VerifiedIntent,
    key: Option<(&KeyRecord, KeyState)>,
) -> Result<SignRequest, Refusal> {
    let intent = verified.intent();
    expect_action(intent, Action::Sign)?;
    let (record, state) = owned_key(intent, key)?;
    if state != KeyState::Active {
        return Err(Reason::KeyNotActive.into());
    }
    let Decoded { facts, jobs, account_nonce } = payload::for_threshold_key(verified.edition(), intent, record)?;
    Ok(SignRequest { record: record.clone(), facts, jobs, account_nonce, exclusion_key: None, verified })
}

/// The key, if the intent names it and the intent's tenant owns it. Another tenant's key is refused as if it did not
/// exist.
fn owned_key<'a>(
    intent: &Intent,
    key: Option<(&'a KeyRecord, KeyState)>,
) -> Result<(&'a KeyRecord, KeyState), Refusal> {
    let owned_key = key.filter(|(record, _)| record.tenant == intent.tenant && record.name == intent.key);
    owned_key.ok_or_else(|| Reason::KeyNotFound.into())
}

/// This node's permission for a signature, with the rule and the bundle that gave it. Only [`admit_sign`] creates it.
#[derive(Debug, Clone)]
#[must_use]
pub struct Permit {
    subject: Arc<SignRequest>,
    rule: String,
    approvals: Vec<Envelope>,
    bundle: Digest,
    charges: Vec<Charge>,
}

impl Permit {
    /// The decoded signing request that was permitted.
    pub fn subject(&self) -> &SignRequest {
        &self.subject
    }

    /// The rule that decided.
    pub fn rule(&self) -> &str {
        &self.rule
    }

    /// The approvals that the rule required, sorted by approver. Empty if it requires none.
    pub fn approvals(&self) -> &[Envelope] {
        &self.approvals
    }

    /// The bundle that decided.
    pub fn bundle(&self) -> Digest {
        self.bundle
    }

    /// The charge on each matching limit. If there are any, votes and quorum certificates must reserve them.
    pub fn charges(&self) -> &[Charge] {
        &self.charges
    }

    /// Id of the charged effect, if it can happen only once, whichever request asks for it.
    pub fn exclusion_key(&self) -> Option<Digest> {
        self.subject.exclusion_key
    }

    /// Says which of several payments count against a bucket of a limit per payee.
    pub(crate) fn payments_in_bucket(&self, bundle: &Bundle, bucket: BucketId) -> Option<String> {
        let request = DecisionRequest::of(self.subject.intent(), PolicyAction::Sign(&self.subject.facts));
        tally_policy::payments_in_bucket(bundle, &request, bucket).map(String::from)
    }

    /// The claimant under which this request's limit reservations are recorded.
    pub fn claimant(&self) -> Claimant {
        let intent = self.subject.intent();
        let request = Claimant::of_intent(&intent.tenant, intent.request_id, &self.subject.verified.digest());
        Claimant { exclusion_key: self.exclusion_key().unwrap_or(request.exclusion_key), ..request }
    }
}

/// Decides whether this node takes part in signing; `charges` computes the charges on limits.
///
/// # Errors
/// A [`Refusal`]; `POLICY_DENIED` and `TX_OPAQUE` carry the rule and condition in their metadata, `APPROVALS_REQUIRED`
/// the missing approvals. Refusals of `charges` are passed on.
pub fn admit_sign(
    verified: VerifiedIntent,
    key: Option<(&KeyRecord, KeyState)>,
    freezes: &Freezes,
    bundle: &Bundle,
    now: UnixMillis,
    charges: impl FnOnce(&SignRequest) -> Result<Vec<Charge>, Refusal>,
) -> Result<Permit, Refusal> {
    expect_action(verified.intent(), Action::Sign)?;
    // Before the checks below, so that another tenant's key gets the same refusal as a key that does not exist.
    owned_key(verified.intent(), key)?;
    check_window_times(verified.intent(), bundle, now)?;
    check_bundle_version(verified.intent(), bundle)?;

    let sign_request = decode_sign_request(verified.with_bundle_edition(bundle), key)?;
    freezes.check(&sign_request.intent().key)?;
    ceremony::check_closed(sign_request.intent(), KeyView::Threshold(&sign_request.record), bundle)?;

    let PermittedBy { rule, approvals } =
        ApprovalQuery::new(&sign_request.verified, &sign_request.facts).decide(bundle, now)?;

    // The charges do not depend on the rule, so no rule can exempt a request from a limit (invariant 20).
    let charges = charges(&sign_request)?;
    let exclusion_key = if charges.is_empty() { None } else { sign_request.derive_exclusion_key(bundle) };
    let sign_request = SignRequest { exclusion_key, ..sign_request };
    Ok(Permit { subject: Arc::new(sign_request), rule, approvals, bundle: bundle.digest(), charges })
}
