//! Writes accepted losses to the audit log. A restored store may have an earlier edition than the cluster, and a
//! stopped node cannot find out. Each entry therefore waits in the restore notes until the active edition allows it.

use crate::clock::now;
use crate::state::Core;
use crate::state::disk::restore_notes;
use crate::telemetry::causes::tampered;
use tally_audit::event::{Event, EventBody, LossAccepted, Lost};
use tally_domain::{EditionRule, Refusal};

/// Stores the entries durably, and logs them if the edition allows it.
pub(super) async fn record(ctx: &Core, losses: Vec<Lost>) -> Result<(), Refusal> {
    let accepted_at = now();
    let entry = |lost| ctx.log_entry(EventBody::LossAccepted(LossAccepted { accepted_at, lost }));
    restore_notes::update(ctx, |notes| notes.unlogged_losses.extend(losses.into_iter().map(entry))).await?;
    flush(ctx).await
}

/// Moves the waiting entries into the audit log, if the edition allows it.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn flush(ctx: &Core) -> Result<(), Refusal> {
    if ctx.bundle().edition().lacks(EditionRule::AcceptedLossIsLogged) || !is_waiting(ctx) {
        return Ok(());
    }

    // An entry must have the time and the incarnation of its place in the log.
    let renew = |entry: Vec<u8>| -> Result<Vec<u8>, Refusal> {
        let event = Event::from_entry(&entry).map_err(tampered("the restore notes"))?;
        Ok(ctx.log_entry(event.body))
    };
    restore_notes::update_and_log(ctx, |notes| notes.unlogged_losses.drain(..).map(renew).collect()).await
}

/// Whether an accepted loss is not in the audit log yet.
pub fn is_waiting(ctx: &Core) -> bool {
    !ctx.old_state.notes().unlogged_losses.is_empty()
}
