//! The PKCS#11 session of one worker, and how the worker replaces it when it is lost.

mod backup;
mod kek;
mod resident;
mod transfer;
mod vault;

pub use transfer::{Proof, Transport, oaep};
use vault::StrictKeys;

use crate::config::Role;
use crate::fault::{Class, Fault};
use crate::gate::{Hold, WorkerId};
use crate::identity;
use crate::iv::{IV_BYTES, Ivs};
use crate::keys::{self, Key, Rules, generate};
use crate::profile::{Capabilities, GcmIv, Profile};
use crate::seal;
use crate::templates::Templates;
use crate::token::{Opened, Token};
use crate::turn::Turn;
use cryptoki::object::ObjectHandle;
use cryptoki::session::{Session, SessionState};
use std::cell::RefCell;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tally_domain::SecretBytes;
use tally_domain::dsse::VerifyingKey;
use tally_domain::ports::hsm::HsmError;

/// Test message, signed to check that the HSM works and has the identity key. No envelope has this prefix.
const PROBE: &[u8] = b"tally/v1/identity-probe";

/// Maximum number of retries on a new session. All sessions may be lost together, and lost again while they are being
/// reopened.
const RETRIES_MAX: u32 = 2;

/// How long a worker waits for the gate in order to close its session.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// Whether an operation runs for the first time, or again after its session was lost, with an unknown outcome.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Try {
    First,
    Again,
}

/// The state that all workers of one HSM share.
pub struct SharedState {
    pub token: &'static Token,
    pub pin: SecretBytes,
    /// The operator's profile of the HSM's capabilities, or else the built-in profile of its model.
    pub profile: Profile,
    /// The identity key, known once connected. If the key is missing later, this is no longer the same HSM.
    pub identity: OnceLock<VerifyingKey>,
    pub capabilities: OnceLock<Capabilities>,
    pub role: Role,
    /// Whether the node has a recovery key.
    pub recoverable: bool,
    pub ivs: Ivs,
    /// Counts the requests to discard all unwrapped data keys. Each session compares it with its own count before it
    /// uses a data key.
    pub forgotten: AtomicU64,
}

/// One session and what is needed to replace it.
pub struct WorkerSession {
    id: WorkerId,
    shared: Arc<SharedState>,
    turn: Turn,
    session: Option<Opened>,
    /// Data keys that this session has unwrapped.
    strict: RefCell<StrictKeys>,
}

impl WorkerSession {
    /// A worker without a session; it opens one for its first operation.
    pub fn new(id: WorkerId, shared: Arc<SharedState>) -> Self {
        Self { id, shared, turn: Turn::new("nothing", Duration::ZERO), session: None, strict: RefCell::default() }
    }

    /// Runs an operation. Retries on a new session if the session, login or a handle was lost and the deadline has not
    /// passed.
    pub fn run<T>(&mut self, turn: &Turn, work: impl Fn(&Self, Try) -> Result<T, Fault>) -> Result<T, Fault> {
        self.turn = *turn;
        let _inside = self.shared.token.module.gate.enter(turn.due).ok_or_else(|| turn.late())?;
        let (mut attempt, mut left) = (Try::First, RETRIES_MAX);
        loop {
            let (fault, asked) = match self.ready() {
                Err(fault) => (unusable(fault, left), attempt),
                Ok(()) => match work(self, attempt) {
                    Ok(done) => return Ok(done),
                    Err(fault) => (self.weigh(fault), Try::Again),
                },
            };
            let fault = outcome_of(fault, attempt);
            if matches!(fault.class, Class::Session | Class::Device | Class::Doubt | Class::Unknown) {
                self.lose_session();
            }
            let may = matches!(fault.class, Class::Session | Class::Doubt | Class::Unknown) && left > 0;
            if !may || Instant::now() >= turn.due {
                return Err(fault);
            }
            tracing::warn!(error = %fault.error, "the HSM session was lost; opening another");
            (attempt, left) = (asked, left - 1);
        }
    }

    /// Creates a key. Fails if the HSM already has it, unless our own first attempt may have created it.
    pub fn make(&self, key: Key, attempt: Try) -> Result<(), Fault> {
        {
            let _changing = self.changing()?;
            match self.find(key)? {
                Some(_) if attempt == Try::First => return Err(HsmError::KeyExists { what: key.name() }.into()),
                Some(_) => {}
                None => {
                    self.must_be_ours(key)?;
                    self.in_time()?;
                    let made = generate(self.session()?, key, self.rules());
                    // The call may have succeeded, with only its reply lost.
                    made.or_else(|fault| match self.find(key) {
                        Ok(Some(_)) => Ok(()),
                        Ok(None) | Err(_) => Err(fault),
                    })?;
                }
            }
        }
        self.prove(key)
    }

    /// Creates the identity key if there is none.
    pub fn ensure_identity(&self) -> Result<(), Fault> {
        self.make(Key::Identity, Try::Again)
    }

