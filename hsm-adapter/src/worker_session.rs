//! The PKCS#11 session of one worker, and how the worker replaces it when it is lost.
//!
//! The gate holds the locks around calls into the PKCS#11 library. Its object lock is shared for using keys, and
//! exclusive for finding, creating or destroying them.

mod backup;
mod import;
mod kek;
mod lookup;
pub mod seal;
mod shares_level;
mod signing_keys;
mod transfer;
mod vault;

pub use transfer::{Proof, TransportKey, oaep};
use vault::StrictKeys;

use crate::config::{Level, Role};
use crate::deadline::OpDeadline;
use crate::fault::{Fault, FaultClass};
use crate::gate::{ObjectLock, WorkerId};
use crate::iv::{IV_BYTES, IvGenerator};
use crate::keys::{self, Key, KeyRules, generate, identity};
use crate::module::{OpenSession, Pkcs11Token};
use crate::profile::{Capabilities, GcmIv, Profile};
use crate::templates::Templates;
use cryptoki::object::ObjectHandle;
use cryptoki::session::{Session, SessionState};
use parking_lot::Mutex;
use std::cell::RefCell;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tally_domain::SecretBytes;
use tally_domain::dsse::VerifyingKey;
use tally_ports::hsm::HsmError;

/// Test message, signed to check that the HSM works and has the identity key. No other message that the node signs has
/// this prefix.
const PROBE: &[u8] = b"tally/v1/identity-probe";

/// Maximum number of retries on a new session. All sessions may be lost together, and lost again while they are being
/// reopened.
const RETRIES_MAX: u32 = 2;

/// How long a worker waits for the gate in order to close its session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether an operation runs for the first time, or again after its session was lost, with an unknown outcome.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    First,
    Retry,
}

/// The state that all workers of one HSM share.
pub struct SharedState {
    pub token: &'static Pkcs11Token,
    pub pin: SecretBytes,
    /// The operator's profile of the HSM's capabilities, or else the built-in profile of its model.
    pub profile: Profile,
    /// The identity key, known once connected. If the key is missing later, this is no longer the same HSM.
    pub identity: OnceLock<VerifyingKey>,
    pub capabilities: OnceLock<Capabilities>,
    pub role: Role,
    /// Whether the node has a recovery key.
    pub recoverable: bool,
    pub ivs: IvGenerator,
    /// Counts the requests to discard all unwrapped data keys. Each session compares it with its own count before it
    /// uses a data key.
    pub discard_count: AtomicU64,
    pub level: Level,
    /// Takes the place of `capabilities` at the level `shares`.
    pub operator_keys: OnceLock<shares_level::OperatorKeys>,
    /// When the identity key last signed, unless a session has been closed since, as after a device fault.
    pub last_signed: Mutex<Option<Instant>>,
}

impl SharedState {
    /// What the HSM offers, in one line.
    pub fn summary(&self) -> String {
        let shares = self.operator_keys.get().map(|keys| format!("level shares, RSA-OAEP with {:?}", keys.hash));
        shares.or_else(|| self.capabilities.get().map(Capabilities::summary)).unwrap_or_default()
    }

    /// What its operator should know.
    pub fn warnings(&self) -> Vec<String> {
        let full = self.capabilities.get().map(Capabilities::warnings);
        full.or_else(|| self.operator_keys.get().map(|keys| keys.warnings.clone())).unwrap_or_default()
    }
}

/// One session and what is needed to replace it.
pub struct WorkerSession {
    id: WorkerId,
    shared: Arc<SharedState>,
    op_deadline: OpDeadline,
    session: Option<OpenSession>,
    /// Data keys that this session has unwrapped.
    strict_keys: RefCell<StrictKeys>,
}

impl WorkerSession {
    /// A worker without a session; it opens one for its first operation.
    pub fn new(id: WorkerId, shared: Arc<SharedState>) -> Self {
        Self {
            id,
            shared,
            op_deadline: OpDeadline::new("nothing", Duration::ZERO),
            session: None,
            strict_keys: RefCell::default(),
        }
    }

