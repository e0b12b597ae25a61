//! The public parts of keys, against which results are verified.
//!
//! A key is accepted if two nodes report it, and is then kept. One node's report suffices for a single call if it
//! matches a pin in the configuration. One compromised node therefore cannot substitute its own key.

use crate::Agent;
use crate::problem::Problem;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::StatusCode;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_chains::evm_address;
use tally_cli_support::{crosscheck, public_key};
use tally_client::{ClientError, ExactBacking, ExactKeyDetails, ExactKeyInfo};
use tally_domain::algorithm::{Algorithm, Curve};
use tally_domain::{DerivationPath, ExactNetwork, KeyName, Purpose, Scheme};

/// The state of a key whose creation is not complete.
const PENDING: &str = "pending";

/// It holds only keys that the configuration names.
#[derive(Default)]
pub(crate) struct KeyCache(Mutex<BTreeMap<KeyName, Arc<ExactKeyDetails>>>);

/// A key as the nodes report it now.
pub(crate) struct Fetched {
    pub(crate) key: Arc<ExactKeyDetails>,
    /// Whether two nodes have reported it, or the profile has only one.
    pub(crate) is_confirmed: bool,
}

impl Agent {
    /// Keeps the cached keys across a reload, which may happen during an outage. A changed pin applies to them too.
    pub(crate) fn inherit_keys(&self, previous: &Self) {
        let published = self.config.jwks.values().flat_map(|set| &set.keys);
        let named: BTreeSet<_> = self.config.served_keys().chain(published).collect();
        let mut keys = previous.keys.0.lock().clone();
        keys.retain(|name, details| named.contains(name) && self.check_pins(&details.key).is_ok());
        *self.keys.0.lock() = keys;
    }

    /// Returns a key from the cache, so its state may be out of date.
    pub(crate) async fn key(&self, name: &KeyName) -> Result<Arc<ExactKeyDetails>, Problem> {
        let cached = self.keys.0.lock().get(name).cloned();
        match cached {
            Some(key) => Ok(key),
            None => self.fetch_key(name).await,
        }
    }

    /// Asks the nodes for a key, even if it is in the cache.
    pub(crate) async fn fetch_key(&self, name: &KeyName) -> Result<Arc<ExactKeyDetails>, Problem> {
        Ok(Box::pin(self.fetch_and_compare(name)).await?.key)
    }

    pub(crate) async fn fetch_and_compare(&self, name: &KeyName) -> Result<Fetched, Problem> {
        let Fetched { key, is_confirmed } = self.agreed_report(name).await?;
        if key.key.name != *name {
            return Err(Problem::wrong_answer(format_args!("it describes another key than {name}")));
        }
        self.check_pins(&key.key)?;
        let is_pinned =
            self.config.keys.get(name).is_some_and(|pins| pins.public_key.is_some() || pins.address.is_some())
                || self.config.listings(name).next().is_some();
        // A KEK has no public key that a node could substitute.
        if !is_confirmed && !is_pinned && !matches!(key.key.backing, ExactBacking::Kek { .. }) {
            return Err(unconfirmed(name));
        }
        let mut cache = self.keys.0.lock();
        if cache.get(name).is_some_and(|known| !is_same_key(known, &key)) {
            return Err(Problem::wrong_answer(format_args!("key {name} has changed since the agent started")));
        }
        // If a key's creation is not completed, another key can get its name. A pin does not cover all of a report.
        if key.key.state != PENDING && is_confirmed {
            cache.insert(name.clone(), key.clone());
        }
        Ok(Fetched { key, is_confirmed })
    }

    /// Returns the first report on which two nodes agree, or else the only report.
    async fn agreed_report(&self, name: &KeyName) -> Result<Fetched, Problem> {
        // A node that the profile lists twice must not agree with itself.
        let endpoints = self.client.endpoints().map(|endpoint| endpoint.trim_end_matches('/'));
        let nodes: BTreeMap<_, _> = endpoints.zip((0..).map_while(|index| self.client.pinned(index))).collect();
        let mut calls: FuturesUnordered<_> = nodes.values().map(|node| node.exact_key(name)).collect();
        let mut reports = Vec::new();
        let mut errors = Vec::new();
        while let Some(outcome) = calls.next().await {
            match outcome {
                Ok(report) => {
                    if let Some(report) = agreed(&mut reports, report) {
                        return Ok(Fetched { key: Arc::new(report), is_confirmed: true });
                    }
                }
                Err(error) => errors.push(error),
            }
        }
        match (reports.pop(), errors.into_iter().min_by_key(ClientError::is_transient)) {
            (Some(report), _) if reports.is_empty() => {
                Ok(Fetched { key: Arc::new(report), is_confirmed: nodes.len() == 1 })
            }
            (Some(_), _) => Err(Problem::wrong_answer(format_args!("the nodes disagree about key {name}"))),
            (None, error) => Err(error.unwrap_or(ClientError::Deadline { endpoint: "the cluster".into() }).into()),
        }
    }

