//! The fields common to all events of a request: the client, the action and the payments. They are read from the
//! intent, which may have been logged a week earlier.
//!
//! A movement is one payment of a request: an amount of an asset to one payee.

use super::details::RequestDetails;
use crate::event::{Audience, EventDraft, members};
use crate::kind::Kind;
use crate::reader::{Log, parse_entry};
use serde_json::{Map, Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use tally_audit::event::{EventBody, IntentSender};
use tally_domain::dsse::Envelope;
use tally_domain::facts::Facts;
use tally_domain::intent::{Effect, PAYLOAD_TYPE};
use tally_domain::{Action, ContentKind, Digest, ExactReason, Intent, Refusal, RequestId, Tenant, UnixMillis};
use tally_policy::{Bundle, Payout, payouts, side_effects, summary};
use tally_tokenization::actions::CardAction;
use tally_tokenization::scrub::scrub;

/// Maximum number of movements in an event, which then takes about 40 KiB. CloudEvents requires intermediaries to
/// forward events of up to 64 KiB.
const MOVEMENTS_MAX: usize = 100;

/// Maximum number of requests that a reader caches. A request's log entries are usually close together.
const CACHE_MAX: usize = 256;

/// `BATCH_ENTRIES` is the number of a write batch's log entries to search for the intent and its decision.
/// `INTENT_BEFORE` is the number of entries by which an intent precedes its `ApprovalPending` entry.
const BATCH_ENTRIES: u32 = 4;
const INTENT_BEFORE: u64 = 2;

/// The audit log entry that an event reports.
#[derive(Clone, Copy)]
pub(super) struct EntryPosition {
    pub(super) index: u64,
    pub(super) time: UnixMillis,
}

/// A request as audit log entries identify it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Request {
    tenant: Tenant,
    id: RequestId,
    intent: Digest,
}

impl Request {
    pub(super) fn new(tenant: &Tenant, id: RequestId, intent: Digest) -> Self {
        Self { tenant: tenant.clone(), id, intent }
    }
}

/// The common event data of one request.
pub(super) struct RequestContext {
    request: Request,
    /// Index of the first log entry that holds the intent.
    intent_entry: Option<u64>,
    /// Whether the request wraps or unwraps with a KEK, or uses card tokens other than in a forward or an export.
    pub(super) is_high_volume: bool,
    data: Arc<Map<String, Value>>,
}

/// A cache of recently reported requests.
#[derive(Default)]
pub(crate) struct ContextCache(HashMap<Request, Arc<RequestContext>>);

struct LoggedIntent {
    index: u64,
    time: UnixMillis,
    intent: Intent,
    envelope: Envelope,
    from: IntentSender,
    /// The bundle of the decision that follows it, if one does.
    bundle: Option<Digest>,
}

impl LoggedIntent {
    /// Only the signature identifies a user, because a client can put any key ID beside its own.
    fn person(&self, bundle: &Bundle) -> Option<String> {
        let mut passkeys = bundle.console()?.passkeys.iter();
        let signer = passkeys.find(|one| one.passkey.verify_sole(&self.envelope, PAYLOAD_TYPE).is_some())?;
        Some(signer.user.to_string())
    }
}

