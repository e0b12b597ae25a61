//! Finished signatures, and the verification that every node performs before accepting one.

use secp256k1::Message;
use secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
use tally_domain::Scheme;

/// A signature of one of our schemes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signature {
    /// ECDSA over secp256k1 with low s (BIP-62).
    Ecdsa {
        /// r, big-endian.
        r: [u8; 32],
        /// s, big-endian, at most half the order.
        s: [u8; 32],
        /// Bit 0: y of R is odd. Bit 1: x of R is not below the order.
        recovery_id: u8,
    },
    /// Ed25519: R and z (RFC 8032).
    Ed25519([u8; 64]),
    /// Schnorr over secp256k1: x of R, and s (BIP-340).
    Bip340([u8; 64]),
}

impl Signature {
    /// r and s, or R and z: 64 bytes either way.
    pub fn to_bytes(&self) -> [u8; 64] {
        match self {
            Self::Ecdsa { r, s, .. } => {
                let mut bytes = [0; 64];
                for (to, from) in bytes.iter_mut().zip(r.iter().chain(s)) {
                    *to = *from;
                }
                bytes
            }
            Self::Ed25519(bytes) | Self::Bip340(bytes) => *bytes,
        }
    }
}

/// Verifies `signature` over `message` under `public_key`, which is the derived key if there is a path. For ECDSA, the
/// message is the 32-byte digest, s must be low, and the recovery ID must recover the key (S-3.13). For Taproot, the
/// message is 32 bytes and the key is the output key.
#[must_use]
pub fn verify(scheme: Scheme, public_key: &[u8], message: &[u8], signature: &Signature) -> bool {
    match (scheme, signature) {
        (Scheme::EcdsaSecp256k1, Signature::Ecdsa { recovery_id, .. }) => {
            verify_ecdsa(public_key, message, &signature.to_bytes(), *recovery_id).unwrap_or(false)
        }
        (Scheme::Ed25519, Signature::Ed25519(bytes)) => {
            <&[u8; 32]>::try_from(public_key).is_ok_and(|key| tally_domain::ed25519::verify(key, message, bytes))
        }
        (Scheme::Taproot, Signature::Bip340(bytes)) => {
            message.len() == 32 && verify_bip340(public_key, message, bytes).unwrap_or(false)
        }
        (Scheme::EcdsaSecp256k1, Signature::Ed25519(_) | Signature::Bip340(_))
        | (Scheme::Ed25519, Signature::Ecdsa { .. } | Signature::Bip340(_))
        | (Scheme::Taproot, Signature::Ecdsa { .. } | Signature::Ed25519(_)) => false,
    }
}

/// Uses libsecp256k1, which is faster than `k256` and shares no code with the engines that have made the signature.
fn verify_ecdsa(public_key: &[u8], digest: &[u8], bytes: &[u8; 64], recovery_id: u8) -> Option<bool> {
    let id = RecoveryId::try_from(i32::from(recovery_id)).ok()?;
    let signature = RecoverableSignature::from_compact(bytes, id).ok()?;
    let mut low_s = signature.to_standard();
    low_s.normalize_s();

    // Recovery solves the verification equation sR = zG + rQ for Q (SEC 1, 4.1.6). If Q is the key, the signature is
    // valid. Only the compressed encoding of a valid key can equal that of Q.
    let recovered = signature.recover(Message::from_digest(digest.try_into().ok()?)).ok()?;
    Some(low_s.serialize_compact() == *bytes && recovered.serialize() == public_key)
}

fn verify_bip340(public_key: &[u8], message: &[u8], bytes: &[u8; 64]) -> Option<bool> {
    let key = k256::schnorr::VerifyingKey::from_slice(public_key).ok()?;
    let signature = k256::schnorr::Signature::try_from(bytes.as_slice()).ok()?;
    Some(key.verify_raw(message, &signature).is_ok())
}
