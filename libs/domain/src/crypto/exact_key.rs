//! A public key together with its exact scheme. The SubjectPublicKeyInfo of an RSA key does not name its padding.

use crate::base::digest::Digest;
use crate::base::exact_scheme::ExactHsmScheme;
use crate::crypto::dsse::BadSignature;
use crate::crypto::spki::{BadPublicKey, PublicKey};
use rsa::Pkcs1v15Sign;
use rsa::sha2::{Sha256, Sha384, Sha512};
use rsa::traits::PublicKeyParts as _;

/// A public key that accepts the signatures of exactly one scheme.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExactPublicKey {
    key: PublicKey,
    scheme: ExactHsmScheme,
}

impl ExactPublicKey {
    /// Combines a key and its scheme.
    ///
    /// # Errors
    /// [`BadPublicKey`] if the scheme has another kind of key.
    pub fn new(key: PublicKey, scheme: ExactHsmScheme) -> Result<Self, BadPublicKey> {
        if key.scheme() == scheme.category() { Ok(Self { key, scheme }) } else { Err(BadPublicKey) }
    }

    /// The key under each scheme that it could have. This is for checking a signature without the key's record.
    pub fn candidates(key: &PublicKey) -> impl Iterator<Item = Self> {
        ExactHsmScheme::ALL.iter().filter_map(|scheme| Self::new(key.clone(), *scheme).ok())
    }

    /// The key alone. Its own [`PublicKey::verify`] assumes PSS for every RSA key.
    pub fn key(&self) -> &PublicKey {
        &self.key
    }

    /// The scheme.
    pub fn scheme(&self) -> ExactHsmScheme {
        self.scheme
    }

    /// Checks a signature over a digest, or for Ed25519 over the message. An ECDSA signature is r and s, with a low s.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify(&self, to_sign: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        match (&self.key, self.scheme) {
            (PublicKey::Rsa3072(key), ExactHsmScheme::Rsa3072Pkcs1) => {
                let padding = pkcs1_padding(to_sign).filter(|_| signature.len() == key.size()).ok_or(BadSignature)?;
                key.verify(padding, to_sign, signature).map_err(|_| BadSignature)
            }
            (key, _) => key.verify(to_sign, signature),
        }
    }

    /// Checks a signature over a message, which every scheme but Ed25519 hashes with SHA-256.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify_message(&self, message: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        match self.scheme {
            ExactHsmScheme::Ed25519 => self.verify(message, signature),
            _ => self.verify(&Digest::of(message).0, signature),
        }
    }
}

/// An RSA key gets PSS, the padding of [`crate::HsmScheme::Rsa3072`].
impl From<PublicKey> for ExactPublicKey {
    fn from(key: PublicKey) -> Self {
        Self { scheme: key.scheme().into(), key }
    }
}

/// The `DigestInfo` (RFC 8017, 9.2) that PKCS#1 v1.5 pads and signs. Returns `None` unless the digest has the length of
/// SHA-256, SHA-384 or SHA-512.
pub fn digest_info(digest: &[u8]) -> Option<Vec<u8>> {
    pkcs1_padding(digest).map(|padding| [&padding.prefix[..], digest].concat())
}

fn pkcs1_padding(digest: &[u8]) -> Option<Pkcs1v15Sign> {
    match digest.len() {
        32 => Some(Pkcs1v15Sign::new::<Sha256>()),
        48 => Some(Pkcs1v15Sign::new::<Sha384>()),
        64 => Some(Pkcs1v15Sign::new::<Sha512>()),
        _ => None,
    }
}
