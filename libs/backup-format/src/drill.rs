//! The receipt that a recovery drill writes to the backup directory, to report its result to the node.
//!
//! A drill is an offline test that the backups can be decrypted and used. It includes signing with canary keys, which
//! exist only for such tests.

use crate::error::{RecoveryError, text};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The receipt's file name in the backup directory.
pub const RECEIPT_FILE: &str = "drill.json";

/// The maximum size of a receipt: one line for each file of a full backup directory.
pub const RECEIPT_MAX_BYTES: usize = 80 * crate::FILES_MAX;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The drill is still running or was interrupted. A drill writes this first.
    #[default]
    Unfinished,
    /// Every file decrypted, and the canary keys signed.
    Passed,
    /// The drill found a fault.
    Failed,
}

impl Outcome {
    /// The name used in responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unfinished => "unfinished",
            Self::Passed => "passed",
            Self::Failed => "failed",
        }
    }
}

/// The record of a backup directory's last drill. It is not signed, because anyone who can write it can also delete the
/// backups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub outcome: Outcome,
    /// When it began.
    pub started_ms: u64,
    /// The start time of the last successful drill, or 0 if there is none.
    pub passed_ms: u64,
    /// The ID of the recovery key used by the last successful drill.
    pub recovery_key: String,
    /// The digests of the files that were decrypted and checked by the last drill that confirmed the shares.
    pub proven: BTreeSet<String>,
    /// Whether the drill failed only because HSM keys have copies under a former recovery key.
    #[serde(default)]
    pub only_former_key: bool,
}

impl Receipt {
    /// Whether the drill confirmed the backups of the shares. A lost recovery key must not prevent their old epochs
    /// from being pruned.
    pub fn confirms_shares(&self) -> bool {
        self.outcome == Outcome::Passed || (self.outcome == Outcome::Failed && self.only_former_key)
    }

    /// Reads the file.
    ///
    /// # Errors
    /// [`RecoveryError::Damaged`].
    pub fn parse(file: &[u8]) -> Result<Self, RecoveryError> {
        serde_json::from_str(&text(file, RECEIPT_MAX_BYTES)?)
            .map_err(|_| RecoveryError::Damaged { field: RECEIPT_FILE })
    }
}
