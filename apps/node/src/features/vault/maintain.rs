//! Background maintenance of token domains: rotates keys page by page, destroys keys that are marked for destruction,
//! purges deleted domains, and evicts data keys from memory. All of this resumes after a crash.
//!
//! A page is one batch of card rows. An index key computes fingerprints, the keyed hashes by which cards are looked up.
//! A rotation with `shred` also destroys the old key versions when it finishes.

use super::rows::decrypt;
use super::{DecryptedRow, domain_for_record, encrypt, fingerprints, reindex, scrub_wal};
use crate::clock::now;
use crate::features::vault::VaultContext;
use crate::features::vault::state::LoadedDomain;
use crate::net::wire::reply;
use crate::state::backoff::Backoff;
use crate::state::disk::commit;
use crate::state::old_state;
use crate::timings::{Task, timings};
use std::sync::Arc;
use std::time::Instant;
use tally_domain::token::{DataKeyNumber, DomainState, IndexKeyNumber, TokenDomain, VersionState};
use tally_domain::{KeyName, Reason, Refusal};
use tally_ports::hsm::{SealParams, StrictKey, VaultKey};
use tally_ports::store::tokens::{
    CursorWrite, KekKind, KeyToDestroy, KeyWrite, ResealedCard, RotationKind, RotationRow, TokenRow, VaultWrite,
    WrappedKey,
};
use tally_ports::store::{Write, WriteBatch};
use tally_signer::freeze::unless_frozen;
use tally_signer::tokens::changed_event;
use tally_tokenization::bind::data_key_aad;
use tally_tokenization::card::CardRecord;
use tally_tokenization::rotation::{PAGE_TOKENS, Rotation, Running};

/// Pages of one rotation in one round, so that other rotations get their turn.
const PAGES_MAX: u32 = 16;

/// Maximum rows of a deleted domain, or fingerprints of an old index key, that one write batch removes.
const PURGE_BATCH_MAX: u32 = 1_000;

/// Does the vault's background work for as long as the node runs.
pub async fn run_maintenance(ctx: Arc<VaultContext>) {
    let mut backoff = Backoff::default();
    loop {
        let woken = ctx.vaults.wake.notified();
        let _timeout_result = tokio::time::timeout(timings().vault, woken).await;
        ctx.vaults.expire();
        if !backoff.is_due(Instant::now()) {
            continue;
        }
        match round(&ctx).await {
            Ok(()) => {
                if backoff.record_success() {
                    tracing::info!("token domain maintenance has resumed");
                }
            }
            Err(refusal) => {
                if backoff.record_failure(refusal.reason.as_str(), Instant::now()) {
                    tracing::warn!(%refusal, "token domain maintenance failed and will be retried");
                }
            }
        }
        ctx.metrics.count_round(Task::Vault);
    }
}

async fn round(ctx: &Arc<VaultContext>) -> Result<(), Refusal> {
    // A rotation waits too, because it replaces rows and may end by destroying keys.
    if old_state::time_for_destruction(ctx).is_none() {
        return Ok(());
    }
    destroy_marked_keys(ctx).await?;
    for row in ctx.vaults.store.token_domains()? {
        let Some(key_name) = home_key_name(ctx, &row.domain) else { continue };
        if ctx.freezes.ledger().check(&key_name).is_err() {
            continue;
        }
        if row.state == DomainState::Deleted {
            purge(ctx, &row.domain, &key_name).await?;
            continue;
        }
        let loaded = ctx.vaults.load(&row.domain)?;
        rewrap(ctx, &loaded).await?;
        for key_kind in [RotationKind::DataKey, RotationKind::IndexKey] {
            rotate(ctx, &row.domain, key_kind).await?;
        }
        if reindex::advance(ctx, &row.domain).await? {
            ctx.vaults.wake.notify_one();
        }
    }
    Ok(())
}

/// Returns a domain's key name in the cluster, if this node is its home node.
fn home_key_name(ctx: &VaultContext, domain: &TokenDomain) -> Option<KeyName> {
    let name = KeyName::parse(domain.name.as_str()).ok()?;
    let key_entry = ctx.hsm_keys.get(&name)?;
    let is_home = domain_for_record(&key_entry.record).is_ok_and(|key_domain| key_domain == *domain)
        && key_entry.record.home == *ctx.name();
    is_home.then_some(name)
}

