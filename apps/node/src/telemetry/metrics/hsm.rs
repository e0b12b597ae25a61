//! Counts and times the calls to the HSM, by operation and outcome.

use super::Metrics;
use super::names::{HSM_CALLS, HSM_SECONDS};
use std::sync::Arc;
use std::time::Instant;
use tally_domain::dsse::VerifyingKey;
use tally_domain::token::Fingerprint;
use tally_domain::{ExactHsmScheme, HsmPublicKey, SecretBytes};
use tally_ports::Pending;
use tally_ports::hsm::{
    BackupHsm, DataKey, GeneratedKek, HomeKey, Hsm, HsmError, HsmStatus, ImportHsm, IndexKeyId, InstalledKey, KekId,
    KeyCheckValue, ObjectId, OneTimeKeyId, OneTimePublicKey, PlainRow, RecoverableKey, RowCiphertext, SealParams,
    SealedRow, SealingKeyId, StrictKey, VaultHsm, VaultKey, WrappedSigningKey,
};

/// An HSM whose calls are counted and timed.
pub struct MeteredHsm {
    inner: Arc<dyn Hsm>,
    metrics: Arc<Metrics>,
}

impl MeteredHsm {
    /// Counts and times all calls to `inner` from now on.
    pub fn new(inner: Arc<dyn Hsm>, metrics: Arc<Metrics>) -> Self {
        metrics.add(&HSM_CALLS, &["sign_identity", "device"], 0);
        Self { inner, metrics }
    }

    fn timed<T: Send + 'static>(
        &self,
        operation: &'static str,
        work: Pending<Result<T, HsmError>>,
    ) -> Pending<Result<T, HsmError>> {
        let metrics = self.metrics.clone();
        Box::pin(async move {
            let begin = Instant::now();
            let outcome = work.await;
            metrics.observe(&HSM_SECONDS, &[operation], begin.elapsed());
            metrics.count(&HSM_CALLS, &[operation, outcome.as_ref().err().map_or("ok", error_label)]);
            outcome
        })
    }
}

/// Returns the label for an error's kind. The error's text must not be a label, because it may name keys.
fn error_label(error: &HsmError) -> &'static str {
    match error {
        HsmError::Integrity => "integrity",
        HsmError::KeyNotFound { .. } => "key_not_found",
        HsmError::KeyExists { .. } => "key_exists",
        HsmError::Unsupported { .. } => "not_offered",
        HsmError::Configuration { .. } => "configuration",
        HsmError::PinRefused => "pin_refused",
        HsmError::Device { .. } => "device",
        HsmError::Deadline { .. } => "deadline",
        HsmError::Down { .. } => "down",
        HsmError::Busy => "busy",
    }
}

