//! Shows requests that are pending approval, and accepts the user's signed decisions.
//!
//! `advice` holds the warnings that the search index derives for a request. They inform the approver and do not affect
//! the policy decision.

mod reasons;

use super::Console;
use super::drafts::{self, ListedDraft};
use super::inbox::{Asked, approved_by, if_pending};
use super::response::{ApiError, ApiResult, Empty, Fault};
use super::sessions::ConsoleUser;
use super::webauthn::SignedPayloads;
use crate::search;
use reasons::Reasons;
use serde::{Deserialize, Serialize};
use tally_channel::Proto;
use tally_channel::console::{ForApprover, GetForApprover, RequestName, Submit};
use tally_domain::approval::APPROVAL_TYPE;
use tally_domain::cancel::CANCELLATION_TYPE;
use tally_domain::passkey::mnemonic;
use tally_domain::{Approval, Digest, Reason, Refusal, RequestId, Tenant};
use tally_policy::LimitSummary;
use tally_proto::v1;
use tally_search_index::{Entry, HistoryEvent, PayeeWarnings, PriceList, Scope};

/// Maximum requests in one page of the list. Each is decoded and evaluated for every call.
const PAGE_MAX: usize = 50;

/// An approval text of this size, about twenty payments, is never truncated in the list.
const SHORT_TEXT_BYTES: usize = 4 * 1024;

/// Maximum total size of the longer texts in one page, about 4,000 payments. The rest are truncated to two lines.
const LONG_TEXTS_MAX_BYTES: usize = 512 * 1024;

/// Maximum payments shown with a request's history. The CSV export has all of them.
const PAYMENTS_SHOWN: u32 = 200;

#[derive(Deserialize)]
pub struct RequestRef {
    tenant: Tenant,
    id: String,
}

impl RequestRef {
    pub fn parse(self) -> ApiResult<RequestName> {
        Ok(RequestName { tenant: self.tenant, id: RequestId::parse(&self.id).ok_or(Reason::RequestNotFound)?.0 })
    }
}

/// Selects a page of the list.
#[derive(Deserialize)]
pub struct Page {
    #[serde(default)]
    offset: usize,
    limit: Option<usize>,
}

#[derive(Serialize)]
pub struct Waiting {
    requests: Vec<Pending>,
    mine: usize,
    others: usize,
    drafts: Vec<ListedDraft>,
}

#[derive(Serialize)]
pub struct Request {
    entry: Option<Entry>,
    story: Vec<HistoryEvent>,
    pending: Option<Pending>,
    prices: Option<PriceList>,
}

/// A pending request. It lacks the digest of the approval text, which the browser computes from the text it displays.
#[derive(Serialize)]
struct Pending {
    tenant: String,
    id: String,
    client: String,
    key: String,
    action: u32,
    intent: String,
    bundle: String,
    text: String,
    unsigned_facts: String,
    /// `None` if the text was truncated.
    words: Option<String>,
    expires: u64,
    approval_expires: u64,
    /// As in gRPC's `PendingRequest`.
    state: String,
    reason: String,
    needs: Vec<Vec<Path>>,
    asked: Vec<String>,
    /// Whether the user is in `asked`, or was earlier.
    may_reject: bool,
    approved: Vec<String>,
    /// Whether the user's earlier approval no longer counts.
    again: bool,
    limits: Vec<Charge>,
    /// Why the request would be denied now.
    stopped: Option<String>,
    advice: Option<PayeeWarnings>,
    /// `None` if the node cannot decode the request for approval.
    reasons: Option<Reasons>,
}

#[derive(Serialize)]
struct Path {
    rule: String,
    needed: Vec<Quorum>,
    missing: Vec<Quorum>,
}

/// A number of approvals from one group.
#[derive(Clone, Serialize)]
pub struct Quorum {
    pub group: String,
    pub persons: usize,
}

impl From<&v1::GroupQuorum> for Quorum {
    fn from(quorum: &v1::GroupQuorum) -> Self {
        Self { group: quorum.group.clone(), persons: quorum.persons as usize }
    }
}

