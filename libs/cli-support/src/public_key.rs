//! Converts a key's public part to a wallet or a JSON Web Key.

use crate::output::UsageError;
use anyhow::Context as _;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};
use tally_chains::Wallet;
use tally_client::{KeyBacking, KeyInfo};
use tally_domain::spki::Parts;
use tally_domain::{Backing, DerivationPath, Digest, HsmScheme, PublicKey, Purpose};

/// The error for a derivation path on an HSM key.
pub const ONE_ADDRESS: &str =
    "an HSM key has no child keys and only one address: run `tally key address` without --path";

/// Returns what is needed to derive the key's addresses: its root public key, its chain code and the derivation path of
/// the account. A `Wallet` holds no secret.
pub fn wallet(key: &KeyInfo, account: &DerivationPath) -> anyhow::Result<Wallet> {
    let no_chain = || {
        UsageError(format!(
            "key {} has no address: no supported chain uses its scheme, {}",
            key.name,
            key.backing.scheme()
        ))
    };
    let (scheme, public_key, chain_code) = match &key.backing {
        KeyBacking::Threshold { scheme, xpub: Some(xpub), .. } => {
            let root: bip32::XPub = xpub.parse().context("cannot parse the xpub that the node returned")?;
            (*scheme, root.to_bytes().to_vec(), Some(Digest(root.attrs().chain_code)))
        }
        KeyBacking::Threshold { scheme, chain_code, .. } => (*scheme, key.public_key.clone(), *chain_code),
        KeyBacking::Hsm { public_key, .. } if account.is_root() => {
            return Ok(Wallet::from_hsm_key(public_key).ok_or_else(no_chain)?);
        }
        KeyBacking::Hsm { .. } => return Err(UsageError(ONE_ADDRESS.into()).into()),
        KeyBacking::Kek { .. } => return Err(no_chain().into()),
    };
    Ok(Wallet { scheme, public_key, chain_code, account: account.clone() })
}

/// Builds a JSON Web Key. `alg` is set only if the key signs messages as that algorithm specifies.
pub fn jwk(key: &KeyInfo, public: &PublicKey) -> Value {
    let text = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let (curve, algorithm) = match public.scheme() {
        HsmScheme::EcdsaP256 => ("P-256", "ES256"),
        HsmScheme::EcdsaSecp256k1 => ("secp256k1", "ES256K"),
        HsmScheme::Ed25519 => ("Ed25519", "EdDSA"),
        HsmScheme::Rsa3072 => ("", "PS256"),
    };
    let mut jwk = match public.parts() {
        Parts::Point { x, y } => json!({ "kty": "EC", "crv": curve, "x": text(&x), "y": text(&y) }),
        Parts::Ed25519(x) => json!({ "kty": "OKP", "crv": curve, "x": text(&x) }),
        Parts::Rsa { n, e } => json!({ "kty": "RSA", "n": text(&n), "e": text(&e) }),
    };
    // Threshold ECDSA adds the EIP-191 prefix to messages, which matches no JOSE algorithm.
    let prefixed = key.backing.kind() == Backing::Threshold && public.scheme() == HsmScheme::EcdsaSecp256k1;
    if let Value::Object(members) = &mut jwk {
        members.insert("kid".into(), key.name.as_str().into());
        if key.purpose == Purpose::Message && !prefixed {
            members.insert("use".into(), "sig".into());
            members.insert("alg".into(), algorithm.into());
        }
    }
    jwk
}
