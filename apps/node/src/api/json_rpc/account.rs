//! Resolves the accounts configured for the JSON-RPC endpoint to EVM addresses.

use crate::config;
use crate::node::Node;
use tally_domain::{HsmPublicKey, KeyName, Scheme};

/// A key that the endpoint may use.
#[derive(Debug, Clone)]
pub struct Account {
    pub address: String,
    pub configured: config::Account,
}

/// The configured accounts that exist and have an address, in the order of the configuration.
pub fn all(node: &Node, configured: &[config::Account]) -> Vec<Account> {
    let account = |configured: &config::Account| {
        Some(Account { address: address(node, configured)?, configured: configured.clone() })
    };
    configured.iter().filter_map(account).collect()
}

fn address(node: &Node, configured: &config::Account) -> Option<String> {
    let point = match node.keys.get(&configured.key) {
        Some(entry) if entry.record.scheme == Scheme::EcdsaSecp256k1 && entry.has_final_addresses() => {
            let record = &entry.record;
            let point = tally_mpc::derive(record.scheme, &record.public_key, &record.chain_code, &configured.path.0);
            point.ok()?.public_key
        }
        Some(_) => return None,
        None => hsm_public_key(node, &configured.key).filter(|_| configured.path.0.is_root())?,
    };
    tally_chains::evm_address(&point).ok()
}

fn hsm_public_key(node: &Node, key: &KeyName) -> Option<Vec<u8>> {
    let entry = node.hsm_keys.get(key)?;
    entry.record.public_key().and_then(HsmPublicKey::secp256k1_compressed).map(|point| point.to_vec())
}
