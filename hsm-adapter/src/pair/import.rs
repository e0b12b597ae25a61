//! Imports with two HSMs. Only the primary has signing keys.

use super::HsmPair;
use tally_domain::ExactHsmScheme;
use tally_ports::Pending;
use tally_ports::hsm::{
    HsmError, ImportHsm, ObjectId, OneTimeKeyId, OneTimePublicKey, RecoverableKey, WrappedSigningKey,
};

impl ImportHsm for HsmPair {
    fn create_one_time_key(&self, id: OneTimeKeyId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>> {
        self.primary.create_one_time_key(id, scheme)
    }

    fn one_time_keys(&self) -> Pending<Result<Vec<OneTimePublicKey>, HsmError>> {
        self.primary.one_time_keys()
    }

    fn destroy_one_time_key(&self, id: OneTimeKeyId) -> Pending<Result<(), HsmError>> {
        self.primary.destroy_one_time_key(id)
    }

    fn check_wrapped_key(&self, key: WrappedSigningKey) -> Pending<Result<(), HsmError>> {
        self.primary.check_wrapped_key(key)
    }

    fn import_signing_key(
        &self,
        id: ObjectId,
        key: WrappedSigningKey,
        modulus: Vec<u8>,
    ) -> Pending<Result<RecoverableKey, HsmError>> {
        self.primary.import_signing_key(id, key, modulus)
    }
}
