//! The HSM port for a module that runs in its own process (`hsmd`), so that a crash or hang in the module does not take
//! the node down.

mod backup;
mod child;
mod import;
mod link;
mod partner;
mod supervisor;
mod vault;

use crate::config::{Config, Level, Mode, Role};
use crate::fault::{Fault, config_error};
use crate::health::Operation;
use crate::hsm::CONNECT_TIMEOUT;
use crate::pin::PinSource;
use crate::profile::Profile;
use crate::wire::{Bytes, Hello, HsmSettings, ProcessTask, Request, WireResult};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use supervisor::Supervisor;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{ExactHsmScheme, HsmPublicKey, SecretBytes};
use tally_ports::Pending;
use tally_ports::hsm::{
    DataKey, GeneratedKek, HomeKey, Hsm, HsmError, HsmStatus, KekId, KeyCheckValue, ObjectId, SealParams, SealingKeyId,
};

pub use child::hsmd_path;
pub use partner::{compare_pair_remote, provision_pair_remote};

/// Extra time that the node waits beyond `hsmd`'s deadline, to allow for a response in transit. `hsmd` should time out
/// first, because it knows whether the operation had started.
const RESPONSE_GRACE: Duration = Duration::from_millis(50);

/// The HSM to use, and the settings of its process. It holds no PIN, because the process reads that itself.
#[derive(Debug, Clone)]
pub struct RemoteConfig {
    /// The program `hsmd`, of the same version as this one.
    pub program: PathBuf,
    /// Variables that the module needs in its environment.
    pub env: BTreeMap<String, PathBuf>,
    /// The PKCS#11 library.
    pub module: PathBuf,
    /// The PKCS#11 token label.
    pub token_label: String,
    /// The PKCS#11 token's serial number. It may be omitted only if the label is unique.
    pub token_serial: Option<String>,
    /// Where the user PIN comes from.
    pub pin: PinSource,
    /// The number of concurrent sessions.
    pub workers: u32,
    /// How long one operation may take, waiting in the queue included.
    pub deadline: Duration,
    /// The HSM's role in its node.
    pub role: Role,
    /// Whether the node has a recovery key. Only then may the HSM hold client keys that it unwrapped from a backup.
    pub recoverable: bool,
    /// Whether modules that record the calls passing through them may be used.
    pub mode: Mode,
    /// What the node asks of the HSM.
    pub level: Level,
    /// Whether the operator accepts keys whose attributes can be changed, as AWS CloudHSM may require.
    pub modifiable_keys: bool,
    /// The operator's capability profile for the HSM, which overrides the built-in profile of its model.
    pub profile: Option<Profile>,
    /// The log filter for `hsmd`, which writes to this process's standard error.
    pub log_level: String,
    pub log_json: bool,
}

/// A node's HSM, accessed through a separate process. Dropping it lets the process exit, or else kills it.
pub struct RemoteHsm {
    supervisor: Supervisor,
    deadline: Duration,
    identity: VerifyingKey,
}

/// Generates the identity key if the HSM has none, and returns its public key. Blocks.
///
/// # Errors
/// [`HsmError`].
pub fn provision_remote(config: &RemoteConfig) -> Result<VerifyingKey, HsmError> {
    Config::check_limits(config.workers, config.deadline)?;
    supervisor::run_once(config, ProcessTask::Provision(config.settings(config.role)), CONNECT_TIMEOUT)
}

impl RemoteHsm {
    /// Starts the process, which connects as [`crate::Pkcs11Hsm::connect`] does, and keeps one running from then on.
    /// Blocks.
    ///
    /// # Errors
    /// The same [`HsmError`] as an in-process connection would return.
    pub fn connect(config: RemoteConfig) -> Result<Self, HsmError> {
        Config::check_limits(config.workers, config.deadline)?;
        config.pin.ensure_rereadable()?;
        let deadline = config.deadline;
        let (supervisor, identity) = Supervisor::start(config)?;
        Ok(Self { supervisor, deadline, identity })
    }

    fn call<T: WireResult>(&self, operation: Operation, request: &Request<'_>) -> Pending<Result<T, HsmError>> {
        match self.supervisor.link() {
            Ok(link) => link.call_batched(operation.name(), operation.timeout(self.deadline) + RESPONSE_GRACE, request),
            Err(down) => Box::pin(std::future::ready(Err(down))),
        }
    }
}

impl RemoteConfig {
    fn hello(&self, task: ProcessTask) -> Hello {
        let version = env!("CARGO_PKG_VERSION").into();
        Hello { version, task, log_level: self.log_level.clone(), log_json: self.log_json }
    }

