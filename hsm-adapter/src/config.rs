//! The adapter's configuration: the HSM, its PIN and the number of workers.
//!
//! A profile is a TOML file that describes the capabilities and quirks of an HSM model.

use crate::fault::config_error;
use crate::profile::Profile;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_ports::hsm::HsmError;

/// Maximum number of workers. HSMs allow few sessions, and each worker is a thread.
pub const WORKERS_MAX: u32 = 64;

/// The location of a node's HSM, and the settings for using it.
pub struct Config {
    /// The PKCS#11 library.
    pub module: PathBuf,
    /// The PKCS#11 token label.
    pub token_label: String,
    /// The PKCS#11 token's serial number. It may be omitted only if the label is unique.
    pub token_serial: Option<String>,
    /// The user PIN.
    pub pin: SecretBytes,
    /// The number of concurrent sessions, 1 to [`WORKERS_MAX`].
    pub workers: u32,
    /// How long one operation may take, waiting in the queue included.
    pub deadline: Duration,
    /// The operator's capability profile for the HSM, which overrides the built-in profile of its model.
    pub profile: Option<Profile>,
    /// The HSM's role in its node.
    pub role: Role,
    /// Whether the node has a recovery key. Only then may the HSM hold client keys that it unwrapped from a backup.
    pub recoverable: bool,
    /// Whether modules that record the calls passing through them may be used.
    pub mode: Mode,
}

/// Whether a node may load PKCS#11 modules that record its calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Refuses modules that record the calls passing through them.
    Production,
    /// Allows such modules. They see the PIN.
    Development,
}

/// An HSM's role in its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The node's only HSM. Its KEKs are generated in it, and leave it only as encrypted backups.
    Only,
    /// The first of two HSMs. It generates all keys, and its KEKs can be copied to the standby.
    Primary,
    /// The second of two HSMs. It wraps and unwraps data keys and serves token domains while the primary is
    /// unavailable.
    Standby,
}

impl Config {
    /// Refuses settings that cannot work.
    pub(crate) fn check(&self) -> Result<(), HsmError> {
        Self::check_limits(self.workers, self.deadline)
    }

    /// As [`Config::check`], for a caller that has no [`Config`] yet.
    pub(crate) fn check_limits(workers: u32, timeout: Duration) -> Result<(), HsmError> {
        if (1..=WORKERS_MAX).contains(&workers) && !timeout.is_zero() {
            Ok(())
        } else {
            Err(config_error(format!("the HSM needs 1 to {WORKERS_MAX} workers and a deadline above zero")))
        }
    }
}