impl ContextCache {
    pub(super) fn context(
        &mut self,
        log: &mut impl Log,
        position: EntryPosition,
        request: &Request,
    ) -> Result<Arc<RequestContext>, Refusal> {
        if let Some(cached) = self.0.get(request) {
            return Ok(cached.clone());
        }
        let origin = log.origin(&request.tenant, request.id)?.filter(|origin| origin.intent_digest == request.intent);
        // A request from before store schema 23 has no recorded first log entry. Its intent can be found only next to a
        // decision.
        let first_entry =
            origin.as_ref().and_then(|origin| origin.first_entry).filter(|first| *first <= position.index);
        let received =
            find_intent(log, first_entry.unwrap_or(position.index.saturating_sub(INTENT_BEFORE)), request.intent);
        let received = unless_archive_is_down(received, log, position)?;
        let mut is_complete = received.is_some();
        let received = received.flatten().filter(|received| received.index <= position.index);
        let mut data = members(json!({
            "tenant": request.tenant, "request": request.id.to_string(), "intent": request.intent.to_string(),
        }));
        let intent_fields =
            received.as_ref().map(|LoggedIntent { intent, .. }| (&intent.client, intent.action, &intent.key));
        let request_fields =
            intent_fields.or(origin.as_ref().map(|origin| (&origin.client, origin.action, &origin.key)));
        if let Some((client, action, key)) = request_fields {
            data.extend(members(json!({ "client": client, "action": action.as_str(), "key": key })));
        }
        if let Some(received) = &received {
            let origin = if matches!(received.from, IntentSender::Client(_)) { "client" } else { "peer" };
            data.insert("origin".into(), origin.into());
            let content = unless_archive_is_down(content_fields(log, received), log, position)?;
            is_complete &= content.is_some();
            data.extend(members(content.unwrap_or_default()));
        }
        // Every signing request is `sign`, and a card action is named together with its facts.
        if let Some(action) = received.as_ref().map(|received| received.intent.action_kind())
            && !matches!(action.effect(), Effect::Signs | Effect::UsesCards)
        {
            data.insert("action".into(), action.as_str().into());
        }
        let card_action = received.as_ref().and_then(|received| CardAction::of(&received.intent)?.ok());
        data.extend(card_action.iter().flat_map(|action| members(card_action_fields(action))));
        let sends_cards = matches!(card_action, Some(CardAction::Forward(_) | CardAction::Export(_)));
        let params_kind = request_fields.and_then(|(_, action, _)| action.order_kind()).filter(|_| !sends_cards);
        let context = Arc::new(RequestContext {
            request: request.clone(),
            intent_entry: received.map(|received| received.index),
            is_high_volume: matches!(params_kind, Some(ContentKind::WrapSpec | ContentKind::TokenCall)),
            data: Arc::new(data),
        });
        // Without a recorded first entry, the result depends on the entry being read, so it is not cached.
        if first_entry.is_some() && is_complete {
            if self.0.len() >= CACHE_MAX {
                self.0.clear();
            }
            self.0.insert(request.clone(), context.clone());
        }
        Ok(context)
    }
}

impl RequestContext {
    pub(super) fn draft(&self, kind: Kind) -> EventDraft {
        let Request { tenant, id, .. } = &self.request;
        let draft = EventDraft::new(kind, Audience::Tenant(tenant.clone()), format_args!("{tenant}/{id}"));
        EventDraft { request: Some(self.data.clone()), ..draft }
    }

    pub(super) fn is_first_decided_at(&self, entry: EntryPosition) -> bool {
        self.intent_entry.is_some_and(|intent| intent + 1 == entry.index)
    }

    pub(super) fn details(&self, log: &mut impl Log) -> Result<Option<RequestDetails>, Refusal> {
        let Some(index) = self.intent_entry else { return Ok(None) };
        let Some(received) = find_intent(log, index, self.request.intent)? else { return Ok(None) };
        let mut details = RequestDetails::of(&received.intent);
        if let Some((bundle, facts)) = decode_facts(log, &received)? {
            details.summary = mask_card_numbers(&summary(&bundle, &received.intent, &facts));
            details.payouts = payouts(&bundle, &received.intent, &facts);
            details.payouts.iter_mut().for_each(|payout| payout.to = account(&payout.to));
            details.side_effects = side_effects(&bundle, &received.intent, &received.intent.path, &facts);
            details.risks = bundle.risk_verdicts(&received.intent);
            details.refine(&facts);
        }
        if matches!(received.intent.action, Action::Freeze | Action::Unfreeze | Action::VetoPolicy) {
            details.person = log.bundle(received.bundle, received.time)?.and_then(|bundle| received.person(&bundle));
        }
        Ok(Some(details))
    }

    pub(super) fn intent(&self, log: &impl Log) -> Result<Option<Intent>, Refusal> {
        let Some(index) = self.intent_entry else { return Ok(None) };
        Ok(find_intent(log, index, self.request.intent)?.map(|received| received.intent))
    }
}

/// Returns `None` if an event from a stored entry needs details that the archive does not deliver. The event then goes
/// out without them, because waiting would hold up all later events, including those of freezes.
pub(super) fn unless_archive_is_down<T>(
    details: Result<T, Refusal>,
    log: &impl Log,
    event: EntryPosition,
) -> Result<Option<T>, Refusal> {
    match details {
        Err(refusal)
            if refusal.exact() == Some(ExactReason::ARCHIVE_UNAVAILABLE) && event.index >= log.first_stored()? =>
        {
            Ok(None)
        }
        details => details.map(Some),
    }
}

