//! The store across releases: compaction after an upgrade, and `tallyd --downgrade-store`.

use super::{peer_record, startup_bundle, store};
use crate::blocking;
use crate::clock::now;
use crate::config::Config;
use crate::state::old_state::RestoreNotes;
use anyhow::{Context as _, ensure};
use prost::Message as _;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::{Digest, Edition};
use tally_policy::{SignedBundle, Trust};
use tally_ports::store::{Store, StoreError};
use tally_store::{PREVIOUS_RELEASE, SqliteStore};

/// The compaction rests this many times as long as each step took. It thus uses at most a quarter of the writer's time,
/// and slows down when the node is busy.
const REST_FACTOR: u32 = 3;

/// The pause after a failed step, and the longest rest. The usual cause is a full disk, which needs an operator.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Compacts the requests that an earlier release has stored. Returns when none are left.
pub async fn compact(store: Arc<SqliteStore>) {
    while let Err(error) = compact_all(&store).await {
        tracing::warn!(%error, "cannot compact the store; retrying in a minute");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn compact_all(store: &SqliteStore) -> Result<(), StoreError> {
    let mut reported = None;
    while let Some(progress) = blocking::run(|| store.compaction_progress())? {
        let percent = progress.percent();
        if reported.replace(percent) != Some(percent) {
            tracing::info!(percent, entries = progress.total, "compacting the store");
        }
        let started_at = Instant::now();
        store.compact_next().await?;
        tokio::time::sleep(RETRY_PAUSE.min(started_at.elapsed() * REST_FACTOR)).await;
    }
    if reported.is_some() {
        tracing::info!(percent = 100, "the store is compacted");
    }
    Ok(())
}

/// Converts the store of this node, which must be stopped, for the previous release. Returns a message for the operator.
///
/// # Errors
/// An error message for the operator.
pub fn downgrade_store(config: &Config) -> anyhow::Result<String> {
    ensure!(
        config.store.is_none(),
        "the store is in PostgreSQL: stop all replicas, run `tallyd --store-to sqlite`, remove [store] from the \
         configuration, and run this command again (docs/operate/upgrades.md)"
    );
    ensure!(startup_bundle::has_run(config), "`data_dir` {} contains no store", config.data_dir.display());
    let store =
        store::open_file(config).context("the store was not downgraded; if the node is running, stop it first")?;
    let store = Arc::into_inner(store).context("the store is in use")?;
    let active = startup_bundle::find(config, &store)?.bundle;
    let edition = active.edition();
    ensure!(
        edition <= Edition::RELEASED,
        "the store was not downgraded: the active bundle has edition {edition}, which {PREVIOUS_RELEASE} cannot read"
    );
    let mut warnings = successor_warnings(&store, active.digest())?;
    warnings.extend(restore_warnings(config, &store)?);
    store.downgrade().context("the store was not downgraded, and this version can still use it")?;
    Ok(format!(
        "{}{PREVIOUS_RELEASE} can now open the store. Install it before you start the node, because this version may \
         migrate the store again",
        warnings.concat()
    ))
}

/// One line for each unfinished part of a restore. The previous release keeps the holds, so they are no reason to
/// refuse, but its own downgrade does not check them.
fn restore_warnings(config: &Config, store: &dyn Store) -> anyhow::Result<Vec<String>> {
    let stored = peer_record(store, &config.name)?.restore_notes;
    let notes = RestoreNotes::decode(stored.as_slice()).context("the store's notes about restores are damaged")?;

    let mut warnings = Vec::new();
    if !notes.held.is_empty() {
        warnings.push(
            "warning: this node holds the destruction of a KEK version, which 0.3.0 would carry out. Do not roll back \
             further until you have resolved the hold that `tally node status` shows\n"
                .to_owned(),
        );
    }
    if notes.newer_backup.is_some() {
        warnings.push(
            "warning: the backup is newer than the store, which no rollback repairs, and 0.3.0 would serve outdated \
             cards. Restore the backup before you roll back further (docs/runbooks/restore.md)\n"
                .to_owned(),
        );
    }
    if !notes.former_recovery_keys.is_empty() {
        warnings.push(format!("warning: {PREVIOUS_RELEASE} forgets which recovery keys are retired\n"));
    }
    if !notes.unlogged_losses.is_empty() {
        warnings
            .push(format!("warning: {PREVIOUS_RELEASE} may drop the pending audit log entry of an accepted loss\n"));
    }
    Ok(warnings)
}

/// One line for each proposed bundle that the previous release cannot read. A refusal would leave no way back for a node
/// that no longer starts, because such a node cannot receive a veto.
fn successor_warnings(store: &dyn Store, active: Digest) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for row in store.bundles()?.iter().filter(|row| row.previous == Some(active)) {
        let bytes = store.bundle(&row.bundle.digest)?.context("a proposed bundle is missing from the store")?;
        let proposed = SignedBundle::from_bytes(&bytes)?.verify(Trust::PreviouslyVerified(row.bundle.digest), now())?;
        if proposed.edition() > Edition::RELEASED {
            warnings.push(format!(
                "warning: the proposed bundle version {} has edition {}, which {PREVIOUS_RELEASE} cannot read. If it is \
                 pending or active in `tally policy history`, this node must be updated again to follow it\n",
                proposed.version(),
                proposed.edition()
            ));
        }
    }
    Ok(warnings)
}
