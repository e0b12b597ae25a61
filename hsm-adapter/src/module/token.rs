//! One HSM (a PKCS#11 token): its login, which a dedicated session holds, and the handles of its keys.
//!
//! The gate holds the locks around calls into the PKCS#11 library. Its object lock is shared for using keys, and
//! exclusive for finding, creating or destroying them.

use crate::deadline::{OpDeadline, wait};
use crate::fault::{Fault, FaultClass};
use crate::gate::ModuleGuard;
use crate::keys::Key;
use crate::keys::hints::HandleHints;
use crate::module::Module;
use cryptoki::context::Function;
use cryptoki::error::{Error, RvError};
use cryptoki::object::ObjectHandle;
use cryptoki::session::{Session, SessionState, UserType};
use cryptoki::slot::{Slot, TokenInfo};
use cryptoki::types::RawAuthPin;
use parking_lot::{Condvar, Mutex};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_ports::hsm::{HsmError, PinState};

/// How long the last user of a login waits in order to log out.
const LOGOUT_TIMEOUT: Duration = Duration::from_secs(1);

/// Assigns unique numbers to this process's sessions, because modules reuse their own session handles.
static NEXT_SESSION_NUMBER: AtomicU64 = AtomicU64::new(0);

/// The handles of each key, by the session that found them. On AWS CloudHSM, a handle is valid only in its own session,
/// and may refer to a different key in another.
type Handles = HashMap<Key, HashMap<u64, ObjectHandle>>;

/// An HSM. The value lives as long as the process, so that a rejected PIN is remembered.
pub struct Pkcs11Token {
    pub(crate) module: &'static Module,
    pub(crate) label: String,
    pub(crate) serial: String,
    pub(crate) manufacturer: String,
    pub(crate) model: String,
    pub(crate) hardware: String,
    pub(crate) firmware: String,
    pub(crate) hints: HandleHints,
    slot: Mutex<Slot>,
    login_state: Mutex<LoginState>,
    login_state_returned: Condvar,
    /// Incremented before and after each renewal of the login, so it is odd during one.
    login_changes: AtomicU64,
    handles: Mutex<Handles>,
}

/// A session, and the module initialization that it belongs to. After a reinitialization, another session may have the
/// same handle. The session is therefore closed only by [`OpenSession::close`], never on drop.
pub struct OpenSession {
    session: Session,
    init_generation: u64,
    number: u64,
}

/// The login state. PKCS#11 has one login for all sessions of a process, and ends it when the last session closes.
enum LoginState {
    /// Not logged in, because nothing is using the HSM.
    LoggedOut,
    /// Logged in, with `users` as the reference count.
    Active { session: OpenSession, ref_count: u32 },
    /// The PIN was rejected. This is final, because an HSM locks after a few attempts.
    Refused { ref_count: u32 },
    /// Taken by a thread that is calling the module and may never come back.
    CheckedOut,
}

/// The login state while a thread has taken it. Dropping this puts it back.
struct LoginStateGuard {
    token: &'static Pkcs11Token,
    login_state: LoginState,
}

/// A point in time, for [`Pkcs11Token::has_same_login`].
#[derive(Clone, Copy)]
pub struct LoginMark(u64);