    /// Runs an operation. Retries on a new session if the session, login or a handle was lost and the deadline has not
    /// passed.
    pub fn run<T>(
        &mut self,
        op_deadline: &OpDeadline,
        work: impl Fn(&Self, Attempt) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        self.op_deadline = *op_deadline;
        let _inside =
            self.shared.token.module.gate.enter(op_deadline.expires_at).ok_or_else(|| op_deadline.timeout_fault())?;
        let mut attempt = Attempt::First;
        let mut retries_left = RETRIES_MAX;
        loop {
            let (fault, next_attempt) = match self.ensure_session() {
                Err(fault) => (escalate_after_retries(fault, retries_left), attempt),
                Ok(()) => match work(self, attempt) {
                    Ok(value) => return Ok(value),
                    Err(fault) => (self.classify_ambiguous(fault), Attempt::Retry),
                },
            };
            let fault = mark_started_on_retry(fault, attempt);
            if matches!(
                fault.class,
                FaultClass::Session | FaultClass::Device | FaultClass::DataOrDevice | FaultClass::Unknown
            ) {
                self.close_session();
            }
            let may_retry = matches!(fault.class, FaultClass::Session | FaultClass::DataOrDevice | FaultClass::Unknown)
                && retries_left > 0;
            if !may_retry || Instant::now() >= op_deadline.expires_at {
                return Err(fault);
            }
            tracing::warn!(error = %fault.error, "the HSM session was lost; opening another");
            attempt = next_attempt;
            retries_left -= 1;
        }
    }

    /// Creates a key. Fails if the HSM already has it, unless our own first attempt may have created it.
    pub fn create_key(&self, key: Key, attempt: Attempt) -> Result<(), Fault> {
        // The operator's keys stand for the identity key and all sealing keys. `Level::admit` refuses the others.
        if self.shared.level.is_shares() {
            return Ok(());
        }
        {
            let _changing = self.lock_exclusive()?;
            match self.find(key)? {
                Some(_) if attempt == Attempt::First => return Err(HsmError::KeyExists { detail: key.name() }.into()),
                Some(_) => {}
                None => {
                    self.require_identity_key(key)?;
                    self.check_deadline()?;
                    let created = generate(self.session()?, key, self.rules());
                    // The call may have succeeded, with only its reply lost.
                    created.or_else(|fault| match self.find(key) {
                        Ok(Some(_)) => Ok(()),
                        Ok(None) | Err(_) => Err(fault),
                    })?;
                }
            }
        }
        self.test_key(key)
    }

    /// Creates the identity key if there is none, except at the level `shares`.
    pub fn ensure_identity(&self) -> Result<(), Fault> {
        if !self.shared.level.is_shares() {
            let _changing = self.lock_exclusive()?;
            if self.find(Key::Identity)?.is_none() {
                shares_level::lookup::refuse_operator_keys(self.session()?)?;
            }
        }
        self.create_key(Key::Identity, Attempt::Retry)
    }

    /// Destroys a key. Fails if the HSM does not have it, unless our own first attempt may have destroyed it.
    pub fn destroy(&self, key: Key, attempt: Attempt) -> Result<(), Fault> {
        // This level has created no object, so it has none to erase.
        if self.shared.level.is_shares() {
            return Ok(());
        }
        let _changing = self.lock_exclusive()?;
        self.shared.token.evict_handles(key);
        let found = self.find(key)?;
        self.check_deadline()?;
        match found {
            Some(handle) => self.session()?.destroy_object(handle).map_err(Fault::from).or_else(|fault| {
                // The call may have succeeded, with only its reply lost.
                match self.find(key) {
                    Ok(None) if is_not_found(&self.missing_key_fault(key)) => Ok(()),
                    _ => Err(fault),
                }
            }),
            None => match self.missing_key_fault(key) {
                not_found if is_not_found(&not_found) && attempt == Attempt::Retry => Ok(()),
                other => Err(other),
            },
        }
    }

