//! Throw-away SoftHSM tokens, for tests and demonstrations only: the PIN is known and passes over a command line.

pub mod frames;

use crate::config::{Config, Level, Mode, Role};
use crate::fault::config_error;
use crate::pin::read_pin_file;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tally_ports::hsm::HsmError;

/// The environment variable that names SoftHSM's configuration. SoftHSM reads it when the module initializes. It is
/// process-wide, so a process that uses a SoftHSM token must be started with it.
pub const SOFTHSM_ENV: &str = "SOFTHSM2_CONF";

/// The error message when SoftHSM is not installed.
pub const MISSING: &str = "SoftHSM is missing: run `apt-get install softhsm2`";

/// The user and security officer PIN of throw-away SoftHSM tokens.
pub const PIN: &str = "tally-throw-away";

/// Where distributions put the module.
const MODULES: [&str; 5] = [
    "/usr/lib/softhsm/libsofthsm2.so",
    "/usr/lib/x86_64-linux-gnu/softhsm/libsofthsm2.so",
    "/usr/lib/aarch64-linux-gnu/softhsm/libsofthsm2.so",
    "/usr/lib64/pkcs11/libsofthsm2.so",
    "/usr/local/lib/softhsm/libsofthsm2.so",
];

/// Ample for a software HSM, even on a loaded machine.
const DEADLINE: Duration = Duration::from_secs(30);

/// A SoftHSM token, in its own directory or a shared one.
#[derive(Debug, Clone)]
pub struct SoftHsmToken {
    pub module: PathBuf,
    pub label: String,
    pub serial: String,
    /// File with the user PIN, mode 0600.
    pub pin_file: PathBuf,
    /// The environment variable and value that a process needs to use this SoftHSM token.
    pub env: (&'static str, PathBuf),
}

impl SoftHsmToken {
    /// Creates a SoftHSM token named `label` under `dir`, alongside any existing ones.
    ///
    /// # Errors
    /// [`HsmError::Configuration`], with [`MISSING`] where SoftHSM is not installed.
    pub fn create(dir: &Path, label: &str) -> Result<Self, HsmError> {
        let module = Self::module()?;
        let conf = create_files(dir).map_err(|e| config_error(format!("`{}`: {e}", dir.display())))?;
        let args = ["--init-token", "--free", "--label", label, "--so-pin", PIN, "--pin", PIN];
        let output = run_softhsm_util(&conf, &args)?;
        // Parse "... is reassigned to slot 123". Only the slot number distinguishes SoftHSM tokens with the same label.
        let slot = output.split_ascii_whitespace().next_back().unwrap_or_default().to_owned();
        let serial = parse_slot_serial(&run_softhsm_util(&conf, &["--show-slots"])?, &slot);
        let serial = serial.ok_or_else(|| config_error(format!("softhsm2-util shows no slot `{slot}`")))?;
        Ok(Self { module, label: label.into(), serial, pin_file: dir.join("pin"), env: (SOFTHSM_ENV, conf) })
    }

    /// The SoftHSM module of this machine.
    ///
    /// # Errors
    /// [`HsmError::Configuration`] with [`MISSING`].
    pub fn module() -> Result<PathBuf, HsmError> {
        MODULES.iter().map(PathBuf::from).find(|p| p.exists()).ok_or_else(|| config_error(MISSING.into()))
    }

    /// An adapter configuration for this SoftHSM token.
    ///
    /// # Errors
    /// [`HsmError::Configuration`] when the PIN file cannot be read.
    pub fn config(&self) -> Result<Config, HsmError> {
        Ok(Config {
            module: self.module.clone(),
            token_label: self.label.clone(),
            token_serial: Some(self.serial.clone()),
            pin: read_pin_file(&self.pin_file)?,
            workers: 4,
            deadline: DEADLINE,
            profile: None,
            role: Role::Only,
            recoverable: false,
            level: Level::Full,
            modifiable_keys: false,
            mode: Mode::Production,
        })
    }
}

/// Creates SoftHSM's token directory, PIN file and configuration file in `dir`. Returns the configuration file's path.
fn create_files(dir: &Path) -> std::io::Result<PathBuf> {
    let dir = {
        std::fs::create_dir_all(dir.join("tokens"))?;
        dir.canonicalize()?
    };
    let mut pin =
        std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(dir.join("pin"))?;
    writeln!(pin, "{PIN}")?;
    let conf = dir.join("softhsm2.conf");
    let text = format!(
        "directories.tokendir = {}\nobjectstore.backend = file\nlog.level = ERROR\nslots.removable = false\n\
         slots.mechanisms = ALL\nlibrary.reset_on_fork = true\n",
        dir.join("tokens").display()
    );
    std::fs::write(&conf, text)?;
    Ok(conf)
}

fn run_softhsm_util(conf: &Path, args: &[&str]) -> Result<String, HsmError> {
    let output = Command::new("softhsm2-util")
        .args(args)
        .env(SOFTHSM_ENV, conf)
        .output()
        .map_err(|e| config_error(format!("{MISSING} (cannot run softhsm2-util: {e})")))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    } else {
        let reason = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Err(config_error(format!("softhsm2-util failed: {reason}")))
    }
}

/// Extracts a slot's serial number from the output of `softhsm2-util --show-slots`.
fn parse_slot_serial(listing: &str, slot: &str) -> Option<String> {
    let heading = format!("Slot {slot}");
    let mut lines = listing.lines().skip_while(|l| l.trim() != heading);
    lines.find_map(|l| l.trim().strip_prefix("Serial number:")).map(|s| s.trim().to_owned())
}
