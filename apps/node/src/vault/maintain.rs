//! Background maintenance of token domains: rotates keys page by page, destroys keys that are marked for destruction,
//! purges deleted domains, and evicts data keys from memory. All of this resumes after a crash.

use super::{OpenedRow, domain_of, fingerprints, forget_log, open, seal};
use crate::disk::commit;
use crate::node::backoff::Backoff;
use crate::node::vaults::Loaded;
use crate::node::{Node, now};
use crate::timings::{Task, timings};
use crate::wire::reply;
use std::sync::Arc;
use std::time::Instant;
use tally_domain::ports::hsm::{Seal, StrictKey, VaultKey};
use tally_domain::ports::store::tokens::{
    CursorWrite, DoomedKey, KekKind, KeyWrite, Resealed, Rotated, RotationRow, TokenRow, VaultWrite, WrappedKey,
};
use tally_domain::ports::store::{Step, Write};
use tally_domain::token::{DataKeyNumber, DomainState, IndexKeyNumber, TokenDomain, VersionState};
use tally_domain::{KeyName, Reason, Refusal};
use tally_signer::freeze::unless_frozen;
use tally_signer::tokens::changed_leaf;
use tally_tokenization::Pan;
use tally_tokenization::bind::data_key_aad;
use tally_tokenization::rotation::{PAGE_TOKENS, Rotation, Running};

/// Pages of one rotation in one round, so that other rotations get their turn.
const PAGES_MAX: u32 = 16;

/// Maximum rows of a deleted domain, or fingerprints of an old index key, that one write batch removes.
const PURGED_MAX: u32 = 1_000;

/// Does the vault's background work for as long as the node runs.
pub async fn run_maintenance(node: Arc<Node>) {
    let mut backoff = Backoff::default();
    loop {
        let woken = node.vaults.work.notified();
        let _late = tokio::time::timeout(timings().vault, woken).await;
        node.vaults.expire();
        if !backoff.is_due(Instant::now()) {
            continue;
        }
        match round(&node).await {
            Ok(()) => {
                if backoff.worked() {
                    tracing::info!("token domain maintenance has resumed");
                }
            }
            Err(refusal) => {
                if backoff.failed(refusal.reason.as_str(), Instant::now()) {
                    tracing::warn!(%refusal, "token domain maintenance failed and will be retried");
                }
            }
        }
        node.metrics.round_done(Task::Vault);
    }
}

async fn round(node: &Arc<Node>) -> Result<(), Refusal> {
    destroy_doomed(node).await?;
    for row in node.vaults.store.token_domains()? {
        let Some(held) = held(node, &row.domain) else { continue };
        if node.freezes.known().check(&held).is_err() {
            continue;
        }
        if row.state == DomainState::Deleted {
            purge(node, &row.domain).await?;
            continue;
        }
        let loaded = node.vaults.load(&row.domain)?;
        rewrap(node, &loaded).await?;
        for what in [Rotated::DataKey, Rotated::IndexKey] {
            rotate(node, &row.domain, what).await?;
        }
    }
    Ok(())
}

/// Returns a domain's key name in the cluster, if this node is its home node.
fn held(node: &Node, domain: &TokenDomain) -> Option<KeyName> {
    let name = KeyName::parse(domain.name.as_str()).ok()?;
    let held = node.hsm_keys.get(&name)?;
    let ours = domain_of(&held.record).is_ok_and(|of| of == *domain) && held.record.home == *node.name();
    ours.then_some(name)
}

/// Destroys the HSM's keys that are marked for destruction.
///
/// # Errors
/// `HSM`, `STORAGE`.
pub async fn destroy_doomed(node: &Arc<Node>) -> Result<(), Refusal> {
    let doomed = node.vaults.store.doomed_keys()?;
    if doomed.is_empty() {
        return Ok(());
    }
    for key in doomed {
        let destroyed = match key {
            DoomedKey::Kek(kek) if kek.kind == KekKind::Sealing => node.hsm.destroy_kek(kek.object).await,
            DoomedKey::Kek(kek) => node.hsm.destroy_vault_key(VaultKey::Wrapping(kek.object)).await,
            DoomedKey::Index(id) => node.hsm.destroy_vault_key(VaultKey::Index(id)).await,
        };
        destroyed.map_err(|e| reply::of_hsm(&e))?;
        commit(node, vault_step(VaultWrite::Gone(key))).await?;
        tracing::info!("a key of a token domain was destroyed");
    }
    forget_log(node).await;
    Ok(())
}

async fn purge(node: &Arc<Node>, domain: &TokenDomain) -> Result<(), Refusal> {
    while node.vaults.store.has_rows(domain)? {
        commit(node, vault_step(VaultWrite::PurgeDomain { domain: domain.clone(), tokens_max: PURGED_MAX })).await?;
        if !node.vaults.store.has_rows(domain)? {
            forget_log(node).await;
        }
    }
    Ok(())
}

