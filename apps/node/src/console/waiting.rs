//! Shows requests that are pending approval, and accepts the user's signed decisions.

use super::answer::{Answer, Fault};
use super::drafts;
use super::sessions::Visitor;
use super::touch::Signed;
use crate::activity;
use crate::approval;
use crate::bundle::judge::{self, simulated};
use crate::node::Node;
use crate::sign::approved;
use prost::Message as _;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_activity::Scope;
use tally_domain::approval::{APPROVAL_TYPE, Verdict};
use tally_domain::cancel::{CANCELLATION_TYPE, Cancellation};
use tally_domain::dsse::Envelope;
use tally_domain::passkey::words;
use tally_domain::ports::store::WaitingRow;
use tally_domain::{Approval, Digest, Intent, Reason, Refusal, RequestId, Tenant};
use tally_proto::v1;

/// Maximum approval text that the list shows in full, which bulk approval requires. It fits about twenty payments.
const LISTED_MAX_BYTES: usize = 4 * 1024;

/// Maximum payments shown with a request's history. The CSV export has all of them.
const PAYMENTS_SHOWN: u32 = 200;

/// Names a request.
#[derive(Deserialize)]
pub struct Name {
    tenant: Tenant,
    id: String,
}

/// Lists the undecided requests for which the user is an approver, earliest expiry first.
pub async fn list(node: &Arc<Node>, visitor: &Visitor) -> Answer {
    let mut all = Vec::new();
    for row in node.store.all_waiting().map_err(Refusal::from)? {
        let Ok(row) = approval::find_waiting(node, &row.tenant, row.request) else { continue };
        if let Ok(mut pending) = approval::view(node, &row).await
            && asks(&pending, visitor)
            && pending.state == "waiting"
        {
            if pending.summary.len() > LISTED_MAX_BYTES {
                pending.summary = pending.summary.lines().take(2).collect::<Vec<_>>().join("\n");
                pending.summary_digest.clear();
            }
            all.push((row, pending));
        }
    }
    let (names, bundle): (Vec<_>, _) =
        (all.iter().map(|(row, _)| (row.tenant.clone(), row.request)).collect(), visitor.bundle.clone());
    let advice = activity::ask(node, move |index, _| {
        let of = |(tenant, id): &(Tenant, _)| {
            index.find(&Scope::All, tenant, *id, 0)?.map(|entry| index.advice(&entry, &bundle)).transpose()
        };
        names.iter().map(of).collect::<Result<Vec<_>, _>>()
    });
    // An approver can decide without advice, and is told that there is none.
    let mut advice = advice.await.map(|indexed| indexed.found).unwrap_or_default().into_iter();
    let all = all.into_iter().map(|(row, pending)| shown(node, visitor, &row, pending, json!(advice.next().flatten())));
    let drafts = if visitor.sight.admin { drafts::listed(node, &visitor.bundle) } else { Vec::new() };
    Ok(json!({ "requests": all.collect::<Vec<_>>(), "drafts": drafts }))
}

/// Returns a request with its history and, while it is pending, everything needed to decide on it. A request that the
/// user may not see is reported as not found.
pub async fn one(node: &Arc<Node>, visitor: &Visitor, Name { tenant, id }: Name) -> Answer {
    let id = RequestId::from_hex(&id).ok_or(Reason::RequestNotFound)?;
    let pending = match approval::find_waiting(node, &tenant, id) {
        Ok(row) => approval::view(node, &row).await.ok().map(|pending| (row, pending)),
        Err(_) => None,
    };
    let is_asked = pending.as_ref().is_some_and(|(_, pending)| asks(pending, visitor));
    let (scope, bundle) =
        (if is_asked { Scope::All } else { Scope::Person(visitor.sight.clone()) }, visitor.bundle.clone());
    let known = activity::ask(node, move |index, _| {
        let entry = index.find(&scope, &tenant, id, PAYMENTS_SHOWN)?;
        entry
            .map(|entry| {
                Ok((index.story(&entry)?, is_asked.then(|| index.advice(&entry, &bundle)).transpose()?, entry))
            })
            .transpose()
    });
    let (story, advice, entry) = match known.await.map(|indexed| indexed.found) {
        Ok(Some((story, advice, entry))) => (story, advice, Some(entry)),
        _ if is_asked => (Vec::new(), None, None),
        Ok(None) => return Err(Reason::RequestNotFound.into()),
        Err(refusal) => return Err(refusal.into()),
    };
    let pending = pending.map(|(row, pending)| shown(node, visitor, &row, pending, json!(advice)));
    Ok(json!({ "entry": entry, "story": story, "pending": pending }))
}

