//! Signs approved requests. The node that the client asked leads; if it does not, another share-holder takes over.
//!
//! A pending request's origin node is the node to which the client sent it.

use crate::clock::now;
use crate::features::sign::SignContext;
use crate::pipeline::approval::{DecodedRequest, check_open, decode_row, stored_approvals};
use crate::pipeline::request::{decisions, is_large_row, offload_for_row};
use crate::pipeline::state::approvals::{RequestName, SigningFailure};
use crate::state::disk::commit;
use crate::timings::timings;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::IntentSender;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Action, NodeName, Refusal};
use tally_ports::store::PendingApprovalRow;
use tally_signer::approval::ApprovalState;
use tally_signer::size;
use tracing::Instrument as _;

/// Maintains requests that wait for approvals: ends expired ones, reviews them after a bundle change, and signs
/// approved ones.
pub async fn maintain_pending(ctx: &Arc<SignContext>) {
    let rows = match ctx.store.pending_approvals() {
        Ok(rows) => rows,
        Err(error) => {
            return tracing::warn!(
                reason = Refusal::from(error).reason.as_str(),
                "cannot read the requests that are pending approval"
            );
        }
    };
    ctx.approvals().track_only(&rows.iter().map(name).collect::<Vec<_>>());
    let (large, small): (Vec<_>, Vec<_>) = rows.into_iter().partition(is_large_row);
    maintain(ctx, &small).await;
    // Decoding large requests must not delay the caller, which also sends the heartbeats.
    if !large.is_empty()
        && let Ok(review) = ctx.large_review.clone().try_lock_owned()
    {
        let ctx = ctx.clone();
        tokio::spawn(async move {
            maintain(&ctx, &large).await;
            drop(review);
        });
    }
}

async fn maintain(ctx: &Arc<SignContext>, rows: &[PendingApprovalRow]) {
    for row in rows {
        let outcome = if now() > row.expires_at.plus(CLOCK_TOLERANCE_MS) {
            decisions::log_expired(ctx, row).await
        } else if row.bundle != ctx.bundle().digest() {
            offload_for_row(ctx, row, review_under_new_bundle(ctx, row)).await
        } else {
            Ok(())
        };
        match outcome {
            Ok(()) => lead_if_approved(ctx, row).await,
            Err(refusal) => {
                tracing::warn!(request = %row.request, reason = refusal.reason.as_str(), "cannot update a pending request");
            }
        }
    }
}

fn name(row: &PendingApprovalRow) -> RequestName {
    (row.tenant.clone(), row.request)
}

/// Logs the request's summary under the new bundle, and which of its approvals still count.
async fn review_under_new_bundle(ctx: &Arc<SignContext>, row: &PendingApprovalRow) -> Result<(), Refusal> {
    if check_open(ctx, &row.tenant, row.request, &stored_approvals(ctx, &row.tenant, row.request)?).is_err() {
        return Ok(());
    }
    let decoded = decode_row(ctx, row).await?;
    let _lock = ctx.approvals().write_lock().await;
    let stored = stored_approvals(ctx, &row.tenant, row.request)?;
    commit(ctx, decoded.policy_query().pending_batch(&ctx.bundle(), &stored, &row.leader, &ctx.boot, now())).await?;
    ctx.approvals().mark_changed(&name(row));
    Ok(())
}

/// Leads a request if it has enough approvals and it is this node's turn.
pub async fn lead_if_approved(ctx: &Arc<SignContext>, row: &PendingApprovalRow) {
    let name = name(row);
    if !ctx.approvals().is_review_due(&name) {
        return;
    }
    let review = async {
        let decoded = decode_row(ctx, row).await?;
        let approvals = stored_approvals(ctx, &row.tenant, row.request)?;
        let open = check_open(ctx, &row.tenant, row.request, &approvals).is_ok();
        let approved =
            open && decoded.policy_query().approval_state(&ctx.bundle(), &approvals, now()) == ApprovalState::Approved;
        Ok::<_, Refusal>((decoded, approved))
    };
    let (decoded, approved) = match offload_for_row(ctx, row, review).await {
        Ok(reviewed) => reviewed,
        Err(refusal) => {
            tracing::debug!(request = %row.request, reason = refusal.reason.as_str(), "cannot decode a pending request");
            return;
        }
    };
    let Some(since) = ctx.approvals().set_ready(&name, approved) else { return };
    let Some(lead_delay) = lead_delay(ctx, &decoded, &row.leader) else {
        // Another node may have completed the request while this one was unreachable. A peer responds with the result
        // when the request is announced again. The home node of a token domain or a JWT key waits for its client.
        if !is_home(ctx, &decoded) || decoded.verified().intent().action == Action::Unfreeze {
            ctx.approvals().schedule_resend(&name);
        }
        return;
    };
    if ctx.approvals().begin_leading(&name, since + lead_delay) {
        tokio::spawn(lead(ctx.clone(), decoded, name, row.leader.clone()));
    }
}

fn is_home(ctx: &SignContext, decoded: &DecodedRequest) -> bool {
    ctx.hsm_keys.get(&decoded.verified().intent().key).is_some_and(|entry| entry.record.home == *ctx.name())
}

/// How long after the last approval this node leads the request; `None` if it cannot.
fn lead_delay(ctx: &SignContext, decoded: &DecodedRequest, origin_node: &NodeName) -> Option<Duration> {
    let me = ctx.name();
    match decoded {
        // No node keeps the signing input, so the client must send it again.
        DecodedRequest::Hsm(sign_request) if sign_request.is_jwt() => None,
        DecodedRequest::Hsm(sign_request) => (sign_request.record().home == *me).then_some(Duration::ZERO),
        // A card number or token goes only to the client, which calls again once the request is approved.
        DecodedRequest::Tokens(_) => None,
        // No node keeps the encrypted shares, so the client must send them again.
        DecodedRequest::Import(..) => None,
        // The client must confirm an irreversible operation by calling again, and needs each node's response.
        DecodedRequest::KeyRetirement(..) | DecodedRequest::Shares(..) | DecodedRequest::Administration(..) => None,
        DecodedRequest::Threshold(sign_request) => {
            let holders = &sign_request.record().participants;
            if !holders.contains(me) {
                return None;
            }
            let origin_is_holder = holders.contains(origin_node);
            let position_among_others =
                holders.iter().filter(|holder| *holder != origin_node).position(|holder| holder == me);
            let rank = position_among_others.map_or(0, |position| position + usize::from(origin_is_holder));
            let turn = timings().takeover + size::extra_signing_time(sign_request.jobs().count());
            Some(turn.saturating_mul(u32::try_from(rank).unwrap_or(u32::MAX)))
        }
    }
}

async fn lead(ctx: Arc<SignContext>, decoded: DecodedRequest, name: RequestName, origin_node: NodeName) {
    let verified = decoded.verified().clone();
    let origin = if origin_node == *ctx.name() {
        IntentSender::Client(verified.intent().client.clone())
    } else {
        IntentSender::Peer(origin_node)
    };
    let span = tracing::info_span!("approved", request = %name.1);
    let outcome = super::sign_verified(&ctx, verified, origin, &[]).instrument(span).await;
    match outcome {
        Ok(_) => {
            ctx.approvals().end_leading(&name, None);
            tracing::info!(request = %name.1, "signed an approved request");
        }
        Err(refusal) if ctx.approvals().end_leading(&name, Some(SigningFailure::from_refusal(&refusal, now()))) => {
            tracing::warn!(request = %name.1, reason = refusal.reason.as_str(), facts = ?refusal.to_metadata(), "cannot sign an approved request");
        }
        Err(_) => {}
    }
}
