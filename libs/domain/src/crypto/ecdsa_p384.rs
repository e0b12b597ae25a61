//! Public keys and signatures of ECDSA over P-384. AWS-LC does the arithmetic on the curve.

use crate::crypto::dsse::BadSignature;
use crate::crypto::spki::{BadPublicKey, Parts};
use aws_lc_rs::digest::{Digest, SHA384};
use aws_lc_rs::signature::{ECDSA_P384_SHA384_FIXED, ParsedPublicKey, UnparsedPublicKey};
use ruint::aliases::U384;

/// The length of a coordinate or a scalar.
const BYTES: usize = 48;

/// `SEQUENCE { SEQUENCE { id-ecPublicKey, secp384r1 }, BIT STRING` of 97 bytes.
pub(super) const SPKI_HEADER: [u8; 23] = [
    0x30, 0x76, 0x30, 0x10, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81, 0x04, 0x00,
    0x22, 0x03, 0x62, 0x00,
];

/// The order of the curve.
const ORDER: U384 = ruint::uint!(
    0xffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973_U384
);

/// An uncompressed point on the curve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Point([u8; 1 + 2 * BYTES]);

impl Point {
    pub(super) fn new(bytes: &[u8]) -> Result<Self, BadPublicKey> {
        // SEC 1 allows other encodings of the same point, but a key must have only one.
        if bytes.first() != Some(&4) || ParsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, bytes).is_err() {
            return Err(BadPublicKey);
        }
        bytes.try_into().map(Self).map_err(|_| BadPublicKey)
    }

    pub(super) fn to_spki(&self) -> Vec<u8> {
        [&SPKI_HEADER[..], &self.0].concat()
    }

    pub(super) fn parts(&self) -> Parts {
        let [_, coordinates @ ..] = &self.0;
        let (x, y) = coordinates.split_at(BYTES);
        Parts::Point { x: x.to_vec(), y: y.to_vec() }
    }

    /// Checks a signature with a low s over a digest of at most 48 bytes.
    pub(super) fn verify(&self, digest: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        // A high s is a second encoding of the same signature.
        if low_s(signature)? != signature {
            return Err(BadSignature);
        }

        // ECDSA reads the digest as a number, so leading zeros change nothing.
        let number = U384::try_from_be_slice(digest).ok_or(BadSignature)?;
        let digest = Digest::import_less_safe(&number.to_be_bytes::<BYTES>(), &SHA384).map_err(|_| BadSignature)?;
        let key = UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, self.0);
        key.verify_digest(&digest, signature).map_err(|_| BadSignature)
    }
}

/// Normalizes a signature (r and s, 96 bytes) to the lower of its two valid values of s.
pub(super) fn low_s(signature: &[u8]) -> Result<Vec<u8>, BadSignature> {
    let ([r, s], []) = signature.as_chunks::<BYTES>() else { return Err(BadSignature) };
    let r = scalar(*r)?;
    let s = scalar(*s)?;
    Ok([r.to_be_bytes::<BYTES>(), s.min(ORDER - s).to_be_bytes()].concat())
}

fn scalar(bytes: [u8; BYTES]) -> Result<U384, BadSignature> {
    let number = U384::from_be_bytes(bytes);
    if number.is_zero() || number >= ORDER { Err(BadSignature) } else { Ok(number) }
}
