//! Finds the keys that sign each input of a PSBT, and explains why an input is not the key's own.

use super::account::AddressType;
use super::coin::Coin;
use super::fault::{BadPsbt, PsbtFault, PsbtPart};
use super::fields::input;
use super::keys::{KeyDeriver, KeyOriginHint, hints};
use super::lock::Lock;
use super::maps::Map;
use super::prevout::{is_final, spends_anchor};
use super::psbt::Psbt;
use tally_domain::{Coded, DerivationPath, Scheme};

/// The reason that a coin is not recognised as the key's own.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum ForeignCoin {
    /// The key's scheme cannot spend the coin's script.
    #[error(
        "a key of scheme `{scheme}` cannot spend this type of coin: Taproot coins need a Taproot key, and all others \
         an ECDSA key. Spend the coins of each key in a transaction of their own"
    )]
    Scheme { scheme: Scheme },
    #[error("the coin is not at this key's address, and a key in an HSM has no child keys; spend only its own coins")]
    NoChildren,
    /// The input has no derivation path.
    #[error(
        "the input has no key path: add `{field}`, or give `--path` with the path of the coin's address. If the coin \
         is somebody else's, remove the input"
    )]
    NoKeyPath {
        /// The name of the PSBT field in most libraries.
        field: &'static str,
    },
    /// The coin belongs to the key, but not to the request's account.
    #[error(
        "the coin is at this key's path {path}, which is outside the request's path {account}; give a `--path` that \
         all inputs are below, or remove the input"
    )]
    OtherAccount {
        path: DerivationPath,
        /// The request's path.
        account: DerivationPath,
    },
    /// The stated key is ours, but the coin's script does not use it.
    #[error(
        "its key path gives this key's {path}, but that key does not lock the coin; correct the path, or add \
         `tapMerkleRoot` if it is a Taproot coin with scripts"
    )]
    OtherScript {
        /// The path of the stated key.
        path: DerivationPath,
    },
    /// The input has our fingerprint, but its path does not derive its public key.
    #[error(
        "its key path has this key's fingerprint, but this key does not derive the stated public key at that path; \
         correct the path. If it counts from an account below the key, give that account as `--path`"
    )]
    WrongPath,
    /// No stated key is ours, and none claims to be.
    #[error(
        "the coin belongs to another key: its key path has the fingerprint {stated}, and this key has {own}. Spend \
         only this key's coins, from a wallet that has its descriptor. For an account below the key, give `--path`"
    )]
    OtherKey {
        /// The first fingerprint in the input, in hex.
        stated: String,
        /// The fingerprint of the key's root, in hex.
        own: String,
    },
}

fn input_hints<'a>(map: &Map<'a>) -> impl Iterator<Item = KeyOriginHint<'a>> {
    hints(map, input::BIP32_DERIVATION, input::TAP_BIP32_DERIVATION)
}

/// Returns the paths, at or below the request's path, of the keys that sign for a coin. There is at least one.
pub(super) fn signing_paths(
    keys: &mut KeyDeriver<'_>,
    coin: &Coin<'_>,
    map: &Map<'_>,
) -> Result<Vec<DerivationPath>, PsbtFault> {
    let wallet = keys.wallet;
    let is_taproot = coin.lock == Lock::Single(AddressType::P2tr);
    if is_taproot != (wallet.scheme == Scheme::Taproot) {
        return Err(PsbtFault::Foreign(ForeignCoin::Scheme { scheme: wallet.scheme }));
    }
    let mut stated = Vec::new();
    for hint in input_hints(map) {
        stated.extend(keys.find(&hint)?);
    }
    let mut paths = Vec::new();
    let mut outside = None;
    for (path, _) in stated.iter().chain(&keys.account()?).filter(|(_, key)| coin.is_spendable_by(key)) {
        if !path.steps().starts_with(wallet.account.steps()) {
            outside = Some(path.clone());
        } else if !paths.contains(path) {
            paths.push(path.clone());
        }
    }
    if !paths.is_empty() {
        return Ok(paths);
    }
    Err(PsbtFault::Foreign(match (outside, stated.pop(), input_hints(map).next()) {
        _ if wallet.chain_code.is_none() => ForeignCoin::NoChildren,
        (Some(path), ..) => ForeignCoin::OtherAccount { path, account: wallet.account.clone() },
        (_, Some((path, _)), _) => ForeignCoin::OtherScript { path },
        (.., None) => ForeignCoin::NoKeyPath { field: key_path_field(wallet.scheme) },
        _ if claims_our_key(keys, map) => ForeignCoin::WrongPath,
        (.., Some(hint)) => ForeignCoin::OtherKey { stated: hint.fingerprint.to_string(), own: keys.fingerprint() },
    }))
}

/// The name that most libraries give the field with a key's derivation path.
pub(super) fn key_path_field(scheme: Scheme) -> &'static str {
    if scheme == Scheme::Taproot { "tapBip32Derivation" } else { "bip32Derivation" }
}

/// Whether an input has our fingerprint or one of our keys. This only selects the wording of a refusal.
fn claims_our_key(keys: &mut KeyDeriver<'_>, map: &Map<'_>) -> bool {
    input_hints(map).any(|hint| keys.has_our_fingerprint(&hint) == Ok(true) || matches!(keys.find(&hint), Ok(Some(_))))
}

/// Tells a PayJoin from a PSBT that was finalised too early. In a PayJoin (BIP-78), the payee has added and finalised
/// its own inputs, and the payer's are still unsigned.
pub(super) fn recognise_payjoin(bad: BadPsbt, psbt: &Psbt<'_>, keys: &mut KeyDeriver<'_>) -> BadPsbt {
    let (PsbtFault::Final, PsbtPart::Input(index)) = (&bad.fault, bad.part) else { return bad };
    let mut inputs = psbt.inputs.iter().zip(&psbt.tx.input);
    let has_unsigned = inputs.any(|(map, spends)| !is_final(map) && !spends_anchor(map, spends.previous_output));
    let is_foreign = psbt.inputs.get(index).is_some_and(|map| !claims_our_key(keys, map));
    if has_unsigned && is_foreign { PsbtFault::PayJoin { input: index }.into() } else { bad }
}
