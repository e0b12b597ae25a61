//! Evaluates an intent under a bundle without side effects, for simulation, explanation and replay. It uses the same
//! decoders and decision logic as admission, but never creates a permit.

pub use crate::key_view::KeyView;

use crate::administration::{AdminRequest, AdminState};
use crate::client_text::{client_text, explain_denial};
use crate::exclusion_key::exclusion_key;
use crate::hsm_key::{RequestedKey, requested_key};
use crate::import::ImportKey;
use crate::intent::check_may_ask;
use crate::operation::Operation as _;
use crate::retirement::RetirementRequest;
use crate::shares::ChangeShares;
use crate::{card_actions, sign_permit, tokens};
use std::collections::BTreeSet;
use tally_chains::Decoded;
use tally_domain::activation::VetoParams;
use tally_domain::approval::ExtendedWindow;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::{FreezeSpec, UnfreezeSpec};
use tally_domain::reservation::Claimant;
use tally_domain::{
    Action, ActionKind, Approval, ApproverName, Charge, Digest, Edition, ExactHsmKeySpec, Intent, KekSpec, KeySpec,
    Reason, Refusal, Scope, UnixMillis,
};
use tally_policy::{
    APPROVALS_MAX, ApprovalTarget, Approvals, Bundle, Decision, DecisionRequest, InvalidApproval, PolicyAction,
    approval_text_with, buckets, charges, check_approval, decide_approved,
};
use tally_ports::store::NamedBucket;
use tally_tokenization::actions::CardAction;
use tally_tokenization::{DomainSpec, TokenCall};

/// The approvals and rejections to decide with.
#[derive(Debug, Clone, Copy)]
pub enum ApprovalInput<'a> {
    /// No approvals or rejections.
    None,
    /// Signed approvals or rejections of the intent with this digest. Those that do not count are reported as invalid.
    Signed(Digest, &'a [Envelope]),
    /// Assumes that these approvers have signed, under any bundle.
    Assumed {
        /// The approvers assumed to approve.
        approved: &'a BTreeSet<ApproverName>,
        /// The approvers assumed to reject.
        rejected: &'a BTreeSet<ApproverName>,
    },
}

/// The result of evaluating an intent under a bundle.
#[derive(Debug, Clone)]
pub struct Evaluation {
    /// The summary that an approver would see.
    pub summary: String,
    pub decision: Decision,
    pub charges: Vec<Charge>,
    /// The claimant under which the intent's limit reservations would be recorded.
    pub claimant: Claimant,
    /// The names of the charged limit buckets.
    pub buckets: Vec<NamedBucket>,
    /// The approvers to ask, sorted by name. Empty if the decision needs no approval.
    pub approvers: Vec<ApproverName>,
    /// The signed approvals and rejections, each with a reason if it is invalid.
    pub verdicts: Vec<(Approval, Option<InvalidApproval>)>,
}

