//! The exact scheme and purpose of a key in an HSM. [`HsmScheme`] and [`Purpose`] cannot get new variants, so each newer
//! value has one of them as its category.

use crate::base::algorithm::{Algorithm, Curve, Padding, RsaSize};
use crate::base::described::described;
use crate::base::edition::{Edition, EditionRule};
use crate::base::scheme::{HsmScheme, Purpose, UnknownWord};
use std::fmt;

/// The properties of an [`ExactHsmScheme`], which has a method for each.
#[derive(Debug, Clone, Copy)]
pub struct SchemeSpec {
    name: &'static str,
    number: u32,
    since: Edition,
    category: HsmScheme,
    jose: &'static str,
    algorithm: Algorithm,
}

described! {
    /// The signature scheme of a key in an HSM, including the padding of an RSA key.
    #[derive(Hash)]
    #[non_exhaustive]
    ExactHsmScheme: SchemeSpec {
        EcdsaP256 => SchemeSpec {
            name: "ecdsa-p256",
            number: 1,
            since: Edition::One,
            category: HsmScheme::EcdsaP256,
            jose: "ES256",
            algorithm: Algorithm::Ecdsa(Curve::P256),
        },
        EcdsaSecp256k1 => SchemeSpec {
            name: "ecdsa-secp256k1",
            number: 2,
            since: Edition::One,
            category: HsmScheme::EcdsaSecp256k1,
            jose: "ES256K",
            algorithm: Algorithm::Ecdsa(Curve::Secp256k1),
        },
        Ed25519 => SchemeSpec {
            name: "ed25519",
            number: 3,
            since: Edition::One,
            category: HsmScheme::Ed25519,
            jose: "EdDSA",
            algorithm: Algorithm::Ed25519,
        },
        /// The padding is PSS.
        Rsa3072 => SchemeSpec {
            name: "rsa-3072",
            number: 4,
            since: Edition::One,
            category: HsmScheme::Rsa3072,
            jose: "PS256",
            algorithm: Algorithm::Rsa(RsaSize::Bits3072, Padding::Pss),
        },
        /// The padding is PKCS#1 v1.5. A message is hashed with SHA-256. A raw digest may also be one of SHA-384 or
        /// SHA-512.
        Rsa3072Pkcs1 => SchemeSpec {
            name: "rsa-3072-pkcs1",
            number: 5,
            since: EditionRule::Jwts.since(),
            category: HsmScheme::Rsa3072,
            jose: "RS256",
            algorithm: Algorithm::Rsa(RsaSize::Bits3072, Padding::Pkcs1),
        },
        /// A message is hashed with SHA-384. A raw digest may also be one of SHA-256.
        EcdsaP384 => SchemeSpec {
            name: "ecdsa-p384",
            number: 6,
            since: EditionRule::MoreHsmSchemes.since(),
            category: HsmScheme::EcdsaP256,
            jose: "ES384",
            algorithm: Algorithm::Ecdsa(Curve::P384),
        },
        Rsa2048 => SchemeSpec {
            name: "rsa-2048",
            number: 7,
            since: EditionRule::MoreHsmSchemes.since(),
            category: HsmScheme::Rsa3072,
            jose: "PS256",
            algorithm: Algorithm::Rsa(RsaSize::Bits2048, Padding::Pss),
        },
        Rsa2048Pkcs1 => SchemeSpec {
            name: "rsa-2048-pkcs1",
            number: 8,
            since: EditionRule::MoreHsmSchemes.since(),
            category: HsmScheme::Rsa3072,
            jose: "RS256",
            algorithm: Algorithm::Rsa(RsaSize::Bits2048, Padding::Pkcs1),
        },
        Rsa4096 => SchemeSpec {
            name: "rsa-4096",
            number: 9,
            since: EditionRule::MoreHsmSchemes.since(),
            category: HsmScheme::Rsa3072,
            jose: "PS256",
            algorithm: Algorithm::Rsa(RsaSize::Bits4096, Padding::Pss),
        },
        Rsa4096Pkcs1 => SchemeSpec {
            name: "rsa-4096-pkcs1",
            number: 10,
            since: EditionRule::MoreHsmSchemes.since(),
            category: HsmScheme::Rsa3072,
            jose: "RS256",
            algorithm: Algorithm::Rsa(RsaSize::Bits4096, Padding::Pkcs1),
        },
    }
}

/// The properties of an [`ExactPurpose`], which has a method for each.
#[derive(Debug, Clone, Copy)]
pub struct PurposeSpec {
    name: &'static str,
    number: u32,
    since: Edition,
    category: Purpose,
}