    fn settings(&self, role: Role) -> HsmSettings {
        HsmSettings {
            module: self.module.clone(),
            token_label: self.token_label.clone(),
            token_serial: self.token_serial.clone(),
            pin: self.pin.clone(),
            workers: self.workers,
            deadline_ms: u64::try_from(self.deadline.as_millis()).unwrap_or(u64::MAX),
            role,
            recoverable: self.recoverable,
            mode: self.mode,
            level: self.level.clone(),
            modifiable_keys: self.modifiable_keys,
            profile: self.profile.clone(),
        }
    }
}

impl Hsm for RemoteHsm {
    fn identity(&self) -> VerifyingKey {
        self.identity.clone()
    }

    fn sign_identity(&self, message: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>> {
        let response = self.call::<Vec<u8>>(Operation::Sign, &Request::SignIdentity { message: Bytes(&message) });
        let identity = self.identity.clone();
        Box::pin(async move {
            // The module can corrupt its process, and a stored checkpoint with a wrong signature would stop the node.
            let signature = response.await?;
            match identity.verify(&message, &signature) {
                Ok(()) => Ok(signature),
                Err(_) => Err(Fault::bad_result("C_Sign", "a signature that does not verify").error),
            }
        })
    }

    fn create_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>> {
        self.call(Operation::CreateKey, &Request::CreateSealingKey { id: id.0 })
    }

    fn seal(&self, id: SealingKeyId, aad: Vec<u8>, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>> {
        let plaintext = Bytes(plaintext.expose());
        self.call(Operation::Seal, &Request::Seal { id: id.0, aad: Bytes(&aad), plaintext })
    }

    fn unseal(&self, id: SealingKeyId, aad: Vec<u8>, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>> {
        self.call(Operation::Unseal, &Request::Unseal { id: id.0, aad: Bytes(&aad), sealed: Bytes(&sealed) })
    }

    fn destroy_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>> {
        self.call(Operation::DestroyKey, &Request::DestroySealingKey { id: id.0 })
    }

    fn create_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<HsmPublicKey, HsmError>> {
        let operation = Operation::CreateKeyPair.generating(HomeKey::Signing(id, scheme));
        self.call(operation, &Request::CreateSigningKey { id: id.0, scheme: scheme.number() })
    }

    fn destroy_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>> {
        self.call(Operation::DestroyKey, &Request::DestroySigningKey { id: id.0, scheme: scheme.number() })
    }

    fn sign(&self, id: ObjectId, scheme: ExactHsmScheme, to_sign: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>> {
        let scheme = scheme.number();
        let to_sign = Bytes(&to_sign);
        self.call(Operation::Sign, &Request::Sign { id: id.0, scheme, to_sign })
    }

    fn create_kek(&self, id: KekId) -> Pending<Result<GeneratedKek, HsmError>> {
        self.call(Operation::CreateKek, &Request::CreateKek { id: id.0 })
    }

    fn replicate_kek(&self, id: KekId, transfer: Vec<u8>) -> Pending<Result<KeyCheckValue, HsmError>> {
        self.call(Operation::ImportKek, &Request::ReplicateKek { id: id.0, transfer: Bytes(&transfer) })
    }

    fn generate_data_key(&self, bytes: usize, params: SealParams) -> Pending<Result<DataKey, HsmError>> {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        self.call(Operation::CreateDataKey, &Request::GenerateDataKey { bytes, params: (&params).into() })
    }

    fn wrap(&self, params: SealParams, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>> {
        self.call(Operation::Wrap, &Request::Wrap { params: (&params).into(), plaintext: Bytes(plaintext.expose()) })
    }

    fn unwrap(&self, params: SealParams, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>> {
        self.call(Operation::Unwrap, &Request::Unwrap { params: (&params).into(), sealed: Bytes(&sealed) })
    }

    fn rewrap(&self, from: SealParams, sealed: Vec<u8>, to: SealParams) -> Pending<Result<Vec<u8>, HsmError>> {
        let request = Request::Rewrap { from: (&from).into(), sealed: Bytes(&sealed), to: (&to).into() };
        self.call(Operation::Rewrap, &request)
    }

    fn destroy_kek(&self, id: KekId) -> Pending<Result<(), HsmError>> {
        self.call(Operation::DestroyKek, &Request::DestroyKek { id: id.0 })
    }

    fn status(&self) -> Pending<HsmStatus> {
        let reported = self.call::<HsmStatus>(Operation::HealthCheck, &Request::Status);
        let process_state = self.supervisor.process_state();
        Box::pin(async move { process_state.status(reported.await) })
    }
}

fn request_too_long() -> HsmError {
    config_error(format!("a request to the HSM cannot exceed {} bytes", crate::wire::FRAME_MAX_BYTES))
}