    /// Runs `work` with the handle of a key. The lock is held from lookup to use, because the handle of a destroyed key
    /// may be reused for another key.
    pub fn with_key<T>(&self, key: Key, work: impl Fn(&Session, ObjectHandle) -> Result<T, Fault>) -> Result<T, Fault> {
        let open_session = self.session.as_ref().ok_or_else(no_session)?;
        {
            let _using = self.lock_shared()?;
            if let Some(handle) = self.shared.token.handle(open_session, key) {
                return work(self.session()?, handle);
            }
        }
        let exclusive = self.lock_exclusive()?;
        let found = match self.shared.level {
            Level::Full => self.locate(key)?.ok_or_else(|| self.missing_key_fault(key))?,
            Level::Shares { .. } => shares_level::lookup::private_key(self, key)?,
        };
        let _using = exclusive.downgrade().ok_or_else(|| self.op_deadline.timeout_fault())?;
        self.shared.token.cache_handle(open_session, key, found);
        // A module may still describe a key that it can no longer use, so a retry must search.
        work(self.session()?, found).inspect_err(|_| self.shared.token.hints.set(key, None))
    }

    /// Returns the handle of a key, if the HSM has it. Fails if the key's attributes are wrong. The caller must hold
    /// the exclusive object lock.
    pub fn find(&self, key: Key) -> Result<Option<ObjectHandle>, Fault> {
        let login_mark = self.shared.token.login_mark();
        let found = keys::find(self.session()?, key, self.rules())?;
        // A logged-out session finds no objects and reports no error, and another worker may have logged in since.
        if found.is_none() && !(self.is_logged_in()? && self.shared.token.has_same_login(login_mark)) {
            return Err(Fault::session_lost("C_FindObjects", "CKR_USER_NOT_LOGGED_IN"));
        }
        Ok(found)
    }

    /// Returns the public identity key, after checking that it verifies a signature by the private key.
    pub fn identity(&self) -> Result<VerifyingKey, Fault> {
        if self.shared.level.is_shares() {
            return shares_level::self_test(self);
        }
        let public = {
            let _changing = self.lock_exclusive()?;
            if self.find(Key::Identity)?.is_none() {
                shares_level::lookup::refuse_operator_keys(self.session()?)?;
                return Err(self.missing_key_fault(Key::Identity));
            }
            identity::public(self.session()?)?.0
        };
        self.sign(&public, PROBE).map(|_| public)
    }

    /// Health check: fails unless the HSM can sign with the identity key. The label and serial number
    /// prove nothing, because a re-initialised HSM keeps them.
    pub fn probe(&self) -> Result<(), Fault> {
        self.probe_identity()?;
        self.shared.operator_keys.get().map_or(Ok(()), |keys| keys.probe(self))
    }

    fn probe_identity(&self) -> Result<(), Fault> {
        match self.shared.identity.get() {
            Some(identity) if self.shared.level.is_shares() => shares_level::probe(self, identity),
            Some(identity) => self.sign(identity, PROBE).map(|_| ()),
            None => Ok(()),
        }
    }

    /// Signs with the identity key. The signature is verified before it is returned.
    pub fn sign(&self, identity: &VerifyingKey, message: &[u8]) -> Result<Vec<u8>, Fault> {
        if message.starts_with(shares_level::format::SIGNED_PREFIX.as_bytes()) {
            return Err(HsmError::Unsupported { detail: "signing what could pass for sealed data".into() }.into());
        }
        self.with_key(Key::Identity, |_, key| self.sign_with(key, identity, message))
    }

    fn sign_with(&self, key: ObjectHandle, identity: &VerifyingKey, message: &[u8]) -> Result<Vec<u8>, Fault> {
        let signature = identity::sign(self.session()?, key, identity, message)?;
        if identity.verify(message, &signature).is_err() {
            return Err(Fault::bad_result("C_Sign", "a signature that does not verify"));
        }
        *self.shared.last_signed.lock() = Some(Instant::now());
        Ok(signature)
    }

    /// Whether the caller or this HSM generates the AES-GCM IVs.
    pub fn gcm_iv(&self) -> GcmIv {
        self.shared.capabilities.get().map_or(GcmIv::Caller, |c| c.probed.gcm_iv)
    }

    /// The operator's profile, or the built-in profile of the HSM model.
    pub fn profile(&self) -> &Profile {
        &self.shared.profile
    }