described! {
    /// The single purpose of a key in an HSM.
    #[derive(Hash)]
    #[non_exhaustive]
    ExactPurpose: PurposeSpec {
        /// See [`Purpose::Transaction`].
        Transaction => PurposeSpec { name: "transaction", number: 1, since: Edition::One, category: Purpose::Transaction },
        /// See [`Purpose::Message`].
        Message => PurposeSpec { name: "message", number: 2, since: Edition::One, category: Purpose::Message },
        /// See [`Purpose::Raw`].
        Raw => PurposeSpec { name: "raw", number: 3, since: Edition::One, category: Purpose::Raw },
        /// See [`Purpose::Wrap`].
        Wrap => PurposeSpec { name: "wrap", number: 4, since: Edition::One, category: Purpose::Wrap },
        /// See [`Purpose::Tokenize`].
        Tokenize => PurposeSpec { name: "tokenize", number: 5, since: Edition::One, category: Purpose::Tokenize },
        /// JSON Web Tokens, whose claims the rules see. The key signs no plain message, because that could be a token
        /// too.
        Jwt => PurposeSpec { name: "jwt", number: 6, since: EditionRule::Jwts.since(), category: Purpose::Message },
    }
}

impl ExactHsmScheme {
    /// The most similar [`HsmScheme`]. Its curve or size may differ, so never use it to decide what a key is.
    pub fn category(self) -> HsmScheme {
        self.spec().category
    }

    /// Whether its public keys are those of its category. Only then can [`crate::PublicKey`] hold them, and only then do
    /// older clients see the category.
    pub fn fits_category(self) -> bool {
        match (self.algorithm(), Self::from(self.category()).algorithm()) {
            (Algorithm::Rsa(size, _), Algorithm::Rsa(category_size, _)) => size == category_size,
            (own, category) => own == category,
        }
    }

    /// How its keys sign. This is not part of the SDK, because [`Algorithm`] gains variants.
    #[doc(hidden)]
    pub fn algorithm(self) -> Algorithm {
        self.spec().algorithm
    }

    /// The name in commands, configuration and policy.
    pub fn as_str(self) -> &'static str {
        self.spec().name
    }

    /// Reads the name.
    ///
    /// # Errors
    /// [`UnknownWord`] for any other text.
    pub fn parse(s: &str) -> Result<Self, UnknownWord> {
        let allowed = "ecdsa-p256, ecdsa-p384, ecdsa-secp256k1, ed25519, rsa-2048, rsa-2048-pkcs1, rsa-3072, \
                       rsa-3072-pkcs1, rsa-4096, rsa-4096-pkcs1";
        let found = Self::ALL.iter().copied().find(|scheme| scheme.as_str() == s);
        found.ok_or_else(|| UnknownWord { what: "scheme of an HSM key", given: s.into(), allowed })
    }

    /// The number in key specifications and key records.
    pub fn number(self) -> u32 {
        self.spec().number
    }

    /// Reads that number.
    pub fn from_number(n: u32) -> Option<Self> {
        Self::ALL.iter().copied().find(|scheme| scheme.number() == n)
    }

    /// The first bundle edition that has this scheme.
    pub fn since(self) -> Edition {
        self.spec().since
    }

    /// The JOSE name (`alg`) of the key's signature on a message.
    pub fn jose_algorithm(self) -> &'static str {
        self.spec().jose
    }

    /// Whether a raw key of this scheme signs a digest of this many bytes.
    pub fn signs_digest_of(self, bytes: usize) -> bool {
        match self.algorithm() {
            Algorithm::Ecdsa(Curve::P256 | Curve::Secp256k1) | Algorithm::Ed25519 | Algorithm::Rsa(_, Padding::Pss) => {
                bytes == 32
            }
            Algorithm::Ecdsa(Curve::P384) => matches!(bytes, 32 | 48),
            Algorithm::Rsa(_, Padding::Pkcs1) => matches!(bytes, 32 | 48 | 64),
        }
    }
}

impl ExactPurpose {
    /// The purpose that intents state, and that older clients see.
    pub fn category(self) -> Purpose {
        self.spec().category
    }

    /// The name in commands, configuration and policy.
    pub fn as_str(self) -> &'static str {
        self.spec().name
    }

    /// Reads the name.
    ///
    /// # Errors
    /// [`UnknownWord`] for any other text.
    pub fn parse(s: &str) -> Result<Self, UnknownWord> {
        let allowed = "transaction, message, raw, jwt, wrap, tokenize";
        let found = Self::ALL.iter().copied().find(|purpose| purpose.as_str() == s);
        found.ok_or_else(|| UnknownWord { what: "purpose", given: s.into(), allowed })
    }

    /// The number in key specifications and key records.
    pub fn number(self) -> u32 {
        self.spec().number
    }

    /// Reads that number.
    pub fn from_number(n: u32) -> Option<Self> {
        Self::ALL.iter().copied().find(|purpose| purpose.number() == n)
    }

    /// The first bundle edition that has this purpose.
    pub fn since(self) -> Edition {
        self.spec().since
    }

    /// Whether a signing key of this scheme can have this purpose.
    pub fn suits(self, scheme: ExactHsmScheme) -> bool {
        match self {
            Self::Transaction | Self::Message | Self::Raw => true,
            Self::Jwt => match scheme.algorithm() {
                Algorithm::Ecdsa(Curve::P256 | Curve::P384) | Algorithm::Rsa(..) => true,
                Algorithm::Ecdsa(Curve::Secp256k1) | Algorithm::Ed25519 => false,
            },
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
