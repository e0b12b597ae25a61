//! A public key together with its exact scheme. The SubjectPublicKeyInfo of an RSA key does not name its padding.

use crate::base::algorithm::{Algorithm, Curve, Padding};
use crate::base::digest::Digest;
use crate::base::exact_scheme::ExactHsmScheme;
use crate::base::scheme::HsmScheme;
use crate::crypto::dsse::BadSignature;
use crate::crypto::ecdsa_p384;
use crate::crypto::spki::{self, BadPublicKey, Parts, PublicKey, low_s};
use rsa::sha2::{Digest as _, Sha256, Sha384, Sha512};
use rsa::traits::PublicKeyParts as _;
use rsa::{Pkcs1v15Sign, Pss, RsaPublicKey};

/// A public key that accepts the signatures of exactly one scheme.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmPublicKey {
    key: Key,
    scheme: ExactHsmScheme,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Key {
    /// P-256, secp256k1 or Ed25519.
    Curve256(PublicKey),
    P384(ecdsa_p384::Point),
    Rsa(Box<RsaPublicKey>),
}

impl HsmPublicKey {
    /// Reads a key from its raw bytes: an uncompressed point, the 32 bytes of Ed25519, or the RSA modulus.
    ///
    /// # Errors
    /// [`BadPublicKey`] unless they are a valid key of this scheme.
    pub fn from_key(scheme: ExactHsmScheme, bytes: &[u8]) -> Result<Self, BadPublicKey> {
        let key = match scheme.algorithm() {
            Algorithm::Ecdsa(Curve::P256 | Curve::Secp256k1) | Algorithm::Ed25519 => {
                Key::Curve256(PublicKey::from_key(scheme.category(), bytes)?)
            }
            Algorithm::Ecdsa(Curve::P384) => Key::P384(ecdsa_p384::Point::new(bytes)?),
            Algorithm::Rsa(size, _) => Key::Rsa(spki::rsa_key(bytes, size.bytes())?),
        };
        Ok(Self { key, scheme })
    }

    /// Reads DER in the one encoding that [`Self::to_spki`] writes.
    ///
    /// # Errors
    /// [`BadPublicKey`] unless it is a valid key of this scheme.
    pub fn from_spki(scheme: ExactHsmScheme, der: &[u8]) -> Result<Self, BadPublicKey> {
        let bytes = match scheme.algorithm() {
            Algorithm::Ecdsa(Curve::P256) => der.strip_prefix(&spki::P256_HEADER),
            Algorithm::Ecdsa(Curve::P384) => der.strip_prefix(&ecdsa_p384::SPKI_HEADER),
            Algorithm::Ecdsa(Curve::Secp256k1) => der.strip_prefix(&spki::SECP256K1_HEADER),
            Algorithm::Ed25519 => der.strip_prefix(&spki::ED25519_HEADER),
            Algorithm::Rsa(size, _) => spki::rsa_modulus(der, size.bytes()),
        };
        Self::from_key(scheme, bytes.ok_or(BadPublicKey)?)
    }

    /// The key under each scheme that it could have. This is for checking a signature without the key's record.
    ///
    /// # Errors
    /// [`BadPublicKey`] unless it is a valid key of some scheme.
    pub fn candidates_from_spki(der: &[u8]) -> Result<Vec<Self>, BadPublicKey> {
        let keys: Vec<_> = ExactHsmScheme::ALL.iter().filter_map(|scheme| Self::from_spki(*scheme, der).ok()).collect();
        if keys.is_empty() { Err(BadPublicKey) } else { Ok(keys) }
    }

    pub fn scheme(&self) -> ExactHsmScheme {
        self.scheme
    }

    /// SubjectPublicKeyInfo in DER.
    pub fn to_spki(&self) -> Vec<u8> {
        match &self.key {
            Key::Curve256(key) => key.to_spki(),
            Key::P384(point) => point.to_spki(),
            Key::Rsa(key) => spki::rsa_spki(&key.n().to_bytes_be()),
        }
    }

