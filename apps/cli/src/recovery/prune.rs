//! `tally recovery prune`: the node lists its obsolete backups, and a user with write access to the backup directory
//! destroys them. As a result, no network call can destroy a backup.
//!
//! A backup is old if it has been superseded, for example by the share of a later epoch. `media` holds the backup
//! directories to prune.

mod hsm_backups;

use super::status;
use anyhow::{Context as _, ensure};
use hsm_backups::HsmBackups;
use serde_json::json;
use std::path::PathBuf;
use tally_backup_dir::BackupDir;
use tally_backup_format::{Backup, BackupKind, share};
use tally_cli_support::output::{CommandOutput, field};
use tally_client::{BackupsInfo, Client, KeyBacking};
use tally_domain::NodeName;

/// `tally recovery prune`
#[derive(Debug, clap::Args)]
pub struct Prune {
    /// The node's backup directory and every copy of it. Bring the copies up to date first.
    #[arg(value_name = "BACKUP_DIRS", required = true)]
    media: Vec<PathBuf>,
    /// The node that the backups belong to.
    #[arg(long)]
    node: NodeName,
    /// Destroy the backups. By default, they are only listed.
    #[arg(long)]
    yes: bool,
}

impl Prune {
    /// Runs the command. Every file is checked before the first is destroyed.
    pub async fn run(&self, client: &Client) -> anyhow::Result<CommandOutput> {
        let node = &self.node;
        let responses = status::fetch_all(client).await.into_iter().map(|(_, response)| response);
        let (reports, failures): (Vec<_>, Vec<_>) = responses.partition(Result::is_ok);
        let backups = reports.into_iter().flatten().find(|backups| backups.node == *node);
        let refusal = failures.into_iter().filter_map(Result::err).find(|error| !error.is_transient());
        if let Some(error) = refusal.filter(|_| backups.is_none()) {
            return Err(error.into());
        }
        let backups = backups.with_context(|| {
            format!(
                "node `{node}` does not answer at any endpoint in the profile, and only that node can determine \
                 which of its backup files may be destroyed"
            )
        })?;
        let mut to_destroy = Vec::new();
        let mut retained = Vec::new();
        let mut lines = Vec::new();
        for backup_dir in self.media.iter().map(|dir| BackupDir::at(dir)) {
            let dir_listing = backup_dir.list()?;
            let has_node_backup = dir_listing
                .keys()
                .filter_map(|file| backup_dir.read(file).ok())
                .any(|backup| backup.label.node == *node);
            ensure!(
                has_node_backup,
                "{} has no backup of {node}: pass that node's backup directory",
                backup_dir.dir().display()
            );
            let hsm_backups = HsmBackups::read(&backup_dir, &backups)?;
            let has_recovery_key_file = backups.recovery_key.is_some_and(|id| backup_dir.recovery_key(id).is_ok());
            for old in backups.old.iter().filter(|old| dir_listing.contains_key(&old.file)) {
                let path = backup_dir.dir().join(&old.file).display().to_string();
                if let Some(why) = &old.keep {
                    lines.push(field("kept", format!("{path}: {why}")));
                    retained.push(json!({ "file": path, "why": why }));
                    continue;
                }
                // The file name is derived from what is backed up and not from the file's bytes, so it also matches a
                // copy made before the file was rewritten.
                let backup = backup_dir.read(&old.file)?;
                let is_match = backup.label.node == *node && backup.file_name() == old.file;
                ensure!(
                    is_match,
                    "the contents of {path} do not match the backup that {node} listed; nothing was destroyed"
                );
                let replaced = match backup.label.kind {
                    BackupKind::Share => {
                        is_replaced(client, &backups, &backup_dir, dir_listing.keys(), &backup).await?
                    }
                    _ => hsm_backups.supersedes(client, &backup).await,
                };
                ensure!(
                    replaced && has_recovery_key_file,
                    "the directory of {path} lacks the backup that replaces it: bring this copy up to date; nothing \
                     was destroyed"
                );
                lines.push(field(if self.yes { "destroyed" } else { "would destroy" }, format!("{path}: {}", old.why)));
                to_destroy.push((backup_dir.clone(), &old.file, path));
            }
        }
        if self.yes {
            to_destroy.iter().try_for_each(|(backup_dir, file, _)| backup_dir.destroy(file))?;
        }
        lines.push(match (to_destroy.len(), self.yes) {
            (0, _) => format!("nothing to destroy there; {node} knows of {} old backups", backups.old_count),
            (_, false) => "nothing was destroyed; add --yes to destroy these backups permanently".into(),
            (_, true) => "Snapshots, flash memory and other copies may still hold them.".into(),
        });
        let unlisted_count = backups.old_count.saturating_sub(backups.old.len() as u64);
        lines.extend((unlisted_count > 0).then(|| format!("{node} has {unlisted_count} more: run this again")));
        let files: Vec<_> = to_destroy.iter().map(|(_, _, path)| path).collect();
        let document =
            json!({ "node": node, "destroyed": self.yes, "files": files, "kept": retained, "more": unlisted_count });
        Ok(CommandOutput::success(lines.join("\n"), document))
    }
}

/// Returns whether this directory has the backups of the key's current epoch, or the key is destroyed. The node has
/// checked only its own backup directory, not the copies.
async fn is_replaced(
    client: &Client,
    node_report: &BackupsInfo,
    backup_dir: &BackupDir,
    files: impl Iterator<Item = &String>,
    old: &Backup,
) -> anyhow::Result<bool> {
    let key = client.key(&old.label.name.parse()?).await?;
    let (KeyBacking::Threshold { epoch, .. }, Some(recovery_key)) = (key.backing, node_report.recovery_key) else {
        return Ok(false);
    };
    let certificate_prefix =
        format!("{}.{}.", BackupKind::Certificate.as_str(), old.file_name().split('.').nth(1).unwrap_or_default());
    let mut certified_records = files
        .filter(|file| file.starts_with(&certificate_prefix))
        .filter_map(|file| share::record(&backup_dir.read(file).ok()?).ok());
    let has_current = certified_records.any(|record| {
        let file = share::label(BackupKind::Share, &record, &node_report.node).file_name(recovery_key);
        record.name == key.name
            && record.epoch == epoch
            && (record.party(&node_report.node).is_none() || backup_dir.read(&file).is_ok())
    });
    Ok(has_current || matches!(key.state.as_str(), "destroying" | "destroyed"))
}
