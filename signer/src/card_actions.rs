//! Admits the requests that update, list, forward and export cards, and builds the write batches that record them.
//!
//! Each of them except a list happens at most once. Its first write batch completes the request, and the store accepts
//! that batch only if the request is open, the domain is not frozen and the deciding bundle is still active.

use crate::approval::unless_rejected;
use crate::boot::BootIdentity;
use crate::freeze::unless_frozen;
use crate::intent::VerifiedIntent;
use crate::kek::request_ref;
use crate::operation::Operation;
use crate::request::{ClearedPermit, Permit, complete};
use crate::reservations::HomeWork;
use crate::tokens::{DomainView, describe};
use crate::veto::while_bundle_active;
use tally_audit::event::{CardActionTaken, CardStep, EventBody, TokensUsed};
use tally_domain::token::{CardToken, DomainState, ExportFacts, ForwardFacts};
use tally_domain::{Digest, EditionRule, ExactReason, Intent, NodeName, ProcessorName, Reason, Refusal, UnixMillis};
use tally_policy::{Bundle, PolicyAction};
use tally_ports::store::{Write, WriteBatch};
use tally_tokenization::actions::{CardAction, ExportCall, ForwardCall, ListCall, UpdateCall};

/// The stored result of an export that has started.
pub const EXPORT_STARTED: &[u8] = b"exported";

impl Operation for UpdateCall {
    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::UpdateCard(&self.token)
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        describe(intent).unwrap_or_default()
    }
}

impl Operation for ListCall {
    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::ListTokens
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        describe(intent).unwrap_or_default()
    }
}

impl Operation for ForwardCall {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Forward(ForwardFacts::new(&self.route, &self.token, self.amount))
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        describe(intent).unwrap_or_default()
    }
}

impl Operation for ExportCall {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Export(ExportFacts::new(&self.recipient, self.rows_max))
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        describe(intent).unwrap_or_default()
    }
}

/// The action and the facts that rules and limits see.
pub(crate) fn policy_action(action: &CardAction) -> PolicyAction<'_> {
    match action {
        CardAction::Update(call) => call.policy_action(),
        CardAction::List(call) => call.policy_action(),
        CardAction::Forward(call) => call.policy_action(),
        CardAction::Export(call) => call.policy_action(),
    }
}

