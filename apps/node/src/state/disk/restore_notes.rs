//! Stores the node's notes about restores, in its own peer record.

use super::commit;
use crate::state::old_state::RestoreNotes;
use crate::state::{Core, restore_fence};
use prost::Message as _;
use tally_domain::Refusal;
use tally_ports::store::{Write, WriteBatch};
use tally_signer::fence::PeerRecord;

/// Changes the notes durably. Writes nothing if they stay the same.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub async fn update(ctx: &Core, change: impl FnOnce(&mut RestoreNotes)) -> Result<(), Refusal> {
    let _updating = ctx.old_state.update_lock.lock().await;
    let mut notes = ctx.old_state.notes().clone();
    change(&mut notes);
    if notes == *ctx.old_state.notes() {
        return Ok(());
    }
    let record = restore_fence::own_record(&*ctx.store, ctx.name())?;
    let state = PeerRecord { restore_notes: notes.encode_to_vec(), ..record }.encode_to_vec();
    let writes = vec![Write::PeerState { node: ctx.name().clone(), state }];
    commit(ctx, WriteBatch { writes, log_entries: Vec::new() }).await?;
    *ctx.old_state.notes.write() = notes;
    Ok(())
}
