//! Records the time and the outcome of a log's last export, for whoever verifies the folder later.
//!
//! An export counts as failed from its start until it finishes, so that a killed one leaves a trace too.

use super::error::At as _;
use super::{CONFLICT_FILE, ExportError, Exported, files};
use std::path::{Path, PathBuf};
use tally_audit::export::CHECKPOINT_FILE;
use tally_domain::UnixMillis;

/// Exists from the start of an export until its success.
const INCOMPLETE_FILE: &str = "export.incomplete";

/// The time of the last successful export, in Unix milliseconds.
const TIME_FILE: &str = "export.time";

/// The digits of the largest `u64`, and a newline.
const TIME_MAX_BYTES: usize = 21;

/// What exports have recorded in one log's directory. None of it is verified.
#[derive(Debug, PartialEq, Eq)]
pub struct ExportRecord {
    /// The directory has what the node had logged by this time. Releases up to 0.3.0 record none.
    pub time: Option<UnixMillis>,
    /// Whether the last export failed, or has not finished.
    pub is_incomplete: bool,
    /// The file with a checkpoint that contradicts the log.
    pub conflict: Option<PathBuf>,
}

impl ExportRecord {
    /// Reads the record in a log's directory.
    ///
    /// # Errors
    /// [`ExportError::Io`].
    pub fn read(dir: &Path) -> Result<Self, ExportError> {
        let [time, incomplete, conflict] = [TIME_FILE, INCOMPLETE_FILE, CONFLICT_FILE].map(|file| dir.join(file));
        let digits = files::if_exists(files::read(&time, TIME_MAX_BYTES)).at(&time)?.unwrap_or_default();
        Ok(Self {
            time: String::from_utf8_lossy(&digits).trim().parse().ok().map(UnixMillis),
            is_incomplete: incomplete.try_exists().at(&incomplete)?,
            conflict: conflict.try_exists().at(&conflict)?.then_some(conflict),
        })
    }
}

/// Records the start of an export for every log in the folder, except those of former machines (`NODE@LABEL`). If no
/// node answers, the export never learns which directories it has failed to extend.
pub fn begin_all(out: &Path) {
    // The export itself reports a directory that it cannot use.
    for entry in std::fs::read_dir(out).into_iter().flatten().flatten() {
        if !entry.file_name().to_string_lossy().contains('@') {
            let _ = begin_if_exported(&entry.path());
        }
    }
}

pub(super) fn begin_if_exported(dir: &Path) -> Result<(), ExportError> {
    if dir.join(CHECKPOINT_FILE).exists() { begin(dir) } else { Ok(()) }
}

pub(super) fn begin(dir: &Path) -> Result<(), ExportError> {
    let path = dir.join(INCOMPLETE_FILE);
    if path.exists() { Ok(()) } else { files::replace(&path, b"").at(&path) }
}

impl Exported {
    /// Records that the export has succeeded, and has what the node had logged by `time`. `None` keeps the earlier time.
    ///
    /// # Errors
    /// [`ExportError::Io`].
    pub fn finish(&self, time: Option<UnixMillis>) -> Result<(), ExportError> {
        if let Some(UnixMillis(ms)) = time {
            files::replace(&self.dir.join(TIME_FILE), format!("{ms}\n").as_bytes()).at(&self.dir)?;
        }
        files::if_exists(files::remove(&self.dir.join(INCOMPLETE_FILE))).map(drop).at(&self.dir)
    }
}
