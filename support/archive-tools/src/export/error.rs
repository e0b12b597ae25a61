//! Why a log was not exported.

use std::io;
use std::path::{Path, PathBuf};
use tally_archive::ArchiveError;
use tally_audit::export::EntryTooLarge;

/// Why a log was not exported. The entries that were exported earlier are never changed.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error("cannot read or write {}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error("another export or audit is using {}; try again when it has finished", dir.display())]
    Busy { dir: PathBuf },
    #[error("{name:?} is not a valid name for a directory or file of an export")]
    BadName { name: String },
    #[error("the node's checkpoint is malformed")]
    BadCheckpoint,
    #[error(transparent)]
    TooLarge(#[from] EntryTooLarge),
    #[error("the entries in {} do not match its checkpoint; keep it, and export to a new directory", dir.display())]
    Damaged { dir: PathBuf },
    #[error("{} holds the log of another cluster or node; export to a new directory", dir.display())]
    OtherLog { dir: PathBuf },
    #[error(
        "{path} holds a log that was signed with another identity key. If the node's machine was replaced, rename the \
         directory to an unused name such as {path}@old, and export again",
        path = dir.display()
    )]
    OtherMachine { dir: PathBuf },
    #[error(
        "the log does not extend the {exported} entries in {}: {conflict}. The node was restored from a backup, or \
         its log was rewritten. Keep that directory as evidence. If the operators have accepted a restore, move it out \
         of the export folder and export again; `tally audit verify` then checks the acceptance",
        dir.display()
    )]
    Conflict { dir: PathBuf, exported: u64, conflict: Conflict },
    #[error(transparent)]
    Archive(#[from] ArchiveError),
}

/// How a log contradicts an earlier export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    #[error("it has only {size}")]
    Shorter { size: u64 },
    #[error("its checkpoint covers different entries")]
    Different,
}

/// Adds the path to an I/O error.
pub(super) trait At<T> {
    fn at(self, path: &Path) -> Result<T, ExportError>;
}

impl<T> At<T> for io::Result<T> {
    fn at(self, path: &Path) -> Result<T, ExportError> {
        self.map_err(|error| ExportError::Io { path: path.to_owned(), error })
    }
}
