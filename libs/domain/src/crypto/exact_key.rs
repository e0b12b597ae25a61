//! The key type of the SDK 0.3.0. It always contains a [`PublicKey`], so it cannot hold the keys of newer schemes.

use crate::base::exact_scheme::ExactHsmScheme;
use crate::crypto::dsse::BadSignature;
use crate::crypto::hsm_public_key::HsmPublicKey;
use crate::crypto::spki::{BadPublicKey, PublicKey};
use std::borrow::Borrow;
use std::ops::Deref;

/// An [`HsmPublicKey`] that is also a [`PublicKey`]. New code should use the former, which has all schemes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExactPublicKey {
    key: PublicKey,
    exact: Box<HsmPublicKey>,
}

impl ExactPublicKey {
    /// Combines a key and its scheme.
    ///
    /// # Errors
    /// [`BadPublicKey`] if the scheme has another kind of key.
    pub fn new(key: PublicKey, scheme: ExactHsmScheme) -> Result<Self, BadPublicKey> {
        Ok(Self { exact: Box::new(HsmPublicKey::from_spki(scheme, &key.to_spki())?), key })
    }

    /// The key under each scheme that it could have.
    pub fn candidates(key: &PublicKey) -> impl Iterator<Item = Self> {
        ExactHsmScheme::ALL.iter().filter_map(|scheme| Self::new(key.clone(), *scheme).ok())
    }

    /// The key alone. Its own [`PublicKey::verify`] assumes PSS for every RSA key.
    pub fn key(&self) -> &PublicKey {
        &self.key
    }

    pub fn scheme(&self) -> ExactHsmScheme {
        self.exact.scheme()
    }

    /// See [`HsmPublicKey::verify`].
    pub fn verify(&self, to_sign: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        self.exact.verify(to_sign, signature)
    }

    /// See [`HsmPublicKey::verify_message`].
    pub fn verify_message(&self, message: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        self.exact.verify_message(message, signature)
    }

    /// See [`HsmPublicKey::jwk`].
    pub fn jwk(&self) -> serde_json::Value {
        self.exact.jwk()
    }
}

/// An RSA key gets PSS.
impl From<PublicKey> for ExactPublicKey {
    fn from(key: PublicKey) -> Self {
        Self { exact: Box::new(key.clone().into()), key }
    }
}

// These two let programs pass an `ExactPublicKey` to the functions that were released with that parameter.
impl Deref for ExactPublicKey {
    type Target = HsmPublicKey;

    fn deref(&self) -> &HsmPublicKey {
        &self.exact
    }
}

impl Borrow<HsmPublicKey> for ExactPublicKey {
    fn borrow(&self) -> &HsmPublicKey {
        &self.exact
    }
}
