//! Request admission, which every node performs independently. It checks the signature, validity period and key,
//! decodes the content, computes the digest and evaluates the policy. The cheapest checks come first.
//!
//! Nothing that the leader or another node says is an input here, except the client's signed bytes.

mod checks;
mod create;
pub(crate) mod payload;

pub use checks::check_sign_times;
pub(crate) use checks::{check_bundle_version, check_short_validity, check_times, expect_action};
pub use create::admit_create;

use crate::approval::{ApprovalQuery, PermittedBy};
use crate::freeze::Freezes;
use crate::reservations;
use std::sync::Arc;
use tally_audit::event::Verdict;
use tally_chains::{Decoded, Jobs};
use tally_domain::dsse::{self, Envelope};
use tally_domain::facts::Facts;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::reason::Cause;
use tally_domain::reservation::Claimant;
use tally_domain::{Action, Charge, Digest, Edition, Intent, Reason, Refusal, UnixMillis};
use tally_mpc::derive;
use tally_policy::{ApprovalRequirement, Bundle, Decision, NEAR_MISSES_MAX};
use tally_tokenization::plaintext::field_with_pan;

/// An intent from a known client, whose signature has been verified over the received bytes. The policy has not been
/// evaluated yet.
#[derive(Debug, Clone)]
#[must_use]
pub struct VerifiedIntent {
    /// Shared by clones: its content may have megabytes.
    intent: Arc<Intent>,
    envelope: Envelope,
    digest: Digest,
    approvals: Vec<Envelope>,
    bundle: Digest,
    edition: Edition,
}

impl VerifiedIntent {
    /// The client's intent.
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
    /// `MALFORMED` unless it has the hash that the client signed.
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
    pub(crate) fn with_edition_of(self, bundle: &Bundle) -> Self {
        Self { edition: bundle.edition(), ..self }
    }
}

