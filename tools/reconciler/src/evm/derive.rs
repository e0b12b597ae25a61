//! Derives a key's addresses, a part in each pass. The earlier addresses stay watched until all new ones are known.

use super::store::{Int, Store};
use crate::config::{KeyOnChain, PathRange};
use alloy_primitives::Address;
use anyhow::Context as _;
use rusqlite::params;
use tally_chains::Wallet;
use tally_domain::DerivationPath;
use tally_settlement::evm::Parent;

/// The number of addresses in one part. It takes under a second, for which the search of new blocks waits.
const DERIVED_AT_ONCE: usize = 5_000;

pub(super) enum Derivation {
    Unchanged,
    Unfinished { done: u64, total: u64 },
    Replaced,
}

pub(super) fn advance(store: Store<'_>, key: &KeyOnChain, wallet: &Wallet) -> anyhow::Result<Derivation> {
    let ranges: Vec<_> = key.paths.iter().map(ToString::to_string).collect();
    let public_key = hex::encode(&wallet.public_key);
    let history = format!("{public_key} {} ", key.starting_block);
    let settings = format!("{history}{}", ranges.join(" "));
    let name = key.name.as_str();
    let stored = store.value::<String>("SELECT settings FROM evm_keys WHERE chain = ?1 AND key = ?2", params![name])?;
    if stored.as_ref() == Some(&settings) {
        return Ok(Derivation::Unchanged);
    }
    let progress = "SELECT done FROM evm_derivations WHERE chain = ?1 AND key = ?2 AND settings = ?3";
    let before = store.value(progress, params![name, settings])?.map_or(0, |Int(done)| done);
    let part = next_part(key, wallet, before)?;
    let done = before + part.len() as u64;
    store.atomically(|| {
        if before == 0 {
            store.run("DELETE FROM evm_derived WHERE chain = ?1 AND key = ?2", params![name])?;
        }
        for (address, path) in &part {
            let row = params![name, address.as_slice(), path.to_string()];
            store.run("INSERT OR IGNORE INTO evm_derived VALUES (?1, ?2, ?3, ?4)", row)?;
        }
        if part.len() == DERIVED_AT_ONCE {
            let row = params![name, settings, Int(done)];
            store.run("INSERT OR REPLACE INTO evm_derivations VALUES (?1, ?2, ?3, ?4)", row)?;
            return Ok(Derivation::Unfinished { done, total: key.paths.iter().map(PathRange::count).sum() });
        }

        let stored = stored.unwrap_or_default();
        if !stored.starts_with(&public_key) {
            store.run("DELETE FROM evm_books WHERE chain = ?1 AND key = ?2", params![name])?;
        }
        // New paths alone bring no signed allowance, because a path is watched from its first signature.
        if stored.starts_with(&history) {
            store.reopen_own_books(key)?;
        } else {
            store.move_start(key)?;
            store.await_allowances()?;
        }
        watch_derived(store, key, &settings)?;
        Ok(Derivation::Replaced)
    })
}

/// Derives the addresses that follow the first `skipped` ones.
fn next_part(key: &KeyOnChain, wallet: &Wallet, mut skipped: u64) -> anyhow::Result<Vec<(Address, DerivationPath)>> {
    let mut part = Vec::new();
    for range in &key.paths {
        let rest = range.first(skipped).map_or_else(|| Some(range.clone()), |done| range.without(&done).pop());
        skipped = skipped.saturating_sub(range.count());
        let Some(rest) = rest.filter(|_| part.len() < DERIVED_AT_ONCE) else { continue };
        let (PathRange::One(top) | PathRange::Children { parent: top, .. }) = range;
        let no_address = || format!("key `{}` has no EVM address at {range}; correct its `paths`", key.name);
        let top = Parent::at(wallet, top).with_context(no_address)?;
        for path in rest.paths().take(DERIVED_AT_ONCE - part.len()) {
            let address = match range {
                PathRange::One(_) => Some(top.address()),
                PathRange::Children { .. } => path.steps().last().and_then(|index| top.child(*index)),
            };
            part.push((address.with_context(no_address)?, path));
        }
    }
    Ok(part)
}

fn watch_derived(store: Store<'_>, key: &KeyOnChain, settings: &str) -> anyhow::Result<()> {
    let name = key.name.as_str();
    for table in ["evm_keys", "evm_addresses", "evm_derivations"] {
        store.run(&format!("DELETE FROM {table} WHERE chain = ?1 AND key = ?2"), params![name])?;
    }

    let copy = "INSERT INTO evm_addresses (chain, key, address, path)
                SELECT * FROM evm_derived WHERE chain = ?1 AND key = ?2";
    let count = store.run(copy, params![name])? as u64;
    store.run("DELETE FROM evm_derived WHERE chain = ?1 AND key = ?2", params![name])?;
    let row = params![name, settings, Int(key.starting_block), Int(count)];
    store.run("INSERT INTO evm_keys VALUES (?1, ?2, ?3, ?4, NULL, ?5, 0)", row)?;
    // The logs are read again, for the addresses outside the ranges.
    store.run("UPDATE evm_chains SET request = 0 WHERE chain = ?1", &[])?;
    store.rescan_after(key.starting_block)
}
