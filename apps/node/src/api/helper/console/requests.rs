//! The console's reads of pending, denied and signed requests.

use crate::api::grpc::is_tenant_visible;
use crate::blocking;
use crate::clock::now;
use crate::features::bundle;
use crate::features::bundle::simulate::{DetailLevel, evaluation, simulate};
use crate::features::log::history::{LoggedDecision, RequestEvent, scan_requests};
use crate::features::log::signature_proof::{self, LoggedRequest};
use crate::node::Node;
use crate::pipeline::approval;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::Verdict;
use tally_channel::Proto;
use tally_channel::console::{
    Denial, ForApprover, GetDenial, GetForApprover, GetPending, GetProof, GetSigned, ListOpenRequests, OpenRequest,
    Recomputed, RequestName, Signed, SignedKind,
};
use tally_domain::approval::Verdict::Approve;
use tally_domain::dsse::Envelope;
use tally_domain::{Action, ClientId, ContentKind, Intent, Reason, Refusal, RequestId, Text, UnixMillis};
use tally_policy::Decision;
use tally_ports::store::NamedBucket;
use tally_proto::v1;
use tally_signer::evaluate::ApprovalInput;
use tally_tokenization::scrub::scrub;

/// How far an intent can precede the decision on it. Both are in one write batch.
const INTENT_BEFORE_ENTRIES: u64 = 4;

pub async fn list_open(node: Arc<Node>, _: ListOpenRequests) -> Result<Vec<OpenRequest>, Refusal> {
    blocking::run(|| {
        let mut open = Vec::new();
        for row in node.store.pending_approvals()?.into_iter().filter(|row| now() < row.expires_at) {
            let Ok(verdicts) = approval::stored_approvals(&node, &row.tenant, row.request) else { continue };
            if approval::check_open(&node, &row.tenant, row.request, &verdicts).is_ok() {
                let name = RequestName { tenant: row.tenant, id: row.request.0 };
                open.push(OpenRequest { name, verdict_times: verdicts.iter().map(|verdict| verdict.at.0).collect() });
            }
        }
        Ok(open)
    })
}

pub async fn pending(node: Arc<Node>, GetPending(name): GetPending) -> Result<Proto<v1::PendingRequest>, Refusal> {
    approval::view(&node, &approval::find_pending(&node, &name.tenant, RequestId(name.id))?).await.map(Proto)
}

pub async fn for_approver(node: Arc<Node>, call: GetForApprover) -> Result<ForApprover, Refusal> {
    let row = approval::find_pending(&node, &call.request.tenant, RequestId(call.request.id))?;
    let intent = Intent::read_unverified(&Envelope::decode(row.intent.as_slice()).map_err(tampered("an intent"))?)?;
    let verdicts = approval::stored_approvals(&node, &row.tenant, row.request)?;
    let bundle = node.bundle();
    let is_visible = |bucket: &NamedBucket| call.sees_shared_limits || !bundle.is_shared_limit(bucket.limit.as_str());
    let simulation = || simulate(&node.bundles, &intent, &bundle, DetailLevel::Rules, is_visible);
    let pending = match approval::view_for_approver(&node, &row).await {
        Ok(pending) => pending,
        Err(_) => approval::view_for_rejection(&node, &row).await?,
    };
    let is_asked = pending.approvers.iter().any(|approver| approver.person == call.user.as_str());
    Ok(ForApprover {
        pending: Proto(pending),
        may_reject: is_asked || approval::may_reject(&node, &row, &call.user).await?,
        action: intent.action.number(),
        approval_expires_ms: approval::approval_expiry(&node, &row, &call.user).await.unwrap_or(row.expires_at).0,
        had_approved: verdicts.iter().any(|row| row.approver == call.user && row.verdict == Approve),
        simulation: blocking::run(simulation).ok().map(Proto),
    })
}

