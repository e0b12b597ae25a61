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
    /// NIST P-384.
    P384,
    /// secp256k1.
    Secp256k1,
}

/// The size of an RSA modulus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RsaSize {
    /// 2048 bits.
    Bits2048,
    /// 3072 bits.
    Bits3072,
    /// 4096 bits.
    Bits4096,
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
    /// The length of a signature.
    pub fn signature_bytes(self) -> usize {
        match self {
            Self::Ecdsa(curve) => 2 * curve.bytes(),
            Self::Ed25519 => ed25519_dalek::SIGNATURE_LENGTH,
            Self::Rsa(size, _) => size.bytes(),
        }
    }

    /// The padding, if this is RSA. A public key does not show it.
    pub fn padding(self) -> Option<Padding> {
        match self {
            Self::Rsa(_, padding) => Some(padding),
            Self::Ecdsa(_) | Self::Ed25519 => None,
        }
    }
}

impl Curve {
    /// The length of a coordinate, and of r or s.
    pub fn bytes(self) -> usize {
        match self {
            Self::P256 | Self::Secp256k1 => 32,
            Self::P384 => 48,
        }
    }
}

impl RsaSize {
    /// The number of bits.
    pub fn bits(self) -> u64 {
        8 * self.bytes() as u64
    }

    /// The length of the modulus.
    pub fn bytes(self) -> usize {
        match self {
            Self::Bits2048 => 256,
            Self::Bits3072 => 384,
            Self::Bits4096 => 512,
        }
    }
}
