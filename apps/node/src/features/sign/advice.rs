//! Chooses the advice in the denial of a signature. Nodes sign a pending request by themselves once its obstacle is
//! gone, so a client that sent a corrected one would pay twice.

use crate::pipeline::approval::{check_open, find_pending, stored_approvals};
use crate::pipeline::state::Pipeline;
use tally_domain::{Reason, Refusal, RequestId, Tenant};
use tally_policy::Bundle;
use tally_signer::lead;

const PENDING_WARNING: &str = "The request is still pending, and the nodes may sign it by themselves unless it is \
     cancelled. Use a new request ID only after cancelling it has succeeded.";

/// The request may be pending at a node that the leader has not heard, so even this hint starts with cancelling.
const ASKING_HINT: &str = "this limit does not count a request that asks for approval: cancel this request, and once \
     that has succeeded, send a new one with --ask-approval";

/// Completes a refusal for the client. The denial of a pending request gets a warning instead of hints.
pub(super) fn advise(ctx: &Pipeline, tenant: &Tenant, request: RequestId, mut refusal: Refusal) -> Refusal {
    if lead::needs_warning(&refusal) && may_be_pending(ctx, tenant, request) {
        refusal.metadata.remove("hint");
        return refusal.with(Refusal::MAY_BE_SIGNED_KEY, PENDING_WARNING);
    }
    suggest_asking(&ctx.bundle(), refusal)
}

/// Whether a request is pending at this node, with or without enough approvals. An unreadable store counts as yes.
pub(super) fn may_be_pending(ctx: &Pipeline, tenant: &Tenant, request: RequestId) -> bool {
    let open = find_pending(ctx, tenant, request)
        .and_then(|_| stored_approvals(ctx, tenant, request))
        .and_then(|verdicts| check_open(ctx, tenant, request, &verdicts));
    let Err(refusal) = open else { return true };
    !matches!(
        refusal.reason,
        Reason::RequestNotFound | Reason::NotWaiting | Reason::Rejected | Reason::Cancelled | Reason::Expired
    )
}

/// Tells the client if the limit that has refused its signature skips requests that ask for approval. Asking takes a
/// second request, so it is not suggested while the first may be signed.
fn suggest_asking(bundle: &Bundle, mut refusal: Refusal) -> Refusal {
    let limit = bundle.limits().iter().find(|limit| refusal.limit() == Some(&limit.id));
    let may_be_signed = refusal.metadata.contains_key(Refusal::MAY_BE_SIGNED_KEY);
    if may_be_signed || !limit.is_some_and(|limit| limit.scope.unless_approval_asked) {
        return refusal;
    }

    let others = refusal.metadata.remove("hint");
    let hint = others.map_or_else(|| ASKING_HINT.to_owned(), |others| format!("{others}; {ASKING_HINT}"));
    refusal.with("hint", hint).with(Refusal::UNLESS_APPROVAL_ASKED_KEY, "true")
}
