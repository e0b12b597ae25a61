//! `tally recovery prune`: the node lists its obsolete backups, and a user with write access to the backup directory
//! destroys them. As a result, no network call can destroy a backup.

mod homes;

use super::status;
use crate::output::{Shown, field};
use anyhow::{Context as _, ensure};
use homes::Homes;
use serde_json::json;
use std::path::PathBuf;
use tally_client::{BackupsInfo, Client, KeyBacking};
use tally_domain::NodeName;
use tally_medium::Medium;
use tally_recovery::{Backup, Kind, share};

/// `tally recovery prune`
#[derive(Debug, clap::Args)]
pub struct Prune {
    /// The node's backup directory and every copy of it. Bring the copies up to date first.
    #[arg(required = true)]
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
    pub async fn run(&self, client: &Client) -> anyhow::Result<Shown> {
        let node = &self.node;
        let mut told = status::ask(client).await.into_iter().filter_map(|(_, answer)| answer.ok());
        let backups = told.find(|backups| backups.node == *node).with_context(|| {
            format!(
                "node `{node}` does not answer at any endpoint in the profile, and only that node can determine \
                 which of its backup files may be destroyed"
            )
        })?;
        let (mut doomed, mut kept, mut lines) = (Vec::new(), Vec::new(), Vec::new());
        for medium in self.media.iter().map(|dir| Medium::at(dir)) {
            let listed = medium.list()?;
            let has_own =
                listed.keys().filter_map(|file| medium.read(file).ok()).any(|backup| backup.label.node == *node);
            ensure!(has_own, "{} has no backup of {node}: pass that node's backup directory", medium.dir().display());
            let (homes, has_key) = (
                Homes::read(&medium, &backups)?,
                backups.recovery_key.is_some_and(|id| medium.recovery_key(id).is_ok()),
            );
            for old in backups.old.iter().filter(|old| listed.contains_key(&old.file)) {
                let path = medium.dir().join(&old.file).display().to_string();
                if let Some(why) = &old.keep {
                    lines.push(field("kept", format!("{path}: {why}")));
                    kept.push(json!({ "file": path, "why": why }));
                    continue;
                }
                // The name is a hash of the file's subject, so it also matches a copy made before the file was
                // rewritten.
                let backup = medium.read(&old.file)?;
                let is_it = backup.label.node == *node && backup.file_name() == old.file;
                ensure!(
                    is_it,
                    "the contents of {path} do not match the backup that {node} listed; nothing was destroyed"
                );
                let replaced = match backup.label.kind {
                    Kind::Share => is_replaced(client, &backups, &medium, listed.keys(), &backup).await?,
                    _ => homes.replace(client, &backup).await,
                };
                ensure!(
                    replaced && has_key,
                    "the directory of {path} lacks the backup that replaces it: bring this copy up to date; nothing was destroyed"
                );
                lines.push(field(if self.yes { "destroyed" } else { "would destroy" }, format!("{path}: {}", old.why)));
                doomed.push((medium.clone(), &old.file, path));
            }
        }
        if self.yes {
            doomed.iter().try_for_each(|(medium, file, _)| medium.destroy(file))?;
        }
        lines.push(match (doomed.len(), self.yes) {
            (0, _) => format!("nothing to destroy there; {node} knows of {} old backups", backups.old_count),
            (_, false) => "nothing was destroyed; add --yes to destroy these backups permanently".into(),
            (_, true) => "Snapshots, flash memory and other copies may still hold them.".into(),
        });
        let more = backups.old_count.saturating_sub(backups.old.len() as u64);
        lines.extend((more > 0).then(|| format!("{node} has {more} more: run this again")));
        let files: Vec<_> = doomed.iter().map(|(_, _, path)| path).collect();
        let document = json!({ "node": node, "destroyed": self.yes, "files": files, "kept": kept, "more": more });
        Ok(Shown::done(lines.join("\n"), document))
    }
}

/// Returns whether this directory has the key's current epoch, or the key is destroyed. The node has checked only its
/// own backup directory, not the copies.
async fn is_replaced(
    client: &Client,
    told: &BackupsInfo,
    medium: &Medium,
    files: impl Iterator<Item = &String>,
    old: &Backup,
) -> anyhow::Result<bool> {
    let key = client.key(&old.label.name.parse()?).await?;
    let (KeyBacking::Threshold { epoch, .. }, Some(recovery_key)) = (key.backing, told.recovery_key) else {
        return Ok(false);
    };
    let start = format!("{}.{}.", Kind::Certificate.as_str(), old.file_name().split('.').nth(1).unwrap_or_default());
    let mut certified =
        files.filter(|file| file.starts_with(&start)).filter_map(|file| share::record(&medium.read(file).ok()?).ok());
    let has_present = certified.any(|record| {
        let file = share::label(Kind::Share, &record, &told.node).file_name(recovery_key);
        record.name == key.name
            && record.epoch == epoch
            && (record.party(&told.node).is_none() || medium.read(&file).is_ok())
    });
    Ok(has_present || matches!(key.state.as_str(), "destroying" | "destroyed"))
}
