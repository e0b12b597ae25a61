//! The backup status that a node reports.
//!
//! A *drill* is a rehearsal that checks that the backups can be recovered.

use crate::client::Client;
use crate::error::ClientError;
use crate::response::BadField;
use crate::timeouts::READ;
use tally_domain::{Digest, NodeName, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::node_service_client::NodeServiceClient;

/// One node's backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupsInfo {
    /// The node.
    pub node: NodeName,
    /// The node's current time, for computing ages.
    pub time: UnixMillis,
    /// The id of its recovery key, if it has one.
    pub recovery_key: Option<Digest>,
    /// The peers that use the same recovery key.
    pub same_key_peers: Vec<String>,
    /// Problems with the backup directory or its files.
    pub faults: Vec<String>,
    /// The items that need a backup: missing ones first, then the oldest. A very long list is truncated.
    pub items: Vec<BackupItem>,
    /// How many items there are.
    pub item_count: u64,
    /// How many of them are missing.
    pub missing_count: u64,
    /// Obsolete backup files that can still be decrypted. A very long list is truncated.
    pub old: Vec<OldBackup>,
    /// The total number of obsolete files.
    pub old_count: u64,
    /// How the last drill has ended (`passed`, `failed` or `unfinished`), and when it began.
    pub drill: Option<(String, UnixMillis)>,
    /// The start time of the last drill that passed with the current recovery key.
    pub drill_passed: Option<UnixMillis>,
}

impl BackupsInfo {
    /// Whether no backup is missing or faulty, no peer shares the recovery key, and the last drill, if any, passed.
    pub fn is_healthy(&self) -> bool {
        let drill_passed = self.drill.as_ref().is_none_or(|(outcome, _)| outcome == "passed");
        self.missing_count == 0 && self.faults.is_empty() && self.same_key_peers.is_empty() && drill_passed
    }
}

/// Something that a node must back up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupItem {
    /// `share`, `kek`, `domain`, `cards` or `resident` (a signing key in the HSM).
    pub kind: String,
    /// The key's name.
    pub name: String,
    /// A share's epoch, or another key's version.
    pub version: u64,
    /// `backed-up`, `missing` or `cannot-leave` (the key cannot be exported from the HSM).
    pub state: String,
    /// Why it is not backed up.
    pub why: Option<String>,
    /// When its backup was made.
    pub made: Option<UnixMillis>,
}

/// An obsolete backup file that can still be decrypted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OldBackup {
    /// Its name in the backup directory.
    pub file: String,
    /// Its SHA-256.
    pub digest: Digest,
    /// When it was made.
    pub made: UnixMillis,
    /// Why it is obsolete.
    pub why: String,
    /// The reason why the file must not be deleted yet; `None` if it may be destroyed.
    pub keep: Option<String>,
}

impl Client {
    /// Returns the backup status of the first node that responds. Use [`Client::only`] to select a node.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn backups(&self) -> Result<BackupsInfo, ClientError> {
        let send = |c, r: v1::GetBackupsRequest| async move { NodeServiceClient::new(c).get_backups(r).await };
        self.call(READ, v1::GetBackupsRequest::default(), send, backups).await
    }

    /// As [`Client::backups`], but a node newer than 0.4.0 first writes a test file, and reports a failure as a fault.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn test_backups(&self) -> Result<BackupsInfo, ClientError> {
        let send = |c, r: v1::GetBackupsRequest| async move { NodeServiceClient::new(c).get_backups(r).await };
        self.call(READ, v1::GetBackupsRequest { test_write: true }, send, backups).await
    }
}

fn backups(b: v1::GetBackupsResponse) -> Result<BackupsInfo, BadField> {
    let time = |ms| (ms != 0).then_some(UnixMillis(ms));
    let text = |text: String| (!text.is_empty()).then_some(text);
    let item = |v1::BackupItem { kind, name, version, state, why, made_ms }| BackupItem {
        kind,
        name,
        version,
        state,
        why: text(why),
        made: time(made_ms),
    };
    let old = |v1::OldBackup { file, digest, made_ms, why, keep }| {
        let digest = Digest::from_slice(&digest).ok_or(BadField("old.digest"))?;
        Ok(OldBackup { file, digest, made: UnixMillis(made_ms), why, keep: text(keep) })
    };
    Ok(BackupsInfo {
        node: NodeName::parse(&b.node).map_err(|_| BadField("node"))?,
        time: UnixMillis(b.time_ms),
        recovery_key: Digest::from_slice(&b.recovery_key),
        same_key_peers: b.same_key_peers,
        faults: b.faults,
        items: b.items.into_iter().map(item).collect(),
        item_count: b.item_count,
        missing_count: b.missing_count,
        old: b.old.into_iter().map(old).collect::<Result<_, _>>()?,
        old_count: b.old_count,
        drill: text(b.drill).map(|outcome| (outcome, UnixMillis(b.drill_started_ms))),
        drill_passed: time(b.drill_passed_ms),
    })
}
