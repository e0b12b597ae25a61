//! The keys that a console user may see, with their holders, backups, addresses and reported balances.

mod access;
mod addresses;
mod backups;
mod entry;

pub use backups::{BackupStates, backup_summary};

use super::response::{ApiError, ApiResult};
use super::sessions::ConsoleUser;
use crate::blocking;
use crate::features::activity::balances::{self, SignedBalances};
use crate::features::shares;
use crate::node::Node;
use addresses::Addresses;
use backups::BackupState;
use entry::Key;
use serde::Deserialize;
use serde_json::{Value, json};
use tally_domain::{DerivationPath, KekVersion, Material, NodeName, Refusal};

/// The number of keys per page. Each costs the derivation of its addresses.
const PAGE_SIZE: usize = 25;

/// The most balances shown for one key. A client chooses how many assets it reports.
const BALANCES_MAX: usize = 100;

/// The most versions shown for one KEK, newest first. A KEK that is rotated daily has thousands.
const KEK_VERSIONS_MAX: usize = 20;

/// A request for one page of keys.
#[derive(Deserialize)]
pub struct ListParams {
    /// A part of the key's or the tenant's name, in any letter case.
    search: String,
    /// Whether to list only the keys that are not known to be backed up.
    lacks_backup: bool,
    offset: usize,
}

#[derive(Deserialize)]
pub struct KeyParams {
    name: String,
}

#[derive(Deserialize)]
pub struct DeriveParams {
    name: String,
    path: String,
}

pub fn list(node: &Node, user: &ConsoleUser, params: &ListParams) -> ApiResult {
    blocking::run(|| {
        let (mut keys, backups) = (Key::all_visible(node, user), BackupStates::read(node));
        let (visible, search) = (keys.len(), params.search.trim().to_lowercase());
        let is_match = |name: &str| name.to_lowercase().contains(&search);
        let lacks_backup = |key: &Key| backups.of_key(key).is_some_and(|state| state != BackupState::BackedUp);
        keys.retain(|key| is_match(key.name().as_str()) || is_match(key.tenant().as_str()));
        keys.retain(|key| !params.lacks_backup || lacks_backup(key));
        let page: Vec<_> = keys.iter().skip(params.offset).take(PAGE_SIZE).collect();
        let reports = balances::latest(node, |tenant| page.iter().any(|key| key.tenant() == tenant));
        let rows: Vec<_> = page.iter().map(|key| overview(node, user, key, &backups, &reports)).collect();
        Ok(json!({
            "keys": rows, "matches": keys.len(), "visible": visible, "page_size": PAGE_SIZE,
            "backups": backup_summary(node, user),
        }))
    })
}

pub fn get(node: &Node, user: &ConsoleUser, params: &KeyParams) -> ApiResult {
    let key = Key::find_visible(node, user, &params.name)?;
    blocking::run(|| {
        let (backups, reports) = (BackupStates::read(node), balances::latest(node, |tenant| tenant == key.tenant()));
        let details = match &key {
            Key::Threshold(entry) => {
                let row = node.store.key(key.name()).map_err(Refusal::from)?;
                json!({ "epoch": entry.record.epoch.0, "shares_since": row.map(|row| row.updated_at.0) })
            }
            Key::Hsm(_) => {
                let versions = node.kek.keks().versions(key.name());
                let newest: Vec<_> = versions.iter().rev().take(KEK_VERSIONS_MAX).map(kek_version).collect();
                json!({ "versions": newest, "version_count": versions.len() })
            }
        };
        let addresses = addresses(user, &key);
        Ok(json!({
            "key": overview(node, user, &key, &backups, &reports), "details": details,
            "holders": holders(node, user, &key, &backups),
            "paths": addresses.as_ref().map(Addresses::declared).unwrap_or_default(),
            "has_children": addresses.is_some_and(|addresses| addresses.root.chain_code.is_some()),
            "treasury": user.bundle.treasury_paths(key.name()), "network": user.bundle.key_chain(key.name()),
        }))
    })
}