/// Destroys the HSM's keys that are marked for destruction.
///
/// # Errors
/// `HSM`, `STORAGE`.
pub async fn destroy_marked_keys(ctx: &Arc<VaultContext>) -> Result<(), Refusal> {
    let marked = ctx.vaults.store.keys_to_destroy()?;
    if marked.is_empty() {
        return Ok(());
    }
    for key in marked {
        let destroyed = match key {
            KeyToDestroy::Kek(kek) if kek.kind == KekKind::Sealing => ctx.hsm.destroy_kek(kek.object).await,
            KeyToDestroy::Kek(kek) => ctx.hsm.destroy_vault_key(VaultKey::Wrapping(kek.object)).await,
            KeyToDestroy::Index(id) => ctx.hsm.destroy_vault_key(VaultKey::Index(id)).await,
        };
        destroyed.map_err(|e| reply::from_hsm_error(&e))?;
        commit(ctx, vault_batch(VaultWrite::KeyDestroyed(key))).await?;
        tracing::info!("a key of a token domain was destroyed");
    }
    scrub_wal(ctx).await;
    Ok(())
}

async fn purge(ctx: &Arc<VaultContext>, domain: &TokenDomain, name: &KeyName) -> Result<(), Refusal> {
    while ctx.vaults.store.has_rows(domain)? {
        let write = VaultWrite::PurgeDomain { domain: domain.clone(), tokens_max: PURGE_BATCH_MAX };
        commit(ctx, unless_frozen(vault_batch(write), name)).await?;
        if !ctx.vaults.store.has_rows(domain)? {
            scrub_wal(ctx).await;
        }
    }
    Ok(())
}

/// Wraps data keys with the current KEK, unless they are about to be destroyed with their old one.
///
/// # Errors
/// `HSM`, `STORAGE`, `TAMPERED`.
pub async fn rewrap(ctx: &Arc<VaultContext>, loaded: &LoadedDomain) -> Result<(), Refusal> {
    let Some(current) = loaded.current_kek() else { return Ok(()) };
    let rotation = ctx.vaults.store.rotation(&loaded.domain, RotationKind::DataKey)?;
    let shreds = rotation.is_some_and(|rotation| rotation.shred);
    for key in &loaded.data_keys {
        let Some(from) = key.wrapped.as_ref().filter(|from| from.kek_version != current.number) else { continue };
        if shreds && key.state == VersionState::Previous {
            continue;
        }
        let old = loaded.keks.iter().find(|kek| kek.number == from.kek_version).ok_or(Reason::Tampered)?;
        let aad = data_key_aad(&loaded.domain, key.number).0.to_vec();
        let wrapped = match old.kek.kind {
            KekKind::Sealing => {
                let from_seal = SealParams { kek: old.kek.object, aad: aad.clone() };
                ctx.hsm.rewrap(from_seal, from.wrapped.clone(), SealParams { kek: current.kek.object, aad }).await
            }
            KekKind::Wrapping => {
                let strict = StrictKey { kek: old.kek.object, wrapped: from.wrapped.clone() };
                ctx.hsm.rewrap_strict_key(strict, current.kek.object).await
            }
        };
        let wrapped = wrapped.map_err(|e| reply::from_hsm_error(&e))?;
        let to = WrappedKey { kek: from.kek.clone(), kek_version: current.number, wrapped };
        let write = KeyWrite::Rewrap { domain: loaded.domain.clone(), number: key.number, from: from.clone(), to };
        commit(ctx, unless_frozen(vault_batch(VaultWrite::Key(write)), &loaded.name()?)).await?;
        ctx.vaults.invalidate(&loaded.domain);
    }
    Ok(())
}

async fn rotate(ctx: &Arc<VaultContext>, domain: &TokenDomain, key_kind: RotationKind) -> Result<(), Refusal> {
    for _ in 0..PAGES_MAX {
        let row = ctx.vaults.store.rotation(domain, key_kind)?;
        let Some(row) = row else { return Ok(()) };
        let shred = row.shred;
        match Rotation::from_row(domain.clone(), row) {
            Rotation::Paused(_) => return Ok(()),
            Rotation::Finished(finished) => {
                let _changing = ctx.vaults.change_lock().await;
                drop(finished);
                return if shred { retire_unused(ctx, domain).await } else { Ok(()) };
            }
            Rotation::Running(running) => rotate_page(ctx, domain, key_kind, running).await?,
        }
    }
    // More pages remain, so start the next round immediately.
    ctx.vaults.wake.notify_one();
    Ok(())
}