fn asks(pending: &v1::PendingRequest, visitor: &Visitor) -> bool {
    pending.approvers.iter().any(|approver| approver.person == visitor.person.as_str())
}

/// Encodes a pending request. Omits the digest of the approval text, which the browser computes from the text it
/// displays.
fn shown(node: &Node, visitor: &Visitor, row: &WaitingRow, pending: v1::PendingRequest, advice: Value) -> Value {
    let intent =
        Envelope::decode(row.intent.as_slice()).ok().and_then(|envelope| Intent::read_unverified(&envelope).ok());
    let judged =
        intent.as_ref().and_then(|intent| simulated(node, intent, &visitor.bundle, judge::Sight::Rules, |_| true).ok());
    let charge = |c: &v1::LimitCharge| json!({ "limit": c.limit, "amount": c.amount, "max": c.max, "left": c.left, "decimals": c.decimals });
    let quorums = |all: &[v1::GroupQuorum]| {
        all.iter().map(|q| json!({ "group": q.group, "persons": q.persons })).collect::<Vec<_>>()
    };
    let path = |path: &v1::ApprovalPath| json!({ "rule": path.rule, "needed": quorums(&path.needed), "missing": quorums(&path.missing) });
    let needs: Vec<Vec<_>> = pending.needs.iter().map(|need| need.paths.iter().map(path).collect()).collect();
    let approved: Vec<_> =
        pending.said.iter().filter(|said| said.verdict == "approved").map(|said| said.person.as_str()).collect();
    let stored = approval::stored_approvals(node, &row.tenant, row.request).unwrap_or_default();
    let had_approved = stored.iter().any(|row| row.person == visitor.person && row.verdict == Verdict::Approve);
    json!({
        "tenant": pending.tenant, "id": row.request.to_string(), "client": pending.client, "key": pending.key,
        "action": intent.map(|intent| intent.action.number()), "intent": hex::encode(&pending.intent_digest),
        "bundle": hex::encode(&pending.bundle_digest), "text": pending.summary, "expires": pending.expires_at_ms,
        // `None` if the text was truncated.
        "words": Digest::from_slice(&pending.summary_digest).map(|digest| words(&digest)),
        "state": pending.state, "reason": pending.reason, "needs": needs, "approved": approved,
        "asked": pending.approvers.iter().map(|approver| &approver.person).collect::<Vec<_>>(),
        "again": had_approved && !approved.contains(&visitor.person.as_str()),
        "limits": judged.iter().flat_map(|judged| &judged.charges).map(charge).collect::<Vec<_>>(),
        "stopped": judged.as_ref().filter(|judged| judged.verdict == "deny").map(|judged| &judged.reason),
        "advice": advice,
    })
}

/// Accepts approvals, or one rejection. Returns an error or null for each, so one failure does not stop the others.
pub async fn say(node: &Arc<Node>, visitor: &Visitor, signed: Signed) -> Answer {
    node.check_takes_part()?;
    let mut faults = Vec::new();
    for envelope in signed.envelopes(visitor, APPROVAL_TYPE)? {
        let (tenant, _) = Approval::claimed_request(&envelope).map_err(|_| Refusal::malformed("approval"))?;
        faults.push(match approval::submit(node, &tenant, envelope).await {
            Ok(row) => {
                approved::lead_if_approved(node, &row).await;
                Value::Null
            }
            Err(refusal) => Fault::from(refusal).shown().1,
        });
    }
    Ok(json!({ "faults": faults }))
}

/// Cancels a request of a client that the user operates.
pub async fn cancel(node: &Arc<Node>, visitor: &Visitor, signed: Signed) -> Answer {
    node.check_takes_part()?;
    let envelope = signed.envelope(visitor, CANCELLATION_TYPE)?;
    let client = Cancellation::claimed_client(&envelope).map_err(|_| Refusal::malformed("cancellation"))?;
    approval::cancel::cancel(node, &client, envelope).await?;
    Ok(json!({}))
}