    /// SubjectPublicKeyInfo as PEM.
    pub fn to_pem(&self) -> String {
        spki::pem(&self.to_spki())
    }

    pub fn parts(&self) -> Parts {
        match &self.key {
            Key::Curve256(key) => key.parts(),
            Key::P384(point) => point.parts(),
            Key::Rsa(key) => Parts::Rsa { n: key.n().to_bytes_be(), e: key.e().to_bytes_be() },
        }
    }

    /// The 33 compressed bytes of a secp256k1 key.
    pub fn secp256k1_compressed(&self) -> Option<Vec<u8>> {
        let Key::Curve256(key) = &self.key else { return None };
        key.secp256k1_compressed()
    }

    /// Returns the recovery ID (0 or 1) that recovers this key from a secp256k1 signature. `None` for other keys.
    pub fn recovery_id(&self, digest: &[u8; 32], signature: &[u8]) -> Option<u8> {
        let Key::Curve256(key) = &self.key else { return None };
        key.recovery_id(digest, signature)
    }

    /// Checks a signature over a digest, or for Ed25519 over the message. An ECDSA signature is r and s, with a low s.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify(&self, to_sign: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        match &self.key {
            Key::Curve256(key) => key.verify(to_sign, signature),
            _ if !self.scheme.signs_digest_of(to_sign.len()) => Err(BadSignature),
            Key::P384(point) => point.verify(to_sign, signature),
            Key::Rsa(key) if signature.len() != key.size() => Err(BadSignature),
            Key::Rsa(key) => {
                let outcome = match self.scheme.algorithm().padding().ok_or(BadSignature)? {
                    Padding::Pkcs1 => key.verify(pkcs1_padding(to_sign).ok_or(BadSignature)?, to_sign, signature),
                    Padding::Pss => key.verify(Pss::new_with_salt::<Sha256>(32), to_sign, signature),
                };
                outcome.map_err(|_| BadSignature)
            }
        }
    }

    /// Checks a signature over a message, which is hashed as in [`ExactHsmScheme::signing_input`].
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify_message(&self, message: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        self.verify(&self.scheme.signing_input(message), signature)
    }
}

impl ExactHsmScheme {
    /// The bytes that a key signs for a message: its SHA-256, for P-384 its SHA-384, and for Ed25519 the message itself.
    pub fn signing_input(self, message: &[u8]) -> Vec<u8> {
        match self.algorithm() {
            Algorithm::Ecdsa(Curve::P256 | Curve::Secp256k1) | Algorithm::Rsa(..) => Digest::of(message).0.to_vec(),
            Algorithm::Ecdsa(Curve::P384) => Sha384::digest(message).to_vec(),
            Algorithm::Ed25519 => message.to_vec(),
        }
    }

    /// Converts a signature to the one form that [`HsmPublicKey::verify`] accepts, which for ECDSA has a low s.
    ///
    /// # Errors
    /// [`BadSignature`] if r or s of an ECDSA signature is not a valid scalar of the curve.
    pub fn normalize(self, signature: &[u8]) -> Result<Vec<u8>, BadSignature> {
        match self.algorithm() {
            Algorithm::Ecdsa(Curve::P256) => low_s(HsmScheme::EcdsaP256, signature),
            Algorithm::Ecdsa(Curve::P384) => ecdsa_p384::low_s(signature),
            Algorithm::Ecdsa(Curve::Secp256k1) => low_s(HsmScheme::EcdsaSecp256k1, signature),
            Algorithm::Ed25519 | Algorithm::Rsa(..) => Ok(signature.to_vec()),
        }
    }
}

/// An RSA key gets PSS, the padding of [`HsmScheme::Rsa3072`].
impl From<PublicKey> for HsmPublicKey {
    fn from(key: PublicKey) -> Self {
        let scheme = key.scheme().into();
        match key {
            PublicKey::Rsa3072(key) => Self { key: Key::Rsa(key), scheme },
            key => Self { key: Key::Curve256(key), scheme },
        }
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