#[derive(Serialize)]
struct Charge {
    limit: String,
    amount: String,
    max: String,
    left: Option<String>,
    decimals: Option<u32>,
    asset: Option<String>,
    window_ms: u64,
}

#[derive(Serialize)]
pub struct Decided {
    faults: Vec<Option<Fault>>,
}

/// Lists the undecided requests for which the user is an approver: first those that the user has not approved, then the
/// others, each by earliest expiry.
pub async fn list(console: &Console, user: &ConsoleUser, Page { offset, limit }: Page) -> ApiResult<Waiting> {
    let Asked { mine, others } = console.inbox.asked(&console.node, user).await?;
    let mine_count = mine.len();
    let others_count = others.len();
    let mut names = Vec::new();
    let mut requests = Vec::new();
    let mut long_text_budget = LONG_TEXTS_MAX_BYTES;
    for name in mine.into_iter().chain(others).skip(offset).take(limit.unwrap_or(PAGE_MAX).min(PAGE_MAX)) {
        if let Some(mut pending) = fetch(console, user, &name).await?
            && is_approver(&pending, user)
            && pending.state == "waiting"
        {
            let bytes = pending.text.len() + pending.unsigned_facts.len();
            if bytes > SHORT_TEXT_BYTES {
                if let Some(left) = long_text_budget.checked_sub(bytes) {
                    long_text_budget = left;
                } else {
                    pending.text = pending.text.lines().take(2).collect::<Vec<_>>().join("\n");
                    pending.words = None;
                    pending.unsigned_facts.clear();
                }
            }
            names.push(name);
            requests.push(pending);
        }
    }
    let bundle = user.bundle.clone();
    let advice = search::query(&console.search, move |index, _| {
        let warnings_for = |RequestName { tenant, id }: &RequestName| {
            index.find(&Scope::All, tenant, RequestId(*id), 0)?.map(|entry| index.warnings(&entry, &bundle)).transpose()
        };
        names.iter().map(warnings_for).collect::<Result<Vec<_>, _>>()
    });
    // An approver can decide without advice, and is told that there is none.
    let advice = advice.await.map(|indexed| indexed.found).unwrap_or_default();
    for (pending, advice) in requests.iter_mut().zip(advice) {
        pending.advice = advice;
    }
    let drafts = if user.access.admin { drafts::list(console, &user.bundle)? } else { Vec::new() };
    Ok(Waiting { requests, mine: mine_count, others: others_count, drafts })
}

/// Returns a request with its history and, while it is pending, everything needed to decide on it. A request that the
/// user may not see is reported as not found.
pub async fn get(console: &Console, user: &ConsoleUser, request: RequestRef) -> ApiResult<Request> {
    let name = request.parse()?;
    let pending = fetch(console, user, &name).await?;
    let may_decide = pending.as_ref().is_some_and(|pending| pending.may_reject);
    let scope = if may_decide { Scope::All } else { Scope::ConsoleUser(user.access.clone()) };
    let bundle = user.bundle.clone();
    let lookup = search::query(&console.search, move |index, _| {
        let entry = index.find(&scope, &name.tenant, RequestId(name.id), PAYMENTS_SHOWN)?;
        entry
            .map(|entry| {
                Ok((index.history(&entry)?, may_decide.then(|| index.warnings(&entry, &bundle)).transpose()?, entry))
            })
            .transpose()
    });
    let (mut history, advice, entry) = match lookup.await.map(|indexed| indexed.found) {
        Ok(Some((history, advice, entry))) => (history, advice, Some(entry)),
        _ if may_decide => (Vec::new(), None, None),
        Ok(None) => return Err(Reason::RequestNotFound.into()),
        Err(refusal) => return Err(refusal.into()),
    };
    history.retain(|event| !event.kind.starts_with("limit.") || user.sees_limit_use(&event.who));
    let prices = user.prices(|asset| entry.as_ref().is_some_and(|entry| entry.has_asset(asset)));
    Ok(Request { entry, story: history, pending: pending.map(|pending| Pending { advice, ..pending }), prices })
}

