//! The adapter's configuration: the HSM, its PIN and the number of workers.
//!
//! A profile is a TOML file that describes the capabilities and quirks of an HSM model.

use crate::fault::config_error;
use crate::health::Operation;
use crate::profile::Profile;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_ports::hsm::HsmError;

/// Maximum number of workers. HSMs allow few sessions, and each worker is a thread.
pub const WORKERS_MAX: u32 = 64;

/// The usual label of the identity key at the level `shares`.
pub const IDENTITY_KEY_DEFAULT: &str = "tally-identity";

/// The usual label of the RSA key at the level `shares`.
pub const SEALING_KEY_DEFAULT: &str = "tally-sealing-1";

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
    /// What the node asks of the HSM.
    pub level: Level,
    /// Whether the operator accepts keys whose attributes can be changed, as AWS CloudHSM may require.
    pub modifiable_keys: bool,
}

/// What a node asks of its HSM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Every operation. The node creates its own keys.
    #[default]
    Full,
    /// Only the identity's signatures and sealing, with two key pairs that the operator created.
    Shares {
        /// The label of the P-256 key.
        identity_key: String,
        /// The label of the RSA key.
        sealing_key: String,
    },
}

impl Level {
    pub fn is_shares(&self) -> bool {
        matches!(self, Self::Shares { .. })
    }

    /// Refuses an operation that this level offers for no key.
    pub(crate) fn admit(&self, operation: Operation) -> Result<(), HsmError> {
        use Operation as O;
        match operation {
            O::Sign | O::CreateKey | O::Seal | O::Unseal | O::DestroyKey | O::HealthCheck => Ok(()),
            _ if self.is_shares() => Err(not_offered(operation.name())),
            _ => Ok(()),
        }
    }
}

/// The refusal of something that needs the full level.
pub fn not_offered(what: &str) -> HsmError {
    HsmError::Unsupported { detail: format!("{what}: this node's HSM only protects shares; choose another home node") }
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
        if self.level.is_shares() && self.role != Role::Only {
            return Err(config_error("a standby needs the full level: remove `[hsm.standby]`".into()));
        }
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
