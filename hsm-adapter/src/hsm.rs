//! [`Pkcs11Hsm`] implements the HSM port over PKCS#11. It submits each operation to a worker pool.
//!
//! To seal is to encrypt with AES-GCM. A session here is a PKCS#11 session. The gate holds the locks around calls into
//! the PKCS#11 library. Its object lock is shared for using keys, and exclusive for finding, creating or destroying
//! them.

mod backup;
mod import;
mod vault;

use crate::config::Config;
use crate::deadline::OpDeadline;
use crate::fault::{Fault, FaultClass};
use crate::gate::WorkerId;
use crate::health::{Health, HealthCheck, Liveness, Operation};
use crate::iv::IvGenerator;
use crate::keys::{self, Key};
use crate::module::{LoginGuard, Module, connect_timeout_error};
use crate::owner_process::CreatorProcess;
use crate::pool::{Pool, PoolCallbacks, WorkQueue, spawn};
use crate::probe::capabilities;
use crate::profile::Profile;
use crate::worker_session::{Attempt, SharedState, WorkerSession, seal};
use std::sync::atomic::AtomicU64;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::{Duration, Instant};
use tally_domain::dsse::VerifyingKey;
use tally_domain::{ExactHsmScheme, HsmPublicKey, SecretBytes};
use tally_ports::Pending;
use tally_ports::hsm::{
    DataKey, GeneratedKek, HomeKey, Hsm, HsmError, HsmStatus, Isolation, KekId, KeyCheckValue, ObjectId, PinState,
    SealParams, SealingKeyId,
};

/// Timeout for one step of connecting, such as logging in or checking one key. A network HSM takes seconds, so anything
/// slower is treated as hung.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Sessions needed in addition to the workers': one holds the login, and one tests new keys.
const EXTRA_SESSIONS: u64 = 2;

/// The ID of the temporary worker that makes the initial connection. The pool's workers have IDs from 1.
pub const STARTUP_WORKER: WorkerId = WorkerId(0);

/// A node's logged-in HSM and its workers.
///
/// Fields drop in order, so the workers' sessions close before the login session, whose closing logs out.
pub struct Pkcs11Hsm {
    pool: Pool<WorkerSession>,
    health: Arc<Health>,
    shared: Arc<SharedState>,
    identity: VerifyingKey,
    creator_process: CreatorProcess,
    _login: LoginGuard,
}

/// Generates the identity key if the HSM has none, and returns its public key. Blocks.
///
/// # Errors
/// [`HsmError`].
pub fn provision(config: Config) -> Result<VerifyingKey, HsmError> {
    Pkcs11Hsm::provision_reporting(config, &|| ())
}

impl Pkcs11Hsm {
    /// As [`provision`], and calls `on_progress` whenever the timeout begins anew.
    pub fn provision_reporting(config: Config, on_progress: &dyn Fn()) -> Result<VerifyingKey, HsmError> {
        while_progressing(CONNECT_TIMEOUT, "provisioning", on_progress, move |progress| {
            let step = || next_step("provisioning", progress);
            let (shared, _login) = log_in(config, &step())?;
            let mut worker = WorkerSession::new(STARTUP_WORKER, shared);
            worker.run(&step(), |worker, _| worker.ensure_identity())?;
            worker.run(&step(), |worker, _| worker.identity())
        })
    }

    /// Finds the HSM, logs in and starts the workers. Fails if a private or secret key in the HSM was not created by a
    /// node or has the wrong attributes. Blocks.
    ///
    /// This process never retries a PIN that the HSM has rejected. If the process is already logged in to the HSM, the
    /// PIN is not checked at all, because PKCS#11 has one login per process.
    ///
    /// # Errors
    /// [`HsmError`]; [`HsmError::KeyNotFound`] if the HSM has no identity key.
    pub fn connect(config: Config) -> Result<Self, HsmError> {
        Self::connect_reporting(config, &|| ())
    }

