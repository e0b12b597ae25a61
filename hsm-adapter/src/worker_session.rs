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

/// Signed to learn whether the token has the identity key and works. No envelope begins like this.
const PROBE: &[u8] = b"tally/v1/identity-probe";

/// How often an operation is begun again on a new session. All sessions may be lost together, and again while they are
/// being opened.
const RETRIES_MAX: u32 = 2;

/// How long a worker waits for the gate in order to close its session.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// Whether an operation runs for the first time, or again after its session was lost, with an unknown outcome.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Try {
    First,
    Again,
}

/// The state that all workers of one token share.
pub struct SharedState {
    pub token: &'static Token,
    pub pin: SecretBytes,
    /// The operator's profile of the token's capabilities, or else the built-in profile of its model.
    pub profile: Profile,
    /// The identity key, known once connected. If the token lacks it later, it is not the same token any more.
    pub identity: OnceLock<VerifyingKey>,
    pub capabilities: OnceLock<Capabilities>,
    pub role: Role,
    /// Whether the node has a recovery key.
    pub recoverable: bool,
    pub ivs: Ivs,
    /// Counts the orders to forget all data keys. Each session compares it with its own count before it uses one.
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

    /// Runs an operation. Repeats it on a new session if the session, login or a handle was lost, while there is time.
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

