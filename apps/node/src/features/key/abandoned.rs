//! Replaces the pending record of an abandoned attempt, which a restored disk can bring back.

use super::KeyContext;
use super::replacement::{self, NameUse};
use crate::clock::now;
use crate::features::shares::epochs;
use crate::state::disk::commit;
use crate::state::old_state;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::{KeyName, Refusal};
use tally_signer::shares::abandoned::LaterAttempt;

/// Stores the key that the other holders have active, if it comes from another attempt, and returns its record. This
/// node then has no share until the key is repaired.
pub async fn replace(ctx: &KeyContext, name: &KeyName) -> Result<Option<KeyRecord>, Refusal> {
    if old_state::time_for_destruction(ctx).is_none() {
        return Ok(None);
    }
    let shares = &ctx.sign.shares;
    let reports = epochs::reports(shares, ctx.peers.by_reachability(), name, None).await;
    let _name_lock = replacement::lock_name(ctx, name, NameUse::Activation)?;
    let switching = shares.epochs().switch_lock.lock().await;
    let Some((pending, KeyState::Pending)) = replacement::stored_record(ctx, name) else { return Ok(None) };
    let Some(later) = LaterAttempt::find(&pending, &reports, ctx.bundle().roster()) else { return Ok(None) };
    commit(ctx, later.batch(&ctx.boot, now())).await?;
    ctx.keys.switch(later.record());
    shares.health().mark_replaced(name);
    drop(switching);
    replacement::erase_replaced(ctx, &pending, later.record()).await;
    Ok(Some(later.record().clone()))
}
