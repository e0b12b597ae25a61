//! Names the chains, keys and paths that the verdict says nothing about.

use super::Report;
use crate::chain::is_evm;
use crate::model::Unwatched;
use crate::{logs, state};
use rusqlite::Connection;
use std::collections::BTreeSet;
use tally_domain::KeyName;

pub(super) fn list(report: &Report, db: &Connection) -> anyhow::Result<Vec<Unwatched>> {
    let mut keys = BTreeSet::from_iter(logs::paying_keys(db)?);
    let mut chains = BTreeSet::new();
    if let Some(bundle) = &report.view.bundle {
        keys.extend(bundle.wallet_keys().map(str::to_owned));
        chains.extend(bundle.assets.0.keys().map(|(chain, _)| chain.clone()));
    }
    keys.retain(|name| !report.chains.iter().flat_map(|chain| &chain.keys).any(|key| key.as_str() == name));
    // Statements reconcile a key that signs payment files.
    let bank_keys = "SELECT key FROM requests GROUP BY key HAVING min(kind = 'iso20022')";
    for key in state::select(db, bank_keys, [], |row| Ok(KeyName::parse(row.get_ref(0)?.as_str()?)?))? {
        if report.keys.contains(&key) {
            keys.remove(key.as_str());
        }
    }
    chains.retain(|id| report.chains.iter().all(|chain| chain.id != *id));
    let (unsupported, others): (BTreeSet<_>, BTreeSet<_>) = chains.into_iter().partition(|id| is_unsupported(id));
    let groups = [
        ("keys without a starting block", keys),
        ("chains that are not supported", unsupported),
        ("other chains of assets.toml", others),
    ];
    let groups = groups.into_iter().filter(|(_, names)| !names.is_empty());
    let mut all: Vec<_> = groups
        .map(|(subject, names)| Unwatched { subject: subject.into(), detail: Vec::from_iter(names).join(", ") })
        .collect();
    let evm_chains = || report.chains.iter().filter(|chain| is_evm(&chain.id));
    let evm_keys: BTreeSet<_> = evm_chains().flat_map(|chain| &chain.keys).collect();
    for chain in evm_chains() {
        let absent: Vec<_> = evm_keys.iter().filter(|key| !chain.keys.contains(key)).map(|key| key.as_str()).collect();
        if !absent.is_empty() {
            all.push(Unwatched {
                subject: format!("keys without a starting block on {}", chain.id),
                detail: absent.join(", "),
            });
        }
    }
    for chain in &report.chains {
        all.extend(chain.coverage.plan.unwatched.iter().chain(&chain.coverage.unwatched).cloned());
    }
    Ok(all)
}

pub(super) fn is_unsupported(chain: &str) -> bool {
    chain.starts_with("solana:") || chain.starts_with("tron:")
}
