//! Holds the destructions that were pending in a restored state, because a client may have cancelled them later. A hold
//! ends when a client enables the version, or schedules its destruction again.

use super::KekContext;
use super::state::Keks;
use crate::state::disk::restore_notes;
use crate::state::old_state::HeldDestruction;
use crate::state::restore_fence;
use tally_domain::health::{Finding, FindingKind};
use tally_domain::{KekState, KekVersion, KeyName, Refusal, UnixMillis};

pub(super) fn pending(keks: &Keks) -> Vec<HeldDestruction> {
    let of_version = |(_, version): (KeyName, KekVersion)| {
        Some(HeldDestruction { version_id: version.id.0.to_vec(), due_ms: version.state.destroy_at()?.0 })
    };
    keks.all().into_iter().filter_map(of_version).collect()
}

/// Adds the holds for a restore that the node has just learned of, and removes those that have ended.
pub(super) async fn update(ctx: &KekContext) -> Result<(), Refusal> {
    let restores = restore_fence::last_restores(ctx);
    let versions = ctx.keks.all();
    restore_notes::update(ctx, |notes| {
        if notes.held_after != restores {
            notes.held_after = restores;
            notes.held.retain(|held| !ctx.pending_at_start.contains(held));
            notes.held.extend_from_slice(&ctx.pending_at_start);
        }
        notes.held.retain(|held| versions.iter().any(|(_, version)| covers(held, version)));
    })
    .await
}

fn covers(held: &HeldDestruction, version: &KekVersion) -> bool {
    let pending = KekState::PendingDestruction { at: UnixMillis(held.due_ms) };
    held.version_id == version.id.0 && [pending, KekState::Disabled].contains(&version.state)
}

pub(super) fn is_held(ctx: &KekContext, version: &KekVersion) -> bool {
    ctx.old_state.notes().held.iter().any(|held| covers(held, version))
}

/// A warning for each hold, because somebody may be relying on the destruction.
pub fn findings(ctx: &KekContext) -> Vec<Finding> {
    let warning = |(kek, version): (KeyName, KekVersion)| {
        let message = format!(
            "{} was restored, and holds the destruction of version {} of KEK {kek}",
            ctx.name(),
            version.number
        );
        let cancel = if version.state == KekState::Disabled { "" } else { "`tally wrap cancel`, and then " };
        let remedy = format!("run {cancel}`tally wrap enable` or `tally wrap destroy` for it");
        Finding::warning(FindingKind::Backup, kek.as_str(), message, remedy)
    };
    ctx.keks.all().into_iter().filter(|(_, version)| is_held(ctx, version)).map(warning).collect()
}
