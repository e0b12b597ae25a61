//! Public keys in the standard encoding (SubjectPublicKeyInfo, DER), and the check of their signatures.
//!
//! Each scheme has one accepted encoding, with fixed bytes around the key. Every key therefore has a unique
//! representation, and parsing is unambiguous. EC points are uncompressed (RFC 5480), RSA has the exponent
//! 65537 (RFC 3279), and Ed25519 follows RFC 8410.

use crate::base::scheme::HsmScheme;
use crate::crypto::dsse::BadSignature;
use crate::crypto::{ecdsa_p256, ed25519};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use k256::ecdsa::signature::hazmat::PrehashVerifier as _;
use rsa::traits::PublicKeyParts as _;

/// `SEQUENCE { SEQUENCE { id-ecPublicKey, prime256v1 }, BIT STRING` of 65 bytes.
pub(super) const P256_HEADER: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce,
    0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

/// `SEQUENCE { SEQUENCE { id-ecPublicKey, secp256k1 }, BIT STRING` of 65 bytes.
pub(super) const SECP256K1_HEADER: [u8; 23] = [
    0x30, 0x56, 0x30, 0x10, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81, 0x04, 0x00,
    0x0a, 0x03, 0x42, 0x00,
];

/// `SEQUENCE { SEQUENCE { id-Ed25519 }, BIT STRING` of 32 bytes.
pub(super) const ED25519_HEADER: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

/// `SEQUENCE { rsaEncryption, NULL }`.
const RSA_ALGORITHM: [u8; 15] =
    [0x30, 0x0d, 0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01, 0x05, 0x00];

/// `INTEGER 65537`, after the modulus.
const RSA_EXPONENT: [u8; 5] = [0x02, 0x03, 0x01, 0x00, 0x01];

/// 3072 bits.
const RSA3072_BYTES: usize = 384;

/// A public key of one of the schemes of [`HsmScheme`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublicKey {
    /// P-256.
    P256(p256::ecdsa::VerifyingKey),
    /// secp256k1.
    Secp256k1(k256::ecdsa::VerifyingKey),
    /// Ed25519; not of small order.
    Ed25519(ed25519_dalek::VerifyingKey),
    /// RSA of 3072 bits with exponent 65537.
    Rsa3072(Box<rsa::RsaPublicKey>),
}

/// The parts of a public key, for formats that name them (JWK).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Parts {
    /// Coordinates of a point: 32 bytes each, or 48 for P-384.
    Point {
        /// Big-endian, with leading zeros.
        x: Vec<u8>,
        /// Encoded like `x`.
        y: Vec<u8>,
    },
    /// The 32 bytes of Ed25519.
    Ed25519([u8; 32]),
    /// An RSA modulus and exponent, big-endian.
    Rsa {
        /// Modulus, without leading zeros.
        n: Vec<u8>,
        /// Exponent, 3 bytes.
        e: Vec<u8>,
    },
}

/// Bytes that are not a public key of a supported scheme.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the bytes are not a canonically encoded public key of a supported scheme")]
pub struct BadPublicKey;

impl PublicKey {
    /// Reads DER in the one encoding that [`PublicKey::to_spki`] writes.
    ///
    /// # Errors
    /// [`BadPublicKey`] for any other bytes, and for keys that are off the curve, are of small order, or have an even
    /// modulus.
    pub fn from_spki(der: &[u8]) -> Result<Self, BadPublicKey> {
        if let Some(point) = der.strip_prefix(&P256_HEADER) {
            Self::from_key(HsmScheme::EcdsaP256, point)
        } else if let Some(point) = der.strip_prefix(&SECP256K1_HEADER) {
            Self::from_key(HsmScheme::EcdsaSecp256k1, point)
        } else if let Some(key) = der.strip_prefix(&ED25519_HEADER) {
            Self::from_key(HsmScheme::Ed25519, key)
        } else {
            let modulus = rsa_modulus(der, RSA3072_BYTES);
            Self::from_key(HsmScheme::Rsa3072, modulus.ok_or(BadPublicKey)?)
        }
    }