/// Finds the intent with this digest in the write batch whose log entries start at `from`.
fn find_intent(log: &impl Log, from: u64, digest: Digest) -> Result<Option<LoggedIntent>, Refusal> {
    let entries = log.entries(from, BATCH_ENTRIES)?;
    let mut entries = (from..).zip(&entries);
    while let Some((index, bytes)) = entries.next() {
        let entry = parse_entry(bytes)?;
        let EventBody::IntentReceived { envelope, sender: from, digest: logged_digest } = entry.body else { continue };
        let Some(intent) = Intent::read_unverified(&envelope).ok().filter(|_| logged_digest == digest) else {
            continue;
        };
        let bundle = match entries.next().map(|(_, bytes)| parse_entry(bytes)).transpose()?.map(|next| next.body) {
            Some(EventBody::Decided { intent_digest, bundle, .. }) if intent_digest == digest => Some(bundle),
            _ => None,
        };
        return Ok(Some(LoggedIntent { index, time: entry.time, intent, envelope, from, bundle }));
    }
    Ok(None)
}

/// Decodes the effects of a signing request under the bundle that was active at the time.
fn decode_facts(log: &mut impl Log, received: &LoggedIntent) -> Result<Option<(Arc<Bundle>, Facts)>, Refusal> {
    if received.intent.action != Action::Sign {
        return Ok(None);
    }
    let Some(bundle) = log.bundle(received.bundle, received.time)? else { return Ok(None) };
    Ok(log.facts(&received.intent, bundle.edition())?.map(|facts| (bundle, facts)))
}

fn content_fields(log: &mut impl Log, received: &LoggedIntent) -> Result<Value, Refusal> {
    let Some((bundle, facts)) = decode_facts(log, received)? else { return Ok(Value::Null) };
    let all = payouts(&bundle, &received.intent, &facts);
    let movements: Vec<_> = all.iter().take(MOVEMENTS_MAX).map(movement).collect();
    let chain = Some(facts.chain()).filter(|chain| !chain.is_empty());
    // A contract call has payments only if it is a batch that was decoded.
    let content =
        if matches!(facts, Facts::Opaque(_)) && !all.is_empty() { "transaction" } else { content_kind(&facts) };
    Ok(json!({ "content": content, "chain": chain, "movement_count": all.len(), "movements": movements }))
}

/// The exact action and its facts. Events omit the card token, because some token formats show digits of the card.
fn card_action_fields(action: &CardAction) -> Value {
    match action {
        CardAction::Update(_) => json!({ "action": "update_card" }),
        CardAction::List(_) => json!({ "action": "list_tokens" }),
        CardAction::Forward(call) => json!({
            "action": "forward", "route": call.route, "amount": call.amount.map(|amount| amount.decimal()),
            "currency": call.amount.map(|amount| amount.currency.code()),
        }),
        CardAction::Export(call) => json!({ "action": "export", "recipient": call.recipient }),
    }
}

/// Masks card numbers in an account. Payment files are signed unchanged, and an account without an IBAN may be a card
/// number.
fn account(to: &str) -> String {
    if to.starts_with("other:") { mask_card_numbers(to) } else { to.to_owned() }
}

fn mask_card_numbers(text: &str) -> String {
    String::from_utf8_lossy(&scrub(text.as_bytes()).0).into_owned()
}

fn movement(payout: &Payout) -> Value {
    let Payout { asset, amount, contract, item, units, to, payee, is_funding: _ } = payout;
    let to = account(to);
    Value::Object(members(json!({
        "asset": asset, "amount": amount, "contract": contract, "item": item, "units": units.to_string(), "to": to,
        "payee": payee,
    })))
}

fn content_kind(facts: &Facts) -> &'static str {
    match facts {
        Facts::Transaction(tx) if !tx.allowances.is_empty() => "allowance",
        Facts::TypedData(typed) if !typed.allowances.is_empty() => "allowance",
        Facts::Transaction(_) | Facts::Spend(_) => "transaction",
        Facts::TypedData(_) => "typed_data",
        Facts::Payment(_) => "payment_file",
        Facts::Message(_) | Facts::AddressProof(_) | Facts::Reserves(_) | Facts::Trial(_) => "message",
        Facts::Jwt(_) => "jwt",
        Facts::Raw(_) | Facts::RawList(_) => "raw",
        Facts::Opaque(_) => "call",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn card_number_used_as_a_payee_account_is_masked() {
        let to = |to: &str| {
            let (asset, amount, contract, item, payee, is_funding) = Default::default();
            movement(&Payout { asset, amount, contract, item, units: 1.into(), to: to.into(), payee, is_funding })
                .to_string()
        };
        assert!(!to("other:CHASUS33/4242424242424242").contains("4242424242424242"));
        assert!(
            ["other:CHASUS33/12345678", "DE89370400440532013000"].iter().all(|account| to(account).contains(account))
        );
    }
}
