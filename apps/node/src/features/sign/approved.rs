//! Signs approved requests. The node that the client asked leads; if it does not, another share-holder takes over.

use crate::approval::{DecodedRequest, check_open, decode_row, stored_approvals};
use crate::disk::commit;
use crate::node::approvals::{RequestName, SigningFailure};
use crate::node::{Node, now};
use crate::request::{decisions, offload_for_row};
use crate::timings::timings;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::Origin;
use tally_domain::ports::store::PendingApprovalRow;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{NodeName, Refusal};
use tally_signer::approval::ApprovalState;
use tracing::Instrument as _;

/// Maintains requests that wait for approvals: ends expired ones, asks again under a new bundle, signs approved ones.
pub async fn maintain_pending(node: &Arc<Node>) {
    let rows = match node.store.pending_approvals() {
        Ok(rows) => rows,
        Err(error) => {
            return tracing::warn!(
                reason = Refusal::from(error).reason.as_str(),
                "cannot read the requests that are pending approval"
            );
        }
    };
    node.approvals.track_only(&rows.iter().map(name).collect::<Vec<_>>());
    for row in &rows {
        let outcome = if now() > row.expires_at.plus(CLOCK_TOLERANCE_MS) {
            decisions::log_expired(node, row).await
        } else if row.bundle != node.bundle().digest() {
            offload_for_row(node, row, restart_approval(node, row)).await
        } else {
            Ok(())
        };
        match outcome {
            Ok(()) => lead_if_approved(node, row).await,
            Err(refusal) => {
                tracing::warn!(request = %row.request, reason = refusal.reason.as_str(), "cannot update a pending request");
            }
        }
    }
}

fn name(row: &PendingApprovalRow) -> RequestName {
    (row.tenant.clone(), row.request)
}

/// Asks for approvals again after a change of the bundle: those given under the former one are void.
async fn restart_approval(node: &Arc<Node>, row: &PendingApprovalRow) -> Result<(), Refusal> {
    if check_open(node, &row.tenant, row.request, &stored_approvals(node, &row.tenant, row.request)?).is_err() {
        return Ok(());
    }
    let decoded = decode_row(node, row).await?;
    let _learning = node.approvals.write_lock().await;
    commit(node, decoded.policy_query().pending_batch(&node.bundle(), &row.owner, &node.boot, now())).await?;
    node.approvals.mark_changed(&name(row));
    Ok(())
}

/// Leads a request if it has enough approvals and it is this node's turn.
pub async fn lead_if_approved(node: &Arc<Node>, row: &PendingApprovalRow) {
    let name = name(row);
    if !node.approvals.is_review_due(&name) {
        return;
    }
    let review = async {
        let decoded = decode_row(node, row).await?;
        let approvals = stored_approvals(node, &row.tenant, row.request)?;
        let open = check_open(node, &row.tenant, row.request, &approvals).is_ok();
        let approved =
            open && decoded.policy_query().approval_state(&node.bundle(), &approvals, now()) == ApprovalState::Approved;
        Ok::<_, Refusal>((decoded, approved))
    };
    let (decoded, approved) = match offload_for_row(node, row, review).await {
        Ok(reviewed) => reviewed,
        Err(refusal) => {
            tracing::debug!(request = %row.request, reason = refusal.reason.as_str(), "cannot decode a pending request");
            return;
        }
    };
    let Some(since) = node.approvals.set_ready(&name, approved) else { return };
    let Some(lead_delay) = lead_delay(node, &decoded, &row.owner) else {
        // Another node may have completed the request while this one was unreachable. A peer responds with the result
        // when the request is announced again. The home node of a token domain waits for its client instead.
        if !is_home(node, &decoded) {
            node.approvals.schedule_resend(&name);
        }
        return;
    };
    if node.approvals.begin_leading(&name, since + lead_delay) {
        tokio::spawn(lead(node.clone(), decoded, name, row.owner.clone()));
    }
}

fn is_home(node: &Node, decoded: &DecodedRequest) -> bool {
    node.hsm_keys.get(&decoded.opened().intent().key).is_some_and(|held| held.record.home == *node.name())
}

/// How long after the last approval this node leads the request; `None` if it cannot.
fn lead_delay(node: &Node, decoded: &DecodedRequest, owner: &NodeName) -> Option<Duration> {
    let me = node.name();
    match decoded {
        DecodedRequest::Hsm(subject) => (subject.record().home == *me).then_some(Duration::ZERO),
        // A card number or token goes only to the client, which calls again once the request is approved.
        DecodedRequest::Tokens(_) => None,
        // The client must confirm an irreversible operation by calling again, and needs each node's response.
        DecodedRequest::KeyRetirement(..) | DecodedRequest::Shares(..) => None,
        DecodedRequest::Threshold(subject) => {
            let holders = &subject.record().participants;
            if !holders.contains(me) {
                return None;
            }
            let owned = holders.contains(owner);
            let after = holders.iter().filter(|holder| *holder != owner).position(|holder| holder == me);
            let rank = after.map_or(0, |at| at + usize::from(owned));
            Some(timings().takeover.saturating_mul(u32::try_from(rank).unwrap_or(u32::MAX)))
        }
    }
}

async fn lead(node: Arc<Node>, decoded: DecodedRequest, name: RequestName, owner: NodeName) {
    let opened = decoded.opened().clone();
    let origin =
        if owner == *node.name() { Origin::Client(opened.intent().client.clone()) } else { Origin::Peer(owner) };
    let span = tracing::info_span!("approved", request = %name.1);
    let outcome = super::sign_verified(&node, opened, origin).instrument(span).await;
    match outcome {
        Ok(_) => {
            node.approvals.end_leading(&name, None);
            tracing::info!(request = %name.1, "signed an approved request");
        }
        Err(refusal) if node.approvals.end_leading(&name, Some(SigningFailure::of(&refusal, now()))) => {
            tracing::warn!(request = %name.1, reason = refusal.reason.as_str(), facts = ?refusal.to_metadata(), "cannot sign an approved request");
        }
        Err(_) => {}
    }
}
