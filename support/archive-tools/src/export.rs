//! Appends to one node's directory in an export folder, the input of `tally audit verify`.
//!
//! The directory is evidence, so it only grows. New entries are collected in a staging file beside it, and are added
//! only if the old and new entries together match the new checkpoint. An interrupted download therefore leaves the
//! directory verifiable, and the next run continues from the staging file.

mod error;
mod files;
mod record;

pub use error::{Conflict, ExportError};
pub use record::{ExportRecord, begin_all};

use error::At as _;
use files::Position;
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use tally_archive::Attachment;
use tally_archive::internals::Claim;
use tally_audit::Frontier;
use tally_audit::event::ENTRY_MAX_BYTES;
use tally_audit::export::{CHECKPOINT_FILE, ENTRIES_FILE, EntryTooLarge};
use tally_audit::merkle::leaf_hash;
use tally_audit::note::NOTE_MAX_BYTES;

/// Exists while the entries file may continue beyond the checkpoint.
pub const UNFINISHED_FILE: &str = "export.unfinished";

/// Caches the end of the entries file, so that appending need not hash the whole log again.
const STATE_FILE: &str = "export.state";

/// The checkpoints that were replaced. An export verifies no signature, so a later one may be worth less.
const EARLIER_FILE: &str = "earlier-checkpoints.txt";

/// The first checkpoint that contradicted the directory.
const CONFLICT_FILE: &str = "conflicting-checkpoint.txt";

/// One node's exported log, locked against other exports.
pub struct LogExport {
    dir: PathBuf,
    /// The directory's checkpoint, and the end of the entries that it covers.
    checkpoint: Option<Claim>,
    committed: Position,
    staging_path: PathBuf,
    staging: BufWriter<File>,
    /// The committed entries, followed by those that were resumed or pushed.
    log: Frontier,
}

/// Creates the export folder if necessary, and undoes any append that a crash has interrupted. This includes the logs
/// of nodes that no longer exist.
///
/// # Errors
/// [`ExportError`].
pub fn prepare(out: &Path) -> Result<(), ExportError> {
    files::create_dir(out).at(out)?;
    for entry in std::fs::read_dir(out).at(out)? {
        let entry = entry.at(out)?;
        if entry.path().join(UNFINISHED_FILE).exists() {
            // One damaged or busy log must not stop the others. Exporting or verifying that log reports the error.
            drop(LogExport::open(out, &entry.file_name().to_string_lossy()));
        }
    }
    Ok(())
}

impl LogExport {
    /// Opens the log in the directory `name` of `out`. The directory need not exist.
    ///
    /// # Errors
    /// [`ExportError`].
    pub fn open(out: &Path, name: &str) -> Result<Self, ExportError> {
        check_name(name)?;
        let dir = out.join(name);
        let staging_path = out.join(format!(".{name}.partial"));
        let staging = files::open_locked(&staging_path).at(&staging_path)?;
        let staging = staging.ok_or_else(|| ExportError::Busy { dir: dir.clone() })?;
        let staging = BufWriter::with_capacity(files::BUFFER_BYTES, staging);
        let committed = Position::default();
        let log = Frontier::new();
        let mut export = Self { dir, checkpoint: None, committed, staging_path, staging, log };
        record::begin_if_exported(&export.dir)?;
        export.load()?;
        Ok(export)
    }

    fn load(&mut self) -> Result<(), ExportError> {
        let [entries, checkpoint, state, unfinished] =
            [ENTRIES_FILE, CHECKPOINT_FILE, STATE_FILE, UNFINISHED_FILE].map(|file| self.dir.join(file));
        let damaged = || ExportError::Damaged { dir: self.dir.clone() };
        // Lock first: a first export holds only this lock once it has moved its staging file here.
        let locked = if entries.exists() { Some(self.lock_entries()?) } else { None };
        let length = locked.as_ref().map(File::metadata).transpose().at(&entries)?.map_or(0, |file| file.len());
        if let Some(note) = files::if_exists(files::read(&checkpoint, NOTE_MAX_BYTES)).at(&checkpoint)? {
            let claim = str::from_utf8(&note).ok().and_then(Claim::parse).ok_or_else(damaged)?;
            self.committed = match Position::read(&state) {
                Some(cached) if cached.bytes == length && claim.matches(&cached.log) => cached,
                _ => files::scan(&entries, Frontier::new(), claim.size).at(&entries)?,
            };
            if !claim.matches(&self.committed.log) {
                return Err(damaged());
            }
            self.checkpoint = Some(claim);
        }
        self.log = self.committed.log.clone();
        if !unfinished.exists() {
            return if length == self.committed.bytes { Ok(()) } else { Err(damaged()) };
        }
        if let Some(file) = &locked {
            file.set_len(self.committed.bytes).and_then(|()| file.sync_all()).at(&entries)?;
        }
        files::remove(&unfinished).at(&unfinished)
    }