    /// The attribute templates that this HSM accepts.
    pub fn templates(&self) -> Templates {
        self.shared.profile.key_templates(self.kw_number())
    }

    /// The settings that determine the attributes of this HSM's keys.
    pub fn rules(&self) -> KeyRules {
        KeyRules { role: self.role(), recoverable: self.shared.recoverable, templates: self.templates() }
    }

    pub fn role(&self) -> Role {
        self.shared.role
    }

    /// An IV that has not been used before.
    pub fn fresh_iv(&self, session: &Session) -> Result<[u8; IV_BYTES], Fault> {
        self.shared.ivs.next(|random| Ok(session.generate_random_slice(random.as_flattened_mut())?))
    }

    pub fn token(&self) -> &'static Pkcs11Token {
        self.shared.token
    }

    /// The session that the operation runs on.
    pub fn session(&self) -> Result<&Session, Fault> {
        let session = self.session.as_ref().and_then(|s| s.get(self.shared.token.module));
        session.ok_or_else(no_session)
    }

    /// Closes the session, so that the next operation opens a new one.
    pub fn reset_session(&mut self, op_deadline: &OpDeadline) -> Result<(), Fault> {
        let _inside =
            self.shared.token.module.gate.enter(op_deadline.expires_at).ok_or_else(|| op_deadline.timeout_fault())?;
        self.close_session();
        Ok(())
    }

    /// Restarts the module, if the HSM's profile allows it and no other thread is inside the module. Returns whether it
    /// restarted.
    pub fn restart(&mut self, op_deadline: &OpDeadline) -> Result<bool, Fault> {
        if !self.shared.capabilities.get().is_some_and(|c| c.profile.restart) {
            return Ok(false);
        }
        self.op_deadline = *op_deadline;
        let module = self.shared.token.module;
        let module_guard = module.gate.enter(op_deadline.expires_at).ok_or_else(|| op_deadline.timeout_fault())?;
        self.close_session();
        module.restart(self.shared.token, &module_guard, op_deadline)
    }

    /// Takes the exclusive object lock, which is required to find, create or destroy objects.
    pub fn lock_exclusive(&self) -> Result<ObjectLock, Fault> {
        self.shared
            .token
            .module
            .gate
            .lock_exclusive(self.id, self.op_deadline.expires_at)
            .ok_or_else(|| self.op_deadline.timeout_fault())
    }

    fn lock_shared(&self) -> Result<ObjectLock, Fault> {
        self.shared
            .token
            .module
            .gate
            .lock_shared(self.id, self.op_deadline.expires_at)
            .ok_or_else(|| self.op_deadline.timeout_fault())
    }

    /// Fails after the deadline. By then the caller has been told that the outcome is unknown, so the HSM must not be
    /// modified.
    fn check_deadline(&self) -> Result<(), Fault> {
        if Instant::now() < self.op_deadline.expires_at { Ok(()) } else { Err(self.op_deadline.timeout_fault()) }
    }

    /// Opens a session if there is none, and checks that the HSM can sign.
    fn ensure_session(&mut self) -> Result<(), Fault> {
        if self.session().is_ok() {
            return Ok(());
        }
        self.shared.token.renew_login(&self.shared.pin, &self.op_deadline)?;
        self.session = Some(self.shared.token.open_session()?);
        self.prepare_session().inspect_err(|_| self.close_session())
    }

    fn prepare_session(&self) -> Result<(), Fault> {
        // NetHSM's module needs a login in each session, even one that it reports as logged in.
        if self.shared.level.is_shares() {
            self.shared.token.log_in_session(self.session()?, &self.shared.pin, &self.op_deadline)?;
        }
        self.probe_identity()
    }

    fn close_session(&mut self) {
        *self.shared.last_signed.lock() = None;
        // Unwrapped data keys are destroyed with their session.
        self.strict_keys.take();
        if let Some(session) = self.session.take() {
            session.close(self.shared.token.module);
        }
    }

    /// Classifies an ambiguous error. It is a device fault if the HSM cannot sign on a new session either.
    fn classify_ambiguous(&mut self, fault: Fault) -> Fault {
        if !matches!(fault.class, FaultClass::DataOrDevice | FaultClass::Unknown) {
            return fault;
        }
        self.close_session();
        match self.ensure_session() {
            Ok(()) => fault,
            Err(session_fault) if session_fault.class == FaultClass::Auth => session_fault,
            Err(_) => Fault { class: FaultClass::Device, ..fault },
        }
    }

    /// Tests a new key on a separate session, before anything depends on the key.
    fn test_key(&self, key: Key) -> Result<(), Fault> {
        let test_session = self.shared.token.open_session()?;
        let result = test_session.get(self.shared.token.module).ok_or_else(no_session);
        let result = result.and_then(|session| {
            let _changing = self.lock_exclusive()?;
            let found = keys::retry_lookup(|| keys::find(session, key, self.rules()))?
                .ok_or_else(|| Fault::bad_result("C_GenerateKey", "a new key that cannot be found"))?;
            match key {
                Key::Sealing(_) | Key::Kek(_) if !seal::probe(self, session, found, key)? => {
                    Err(Fault::bad_result("C_GenerateKey", "a key that cannot decrypt its own ciphertext"))
                }
                // Key pairs need no test here. The code that creates them verifies a signature with the public key
                // afterwards.
                Key::Vault(vault_key) => self.test_vault_key(session, vault_key, found),
                Key::Sealing(_) | Key::Kek(_) | Key::Transfer | Key::Signing(..) | Key::Identity | Key::OneTime(_) => {
                    Ok(())
                }
            }
        });
        test_session.close(self.shared.token.module);
        result
    }

    /// Rejects an HSM without the identity key. It no longer belongs to this node, and a key created on it would be
    /// lost.
    fn require_identity_key(&self, key: Key) -> Result<(), Fault> {
        if key != Key::Identity && self.find(Key::Identity)?.is_none() {
            return Err(empty_hsm_fault());
        }
        Ok(())
    }

    /// Determines why a key was not found: it does not exist, or the HSM is empty. The caller must hold the exclusive
    /// object lock.
    fn missing_key_fault(&self, key: Key) -> Fault {
        match self.find(Key::Identity) {
            Err(e) => e,
            Ok(Some(_)) if key == Key::Identity => Fault::session_lost("C_FindObjects", "two different results"),
            Ok(None) if key != Key::Identity || self.shared.identity.get().is_some() => empty_hsm_fault(),
            Ok(_) => HsmError::KeyNotFound { detail: key.name() }.into(),
        }
    }

    fn is_logged_in(&self) -> Result<bool, Fault> {
        Ok(self.session()?.get_session_info()?.session_state() == SessionState::RwUser)
    }
}

