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
    update_and_log(ctx, |notes| {
        change(notes);
        Ok(Vec::new())
    })
    .await
}

/// As [`update`], and logs the entries that `change` returns in the same transaction.
///
/// # Errors
/// `STORAGE`, `TAMPERED`, or the error of `change`.
pub async fn update_and_log(
    ctx: &Core,
    change: impl FnOnce(&mut RestoreNotes) -> Result<Vec<Vec<u8>>, Refusal>,
) -> Result<(), Refusal> {
    let _updating = ctx.old_state.update_lock.lock().await;
    let mut notes = ctx.old_state.notes().clone();
    let log_entries = change(&mut notes)?;
    if log_entries.is_empty() && notes == *ctx.old_state.notes() {
        return Ok(());
    }
    let record = restore_fence::own_record(&*ctx.store, ctx.name())?;
    let state = PeerRecord { restore_notes: notes.encode_to_vec(), ..record }.encode_to_vec();
    let writes = vec![Write::PeerState { node: ctx.name().clone(), state }];
    commit(ctx, WriteBatch { writes, log_entries }).await?;
    *ctx.old_state.notes.write() = notes;
    Ok(())
}
