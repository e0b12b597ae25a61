//! The reasons that an audit ends without a result. A fault in a log is a finding, not one of these.

use std::path::PathBuf;
use tally_audit_verify::verify::StateError;

/// The audit could not be completed.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    /// A log was modified between two passes.
    #[error("{} changed during the audit; run the audit again", .0.display())]
    Changed(PathBuf),
    /// The state file does not fit this audit. It was not modified.
    #[error("cannot use {} as the state file: {why}", path.display())]
    Refused {
        path: PathBuf,
        /// The reason, and what to do.
        why: String,
    },
    /// The state cannot be read or written.
    #[error(
        "the audit's state cannot be read or written: {0}; check the free disk space, or pass a new file to --state"
    )]
    State(#[from] StateError),
    #[error("a thread of the audit has failed")]
    Thread,
}

impl From<rusqlite::Error> for AuditError {
    fn from(error: rusqlite::Error) -> Self {
        Self::State(storage_error(error))
    }
}

pub(crate) fn storage_error(error: impl std::fmt::Display) -> StateError {
    StateError::Storage(error.to_string())
}
