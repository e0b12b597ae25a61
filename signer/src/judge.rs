//! Evaluates an intent under a bundle without side effects, for simulation, explanation and replay. It uses the same
//! decoders and decision logic as admission, but never creates a permit.

use crate::claims::once;
use crate::key_end::EndKey;
use crate::request::Ask as _;
use crate::shares::ChangeShares;
use crate::words::{explained, words};
use crate::{admit, tokens};
use std::collections::BTreeSet;
use tally_chains::Decoded;
use tally_domain::activation::VetoSpec;
use tally_domain::claim::Claimant;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::{FreezeSpec, UnfreezeSpec};
use tally_domain::key::KeyRecord;
use tally_domain::ports::store::NamedLine;
use tally_domain::{
    Action, Approval, Charge, Digest, Edition, HsmKeyRecord, HsmKeySpec, Intent, KekSpec, KeySpec, Material,
    PersonName, Reason, Refusal, Scope, Tenant, UnixMillis,
};
use tally_policy::{
    APPROVALS_MAX, ApprovalSubject, Approvals, Bundle, Decision, DecisionRequest, PolicyAction, VoidApproval, charges,
    check_approval, decide_approved, lines, shown_with,
};
use tally_tokenization::{DomainSpec, TokenCall};

/// The key that an intent names, as far as it is known.
#[derive(Debug, Clone, Copy)]
pub enum KeyView<'a> {
    /// The key is unknown.
    None,
    /// A threshold key.
    Threshold(&'a KeyRecord),
    /// A key in an HSM.
    Hsm(&'a HsmKeyRecord),
}

impl<'a> KeyView<'a> {
    /// The tenant that owns the key.
    pub fn tenant(self) -> Option<&'a Tenant> {
        match self {
            Self::None => None,
            Self::Threshold(record) => Some(&record.tenant),
            Self::Hsm(record) => Some(&record.tenant),
        }
    }

    fn is_domain(self) -> bool {
        matches!(self, Self::Hsm(record) if matches!(record.material, Material::Tokens { .. }))
    }
}

/// The approvals and rejections to decide with.
#[derive(Debug, Clone, Copy)]
pub enum ApprovalInput<'a> {
    /// No approvals or rejections.
    Silent,
    /// Signed approvals or rejections of the intent with this digest. Those that do not count are reported as void.
    Signed(Digest, &'a [Envelope]),
    /// Assumes that these approvers have signed, under any bundle.
    Supposed {
        /// The approvers assumed to approve.
        approved: &'a BTreeSet<PersonName>,
        /// The approvers assumed to reject.
        rejected: &'a BTreeSet<PersonName>,
    },
}

/// The result of evaluating an intent under a bundle.
#[derive(Debug, Clone)]
pub struct Judged {
    /// The summary that an approver would see.
    pub summary: String,
    /// The decision.
    pub decision: Decision,
    /// The charges on limits.
    pub charges: Vec<Charge>,
    /// The owner that the intent's limit reservations would have.
    pub claimant: Claimant,
    /// The names of the charged limit buckets.
    pub lines: Vec<NamedLine>,
    /// The approvers to ask, sorted by name. Empty if the decision needs no approval.
    pub approvers: Vec<PersonName>,
    /// The signed approvals and rejections, each with a reason if it is void.
    pub statements: Vec<(Approval, Option<VoidApproval>)>,
}

/// Evaluates an intent under a bundle. Returns `None` if the intent does not carry the facts that rules need. That
/// applies to key wrapping and to changes of KEKs and token domains.
///
/// # Errors
/// A [`Refusal`] if the request would fail before any rule is evaluated: an unknown client, a key or domain that its
/// tenant does not have, or content that does not decode.
pub fn judge(
    intent: &Intent,
    key: KeyView<'_>,
    people: ApprovalInput<'_>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Option<Judged>, Refusal> {
    let client = bundle.roster().client(&intent.client).ok_or(Reason::UnknownClient)?;
    if client.tenant != intent.tenant {
        return Err(Reason::Acl.into());
    }
    let owns = key.tenant() == Some(&intent.tenant);
    let ask = |action| Ok(Some(judge_action(intent, key, people, bundle, now, action)));
    match intent.action {
        Action::Sign => ask(PolicyAction::Sign(&decoded(bundle.edition(), intent, key)?.facts)),
        Action::CreateKey => ask(PolicyAction::CreateKey(&KeySpec::from_bytes(&intent.content)?)),
        Action::CreateHsmKey => {
            let bad = || Refusal::new(Reason::Malformed).with("field", "content");
            ask(PolicyAction::CreateHsmKey(&HsmKeySpec::from_bytes(&intent.content).map_err(|_| bad())?))
        }
        Action::CreateKek => match KekSpec::from_bytes(&intent.content)? {
            KekSpec::Create { .. } => ask(PolicyAction::CreateKek),
            KekSpec::Change(_) => Err(Refusal::new(Reason::Malformed).with("field", "content")),
        },
        Action::Freeze => {
            let scope = FreezeSpec::from_bytes(&intent.content)?.scope;
            own_scope(intent, &scope, owns)?;
            ask(PolicyAction::Freeze(&scope))
        }
        Action::Unfreeze => {
            let scope = UnfreezeSpec::from_bytes(&intent.content)?.scope;
            own_scope(intent, &scope, owns)?;
            ask(PolicyAction::Unfreeze(&scope))
        }
        Action::RetireKey | Action::DestroyKey => ask(EndKey::read(intent, key)?.policy_action()),
        Action::RefreshKey | Action::RepairKey | Action::ReshareKey => {
            let change = ChangeShares::read(intent, key)?;
            // A request for a past epoch is evaluated too, for `explain` and `replay`.
            if change.is_for_active_epoch() {
                change.check(bundle.roster())?;
            }
            ask(change.policy_action())
        }
        Action::VetoPolicy => ask(PolicyAction::VetoPolicy(VetoSpec::from_bytes(&intent.content)?.bundle.version)),
        Action::CreateDomain => {
            let bad = || Refusal::new(Reason::Malformed).with("field", "content");
            let spec = DomainSpec::from_bytes(&intent.content).map_err(|_| bad())?;
            ask(PolicyAction::ManageDomain(tokens::domain_facts(&spec, "create", "")))
        }
        Action::Tokenize
        | Action::Reveal
        | Action::SearchToken
        | Action::ShowToken
        | Action::SuspendToken
        | Action::ResumeToken
        | Action::DeleteToken
        | Action::TokenizeMany
        | Action::RevealMany => {
            if !owns || !key.is_domain() {
                return Err(Reason::DomainNotFound.into());
            }
            let call = TokenCall::from_bytes(&intent.content)?;
            ask(PolicyAction::Token(tokens::token_facts(&call)))
        }
        Action::GenerateDataKey
        | Action::Wrap
        | Action::Unwrap
        | Action::Rewrap
        | Action::ChangeKek
        | Action::ChangeDomain => Ok(None),
    }
}