    /// Destroys a key. Fails if the HSM does not have it, unless our own first attempt may have destroyed it.
    pub fn destroy(&self, key: Key, attempt: Try) -> Result<(), Fault> {
        let _changing = self.changing()?;
        self.shared.token.forget(key);
        let found = self.find(key)?;
        self.in_time()?;
        match found {
            Some(handle) => self.session()?.destroy_object(handle).map_err(Fault::from).or_else(|fault| {
                // The call may have succeeded, with only its reply lost.
                match self.find(key) {
                    Ok(None) if is_not_found(&self.absent(key)) => Ok(()),
                    _ => Err(fault),
                }
            }),
            None => match self.absent(key) {
                not_found if is_not_found(&not_found) && attempt == Try::Again => Ok(()),
                other => Err(other),
            },
        }
    }

    /// Runs `work` with the handle of a key. The lock is held from lookup to use, because the handle of a destroyed key
    /// may be reused for another key.
    pub fn with_key<T>(&self, key: Key, work: impl Fn(&Session, ObjectHandle) -> Result<T, Fault>) -> Result<T, Fault> {
        let opened = self.session.as_ref().ok_or_else(no_session)?;
        {
            let _using = self.using()?;
            if let Some(handle) = self.shared.token.handle(opened, key) {
                return work(self.session()?, handle);
            }
        }
        let changing = self.changing()?;
        let found = self.find(key)?.ok_or_else(|| self.absent(key))?;
        let _using = changing.into_using().ok_or_else(|| self.turn.late())?;
        self.shared.token.remember(opened, key, found);
        work(self.session()?, found)
    }

    /// Returns the handle of a key, if the HSM has it. Fails if the key's attributes are wrong. The caller must hold
    /// the exclusive object lock.
    pub fn find(&self, key: Key) -> Result<Option<ObjectHandle>, Fault> {
        keys::find(self.session()?, key, self.rules())
    }

    /// Returns the public identity key, after checking that it verifies a signature by the private key.
    pub fn identity(&self) -> Result<VerifyingKey, Fault> {
        let public = {
            let _changing = self.changing()?;
            if self.find(Key::Identity)?.is_none() {
                return Err(self.absent(Key::Identity));
            }
            identity::public(self.session()?)?.0
        };
        self.sign(&public, PROBE).map(|_| public)
    }

    /// Health check (the canary): fails unless the HSM can sign with the identity key. The label and serial number
    /// prove nothing, because a re-initialised HSM keeps them.
    pub fn probe(&self) -> Result<(), Fault> {
        match self.shared.identity.get() {
            Some(identity) => self.sign(identity, PROBE).map(|_| ()),
            None => Ok(()),
        }
    }

    /// Signs with the identity key. The signature is verified before it is returned.
    pub fn sign(&self, identity: &VerifyingKey, message: &[u8]) -> Result<Vec<u8>, Fault> {
        let signature = self.with_key(Key::Identity, |session, key| identity::sign(session, key, identity, message))?;
        match identity.verify(message, &signature) {
            Ok(()) => Ok(signature),
            Err(_) => Err(Fault::broken("C_Sign", "a signature that does not verify")),
        }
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
        self.shared.profile.templates
    }

    /// The settings that determine the attributes of this HSM's keys.
    pub fn rules(&self) -> Rules {
        Rules { role: self.role(), recoverable: self.shared.recoverable, templates: self.templates() }
    }

    pub fn role(&self) -> Role {
        self.shared.role
    }

    /// An IV that has not been used before.
    pub fn fresh_iv(&self, session: &Session) -> Result<[u8; IV_BYTES], Fault> {
        self.shared.ivs.next(|random| Ok(session.generate_random_slice(random.as_flattened_mut())?))
    }

