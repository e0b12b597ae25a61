//! A node's backup status: the files in its backup directory, the missing backups, and its peers' reports.

use crate::config::Config;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tally_backup_dir::{BackupDir, FileStamp};
use tally_backup_format::drill::Receipt;
use tally_backup_format::{Backup, BackupKind, Label, RecoveryKey, share};
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, KeyName, NodeName, UnixMillis};

/// The destination and encryption key for backups, from the `[recovery]` section of the configuration.
pub struct BackupTarget {
    pub backup_dir: BackupDir,
    /// The recovery key, to which backups are encrypted.
    pub key: RecoveryKey,
}

/// A backup that has been read from the backup directory.
#[derive(Debug, Clone)]
pub struct StoredBackup {
    pub file: String,
    /// SHA-256 of the file.
    pub digest: Digest,
    pub created_at: UnixMillis,
    /// Identifies the item that is backed up.
    pub label: Label,
    /// The ID of the recovery key that decrypts it.
    pub recovery_key: Digest,
    /// How near the file is to its maximum size.
    pub percent_full: usize,
    /// The key record, if the backup belongs to a threshold key.
    pub record: Option<Arc<KeyRecord>>,
}

impl StoredBackup {
    pub fn from_backup(file: String, backup: &Backup) -> Self {
        let label = backup.label.clone();
        let record = share::record(backup).ok().map(Arc::new);
        Self {
            file,
            digest: backup.digest(),
            created_at: backup.created_at,
            label,
            recovery_key: backup.recovery_key,
            percent_full: backup.percent_full(),
            record,
        }
    }
}

/// Something that this node must back up.
#[derive(Debug, Clone)]
pub struct BackupItem {
    pub name: String,
    /// Its epoch or version.
    pub version: u64,
    /// Whether it is backed up.
    pub state: BackupItemState,
}

/// The backup state of an item. The variants are ordered worst first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupItemState {
    /// The cluster records the key for this node, but this machine does not have it.
    Absent { reason: &'static str },
    /// The item needs a backup and has none.
    Missing { reason: String },
    /// The item has no backup yet, but nothing has failed and the node is about to write it.
    Due { reason: &'static str },
    /// The HSM does not allow the key to be exported.
    NotExportable { reason: String },
    /// The key is absent, and the operator has accepted that.
    Lost,
    /// The backup file has been written and read back.
    BackedUp { created_at: UnixMillis },
}

impl BackupItemState {
    /// Whether `tally recovery status` fails because of it.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Absent { .. } | Self::Missing { .. } | Self::Due { .. })
    }
}

/// A backup file that the node no longer needs, but that can still be decrypted.
#[derive(Debug, Clone)]
pub struct ObsoleteBackup {
    pub file: String,
    pub reason: String,
    /// Why it must stay for now; `None` if it may be destroyed.
    pub retain_reason: Option<String>,
}

/// Whether a node has backed up its share of a key, and the key's quorum certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupCoverage {
    /// The share is not backed up.
    Nothing,
    /// Only the share, which is enough to recover the key offline.
    Share,
    /// The share and the key record's quorum certificate, which are enough to restore the node.
    ShareAndCertificate,
}

#[derive(Default)]
pub struct PeerBackups {
    pub recovery_key: Option<Digest>,
    /// The peer's coverage by key name and epoch. A key that was active on this node when the report was requested, but
    /// that the peer did not list, counts as not backed up.
    pub keys: HashMap<(String, u32), BackupCoverage>,
}