/// Wraps data keys with the current KEK, unless they are about to be destroyed with their old one.
///
/// # Errors
/// `HSM`, `STORAGE`, `TAMPERED`.
pub async fn rewrap(node: &Arc<Node>, loaded: &Loaded) -> Result<(), Refusal> {
    let Some(current) = loaded.current_kek() else { return Ok(()) };
    let rotation = node.vaults.store.rotation(&loaded.domain, Rotated::DataKey)?;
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
                let from_seal = Seal { kek: old.kek.object, aad: aad.clone() };
                node.hsm.rewrap(from_seal, from.wrapped.clone(), Seal { kek: current.kek.object, aad }).await
            }
            KekKind::Wrapping => {
                let strict = StrictKey { kek: old.kek.object, wrapped: from.wrapped.clone() };
                node.hsm.rewrap_strict_key(strict, current.kek.object).await
            }
        };
        let wrapped = wrapped.map_err(|e| reply::of_hsm(&e))?;
        let to = WrappedKey { kek: from.kek.clone(), kek_version: current.number, wrapped };
        let write = KeyWrite::Rewrap { domain: loaded.domain.clone(), number: key.number, from: from.clone(), to };
        commit(node, unless_frozen(vault_step(VaultWrite::Key(write)), &loaded.name()?)).await?;
        node.vaults.forget(&loaded.domain);
    }
    Ok(())
}

async fn rotate(node: &Arc<Node>, domain: &TokenDomain, what: Rotated) -> Result<(), Refusal> {
    for _ in 0..PAGES_MAX {
        let row = node.vaults.store.rotation(domain, what)?;
        let Some(row) = row else { return Ok(()) };
        let shred = row.shred;
        match Rotation::of(domain.clone(), row) {
            Rotation::Paused(_) => return Ok(()),
            Rotation::Finished(finished) => {
                let _changing = node.vaults.change().await;
                drop(finished);
                return if shred { retire_emptied(node, domain).await } else { Ok(()) };
            }
            Rotation::Running(running) => page(node, domain, what, running).await?,
        }
    }
    // More pages remain, so start the next round immediately.
    node.vaults.work.notify_one();
    Ok(())
}

/// Moves one page of rows to the new key, and advances the cursor in the same write batch. Finishes the rotation if no
/// rows are left.
async fn page(node: &Arc<Node>, domain: &TokenDomain, what: Rotated, running: Running) -> Result<(), Refusal> {
    let loaded = node.vaults.load(domain)?;
    let name = loaded.name()?;
    let rows = node.vaults.store.tokens(domain, running.after(), PAGE_TOKENS)?;
    let Some(last) = rows.last().map(|row| row.token.clone()) else {
        let (_finished, write) = running.finish(now());
        let mut writes = vec![Write::Vault(VaultWrite::Cursor(write))];
        if what == Rotated::IndexKey {
            let switch = KeyWrite::SwitchIndexKey { domain: domain.clone(), at: now() };
            writes.push(Write::Vault(VaultWrite::Key(switch)));
        }
        let key = if what == Rotated::IndexKey { "index" } else { "data" };
        let leaf = node.leaf(changed_leaf(None, &name, format!("the rotation of the {key} key is finished")));
        commit(node, unless_frozen(Step { writes, leaves: vec![leaf] }, &name)).await?;
        node.vaults.forget(domain);
        return Ok(());
    };
    let count = u32::try_from(rows.len()).unwrap_or(u32::MAX);
    let write = match what {
        Rotated::DataKey => reseal(node, &loaded, rows).await?,
        Rotated::IndexKey => refingerprint(node, &loaded, rows).await?,
    };
    let (_running, cursor): (_, CursorWrite) = running.page(last, count, now()).map_err(|_| Reason::Bug)?;
    let writes = [VaultWrite::Key(write), VaultWrite::Cursor(cursor)].into_iter().map(Write::Vault).collect();
    match commit(node, unless_frozen(Step { writes, leaves: Vec::new() }, &name)).await {
        // The rotation was paused meanwhile: the page is done again later.
        Err(refusal) if refusal.reason == Reason::RotationState => Ok(()),
        outcome => outcome,
    }
}

async fn reseal(node: &Arc<Node>, loaded: &Loaded, rows: Vec<TokenRow>) -> Result<KeyWrite, Refusal> {
    let current = loaded.current_data_key().map(|key| key.number);
    let old = |row: &TokenRow| row.sealed.as_ref().is_some_and(|sealed| Some(sealed.key) != current);
    let rows: Vec<TokenRow> = rows.into_iter().filter(old).collect();
    let opened = open(node, loaded, &rows).await?;
    // Rows that cannot be decrypted stay under their old key, which therefore cannot be retired.
    let readable = readable(&rows, &opened)?;
    let to_seal: Vec<_> = readable.iter().map(|(row, pan)| (&row.token, *pan)).collect();
    let seals = seal(node, loaded, &to_seal).await?;
    let resealed = readable.iter().zip(seals).filter_map(|((row, _), sealed)| {
        let before = row.sealed.as_ref()?;
        Some(Resealed { token: row.token.clone(), from: before.key, old_iv: before.iv, sealed: sealed? })
    });
    Ok(KeyWrite::Reseal { domain: loaded.domain.clone(), rows: resealed.collect() })
}

