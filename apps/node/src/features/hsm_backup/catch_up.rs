//! The checks and the last step of a restore that brings an older store up to this machine's own backup.

use super::HsmBackupContext;
use super::compare::OwnBackup;
use crate::features::backup::recovery_key::replaced_key_error;
use crate::state::disk::{commit, restore_notes};
use crate::state::restore_fence;
use anyhow::{bail, ensure};
use std::hash::{BuildHasher as _, RandomState};
use tally_backup_format::hsm_backup::{KeyFile, Reader};
use tally_domain::token::{DomainState, StoredState, TokenDomain};
use tally_domain::{DomainName, HsmKeyRecord, KekState, Reason, Refusal};
use tally_ports::hsm::HomeKey;
use tally_ports::store::WriteBatch;
use tally_ports::store::hsm_backup::{BackupWrite, PAGE_ROWS};

/// The `state` of a deleted card or domain in a backup.
const DELETED: u32 = 3;

const FORKED_ADVICE: &str = "the two cannot be merged. Check that both are the newest copies. Then give up the \
     changes of one: keep the store with `tallyd --accept-loss`, or keep the backup";

/// Whether the store is behind, so that this backup's keys must replace those in the store.
pub(super) fn is_needed(ctx: &HsmBackupContext, own: &OwnBackup) -> anyhow::Result<bool> {
    if !own.is_newer_than_store(ctx)? && ctx.old_state.notes().newer_backup.is_none() {
        return Ok(false);
    }
    let stored = ctx.vault_store.backup_generation()?;
    let Some((file, _)) = own.newest_manifest.as_ref().filter(|(_, manifest)| manifest.generation >= stored) else {
        bail!(
            "this directory has no signed manifest that is newer than the store: use a later copy of the backup \
             directory. If there is none, give up the later changes with `tallyd --accept-loss`"
        );
    };
    // The restore would encrypt the keys' copies to a key that an old configuration names.
    let is_replaced =
        |key: tally_domain::Digest| key != file.recovery_key && ctx.old_state.notes().recovery_key == key.0;
    let is_later = file.created_at.0 > ctx.old_state.notes().recovery_key_since_ms;
    if is_later && ctx.backup.backups().key_id().is_some_and(is_replaced) {
        return Err(replaced_key_error(file));
    }
    Ok(true)
}

/// Refuses a backup that does not continue the store's state of a key. That happens if the older store has served.
pub(super) fn check_continues_store(
    ctx: &HsmBackupContext,
    reader: &Reader<'_>,
    key: &KeyFile,
    allow_older: bool,
) -> anyhow::Result<()> {
    for row in ctx.store.kek_versions(Some(&key.record.name))? {
        let stored = row.version;
        let is_revived = matches!(stored.state, KekState::Destroying | KekState::Destroyed)
            && key.live_keys.contains(&HomeKey::Kek(stored.id));
        ensure!(
            !is_revived && key.image.versions.iter().any(|version| version.object == stored.id.0),
            "the store has created or destroyed version {} and the backup has not; {FORKED_ADVICE} by replacing the machine",
            stored.number
        );
    }
    if key.image.domain.as_ref().is_none_or(|image| image.state == DELETED) {
        return Ok(());
    }
    let domain = domain_of(&key.record)?;
    let Some(stored) = ctx.vault_store.token_domain(&domain)? else { return Ok(()) };
    ensure!(
        stored.state != DomainState::Deleted,
        "the store has deleted the domain and the backup has not; {FORKED_ADVICE} by replacing the machine"
    );
    let count = if allow_older { 0 } else { count_cards_only_in_store(ctx, reader, key, &domain)? };
    ensure!(
        count == 0,
        "the store has added or deleted cards that the backup has not ({count}); {FORKED_ADVICE} with --restore-older"
    );
    Ok(())
}

fn count_cards_only_in_store(
    ctx: &HsmBackupContext,
    reader: &Reader<'_>,
    key: &KeyFile,
    domain: &TokenDomain,
) -> anyhow::Result<usize> {
    // Hashes need only eight bytes for each card.
    let hasher = RandomState::new();
    let mut backed_up = Vec::new();
    for page in reader.pages(key) {
        backed_up.extend(page?.cards.iter().map(|card| hasher.hash_one((card.token.as_str(), card.state == DELETED))));
    }
    backed_up.sort_unstable();
    let has = |token: &str, is_deleted: bool| backed_up.binary_search(&hasher.hash_one((token, is_deleted))).is_ok();
    let mut count = 0;
    let mut after = None;
    loop {
        let mut rows = ctx.vault_store.tokens(domain, after.as_ref(), PAGE_ROWS)?;
        for row in &rows {
            let token = row.token.as_str();
            count += usize::from(!has(token, true) && !has(token, row.state == StoredState::Shredded));
        }
        let Some(last) = rows.pop() else { return Ok(count) };
        after = Some(last.token);
    }
}

pub(super) fn domain_of(record: &HsmKeyRecord) -> Result<TokenDomain, Refusal> {
    let name = DomainName::parse(record.name.as_str()).map_err(|_| Reason::Tampered)?;
    Ok(TokenDomain { tenant: record.tenant.clone(), name })
}

/// Makes the store the successor of this generation. It serves again, unless it has seen a still newer backup.
pub(super) async fn continue_after(ctx: &HsmBackupContext, generation: u64) -> anyhow::Result<()> {
    let is_newest = ctx.old_state.notes().newer_backup.is_none_or(|seen| seen <= generation);
    ensure!(
        is_newest,
        "this node has seen a still newer backup: restore it. If it is lost, run `tallyd --accept-loss`"
    );
    let next = generation.max(ctx.vault_store.backup_generation()?) + 1;
    commit(ctx, WriteBatch { writes: vec![restore_fence::backup_restored(ctx)?], log_entries: Vec::new() }).await?;
    // The generation comes last, because a repeated restore refuses a backup below it.
    restore_notes::update(ctx, |notes| {
        notes.newer_backup = None;
        notes.settled_generation = Some(next);
    })
    .await?;
    Ok(super::record(ctx, BackupWrite::Generation(next)).await?)
}