/// The mutable backup state.
#[derive(Default)]
pub struct BackupInventory {
    /// Each file in the backup directory, with its backup or the reason why it is not a valid backup of this node.
    pub files: BTreeMap<String, (FileStamp, Result<StoredBackup, String>)>,
    /// Whether the backup directory has been listed since startup.
    pub is_scanned: bool,
    /// The reason why the backup directory is unusable.
    pub fault: Option<String>,
    /// Why KEKs, token domains and HSM keys are not being backed up.
    pub hsm_backup_fault: Option<String>,
    /// Whether the directory shows that a later recovery key has replaced the configured one.
    pub is_key_replaced: bool,
    /// The receipt of the last drill (a test decryption of the backups), with its file's length and modification time.
    pub drill: (FileStamp, Option<Receipt>),
    /// The reason why the drill's receipt is unreadable. The drill then counts as failed.
    pub drill_fault: Option<String>,
    /// The error of the last failed attempt to back up each share.
    pub share_errors: HashMap<KeyName, String>,
    /// The status reported by the tasks that back up items other than shares.
    pub reported: BTreeMap<BackupKind, (Vec<BackupItem>, Vec<ObsoleteBackup>)>,
    pub peers: BTreeMap<NodeName, PeerBackups>,
    /// The file name of each kind of a key's backups, with the record for which it was last computed.
    file_names: BTreeMap<(BackupKind, KeyName), (KeyRecord, String)>,
}

pub struct Backups {
    target: Option<Arc<BackupTarget>>,
    inventory: Mutex<BackupInventory>,
    /// Held while a file is written or read, until the outcome is recorded. A hung backup directory therefore blocks
    /// only one thread.
    pub io_lock: Arc<tokio::sync::Mutex<()>>,
}

impl Backups {
    /// Reads the recovery key, if one is configured. An unavailable backup directory does not stop the node from
    /// signing.
    ///
    /// # Errors
    /// When the key cannot be read.
    pub fn new(config: &Config) -> anyhow::Result<Self> {
        let target = config.recovery.as_ref().map(|recovery| {
            anyhow::Ok(Arc::new(BackupTarget {
                backup_dir: BackupDir::at(&recovery.backup_dir),
                key: recovery.read_key(config.mode)?,
            }))
        });
        Ok(Self { target: target.transpose()?, inventory: Mutex::default(), io_lock: Arc::default() })
    }

    /// Returns the backup directory and recovery key, or `None` without `[recovery]`.
    pub fn target(&self) -> Option<&Arc<BackupTarget>> {
        self.target.as_ref()
    }

    /// The id of the recovery key.
    pub fn key_id(&self) -> Option<Digest> {
        self.target().map(|target| target.key.id())
    }

    /// Locks the mutable state. Call no other method while the guard is held.
    pub fn inventory(&self) -> MutexGuard<'_, BackupInventory> {
        self.inventory.lock()
    }

    /// The backup with this label, under the present recovery key.
    pub fn find(&self, label: &Label) -> Option<StoredBackup> {
        self.file(&label.file_name(self.key_id()?))
    }

    /// Whether `node`, which must be this one, has this backup of a threshold key under the present recovery key.
    ///
    /// Every new key makes all nodes ask this about all keys. A file's name takes three hashes, so it is remembered.
    pub fn has_key_backup(&self, kind: BackupKind, record: &KeyRecord, node: &NodeName) -> bool {
        let Some(target) = self.target() else { return false };
        let compute = || (record.clone(), share::label(kind, record, node).file_name(target.key.id()));

        let BackupInventory { files, file_names, .. } = &mut *self.inventory();
        let remembered = file_names.entry((kind, record.name.clone())).or_insert_with(compute);
        if remembered.0 != *record {
            *remembered = compute();
        }
        files.get(&remembered.1).is_some_and(|(_, stored)| stored.is_ok())
    }

    pub fn file(&self, file: &str) -> Option<StoredBackup> {
        self.inventory().files.get(file)?.1.clone().ok()
    }

    /// Returns this node's backups in the backup directory, under any recovery key.
    pub fn files(&self) -> Vec<StoredBackup> {
        self.inventory().files.values().filter_map(|(_, stored)| stored.clone().ok()).collect()
    }

    /// Records all items of one kind that need a backup, and that kind's obsolete files.
    pub fn report(&self, kind: BackupKind, items: Vec<BackupItem>, obsolete: Vec<ObsoleteBackup>) {
        self.inventory().reported.insert(kind, (items, obsolete));
    }
}