    /// As [`Self::connect`], and calls `on_progress` whenever the timeout begins anew.
    pub fn connect_reporting(config: Config, on_progress: &dyn Fn()) -> Result<Self, HsmError> {
        while_progressing(CONNECT_TIMEOUT, "connecting", on_progress, move |progress| Self::establish(config, progress))
    }

    pub(crate) fn establish(config: Config, progress: &dyn Fn()) -> Result<Self, Fault> {
        let workers = config.workers;
        let deadline = config.deadline;
        let step = || next_step("connecting", progress);
        let (shared, login) = log_in(config, &step())?;
        let mut worker = WorkerSession::new(STARTUP_WORKER, Arc::clone(&shared));
        let identity = worker.run(&step(), |worker, _| worker.identity())?;
        // At the level `shares`, reading the identity has tested both keys.
        if !shared.level.is_shares() {
            check_keys_patiently(&mut worker, progress)?;
            let probed = worker.run(&step(), |worker, _| capabilities(worker))?;
            shared.capabilities.get_or_init(|| probed);
        }
        let info = worker.run(&step(), |worker, _| worker.token().info())?;
        drop(worker);

        let sessions_max: Option<u64> = info.max_rw_session_count().into();
        let allowed = sessions_max.map(|max| max.saturating_sub(EXTRA_SESSIONS).max(1));
        let allowed = allowed.and_then(|n| u32::try_from(n).ok()).filter(|n| *n < workers);
        if let Some(allowed) = allowed {
            tracing::warn!(workers, allowed, "the HSM allows fewer sessions than workers are configured");
        }
        tracing::info!(token = shared.token.label, capabilities = shared.summary(), "connected to the HSM");
        let identity = shared.identity.get_or_init(|| identity).clone();
        let health = Arc::new(Health::new(shared.token.pin_state(&info)));
        let callbacks = callbacks(&shared, &health, deadline);
        let workers = usize::try_from(allowed.unwrap_or(workers)).unwrap_or(1);
        Ok(Self {
            pool: Pool::start(workers, deadline, callbacks)?,
            health,
            shared,
            identity,
            creator_process: CreatorProcess::current(),
            _login: login,
        })
    }

    /// Answers the queued operations, stops the workers and logs out, as dropping does. SoftHSM crashes if a process
    /// exits while workers are inside it.
    pub fn shutdown(self) {}

    /// Answers the supervisor, which must replace a process that is stuck or stays down.
    pub fn liveness(&self) -> Liveness {
        let stuck = self.pool.work_queue().hung_workers() >= self.pool.work_queue().workers();
        let stays_down = self.health.give_up_if_down();
        Liveness { stuck, stays_down, pin_refused: self.shared.token.is_pin_refused() }
    }

    pub(crate) fn shared(&self) -> &Arc<SharedState> {
        &self.shared
    }

    /// Submits an operation to the workers, unless the HSM is known to be down.
    fn submit<T: Send + 'static>(
        &self,
        operation: Operation,
        work: impl Fn(&WorkerSession, Attempt) -> Result<T, Fault> + Send + 'static,
    ) -> Pending<Result<T, HsmError>> {
        let admitted = self.creator_process.ensure_not_forked().and_then(|()| self.shared.level.admit(operation));
        if let Err(down) = admitted.and_then(|()| self.health.ensure_available()) {
            return Box::pin(std::future::ready(Err(down)));
        }
        let health = Arc::clone(&self.health);
        let work_queue = self.pool.work_queue();
        let op_deadline = OpDeadline::new(operation.name(), operation.timeout(work_queue.default_timeout()));
        work_queue.submit(operation.priority(), op_deadline, move |worker, op_deadline| {
            let started_at = Instant::now();
            let outcome = worker.run(op_deadline, work);
            health.record(operation, started_at.elapsed(), &outcome);
            outcome.map_err(|fault| fault.error)
        })
    }
}

impl Hsm for Pkcs11Hsm {
    fn identity(&self) -> VerifyingKey {
        self.identity.clone()
    }

