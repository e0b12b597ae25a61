//! PKCS#11 modules: each is loaded once in a process and never unloaded.
//!
//! The gate holds the locks around calls into the PKCS#11 library. Its object lock is shared for using keys, and
//! exclusive for finding, creating or destroying them.

mod token;
mod token_info;

pub use token::{LoginGuard, OpenSession, Pkcs11Token, is_pin_refusal};

use crate::config::{Config, Mode};
use crate::deadline::OpDeadline;
use crate::fault::{Fault, code_name, config_error};
use crate::gate::{Gate, ModuleGuard};
use crate::owner_process::CreatorProcess;
use crate::softhsm_lock::TokenDirectory;
use crate::spy;
use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::slot::TokenInfo;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use tally_ports::hsm::HsmError;

static MODULES: Mutex<BTreeMap<PathBuf, &'static Module>> = Mutex::new(BTreeMap::new());

/// The module that is being loaded and initialized, so that a timeout error can name it.
static STARTING_MODULE: Mutex<Option<PathBuf>> = Mutex::new(None);

pub struct Module {
    /// The module's functions.
    pub context: Pkcs11,
    /// The library file.
    pub path: PathBuf,
    /// Must be entered before a call into the module.
    pub gate: Gate,
    /// Locked around the calls in which SoftHSM reads or writes its token file.
    pub directory: TokenDirectory,
    pub creator_process: CreatorProcess,
    /// The PKCS#11 version that the module reports.
    pub pkcs11_version: String,
    /// The number of times the module has been initialized. Sessions from an earlier initialization must not be used,
    /// because their handles are reassigned.
    init_count: AtomicU64,
    /// The number of live `LoginGuard`s for this module's HSMs.
    login_count: AtomicU32,
    tokens: Mutex<Vec<&'static Pkcs11Token>>,
}

impl Module {
    /// Returns the module at `path`, loading it if necessary. It lives as long as the process, because unloading a
    /// module while another thread is inside it crashes.
    pub fn load(path: &Path, mode: Mode) -> Result<&'static Self, HsmError> {
        let path_text = path.display();
        let canonical_path =
            path.canonicalize().map_err(|e| config_error(format!("the PKCS#11 module `{path_text}`: {e}")))?;
        // Check before loading, because loading a library already runs its code.
        if mode == Mode::Production
            && (spy::has_spy_name(path) || spy::has_spy_name(&canonical_path) || spy::has_spy_marker(&canonical_path))
        {
            return Err(spy::spy_module_error(path));
        }
        let mut modules = MODULES.lock();
        if let Some(existing) = modules.get(&canonical_path) {
            let fork_error =
                || config_error(format!("`{path_text}` was in use before this process was forked: use a new process"));
            return if existing.creator_process.is_current() { Ok(existing) } else { Err(fork_error()) };
        }
        let _starting = StartupGuard::begin(path);
        let context = Pkcs11::new(&canonical_path)
            .map_err(|e| config_error(format!("`{path_text}` cannot be loaded as a PKCS#11 module: {e}")))?;
        let directory = TokenDirectory::for_module(&canonical_path);
        initialize(&context, &directory).map_err(|e| init_error(path, &e))?;
        let info = context.get_library_info().map_err(|e| init_error(path, &e))?;
        if mode == Mode::Production && spy::reports_as_spy(info.manufacturer_id(), info.library_description()) {
            return Err(spy::spy_module_error(path));
        }
        let module: &'static Self = Box::leak(Box::new(Self {
            context,
            pkcs11_version: info.cryptoki_version().to_string(),
            path: canonical_path.clone(),
            gate: Gate::default(),
            directory,
            creator_process: CreatorProcess::current(),
            init_count: AtomicU64::new(1),
            login_count: AtomicU32::new(0),
            tokens: Mutex::default(),
        }));
        modules.insert(canonical_path, module);
        Ok(module)
    }

    /// The number of the module's current initialization.
    pub fn init_generation(&self) -> u64 {
        self.init_count.load(Ordering::SeqCst)
    }

    /// Counts a login that depends on the module.
    pub fn add_login(&self) {
        self.login_count.fetch_add(1, Ordering::SeqCst);
    }

    pub fn remove_login(&self) {
        self.login_count.fetch_sub(1, Ordering::SeqCst);
    }

    /// Finalizes and reinitializes the module so that it finds a lost HSM again, which destroys all sessions. Does
    /// nothing while another login or operation uses the module, because that would crash. Returns whether it restarted
    /// the module.
    pub fn restart(
        &self,
        token: &Pkcs11Token,
        module_guard: &ModuleGuard,
        op_deadline: &OpDeadline,
    ) -> Result<bool, Fault> {
        // Another login may be using a different, healthy HSM of this module.
        let Some(_alone) = (self.login_count.load(Ordering::SeqCst) == 1)
            .then(|| module_guard.exclusive(op_deadline.expires_at))
            .flatten()
        else {
            return Ok(false);
        };
        tracing::warn!(module = %self.path.display(), "reinitializing the PKCS#11 module");
        self.init_count.fetch_add(1, Ordering::SeqCst);
        match self.context.clone().finalize() {
            Ok(()) | Err(Error::Pkcs11(RvError::CryptokiNotInitialized, _)) => {}
            Err(e) => return Err(e.into()),
        }
        initialize(&self.context, &self.directory)?;
        let _locked = self.directory.lock_shared();
        let mut slots = self.context.get_slots_with_token()?.into_iter();
        let slot = slots.find(|slot| self.token_info(*slot).is_ok_and(|info| token.matches(&info)));
        token.set_slot(slot.ok_or_else(|| Fault::bad_result("C_GetSlotList", "no such HSM"))?);
        Ok(true)
    }

    /// Finds the single HSM with the configured label and serial number.
    pub fn find_token(&'static self, config: &Config, _inside: &ModuleGuard) -> Result<&'static Pkcs11Token, Fault> {
        let _locked = self.directory.lock_shared();
        let mut available = Vec::new();
        let mut unreadable = Vec::new();
        for slot in self.context.get_slots_with_token()? {
            match self.token_info(slot) {
                Ok(info) => available.extend(info.token_initialized().then_some((slot, info))),
                // One slot that does not answer must not hide the others.
                Err(e) => unreadable.push(format!("the unreadable slot {} ({})", slot.id(), Fault::from(e).error)),
            }
        }
        let is_wanted = |info: &TokenInfo| {
            let serial = config.token_serial.as_deref().is_none_or(|s| s == info.serial_number());
            serial && info.label() == config.token_label
        };
        let mut matching = available.iter().filter(|(_, info)| is_wanted(info));
        let (slot, info) = match (matching.next(), matching.next()) {
            (Some((slot, info)), None) => (*slot, info),
            (first, _) => {
                let available = available.iter().map(|(_, info)| info);
                return Err(token_match_error(config, first.is_some(), available, unreadable).into());
            }
        };
        let mut tokens = self.tokens.lock();
        if let Some(existing) = tokens.iter().find(|t| t.matches(info)) {
            existing.set_slot(slot);
            return Ok(existing);
        }
        let token: &'static Pkcs11Token = Box::leak(Box::new(Pkcs11Token::new(self, slot, info)));
        tokens.push(token);
        Ok(token)
    }
}

