//! Converts a key's public part to a wallet or a JSON Web Key.

use crate::output::UsageError;
use anyhow::Context as _;
use serde_json::{Value, json};
use tally_chains::Wallet;
use tally_client::{ExactBacking, ExactKeyInfo};
use tally_domain::{Backing, DerivationPath, Digest, ExactHsmScheme, HsmPublicKey, Purpose};

/// The error for a derivation path on an HSM key.
pub const ONE_ADDRESS: &str =
    "an HSM key has no child keys and only one address: run `tally key address` without --path";

/// Returns what is needed to derive the key's addresses: its root public key, its chain code and the derivation path of
/// the account. A `Wallet` holds no secret.
pub fn wallet(key: &ExactKeyInfo, account: &DerivationPath) -> anyhow::Result<Wallet> {
    let no_chain = || {
        UsageError(format!(
            "key {} has no address: no supported chain uses its scheme, {}",
            key.name,
            key.backing.scheme()
        ))
    };
    let (scheme, public_key, chain_code) = match &key.backing {
        ExactBacking::Threshold { scheme, xpub: Some(xpub), .. } => {
            let root: bip32::XPub = xpub.parse().context("cannot parse the xpub that the node returned")?;
            (*scheme, root.to_bytes().to_vec(), Some(Digest(root.attrs().chain_code)))
        }
        ExactBacking::Threshold { scheme, chain_code, .. } => (*scheme, key.public_key.clone(), *chain_code),
        ExactBacking::Hsm { public_key, .. } if account.is_root() => {
            return Ok(public_key.as_ref().and_then(Wallet::from_hsm_key).ok_or_else(no_chain)?);
        }
        ExactBacking::Hsm { .. } => return Err(UsageError(ONE_ADDRESS.into()).into()),
        _ => return Err(no_chain().into()),
    };
    Ok(Wallet { scheme, public_key, chain_code, account: account.clone() })
}

/// Builds a JSON Web Key. `alg` is set only if the key signs messages as that algorithm specifies.
pub fn jwk(key: &ExactKeyInfo, public: &HsmPublicKey) -> Value {
    let mut members = public.jwk_members();
    members.insert("kid", key.name.to_string());
    // Threshold ECDSA adds the EIP-191 prefix to messages, which matches no JOSE algorithm.
    let prefixed = key.backing.kind() == Backing::Threshold && public.scheme() == ExactHsmScheme::EcdsaSecp256k1;
    if key.purpose == Purpose::Message && !prefixed {
        members.extend([("use", "sig".into()), ("alg", public.scheme().jose_algorithm().into())]);
    }
    json!(members)
}
