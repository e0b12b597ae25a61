//! The exact scheme and purpose of a key in an HSM. [`HsmScheme`] and [`Purpose`] cannot get new variants, so each newer
//! value has one of them as its category, which is what older clients see.

use crate::base::edition::Edition;
use crate::base::scheme::{HsmScheme, Purpose, UnknownWord};
use std::fmt;

/// The signature scheme of a key in an HSM, including the padding of an RSA key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ExactHsmScheme {
    /// [`HsmScheme::EcdsaP256`].
    EcdsaP256,
    /// [`HsmScheme::EcdsaSecp256k1`].
    EcdsaSecp256k1,
    /// [`HsmScheme::Ed25519`].
    Ed25519,
    /// [`HsmScheme::Rsa3072`], with PSS padding.
    Rsa3072,
    /// RSA of 3072 bits with exponent 65537 and RSASSA-PKCS1-v1_5 (RFC 8017). A message is hashed with SHA-256. A raw
    /// digest may also be one of SHA-384 or SHA-512.
    Rsa3072Pkcs1,
}

/// The single purpose of a key in an HSM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ExactPurpose {
    /// [`Purpose::Transaction`].
    Transaction,
    /// [`Purpose::Message`].
    Message,
    /// [`Purpose::Raw`].
    Raw,
    /// [`Purpose::Wrap`].
    Wrap,
    /// [`Purpose::Tokenize`].
    Tokenize,
    /// JSON Web Tokens, whose claims the rules see. The key signs no plain message, because that could be a token too.
    Jwt,
}

impl ExactHsmScheme {
    /// Every scheme.
    pub const ALL: &[Self] = &[Self::EcdsaP256, Self::EcdsaSecp256k1, Self::Ed25519, Self::Rsa3072, Self::Rsa3072Pkcs1];

    /// The scheme that has the same kind of public key.
    pub fn category(self) -> HsmScheme {
        match self {
            Self::EcdsaP256 => HsmScheme::EcdsaP256,
            Self::EcdsaSecp256k1 => HsmScheme::EcdsaSecp256k1,
            Self::Ed25519 => HsmScheme::Ed25519,
            Self::Rsa3072 | Self::Rsa3072Pkcs1 => HsmScheme::Rsa3072,
        }
    }

    /// The name in commands, configuration and policy.
    pub fn as_str(self) -> &'static str {
        if self == Self::Rsa3072Pkcs1 { "rsa-3072-pkcs1" } else { self.category().as_str() }
    }

    /// Reads the name.
    ///
    /// # Errors
    /// [`UnknownWord`] for any other text.
    pub fn parse(s: &str) -> Result<Self, UnknownWord> {
        let allowed = "ecdsa-p256, ecdsa-secp256k1, ed25519, rsa-3072, rsa-3072-pkcs1";
        let found = Self::ALL.iter().copied().find(|scheme| scheme.as_str() == s);
        found.ok_or_else(|| UnknownWord { what: "scheme of an HSM key", given: s.into(), allowed })
    }

    /// The number in key specifications and key records.
    pub fn number(self) -> u32 {
        if self == Self::Rsa3072Pkcs1 { 5 } else { self.category().number() }
    }

    /// Reads that number.
    pub fn from_number(n: u32) -> Option<Self> {
        Self::ALL.iter().copied().find(|scheme| scheme.number() == n)
    }

    /// The first bundle edition that has this scheme.
    pub fn since(self) -> Edition {
        if self == Self::Rsa3072Pkcs1 { Edition::Three } else { Edition::One }
    }

    /// The JOSE name (`alg`) of the key's signature on a message.
    pub fn jose_algorithm(self) -> &'static str {
        match self {
            Self::EcdsaP256 => "ES256",
            Self::EcdsaSecp256k1 => "ES256K",
            Self::Ed25519 => "EdDSA",
            Self::Rsa3072 => "PS256",
            Self::Rsa3072Pkcs1 => "RS256",
        }
    }

    /// Whether a raw key of this scheme signs a digest of this many bytes.
    pub fn signs_digest_of(self, bytes: usize) -> bool {
        bytes == 32 || (self == Self::Rsa3072Pkcs1 && matches!(bytes, 48 | 64))
    }
}

impl ExactPurpose {
    const ALL: [Self; 6] = [Self::Transaction, Self::Message, Self::Raw, Self::Wrap, Self::Tokenize, Self::Jwt];

    /// The purpose that intents state, and that older clients see.
    pub fn category(self) -> Purpose {
        match self {
            Self::Transaction => Purpose::Transaction,
            Self::Message | Self::Jwt => Purpose::Message,
            Self::Raw => Purpose::Raw,
            Self::Wrap => Purpose::Wrap,
            Self::Tokenize => Purpose::Tokenize,
        }
    }

    /// The name in commands, configuration and policy.
    pub fn as_str(self) -> &'static str {
        if self == Self::Jwt { "jwt" } else { self.category().as_str() }
    }

    /// Reads the name.
    ///
    /// # Errors
    /// [`UnknownWord`] for any other text.
    pub fn parse(s: &str) -> Result<Self, UnknownWord> {
        let allowed = "transaction, message, raw, jwt, wrap, tokenize";
        let found = Self::ALL.into_iter().find(|purpose| purpose.as_str() == s);
        found.ok_or_else(|| UnknownWord { what: "purpose", given: s.into(), allowed })
    }

    /// The number in key specifications and key records.
    pub fn number(self) -> u32 {
        if self == Self::Jwt { 6 } else { self.category().number() }
    }

    /// Reads that number.
    pub fn from_number(n: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|purpose| purpose.number() == n)
    }

    /// The first bundle edition that has this purpose.
    pub fn since(self) -> Edition {
        if self == Self::Jwt { Edition::Three } else { Edition::One }
    }

    /// Whether a signing key of this scheme can have this purpose.
    pub fn suits(self, scheme: ExactHsmScheme) -> bool {
        match self {
            Self::Transaction | Self::Message | Self::Raw => true,
            Self::Jwt => matches!(scheme.category(), HsmScheme::EcdsaP256 | HsmScheme::Rsa3072),
            Self::Wrap | Self::Tokenize => false,
        }
    }
}

impl From<HsmScheme> for ExactHsmScheme {
    fn from(scheme: HsmScheme) -> Self {
        match scheme {
            HsmScheme::EcdsaP256 => Self::EcdsaP256,
            HsmScheme::EcdsaSecp256k1 => Self::EcdsaSecp256k1,
            HsmScheme::Ed25519 => Self::Ed25519,
            HsmScheme::Rsa3072 => Self::Rsa3072,
        }
    }
}

impl From<Purpose> for ExactPurpose {
    fn from(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Transaction => Self::Transaction,
            Purpose::Message => Self::Message,
            Purpose::Raw => Self::Raw,
            Purpose::Wrap => Self::Wrap,
            Purpose::Tokenize => Self::Tokenize,
        }
    }
}

impl fmt::Display for ExactHsmScheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for ExactPurpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