/// One use of the login; dropping the last one logs out.
pub struct LoginGuard(&'static Pkcs11Token);

impl Drop for LoginGuard {
    fn drop(&mut self) {
        // This is a forked copy: the login is the parent's.
        if !self.0.module.creator_process.is_current() {
            return;
        }
        let op_deadline = OpDeadline::new("logging out", LOGOUT_TIMEOUT);
        self.0.module.remove_login();
        let (Some(_inside), Some(mut guard)) =
            (self.0.module.gate.enter(op_deadline.expires_at), self.0.take_login_state(&op_deadline))
        else {
            tracing::warn!("the HSM stays logged in: a call into the module is hung");
            return;
        };
        let (LoginState::Active { ref_count, .. } | LoginState::Refused { ref_count }) = &mut guard.login_state else {
            return;
        };
        *ref_count = ref_count.saturating_sub(1);
        if *ref_count == 0 && matches!(guard.login_state, LoginState::Active { .. }) {
            if let LoginState::Active { session, .. } = std::mem::replace(&mut guard.login_state, LoginState::LoggedOut)
            {
                session.close(self.0.module);
            }
            self.0.clear_handles();
        }
    }
}

impl OpenSession {
    /// Returns the session, unless the module has since been reinitialized.
    pub fn get(&self, module: &Module) -> Option<&Session> {
        (self.init_generation == module.init_generation()).then_some(&self.session)
    }

    /// Closes the session only if the module still knows it. Otherwise its handle may now belong to another session.
    pub fn close(self, module: &Module) {
        if self.get(module).is_some_and(|session| session.get_session_info().is_ok())
            && let Err(e) = self.session.close()
        {
            tracing::warn!(error = %e, "cannot close an HSM session");
        }
    }
}

impl Drop for LoginStateGuard {
    fn drop(&mut self) {
        *self.token.login_state.lock() = std::mem::replace(&mut self.login_state, LoginState::CheckedOut);
        self.token.login_state_returned.notify_all();
    }
}

impl Pkcs11Token {
    /// The label, serial number and manufacturer, which together identify the HSM.
    pub fn identifiers(&self) -> [&str; 3] {
        [&self.label, &self.serial, &self.manufacturer]
    }

    pub(crate) fn new(module: &'static Module, slot: Slot, info: &TokenInfo) -> Self {
        Self {
            module,
            label: info.label().into(),
            serial: info.serial_number().into(),
            // tpm2-pkcs11 pads with NULs.
            manufacturer: info.manufacturer_id().trim_end_matches('\0').into(),
            model: info.model().trim_end_matches('\0').into(),
            hardware: info.hardware_version().to_string(),
            firmware: info.firmware_version().to_string(),
            hints: HandleHints::default(),
            slot: Mutex::new(slot),
            login_state: Mutex::new(LoginState::LoggedOut),
            login_state_returned: Condvar::new(),
            login_changes: AtomicU64::new(0),
            handles: Mutex::default(),
        }
    }

    /// Whether `info` describes this HSM.
    pub fn matches(&self, info: &TokenInfo) -> bool {
        self.label == info.label() && self.serial == info.serial_number()
    }

    /// The HSM's slot. It may change when the module is reinitialized.
    pub fn slot(&self) -> Slot {
        *self.slot.lock()
    }

    /// Records the HSM's current slot.
    pub fn set_slot(&self, slot: Slot) {
        *self.slot.lock() = slot;
    }

    /// Logs in, or shares the existing login. The PIN is tried only if there is no login yet.
    pub fn log_in(
        &'static self,
        pin: &SecretBytes,
        op_deadline: &OpDeadline,
        _inside: &ModuleGuard,
    ) -> Result<LoginGuard, Fault> {
        let mut guard = self.take_login_state(op_deadline).ok_or_else(|| op_deadline.timeout_fault())?;
        match &mut guard.login_state {
            LoginState::Refused { .. } => return Err(HsmError::PinRefused.into()),
            LoginState::Active { ref_count, .. } => *ref_count += 1,
            LoginState::LoggedOut | LoginState::CheckedOut => {
                let session = self.open_session()?;
                if let Err(fault) = try_pin(self.module, &session.session, pin) {
                    session.close(self.module);
                    remember_pin_refusal(&mut guard.login_state, 0, &fault);
                    return Err(fault);
                }
                guard.login_state = LoginState::Active { session, ref_count: 1 };
            }
        }
        self.module.add_login();
        Ok(LoginGuard(self))
    }

    /// Restores the login after a session was lost, and clears the cached handles, which may have changed.
    pub fn renew_login(&'static self, pin: &SecretBytes, op_deadline: &OpDeadline) -> Result<(), Fault> {
        let mut guard = self.take_login_state(op_deadline).ok_or_else(|| op_deadline.timeout_fault())?;
        self.clear_handles();
        let (session, ref_count) = match &mut guard.login_state {
            LoginState::Active { session, ref_count } => (session, *ref_count),
            LoginState::Refused { .. } => return Err(HsmError::PinRefused.into()),
            // Only a worker that hung and was left behind at shutdown gets here.
            LoginState::LoggedOut | LoginState::CheckedOut => return Err(Fault::bad_result("C_Login", "shut down")),
        };
        let state = session.get(self.module).map(|s| s.get_session_info().map(|i| i.session_state()));
        let outcome = match state {
            Some(Ok(SessionState::RwUser)) => return Ok(()),
            Some(Ok(_)) => self.log_in_again(&session.session, pin),
            Some(Err(_)) | None => {
                let new_session = self.open_session()?;
                let outcome = self.log_in_again(&new_session.session, pin);
                std::mem::replace(session, new_session).close(self.module);
                outcome
            }
        };
        self.hints.note_new_login();
        outcome.inspect_err(|e| remember_pin_refusal(&mut guard.login_state, ref_count, e))
    }

    /// Logs in a session that does not share the process's login. NetHSM's module has one login per session.
    pub(crate) fn log_in_session(
        &'static self,
        session: &Session,
        pin: &SecretBytes,
        op_deadline: &OpDeadline,
    ) -> Result<(), Fault> {
        let mut guard = self.take_login_state(op_deadline).ok_or_else(|| op_deadline.timeout_fault())?;
        let LoginState::Active { ref_count, .. } = guard.login_state else { return Err(HsmError::PinRefused.into()) };
        self.log_in_again(session, pin).inspect_err(|e| remember_pin_refusal(&mut guard.login_state, ref_count, e))
    }

    fn log_in_again(&self, session: &Session, pin: &SecretBytes) -> Result<(), Fault> {
        self.login_changes.fetch_add(1, Ordering::SeqCst);
        let outcome = try_pin(self.module, session, pin);
        self.login_changes.fetch_add(1, Ordering::SeqCst);
        outcome
    }

    pub(crate) fn login_mark(&self) -> LoginMark {
        LoginMark(self.login_changes.load(Ordering::SeqCst))
    }

    /// Whether no renewal of the login has been running at any time since `mark`. A session that is logged in now has
    /// then been logged in all that time.
    pub fn has_same_login(&self, mark: LoginMark) -> bool {
        mark.0.is_multiple_of(2) && self.login_changes.load(Ordering::SeqCst) == mark.0
    }

    /// A new session of this process's login.
    pub fn open_session(&self) -> Result<OpenSession, Fault> {
        let init_generation = self.module.init_generation();
        let number = NEXT_SESSION_NUMBER.fetch_add(1, Ordering::Relaxed);
        Ok(OpenSession { session: self.module.context.open_rw_session_no_drop(self.slot())?, init_generation, number })
    }

    /// The information that the HSM reports about itself, such as its PIN state and session limit.
    pub fn info(&self) -> Result<TokenInfo, Fault> {
        let _locked = self.module.directory.lock_shared();
        Ok(self.module.token_info(self.slot())?)
    }

    /// Whether the HSM has rejected our PIN.
    pub fn is_pin_refused(&self) -> bool {
        matches!(*self.login_state.lock(), LoginState::Refused { .. })
    }

    /// Derives the PIN state from `info` and from our own login attempt.
    pub fn pin_state(&self, info: &TokenInfo) -> PinState {
        if info.user_pin_locked() {
            PinState::Locked
        } else if self.is_pin_refused() {
            PinState::Refused
        } else if info.user_pin_final_try() {
            PinState::FinalTry
        } else if info.user_pin_count_low() {
            PinState::CountLow
        } else {
            PinState::Good
        }
    }

    /// Returns this session's cached handle for a key. Use the handle without releasing the lock under which it was
    /// read.
    pub fn handle(&self, session: &OpenSession, key: Key) -> Option<ObjectHandle> {
        self.handles.lock().get(&key)?.get(&session.number).copied()
    }

    /// Remembers a handle for the session that found it.
    pub fn cache_handle(&self, session: &OpenSession, key: Key, handle: ObjectHandle) {
        self.handles.lock().entry(key).or_default().insert(session.number, handle);
    }

    /// Forgets the handles of a key in all sessions.
    pub fn evict_handles(&self, key: Key) {
        self.handles.lock().remove(&key);
        self.hints.set(key, None);
    }

    fn clear_handles(&self) {
        self.handles.lock().clear();
    }

    /// Takes the login state, so that the module can be called without holding a mutex. Returns `None` if another
    /// thread holds it past the deadline.
    fn take_login_state(&'static self, op_deadline: &OpDeadline) -> Option<LoginStateGuard> {
        let mut login_state = self.login_state.lock();
        while matches!(*login_state, LoginState::CheckedOut) {
            login_state = wait(&self.login_state_returned, login_state, op_deadline.expires_at)?;
        }
        Some(LoginStateGuard { token: self, login_state: std::mem::replace(&mut *login_state, LoginState::CheckedOut) })
    }
}

/// Whether an error, which may come from another process, says that the PIN is wrong, locked or expired.
pub fn is_pin_refusal(error: &HsmError) -> bool {
    let codes = [RvError::PinIncorrect, RvError::PinLocked, RvError::PinExpired];
    codes.into_iter().any(|code| Fault::from(Error::Pkcs11(code, Function::Login)).error == *error)
}

fn remember_pin_refusal(login_state: &mut LoginState, ref_count: u32, fault: &Fault) {
    if fault.class == FaultClass::Auth {
        tracing::error!("the HSM refused the PIN; it will not be retried");
        *login_state = LoginState::Refused { ref_count };
    }
}

fn try_pin(module: &Module, session: &Session, pin: &SecretBytes) -> Result<(), Fault> {
    let _locked = module.directory.lock_exclusive();
    let pin = RawAuthPin::new(Box::new(pin.expose().to_vec()));
    match session.login_with_raw(UserType::User, &pin) {
        Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => Ok(()),
        Err(e) => Err(e.into()),
    }
}