    /// Reads a key from its raw bytes: an uncompressed point, the 32 bytes of Ed25519, or the RSA modulus.
    ///
    /// # Errors
    /// [`BadPublicKey`], as [`PublicKey::from_spki`].
    pub fn from_key(scheme: HsmScheme, bytes: &[u8]) -> Result<Self, BadPublicKey> {
        // SEC 1 allows other encodings of the same point, but a key must have only one.
        let uncompressed = bytes.len() == 65 && bytes.first() == Some(&4);
        let key = match scheme {
            HsmScheme::EcdsaP256 if uncompressed => {
                p256::ecdsa::VerifyingKey::from_sec1_bytes(bytes).map(Self::P256).map_err(|_| BadPublicKey)?
            }
            HsmScheme::EcdsaSecp256k1 if uncompressed => {
                k256::ecdsa::VerifyingKey::from_sec1_bytes(bytes).map(Self::Secp256k1).map_err(|_| BadPublicKey)?
            }
            HsmScheme::EcdsaP256 | HsmScheme::EcdsaSecp256k1 => return Err(BadPublicKey),
            HsmScheme::Ed25519 => match crate::crypto::dsse::VerifyingKey::ed25519(bytes) {
                Ok(crate::crypto::dsse::VerifyingKey::Ed25519(key)) => Self::Ed25519(key),
                _ => return Err(BadPublicKey),
            },
            HsmScheme::Rsa3072 => Self::Rsa3072(rsa_key(bytes, RSA3072_BYTES)?),
        };
        Ok(key)
    }

    /// Reads a threshold key as its record has it: 33 compressed bytes for secp256k1, 32 for Ed25519.
    ///
    /// # Errors
    /// [`BadPublicKey`].
    pub fn from_threshold(bytes: &[u8]) -> Result<Self, BadPublicKey> {
        match bytes.len() {
            33 => k256::ecdsa::VerifyingKey::from_sec1_bytes(bytes).map(Self::Secp256k1).map_err(|_| BadPublicKey),
            _ => Self::from_key(HsmScheme::Ed25519, bytes),
        }
    }

    pub fn scheme(&self) -> HsmScheme {
        match self {
            Self::P256(_) => HsmScheme::EcdsaP256,
            Self::Secp256k1(_) => HsmScheme::EcdsaSecp256k1,
            Self::Ed25519(_) => HsmScheme::Ed25519,
            Self::Rsa3072(_) => HsmScheme::Rsa3072,
        }
    }

    /// SubjectPublicKeyInfo in DER.
    pub fn to_spki(&self) -> Vec<u8> {
        match (self, self.parts()) {
            (Self::P256(_), Parts::Point { x, y }) => [&P256_HEADER[..], &[4], &x, &y].concat(),
            (_, Parts::Point { x, y }) => [&SECP256K1_HEADER[..], &[4], &x, &y].concat(),
            (_, Parts::Ed25519(key)) => [&ED25519_HEADER[..], &key].concat(),
            (_, Parts::Rsa { n, .. }) => rsa_spki(&n),
        }
    }

    /// SubjectPublicKeyInfo as PEM (RFC 7468): lines of 64 characters.
    pub fn to_pem(&self) -> String {
        pem(&self.to_spki())
    }

    pub fn parts(&self) -> Parts {
        let point = |sec1: &[u8]| {
            let (x, y) = sec1.get(1..).unwrap_or_default().split_at_checked(32).unwrap_or_default();
            Parts::Point { x: x.to_vec(), y: y.to_vec() }
        };
        match self {
            Self::P256(key) => point(key.to_sec1_point(false).as_bytes()),
            Self::Secp256k1(key) => point(key.to_sec1_point(false).as_bytes()),
            Self::Ed25519(key) => Parts::Ed25519(key.to_bytes()),
            Self::Rsa3072(key) => Parts::Rsa { n: key.n().to_bytes_be(), e: key.e().to_bytes_be() },
        }
    }

    /// The 33 compressed bytes of a secp256k1 key.
    pub fn secp256k1_compressed(&self) -> Option<Vec<u8>> {
        match self {
            Self::Secp256k1(key) => Some(key.to_sec1_point(true).as_bytes().to_vec()),
            _ => None,
        }
    }

    /// Checks a signature over a 32-byte digest, or for Ed25519 over the message. ECDSA with a high s is refused: it is
    /// the same signature in a second form.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify(&self, to_sign: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        if !matches!(self, Self::Ed25519(_)) && to_sign.len() != 32 {
            return Err(BadSignature);
        }

        match self {
            Self::P256(key) => ecdsa_p256::verify(key, to_sign, signature),
            Self::Secp256k1(key) => {
                let parsed_signature = k256::ecdsa::Signature::from_slice(signature).map_err(|_| BadSignature)?;
                if parsed_signature.normalize_s() != parsed_signature {
                    return Err(BadSignature);
                }
                key.verify_prehash(to_sign, &parsed_signature).map_err(|_| BadSignature)
            }
            Self::Ed25519(key) => ed25519::verify_decoded(key, to_sign, signature).then_some(()).ok_or(BadSignature),
            Self::Rsa3072(key) => {
                if signature.len() != RSA3072_BYTES {
                    return Err(BadSignature);
                }
                key.verify(rsa::Pss::new_with_salt::<rsa::sha2::Sha256>(32), to_sign, signature)
                    .map_err(|_| BadSignature)
            }
        }
    }

    /// Returns the recovery ID (0 or 1) that recovers this key from a secp256k1 signature. `None` for other keys.
    pub fn recovery_id(&self, digest: &[u8; 32], signature: &[u8]) -> Option<u8> {
        let Self::Secp256k1(key) = self else { return None };
        let signature = k256::ecdsa::Signature::from_slice(signature).ok()?;
        let id = k256::ecdsa::RecoveryId::trial_recovery_from_prehash(key, digest, &signature).ok()?;
        Some(id.to_byte())
    }
}

