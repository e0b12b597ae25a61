//! Fault injection for debug builds. Tests can kill (SIGKILL) or pause the process just before or after a write batch
//! becomes durable. They can also simulate a full disk, silence a session, or corrupt a message. Release builds have
//! none of this.

use tally_backup_format::BackupKind;
use tally_domain::KekState;
use tally_ports::store::hsm_backup::BackupWrite;
use tally_ports::store::tokens::{CursorWrite, KeyWrite, VaultWrite};
use tally_ports::store::{
    ApprovalWrite, ArchiveWrite, BundleWrite, EpochWrite, FreezeWrite, KekWrite, RetirementWrite, StateSyncWrite,
    StoreError, Write, WriteBatch,
};

/// Before or after the write batch is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// No part of the batch is on disk.
    Before,
    /// The batch is on disk, but has not been acknowledged.
    After,
}

/// The name by which tests refer to a kind of write batch.
#[derive(Debug, Clone, Copy)]
pub struct Failpoint(
    #[cfg_attr(not(debug_assertions), expect(dead_code, reason = "only debug builds have failpoints"))] &'static str,
);

impl Failpoint {
    /// The write of a backup file, which goes to the backup directory and is not a write batch.
    pub const BACKUP: Self = Self("backup");

    /// A backup write, named by the file's role in a manifest: `backup-page`, `backup-key` or `backup-manifest`.
    pub fn for_backup(kind: BackupKind) -> Self {
        Self(match kind {
            BackupKind::Cards => "backup-page",
            BackupKind::Kek | BackupKind::Domain | BackupKind::HsmSigningKey => "backup-key",
            BackupKind::Manifest => "backup-manifest",
            BackupKind::Share | BackupKind::Certificate | BackupKind::Retirement | BackupKind::Grant => "",
        })
    }

    /// The failpoint of a write batch, named after the first of its writes that has a name below. Otherwise it is
    /// `concur` if the batch reserves limit budget, and empty if not. Tests select failpoints by these names.
    pub fn for_batch(batch: &WriteBatch) -> Self {
        let name = batch.writes.iter().find_map(|w| match w {
            Write::Kek(write) => kek(write),
            Write::Vault(write) => vault(write),
            Write::Vote { .. } => Some("vote"),
            Write::Release { .. } => Some("release"),
            Write::Complete { .. } => Some("complete"),
            Write::Finalize { .. } => Some("finalize"),
            Write::Abandon { .. } => Some("promise"),
            Write::Ban { .. } => Some("ban"),
            Write::Incarnation(_) => Some("start"),
            Write::PutPendingKey { .. } => Some("share"),
            Write::KeepPendingKey { .. } => Some("share-kept"),
            Write::PutKey { sealed_share, .. } if !sealed_share.is_empty() => Some("restore"),
            Write::Epoch(_, write) => Some(epoch(write)),
            Write::PutHsmKey { .. } => Some("name"),
            Write::ActivateHsmKey { .. } => Some("activate"),
            Write::Retirement(_, RetirementWrite::Certified { .. }) => Some("key-end"),
            Write::Retirement(_, RetirementWrite::EraseShare) => Some("erase"),
            Write::Retirement(_, RetirementWrite::Erased) => Some("erased"),
            Write::Freeze(FreezeWrite::Put { .. }) => Some("freeze"),
            Write::Freeze(FreezeWrite::Lift { .. }) => Some("lift"),
            Write::Approval(ApprovalWrite::MarkPending(_)) => Some("await"),
            Write::Approval(ApprovalWrite::Put(_)) => Some("said"),
            Write::StateSync(StateSyncWrite::Progress(_)) => Some("told"),
            Write::StateSync(StateSyncWrite::AdoptHsmKey { .. }) => Some("adopt"),
            Write::StateSync(StateSyncWrite::Finish) => Some("learnt"),
            Write::Bundle(write) => bundle(write),
            Write::Archive(ArchiveWrite::PutKey(_)) => Some("archive-key"),
            Write::Archive(ArchiveWrite::Mark(_)) => Some("archive-mark"),
            Write::Archive(ArchiveWrite::Shrink { .. }) => Some("archive-shrink"),
            Write::Archive(ArchiveWrite::Drop { .. }) => Some("archive-drop"),
            Write::Archive(ArchiveWrite::Expire { .. }) => Some("archive-expire"),
            _ => None,
        });
        // A signer's batch has a vote and reservations. A node outside the signer set writes only reservations.
        let has_reservation = || batch.writes.iter().any(|w| matches!(w, Write::ReserveBudget { .. }));
        Self(name.unwrap_or(if has_reservation() { "concur" } else { "" }))
    }

    /// Kills this process if this failpoint and moment, such as `release.before`, is named by `TALLY_FAILPOINT` or
    /// listed in the file at `TALLY_FAILPOINT_FILE`.
    #[cfg(debug_assertions)]
    pub fn crash_if_set(self, moment: Moment) {
        let name = self.name_at(moment);
        if std::env::var("TALLY_FAILPOINT").is_ok_and(|wanted| wanted == name)
            || listed_names("TALLY_FAILPOINT_FILE").contains(&name)
        {
            let me = rustix::process::getpid();
            // Nothing runs after this, even if the signal should fail.
            let _ = rustix::process::kill_process(me, rustix::process::Signal::KILL);
            std::thread::sleep(std::time::Duration::MAX);
        }
    }

    /// Does nothing in release builds.
    #[cfg(not(debug_assertions))]
    pub fn crash_if_set(self, _: Moment) {}