/// Moves one page of rows to the new key, and advances the cursor in the same write batch. Finishes the rotation if no
/// rows are left.
async fn rotate_page(
    ctx: &Arc<VaultContext>,
    domain: &TokenDomain,
    key_kind: RotationKind,
    running: Running,
) -> Result<(), Refusal> {
    let loaded = ctx.vaults.load(domain)?;
    let name = loaded.name()?;
    let rows = ctx.vaults.store.tokens(domain, running.after(), PAGE_TOKENS)?;
    let Some(last) = rows.last().map(|row| row.token.clone()) else {
        let (_finished, write) = running.finish(now());
        let mut writes = vec![Write::Vault(VaultWrite::Cursor(write))];
        if key_kind == RotationKind::IndexKey {
            let switch = KeyWrite::SwitchIndexKey { domain: domain.clone(), at: now() };
            writes.push(Write::Vault(VaultWrite::Key(switch)));
        }
        let key = if key_kind == RotationKind::IndexKey { "index" } else { "data" };
        let entry = ctx.log_entry(changed_event(None, &name, format!("the rotation of the {key} key is finished")));
        commit(ctx, unless_frozen(WriteBatch { writes, log_entries: vec![entry] }, &name)).await?;
        ctx.vaults.invalidate(domain);
        return Ok(());
    };
    let count = u32::try_from(rows.len()).unwrap_or(u32::MAX);
    let write = match key_kind {
        RotationKind::DataKey => reseal(ctx, &loaded, rows).await?,
        RotationKind::IndexKey => refingerprint(ctx, &loaded, rows).await?,
    };
    let (_running, cursor): (_, CursorWrite) = running.finish_page(last, count, now()).map_err(|_| Reason::Bug)?;
    let writes = [VaultWrite::Key(write), VaultWrite::Cursor(cursor)].into_iter().map(Write::Vault).collect();
    match commit(ctx, unless_frozen(WriteBatch { writes, log_entries: Vec::new() }, &name)).await {
        // The rotation was paused meanwhile: the page is done again later.
        Err(refusal) if refusal.reason == Reason::RotationState => Ok(()),
        outcome => outcome,
    }
}

async fn reseal(ctx: &Arc<VaultContext>, loaded: &LoadedDomain, rows: Vec<TokenRow>) -> Result<KeyWrite, Refusal> {
    let current = loaded.current_data_key().map(|key| key.number);
    let old = |row: &TokenRow| row.sealed.as_ref().is_some_and(|sealed| Some(sealed.key) != current);
    let rows: Vec<TokenRow> = rows.into_iter().filter(old).collect();
    let decrypted = decrypt(ctx, loaded, &rows).await?;
    // Rows that cannot be decrypted stay under their old key, which therefore cannot be retired.
    let readable_rows = readable_rows(&rows, &decrypted)?;
    let to_seal: Vec<_> = readable_rows.iter().map(|(row, card)| (&row.token, *card)).collect();
    let ciphertexts = encrypt(ctx, loaded, &to_seal).await?;
    let resealed = readable_rows.iter().zip(ciphertexts).filter_map(|((row, _), sealed)| {
        let before = row.sealed.as_ref()?;
        Some(ResealedCard { token: row.token.clone(), old_key: before.key, old_iv: before.iv, sealed: sealed? })
    });
    Ok(KeyWrite::Reseal { domain: loaded.domain.clone(), rows: resealed.collect() })
}

/// Returns the rows that decrypted to a card, each with its record. Logs an error for each row that failed to
/// decrypt.
pub(super) fn readable_rows<'a>(
    rows: &'a [TokenRow],
    decrypted: &'a [DecryptedRow],
) -> Result<Vec<(&'a TokenRow, &'a CardRecord)>, Refusal> {
    let mut readable_rows = Vec::with_capacity(rows.len());
    for (row, decrypted) in rows.iter().zip(decrypted) {
        match decrypted {
            DecryptedRow::Card(card) => readable_rows.push((row, card)),
            DecryptedRow::Tampered => {
                tracing::error!(token = %row.token, "the card row cannot be decrypted, so it keeps its old key and fingerprint")
            }
            DecryptedRow::UnknownKey => return Err(Reason::Contention.into()),
            DecryptedRow::NoCard => {}
        }
    }
    Ok(readable_rows)
}

