//! `tally key export`: public keys as PEM and as JSON Web Keys (RFC 7517, 7518, 8037, 8812).

use crate::output::{CommandOutput, UsageError};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};
use tally_client::{KeyBacking, KeyInfo};
use tally_domain::spki::Parts;
use tally_domain::{Backing, HsmScheme, PublicKey, Purpose, Reason, Scheme};

/// Forms of a public key.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Format {
    /// A PEM-encoded SubjectPublicKeyInfo.
    Pem,
    /// A JSON Web Key.
    Jwk,
}

/// Exports the public key in the given format.
pub fn export(key: &KeyInfo, format: Format) -> anyhow::Result<CommandOutput> {
    if let KeyBacking::Kek { .. } = &key.backing {
        return Err(UsageError(format!("{}: {}", key.name, Reason::KeyNotExportable.sentence())).into());
    }
    if let KeyBacking::Threshold { scheme: Scheme::Taproot, .. } = &key.backing {
        let message =
            "an x-only public key cannot be exported as PEM or JWK; `tally key show` prints it in hex, with the xpub";
        return Err(UsageError(message.into()).into());
    }
    let public =
        key.to_public_key().ok_or_else(|| UsageError(format!("cannot parse the public key of {}", key.name)))?;
    Ok(match format {
        Format::Pem => {
            let pem = public.to_pem();
            CommandOutput::success(pem.trim_end(), json!({ "name": key.name.as_str(), "pem": pem }))
        }
        Format::Jwk => {
            let jwk = jwk(key, &public);
            CommandOutput::success(format!("{jwk:#}"), jwk)
        }
    })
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
