//! How the keys of an [`crate::ExactHsmScheme`] sign.
//!
//! Other crates cannot match that enum exhaustively, so they match these. A match that depends on the curve, size or
//! padding lists each one, so that the compiler reports it when one is added. These enums gain variants, and are
//! therefore not part of the SDK.

/// A signature algorithm with its parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Algorithm {
    /// ECDSA over a digest. A signature is r and s, with a low s.
    Ecdsa(Curve),
    /// Ed25519 over the message itself.
    Ed25519,
    /// RSA with exponent 65537, over a digest.
    Rsa(RsaSize, Padding),
}

/// The curve of an ECDSA key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Curve {
    /// NIST P-256.
    P256,
    /// secp256k1.
    Secp256k1,
}

/// The size of an RSA modulus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RsaSize {
    /// 3072 bits.
    Bits3072,
}

/// The padding of an RSA signature (RFC 8017).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Padding {
    /// PSS with SHA-256 and a salt of 32 bytes.
    Pss,
    /// PKCS#1 v1.5.
    Pkcs1,
}

impl Algorithm {
    /// The padding, if this is RSA. A public key does not show it.
    pub fn padding(self) -> Option<Padding> {
        match self {
            Self::Rsa(_, padding) => Some(padding),
            Self::Ecdsa(_) | Self::Ed25519 => None,
        }
    }
}

impl RsaSize {
    /// The number of bits.
    pub fn bits(self) -> u64 {
        match self {
            Self::Bits3072 => 3072,
        }
    }
}