    /// A running audit holds a shared lock on the entries file.
    fn lock_entries(&self) -> Result<File, ExportError> {
        let path = self.dir.join(ENTRIES_FILE);
        files::open_locked(&path).at(&path)?.ok_or_else(|| ExportError::Busy { dir: self.dir.clone() })
    }

    /// The number of entries in the directory.
    pub fn committed(&self) -> u64 {
        self.committed.log.size()
    }

    /// The index of the entry that [`Self::push`] expects.
    pub fn next_entry(&self) -> u64 {
        self.log.size()
    }

    pub(crate) fn log(&self) -> &Frontier {
        &self.log
    }

    /// Checks, before anything is downloaded, that a checkpoint can extend the directory's log. Returns its size.
    ///
    /// # Errors
    /// [`ExportError::Conflict`] or [`ExportError::BadCheckpoint`].
    pub fn check_extends(&self, note: &str) -> Result<u64, ExportError> {
        let size = self.parse_from_same_machine(note)?.size;
        if size < self.committed() { Err(self.conflict(note, Conflict::Shorter { size })) } else { Ok(size) }
    }

    /// Checks that the directory's log starts with the log of a checkpoint.
    pub(crate) fn check_contains(&self, note: &str) -> Result<(), ExportError> {
        let claim = self.parse_from_same_machine(note)?;
        let entries = self.dir.join(ENTRIES_FILE);
        let prefix = files::scan(&entries, Frontier::new(), claim.size).at(&entries)?;
        if claim.matches(&prefix.log) { Ok(()) } else { Err(self.conflict(note, Conflict::Different)) }
    }

    fn parse_from_same_machine(&self, note: &str) -> Result<Claim, ExportError> {
        let new = Claim::parse(note).ok_or(ExportError::BadCheckpoint)?;
        let dir = self.dir.clone();
        match &self.checkpoint {
            Some(old) if old.origin != new.origin => Err(ExportError::OtherLog { dir }),
            Some(old) if old.key_id != new.key_id => Err(ExportError::OtherMachine { dir }),
            _ => Ok(new),
        }
    }

    pub(crate) fn conflict(&self, note: &str, conflict: Conflict) -> ExportError {
        let path = self.dir.join(CONFLICT_FILE);
        if !path.exists() {
            // Reporting the conflict matters more than a failure to save the checkpoint.
            let _ = files::replace(&path, note.as_bytes());
        }
        ExportError::Conflict { dir: self.dir.clone(), exported: self.committed(), conflict }
    }

    /// Takes over the staged entries below the index `end`, and discards the rest. Call this before [`Self::push`].
    ///
    /// # Errors
    /// [`ExportError::Io`].
    pub fn resume(&mut self, end: u64) -> Result<(), ExportError> {
        let path = &self.staging_path;
        self.staging.flush().at(path)?;
        let staged = files::scan_file(self.staging.get_ref(), self.committed.log.clone(), end).at(path)?;
        self.log = staged.log;
        self.staging.get_ref().set_len(staged.bytes).at(path)
    }

    /// Stages the next entry.
    ///
    /// # Errors
    /// [`ExportError`].
    pub fn push(&mut self, entry: &[u8]) -> Result<(), ExportError> {
        let length = u32::try_from(entry.len()).ok().filter(|_| entry.len() <= ENTRY_MAX_BYTES);
        let length = length.ok_or(EntryTooLarge { length: entry.len() })?.to_be_bytes();
        self.staging.write_all(&length).and_then(|()| self.staging.write_all(entry)).at(&self.staging_path)?;
        self.log.append(leaf_hash(entry));
        Ok(())
    }

    /// Whether a checkpoint covers exactly the committed and staged entries.
    pub fn matches(&self, note: &str) -> bool {
        Claim::parse(note).is_some_and(|claim| claim.matches(&self.log))
    }

