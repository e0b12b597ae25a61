//! The input and output of `hsmd doctor`, which examines an HSM before a node uses it.

pub mod scope;

use crate::config::Level;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The parameters of an examination: the HSM and the extent of the checks.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DoctorParams {
    /// The PKCS#11 library.
    pub module: PathBuf,
    /// The PKCS#11 token label.
    pub label: String,
    /// The PKCS#11 token's serial number. It may be omitted only if the label is unique.
    pub serial: Option<String>,
    pub pin_file: PathBuf,
    /// Whether checks may create persistent objects in the HSM, which they remove afterwards.
    pub write_token_objects: bool,
    /// Whether to list the checks without running them.
    pub dry_run: bool,
    /// Timeout for one check, in seconds.
    pub patience_s: u64,
    /// The level at which the node is to use the HSM.
    #[serde(default)]
    pub level: Level,
    /// The text of a profile that takes the place of the built-in one.
    pub profile: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The findings, at least one for each check.
    pub findings: Vec<Finding>,
    /// The capability file, if the HSM could be examined.
    pub capability: Option<String>,
    /// The PKCS#11 token's serial number, if the HSM could be examined.
    pub serial: Option<String>,
    /// Whether a node can use the HSM. `None` after a dry run.
    pub usable: Option<bool>,
    /// One verdict for each job of a node.
    #[serde(default)]
    pub jobs: Vec<JobVerdict>,
    /// Whether a node can use the HSM only with `modifiable_keys = true`.
    #[serde(default)]
    pub needs_modifiable_keys: bool,
}

/// Whether the HSM can do one job of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobVerdict {
    /// One of `shares`, `signing`, `keks`, `cards`, `backups`, `import` and `standby`.
    pub job: String,
    pub verdict: Verdict,
    /// The observed behaviour.
    pub what: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub check: String,
    pub verdict: Verdict,
    /// Whether a node needs what was checked.
    pub needed: bool,
    /// The observed behaviour.
    pub what: String,
    /// The recommended action, if any.
    pub todo: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The HSM behaves as expected.
    Ok,
    /// The HSM differs from others in a way that a node tolerates.
    Differs,
    /// The HSM rejects the operation.
    Refused,
    /// The HSM does not support the operation.
    NotOffered,
    /// The HSM performs the operation incorrectly.
    Wrong,
    Failed,
    /// The call crashed the process.
    Crashed,
    /// The call did not return in time.
    Hangs,
    /// The check was not run, for example in a dry run.
    Planned,
    /// The check could not be made, so the HSM may or may not support the operation.
    Untested,
}

impl Verdict {
    /// Whether the check did not pass.
    pub fn is_failure(self) -> bool {
        !matches!(self, Self::Ok | Self::Differs | Self::Planned | Self::Untested)
    }
}

impl Finding {
    /// Adds the recommended action.
    pub fn with_advice(self, advice: &str) -> Self {
        Self { todo: Some(advice.into()), ..self }
    }

    /// Marks a finding as tolerable for a node, whatever the verdict.
    pub fn optional(self) -> Self {
        Self { needed: false, ..self }
    }
}
