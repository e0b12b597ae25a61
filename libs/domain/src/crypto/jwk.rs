//! Public keys as JSON Web Keys (RFC 7517, 7518, 8037, 8812), and their thumbprints (RFC 7638).

use crate::base::algorithm::{Algorithm, Curve};
use crate::base::digest::Digest;
use crate::crypto::hsm_public_key::HsmPublicKey;
use crate::crypto::spki::{Parts, PublicKey};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};
use std::borrow::Borrow;
use std::collections::BTreeMap;

impl HsmPublicKey {
    /// The required members of the key's JWK, sorted by name.
    pub fn jwk_members(&self) -> BTreeMap<&'static str, String> {
        let text = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        let curve = match self.scheme().algorithm() {
            Algorithm::Ecdsa(Curve::P256) => "P-256",
            Algorithm::Ecdsa(Curve::P384) => "P-384",
            Algorithm::Ecdsa(Curve::Secp256k1) => "secp256k1",
            Algorithm::Ed25519 => "Ed25519",
            Algorithm::Rsa(..) => "",
        };

        match self.parts() {
            Parts::Point { x, y } => {
                BTreeMap::from([("crv", curve.into()), ("kty", "EC".into()), ("x", text(&x)), ("y", text(&y))])
            }
            Parts::Ed25519(x) => BTreeMap::from([("crv", curve.into()), ("kty", "OKP".into()), ("x", text(&x))]),
            Parts::Rsa { n, e } => BTreeMap::from([("e", text(&e)), ("kty", "RSA".into()), ("n", text(&n))]),
        }
    }

    /// The SHA-256 thumbprint of the key's JWK, in Base64url. It is the key's `kid` in tokens and key sets.
    pub fn jwk_thumbprint(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(Digest::of(json!(self.jwk_members()).to_string().as_bytes()).0)
    }

    /// The JWK with which to verify the key's tokens. Its `kid` is the thumbprint.
    pub fn jwk(&self) -> Value {
        let mut members = self.jwk_members();
        let algorithm = self.scheme().jose_algorithm();
        members.extend([("alg", algorithm.into()), ("kid", self.jwk_thumbprint()), ("use", "sig".into())]);
        json!(members)
    }
}

impl PublicKey {
    /// See [`HsmPublicKey::jwk_members`].
    pub fn jwk_members(&self) -> BTreeMap<&'static str, String> {
        HsmPublicKey::from(self.clone()).jwk_members()
    }

    /// See [`HsmPublicKey::jwk_thumbprint`].
    pub fn jwk_thumbprint(&self) -> String {
        HsmPublicKey::from(self.clone()).jwk_thumbprint()
    }
}

/// The JWK Set (JWKS) of these keys, in their order.
pub fn key_set<'a, K: Borrow<HsmPublicKey> + 'a>(keys: impl IntoIterator<Item = &'a K>) -> Value {
    json!({ "keys": keys.into_iter().map(|key| K::borrow(key).jwk()).collect::<Vec<_>>() })
}