    /// Makes a key. Fails if the token has it already, unless our own first try may have made it.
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
                    // Only the reply may have been lost.
                    made.or_else(|fault| match self.find(key) {
                        Ok(Some(_)) => Ok(()),
                        Ok(None) | Err(_) => Err(fault),
                    })?;
                }
            }
        }
        self.prove(key)
    }

    /// Makes the identity key if there is none.
    pub fn ensure_identity(&self) -> Result<(), Fault> {
        self.make(Key::Identity, Try::Again)
    }

    /// Destroys a key. Fails if the token does not have it, unless our own first try may have destroyed it.
    pub fn destroy(&self, key: Key, attempt: Try) -> Result<(), Fault> {
        let _changing = self.changing()?;
        self.shared.token.forget(key);
        let found = self.find(key)?;
        self.in_time()?;
        match found {
            Some(handle) => self.session()?.destroy_object(handle).map_err(Fault::from).or_else(|fault| {
                // Only the reply may have been lost.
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

    /// Runs `work` with the handle of a key. The handle is read and used under one hold: once its key is destroyed, it
    /// may come to mean another key.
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

    /// The handle of a key, if the token has it. Fails if the key's attributes are wrong. Called under the hold for
    /// changing objects.
    pub fn find(&self, key: Key) -> Result<Option<ObjectHandle>, Fault> {
        keys::find(self.session()?, key, self.rules())
    }

    /// The public half of the identity key, once it has verified a signature of the private half.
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

    /// Fails unless the token signs with the identity key here and now (the canary). Label and serial number prove
    /// nothing: a token that was re-initialised keeps them.
    pub fn probe(&self) -> Result<(), Fault> {
        match self.shared.identity.get() {
            Some(identity) => self.sign(identity, PROBE).map(|_| ()),
            None => Ok(()),
        }
    }

    /// Signs with the identity key. A signature that does not verify is not given out.
    pub fn sign(&self, identity: &VerifyingKey, message: &[u8]) -> Result<Vec<u8>, Fault> {
        let signature = self.with_key(Key::Identity, |session, key| identity::sign(session, key, identity, message))?;
        match identity.verify(message, &signature) {
            Ok(()) => Ok(signature),
            Err(_) => Err(Fault::broken("C_Sign", "a signature that does not verify")),
        }
    }

    /// Whether the caller or this token makes the IVs of AES-GCM.
    pub fn gcm_iv(&self) -> GcmIv {
        self.shared.capabilities.get().map_or(GcmIv::Caller, |c| c.probed.gcm_iv)
    }

    /// The operator's profile, or the built-in one of the token's model.
    pub fn profile(&self) -> &Profile {
        &self.shared.profile
    }

    /// Which attributes this token takes.
    pub fn templates(&self) -> Templates {
        self.shared.profile.templates
    }

    /// What decides the attributes of this token's keys.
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

    /// Gives up the session, so that the next operation begins with a new one.
    pub fn begin_anew(&mut self, turn: &Turn) -> Result<(), Fault> {
        let _inside = self.shared.token.module.gate.enter(turn.due).ok_or_else(|| turn.late())?;
        self.lose_session();
        Ok(())
    }

    /// Starts the module anew, if the token's profile allows that and nobody else is inside the module. Returns whether
    /// it did.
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

    /// Takes the exclusive hold under which objects are found, made or destroyed.
    pub fn changing(&self) -> Result<Hold, Fault> {
        self.shared.token.module.gate.changing(self.id, self.turn.due).ok_or_else(|| self.turn.late())
    }

    fn using(&self) -> Result<Hold, Fault> {
        self.shared.token.module.gate.using(self.id, self.turn.due).ok_or_else(|| self.turn.late())
    }

    /// Fails after the deadline: the caller has been told that the outcome is unknown, so nothing may change on the
    /// token.
    fn in_time(&self) -> Result<(), Fault> {
        if Instant::now() < self.turn.due { Ok(()) } else { Err(self.turn.late()) }
    }

    /// Opens a session if there is none, and checks that the token signs.
    fn ready(&mut self) -> Result<(), Fault> {
        if self.session().is_ok() {
            return Ok(());
        }
        self.shared.token.renew_login(&self.shared.pin, &self.turn)?;
        self.session = Some(self.shared.token.open_session()?);
        self.probe().inspect_err(|_| self.lose_session())
    }

    fn lose_session(&mut self) {
        // Unwrapped data keys end with their session.
        self.strict.take();
        if let Some(session) = self.session.take() {
            session.close(self.shared.token.module);
        }
    }

    /// Settles an unclear error: if the token cannot sign on a new session either, the token is broken.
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

    /// Tries a new key on a session of its own, before anything depends on the key.
    fn prove(&self, key: Key) -> Result<(), Fault> {
        let fresh = self.shared.token.open_session()?;
        let proven = fresh.get(self.shared.token.module).ok_or_else(no_session);
        let proven = proven.and_then(|session| {
            let _changing = self.changing()?;
            let found = keys::until_found(|| keys::find(session, key, self.rules()))?
                .ok_or_else(|| Fault::broken("C_GenerateKey", "a key that is not found"))?;
            match key {
                Key::Sealing(_) | Key::Kek(_) if !seal::probe(self, session, found, key)? => {
                    Err(Fault::broken("C_GenerateKey", "a key that does not open what it sealed"))
                }
                // Key pairs need no proof here: their makers verify a signature with the public half afterwards.
                Key::Vault(which) => self.prove_vault(session, which, found),
                Key::Sealing(_) | Key::Kek(_) | Key::Transfer | Key::Signing(..) | Key::Identity => Ok(()),
            }
        });
        fresh.close(self.shared.token.module);
        proven
    }

    /// Refuses a token without the identity key: it is not ours any more, and a key made on it would be lost.
    fn must_be_ours(&self, key: Key) -> Result<(), Fault> {
        self.must_be_logged_in()?;
        if key != Key::Identity && self.find(Key::Identity)?.is_none() {
            return Err(empty());
        }
        Ok(())
    }

    /// Why a key was not found: it does not exist, the login is lost, or the token is empty. Called under the hold for
    /// changing objects.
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
        // If the gate stays closed, the module hangs or is being started anew: leave the session to it.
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
    Fault::broken("C_FindObjects", "an empty token")
}

/// Counts the token as broken, whatever its error, once no retry has got a session that signs.
fn unusable(fault: Fault, left: u32) -> Fault {
    match fault.class {
        Class::Session | Class::Doubt | Class::Unknown if left == 0 => Fault { class: Class::Device, ..fault },
        _ => fault,
    }
}

/// Marks a deadline missed on the second try as started: the first try may have changed the token.
fn outcome_of(mut fault: Fault, attempt: Try) -> Fault {
    if let HsmError::Deadline { started, .. } = &mut fault.error {
        *started |= attempt == Try::Again;
    }
    fault
}