    fn check_pins(&self, key: &ExactKeyInfo) -> Result<(), Problem> {
        let root = DerivationPath::default();
        // Pins are compared with values that are computed from the same root as every child key.
        if matches!(key.backing, ExactBacking::Threshold { .. }) && child_key(key, &root)? != key.public_key {
            return Err(Problem::wrong_answer("a key's xpub does not match its public key"));
        }
        if self.config.listings(&key.name).next().is_some() && !can_be_a_version(key) {
            let detail = format!(
                "Only signing keys in an HSM that cannot hold funds can be listed in `versions`, and {} is not one.",
                key.name
            );
            return Err(Problem::new(StatusCode::BAD_REQUEST, "KEY_NOT_SERVED", detail));
        }
        let is_public_key = |pin: &String| {
            key.backing.xpub() == Some(pin.as_str())
                || (!pin.is_empty() && hex::encode(&key.public_key).eq_ignore_ascii_case(pin.trim_start_matches("0x")))
        };
        let mut matches = self.config.listings(&key.name).all(|version| is_public_key(&version.public_key));
        if let Some(pins) = self.config.keys.get(&key.name) {
            let addresses = addresses(key, &root)?;
            let is_address = |pin: &String| {
                addresses.iter().any(|(kind, own)| own == pin || (*kind == "evm" && own.eq_ignore_ascii_case(pin)))
            };
            matches &=
                pins.public_key.as_ref().is_none_or(is_public_key) && pins.address.as_ref().is_none_or(is_address);
        }
        if matches {
            return Ok(());
        }
        let detail = format!(
            "The nodes' key {0} does not have the `public_key` or `address` that the agent's configuration pins. \
             Compare it with `tally key show {0}`.",
            key.name
        );
        Err(Problem::new(StatusCode::BAD_GATEWAY, "PIN_MISMATCH", detail))
    }
}

/// Whether `versions` may list a key. The address of a key that can hold funds must not change behind its name.
pub fn can_be_a_version(key: &ExactKeyInfo) -> bool {
    key.backing.hsm_public_key().is_some_and(|public_key| match public_key.scheme().algorithm() {
        Algorithm::Ecdsa(Curve::Secp256k1) | Algorithm::Ed25519 => key.purpose == Purpose::Message,
        Algorithm::Ecdsa(Curve::P256 | Curve::P384) | Algorithm::Rsa(..) => true,
    })
}

pub(crate) fn unconfirmed(name: &KeyName) -> Problem {
    let detail = format!(
        "Only one node has reported key {name}. Repeat the call when another is reachable, or pin the key's \
         `public_key` in the agent's configuration. For child keys, pin its xpub."
    );
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "NODES_UNAVAILABLE", detail)
}

/// Returns a report if an earlier one agrees with it. Otherwise adds it to the earlier ones.
fn agreed(earlier: &mut Vec<ExactKeyDetails>, report: ExactKeyDetails) -> Option<ExactKeyDetails> {
    // The addresses also depend on these values, of which the network can change with the bundle.
    let uses =
        |ExactKeyDetails { key, .. }: &ExactKeyDetails| (key.purpose, key.network.clone(), key.evm_address.is_some());
    match earlier.iter().position(|other| is_same_key(other, &report) && uses(other) == uses(&report)) {
        // One node alone must not be able to hold a key back.
        Some(index) if report.key.state == PENDING => Some(earlier.swap_remove(index)),
        Some(_) => Some(report),
        None => {
            earlier.push(report);
            None
        }
    }
}

fn is_same_key(one: &ExactKeyDetails, other: &ExactKeyDetails) -> bool {
    let identity = |key: &ExactKeyDetails| {
        let chain_code = match key.key.backing {
            ExactBacking::Threshold { chain_code, .. } => chain_code,
            _ => None,
        };
        let kind = (key.key.backing.kind(), key.exact_scheme.clone(), key.exact_purpose.clone());
        (kind, key.key.public_key.clone(), key.key.backing.xpub().map(String::from).ok_or(chain_code))
    };
    identity(one) == identity(other)
}

/// Returns the key that verifies the signatures at a path, in the form in which nodes return it.
pub(crate) fn child_key(key: &ExactKeyInfo, path: &DerivationPath) -> Result<Vec<u8>, Problem> {
    let derived = match &key.backing {
        ExactBacking::Threshold { scheme: Scheme::Taproot, xpub, .. } => {
            xpub.as_ref().and_then(|xpub| crosscheck::taproot_child(xpub, path.steps()).ok())
        }
        ExactBacking::Threshold { .. } => public_key::wallet(key, path).ok().and_then(|wallet| wallet.key_at(path)),
        _ if path.is_root() => Some(key.public_key.clone()),
        _ => return Err(Problem::invalid("a key in an HSM has no child keys; omit `path`")),
    };
    derived.ok_or_else(|| Problem::wrong_answer("no child key can be derived from the key that it reports"))
}

/// Computes the addresses at a path, by type: `evm`, `solana`, `tron`, or a Bitcoin type such as `p2wpkh`. Leaves out
/// those from which the key could not spend.
pub(crate) fn addresses(key: &ExactKeyInfo, path: &DerivationPath) -> Result<BTreeMap<&'static str, String>, Problem> {
    let mut addresses = BTreeMap::new();
    let Ok(wallet) = public_key::wallet(key, path) else { return Ok(addresses) };
    if key.evm_address.is_some() && key.network.as_deref().and_then(ExactNetwork::of_chain).is_none() {
        let address = wallet.key_at(path).and_then(|child| evm_address(&child).ok());
        addresses.insert("evm", address.ok_or_else(|| Problem::wrong_answer("the key has no EVM address"))?);
    }
    if key.purpose == Purpose::Transaction {
        for own in wallet.addresses(key.network.as_deref()).unwrap_or_default() {
            addresses.insert(if own.kind.is_empty() { own.network.main().name() } else { own.kind }, own.address);
        }
    }
    Ok(addresses)
}
