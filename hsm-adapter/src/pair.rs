//! A node's two HSMs, which hold the same KEKs and token domain keys. The primary generates all keys, and does all work
//! while it is available. Otherwise the standby wraps, unwraps and serves token domains.
//!
//! INVARIANT: an operation that changes an HSM, or needs a key that only the primary has, never fails over. Other
//! operations store nothing in an HSM, so it is safe to try them on both.
//!
//! The transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby.

mod backup;
mod import;
mod standby;
mod vault;

use crate::config::{Config, Role};
use crate::health::unreachable_status;
use crate::hsm::Pkcs11Hsm;
use crate::pairing::{ensure_distinct, ensure_paired};
use crate::remote::{RemoteConfig, RemoteHsm, compare_pair_remote};
use crate::worker_session::seal::NO_CHECK_VALUE;
use parking_lot::Mutex;
use standby::{Connection, Standby};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_domain::dsse::VerifyingKey;
use tally_domain::{ExactHsmScheme, HsmPublicKey, SecretBytes};
use tally_ports::Pending;
use tally_ports::hsm::{
    DataKey, GeneratedKek, Hsm, HsmError, HsmStatus, Isolation, KekId, KeyCheckValue, ObjectId, SealParams,
    SealingKeyId,
};

/// The test plaintext that shows that two HSMs hold the same KEK. It is not secret.
const KEK_TEST_PLAINTEXT: &[u8] = b"tally/v1/same-kek";

/// A primary HSM and its standby.
pub struct HsmPair {
    primary: Arc<dyn Hsm>,
    standby: Arc<Mutex<Standby>>,
    /// Whether the standby served the last operation, so that each failover and recovery is logged once.
    failed_over: Arc<AtomicBool>,
}

impl HsmPair {
    /// Connects to both HSMs. A node can start with only the primary: a standby error is logged and reported in the
    /// status, and the standby is used once it passes the same checks. Blocks.
    ///
    /// # Errors
    /// As [`Pkcs11Hsm::connect`] for the primary; [`HsmError::Configuration`] if both are the same HSM.
    pub fn connect(primary: Config, standby: Config) -> Result<Self, HsmError> {
        let serial = standby.token_serial.as_deref();
        let fallback_status = unreachable_status(&standby.module, &standby.token_label, serial, Isolation::Thread);
        let primary = Pkcs11Hsm::connect(Config { role: Role::Primary, ..primary })?;
        let first = Pkcs11Hsm::connect(standby_config(&standby));
        let shared = Arc::clone(primary.shared());
        if let Ok(hsm) = &first {
            ensure_distinct(shared.token.identifiers(), hsm.shared().token.identifiers())?;
        }
        let check = move |hsm: Pkcs11Hsm| -> Connection {
            ensure_distinct(shared.token.identifiers(), hsm.shared().token.identifiers())?;
            ensure_paired(&shared, hsm.shared())?;
            Ok(Arc::new(hsm))
        };
        let first = first.and_then(&check);
        // Without a timeout, because each attempt that timed out would leave a thread in the module.
        let retry = move || check(Pkcs11Hsm::establish(standby_config(&standby), &|| ()).map_err(|f| f.error)?);
        Self::from_connections(Arc::new(primary), first, retry, fallback_status)
    }

    /// Like [`HsmPair::connect`], but each HSM's module runs in its own process.
    ///
    /// # Errors
    /// As [`RemoteHsm::connect`] for the primary; [`HsmError::Configuration`] if both are the same HSM.
    pub fn connect_remote(primary: RemoteConfig, standby: RemoteConfig) -> Result<Self, HsmError> {
        let serial = standby.token_serial.as_deref();
        let fallback_status = unreachable_status(&standby.module, &standby.token_label, serial, Isolation::Process);
        let primary_hsm = Arc::new(RemoteHsm::connect(RemoteConfig { role: Role::Primary, ..primary.clone() })?);
        let standby = RemoteConfig { role: Role::Standby, ..standby };
        let first = RemoteHsm::connect(standby.clone());
        if let Ok(hsm) = &first {
            ensure_distinct_remote(&primary_hsm, hsm, &primary.token_label)?;
        }
        let weak_primary = Arc::downgrade(&primary_hsm);
        let check = move |hsm: RemoteHsm, standby: &RemoteConfig| -> Connection {
            let primary_hsm = weak_primary.upgrade().ok_or_else(|| HsmError::Down { detail: "shut down".into() })?;
            ensure_distinct_remote(&primary_hsm, &hsm, &primary.token_label)?;
            primary_hsm.require_login()?;
            compare_pair_remote(&primary, standby)?;
            Ok(Arc::new(hsm))
        };
        let first = first.and_then(|hsm| check(hsm, &standby));
        let retry = move || check(RemoteHsm::connect(standby.clone())?, &standby);
        Self::from_connections(primary_hsm, first, retry, fallback_status)
    }