/// Evaluates the action that an intent asks for, with the facts that were read from the intent.
fn judge_action(
    intent: &Intent,
    key: KeyView<'_>,
    people: ApprovalInput<'_>,
    bundle: &Bundle,
    now: UnixMillis,
    action: PolicyAction<'_>,
) -> Judged {
    let request = DecisionRequest::of(intent, action);
    let shown = shown_with(bundle, &request, &words(bundle.edition(), intent));
    let (approvals, statements) = count_statements(people, intent, shown.digest, bundle, now);
    let decision = explained(decide_approved(bundle, &request, &approvals, now), bundle, intent);
    let asked = match &decision {
        Decision::NeedsApproval(needs) => bundle.approvers(needs, &intent.client),
        Decision::Permit { .. } | Decision::Deny(_) => Vec::new(),
    };
    let charges = charges(bundle, &request).unwrap_or_default();
    Judged {
        summary: shown.text,
        decision,
        claimant: claimant(intent, key, bundle, &charges),
        charges,
        lines: lines(bundle, &request),
        approvers: asked.into_iter().map(|(person, _)| person).collect(),
        statements,
    }
}

/// Refuses to freeze another tenant's key, as if it did not exist.
fn own_scope(intent: &Intent, scope: &Scope, owns: bool) -> Result<(), Refusal> {
    match scope.key() {
        Some(key) if !owns || *key != intent.key => Err(Reason::KeyNotFound.into()),
        Some(_) | None => Ok(()),
    }
}

/// Returns the approvals that count, and every signed approval or rejection with a reason if it is void.
fn count_statements(
    people: ApprovalInput<'_>,
    intent: &Intent,
    summary_digest: Digest,
    bundle: &Bundle,
    now: UnixMillis,
) -> (Approvals, Vec<(Approval, Option<VoidApproval>)>) {
    let (intent_digest, envelopes) = match people {
        ApprovalInput::Silent => return (Approvals::none(), Vec::new()),
        ApprovalInput::Supposed { approved, rejected } => {
            return (Approvals::supposed(approved.clone(), rejected.clone()), Vec::new());
        }
        ApprovalInput::Signed(digest, envelopes) => (digest, envelopes),
    };
    let Intent { tenant, request_id, client, .. } = intent;
    let subject = ApprovalSubject { tenant, request_id: *request_id, client, intent_digest, summary_digest };
    let (mut counting, mut statements) = (Vec::new(), Vec::new());
    for envelope in envelopes {
        let Ok(approval) = Approval::read_checked(envelope) else { continue };
        let void = check_approval(bundle, &subject, envelope, now).err();
        if void.is_none() && counting.len() < APPROVALS_MAX {
            counting.push(envelope.clone());
        }
        statements.push((approval, void));
    }
    (Approvals::collect(bundle, &subject, &counting, now), statements)
}

/// Returns the owner that a signed intent's limit reservations would have under this bundle.
fn claimant(intent: &Intent, key: KeyView<'_>, bundle: &Bundle, charges: &[Charge]) -> Claimant {
    let request = Claimant::of_intent(&intent.tenant, intent.request_id, &intent.digest());
    let signs = intent.action == Action::Sign && !charges.is_empty();
    let Some(Decoded { facts, account_nonce, .. }) =
        signs.then(|| decoded(bundle.edition(), intent, key).ok()).flatten()
    else {
        return request;
    };
    let once = once(bundle, intent, &facts, account_nonce, || sender(intent, key));
    Claimant { once: once.unwrap_or(request.once), ..request }
}

fn sender(intent: &Intent, key: KeyView<'_>) -> Option<Vec<u8>> {
    match key {
        KeyView::None => None,
        KeyView::Threshold(record) => admit::sender(record, intent),
        KeyView::Hsm(record) => record.public_key()?.secp256k1_compressed(),
    }
}

/// Decodes a request to sign against its key.
///
/// # Errors
/// `KEY_NOT_FOUND`, and content decoding errors.
pub fn decoded(edition: Edition, intent: &Intent, key: KeyView<'_>) -> Result<Decoded, Refusal> {
    match key {
        KeyView::Threshold(record) if record.tenant == intent.tenant => {
            admit::payload::for_threshold_key(edition, intent, record)
        }
        KeyView::Hsm(record) if record.tenant == intent.tenant => admit::payload::for_hsm_key(edition, intent, record),
        KeyView::None | KeyView::Threshold(_) | KeyView::Hsm(_) => Err(Reason::KeyNotFound.into()),
    }
}