/// The key with exponent 65537 and this modulus, which must be odd and fill `length` bytes to the highest bit.
pub(super) fn rsa_key(modulus: &[u8], length: usize) -> Result<Box<rsa::RsaPublicKey>, BadPublicKey> {
    let has_size = modulus.len() == length && modulus.first().is_some_and(|b| b & 0x80 != 0);
    let is_odd = modulus.last().is_some_and(|b| b & 1 == 1);
    if !has_size || !is_odd {
        return Err(BadPublicKey);
    }

    let key = rsa::RsaPublicKey::new(rsa::BigUint::from_bytes_be(modulus), rsa::BigUint::from(65_537_u32));
    key.map(Box::new).map_err(|_| BadPublicKey)
}

/// The SubjectPublicKeyInfo of an RSA modulus whose highest bit is set.
pub(super) fn rsa_spki(modulus: &[u8]) -> Vec<u8> {
    const INTEGER: u8 = 0x02;
    const BIT_STRING: u8 = 0x03;
    const SEQUENCE: u8 = 0x30;

    // With a modulus of 2048 bits or more, every length takes two bytes.
    let element = |tag: u8, first: &[u8], second: &[u8]| {
        let [.., high, low] = (first.len() + second.len()).to_be_bytes();
        [&[tag, 0x82, high, low], first, second].concat()
    };

    let key = element(SEQUENCE, &element(INTEGER, &[0], modulus), &RSA_EXPONENT);
    element(SEQUENCE, &RSA_ALGORITHM, &element(BIT_STRING, &[0], &key))
}

/// The inverse of [`rsa_spki`], for a modulus of `length` bytes.
pub(super) fn rsa_modulus(der: &[u8], length: usize) -> Option<&[u8]> {
    let modulus = der.strip_suffix(&RSA_EXPONENT)?.rchunks_exact(length).next()?;
    (rsa_spki(modulus) == der).then_some(modulus)
}

pub(super) fn pem(spki: &[u8]) -> String {
    let mut text = String::from("-----BEGIN PUBLIC KEY-----\n");
    for (i, c) in BASE64_STANDARD.encode(spki).chars().enumerate() {
        if i > 0 && i % 64 == 0 {
            text.push('\n');
        }
        text.push(c);
    }
    text + "\n-----END PUBLIC KEY-----\n"
}

/// Length of a compressed point of secp256k1. Of the keys that signatures verify under, only those of threshold ECDSA
/// have this length.
const COMPRESSED_BYTES: usize = 33;

/// An ECDSA signature over secp256k1 in the form that contracts and wallet libraries take: r, s, and v (27 or 28). None
/// for other schemes. The public key is a threshold key's, or the SubjectPublicKeyInfo of a key in an HSM.
pub fn ethereum_signature(public_key: &[u8], signature: &[u8], recovery_id: u32) -> Option<[u8; 65]> {
    let is_hsm_secp256k1 =
        || PublicKey::from_spki(public_key).is_ok_and(|key| key.scheme() == HsmScheme::EcdsaSecp256k1);
    let v = u8::try_from(recovery_id).ok().filter(|id| *id <= 1)? + 27;
    let is_secp256k1 = public_key.len() == COMPRESSED_BYTES || is_hsm_secp256k1();
    <[u8; 65]>::try_from([signature, &[v]].concat()).ok().filter(|_| is_secp256k1)
}

/// Normalizes an ECDSA signature (r and s, 64 bytes) to the lower of its two valid values of s.
///
/// # Errors
/// [`BadSignature`] if r or s is not a valid scalar of the curve, or if the scheme is not ECDSA.
pub fn low_s(scheme: HsmScheme, signature: &[u8]) -> Result<Vec<u8>, BadSignature> {
    match scheme {
        HsmScheme::EcdsaP256 => {
            let parsed_signature = p256::ecdsa::Signature::from_slice(signature).map_err(|_| BadSignature)?;
            Ok(parsed_signature.normalize_s().to_bytes().to_vec())
        }
        HsmScheme::EcdsaSecp256k1 => {
            let parsed_signature = k256::ecdsa::Signature::from_slice(signature).map_err(|_| BadSignature)?;
            Ok(parsed_signature.normalize_s().to_bytes().to_vec())
        }
        HsmScheme::Ed25519 | HsmScheme::Rsa3072 => Err(BadSignature),
    }
}
