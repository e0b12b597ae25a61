//! Finds out whether an approver has been asked about a pending request at any time, and may therefore reject it.
//!
//! The store does not record who was asked. The node repeats its decision for each bundle and each hour since it
//! received the request, so the answer survives a restart and holds for requests that an older release has stored.

use super::{DecodedRequest, decode, decode_row, stored_approvals};
use crate::clock::now;
use crate::pipeline::request::{content, offload_for_row};
use crate::pipeline::state::Pipeline;
use crate::pipeline::state::approvals::AskedApprovers;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::dsse::Envelope;
use tally_domain::{ApproverName, Digest, Reason, Refusal, UnixMillis};
use tally_policy::{Bundle, SignedBundle, Trust};
use tally_ports::store::{BundleRow, PendingApprovalRow};
use tally_signer::admit;
use tally_signer::approval::ApprovalQuery;

/// Rules see the time only as an hour and a weekday, so one decision stands for the rest of its hour.
const HOUR_MS: u64 = 60 * 60 * 1_000;

/// Whether an approver is or was asked about a pending request, and does not operate its client now.
///
/// # Errors
/// A [`Refusal`] when this node cannot decode the request or load an earlier bundle.
pub async fn may_reject(
    ctx: &Arc<Pipeline>,
    row: &PendingApprovalRow,
    approver: &ApproverName,
) -> Result<bool, Refusal> {
    let check = async {
        let decoded = decode_for_rejection(ctx, row).await?;
        let operators = ctx.bundle().operators(&decoded.verified().intent().client);
        let is_operator = operators.iter().any(|(operator, _)| operator == approver);
        Ok(!is_operator && was_asked(ctx, &decoded, approver).await?)
    };
    offload_for_row(ctx, row, check).await
}

/// As [`decode_row`], even if the active bundle lacks the request's client or intent key, because a later one may list
/// them again. The result must never lead to an approval or a signature.
pub(super) async fn decode_for_rejection(
    ctx: &Arc<Pipeline>,
    row: &PendingApprovalRow,
) -> Result<DecodedRequest, Refusal> {
    let refusal = match decode_row(ctx, row).await {
        Err(refusal) if row.bundle != ctx.bundle().digest() => refusal,
        decoded => return decoded,
    };

    let envelope = Envelope::decode(row.intent.as_slice()).map_err(tampered("an intent"))?;
    let verified = {
        let _search = ctx.approvals.search_lock().await;
        let deciding = crate::blocking::run(|| load(ctx, row.bundle)).map_err(|_| refusal)?;
        admit::verify_intent(&deciding, envelope)?
    };
    let verified = content::with_content(ctx, verified, &IntentSender::Peer(row.leader.clone())).await?;
    decode(ctx, verified, &row.leader).await
}

/// Whether the policy asks this approver about a pending request, or has done so since this node received it.
pub(super) async fn was_asked(
    ctx: &Pipeline,
    decoded: &DecodedRequest,
    approver: &ApproverName,
) -> Result<bool, Refusal> {
    let intent = decoded.verified().intent();
    let verdicts = stored_approvals(ctx, &intent.tenant, intent.request_id)?;
    let has_decided = verdicts.iter().any(|verdict| verdict.approver == *approver);
    if has_decided || asked_at(decoded, &ctx.bundle(), now()).contains(approver) {
        return Ok(true);
    }

    let _search = ctx.approvals.search_lock().await;
    let name = (intent.tenant.clone(), intent.request_id);
    let request = ctx.store.request(&intent.tenant, &intent.request_id)?.ok_or(Reason::RequestNotFound)?;
    let mut asked = ctx.approvals.asked(&name).unwrap_or_else(|| AskedApprovers::since(request.reserved_id.at));
    crate::blocking::run(|| search(ctx, decoded, approver, &mut asked))?;

    let is_found = asked.names.contains(approver);
    ctx.approvals.record_asked(&name, asked);
    Ok(is_found)
}

/// Extends `asked` until it has this approver, or reaches the present.
fn search(
    ctx: &Pipeline,
    decoded: &DecodedRequest,
    approver: &ApproverName,
    asked: &mut AskedApprovers,
) -> Result<(), Refusal> {
    let end = now().min(decoded.verified().intent().expires_at);
    let activations: Vec<_> = ctx.store.bundles()?.iter().filter_map(activation).collect();
    // The store keeps no unsigned bundle, so the active one stands for those.
    let mut bundle = ctx.bundle();

    while asked.until < end && !asked.names.contains(approver) {
        let at = asked.until;
        if let Some((_, digest)) = activations.iter().rfind(|(since, _)| *since <= at)
            && *digest != bundle.digest()
        {
            bundle = load(ctx, *digest)?;
        }
        asked.names.extend(asked_at(decoded, &bundle, at));

        let next_hour = at.plus(HOUR_MS - at.0 % HOUR_MS);
        let later_activations = activations.iter().map(|(since, _)| *since).filter(|since| *since > at);
        asked.until = later_activations.fold(next_hour.min(end), UnixMillis::min);
    }
    Ok(())
}

/// When a bundle became active at this node, if it ever did.
fn activation(row: &BundleRow) -> Option<(UnixMillis, Digest)> {
    match (&row.activated, row.previous) {
        (Some((_, at)), _) => Some((*at, row.bundle.digest)),
        (None, None) => Some((row.first_seen, row.bundle.digest)),
        (None, Some(_)) => None,
    }
}

fn load(ctx: &Pipeline, digest: Digest) -> Result<Arc<Bundle>, Refusal> {
    let active = ctx.bundle();
    if active.digest() == digest {
        return Ok(active);
    }

    let bytes = ctx.store.bundle(&digest)?.ok_or(Reason::BundleNotFound)?;
    let signed = SignedBundle::from_bytes(&bytes).map_err(tampered("a bundle"))?;
    let bundle = signed.verify(Trust::PreviouslyVerified(digest), now()).map_err(tampered("a bundle"))?;
    Ok(Arc::new(bundle))
}

/// The approvers whom a bundle asks at one moment.
fn asked_at(decoded: &DecodedRequest, bundle: &Bundle, at: UnixMillis) -> Vec<ApproverName> {
    let verified = decoded.verified();
    let reread = if bundle.edition() == verified.edition() { None } else { decoded.facts_under(bundle.edition()) };
    let requirements = match reread {
        None => decoded.policy_query().requirements(bundle, at),
        Some(Ok(facts)) => ApprovalQuery::new(verified, &facts).requirements(bundle, at),
        Some(Err(_)) => Vec::new(),
    };
    bundle.approvers(&requirements, &verified.intent().client).into_iter().map(|(name, _)| name).collect()
}
