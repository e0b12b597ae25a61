//! Tells a caller that is only in a pending bundle's roster when that bundle is due.

use super::{BundleContext, cache};
use crate::net::caller::Caller;
use tally_domain::{Reason, Refusal};

/// The refusal for a caller that is no client in the active bundle. Only the holder of a TLS key that a pending bundle
/// lists learns of that bundle.
pub fn unknown_client(ctx: &BundleContext, caller: &Caller) -> Refusal {
    let refusal = caller.unknown_caller_error(Reason::UnknownClient);
    // The call is refused anyway, so a failed read loses only the advice.
    let known = super::all(ctx).unwrap_or_default();
    // With more bundles than the cache keeps, an unknown caller could make the node load them again for each call.
    let mut pending = known.iter().rev().filter(|known| known.state.is_open()).take(cache::RECENT_MAX);
    let lists_caller = |digest| cache::try_load(ctx, digest).is_some_and(|next| caller.client(next.roster()).is_some());
    let Some(found) = pending.find(|known| lists_caller(&known.row.bundle.digest)) else { return refusal };
    let version = found.row.bundle.version;
    let due = found.row.vote_due_at;
    let detail = format!(
        "this client and its certificate are in the pending bundle {version}, which is due to become active at {due}"
    );
    refusal.with("detail", detail).with("pending_version", version.to_string()).with("due_ms", due.0.to_string())
}