fn is_approver(pending: &Pending, user: &ConsoleUser) -> bool {
    pending.asked.iter().any(|approver| approver == user.user_name.as_str())
}

/// Returns a pending request without its advice. The caller checks that the user may see it.
async fn fetch(console: &Console, user: &ConsoleUser, name: &RequestName) -> ApiResult<Option<Pending>> {
    let sees_shared_limits = user.sees_every_tenant();
    let call = GetForApprover { request: name.clone(), user: user.user_name.clone(), sees_shared_limits };
    Ok(if_pending(console.node.call(call).await)?.map(|reply| describe(user, RequestId(name.id), reply)))
}

fn describe(user: &ConsoleUser, id: RequestId, reply: ForApprover) -> Pending {
    let Proto(pending) = reply.pending;
    let Proto(simulation) = reply.simulation.unwrap_or_default();
    let limits = user.bundle.limit_summaries();
    let charge = |v1::LimitCharge { limit, amount, max, left, decimals, window_ms, .. }| {
        let asset = limits.iter().find(|one| one.id.as_str() == limit).and_then(LimitSummary::unit).map(String::from);
        Charge { limit, amount, max, left, decimals, asset, window_ms }
    };
    let path = |path: &v1::ApprovalPath| Path {
        rule: path.rule.clone(),
        needed: path.needed.iter().map(Quorum::from).collect(),
        missing: path.missing.iter().map(Quorum::from).collect(),
    };
    let approved = approved_by(&pending);
    Pending {
        tenant: pending.tenant,
        id: id.to_string(),
        client: pending.client,
        key: pending.key,
        action: reply.action,
        intent: hex::encode(&pending.intent_digest),
        bundle: hex::encode(&pending.bundle_digest),
        text: pending.summary,
        unsigned_facts: pending.unsigned_facts,
        words: Digest::from_slice(&pending.summary_digest).map(|digest| mnemonic(&digest)),
        expires: pending.expires_at_ms,
        approval_expires: reply.approval_expires_ms,
        state: pending.state,
        reason: pending.reason,
        needs: pending.needs.iter().map(|need| need.paths.iter().map(path).collect()).collect(),
        asked: pending.approvers.into_iter().map(|approver| approver.person).collect(),
        may_reject: reply.may_reject,
        again: reply.had_approved && !approved.contains(&user.user_name.to_string()),
        approved,
        limits: simulation.charges.into_iter().map(charge).collect(),
        stopped: (simulation.verdict == "deny").then_some(simulation.reason),
        advice: None,
        reasons: pending.reasons.map(Reasons::from),
    }
}

/// Accepts approvals, or one rejection. Returns an error or null for each, so one failure does not stop the others.
pub async fn submit_decisions(console: &Console, user: &ConsoleUser, signed: SignedPayloads) -> ApiResult<Decided> {
    let mut faults = Vec::new();
    for envelope in signed.envelopes(user, APPROVAL_TYPE)? {
        let (tenant, id) = Approval::claimed_request(&envelope).map_err(|_| Refusal::malformed("approval"))?;
        faults.push(match console.node.call(Submit(Proto(envelope))).await {
            Ok(_) => None,
            Err(refusal) => {
                // The reason would reveal that the request exists, and its state, to a user who may not see it.
                let lookup = get(console, user, RequestRef { tenant, id: id.to_string() }).await;
                Some(lookup.err().unwrap_or_else(|| ApiError::from(refusal)).fault())
            }
        });
    }
    Ok(Decided { faults })
}

/// Cancels a request of a client that the user operates.
pub async fn cancel(console: &Console, user: &ConsoleUser, signed: SignedPayloads) -> ApiResult<Empty> {
    console.node.call(Submit(Proto(signed.envelope(user, CANCELLATION_TYPE)?))).await?;
    Ok(Empty {})
}
