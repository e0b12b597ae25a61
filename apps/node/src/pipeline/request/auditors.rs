//! Auditors: clients that may read the data of all tenants.

use crate::net::caller::Caller;
use crate::pipeline::state::Pipeline;
use tally_domain::roster::{AUDITORS, RosterClient};
use tally_domain::{Reason, Refusal};

/// Whether a client may read the data of all tenants.
pub fn is_auditor(client: &RosterClient) -> bool {
    client.groups.iter().any(|group| group == AUDITORS)
}

/// Checks that the caller of an open stream is still an auditor in the active bundle's roster: a stream outlives a
/// bundle.
pub fn check_still_auditor(ctx: &Pipeline, caller: &Caller) -> Result<(), Refusal> {
    // A follower's stream keeps the bundle that it began with.
    if ctx.replication.is_follower()
        && ctx.store.active_bundle()?.is_none_or(|active| active.digest != ctx.bundle().digest())
    {
        return Err(Reason::BundleMismatch.into());
    }
    match caller.client(ctx.bundle().roster()) {
        Some(client) if is_auditor(client) => Ok(()),
        Some(_) => Err(Reason::Acl.into()),
        None => Err(Reason::UnknownClient.into()),
    }
}