/// Held while a module is starting.
struct StartupGuard;

impl StartupGuard {
    fn begin(path: &Path) -> Self {
        *STARTING_MODULE.lock() = Some(path.to_owned());
        Self
    }
}

impl Drop for StartupGuard {
    fn drop(&mut self) {
        *STARTING_MODULE.lock() = None;
    }
}

/// The error for a connection timeout. It names the module if that is still initializing.
pub fn connect_timeout_error(operation: &'static str) -> HsmError {
    match &*STARTING_MODULE.lock() {
        Some(path) => config_error(format!(
            "the PKCS#11 module `{}` did not initialise: C_Initialize has not returned; check the module's \
             configuration, and that the device or service it connects to is reachable",
            path.display()
        )),
        None => HsmError::Deadline { operation, started: true },
    }
}

/// The error when no HSM matches the configuration, or `is_ambiguous` do. It lists the HSMs that were found.
fn token_match_error<'a>(
    config: &Config,
    is_ambiguous: bool,
    available: impl Iterator<Item = &'a TokenInfo>,
    unreadable: Vec<String>,
) -> HsmError {
    let label = &config.token_label;
    let module = config.module.display();
    let serial = config.token_serial.as_deref().map(|s| format!(" and serial `{s}`")).unwrap_or_default();
    let wanted = format!("label `{label}`{serial} at the module `{module}`");
    if is_ambiguous {
        let serials: Vec<_> =
            available.filter(|i| i.label() == label).map(|i| format!("`{}`", i.serial_number())).collect();
        return config_error(format!(
            "more than one HSM has {wanted}: also specify the serial number, one of {}",
            serials.join(", ")
        ));
    }
    let others: Vec<_> =
        available.map(|i| format!("`{}` (serial `{}`)", i.label(), i.serial_number())).chain(unreadable).collect();
    let others = if others.is_empty() { "no initialized HSM".into() } else { others.join(", ") };
    config_error(format!("there is no HSM with {wanted}; found {others}"))
}

/// Without OS locking SoftHSM turns all its mutexes off and crashes under threads.
fn initialize(context: &Pkcs11, directory: &TokenDirectory) -> Result<(), Error> {
    // SoftHSM also rewrites the `generation` file of each PKCS#11 token here.
    let _locked = directory.lock_exclusive();
    context.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))
}

fn init_error(path: &Path, e: &Error) -> HsmError {
    let path_text = path.display();
    config_error(match e {
        Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _) => {
            format!("something else in this process already uses the PKCS#11 module `{path_text}`")
        }
        Error::Pkcs11(rv, _) => format!(
            "the PKCS#11 module `{path_text}` failed to initialize ({}): check its configuration and the storage \
             that is named in it (SoftHSM: SOFTHSM2_CONF; Kryoptic: KRYOPTIC_CONF)",
            code_name(*rv)
        ),
        other => format!("the PKCS#11 module `{path_text}` failed to initialize: {other}"),
    })
}
