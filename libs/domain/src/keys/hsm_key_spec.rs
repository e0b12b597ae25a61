//! The specification of a signing key in an HSM, with its exact scheme and purpose.

use crate::base::edition::Edition;
use crate::base::exact_scheme::{ExactHsmScheme, ExactPurpose};
use crate::base::ids::NodeName;
use crate::keys::hsm_key::HsmKeySpec;
use crate::request::intent::{BadIntent, decode_canonical};
use prost::Message as _;
use std::fmt;
use tally_formats::HsmKeySpecBody;

/// Like [`HsmKeySpec`], and with the same encoding, but for every scheme and purpose.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExactHsmKeySpec {
    /// Scheme of the key.
    pub scheme: ExactHsmScheme,
    /// The key's one purpose.
    pub purpose: ExactPurpose,
    /// The node whose HSM will hold the key.
    pub home: NodeName,
}

/// Why a specification is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadHsmKeySpec {
    /// The bytes are not a specification.
    #[error(transparent)]
    Encoding(#[from] BadIntent),
    /// The purpose is that of a KEK or a token domain.
    #[error("a signing key cannot have the purpose `{0}`: use `transaction`, `message`, `raw` or `jwt`")]
    Purpose(ExactPurpose),
    /// The purpose is `jwt`, and the scheme signs no JWTs.
    #[error("a key of scheme `{0}` cannot have the purpose `jwt`: use `ecdsa-p256`, `ecdsa-p384` or an RSA scheme")]
    JwtScheme(ExactHsmScheme),
}

impl ExactHsmKeySpec {
    /// A specification.
    ///
    /// # Errors
    /// [`BadHsmKeySpec`] if a key of this scheme cannot have this purpose.
    pub fn new(scheme: ExactHsmScheme, purpose: ExactPurpose, home: NodeName) -> Result<Self, BadHsmKeySpec> {
        match purpose {
            _ if purpose.suits(scheme) => Ok(Self { scheme, purpose, home }),
            ExactPurpose::Jwt => Err(BadHsmKeySpec::JwtScheme(scheme)),
            _ => Err(BadHsmKeySpec::Purpose(purpose)),
        }
    }

    /// The first bundle edition under which nodes create such a key.
    pub fn since(&self) -> Edition {
        self.scheme.since().max(self.purpose.since())
    }

    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        HsmKeySpecBody { scheme: self.scheme.number(), purpose: self.purpose.number(), home: self.home.as_str().into() }
            .encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadHsmKeySpec`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadHsmKeySpec> {
        let b: HsmKeySpecBody = decode_canonical(bytes)?;
        Self::new(
            ExactHsmScheme::from_number(b.scheme).ok_or(BadIntent::Field { field: "scheme" })?,
            ExactPurpose::from_number(b.purpose).ok_or(BadIntent::Field { field: "purpose" })?,
            NodeName::parse(&b.home).map_err(|_| BadIntent::Field { field: "home" })?,
        )
    }
}

impl From<HsmKeySpec> for ExactHsmKeySpec {
    fn from(HsmKeySpec { scheme, purpose, home }: HsmKeySpec) -> Self {
        Self { scheme: scheme.into(), purpose: purpose.into(), home }
    }
}

impl fmt::Display for ExactHsmKeySpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in the HSM of {} for {}", self.scheme, self.home, self.purpose)
    }
}
