//! A public key together with its exact scheme. The SubjectPublicKeyInfo of an RSA key does not name its padding.
//!
//! [`PublicKey`] cannot get new variants, so code that handles HSM keys uses only the methods of [`ExactPublicKey`].

use crate::base::algorithm::{Algorithm, Curve, Padding, RsaSize};
use crate::base::digest::Digest;
use crate::base::exact_scheme::ExactHsmScheme;
use crate::base::scheme::HsmScheme;
use crate::crypto::dsse::BadSignature;
use crate::crypto::spki::{BadPublicKey, Parts, PublicKey, low_s};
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
        let fits = match scheme.algorithm() {
            Algorithm::Ecdsa(Curve::P256) => matches!(key, PublicKey::P256(_)),
            Algorithm::Ecdsa(Curve::Secp256k1) => matches!(key, PublicKey::Secp256k1(_)),
            Algorithm::Ed25519 => matches!(key, PublicKey::Ed25519(_)),
            Algorithm::Rsa(RsaSize::Bits3072, _) => matches!(key, PublicKey::Rsa3072(_)),
        };
        if fits { Ok(Self { key, scheme }) } else { Err(BadPublicKey) }
    }

    /// Reads a key from its raw bytes: an uncompressed point, the 32 bytes of Ed25519, or the RSA modulus.
    ///
    /// # Errors
    /// [`BadPublicKey`] unless they are a valid key of this scheme.
    pub fn from_key(scheme: ExactHsmScheme, bytes: &[u8]) -> Result<Self, BadPublicKey> {
        Self::new(PublicKey::from_key(scheme.category(), bytes)?, scheme)
    }

    /// Reads DER in the one encoding that [`Self::to_spki`] writes.
    ///
    /// # Errors
    /// [`BadPublicKey`] unless it is a valid key of this scheme.
    pub fn from_spki(scheme: ExactHsmScheme, der: &[u8]) -> Result<Self, BadPublicKey> {
        Self::new(PublicKey::from_spki(der)?, scheme)
    }

    /// Like [`Self::candidates`], for a key in DER.
    ///
    /// # Errors
    /// [`BadPublicKey`] unless it is a valid key of some scheme.
    pub fn candidates_from_spki(der: &[u8]) -> Result<Vec<Self>, BadPublicKey> {
        Ok(Self::candidates(&PublicKey::from_spki(der)?).collect())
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

    /// SubjectPublicKeyInfo in DER.
    pub fn to_spki(&self) -> Vec<u8> {
        self.key.to_spki()
    }

    /// SubjectPublicKeyInfo as PEM.
    pub fn to_pem(&self) -> String {
        self.key.to_pem()
    }

    /// Its parts.
    pub fn parts(&self) -> Parts {
        self.key.parts()
    }

    /// The 33 compressed bytes of a secp256k1 key.
    pub fn secp256k1_compressed(&self) -> Option<Vec<u8>> {
        self.key.secp256k1_compressed()
    }

    /// Returns the recovery ID (0 or 1) that recovers this key from a secp256k1 signature. `None` for other keys.
    pub fn recovery_id(&self, digest: &[u8; 32], signature: &[u8]) -> Option<u8> {
        self.key.recovery_id(digest, signature)
    }

    /// Checks a signature over a digest, or for Ed25519 over the message. An ECDSA signature is r and s, with a low s.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify(&self, to_sign: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        match (&self.key, self.scheme.algorithm().padding()) {
            (PublicKey::Rsa3072(key), Some(Padding::Pkcs1)) => {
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
        self.verify(&self.scheme.signing_input(message), signature)
    }
}

impl ExactHsmScheme {
    /// The bytes that a key signs for a message: its digest, or for Ed25519 the message itself.
    pub fn signing_input(self, message: &[u8]) -> Vec<u8> {
        match self.algorithm() {
            Algorithm::Ecdsa(Curve::P256 | Curve::Secp256k1) | Algorithm::Rsa(..) => Digest::of(message).0.to_vec(),
            Algorithm::Ed25519 => message.to_vec(),
        }
    }

    /// Converts a signature to the one form that [`ExactPublicKey::verify`] accepts, which for ECDSA has a low s.
    ///
    /// # Errors
    /// [`BadSignature`] if r or s of an ECDSA signature is not a valid scalar of the curve.
    pub fn normalize(self, signature: &[u8]) -> Result<Vec<u8>, BadSignature> {
        match self.algorithm() {
            Algorithm::Ecdsa(Curve::P256) => low_s(HsmScheme::EcdsaP256, signature),
            Algorithm::Ecdsa(Curve::Secp256k1) => low_s(HsmScheme::EcdsaSecp256k1, signature),
            Algorithm::Ed25519 | Algorithm::Rsa(..) => Ok(signature.to_vec()),
        }
    }
}

/// An RSA key gets PSS, the padding of [`HsmScheme::Rsa3072`].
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
