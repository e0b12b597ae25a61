//! Public keys as JSON Web Keys (RFC 7517, 7518, 8037, 8812), and their thumbprints (RFC 7638).

use crate::base::digest::Digest;
use crate::crypto::exact_key::ExactPublicKey;
use crate::crypto::spki::{Parts, PublicKey};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};
use std::collections::BTreeMap;

impl PublicKey {
    /// The required members of the key's JWK, sorted by name.
    pub fn jwk_members(&self) -> BTreeMap<&'static str, String> {
        let text = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        match self.parts() {
            Parts::Point { x, y } => {
                let curve = if matches!(self, Self::P256(_)) { "P-256" } else { "secp256k1" };
                BTreeMap::from([("crv", curve.into()), ("kty", "EC".into()), ("x", text(&x)), ("y", text(&y))])
            }
            Parts::Ed25519(x) => BTreeMap::from([("crv", "Ed25519".into()), ("kty", "OKP".into()), ("x", text(&x))]),
            Parts::Rsa { n, e } => BTreeMap::from([("e", text(&e)), ("kty", "RSA".into()), ("n", text(&n))]),
        }
    }

    /// The SHA-256 thumbprint of the key's JWK, in Base64url. It is the key's `kid` in tokens and key sets.
    pub fn jwk_thumbprint(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(Digest::of(json!(self.jwk_members()).to_string().as_bytes()).0)
    }
}

impl ExactPublicKey {
    /// See [`PublicKey::jwk_members`].
    pub fn jwk_members(&self) -> BTreeMap<&'static str, String> {
        self.key().jwk_members()
    }

    /// See [`PublicKey::jwk_thumbprint`].
    pub fn jwk_thumbprint(&self) -> String {
        self.key().jwk_thumbprint()
    }

    /// The JWK with which to verify the key's tokens. Its `kid` is the thumbprint.
    pub fn jwk(&self) -> Value {
        let mut members = self.jwk_members();
        let algorithm = self.scheme().jose_algorithm();
        members.extend([("alg", algorithm.into()), ("kid", self.jwk_thumbprint()), ("use", "sig".into())]);
        json!(members)
    }
}

/// The JWK Set (JWKS) of these keys, in their order.
pub fn key_set<'a>(keys: impl IntoIterator<Item = &'a ExactPublicKey>) -> Value {
    json!({ "keys": keys.into_iter().map(ExactPublicKey::jwk).collect::<Vec<_>>() })
}
