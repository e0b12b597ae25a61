//! The part of the HSM port that serves imports.

use super::RemoteHsm;
use crate::health::Operation;
use crate::wire::{Bytes, Request};
use tally_domain::ExactHsmScheme;
use tally_ports::Pending;
use tally_ports::hsm::{
    HsmError, ImportHsm, ObjectId, OneTimeKeyId, OneTimePublicKey, RecoverableKey, WrappedSigningKey,
};

impl ImportHsm for RemoteHsm {
    fn create_one_time_key(&self, id: OneTimeKeyId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>> {
        self.call(Operation::CreateKeyPair, &Request::CreateOneTimeKey { id: id.0, scheme: scheme.number() })
    }

    fn one_time_keys(&self) -> Pending<Result<Vec<OneTimePublicKey>, HsmError>> {
        self.call(Operation::ListKeys, &Request::OneTimeKeys)
    }

    fn destroy_one_time_key(&self, id: OneTimeKeyId) -> Pending<Result<(), HsmError>> {
        self.call(Operation::DestroyKey, &Request::DestroyOneTimeKey { id: id.0 })
    }

    fn check_wrapped_key(&self, key: WrappedSigningKey) -> Pending<Result<(), HsmError>> {
        self.call(Operation::ImportKey, &Request::CheckWrappedKey(key.into()))
    }

    fn import_signing_key(
        &self,
        id: ObjectId,
        key: WrappedSigningKey,
        modulus: Vec<u8>,
    ) -> Pending<Result<RecoverableKey, HsmError>> {
        let request = Request::ImportSigningKey { id: id.0, key: key.into(), modulus: Bytes(&modulus) };
        self.call(Operation::ImportKey, &request)
    }
}
