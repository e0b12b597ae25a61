//! The store port for HSM key backups. It tracks changes since the last backup, and restores from one.
//!
//! Each row of a token domain belongs to one backup page. A changed row moves to the last page, leaving a stale copy in
//! its former page's file. The copy on the higher page therefore takes precedence.
//!
//! A "manifest" is a machine's signed list of its backup files, and its "generation" is its sequence number. An "image"
//! is the backed-up copy of database rows.

pub use tally_domain::backup_image::*;

use super::tokens::VaultWrite;
use super::{StoreError, Write};
use crate::hsm::KekId;
use tally_domain::digest::Digest;
use tally_domain::ids::KeyName;
use tally_domain::time::UnixMillis;

/// Rows per backup page, about 200 kB. Every change to the last page rewrites the whole page.
pub const PAGE_ROWS: u32 = 1024;

/// The margin that a restore adds to a current data key's encryption count, for encryptions after the lost machine's
/// last backup. It is under 1% of the key's usage limit, and covers half an hour at 10,000 cards per second.
pub const RESTORE_SEAL_COUNT_MARGIN: u64 = 1 << 24;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupWrite {
    /// Stores the backup copy of a new key until the key is destroyed.
    PutCopy(KeyCopy),
    /// Starts tracking a key, and does one page of maintenance. It either adds rows that predate the tracking, or
    /// empties the lowest page whose file has stale rows.
    Maintain(KeyName),
    /// Records files that were written to the backup directory.
    Saved {
        name: KeyName,
        /// Files of pages, by number.
        pages: Vec<(u32, SavedFile)>,
        /// The key's own file.
        key: Option<SavedFile>,
    },
    /// Marks the key's backup file, and the files of the listed pages, as needing to be written again.
    Lost {
        name: KeyName,
        /// Numbers of pages.
        pages: Vec<u32>,
    },
    /// Files of keys and a manifest with this number are about to be written.
    Generation(u64),
    /// Records that a manifest covering the backup copies of these keys was read back.
    Verified(Vec<[u8; 16]>),
    /// Begins to restore a key whose record the store has: writes its versions, and removes the cards of an older state.
    Restore {
        name: KeyName,
        /// Digest of the file that it comes from.
        file: Digest,
        /// The time of the newest manifest of a former machine that the restore has read.
        newest_manifest_at: UnixMillis,
        /// The contents of that file.
        image: Box<KeyImage>,
        /// Versions of a KEK under this machine's transfer key.
        wrapped_for_standby: Vec<(KekId, Vec<u8>)>,
    },
    /// Restores the rows of a page that the domain lacks. Higher pages must come first.
    RestorePage(KeyName, PageImage),
    Restored(KeyName),
}

impl From<BackupWrite> for Write {
    fn from(write: BackupWrite) -> Self {
        Self::Vault(VaultWrite::Backup(write))
    }
}

/// A file in the backup directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SavedFile {
    pub digest: Digest,
    /// The count of changes that it includes.
    pub changes: u64,
}

/// A key whose secrets are, or were, in this machine's HSM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrackedKey {
    pub name: KeyName,
    /// Digest of its last file.
    pub file: Option<Digest>,
    /// Whether the key has changed since that file was written.
    pub changed: bool,
    /// Whether [`BackupWrite::Maintain`] has work to do.
    pub needs_maintenance: bool,
}

/// A consistent snapshot of a key's changes that are not backed up yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnsavedChanges {
    /// Changed pages: number, count of changes, rows.
    pub pages: Vec<(u32, u64, PageImage)>,
    /// The key and its count of changes, if no other page has changed. It lists the unchanged pages.
    pub key: Option<(u64, KeyImage)>,
}

/// A key that came from a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreRow {
    pub name: KeyName,
    /// Digest of the file that it came from.
    pub file: Digest,
    /// The time of the newest manifest of a former machine that the restore has read.
    pub newest_manifest_at: UnixMillis,
    pub done: bool,
}

pub trait HsmBackupStore: Send + Sync {
    /// The keys that are tracked, and the KEKs and domains that are not yet, by name.
    ///
    /// # Errors
    /// [`StoreError`], here and in all reads below.
    fn tracked_keys(&self) -> Result<Vec<TrackedKey>, StoreError>;

    /// Returns a tracked key's changes that are not backed up yet, up to `pages_max` pages.
    fn unsaved_changes(&self, name: &KeyName, pages_max: u32) -> Result<UnsavedChanges, StoreError>;

    /// Returns a tracked key's current image, whether or not its pages are backed up.
    fn key_image(&self, name: &KeyName) -> Result<KeyImage, StoreError>;

    /// Returns the backup copy of a key in the HSM, and whether it is [`BackupWrite::Verified`].
    fn key_copy(&self, object: &[u8; 16]) -> Result<Option<(KeyCopy, bool)>, StoreError>;

    /// The number of the last manifest; 0 before the first.
    fn backup_generation(&self) -> Result<u64, StoreError>;

    /// The keys that came from backups.
    fn restores(&self) -> Result<Vec<RestoreRow>, StoreError>;
}
