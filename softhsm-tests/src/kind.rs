//! Kinds of PKCS#11 modules, and temporary HSMs (PKCS#11 tokens) of each kind.

mod kryoptic;
mod softhsm;

use crate::wycheproof::Deviation;
use cryptoki::context::Pkcs11;
use cryptoki::session::Session;
use cryptoki::slot::Slot;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_domain::{ExactHsmScheme, SecretBytes};
use tally_hsm_adapter::testing::PIN;
use tally_hsm_adapter::{Config, Level, Mode, Pkcs11Hsm, Role, provision};

pub use kryoptic::Kryoptic;
pub use softhsm::SoftHsm;

/// A timeout that is ample for a software HSM, even on a loaded machine.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(30);

/// A kind of module: how to load it, and how its behaviour differs from others.
pub trait Kind {
    /// The text of its profile.
    const PROFILE: &'static str;
    /// The keys that it can sign with.
    const SCHEMES: &'static [ExactHsmScheme];
    /// Whether wrong PINs lock the HSM.
    const PIN_LOCKS: bool;
    /// Whether a process sees that another has tried a wrong PIN.
    const REPORTS_WRONG_PINS: bool;
    /// Whether a process that has used the HSM sees that another has changed its PIN.
    const SEES_A_NEW_PIN: bool;
    /// Whether keys can still be used while the HSM's storage is unavailable.
    const READS_WITHOUT_STORAGE: bool;
    /// The test vectors that it is known to deviate from.
    const DEVIATIONS: &'static [Deviation];
    /// The variable in a process's environment that names its configuration.
    const ENV: &'static str;

    /// The library.
    fn module() -> PathBuf;
    /// Its configuration file for the HSMs under `dir`.
    fn configuration(dir: &Path) -> PathBuf;
    /// Adds an HSM called `label` under `dir` and returns its serial number. The user and the security officer both
    /// have the PIN [`PIN`]. Do not call this while this process uses the module.
    fn create(dir: &Path, label: &str) -> String;
    /// The storage directory of the HSMs under `dir`. Tests move it away and back.
    fn storage(dir: &Path) -> PathBuf;
}

/// An HSM (a PKCS#11 token), and the library that accesses it.
#[derive(Clone)]
pub struct TestHsm {
    /// The library that the adapter is given.
    pub module: PathBuf,
    /// The real library.
    pub real: PathBuf,
    pub label: String,
    pub serial: String,
}

impl TestHsm {
    pub fn create<K: Kind>(dir: &Path) -> Self {
        Self { module: K::module(), real: K::module(), label: "node-1".into(), serial: K::create(dir, "node-1") }
    }

    /// Creates an HSM with an identity key, and connects the adapter to it.
    pub fn ready<K: Kind>(dir: &Path) -> (Self, Pkcs11Hsm) {
        let token = Self::create::<K>(dir);
        provision(token.config()).unwrap();
        let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
        (token, hsm)
    }

    pub fn config(&self) -> Config {
        Config {
            module: self.module.clone(),
            token_label: self.label.clone(),
            token_serial: Some(self.serial.clone()),
            pin: SecretBytes::new(PIN.as_bytes().to_vec()),
            workers: 4,
            deadline: LONG_TIMEOUT,
            profile: None,
            role: Role::Only,
            level: Level::Full,
            modifiable_keys: false,
            recoverable: false,
            mode: Mode::Production,
        }
    }

    /// Direct access to the real library, which shares its state with the adapter in this process.
    pub fn raw(&self) -> (Pkcs11, Slot) {
        let context = Pkcs11::new(&self.real).unwrap();
        let mut slots = context.get_slots_with_token().unwrap().into_iter();
        let slot = slots.find(|s| context.get_token_info(*s).unwrap().serial_number() == self.serial);
        (context, slot.unwrap())
    }

    /// A session beside the adapter's, under the same login.
    pub fn extra_session(&self) -> Session {
        let (context, slot) = self.raw();
        context.open_rw_session(slot).unwrap()
    }

    /// Opens a session without an adapter, by initializing the module and logging in.
    pub fn standalone_session(&self) -> Session {
        use cryptoki::context::{CInitializeArgs, CInitializeFlags};
        use cryptoki::session::UserType;
        use cryptoki::types::AuthPin;

        let context = Pkcs11::new(&self.real).unwrap();
        context.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)).unwrap();
        let session = self.extra_session();
        session.login(UserType::User, Some(&AuthPin::new(PIN.into()))).unwrap();
        session
    }
}