/// Evaluates an intent under a bundle. Returns `None` if the intent does not carry the facts that rules need. That
/// applies to key wrapping and to changes of KEKs and token domains.
///
/// # Errors
/// A [`Refusal`] if the request would fail before any rule is evaluated: an unknown client, a key or domain that its
/// tenant does not have, or content that does not decode.
pub fn evaluate(
    intent: &Intent,
    key: KeyView<'_>,
    approval_input: ApprovalInput<'_>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Option<Evaluation>, Refusal> {
    check_client(intent, bundle)?;
    check_may_ask(intent, bundle)?;
    let tenant_owns_key = key.tenant() == Some(&intent.tenant);
    let evaluate_as =
        |action: PolicyAction<'_>| Ok(Some(evaluate_action(intent, key, approval_input, bundle, now, action)));
    match intent.action_kind() {
        ActionKind::Sign
        | ActionKind::SignBip137
        | ActionKind::SignTrial
        | ActionKind::SignJwt
        | ActionKind::SignTransaction => {
            let decoded = decode_payload(bundle.edition(), intent, key)?;
            crate::ceremony::check_closed(intent, key, bundle)?;
            evaluate_as(PolicyAction::Sign(&decoded.facts))
        }
        ActionKind::CreateKey => evaluate_as(PolicyAction::CreateKey(&KeySpec::from_bytes(&intent.content)?)),
        ActionKind::ImportKey => {
            evaluate_as(ImportKey::read(intent, bundle)?.ok_or_else(|| Refusal::malformed("action"))?.policy_action())
        }
        ActionKind::CreateHsmKey => {
            let malformed = || Refusal::new(Reason::Malformed).with("field", "content");
            let requested =
                RequestedKey::Signing(ExactHsmKeySpec::from_bytes(&intent.content).map_err(|_| malformed())?);
            requested.check_edition(bundle)?;
            evaluate_as(requested.policy_action())
        }
        ActionKind::ImportHsmKey => {
            let requested = requested_key(intent, bundle.roster())?;
            requested.check_edition(bundle)?;
            evaluate_as(requested.policy_action())
        }
        ActionKind::CreateKek => match KekSpec::from_bytes(&intent.content)? {
            KekSpec::Create { home } => evaluate_as(PolicyAction::CreateKek(&home)),
            KekSpec::Change(_) => Err(Refusal::new(Reason::Malformed).with("field", "content")),
        },
        ActionKind::Freeze => {
            let scope = FreezeSpec::from_bytes(&intent.content)?.scope;
            check_scope_tenant(intent, &scope, tenant_owns_key)?;
            evaluate_as(PolicyAction::Freeze(&scope))
        }
        ActionKind::Unfreeze => {
            let UnfreezeSpec { scope, lifts } = UnfreezeSpec::from_bytes(&intent.content)?;
            check_scope_tenant(intent, &scope, tenant_owns_key)?;
            evaluate_as(PolicyAction::Unfreeze(&scope, &lifts))
        }
        ActionKind::RetireKey | ActionKind::DestroyKey => {
            evaluate_as(RetirementRequest::read(intent, key)?.policy_action())
        }
        ActionKind::RefreshKey | ActionKind::RepairKey | ActionKind::ReshareKey => {
            let change = ChangeShares::read(intent, key)?;
            // A request for a past epoch is evaluated too, for `explain` and `replay`.
            if change.is_for_active_epoch() {
                change.check(bundle.roster())?;
            }
            evaluate_as(change.policy_action())
        }
        ActionKind::VetoPolicy => {
            evaluate_as(PolicyAction::VetoPolicy(VetoParams::from_bytes(&intent.content)?.bundle.version))
        }
        ActionKind::CreateDomain => {
            let malformed = || Refusal::new(Reason::Malformed).with("field", "content");
            let spec = DomainSpec::from_bytes(&intent.content).map_err(|_| malformed())?;
            evaluate_as(tokens::creation(&spec))
        }
        ActionKind::Tokenize
        | ActionKind::Reveal
        | ActionKind::SearchToken
        | ActionKind::ShowToken
        | ActionKind::SuspendToken
        | ActionKind::ResumeToken
        | ActionKind::DeleteToken
        | ActionKind::TokenizeMany
        | ActionKind::RevealMany
        | ActionKind::UpdateCard
        | ActionKind::ListTokens
        | ActionKind::Forward
        | ActionKind::Export => {
            if !tenant_owns_key || !key.is_domain() {
                return Err(Reason::DomainNotFound.into());
            }
            if let Some(action) = CardAction::of(intent).transpose()? {
                card_actions::check_defined(&action, intent, bundle, now)?;
                return evaluate_as(card_actions::policy_action(&action));
            }
            let call = TokenCall::from_bytes(&intent.content)?;
            evaluate_as(PolicyAction::Token(tokens::token_facts(&call)))
        }
        ActionKind::GenerateDataKey
        | ActionKind::Wrap
        | ActionKind::Unwrap
        | ActionKind::Rewrap
        | ActionKind::ChangeKek
        | ActionKind::ChangeDomain => Ok(None),
    }
}

/// Evaluates a change of a KEK or a token domain under a bundle of edition 3 or later, in which every node can read
/// its facts.
///
/// # Errors
/// As [`evaluate`].
pub fn evaluate_administration(
    intent: &Intent,
    state: AdminState<'_>,
    approval_input: ApprovalInput<'_>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Evaluation, Refusal> {
    check_client(intent, bundle)?;
    let request = AdminRequest::read(intent, state, bundle.roster())?;
    Ok(evaluate_action(intent, state.key, approval_input, bundle, now, request.policy_action()))
}

fn check_client(intent: &Intent, bundle: &Bundle) -> Result<(), Refusal> {
    let client = bundle.roster().client(&intent.client).ok_or(Reason::UnknownClient)?;
    if client.tenant == intent.tenant { Ok(()) } else { Err(Reason::Acl.into()) }
}

