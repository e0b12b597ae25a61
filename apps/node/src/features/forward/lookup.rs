//! Keeps a lookup from showing a forward as refused if it may have been sent.

use crate::pipeline::request::stored_intent;
use crate::pipeline::state::Pipeline;
use crate::state::restore_fence;
use tally_domain::{ActionKind, Reason, Refusal, RequestId, Tenant, UnixMillis};
use tally_proto::v1;

/// Shows a refused forward as merely received, unless this node can establish that it was never sent.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn without_unproven_refusal(ctx: &Pipeline, request: v1::Request, tenant: &Tenant) -> Result<v1::Request, Refusal> {
    // A cancellation and a tombstone have only the category, which a forward shares with a reveal.
    let may_be_forward = matches!(ActionKind::parse(&request.action), Some(ActionKind::Forward | ActionKind::Reveal));
    if !may_be_forward || request.state() != v1::RequestState::Refused {
        return Ok(request);
    }
    let domain = request.key.parse().ok().and_then(|name| ctx.hsm_keys.get_for_tenant(tenant, &name));
    let Some((domain, id)) = domain.zip(RequestId::from_slice(&request.request_id)) else { return Ok(request) };
    let not_before = match stored_intent(ctx, tenant, id)? {
        Some(intent) if intent.action_kind() == ActionKind::Forward => intent.not_before,
        Some(_) => return Ok(request),
        None => UnixMillis(0),
    };

    if domain.record.home == *ctx.name() {
        // Only the owner replica knows whether peers have confirmed its start.
        ctx.check_not_follower()?;
        if restore_fence::check_never_sent(ctx, not_before, None).is_ok() {
            return Ok(request);
        }
    }
    Ok(v1::Request { state: v1::RequestState::Received.into(), reason: Reason::InDoubt.as_str().into(), ..request })
}