    /// Pauses the write while the file at `TALLY_HOLD` lists this failpoint and moment. The node signals the pause by
    /// creating `<failpoint>.<moment>.reached` in the same directory.
    #[cfg(debug_assertions)]
    pub async fn pause(self, moment: Moment) {
        /// Short enough not to slow down a test that pauses many writes.
        const POLL: std::time::Duration = std::time::Duration::from_millis(5);
        let Some(file) = std::env::var_os("TALLY_HOLD").map(std::path::PathBuf::from) else { return };
        let name = self.name_at(moment);
        while listed_names("TALLY_HOLD").contains(&name) {
            if let Err(error) = std::fs::write(file.with_file_name(format!("{name}.reached")), "") {
                tracing::warn!(%error, "cannot report a paused failpoint");
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Never pauses in release builds.
    #[cfg(not(debug_assertions))]
    pub async fn pause(self, _: Moment) {}

    #[cfg(debug_assertions)]
    fn name_at(self, moment: Moment) -> String {
        match moment {
            Moment::Before => format!("{}.before", self.0),
            Moment::After => format!("{}.after", self.0),
        }
    }

    /// Reports a full disk while the file at `TALLY_DISK_FULL` lists this failpoint, or `*` for all write batches.
    ///
    /// # Errors
    /// The store's error for a full disk.
    #[cfg(debug_assertions)]
    pub fn check_disk_space(self) -> Result<(), StoreError> {
        if listed_names("TALLY_DISK_FULL").iter().any(|name| name == "*" || (!self.0.is_empty() && name == self.0)) {
            return Err(StoreError::Unavailable { detail: format!("full: simulated at failpoint {}", self.0) });
        }
        Ok(())
    }

    /// Never fails in release builds.
    #[cfg(not(debug_assertions))]
    pub fn check_disk_space(self) -> Result<(), StoreError> {
        Ok(())
    }
}

/// Whether the node must send nothing in this session stage. True while the file at `TALLY_SILENT` lists the stage.
#[cfg(debug_assertions)]
pub fn is_silenced(stage: &str) -> bool {
    listed_names("TALLY_SILENT").iter().any(|name| name == stage)
}

/// Always `false` in release builds.
#[cfg(not(debug_assertions))]
pub fn is_silenced(_: &str) -> bool {
    false
}

/// Flips the last bit of an outgoing message while the file at `TALLY_CHEAT` lists this session stage. The message
/// still parses, but is invalid.
#[cfg(debug_assertions)]
pub fn corrupt_if_set(stage: &str, message: &mut [u8]) {
    if listed_names("TALLY_CHEAT").iter().any(|name| name == stage) {
        message.last_mut().into_iter().for_each(|byte| *byte ^= 1);
    }
}

/// Does nothing in release builds.
#[cfg(not(debug_assertions))]
pub fn corrupt_if_set(_: &str, _: &mut [u8]) {}

/// The words of the file that an environment variable names; none if the variable or the file is missing.
#[cfg(debug_assertions)]
fn listed_names(variable: &str) -> Vec<String> {
    let text = std::env::var_os(variable).and_then(|file| std::fs::read_to_string(file).ok()).unwrap_or_default();
    text.split_whitespace().map(str::to_owned).collect()
}

fn vault(write: &VaultWrite) -> Option<&'static str> {
    match write {
        VaultWrite::PutTokens { .. } => Some("keep"),
        VaultWrite::Shred { .. } | VaultWrite::DeleteDomain { .. } => Some("shred"),
        VaultWrite::Key(KeyWrite::Reseal { .. } | KeyWrite::PutFingerprints { .. }) => Some("page"),
        VaultWrite::Key(KeyWrite::AddDataKey { .. } | KeyWrite::AddIndexKey { .. } | KeyWrite::AddKek { .. }) => {
            Some("turn")
        }
        VaultWrite::Cursor(CursorWrite::SetRotation { .. }) => Some("turned"),
        VaultWrite::Key(KeyWrite::RetireDataKey { .. } | KeyWrite::RetireKek { .. }) => Some("retire"),
        VaultWrite::KeyDestroyed(_) => Some("gone"),
        VaultWrite::Backup(BackupWrite::Generation(_)) => Some("manifest"),
        VaultWrite::Backup(BackupWrite::Restore { .. }) => Some("restore-key"),
        VaultWrite::Backup(BackupWrite::RestorePage(..)) => Some("restore-page"),
        _ => None,
    }
}

fn bundle(write: &BundleWrite) -> Option<&'static str> {
    match write {
        BundleWrite::Propose { .. } => Some("bundle-seen"),
        BundleWrite::Round { row, .. } if row.proof.is_none() => Some("bundle-ready"),
        BundleWrite::Vote { .. } | BundleWrite::Round { .. } => Some("bundle-vote"),
        BundleWrite::Veto { .. } => Some("bundle-veto"),
        BundleWrite::Activate { .. } => Some("bundle-active"),
        BundleWrite::Begin { .. } | BundleWrite::Discard { .. } | BundleWrite::StillActive { .. } => None,
    }
}

fn epoch(write: &EpochWrite) -> &'static str {
    match write {
        EpochWrite::Prepare { .. } => "epoch-prepare",
        EpochWrite::Vote { .. } => "epoch-vote",
        EpochWrite::Switch { .. } => "epoch-switch",
        EpochWrite::Discard => "epoch-discard",
        EpochWrite::Erased => "epoch-erased",
        EpochWrite::IdsCopied { .. } => "epoch-ids",
    }
}

fn kek(write: &KekWrite) -> Option<&'static str> {
    match write {
        KekWrite::Put { .. } => Some("rotate"),
        KekWrite::Use { .. } => Some("wrap"),
        KekWrite::Change { to: KekState::Destroying, .. } => Some("destroying"),
        KekWrite::Change { to: KekState::Destroyed, .. } => Some("destroyed"),
        KekWrite::Change { .. } => None,
    }
}