impl Drop for WorkerSession {
    fn drop(&mut self) {
        // If the gate stays closed, the module is hung or restarting. Leave the session for the module to clean up.
        let module_guard = self.shared.token.module.gate.enter(Instant::now() + CLOSE_TIMEOUT);
        if module_guard.is_some() {
            self.close_session();
        }
    }
}

fn is_not_found(fault: &Fault) -> bool {
    matches!(fault.error, HsmError::KeyNotFound { .. })
}

fn no_session() -> Fault {
    Fault::session_lost("C_OpenSession", "no session")
}

fn empty_hsm_fault() -> Fault {
    Fault::bad_result("C_FindObjects", "an HSM without this node's identity key")
}

/// Reclassifies a session error or ambiguous error as a device fault once all retries have failed to get a session that
/// can sign.
fn escalate_after_retries(fault: Fault, retries_left: u32) -> Fault {
    match fault.class {
        FaultClass::Session | FaultClass::DataOrDevice | FaultClass::Unknown if retries_left == 0 => {
            Fault { class: FaultClass::Device, ..fault }
        }
        _ => fault,
    }
}

/// Marks an operation that timed out on a retry as started, because the first attempt may have modified the HSM.
fn mark_started_on_retry(mut fault: Fault, attempt: Attempt) -> Fault {
    if let HsmError::Deadline { started, .. } = &mut fault.error {
        *started |= attempt == Attempt::Retry;
    }
    fault
}
