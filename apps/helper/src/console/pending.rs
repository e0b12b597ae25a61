//! Shows requests that are pending approval, and accepts the user's signed decisions.
//!
//! `advice` holds the warnings that the search index derives for a request. They inform the approver and do not affect
//! the policy decision.

use super::drafts;
use super::inbox::{Asked, Inbox, approved_by};
use super::response::{ApiError, ApiResult};
use super::sessions::ConsoleUser;
use super::webauthn::SignedPayloads;
use crate::features::activity;
use crate::features::bundle::simulate::{self, simulate};
use crate::features::sign::approved;
use crate::node::Node;
use crate::pipeline::approval;
use prost::Message as _;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_activity::Scope;
use tally_domain::approval::{APPROVAL_TYPE, Verdict};
use tally_domain::cancel::{CANCELLATION_TYPE, Cancellation};
use tally_domain::dsse::Envelope;
use tally_domain::passkey::mnemonic;
use tally_domain::{Approval, Digest, Intent, Reason, Refusal, RequestId, Tenant};
use tally_ports::store::{NamedBucket, PendingApprovalRow};
use tally_proto::v1;

/// Maximum requests in one page of the list. Each is decoded and evaluated for every call.
const PAGE_MAX: usize = 50;

/// An approval text of this size, about twenty payments, is never truncated in the list.
const SHORT_TEXT_BYTES: usize = 4 * 1024;

/// Maximum total size of the longer texts in one page, about 4,000 payments. The rest are truncated to two lines.
const LONG_TEXTS_MAX_BYTES: usize = 512 * 1024;

/// Maximum payments shown with a request's history. The CSV export has all of them.
const PAYMENTS_SHOWN: u32 = 200;

/// Names a request.
#[derive(Deserialize)]
pub struct RequestRef {
    tenant: Tenant,
    id: String,
}

/// Selects a page of the list.
#[derive(Deserialize)]
pub struct Page {
    #[serde(default)]
    offset: usize,
    limit: Option<usize>,
}

/// Lists the undecided requests for which the user is an approver: first those that the user has not approved, then the
/// others, each by earliest expiry.
pub async fn list(node: &Arc<Node>, inbox: &Inbox, user: &ConsoleUser, Page { offset, limit }: Page) -> ApiResult {
    let Asked { mine, others } = inbox.asked(node, user).await?;
    let (mine_count, others_count) = (mine.len(), others.len());
    let (mut all, mut long_text_budget) = (Vec::new(), LONG_TEXTS_MAX_BYTES);
    for row in mine.into_iter().chain(others).skip(offset).take(limit.unwrap_or(PAGE_MAX).min(PAGE_MAX)) {
        if let Ok(mut pending) = approval::view_for_approver(node, &row).await
            && is_approver(&pending, user)
            && pending.state == "waiting"
        {
            let bytes = pending.summary.len() + pending.unsigned_facts.len();
            if bytes > SHORT_TEXT_BYTES {
                if let Some(left) = long_text_budget.checked_sub(bytes) {
                    long_text_budget = left;
                } else {
                    pending.summary = pending.summary.lines().take(2).collect::<Vec<_>>().join("\n");
                    pending.summary_digest.clear();
                    pending.unsigned_facts.clear();
                }
            }
            all.push((row, pending));
        }
        tokio::task::yield_now().await;
    }
    let (names, bundle): (Vec<_>, _) =
        (all.iter().map(|(row, _)| (row.tenant.clone(), row.request)).collect(), user.bundle.clone());
    let advice = activity::query(&node.activity, move |index, _| {
        let warnings_for = |(tenant, id): &(Tenant, _)| {
            index.find(&Scope::All, tenant, *id, 0)?.map(|entry| index.warnings(&entry, &bundle)).transpose()
        };
        names.iter().map(warnings_for).collect::<Result<Vec<_>, _>>()
    });
    // An approver can decide without advice, and is told that there is none.
    let mut advice = advice.await.map(|indexed| indexed.found).unwrap_or_default().into_iter();
    let mut requests = Vec::new();
    for (row, pending) in all {
        let advice = json!(advice.next().flatten());
        requests.push(pending_json(node, user, &row, pending, advice).await);
        tokio::task::yield_now().await;
    }
    let drafts = if user.access.admin { drafts::list(node, &user.bundle) } else { Vec::new() };
    Ok(json!({ "requests": requests, "mine": mine_count, "others": others_count, "drafts": drafts }))
}

