//! Requests that may wait for approval for more than a day: asks for their final approval, and moves their expiry
//! forward to that approval's.

use super::{decode_row, pending_row, stored_approvals};
use crate::clock::now;
use crate::pipeline::request::offload_for_row;
use crate::pipeline::state::Pipeline;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::approval::{ExtendedWindow, Verdict};
use tally_domain::dsse::Envelope;
use tally_domain::{Approval, ApproverName, Intent, Reason, Refusal, UnixMillis};
use tally_ports::store::{ApprovalWrite, PendingApprovalRow, Write, WriteBatch};
use tally_signer::approval::deadline;

fn window_of(row: &PendingApprovalRow) -> Option<ExtendedWindow> {
    ExtendedWindow::of(&Intent::read_unverified(&Envelope::decode(row.intent.as_slice()).ok()?).ok()?)
}

/// The expiry time that this approver must sign: the request's, or an earlier one for the final approval.
///
/// # Errors
/// A [`Refusal`] when this node cannot decode the request.
pub async fn approval_expiry(
    ctx: &Arc<Pipeline>,
    row: &PendingApprovalRow,
    approver: &ApproverName,
) -> Result<UnixMillis, Refusal> {
    if window_of(row).is_none() {
        return Ok(row.expires_at);
    }
    let compute = async {
        let decoded = decode_row(ctx, row).await?;
        let stored = stored_approvals(ctx, &row.tenant, row.request)?;
        Ok(decoded.policy_query().final_expiry(&ctx.bundle(), approver, &stored, now()).unwrap_or(row.expires_at))
    };
    offload_for_row(ctx, row, compute).await
}

/// Refuses an approval that should be the request's final one but is not, and tells its approver what to sign instead.
/// Safety does not depend on this check: no node signs without a final approval.
pub(super) async fn require_final_if_last(
    ctx: &Arc<Pipeline>,
    row: &PendingApprovalRow,
    envelope: &Envelope,
) -> Result<(), Refusal> {
    let (Some(window), Ok(approval)) = (window_of(row), Approval::read_unverified(envelope)) else { return Ok(()) };
    if approval.verdict == Verdict::Reject || window.is_final(&approval) {
        return Ok(());
    }
    let latest = approval_expiry(ctx, row, &approval.approver).await?;
    if latest == window.expires_at {
        return Ok(());
    }
    let detail = format!(
        "this is the request's final approval, so it must expire by {latest}; approve again in the console, or with \
         tally 0.3 or later"
    );
    let refusal = Refusal::new(Reason::ApprovalExpired).with("detail", detail);
    Err(refusal.with(ExtendedWindow::FINAL_EXPIRY_KEY, latest.0.to_string()))
}

/// Makes a pending request expire with the final approval that this write batch stores, if it stores one.
pub(super) fn with_deadline(ctx: &Pipeline, intent: &Intent, mut batch: WriteBatch) -> Result<WriteBatch, Refusal> {
    let verdicts = batch.writes.iter().filter_map(|write| match write {
        Write::Approval(ApprovalWrite::Put(row)) => Some(row),
        _ => None,
    });
    let expires_at = deadline(intent, verdicts);
    if expires_at < intent.expires_at
        && let Some(row) = pending_row(ctx, &intent.tenant, intent.request_id)?
    {
        let row = PendingApprovalRow { expires_at, at: now().min(expires_at), ..row };
        batch.writes.push(Write::Approval(ApprovalWrite::MarkPending(row)));
    }
    Ok(batch)
}