async fn refingerprint(
    ctx: &Arc<VaultContext>,
    loaded: &LoadedDomain,
    rows: Vec<TokenRow>,
) -> Result<KeyWrite, Refusal> {
    let new_index_key = loaded.index_keys.iter().find(|key| key.state == VersionState::Backfilling);
    let new_index_key = new_index_key.ok_or(Reason::Contention)?;
    let decrypted = decrypt(ctx, loaded, &rows).await?;
    let readable_rows = readable_rows(&rows, &decrypted)?;
    let pans: Vec<_> = readable_rows.iter().map(|(_, card)| &card.pan).collect();
    let new_fingerprints = fingerprints(ctx, loaded, new_index_key, &pans).await?;
    let rows = readable_rows
        .iter()
        .zip(new_fingerprints)
        .map(|((row, _), fingerprint)| (row.token.clone(), fingerprint))
        .collect();
    Ok(KeyWrite::PutFingerprints { domain: loaded.domain.clone(), rows })
}

/// Retires every old version of a key that nothing depends on any more, and has the HSM destroy it. The caller must
/// keep others from changing domains meanwhile.
///
/// # Errors
/// `HSM`, `STORAGE`.
pub async fn retire_unused(ctx: &Arc<VaultContext>, domain: &TokenDomain) -> Result<(), Refusal> {
    // This runs in every round, even long after the rotation, so keep the cached data keys until a version is retired.
    ctx.vaults.invalidate_record(domain);
    let loaded = ctx.vaults.load(domain)?;
    let name = loaded.name()?;
    let previous = |state| state == VersionState::Previous;
    let mut retired = false;
    for key in loaded.data_keys.iter().filter(|key| previous(key.state)) {
        retired |= retire(
            ctx,
            &loaded,
            KeyWrite::RetireDataKey { domain: domain.clone(), number: DataKeyNumber(key.number.0), at: now() },
        )
        .await?;
    }
    for key in loaded.index_keys.iter().filter(|key| previous(key.state)) {
        retired |= retire_index(ctx, &loaded, key.number).await?;
    }
    for kek in loaded.keks.iter().filter(|kek| previous(kek.state)) {
        let write = KeyWrite::RetireKek { domain: domain.clone(), number: kek.number, at: now() };
        retired |= retire(ctx, &loaded, write).await?;
    }
    if retired {
        tracing::info!(domain = %name, "destroying the key versions that a rotation has replaced");
        ctx.vaults.invalidate(domain);
        destroy_marked_keys(ctx).await?;
    }
    Ok(())
}

/// Retires a version of a key, unless something still depends on it. Returns whether it did.
async fn retire(ctx: &Arc<VaultContext>, loaded: &LoadedDomain, write: KeyWrite) -> Result<bool, Refusal> {
    let name = loaded.name()?;
    match commit(ctx, unless_frozen(vault_batch(VaultWrite::Key(write)), &name)).await {
        Ok(()) => Ok(true),
        Err(refusal) if matches!(refusal.reason, Reason::VersionNeeded | Reason::VersionState) => Ok(false),
        Err(refusal) => Err(refusal),
    }
}

/// Removes the fingerprints under an index key, and retires it once it has none. Returns whether it did.
pub async fn retire_index(
    ctx: &Arc<VaultContext>,
    loaded: &LoadedDomain,
    number: IndexKeyNumber,
) -> Result<bool, Refusal> {
    loop {
        let domain = loaded.domain.clone();
        let at = now();
        let write = KeyWrite::RetireIndexKey { domain, number, fingerprints_max: PURGE_BATCH_MAX, at };
        if !retire(ctx, loaded, write).await? {
            return Ok(false);
        }
        let keys = ctx.vaults.store.index_keys(&loaded.domain)?;
        if keys.iter().any(|key| key.number == number && key.state == VersionState::Destroyed) {
            return Ok(true);
        }
    }
}

fn vault_batch(write: VaultWrite) -> WriteBatch {
    WriteBatch { writes: vec![Write::Vault(write)], log_entries: Vec::new() }
}

/// Returns the progress of a domain's rotations.
pub fn rotations(ctx: &VaultContext, domain: &TokenDomain) -> Result<Vec<RotationRow>, Refusal> {
    let rotation_of = |key_kind| ctx.vaults.store.rotation(domain, key_kind).map_err(Refusal::from);
    Ok([rotation_of(RotationKind::DataKey)?, rotation_of(RotationKind::IndexKey)?].into_iter().flatten().collect())
}
