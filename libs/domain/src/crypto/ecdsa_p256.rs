//! Verification of ECDSA over P-256. AWS-LC does the arithmetic, about four times as fast as the `p256` crate.

use crate::crypto::dsse::BadSignature;
use aws_lc_rs::digest::{Digest, SHA256};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};

/// Checks a signature (r and s, 64 bytes) over a 32-byte digest.
pub(super) fn verify(key: &p256::ecdsa::VerifyingKey, digest: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
    let parsed_signature = p256::ecdsa::Signature::from_slice(signature).map_err(|_| BadSignature)?;
    // A high s is a second encoding of the same signature; accept one form only.
    if parsed_signature.normalize_s() != parsed_signature {
        return Err(BadSignature);
    }

    let digest = Digest::import_less_safe(digest, &SHA256).map_err(|_| BadSignature)?;
    let point = key.to_sec1_point(false);
    let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point.as_bytes());
    key.verify_digest(&digest, signature).map_err(|_| BadSignature)
}
