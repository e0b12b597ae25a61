//! `grant`: lets one new machine decrypt the files of one backup directory.
//!
//! The new machine's restore request is a public key. The grant is a file, encrypted to that public key, which unlocks
//! the individual backup files. It does not contain the private half of the recovery key.

use crate::custody::Custody;
use crate::output::{CommandOutput, check_new, error_text, progress};
use crate::{check, now};
use anyhow::ensure;
use serde_json::json;
use std::path::PathBuf;
use tally_backup_dir::BackupDir;
use tally_backup_format::{Backup, BackupKind, Label, share};
use tally_domain::next_step::{Actor, NextStep, shell_quote};

/// `tally-recover grant`
#[derive(Debug, clap::Args)]
pub struct Grant {
    /// The lost node's backup directory, or a copy of it.
    backup_dir: PathBuf,
    /// The request file, as written by `tallyd --restore-request` on the new machine.
    #[arg(long, value_name = "FILE")]
    request: PathBuf,
    /// The ID that `tallyd --restore-request` printed.
    ///
    /// Get the ID from the node's operator in person, because the grant gives the node's secrets to the author of the
    /// request.
    #[arg(long, value_name = "HEX")]
    request_id: String,
    /// The file to write the grant to. Only the new machine can decrypt it.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    custody: Custody,
}

impl Grant {
    /// Creates the grant. A damaged file does not block the others, but causes a non-zero exit code.
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        check_new(&self.out)?;
        let restore_request_key = tally_backup_dir::read_key(&self.request)?;
        let backup_dir = BackupDir::at(&self.backup_dir);
        let id: String = self.request_id.split_whitespace().collect();
        ensure!(
            id.eq_ignore_ascii_case(&restore_request_key.id().to_string()),
            "{} is not the request with that ID, and may have been substituted: confirm the ID with the operator",
            self.request.display()
        );
        let (Label { cluster, node, .. }, key) = check::identify_node_and_key(&backup_dir, &self.custody)?;
        let decryptor = self.custody.unlock_key(&node, &key)?;
        let certified_records = check::latest_records(&backup_dir, BackupKind::Certificate)?;
        let retired_records = check::latest_records(&backup_dir, BackupKind::Retirement)?;
        // The new machine gets no share of an earlier epoch or of a retired key.
        let is_obsolete = |backup: &Backup| {
            share::record(backup).is_ok_and(|record| {
                let has_later_epoch =
                    certified_records.get(&record.public_key).is_some_and(|latest| latest.epoch > record.epoch);
                has_later_epoch || retired_records.contains_key(&record.public_key)
            })
        };
        let mut grant = tally_backup_format::Grant::new(key.id());
        let mut files = Vec::new();
        let mut faults = Vec::new();
        for file in backup_dir.list()?.into_keys() {
            progress(&file);
            let mut add = || {
                let backup = backup_dir.read(&file)?;
                if backup.label.node == node && backup.recovery_key == key.id() && !is_obsolete(&backup) {
                    grant.add(&backup, &*decryptor)?;
                    check::file(&backup, &grant)?;
                    files.push(file.clone());
                }
                Ok(())
            };
            faults.extend(add().err().map(|error| format!("{file}: {}", error_text(&error))));
        }
        let encrypted_grant =
            Backup::seal(grant.to_draft(cluster, node.clone()), &restore_request_key, now(), &mut rand::rng())?;
        tally_backup_dir::write_new(&self.out, encrypted_grant.to_text().as_bytes())?;
        let out = shell_quote(&self.out);
        let mut lines: Vec<_> = faults.iter().map(|fault| format!("FAILED {fault}")).collect();
        lines.push(format!("{out} decrypts {} files of {node}", files.len()));
        let json = json!({ "ok": faults.is_empty(), "node": node, "files": files, "faults": faults });
        let action = "restore the backups on the node's machine; with the package, use `tallyd-admin --restore`";
        let restore =
            NextStep::new(Actor::Operator(node), action).command(format!("tallyd --config node.toml --restore {out}"));
        Ok(CommandOutput { success: faults.is_empty(), text: lines.join("\n"), json }.next_steps(&[restore]))
    }
}