    fn sign_identity(&self, message: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>> {
        let identity = self.identity.clone();
        self.submit(Operation::Sign, move |worker, _| worker.sign(&identity, &message))
    }

    fn create_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>> {
        self.submit(Operation::CreateKey, move |worker, attempt| worker.create_key(Key::Sealing(id), attempt))
    }

    fn seal(&self, id: SealingKeyId, aad: Vec<u8>, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>> {
        self.submit(Operation::Seal, move |worker, _| seal::seal(worker, Key::Sealing(id), &aad, plaintext.expose()))
    }

    fn unseal(&self, id: SealingKeyId, aad: Vec<u8>, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>> {
        self.submit(Operation::Unseal, move |worker, _| seal::open(worker, Key::Sealing(id), &aad, &sealed))
    }

    fn destroy_sealing_key(&self, id: SealingKeyId) -> Pending<Result<(), HsmError>> {
        self.submit(Operation::DestroyKey, move |worker, attempt| worker.destroy(Key::Sealing(id), attempt))
    }

    fn create_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<HsmPublicKey, HsmError>> {
        let operation = Operation::CreateKeyPair.generating(HomeKey::Signing(id, scheme));
        self.submit(operation, move |worker, _| worker.ensure_signing_key(id, scheme))
    }

    fn destroy_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Pending<Result<(), HsmError>> {
        self.submit(Operation::DestroyKey, move |worker, _| worker.destroy_signing_key(id, scheme))
    }

    fn sign(&self, id: ObjectId, scheme: ExactHsmScheme, to_sign: Vec<u8>) -> Pending<Result<Vec<u8>, HsmError>> {
        self.submit(Operation::Sign, move |worker, _| worker.sign_with_client_key(id, scheme, &to_sign))
    }

    fn create_kek(&self, id: KekId) -> Pending<Result<GeneratedKek, HsmError>> {
        let wrapped_for_standby = OnceLock::new();
        self.submit(Operation::CreateKek, move |worker, attempt| worker.create_kek(id, attempt, &wrapped_for_standby))
    }

    fn replicate_kek(&self, id: KekId, wrapped_for_standby: Vec<u8>) -> Pending<Result<KeyCheckValue, HsmError>> {
        self.submit(Operation::ImportKek, move |worker, _| worker.import_kek(id, &wrapped_for_standby))
    }

    fn generate_data_key(&self, bytes: usize, params: SealParams) -> Pending<Result<DataKey, HsmError>> {
        self.submit(Operation::CreateDataKey, move |worker, _| worker.create_data_key(bytes, &params))
    }

    fn wrap(&self, params: SealParams, plaintext: SecretBytes) -> Pending<Result<Vec<u8>, HsmError>> {
        self.submit(Operation::Wrap, move |worker, _| worker.wrap(&params, &plaintext))
    }

    fn unwrap(&self, params: SealParams, sealed: Vec<u8>) -> Pending<Result<SecretBytes, HsmError>> {
        self.submit(Operation::Unwrap, move |worker, _| worker.unwrap(&params, &sealed))
    }

    fn rewrap(&self, from: SealParams, sealed: Vec<u8>, to: SealParams) -> Pending<Result<Vec<u8>, HsmError>> {
        self.submit(Operation::Rewrap, move |worker, _| worker.wrap(&to, &worker.unwrap(&from, &sealed)?))
    }

    fn destroy_kek(&self, id: KekId) -> Pending<Result<(), HsmError>> {
        self.submit(Operation::DestroyKek, move |worker, _| worker.destroy(Key::Kek(id), Attempt::Retry))
    }

    fn status(&self) -> Pending<HsmStatus> {
        let probe_result = self.submit(Operation::HealthCheck, |worker, _| {
            worker.probe()?;
            pin_state(worker)
        });
        let shared = Arc::clone(&self.shared);
        let health = Arc::clone(&self.health);
        let work_queue = Arc::clone(self.pool.work_queue());
        Box::pin(async move {
            let probe_result = probe_result.await;
            if let Ok(pin) = &probe_result {
                health.record_check(&Ok(*pin));
            }
            let snapshot = health.snapshot();
            let token = shared.token;
            let to_u32 = |n| u32::try_from(n).unwrap_or(u32::MAX);
            let ms_since = |at: Instant| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            HsmStatus {
                module: token.module.path.display().to_string(),
                model: format!("{} {}", token.manufacturer, token.model),
                label: token.label.clone(),
                serial: token.serial.clone(),
                hardware: token.hardware.clone(),
                firmware: token.firmware.clone(),
                cryptoki: token.module.pkcs11_version.clone(),
                isolation: Isolation::Thread,
                process: None,
                restarts: 0,
                capabilities: shared.summary(),
                sessions: to_u32(work_queue.live_workers()),
                hung_workers: to_u32(work_queue.hung_workers()),
                queued: to_u32(work_queue.queued()),
                breaker: snapshot.breaker,
                pin: if token.is_pin_refused() { PinState::Refused } else { snapshot.pin },
                fault: probe_result.err(),
                last_signed_ms_ago: snapshot.last_success.map(ms_since),
                latencies: snapshot.latencies,
                standby: None,
                warnings: shared.warnings(),
            }
        })
    }
}

fn callbacks(shared: &Arc<SharedState>, health: &Arc<Health>, deadline: Duration) -> PoolCallbacks<WorkerSession> {
    let shared_for_open = Arc::clone(shared);
    let shared_for_hung = Arc::clone(shared);
    let health_for_hung = Arc::clone(health);
    let health_for_tick = Arc::clone(health);
    PoolCallbacks {
        new_worker: Box::new(move |id| WorkerSession::new(id, Arc::clone(&shared_for_open))),
        on_hung: Box::new(move |id| {
            let gate = &shared_for_hung.token.module.gate;
            // Waiting behind a slow key generation is no fault of the HSM. That call has its own deadline.
            let was_waiting = gate.blocks(id);
            gate.abandon(id);
            if !was_waiting {
                health_for_hung.record_failure("a call into the PKCS#11 module is hung".into());
            }
        }),
        on_tick: Box::new(move |work_queue| {
            if let Some(check) = health_for_tick.due_check(deadline) {
                queue_health_check(work_queue, &health_for_tick, check);
            }
        }),
    }
}

/// Queues a health check. The next one is still scheduled if this one never returns.
fn queue_health_check(work_queue: &Arc<WorkQueue<WorkerSession>>, health: &Arc<Health>, check: HealthCheck) {
    let health = Arc::clone(health);
    let operation = Operation::HealthCheck;
    let op_deadline = OpDeadline::new(operation.name(), work_queue.default_timeout());
    drop(work_queue.submit(operation.priority(), op_deadline, move |worker, op_deadline| {
        let started_at = Instant::now();
        let mut outcome = probe_health(worker, op_deadline, check.new_session);
        let is_device_fault = outcome.as_ref().is_err_and(|fault| fault.class == FaultClass::Device);
        if check.restart && is_device_fault && worker.restart(op_deadline).is_ok_and(|done| done) {
            outcome = probe_health(worker, op_deadline, false);
        }
        health.record(operation, started_at.elapsed(), &outcome);
        health.record_check(&outcome);
        outcome.map_err(|fault| fault.error)
    }));
}

fn probe_health(worker: &mut WorkerSession, op_deadline: &OpDeadline, new_session: bool) -> Result<PinState, Fault> {
    if new_session {
        worker.reset_session(op_deadline)?;
    }
    worker.run(op_deadline, |worker, _| {
        worker.probe()?;
        pin_state(worker)
    })
}

fn pin_state(worker: &WorkerSession) -> Result<PinState, Fault> {
    let token = worker.token();
    Ok(token.pin_state(&token.info()?))
}

/// A worker retries only until its deadline, which a check of many keys outlasts.
fn check_keys_patiently(worker: &mut WorkerSession, progress: &dyn Fn()) -> Result<(), Fault> {
    let first = next_step("connecting", progress);
    match worker.run(&first, |worker, _| check_keys(worker, progress)) {
        Err(fault) if matches!(fault.error, HsmError::Device { .. }) && Instant::now() >= first.expires_at => {
            worker.run(&next_step("connecting", progress), |worker, _| check_keys(worker, progress))
        }
        outcome => outcome,
    }
}

fn check_keys(worker: &WorkerSession, progress: &dyn Fn()) -> Result<(), Fault> {
    let changing = worker.lock_exclusive()?;
    worker.require_paired()?;
    let objects = keys::stored_objects(worker.session()?, None, progress)?;
    // The module may already serve a primary HSM, which must not wait while each key of its standby is read.
    drop(changing);
    worker.token().hints.replace(keys::check_all_keys(worker.session()?, objects, worker.rules(), progress)?);
    Ok(())
}

/// Loads the module, finds the HSM and logs in.
pub fn log_in(config: Config, op_deadline: &OpDeadline) -> Result<(Arc<SharedState>, LoginGuard), Fault> {
    config.check()?;
    let module = Module::load(&config.module, config.mode)?;
    let module_guard = module.gate.enter(op_deadline.expires_at).ok_or_else(|| op_deadline.timeout_fault())?;
    let token = module.find_token(&config, &module_guard)?;
    let login = token.log_in(&config.pin, op_deadline, &module_guard)?;
    let pin = config.pin;
    let mut profile = config.profile.map_or_else(|| Profile::for_model(&token.manufacturer, &token.model), Ok)?;
    profile.templates.modifiable_keys = config.modifiable_keys;
    let identity = OnceLock::new();
    let capabilities = OnceLock::new();
    let role = config.role;
    let ivs = IvGenerator::default();
    let discard_count = AtomicU64::new(0);
    let shared = SharedState {
        token,
        pin,
        profile,
        role,
        level: config.level,
        operator_keys: OnceLock::new(),
        last_signed: parking_lot::Mutex::default(),
        recoverable: config.recoverable,
        identity,
        capabilities,
        ivs,
        discard_count,
    };
    Ok((Arc::new(shared), login))
}

/// Runs `work`, which may hang, on a thread of its own, and waits for it no longer than `timeout`.
pub fn with_timeout<T: Send + 'static>(
    timeout: Duration,
    operation: &'static str,
    work: impl FnOnce(&OpDeadline) -> Result<T, Fault> + Send + 'static,
) -> Result<T, HsmError> {
    let op_deadline = OpDeadline::new(operation, timeout);
    while_progressing(timeout, operation, &|| (), move |_| work(&op_deadline))
}

/// Reports progress, and returns the deadline of the step that follows.
fn next_step(operation: &'static str, progress: &dyn Fn()) -> OpDeadline {
    progress();
    OpDeadline::new(operation, CONNECT_TIMEOUT)
}

/// As [`with_timeout`], but the timeout begins anew whenever `work` calls its argument.
fn while_progressing<T: Send + 'static>(
    timeout: Duration,
    operation: &'static str,
    on_progress: &dyn Fn(),
    work: impl FnOnce(&dyn Fn()) -> Result<T, Fault> + Send + 'static,
) -> Result<T, HsmError> {
    let (sender, receiver) = sync_channel(1);
    spawn("tally-hsm-connect", move || {
        let outcome = work(&|| drop(sender.send(Poll::Pending)));
        // If the caller has given up, the result is dropped, which logs out.
        drop(sender.send(Poll::Ready(outcome)));
    })?;
    let died = || HsmError::Device { operation, code: "its thread has died".into() };
    loop {
        match receiver.recv_timeout(timeout) {
            Ok(Poll::Pending) => on_progress(),
            Ok(Poll::Ready(outcome)) => return outcome.map_err(|fault| fault.error),
            Err(RecvTimeoutError::Timeout) => return Err(connect_timeout_error(operation)),
            Err(RecvTimeoutError::Disconnected) => return Err(died()),
        }
    }
}
