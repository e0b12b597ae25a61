//! Maintains KEKs in the background: destroys versions that are due for destruction, and copies keys to the standby
//! HSM. A frozen KEK is skipped until the freeze is lifted.

use crate::clock::now;
use crate::features::kek::state::StandbyCopy;
use crate::features::kek::{KekContext, held};
use crate::state::backoff::Backoff;
use crate::state::disk::commit;
use crate::state::old_state;
use std::sync::Arc;
use std::time::Instant;
use tally_domain::{EditionRule, KekEvent, KekState, KekVersion, KeyName, Refusal};
use tally_ports::hsm::HsmError;
use tally_signer::kek::destroy_batch;

/// Maximum keys copied in one round. Each copy takes a few milliseconds and must not delay the rest of the round.
const TRANSFERS_MAX: usize = 32;

/// The KEK maintenance task, with the backoff state that it carries between rounds.
#[derive(Default)]
pub struct KekMaintenance {
    destruction_backoff: Backoff,
    replication_backoff: Backoff,
}

impl KekMaintenance {
    /// Runs one round. Failed work is retried in later rounds, with backoff.
    pub async fn round(&mut self, ctx: &Arc<KekContext>) {
        if self.destruction_backoff.is_due(Instant::now()) {
            self.destroy_due(ctx).await;
        }
        // An older state would give the standby HSM keys that were destroyed since.
        let may_be_old = ctx.check_not_fenced().is_err() || old_state::check_serves(ctx).is_err();
        if !may_be_old && self.replication_backoff.is_due(Instant::now()) {
            self.replicate_pending(ctx).await;
        }
    }

    async fn destroy_due(&mut self, ctx: &Arc<KekContext>) {
        // In this order: the heartbeats that confirm this start have already told the node of a restore.
        let agreed = old_state::time_for_destruction(ctx);
        if let Err(refusal) = hold_after_restore(ctx).await {
            return tracing::warn!(%refusal, "cannot record the destructions that a restore holds; retrying");
        }
        let Some(agreed) = agreed else { return };
        for (kek, version) in ctx.keks.all() {
            let due = match version.state {
                KekState::PendingDestruction { at } => at <= agreed && !held::is_held(ctx, &version),
                KekState::Destroying => true,
                KekState::Enabled | KekState::Disabled | KekState::Destroyed => false,
            };
            if !due || ctx.freezes.ledger().check(&kek).is_err() {
                continue;
            }
            if let Err(error) = destroy_version(ctx, &kek, version).await {
                if self.destruction_backoff.record_failure(&error, Instant::now()) {
                    tracing::error!(kek = %kek, version = %version.number, error, "cannot destroy a KEK version yet; retrying");
                }
                return;
            }
        }
        if self.destruction_backoff.record_success() {
            tracing::info!("all KEK versions due for destruction have been destroyed");
        }
    }

    async fn replicate_pending(&mut self, ctx: &Arc<KekContext>) {
        for _ in 0..TRANSFERS_MAX {
            let unfrozen = |kek: &KeyName| ctx.freezes.ledger().check(kek).is_ok();
            let Some(standby_copy) = ctx.keks.untransferred(unfrozen) else { break };
            let kek = standby_copy.kek.clone();
            let version = standby_copy.version.number;
            match copy_to_standby(ctx, standby_copy).await {
                Ok(()) if self.replication_backoff.record_success() => {
                    tracing::info!("the standby HSM accepts KEK versions again")
                }
                Ok(()) => {}
                Err(error) => {
                    if self.replication_backoff.record_failure(&error.to_string(), Instant::now()) {
                        tracing::warn!(kek = %kek, version = %version, %error, "cannot copy the KEK version to the standby HSM yet; retrying");
                    }
                    break;
                }
            }
        }
    }
}

/// Holds the destructions of a restored state. From edition 4, also cancels them.
async fn hold_after_restore(ctx: &Arc<KekContext>) -> Result<(), Refusal> {
    held::update(ctx).await?;
    if ctx.bundle().edition().lacks(EditionRule::RestoreCancelsDestructions) {
        return Ok(());
    }
    for (kek, version) in ctx.keks.all() {
        if version.state.destroy_at().is_some()
            && held::is_held(ctx, &version)
            && ctx.freezes.ledger().check(&kek).is_ok()
        {
            // The store refuses the change if a client has changed the version meanwhile.
            let _change_guard = ctx.keks.change_lock().await;
            apply_event(ctx, &kek, version, KekEvent::DestructionCancelled).await?;
            tracing::warn!(%kek, version = %version.number, "after a restore, the KEK version is disabled instead of destroyed");
        }
    }
    Ok(())
}

/// Destroys a version. Records that the destruction is irreversible, destroys the key in every HSM, and records
/// completion. The sequence is repeated after a crash, which is safe because destroying a missing key succeeds.
async fn destroy_version(ctx: &Arc<KekContext>, kek: &KeyName, version: KekVersion) -> Result<(), String> {
    let _change_guard = ctx.keks.change_lock().await;
    // The destruction may have been cancelled while this task waited for the lock.
    let current = ctx.keks.versions(kek).iter().find(|v| v.number == version.number).copied();
    let Some(version) = current.filter(|v| v.state == version.state) else { return Ok(()) };
    let reason_code = |refusal: Refusal| refusal.reason.as_str().to_owned();
    let version = apply_event(ctx, kek, version, KekEvent::Destroying).await.map_err(reason_code)?;
    if version.state != KekState::Destroying {
        return Ok(());
    }
    // The freeze may have come after the write above; it still stops the destruction.
    ctx.freezes.ledger().check(kek).map_err(reason_code)?;
    ctx.hsm.destroy_kek(version.id).await.map_err(|e| e.to_string())?;
    ctx.keks.mark_transferred(version.id);
    apply_event(ctx, kek, version, KekEvent::Destroyed).await.map_err(reason_code)?;
    tracing::info!(kek = %kek, version = %version.number, "the KEK version was destroyed");
    Ok(())
}

/// Stores a state transition of a KEK version and returns the updated version. Returns it unchanged if the transition
/// does not apply.
async fn apply_event(
    ctx: &Arc<KekContext>,
    kek: &KeyName,
    version: KekVersion,
    event: KekEvent,
) -> Result<KekVersion, Refusal> {
    let Some((batch, next)) = destroy_batch(kek, &version, event, &ctx.boot, now()) else { return Ok(version) };
    commit(ctx, batch).await?;
    ctx.keks.put(kek, next, None);
    Ok(next)
}

/// Copies a key to the standby HSM and compares the check values.
async fn copy_to_standby(ctx: &Arc<KekContext>, standby_copy: StandbyCopy) -> Result<(), HsmError> {
    let StandbyCopy { kek, version, wrapped } = standby_copy;
    match ctx.hsm.replicate_kek(version.id, wrapped).await {
        Ok(check_value) if check_value == version.check_value => {
            tracing::info!(kek = %kek, version = %version.number, "the KEK version was copied to the standby HSM");
        }
        Ok(check_value) => {
            tracing::error!(kek = %kek, version = %version.number, %check_value, "the standby HSM holds a different key under this ID");
        }
        // No suitable standby HSM is configured. Only a restart can change that.
        Err(error @ HsmError::Configuration { .. }) => {
            tracing::warn!(kek = %kek, version = %version.number, %error, "the KEK version is in only one HSM");
        }
        Err(error) => return Err(error),
    }
    ctx.keks.mark_transferred(version.id);
    Ok(())
}
