//! The public key of a passkey, in the three algorithms that devices use.

use crate::base::digest::Digest;
use crate::crypto::dsse::{BadSignature, VerifyingKey};
use crate::crypto::spki::PublicKey;
use rsa::pkcs8::{DecodePublicKey as _, EncodePublicKey as _};
use rsa::traits::PublicKeyParts as _;

/// Shortest RSA modulus, which is that of Windows Hello. The crate `rsa` reads none above 4,096 bits.
const RSA_MIN_BITS: usize = 2_048;

/// The key of ES256, EdDSA (Ed25519) or RS256.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialKey {
    spki: Vec<u8>,
    algorithm: Algorithm,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Algorithm {
    Curve(Box<VerifyingKey>),
    Rs256(Box<rsa::RsaPublicKey>),
}

impl CredentialKey {
    /// Decodes a canonical SubjectPublicKeyInfo, as returned by a browser's `getPublicKey()`.
    pub fn from_spki(der: &[u8]) -> Option<Self> {
        let algorithm = match PublicKey::from_spki(der) {
            Ok(PublicKey::P256(key)) => Algorithm::Curve(Box::new(VerifyingKey::P256(key))),
            Ok(PublicKey::Ed25519(key)) => Algorithm::Curve(Box::new(VerifyingKey::Ed25519(key))),
            _ => {
                let key = rsa::RsaPublicKey::from_public_key_der(der).ok()?;
                let is_acceptable = key.n().bits() >= RSA_MIN_BITS && key.to_public_key_der().ok()?.as_bytes() == der;
                Algorithm::Rs256(Box::new(is_acceptable.then_some(key)?))
            }
        };
        Some(Self { spki: der.to_vec(), algorithm })
    }

    /// The SubjectPublicKeyInfo.
    pub fn spki(&self) -> &[u8] {
        &self.spki
    }

    /// SHA-256 of the SubjectPublicKeyInfo.
    pub fn fingerprint(&self) -> Digest {
        Digest::of(&self.spki)
    }

    /// Returns the equivalent file-based key, or `None` for RSA.
    pub fn as_file_key(&self) -> Option<&VerifyingKey> {
        match &self.algorithm {
            Algorithm::Curve(key) => Some(key),
            Algorithm::Rs256(_) => None,
        }
    }

    /// Converts an authenticator's signature to the canonical form that nodes accept. Authenticators encode ES256 in
    /// DER, with either high or low s.
    pub fn canonical(&self, signature: Vec<u8>) -> Vec<u8> {
        let is_ecdsa = matches!(self.as_file_key(), Some(VerifyingKey::P256(_)));
        let der_signature = p256::ecdsa::Signature::from_der(&signature).ok().filter(|_| is_ecdsa);
        der_signature.map_or(signature, |der_signature| der_signature.normalize_s().to_bytes().to_vec())
    }

    /// Verifies a signature in canonical form.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        match &self.algorithm {
            Algorithm::Curve(key) => key.verify(message, signature),
            Algorithm::Rs256(key) => {
                let scheme = rsa::Pkcs1v15Sign::new::<rsa::sha2::Sha256>();
                key.verify(scheme, &Digest::of(message).0, signature).map_err(|_| BadSignature)
            }
        }
    }
}

impl From<VerifyingKey> for CredentialKey {
    fn from(key: VerifyingKey) -> Self {
        let public = match key.clone() {
            VerifyingKey::Ed25519(key) => PublicKey::Ed25519(key),
            VerifyingKey::P256(key) => PublicKey::P256(key),
        };
        Self { spki: public.to_spki(), algorithm: Algorithm::Curve(Box::new(key)) }
    }
}