pub async fn denial(node: Arc<Node>, GetDenial { request, index }: GetDenial) -> Result<Option<Denial>, Refusal> {
    let mut found = None;
    blocking::run(|| {
        scan_requests(&node.log, index.saturating_sub(INTENT_BEFORE_ENTRIES)..index.saturating_add(1), |entry| {
            if (entry.index, &entry.tenant, entry.request.0) == (index, &request.tenant, request.id)
                && let RequestEvent::Decided(logged) = entry.event
                && let Verdict::Refused { reason, rule, condition } = logged.verdict.clone()
            {
                let exhausted = logged.limits.iter().filter(|bucket| bucket.available_at.is_some());
                let exhausted = exhausted.map(|bucket| bucket.limit.clone()).collect();
                let mut recomputed = recompute(&node, entry.time, &logged, &reason).unwrap_or_default();
                recomputed.messages.iter_mut().for_each(mask_card_numbers);
                found = Some(Denial { bundle: logged.bundle.0, reason, rule, condition, exhausted, recomputed });
            }
            Ok(true)
        })
    })?;
    Ok(found)
}

/// Evaluates a request again as at the time of its denial, because the log lacks the decoder's message. Returns `None`
/// unless that gives the logged reason. It may not, if the key has changed since.
fn recompute(node: &Node, time: UnixMillis, logged: &LoggedDecision, reason: &str) -> Option<Recomputed> {
    let intent = logged.intent.as_ref().filter(|intent| intent.action == Action::Sign)?;
    let bundle = bundle::load_stored(&node.bundles, &logged.bundle).ok()?;
    let evaluation = evaluation(&node.bundles, intent, ApprovalInput::None, &bundle, time).transpose()?;
    match evaluation.map(|evaluation| evaluation.decision) {
        Ok(Decision::Deny(denied)) if denied.reason.as_str() == reason => Some(Recomputed {
            messages: denied.content_faults(),
            matches_no_rule: denied.matches_no_rule(),
            too_small: denied.limit,
        }),
        Err(refusal) if refusal.reason.as_str() == reason => {
            Some(Recomputed { messages: Vec::from_iter(refusal.detail()), ..Recomputed::default() })
        }
        _ => None,
    }
}

fn mask_card_numbers(text: &mut Text) {
    text.english = String::from_utf8_lossy(&scrub(text.as_bytes()).0).into_owned().into();
    text.values.iter_mut().for_each(|(_, value)| mask_card_numbers(value));
}

pub async fn signed(node: Arc<Node>, GetSigned(name): GetSigned) -> Result<Signed, Refusal> {
    blocking::run(|| locate(&node, &name)).map(|(_, signed)| signed)
}

pub async fn proof(node: Arc<Node>, GetProof(name): GetProof) -> Result<String, Refusal> {
    let (request, Signed { kind, client, .. }) = blocking::run(|| locate(&node, &name))?;
    if kind == SignedKind::Other || (kind == SignedKind::PrivatePayment && !has_operator(&node, &client)) {
        return Err(Reason::Acl.into());
    }
    let proof = signature_proof::prove(&node.log, &request, 0).await?;
    // The entry of an Ed25519 signature contains all that was signed.
    if blocking::run(|| has_card_number(&proof.entry)) { Err(Reason::Acl.into()) } else { Ok(proof.to_string()) }
}

fn locate(node: &Node, name: &RequestName) -> Result<(LoggedRequest, Signed), Refusal> {
    let request = signature_proof::locate(&node.log, &name.tenant, RequestId(name.id))?;
    let envelope = signature_proof::intent(&node.log, &request)?.filter(|envelope| is_tenant_visible(node, envelope));
    let is_for_chain = |intent: &Intent| {
        intent.kind == ContentKind::EvmTransaction || intent.transaction().is_some() || intent.wallet_format().is_some()
    };
    let kind = match envelope.as_ref().map(Intent::read_unverified).transpose()? {
        Some(intent) if is_for_chain(&intent) => SignedKind::Transaction,
        Some(_) => SignedKind::PrivatePayment,
        None => SignedKind::Other,
    };
    let client = request.reserved_id.client.clone();
    let intent = envelope.filter(|_| has_operator(node, &client)).map(|envelope| envelope.encode_to_vec());
    // An account in a payment file may be a card number.
    let intent = intent.filter(|bytes| !has_card_number(bytes)).map(Proto);
    let signed = Signed { intent_digest: request.reserved_id.intent_digest.0, client, kind, intent };
    Ok((request, signed))
}

/// Whether any console user operates the client.
fn has_operator(node: &Node, client: &ClientId) -> bool {
    node.bundle().roster().client(client).is_some_and(|client| !client.operators.is_empty())
}

fn has_card_number(bytes: &[u8]) -> bool {
    scrub(bytes).1 > 0
}
