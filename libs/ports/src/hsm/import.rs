//! Imports signing keys. A key arrives in the form of a backup copy, but its carrier key is encrypted to a one-time key:
//! an RSA key in the HSM that can only unwrap.

use super::{HsmError, ObjectId, RecoverableKey};
use crate::Pending;
use tally_domain::{ExactHsmScheme, HsmPublicKey};

/// The `CKA_ID` of a one-time key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct OneTimeKeyId(pub [u8; 32]);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OneTimePublicKey {
    /// The ID of the private half.
    pub id: OneTimeKeyId,
    /// The modulus, big-endian. The exponent is 65537.
    pub modulus: Vec<u8>,
}

/// A signing key that was wrapped outside the HSM.
#[derive(Clone)]
pub struct WrappedSigningKey {
    /// The key to which the carrier is encrypted.
    pub one_time_key: OneTimeKeyId,
    /// The public key that the private key must have.
    pub public_key: HsmPublicKey,
    /// As [`RecoverableKey::carrier`].
    pub carrier: Vec<u8>,
    /// As [`RecoverableKey::wrapped`].
    pub wrapped: Vec<u8>,
}

/// The HSM operations for imports. Only the primary HSM of a node with a recovery key performs them.
pub trait ImportHsm {
    /// Creates a one-time key, unless the ID exists. Returns [`HsmError::Unsupported`] if the HSM could not import a
    /// key of this scheme.
    fn create_one_time_key(&self, id: OneTimeKeyId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>>;

    fn one_time_keys(&self) -> Pending<Result<Vec<OneTimePublicKey>, HsmError>>;

    /// Destroys a one-time key. Succeeds if the key is not there.
    fn destroy_one_time_key(&self, id: OneTimeKeyId) -> Pending<Result<(), HsmError>>;

    /// Returns [`HsmError::Integrity`] unless the key unwraps, and signs for its public key. Leaves no object behind.
    fn check_wrapped_key(&self, key: WrappedSigningKey) -> Pending<Result<(), HsmError>>;

    /// Makes the same check, and then stores and backs up the key as [`super::BackupHsm::create_recoverable`] does. A
    /// repeated call keeps the stored key, and returns a new backup copy.
    fn import_signing_key(
        &self,
        id: ObjectId,
        key: WrappedSigningKey,
        modulus: Vec<u8>,
    ) -> Pending<Result<RecoverableKey, HsmError>>;
}