/// Returns the rows that decrypted to a card number, each with its number. Logs an error for each row that failed to
/// decrypt.
fn readable<'a>(rows: &'a [TokenRow], opened: &'a [OpenedRow]) -> Result<Vec<(&'a TokenRow, &'a Pan)>, Refusal> {
    let mut readable = Vec::with_capacity(rows.len());
    for (row, opened) in rows.iter().zip(opened) {
        match opened {
            OpenedRow::Pan(pan) => readable.push((row, pan)),
            OpenedRow::Tampered => {
                tracing::error!(token = %row.token, "the card row cannot be decrypted, so it keeps its old key and fingerprint")
            }
            OpenedRow::OtherKeys => return Err(Reason::Contention.into()),
            OpenedRow::Nothing => {}
        }
    }
    Ok(readable)
}

async fn refingerprint(node: &Arc<Node>, loaded: &Loaded, rows: Vec<TokenRow>) -> Result<KeyWrite, Refusal> {
    let filling = loaded.index_keys.iter().find(|key| key.state == VersionState::Filling);
    let filling = filling.ok_or(Reason::Contention)?;
    let opened = open(node, loaded, &rows).await?;
    let readable = readable(&rows, &opened)?;
    let pans: Vec<_> = readable.iter().map(|(_, pan)| *pan).collect();
    let prints = fingerprints(node, loaded, filling, &pans).await?;
    let rows = readable.iter().zip(prints).map(|((row, _), print)| (row.token.clone(), print)).collect();
    Ok(KeyWrite::PutFingerprints { domain: loaded.domain.clone(), rows })
}

/// Retires every old version of a key that nothing depends on any more, and has the HSM destroy it. The caller must
/// keep others from changing domains meanwhile.
///
/// # Errors
/// `HSM`, `STORAGE`.
pub async fn retire_emptied(node: &Arc<Node>, domain: &TokenDomain) -> Result<(), Refusal> {
    // This runs in every round, even long after the rotation, so keep the cached data keys until a version is retired.
    node.vaults.forget_record(domain);
    let loaded = node.vaults.load(domain)?;
    let name = loaded.name()?;
    let previous = |state| state == VersionState::Previous;
    let mut retired = false;
    for key in loaded.data_keys.iter().filter(|key| previous(key.state)) {
        retired |= retire(
            node,
            &loaded,
            KeyWrite::RetireDataKey { domain: domain.clone(), number: DataKeyNumber(key.number.0), at: now() },
        )
        .await?;
    }
    for key in loaded.index_keys.iter().filter(|key| previous(key.state)) {
        retired |= retire_index(node, &loaded, key.number).await?;
    }
    for kek in loaded.keks.iter().filter(|kek| previous(kek.state)) {
        let write = KeyWrite::RetireKek { domain: domain.clone(), number: kek.number, at: now() };
        retired |= retire(node, &loaded, write).await?;
    }
    if retired {
        tracing::info!(domain = %name, "destroying the key versions that a rotation has replaced");
        node.vaults.forget(domain);
        destroy_doomed(node).await?;
    }
    Ok(())
}

/// Retires a version of a key, unless something still depends on it. Returns whether it did.
async fn retire(node: &Arc<Node>, loaded: &Loaded, write: KeyWrite) -> Result<bool, Refusal> {
    let name = loaded.name()?;
    match commit(node, unless_frozen(vault_step(VaultWrite::Key(write)), &name)).await {
        Ok(()) => Ok(true),
        Err(refusal) if matches!(refusal.reason, Reason::VersionNeeded | Reason::VersionState) => Ok(false),
        Err(refusal) => Err(refusal),
    }
}

/// Removes the fingerprints under an index key, and retires it once it has none. Returns whether it did.
pub async fn retire_index(node: &Arc<Node>, loaded: &Loaded, number: IndexKeyNumber) -> Result<bool, Refusal> {
    loop {
        let (domain, at) = (loaded.domain.clone(), now());
        let write = KeyWrite::RetireIndexKey { domain, number, fingerprints_max: PURGED_MAX, at };
        if !retire(node, loaded, write).await? {
            return Ok(false);
        }
        let keys = node.vaults.store.index_keys(&loaded.domain)?;
        if keys.iter().any(|key| key.number == number && key.state == VersionState::Destroyed) {
            return Ok(true);
        }
    }
}

fn vault_step(write: VaultWrite) -> Step {
    Step { writes: vec![Write::Vault(write)], leaves: Vec::new() }
}

/// Returns the progress of a domain's rotations.
pub fn rotations(node: &Node, domain: &TokenDomain) -> Result<Vec<RotationRow>, Refusal> {
    let of = |what| node.vaults.store.rotation(domain, what).map_err(Refusal::from);
    Ok([of(Rotated::DataKey)?, of(Rotated::IndexKey)?].into_iter().flatten().collect())
}