    /// Adds the staged entries and their checkpoint to the directory, if they match. A first export is stored even if
    /// they do not: it endangers no evidence, and the audit needs it to report the node.
    ///
    /// # Errors
    /// [`ExportError`].
    pub fn commit(mut self, note: &str) -> Result<Exported, ExportError> {
        self.check_extends(note)?;
        if self.checkpoint.is_some() && !self.matches(note) {
            self.resume(0)?;
            return Err(self.conflict(note, Conflict::Different));
        }
        if self.checkpoint.is_none() || self.log.size() > self.committed() {
            files::create_dir(&self.dir).at(&self.dir)?;
            let entries = self.lock_entries()?;
            record::begin(&self.dir)?;
            self.append(entries, note).at(&self.dir)?;
        }
        Ok(Exported { dir: self.dir.clone(), entries: self.log.size(), added: self.log.size() - self.committed() })
    }

    /// Leaves the directory as it is.
    pub(crate) fn unchanged(self) -> Exported {
        Exported { dir: self.dir.clone(), entries: self.committed(), added: 0 }
    }

    /// Replacing the checkpoint is the commit point. After a crash, [`Self::load`] cuts the entries back to it.
    fn append(&mut self, mut entries: File, note: &str) -> io::Result<()> {
        let checkpoint = self.dir.join(CHECKPOINT_FILE);
        let unfinished = self.dir.join(UNFINISHED_FILE);
        self.staging.flush()?;
        let mut staged = self.staging.get_ref();
        let end = Position { bytes: self.committed.bytes + staged.metadata()?.len(), log: self.log.clone() };
        files::replace(&unfinished, b"")?;
        // The first export can be very large, so it is moved instead of copied where the file system allows that.
        let moved =
            self.checkpoint.is_none() && std::fs::rename(&self.staging_path, self.dir.join(ENTRIES_FILE)).is_ok();
        if moved {
            staged.sync_all()?;
            files::sync_parent(&checkpoint)?;
        } else {
            staged.rewind()?;
            io::copy(&mut staged, &mut entries)?;
            entries.sync_all()?;
        }
        if self.checkpoint.is_some() {
            files::append(&self.dir.join(EARLIER_FILE), &files::read(&checkpoint, NOTE_MAX_BYTES)?)?;
        }
        files::replace(&checkpoint, note.as_bytes())?;
        end.write(&self.dir.join(STATE_FILE))?;
        if !moved {
            staged.set_len(0)?;
        }
        files::remove(&unfinished)
    }
}

#[derive(Debug)]
pub struct Exported {
    dir: PathBuf,
    /// The number of entries in the directory.
    pub entries: u64,
    /// How many of them are new.
    pub added: u64,
}

impl Exported {
    /// Adds a file, unless it exists or refers to entries that are not exported yet.
    ///
    /// # Errors
    /// [`ExportError`].
    pub fn attach(&self, attachment: &Attachment) -> Result<(), ExportError> {
        // The name comes from a node. In a subdirectory, the file cannot be mistaken for one of the export's own.
        let bad_name = || ExportError::BadName { name: attachment.name.chars().take(NAME_MAX_BYTES).collect() };
        let (dir, file) = attachment.name.split_once('/').filter(|(dir, _)| !dir.contains('.')).ok_or_else(bad_name)?;
        check_name(dir).and(check_name(file))?;
        let path = self.dir.join(&attachment.name);
        if attachment.log_size > self.entries || path.exists() {
            return Ok(());
        }
        files::create_dir(&self.dir.join(dir)).and_then(|()| files::replace(&path, &attachment.content)).at(&path)
    }
}

impl Drop for LogExport {
    fn drop(&mut self) {
        let is_empty = self.staging.flush().is_ok() && self.staging.get_ref().metadata().is_ok_and(|it| it.len() == 0);
        if is_empty && files::is_at(self.staging.get_ref(), &self.staging_path) {
            // An empty staging file that stays is harmless.
            let _ = std::fs::remove_file(&self.staging_path);
        }
    }
}

/// Leaves room for a prefix and a suffix within the 255 bytes that file systems allow.
const NAME_MAX_BYTES: usize = 200;

/// `.` and `..` are valid node names, but are unsafe as file names.
fn check_name(name: &str) -> Result<(), ExportError> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte));
    if is_plain && name.len() <= NAME_MAX_BYTES && name.bytes().any(|byte| byte != b'.') {
        Ok(())
    } else {
        Err(ExportError::BadName { name: name.chars().take(NAME_MAX_BYTES).collect() })
    }
}