    pub fn token(&self) -> &'static Token {
        self.shared.token
    }

    /// The session that the operation runs on.
    pub fn session(&self) -> Result<&Session, Fault> {
        let session = self.session.as_ref().and_then(|s| s.get(self.shared.token.module));
        session.ok_or_else(no_session)
    }

    /// Closes the session, so that the next operation opens a new one.
    pub fn begin_anew(&mut self, turn: &Turn) -> Result<(), Fault> {
        let _inside = self.shared.token.module.gate.enter(turn.due).ok_or_else(|| turn.late())?;
        self.lose_session();
        Ok(())
    }

    /// Restarts the module, if the HSM's profile allows it and no other thread is inside the module. Returns whether it
    /// restarted.
    pub fn restart(&mut self, turn: &Turn) -> Result<bool, Fault> {
        if !self.shared.capabilities.get().is_some_and(|c| c.profile.restart) {
            return Ok(false);
        }
        self.turn = *turn;
        let module = self.shared.token.module;
        let inside = module.gate.enter(turn.due).ok_or_else(|| turn.late())?;
        self.lose_session();
        module.restart(self.shared.token, &inside, turn)
    }

    /// Takes the exclusive object lock, which is required to find, create or destroy objects.
    pub fn changing(&self) -> Result<Hold, Fault> {
        self.shared.token.module.gate.changing(self.id, self.turn.due).ok_or_else(|| self.turn.late())
    }

    fn using(&self) -> Result<Hold, Fault> {
        self.shared.token.module.gate.using(self.id, self.turn.due).ok_or_else(|| self.turn.late())
    }

    /// Fails after the deadline. By then the caller has been told that the outcome is unknown, so the HSM must not be
    /// modified.
    fn in_time(&self) -> Result<(), Fault> {
        if Instant::now() < self.turn.due { Ok(()) } else { Err(self.turn.late()) }
    }

    /// Opens a session if there is none, and checks that the HSM can sign.
    fn ready(&mut self) -> Result<(), Fault> {
        if self.session().is_ok() {
            return Ok(());
        }
        self.shared.token.renew_login(&self.shared.pin, &self.turn)?;
        self.session = Some(self.shared.token.open_session()?);
        self.probe().inspect_err(|_| self.lose_session())
    }

    fn lose_session(&mut self) {
        // Unwrapped data keys are destroyed with their session.
        self.strict.take();
        if let Some(session) = self.session.take() {
            session.close(self.shared.token.module);
        }
    }

    /// Classifies an ambiguous error. It is a device fault if the HSM cannot sign on a new session either.
    fn weigh(&mut self, fault: Fault) -> Fault {
        if !matches!(fault.class, Class::Doubt | Class::Unknown) {
            return fault;
        }
        self.lose_session();
        match self.ready() {
            Ok(()) => fault,
            Err(worse) if worse.class == Class::Auth => worse,
            Err(_) => Fault { class: Class::Device, ..fault },
        }
    }

    /// Tests a new key on a separate session, before anything depends on the key.
    fn prove(&self, key: Key) -> Result<(), Fault> {
        let fresh = self.shared.token.open_session()?;
        let proven = fresh.get(self.shared.token.module).ok_or_else(no_session);
        let proven = proven.and_then(|session| {
            let _changing = self.changing()?;
            let found = keys::until_found(|| keys::find(session, key, self.rules()))?
                .ok_or_else(|| Fault::broken("C_GenerateKey", "a new key that cannot be found"))?;
            match key {
                Key::Sealing(_) | Key::Kek(_) if !seal::probe(self, session, found, key)? => {
                    Err(Fault::broken("C_GenerateKey", "a key that cannot decrypt its own ciphertext"))
                }
                // Key pairs need no test here. The code that creates them verifies a signature with the public key
                // afterwards.
                Key::Vault(which) => self.prove_vault(session, which, found),
                Key::Sealing(_) | Key::Kek(_) | Key::Transfer | Key::Signing(..) | Key::Identity => Ok(()),
            }
        });
        fresh.close(self.shared.token.module);
        proven
    }

    /// Rejects an HSM without the identity key. It no longer belongs to this node, and a key created on it would be
    /// lost.
    fn must_be_ours(&self, key: Key) -> Result<(), Fault> {
        self.must_be_logged_in()?;
        if key != Key::Identity && self.find(Key::Identity)?.is_none() {
            return Err(empty());
        }
        Ok(())
    }

    /// Determines why a key was not found: it does not exist, the login is lost, or the HSM is empty. The caller must
    /// hold the exclusive object lock.
    fn absent(&self, key: Key) -> Fault {
        let identity = self.must_be_logged_in().and_then(|()| self.find(Key::Identity));
        match identity {
            Err(e) => e,
            Ok(None) if key != Key::Identity || self.shared.identity.get().is_some() => empty(),
            Ok(_) => HsmError::KeyNotFound { what: key.name() }.into(),
        }
    }

    /// Refuses a logged-out session: it finds no objects and reports no error.
    fn must_be_logged_in(&self) -> Result<(), Fault> {
        match self.session()?.get_session_info()?.session_state() {
            SessionState::RwUser => Ok(()),
            _ => Err(Fault::session("C_FindObjects", "CKR_USER_NOT_LOGGED_IN")),
        }
    }
}

impl Drop for WorkerSession {
    fn drop(&mut self) {
        // If the gate stays closed, the module is hung or restarting. Leave the session for the module to clean up.
        let inside = self.shared.token.module.gate.enter(Instant::now() + CLOSE_MAX);
        if inside.is_some() {
            self.lose_session();
        }
    }
}

fn is_not_found(fault: &Fault) -> bool {
    matches!(fault.error, HsmError::KeyNotFound { .. })
}

fn no_session() -> Fault {
    Fault::session("C_OpenSession", "no session")
}

fn empty() -> Fault {
    Fault::broken("C_FindObjects", "an HSM without this node's identity key")
}

/// Reclassifies a session error or ambiguous error as a device fault once all retries have failed to get a session that
/// can sign.
fn unusable(fault: Fault, left: u32) -> Fault {
    match fault.class {
        Class::Session | Class::Doubt | Class::Unknown if left == 0 => Fault { class: Class::Device, ..fault },
        _ => fault,
    }
}

/// Marks an operation that timed out on a retry as started, because the first attempt may have modified the HSM.
fn outcome_of(mut fault: Fault, attempt: Try) -> Fault {
    if let HsmError::Deadline { started, .. } = &mut fault.error {
        *started |= attempt == Try::Again;
    }
    fault
}