/// Checks size, client, cluster, tenant and signature, and reads the intent strictly. Every node keeps and logs the
/// intent's plain text, so an intent with a card number in it is refused before anything is written.
///
/// # Errors
/// `OVERSIZED`, `MALFORMED`, `UNKNOWN_CLIENT`, `INTENT_SIGNATURE`, `ACL`, `CARD_IN_TEXT`.
pub fn verify_intent(bundle: &Bundle, envelope: Envelope) -> Result<VerifiedIntent, Refusal> {
    let client_id = Intent::claimed_client(&envelope)?;
    let client = bundle.roster().client(&client_id).ok_or(Reason::UnknownClient)?;
    let intent = client.verify_intent(&envelope)?;
    if intent.cluster != bundle.roster().cluster {
        return Err(Refusal::new(Reason::Acl).with("field", "cluster"));
    }
    if intent.tenant != client.tenant {
        return Err(Reason::Acl.into());
    }
    // Nodes of the first release cannot read such an intent.
    if bundle.edition() < Edition::Two && !intent.statements.is_empty() {
        return Err(Refusal::malformed("statements").with("detail", "the active policy bundle lists no risk provider"));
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
    /// The same request under another epoch of its key.
    pub(crate) fn in_epoch(&self, record: &KeyRecord) -> Self {
        Self { record: record.clone(), ..self.clone() }
    }

    /// The request.
    pub fn verified(&self) -> &VerifiedIntent {
        &self.verified
    }

    /// The intent.
    pub fn intent(&self) -> &Intent {
        &self.verified.intent
    }

    /// The key.
    pub fn record(&self) -> &KeyRecord {
        &self.record
    }

    /// The facts that this node decoded.
    pub fn facts(&self) -> &Facts {
        &self.facts
    }

    /// The signatures to make.
    pub fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    /// One digest that stands for what is to be signed, for votes and session ids.
    pub fn digest_to_sign(&self) -> Digest {
        self.jobs.digest()
    }

    /// Id of the effect that this request can cause only once, if there is one.
    fn derive_exclusion_key(&self, bundle: &Bundle) -> Option<Digest> {
        let sender = || sender(&self.record, self.intent());
        reservations::exclusion_key(bundle, self.intent(), &self.facts, self.account_nonce, sender)
    }
}

/// The public key that a request is signed with.
pub(crate) fn sender(record: &KeyRecord, intent: &Intent) -> Option<Vec<u8>> {
    derive(record.scheme, &record.public_key, &record.chain_code, &intent.path).ok().map(|key| key.public_key)
}

/// Decodes a request to sign against its key: state, purpose, path, content.
///
/// # Errors
/// `KEY_NOT_FOUND`, `KEY_NOT_ACTIVE`, `KEY_PURPOSE`, `KEY_SCHEME`, `PARAMETER_RANGE`, `TX_UNPARSEABLE`, `TX_TYPE`,
/// `TYPED_DATA_INVALID`, `CHAIN_MISMATCH`, `MALFORMED`.
pub fn subject(verified: VerifiedIntent, key: Option<(&KeyRecord, KeyState)>) -> Result<SignRequest, Refusal> {
    let intent = &verified.intent;
    expect_action(intent, Action::Sign)?;
    let (record, state) = owned_key(intent, key)?;
    if state != KeyState::Active {
        return Err(Reason::KeyNotActive.into());
    }
    let Decoded { facts, jobs, account_nonce } = payload::for_threshold_key(verified.edition, intent, record)?;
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

/// This node's permission for a signature, with the rule and the bundle that gave it. Only [`admit_sign`] mints it.
#[derive(Debug, Clone)]
#[must_use]
pub struct Permit {
    subject: SignRequest,
    rule: String,
    approvals: Vec<Envelope>,
    bundle: Digest,
    charges: Vec<Charge>,
}

impl Permit {
    /// The permitted request.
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

    /// The owner of this request's limit reservations.
    pub fn claimant(&self) -> Claimant {
        let VerifiedIntent { intent, digest, .. } = &self.subject.verified;
        let request = Claimant::of_intent(&intent.tenant, intent.request_id, digest);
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
    expect_action(&verified.intent, Action::Sign)?;
    // Before the checks below, so that another tenant's key gets the same refusal as a key that does not exist.
    owned_key(&verified.intent, key)?;
    check_sign_times(&verified.intent, now)?;
    check_bundle_version(&verified.intent, bundle)?;
    let subject = subject(verified.with_edition_of(bundle), key)?;
    freezes.check(&subject.intent().key)?;
    let PermittedBy { rule, approvals } = ApprovalQuery::new(&subject.verified, &subject.facts).decide(bundle, now)?;
    let charges = charges(&subject)?;
    let exclusion_key = if charges.is_empty() { None } else { subject.derive_exclusion_key(bundle) };
    let subject = SignRequest { exclusion_key, ..subject };
    Ok(Permit { subject, rule, approvals, bundle: bundle.digest(), charges })
}

/// A decision as the audit log records it.
pub fn verdict(outcome: Result<&str, &Refusal>) -> Verdict {
    match outcome {
        Ok(rule) => Verdict::Permitted { rule: rule.into() },
        Err(refusal) => {
            let fact = |name: &str| refusal.metadata.get(name).cloned().unwrap_or_default();
            Verdict::Refused {
                reason: refusal.reason.as_str().into(),
                rule: fact("rule"),
                condition: fact("condition"),
            }
        }
    }
}

/// Lists the missing approvals: for each need, those of the path that lacks fewest.
fn approvals_required(needs: &[ApprovalRequirement]) -> Refusal {
    let paths = needs.iter().filter_map(|need| need.paths.first()).take(NEAR_MISSES_MAX);
    paths.enumerate().fold(Refusal::new(Reason::ApprovalsRequired), |refusal, (i, path)| {
        let missing: Vec<_> = path.missing.iter().map(|q| format!("{} of {}", q.needed, q.group)).collect();
        let refusal = if i == 0 { refusal.with("rule", &path.rule) } else { refusal };
        refusal.with(&format!("missing_{}", i + 1), format!("{}: {}", path.rule, missing.join(", ")))
    })
}

/// Detail of a denial when no rule comes close to permitting the action.
pub const NO_RULE: &str = "no rule permits this action on this key";

pub(crate) fn permitting_rule(decision: Decision) -> Result<String, Refusal> {
    match decision {
        Decision::Permit { rule } => Ok(rule),
        Decision::Deny(denied) => {
            let is_beyond_rules = denied.is_builtin_check();
            let mut refusal = Refusal::new(denied.reason);
            if let Some(missing) = &denied.attestation {
                refusal = refusal.with("rule", &missing.rule).with("condition", missing.to_string());
                refusal = refusal.with("source", missing.provider.as_str());
            } else if let Some(first) = denied.forbidden_by.first() {
                refusal = refusal.with("rule", first).with("condition", "this rule forbids it");
            } else if let Some(miss) = denied.near_misses.first() {
                refusal = refusal.with("rule", &miss.rule).with("condition", &miss.condition);
            } else if denied.errors.is_empty() && denied.reason == Reason::PolicyDenied {
                refusal = refusal.with("detail", NO_RULE);
                if let Some(action) = denied.action {
                    refusal = refusal.with("action", action);
                }
            }
            for (i, miss) in denied.near_misses.iter().enumerate().skip(1) {
                refusal = refusal.with(&format!("near_miss_{i}"), format!("{}: {}", miss.rule, miss.condition));
            }
            if let Some(why) = denied.why_opaque {
                refusal = refusal.with("opaque", why);
            }
            if let Some(why) = denied.why_not_text {
                refusal = refusal.with("detail", why);
            }
            if let Some(approver) = denied.rejected_by.first() {
                refusal = refusal.with("rejected_by", approver.as_str());
            }
            if let Some(id) = denied.limit {
                refusal = refusal.with_cause(Cause::Limit { id, available_in_s: None });
            }
            if let Some(payment) = &denied.payment {
                refusal = refusal.with("payment", payment);
            }
            if let Some(error) = denied.errors.first() {
                refusal = refusal.with(if is_beyond_rules { "detail" } else { "rule_error" }, error);
            }
            Err(refusal)
        }
        Decision::NeedsApproval(needs) => Err(approvals_required(&needs)),
    }
}
