//! The part of the HSM port that serves imports.

use super::Pkcs11Hsm;
use crate::health::Operation;
use crate::keys::Key;
use crate::worker_session::Attempt;
use tally_domain::ExactHsmScheme;
use tally_ports::Pending;
use tally_ports::hsm::{
    HsmError, ImportHsm, ObjectId, OneTimeKeyId, OneTimePublicKey, RecoverableKey, WrappedSigningKey,
};

impl ImportHsm for Pkcs11Hsm {
    fn create_one_time_key(&self, id: OneTimeKeyId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>> {
        self.submit(Operation::CreateKeyPair, move |worker, _| worker.create_one_time_key(id, scheme))
    }

    fn one_time_keys(&self) -> Pending<Result<Vec<OneTimePublicKey>, HsmError>> {
        if self.shared.level.is_shares() {
            return Box::pin(std::future::ready(Ok(Vec::new())));
        }
        self.submit(Operation::ListKeys, |worker, _| worker.one_time_keys())
    }

    fn destroy_one_time_key(&self, id: OneTimeKeyId) -> Pending<Result<(), HsmError>> {
        self.submit(Operation::DestroyKey, move |worker, _| worker.destroy(Key::OneTime(id), Attempt::Retry))
    }

    fn check_wrapped_key(&self, key: WrappedSigningKey) -> Pending<Result<(), HsmError>> {
        self.submit(Operation::ImportKey, move |worker, _| worker.check_wrapped_key(&key))
    }

    fn import_signing_key(
        &self,
        id: ObjectId,
        key: WrappedSigningKey,
        modulus: Vec<u8>,
    ) -> Pending<Result<RecoverableKey, HsmError>> {
        self.submit(Operation::ImportKey, move |worker, _| worker.import_signing_key(id, &key, &modulus))
    }
}