/// The addresses of a key at a path that the user has typed.
pub fn derive(node: &Node, user: &ConsoleUser, params: &DeriveParams) -> ApiResult {
    let key = Key::find_visible(node, user, &params.name)?;
    let path = DerivationPath::parse(&params.path).map_err(ApiError::invalid_parameter)?;
    let derived = blocking::run(|| addresses(user, &key)?.at(&path));
    Ok(json!(derived.ok_or_else(|| ApiError::invalid_parameter("the key has no address at this path"))?))
}

/// The URL of a node's console, if the bundle lists one.
pub fn console_url<'a>(user: &'a ConsoleUser, node: &NodeName) -> Option<&'a str> {
    user.bundle.console()?.relying_party.consoles.get(node).map(String::as_str)
}

fn addresses<'a>(user: &'a ConsoleUser, key: &'a Key) -> Option<Addresses<'a>> {
    Some(Addresses { bundle: &user.bundle, key: key.name(), root: key.wallet()? })
}

/// What both the list and the key's own screen show.
fn overview(
    node: &Node,
    user: &ConsoleUser,
    key: &Key,
    backups: &BackupStates<'_>,
    reports: &[SignedBalances],
) -> Value {
    let (kind, scheme, purpose) = match key {
        Key::Threshold(entry) => ("threshold", entry.record.scheme.as_str(), entry.record.purpose.as_str()),
        Key::Hsm(entry) => {
            let kind = if matches!(entry.record.material, Material::Kek { .. }) { "kek" } else { "hsm" };
            (kind, entry.record.algorithm(), entry.record.purpose.as_str())
        }
    };
    let (threshold, home, imported) = match key {
        Key::Threshold(entry) => {
            let threshold = entry.record.threshold;
            (Some([threshold.t(), threshold.n()]), None, entry.record.imported)
        }
        Key::Hsm(entry) => (None, Some(entry.record.home.as_str()), false),
    };
    json!({
        "name": key.name().as_str(), "tenant": key.tenant().as_str(), "kind": kind, "scheme": scheme,
        "purpose": purpose, "threshold": threshold, "home": home, "imported": imported, "state": key.state(node),
        "ceremony": key.ceremony(&user.bundle), "backup": backups.of_key(key),
        "main": addresses(user, key).and_then(|addresses| addresses.main()),
        "balances": reported_balances(key, reports),
    })
}

/// The key's balances in each client's latest summary, newest summary first.
fn reported_balances(key: &Key, reports: &[SignedBalances]) -> Vec<Value> {
    let summaries = reports.iter().map(|signed| &signed.summary).filter(|summary| summary.tenant == *key.tenant());
    let balances = summaries.flat_map(|summary| {
        // A summary is sorted by key.
        let first = summary.balances.partition_point(|balance| balance.key < *key.name());
        summary.balances.iter().skip(first).take_while(|balance| balance.key == *key.name()).map(move |balance| {
            json!({
                "client": summary.client.as_str(), "reported_at": summary.at.0, "chain": balance.chain,
                "asset": balance.asset, "amount": balance.amount, "block": balance.block,
                "block_time": balance.block_time.0, "addresses": balance.addresses,
            })
        })
    });
    balances.take(BALANCES_MAX).collect()
}

/// Each holder with its share's state, the reason why it cannot sign (`barred`), and its backup.
fn holders(node: &Node, user: &ConsoleUser, key: &Key, backups: &BackupStates<'_>) -> Vec<Value> {
    let backups = backups.by_holder(key);
    let holder = |name: &NodeName, share: &str, barred: &str| {
        let backup = backups.iter().find(|(holder, _)| *holder == name).map(|(_, state)| state);
        json!({
            "node": name.as_str(), "url": console_url(user, name), "share": share, "barred": barred, "backup": backup,
        })
    };
    match key {
        Key::Threshold(entry) => {
            let signers = entry.record.participants.iter().zip(shares::signers(&node.shares, entry));
            signers.map(|(name, signer)| holder(name, &signer.share, &signer.barred)).collect()
        }
        Key::Hsm(entry) => {
            let home = &entry.record.home;
            let is_reachable = home == node.name() || node.peers.status(home).reachable;
            vec![holder(home, "", if is_reachable { "" } else { "away" })]
        }
    }
}

fn kek_version(version: &KekVersion) -> Value {
    json!({ "number": version.number.0, "state": version.state.as_str(), "created_at": version.created_at.0 })
}