/// Returns a request with its history and, while it is pending, everything needed to decide on it. A request that the
/// user may not see is reported as not found.
pub async fn get(node: &Arc<Node>, user: &ConsoleUser, RequestRef { tenant, id }: RequestRef) -> ApiResult {
    let id = RequestId::parse(&id).ok_or(Reason::RequestNotFound)?;
    let pending = match approval::find_pending(node, &tenant, id) {
        Ok(row) => approval::view_for_approver(node, &row).await.ok().map(|pending| (row, pending)),
        Err(_) => None,
    };
    let may_decide = pending.as_ref().is_some_and(|(_, pending)| is_approver(pending, user));
    let (scope, bundle) =
        (if may_decide { Scope::All } else { Scope::ConsoleUser(user.access.clone()) }, user.bundle.clone());
    let lookup = activity::query(&node.activity, move |index, _| {
        let entry = index.find(&scope, &tenant, id, PAYMENTS_SHOWN)?;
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
    let pending = match pending {
        Some((row, pending)) => Some(pending_json(node, user, &row, pending, json!(advice)).await),
        None => None,
    };
    Ok(json!({ "entry": entry, "story": history, "pending": pending }))
}

fn is_approver(pending: &v1::PendingRequest, user: &ConsoleUser) -> bool {
    pending.approvers.iter().any(|approver| approver.person == user.user_name.as_str())
}

/// Encodes a pending request. Omits the digest of the approval text, which the browser computes from the text it
/// displays.
async fn pending_json(
    node: &Arc<Node>,
    user: &ConsoleUser,
    row: &PendingApprovalRow,
    pending: v1::PendingRequest,
    advice: Value,
) -> Value {
    let approval_expiry = approval::approval_expiry(node, row, &user.user_name).await.unwrap_or(row.expires_at);
    let intent =
        Envelope::decode(row.intent.as_slice()).ok().and_then(|envelope| Intent::read_unverified(&envelope).ok());
    let sees_usage = |bucket: &NamedBucket| user.sees_limit_use(bucket.limit.as_str());
    let evaluation = intent.as_ref().and_then(|intent| {
        simulate(&node.bundles, intent, &user.bundle, simulate::DetailLevel::Rules, sees_usage).ok()
    });
    let limits = user.bundle.limit_summaries();
    let charge = |c: &v1::LimitCharge| {
        let mut scope = limits.iter().filter(|limit| limit.id.as_str() == c.limit).flat_map(|limit| &limit.scope);
        let asset = scope.find(|(field, _)| *field == "asset").map(|(_, asset)| asset);
        json!({
            "limit": c.limit, "amount": c.amount, "max": c.max, "left": c.left, "decimals": c.decimals,
            "asset": asset, "window_ms": c.window_ms,
        })
    };
    let quorums = |all: &[v1::GroupQuorum]| {
        all.iter().map(|q| json!({ "group": q.group, "persons": q.persons })).collect::<Vec<_>>()
    };
    let path = |path: &v1::ApprovalPath| json!({ "rule": path.rule, "needed": quorums(&path.needed), "missing": quorums(&path.missing) });
    let needs: Vec<Vec<_>> = pending.needs.iter().map(|need| need.paths.iter().map(path).collect()).collect();
    let approved = approved_by(&pending);
    let stored = approval::stored_approvals(node, &row.tenant, row.request).unwrap_or_default();
    let had_approved = stored.iter().any(|row| row.approver == user.user_name && row.verdict == Verdict::Approve);
    json!({
        "tenant": pending.tenant, "id": row.request.to_string(), "client": pending.client, "key": pending.key,
        "action": intent.map(|intent| intent.action.number()), "intent": hex::encode(&pending.intent_digest),
        "bundle": hex::encode(&pending.bundle_digest), "text": pending.summary, "expires": pending.expires_at_ms,
        // `None` if the text was truncated.
        "words": Digest::from_slice(&pending.summary_digest).map(|digest| mnemonic(&digest)),
        "state": pending.state, "reason": pending.reason, "needs": needs, "approved": approved,
        "asked": pending.approvers.iter().map(|approver| &approver.person).collect::<Vec<_>>(),
        "again": had_approved && !approved.contains(&user.user_name.to_string()),
        "limits": evaluation.iter().flat_map(|evaluation| &evaluation.charges).map(charge).collect::<Vec<_>>(),
        "stopped": evaluation.as_ref().filter(|evaluation| evaluation.verdict == "deny").map(|evaluation| &evaluation.reason),
        "advice": advice, "approval_expires": approval_expiry.0, "unsigned_facts": pending.unsigned_facts,
    })
}

/// Accepts approvals, or one rejection. Returns an error or null for each, so one failure does not stop the others.
pub async fn submit_decisions(node: &Arc<Node>, user: &ConsoleUser, signed: SignedPayloads) -> ApiResult {
    node.check_can_participate()?;
    let mut errors = Vec::new();
    for envelope in signed.envelopes(user, APPROVAL_TYPE)? {
        let (tenant, id) = Approval::claimed_request(&envelope).map_err(|_| Refusal::malformed("approval"))?;
        errors.push(match approval::submit(node, &tenant, envelope).await {
            Ok(row) => {
                approved::lead_if_approved(&node.sign, &row).await;
                Value::Null
            }
            Err(refusal) => {
                // The reason would reveal that the request exists, and its state, to a user who may not see it.
                let lookup = get(node, user, RequestRef { tenant, id: id.to_string() }).await;
                lookup.err().unwrap_or_else(|| ApiError::from(refusal)).to_http().1
            }
        });
    }
    Ok(json!({ "faults": errors }))
}

/// Cancels a request of a client that the user operates.
pub async fn cancel(node: &Arc<Node>, user: &ConsoleUser, signed: SignedPayloads) -> ApiResult {
    node.check_can_participate()?;
    let envelope = signed.envelope(user, CANCELLATION_TYPE)?;
    let client = Cancellation::claimed_client(&envelope).map_err(|_| Refusal::malformed("cancellation"))?;
    approval::cancel::cancel(node, &client, envelope).await?;
    Ok(json!({}))
}