/// Evaluates the action that an intent asks for, with the facts that were read from the intent.
fn evaluate_action(
    intent: &Intent,
    key: KeyView<'_>,
    approval_input: ApprovalInput<'_>,
    bundle: &Bundle,
    now: UnixMillis,
    action: PolicyAction<'_>,
) -> Evaluation {
    let request = DecisionRequest::of(intent, action);
    let approval_text = approval_text_with(bundle, &request, &client_text(bundle.edition(), intent));
    let (approvals, verdicts) = count_verdicts(approval_input, intent, approval_text.digest, bundle, now);
    let decision = explain_denial(decide_approved(bundle, &request, &approvals, now), bundle, intent);
    let eligible = match &decision {
        Decision::NeedsApproval(needs) => bundle.approvers(needs, &intent.client),
        Decision::Permit { .. } | Decision::Deny(_) => Vec::new(),
    };
    let charges = charges(bundle, &request).unwrap_or_default();
    Evaluation {
        summary: approval_text.text,
        decision,
        claimant: claimant(intent, key, bundle, &charges),
        charges,
        buckets: buckets(bundle, &request),
        approvers: eligible.into_iter().map(|(approver, _)| approver).collect(),
        verdicts,
    }
}

/// Refuses to freeze another tenant's key, as if it did not exist.
fn check_scope_tenant(intent: &Intent, scope: &Scope, tenant_owns_key: bool) -> Result<(), Refusal> {
    match scope.key() {
        Some(key) if !tenant_owns_key || *key != intent.key => Err(Reason::KeyNotFound.into()),
        Some(_) | None => Ok(()),
    }
}

/// Returns the approvals that count, and every signed approval or rejection with a reason if it is invalid.
fn count_verdicts(
    approval_input: ApprovalInput<'_>,
    intent: &Intent,
    summary_digest: Digest,
    bundle: &Bundle,
    now: UnixMillis,
) -> (Approvals, Vec<(Approval, Option<InvalidApproval>)>) {
    let (intent_digest, envelopes) = match approval_input {
        ApprovalInput::None => return (Approvals::none(), Vec::new()),
        ApprovalInput::Assumed { approved, rejected } => {
            return (Approvals::assumed(approved.clone(), rejected.clone()), Vec::new());
        }
        ApprovalInput::Signed(digest, envelopes) => (digest, envelopes),
    };
    let Intent { tenant, request_id, client, .. } = intent;
    let window = ExtendedWindow::of(intent);
    let target = ApprovalTarget { tenant, request_id: *request_id, client, intent_digest, summary_digest, window };
    let mut valid = Vec::new();
    let mut verdicts = Vec::new();
    for envelope in envelopes {
        let Ok(approval) = Approval::read_unverified(envelope) else { continue };
        let why_invalid = check_approval(bundle, &target, envelope, now).err();
        if why_invalid.is_none() && valid.len() < APPROVALS_MAX {
            valid.push(envelope.clone());
        }
        verdicts.push((approval, why_invalid));
    }
    (Approvals::collect(bundle, &target, &valid, now), verdicts)
}

/// Returns the claimant under which this bundle would record the intent's limit reservations.
fn claimant(intent: &Intent, key: KeyView<'_>, bundle: &Bundle, charges: &[Charge]) -> Claimant {
    let request = Claimant::of_intent(&intent.tenant, intent.request_id, &intent.digest());
    let signs = intent.action == Action::Sign && !charges.is_empty();
    let Some(Decoded { facts, account_nonce, .. }) =
        signs.then(|| decode_payload(bundle.edition(), intent, key).ok()).flatten()
    else {
        return request;
    };
    let exclusion_key = exclusion_key(bundle, intent, &facts, account_nonce, || sender_public_key(intent, key));
    Claimant { exclusion_key: exclusion_key.unwrap_or(request.exclusion_key), ..request }
}

fn sender_public_key(intent: &Intent, key: KeyView<'_>) -> Option<Vec<u8>> {
    match key {
        KeyView::None => None,
        KeyView::Threshold(record) => sign_permit::sender_public_key(record, intent),
        KeyView::Hsm(record) => record.public_key()?.secp256k1_compressed(),
    }
}

/// Decodes a request to sign against its key.
///
/// # Errors
/// `KEY_NOT_FOUND`, and content decoding errors.
pub fn decode_payload(edition: Edition, intent: &Intent, key: KeyView<'_>) -> Result<Decoded, Refusal> {
    match key {
        KeyView::Threshold(record) if record.tenant == intent.tenant => {
            sign_permit::payload::for_threshold_key(edition, intent, record)
        }
        KeyView::Hsm(record) if record.tenant == intent.tenant => {
            sign_permit::payload::for_hsm_key(edition, intent, record)
        }
        KeyView::None | KeyView::Threshold(_) | KeyView::Hsm(_) => Err(Reason::KeyNotFound.into()),
    }
}