/// Checks that the bundle knows the action, and has its route or recipient for the intent's token domain.
///
/// # Errors
/// `EDITION_TOO_OLD`, `ROUTE_NOT_FOUND`, `ROUTE_VALUE_INVALID`, `RECIPIENT_NOT_FOUND`.
pub(crate) fn check_defined(
    action: &CardAction,
    intent: &Intent,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<(), Refusal> {
    let rule = match action {
        CardAction::Update(_) => EditionRule::CardDetails,
        CardAction::Forward(_) => EditionRule::CardForwards,
        CardAction::Export(_) => EditionRule::CardExports,
        CardAction::List(_) => EditionRule::CardListing,
    };
    if bundle.edition().lacks(rule) {
        return Err(Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", rule.since().to_string()));
    }
    let domain = intent.key.as_str();
    match action {
        CardAction::Update(_) | CardAction::List(_) => Ok(()),
        CardAction::Forward(call) => {
            let route = bundle.route(&call.route).filter(|route| route.domain() == domain);
            let unknown = || Refusal::from(ExactReason::ROUTE_NOT_FOUND).with("route", call.route.as_str());
            route.ok_or_else(unknown)?.check_amount(call.amount).map_err(|bad| invalid_value(bad.field, bad.detail))
        }
        CardAction::Export(call) => match bundle.recipient(&call.recipient) {
            Some(recipient) if recipient.domain == domain && recipient.expires.is_none_or(|end| now < end) => Ok(()),
            _ => Err(Refusal::from(ExactReason::RECIPIENT_NOT_FOUND).with("recipient", call.recipient.as_str())),
        },
    }
}

/// The error for a caller's value that does not fit its route.
pub fn invalid_value(field: String, detail: String) -> Refusal {
    Refusal::from(ExactReason::ROUTE_VALUE_INVALID).with("field", field).with("detail", detail)
}

/// The checks and the decision that the actions share. `select` picks the expected action.
fn admit<A: Operation>(
    verified: VerifiedIntent,
    domain: DomainView<'_>,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
    select: fn(CardAction) -> Option<A>,
) -> Result<Permit<A>, Refusal> {
    let intent = verified.intent();
    let domain_state = domain.check_use::<A>(intent, me, bundle, now)?;
    let action = CardAction::of(intent).ok_or_else(|| Refusal::malformed("action"))??;
    check_defined(&action, intent, bundle, now)?;
    let operation = select(action).ok_or_else(|| Refusal::malformed("action"))?;
    let permit = Permit::decide(verified, operation, me, bundle, now)?;
    if domain_state == DomainState::Suspended { Err(Reason::DomainSuspended.into()) } else { Ok(permit) }
}

/// Decides whether a card is updated. Nothing is charged if the request was `already_completed`.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the domain lives elsewhere, `FROZEN`, `EDITION_TOO_OLD`.
pub fn admit_update(
    verified: VerifiedIntent,
    domain: DomainView<'_>,
    already_completed: bool,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<UpdateCall>, Refusal> {
    let select = |action| if let CardAction::Update(call) = action { Some(call) } else { None };
    Ok(admit(verified, domain, me, bundle, now, select)?.charged_unless(already_completed))
}

/// Decides whether a subject's card tokens are listed.
///
/// # Errors
/// As [`admit_update`].
pub fn admit_list(
    verified: VerifiedIntent,
    domain: DomainView<'_>,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<ListCall>, Refusal> {
    let select = |action| if let CardAction::List(call) = action { Some(call) } else { None };
    admit(verified, domain, me, bundle, now, select)
}

/// Decides whether a card is forwarded. A request that was `already_completed` is refused.
///
/// # Errors
/// As [`admit_update`]; `ROUTE_NOT_FOUND`, `ROUTE_VALUE_INVALID`, `APPROVALS_REQUIRED`, `ALREADY_SIGNED`.
pub fn admit_forward(
    verified: VerifiedIntent,
    domain: DomainView<'_>,
    already_completed: bool,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<ForwardCall>, Refusal> {
    let select = |action| if let CardAction::Forward(call) = action { Some(call) } else { None };
    only_once(admit(verified, domain, me, bundle, now, select)?, already_completed)
}

/// Decides whether a domain's cards are exported. A request that was `already_completed` is refused.
///
/// # Errors
/// As [`admit_update`]; `RECIPIENT_NOT_FOUND`, `APPROVALS_REQUIRED`, `ALREADY_SIGNED`.
pub fn admit_export(
    verified: VerifiedIntent,
    domain: DomainView<'_>,
    already_completed: bool,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<ExportCall>, Refusal> {
    let select = |action| if let CardAction::Export(call) = action { Some(call) } else { None };
    only_once(admit(verified, domain, me, bundle, now, select)?, already_completed)
}

fn only_once<A>(permit: Permit<A>, already_completed: bool) -> Result<Permit<A>, Refusal> {
    if already_completed { Err(Reason::AlreadySigned.into()) } else { Ok(permit) }
}

/// Decides one of the actions at a node that only votes on its limits. `home` is the domain's home node.
///
/// # Errors
/// As the action's `admit_*` function.
pub fn admit_as_voter(
    action: &CardAction,
    verified: VerifiedIntent,
    domain: DomainView<'_>,
    home: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<HomeWork, Refusal> {
    Ok(match action {
        CardAction::Update(_) => admit_update(verified, domain, false, home, bundle, now)?.into_work(),
        CardAction::List(_) => admit_list(verified, domain, home, bundle, now)?.into_work(),
        CardAction::Forward(_) => admit_forward(verified, domain, false, home, bundle, now)?.into_work(),
        CardAction::Export(_) => admit_export(verified, domain, false, home, bundle, now)?.into_work(),
    })
}

fn log_entry(verified: &VerifiedIntent, step: CardStep, boot: &BootIdentity, now: UnixMillis) -> Vec<u8> {
    let action = CardActionTaken { cause: request_ref(verified), domain: verified.intent().key.clone(), step };
    boot.log_entry(now, EventBody::CardAction(action))
}

/// The write batch of an action's first step, which completes the request with `result`.
fn first_batch(
    verified: &VerifiedIntent,
    mut writes: Vec<Write>,
    step: CardStep,
    result: Vec<u8>,
    boot: &BootIdentity,
    now: UnixMillis,
) -> WriteBatch {
    let intent = verified.intent();
    writes.push(complete(intent, result, now));
    let batch = WriteBatch { writes, log_entries: vec![log_entry(verified, step, boot, now)] };
    while_bundle_active(unless_rejected(unless_frozen(batch, &intent.key), intent), verified.bundle())
}

impl ClearedPermit<UpdateCall> {
    /// Returns the write batch that stores and logs the update. `revision` is the card's revision afterwards.
    pub fn batch(
        &self,
        writes: Vec<Write>,
        revision: u32,
        result: Vec<u8>,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> WriteBatch {
        first_batch(self.verified(), writes, CardStep::Updated { revision }, result, boot, now)
    }
}

impl ClearedPermit<ListCall> {
    /// Returns the write batch that logs the card tokens of a page as shown, and completes the request.
    pub fn batch(&self, tokens: Vec<CardToken>, result: Vec<u8>, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let intent = self.intent();
        let event = EventBody::TokensUsed(TokensUsed {
            cause: request_ref(self.verified()),
            action: intent.action,
            domain: intent.key.clone(),
            purpose: String::new(),
            form: String::new(),
            rows: u32::try_from(tokens.len()).unwrap_or(u32::MAX),
            tokens,
            refused_rows: 0,
            created_digest: None,
        });
        let writes = vec![complete(intent, result, now)];
        let batch = WriteBatch { writes, log_entries: vec![boot.log_entry(now, event)] };
        while_bundle_active(unless_frozen(batch, &intent.key), self.verified().bundle())
    }
}

impl ClearedPermit<ForwardCall> {
    /// Returns the write batch that must be durable before the first byte is sent. It completes the request with a
    /// `provisional` result, so that the request can neither be sent again nor be cancelled.
    pub fn sending_batch(
        &self,
        writes: Vec<Write>,
        processor: ProcessorName,
        provisional: Vec<u8>,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> WriteBatch {
        first_batch(self.verified(), writes, CardStep::ForwardSent(processor), provisional, boot, now)
    }

    /// Returns the write batch that replaces the `provisional` result. A freeze or a new bundle does not stop it,
    /// because the processor has the request anyway.
    pub fn outcome_batch(
        &self,
        step: CardStep,
        provisional: Vec<u8>,
        result: Vec<u8>,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> WriteBatch {
        let tenant = self.intent().tenant.clone();
        let request = self.intent().request_id;
        WriteBatch {
            writes: vec![Write::Finalize { tenant, request, provisional, result, at: now }],
            log_entries: vec![log_entry(self.verified(), step, boot, now)],
        }
    }
}

impl ClearedPermit<ExportCall> {
    /// Returns the write batch that must be durable before the first byte is sent. It completes the request with
    /// [`EXPORT_STARTED`].
    pub fn open_batch(&self, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let step = CardStep::ExportStarted(self.operation().recipient.clone());
        first_batch(self.verified(), Vec::new(), step, EXPORT_STARTED.to_vec(), boot, now)
    }

    /// Returns the write batch that must be durable before the last bytes are sent. The store rejects it if the domain
    /// is frozen, or if another bundle is active.
    pub fn end_batch(&self, rows: u32, sha256: Digest, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let entry = log_entry(self.verified(), CardStep::ExportFinished { rows, sha256 }, boot, now);
        let batch = WriteBatch { writes: Vec::new(), log_entries: vec![entry] };
        while_bundle_active(unless_frozen(batch, &self.intent().key), self.verified().bundle())
    }
}