impl Hsm for MeteredHsm {
    fn identity(&self) -> VerifyingKey {
        self.inner.identity()
    }
    fn sign_identity(&self, message: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>> {
        self.timed("sign_identity", self.inner.sign_identity(message))
    }
    fn create_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>> {
        self.timed("create_sealing_key", self.inner.create_sealing_key(id))
    }
    fn seal(&self, id: SealingKeyId, aad: Vec<u8>, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>> {
        self.timed("seal", self.inner.seal(id, aad, plaintext))
    }
    fn unseal(&self, id: SealingKeyId, aad: Vec<u8>, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>> {
        self.timed("open", self.inner.unseal(id, aad, sealed))
    }
    fn destroy_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>> {
        self.timed("destroy_sealing_key", self.inner.destroy_sealing_key(id))
    }
    fn create_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<HsmPublicKey, HsmError>> {
        self.timed("create_signing_key", self.inner.create_signing_key(id, scheme))
    }
    fn destroy_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>> {
        self.timed("destroy_signing_key", self.inner.destroy_signing_key(id, scheme))
    }
    fn sign(&self, id: ObjectId, scheme: ExactHsmScheme, to_sign: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>> {
        self.timed("sign", self.inner.sign(id, scheme, to_sign))
    }
    fn create_kek(&self, id: KekId) -> Pending<Result<GeneratedKek, HsmError>> {
        self.timed("create_kek", self.inner.create_kek(id))
    }
    fn replicate_kek(&self, id: KekId, transfer: Vec<u8>) -> Pending<Result<KeyCheckValue, HsmError>> {
        self.timed("replicate_kek", self.inner.replicate_kek(id, transfer))
    }
    fn generate_data_key(&self, bytes: usize, params: SealParams) -> Pending<Result<DataKey, HsmError>> {
        self.timed("generate_data_key", self.inner.generate_data_key(bytes, params))
    }
    fn wrap(&self, params: SealParams, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>> {
        self.timed("wrap", self.inner.wrap(params, plaintext))
    }
    fn unwrap(&self, params: SealParams, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>> {
        self.timed("unwrap", self.inner.unwrap(params, sealed))
    }
    fn rewrap(&self, from: SealParams, sealed: Vec<u8>, to: SealParams) -> Pending<Result<Vec<u8>, HsmError>> {
        self.timed("rewrap", self.inner.rewrap(from, sealed, to))
    }
    fn destroy_kek(&self, id: KekId) -> Pending<Result<(), HsmError>> {
        self.timed("destroy_kek", self.inner.destroy_kek(id))
    }
    fn status(&self) -> Pending<HsmStatus> {
        self.inner.status()
    }
}

impl VaultHsm for MeteredHsm {
    fn create_vault_key(&self, key: VaultKey) -> Pending<Result<Option<Vec<u8>>, HsmError>> {
        self.timed("create_vault_key", self.inner.create_vault_key(key))
    }
    fn replicate_vault_key(&self, key: VaultKey, transfer: Vec<u8>) -> Pending<Result<(), HsmError>> {
        self.timed("replicate_vault_key", self.inner.replicate_vault_key(key, transfer))
    }
    fn destroy_vault_key(&self, key: VaultKey) -> Pending<Result<(), HsmError>> {
        self.timed("destroy_vault_key", self.inner.destroy_vault_key(key))
    }
    fn fingerprints(&self, key: IndexKeyId, inputs: Vec<SecretBytes>) -> Pending<Result<Vec<Fingerprint>, HsmError>> {
        self.timed("fingerprints", self.inner.fingerprints(key, inputs))
    }
    fn create_strict_key(&self, kek: KekId) -> Pending<Result<Vec<u8>, HsmError>> {
        self.timed("create_strict_key", self.inner.create_strict_key(kek))
    }
    fn rewrap_strict_key(&self, key: StrictKey, to: KekId) -> Pending<Result<Vec<u8>, HsmError>> {
        self.timed("rewrap_strict_key", self.inner.rewrap_strict_key(key, to))
    }
    fn seal_rows(&self, key: StrictKey, rows: Vec<PlainRow>) -> Pending<Result<Vec<RowCiphertext>, HsmError>> {
        self.timed("seal_rows", self.inner.seal_rows(key, rows))
    }
    fn unseal_rows(&self, key: StrictKey, rows: Vec<SealedRow>) -> Pending<Result<Vec<Option<SecretBytes>>, HsmError>> {
        self.timed("open_rows", self.inner.unseal_rows(key, rows))
    }
    fn evict_strict_keys(&self) -> Pending<Result<(), HsmError>> {
        self.timed("forget_strict_keys", self.inner.evict_strict_keys())
    }
}

impl BackupHsm for MeteredHsm {
    fn create_recoverable(&self, key: HomeKey, modulus: Vec<u8>) -> Pending<Result<RecoverableKey, HsmError>> {
        self.timed("create_recoverable", self.inner.create_recoverable(key, modulus))
    }

    fn restore_key(
        &self,
        key: HomeKey,
        carrier: SecretBytes,
        wrapped: Vec<u8>,
    ) -> Pending<Result<InstalledKey, HsmError>> {
        self.timed("restore_key", self.inner.restore_key(key, carrier, wrapped))
    }
}

impl ImportHsm for MeteredHsm {
    fn create_one_time_key(&self, id: OneTimeKeyId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>> {
        self.timed("create_one_time_key", self.inner.create_one_time_key(id, scheme))
    }

    fn one_time_keys(&self) -> Pending<Result<Vec<OneTimePublicKey>, HsmError>> {
        self.timed("one_time_keys", self.inner.one_time_keys())
    }

    fn destroy_one_time_key(&self, id: OneTimeKeyId) -> Pending<Result<(), HsmError>> {
        self.timed("destroy_one_time_key", self.inner.destroy_one_time_key(id))
    }

    fn check_wrapped_key(&self, key: WrappedSigningKey) -> Pending<Result<(), HsmError>> {
        self.timed("check_wrapped_key", self.inner.check_wrapped_key(key))
    }

    fn import_signing_key(
        &self,
        id: ObjectId,
        key: WrappedSigningKey,
        modulus: Vec<u8>,
    ) -> Pending<Result<RecoverableKey, HsmError>> {
        self.timed("import_signing_key", self.inner.import_signing_key(id, key, modulus))
    }
}