    fn from_connections(
        primary: Arc<dyn Hsm>,
        first: Connection,
        retry: impl Fn() -> Connection + Send + 'static,
        fallback_status: HsmStatus,
    ) -> Result<Self, HsmError> {
        let pair = match first {
            Ok(standby) => return Ok(Self::new(primary, standby)),
            Err(error) => Self::from_parts(primary, Standby::Unreachable(Box::new(fallback_status), error)),
        };
        let state = Arc::downgrade(&pair.standby);
        crate::pool::spawn("tally-hsm-connect", move || standby::keep_trying(&state, retry))?;
        Ok(pair)
    }

    /// Fails with the reason if the standby is not used.
    pub fn check_standby(&self) -> Result<(), HsmError> {
        match &*self.standby.lock() {
            Standby::Connected(_) => Ok(()),
            Standby::Unreachable(_, error) => Err(error.clone()),
        }
    }

    /// Creates a pair from two connected HSMs, each configured with its [`Role`].
    pub fn new(primary: Arc<dyn Hsm>, standby: Arc<dyn Hsm>) -> Self {
        Self::from_parts(primary, Standby::Connected(standby))
    }

    fn from_parts(primary: Arc<dyn Hsm>, standby: Standby) -> Self {
        Self { primary, standby: Arc::new(Mutex::new(standby)), failed_over: Arc::default() }
    }

    /// Runs an operation on the primary, and fails over to the standby if the primary is unavailable.
    fn with_failover<T: Send + 'static>(
        &self,
        call: impl Fn(&dyn Hsm) -> Pending<Result<T, HsmError>> + Send + 'static,
    ) -> Pending<Result<T, HsmError>> {
        let primary_result = call(&*self.primary);
        let standby = self.standby.lock().clone();
        let failed_over = Arc::clone(&self.failed_over);
        Box::pin(async move {
            let error = match primary_result.await {
                Err(error) if should_fail_over(&error) => error,
                result => {
                    if result.is_ok() && failed_over.swap(false, Ordering::Relaxed) {
                        tracing::info!("the primary HSM has recovered");
                    }
                    return result;
                }
            };
            let Standby::Connected(standby) = standby else { return Err(error) };
            match call(&*standby).await {
                Ok(value) => {
                    if !failed_over.swap(true, Ordering::Relaxed) {
                        tracing::warn!(%error, "failed over to the standby HSM");
                    }
                    Ok(value)
                }
                Err(HsmError::Integrity) => Err(HsmError::Integrity),
                // If both fail, the primary's error is the more useful one.
                Err(_) => Err(error),
            }
        })
    }

    fn on_standby<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn Hsm) -> Pending<Result<T, HsmError>>,
    ) -> Pending<Result<T, HsmError>> {
        match &*self.standby.lock() {
            Standby::Connected(standby) => call(&**standby),
            Standby::Unreachable(_, error) => Box::pin(std::future::ready(Err(error.clone()))),
        }
    }
}

impl Hsm for HsmPair {
    fn identity(&self) -> VerifyingKey {
        self.primary.identity()
    }

