//! Bitcoin: finds and verifies the signatures of watched keys in a transaction, and reads what a signed PSBT spends.
//!
//! A *coin* is a transaction output, named by its outpoint. A *script* is an output's locking script.

mod header;
mod request;
mod signatures;
mod transaction;

pub use header::HeaderFields;
pub use request::{Payment, tree_scripts};
pub use signatures::{Input, KeyUse};
pub use transaction::{BadTransaction, Coin, Output, Transaction};

use bitcoin::secp256k1::PublicKey;
use bitcoin::{Address, Script};
use tally_chains::Wallet;
use tally_chains::bitcoin::{AddressType, library_network};
use tally_domain::{DerivationPath, ExactNetwork};

/// The scripts of the child key at `path`, one for each address type of the key's scheme. It is empty if the key has no
/// such child, or cannot be used on Bitcoin.
pub fn scripts(wallet: &Wallet, path: &DerivationPath) -> Vec<Vec<u8>> {
    let Some(key) = wallet.key_at(path).and_then(|key| PublicKey::from_slice(&key).ok()) else { return Vec::new() };
    AddressType::for_scheme(wallet.scheme).iter().map(|kind| kind.script(&key).into_bytes()).collect()
}

/// The address of a script. Returns `None` for a script that has none, such as `OP_RETURN`.
pub fn address(script: &[u8], network: ExactNetwork) -> Option<String> {
    Address::from_script(Script::from_bytes(script), library_network(network)).ok().map(|address| address.to_string())
}