    fn sign_identity(&self, message: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>> {
        self.primary.sign_identity(message)
    }

    fn create_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>> {
        self.primary.create_sealing_key(id)
    }

    fn seal(&self, id: SealingKeyId, aad: Vec<u8>, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>> {
        self.primary.seal(id, aad, plaintext)
    }

    fn unseal(&self, id: SealingKeyId, aad: Vec<u8>, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>> {
        self.primary.unseal(id, aad, sealed)
    }

    fn destroy_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>> {
        self.primary.destroy_sealing_key(id)
    }

    fn create_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<HsmPublicKey, HsmError>> {
        self.primary.create_signing_key(id, scheme)
    }

    fn destroy_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>> {
        self.primary.destroy_signing_key(id, scheme)
    }

    fn sign(&self, id: ObjectId, scheme: ExactHsmScheme, to_sign: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>> {
        self.primary.sign(id, scheme, to_sign)
    }

    fn create_kek(&self, id: KekId) -> Pending<Result<GeneratedKek, HsmError>> {
        self.primary.create_kek(id)
    }

    fn replicate_kek(&self, id: KekId, wrapped_kek: Vec<u8>) -> Pending<Result<KeyCheckValue, HsmError>> {
        let imported = self.on_standby(|standby| standby.replicate_kek(id, wrapped_kek));
        let primary = Arc::clone(&self.primary);
        let standby = self.standby.lock().clone();
        Box::pin(async move {
            let check_value = imported.await?;
            // Without key check values, compare the keys by decrypting on one HSM what the other encrypted.
            if let (NO_CHECK_VALUE, Standby::Connected(standby)) = (check_value, standby) {
                let params = SealParams { kek: id, aad: KEK_TEST_PLAINTEXT.to_vec() };
                let sealed = primary.wrap(params.clone(), SecretBytes::new(KEK_TEST_PLAINTEXT.to_vec())).await?;
                standby.unwrap(params, sealed).await?;
            }
            Ok(check_value)
        })
    }

    fn generate_data_key(&self, bytes: usize, params: SealParams) -> Pending<Result<DataKey, HsmError>> {
        self.with_failover(move |hsm| hsm.generate_data_key(bytes, params.clone()))
    }

    fn wrap(&self, params: SealParams, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>> {
        let copy = move || SecretBytes::new(plaintext.expose().to_vec());
        self.with_failover(move |hsm| hsm.wrap(params.clone(), copy()))
    }

    fn unwrap(&self, params: SealParams, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>> {
        self.with_failover(move |hsm| hsm.unwrap(params.clone(), sealed.clone()))
    }

    fn rewrap(&self, from: SealParams, sealed: Vec<u8>, to: SealParams) -> Pending<Result<Vec<u8>, HsmError>> {
        self.with_failover(move |hsm| hsm.rewrap(from.clone(), sealed.clone(), to.clone()))
    }

    fn destroy_kek(&self, id: KekId) -> Pending<Result<(), HsmError>> {
        self.on_both(move |hsm| hsm.destroy_kek(id))
    }

    fn status(&self) -> Pending<HsmStatus> {
        let primary = self.primary.status();
        let standby = self.standby.lock().clone();
        Box::pin(async move {
            let standby_status = match standby {
                Standby::Connected(standby) => Box::new(standby.status().await),
                Standby::Unreachable(status, error) => Box::new(HsmStatus { fault: Some(error), ..*status }),
            };
            HsmStatus { standby: Some(standby_status), ..primary.await }
        })
    }
}

/// The settings for one attempt to connect to the standby.
fn standby_config(config: &Config) -> Config {
    Config {
        module: config.module.clone(),
        token_label: config.token_label.clone(),
        token_serial: config.token_serial.clone(),
        pin: SecretBytes::new(config.pin.expose().to_vec()),
        profile: config.profile.clone(),
        level: config.level.clone(),
        role: Role::Standby,
        ..*config
    }
}

fn ensure_distinct_remote(primary: &RemoteHsm, standby: &RemoteHsm, label: &str) -> Result<(), HsmError> {
    if primary.identity() == standby.identity() {
        let detail = format!("`{label}` is configured as primary and as standby; name another HSM under [hsm.standby]");
        return Err(HsmError::Configuration { detail });
    }
    Ok(())
}

/// Whether to fail over: the HSM rather than the request is at fault, and no operation is still running. If a started
/// operation times out, the caller has already waited a full deadline and receives the error.
fn should_fail_over(error: &HsmError) -> bool {
    match error {
        HsmError::Down { .. } | HsmError::Device { .. } | HsmError::PinRefused | HsmError::Busy => true,
        HsmError::Deadline { started, .. } => !started,
        _ => false,
    }
}
