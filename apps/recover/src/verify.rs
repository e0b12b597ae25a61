//! `verify`: decrypts and checks one backup, and answers yes or no.

use crate::custody::Custody;
use crate::output::{CommandOutput, error_json, error_text, parent_dir};
use crate::{check, hsm_backups, wallet};
use anyhow::{bail, ensure};
use serde_json::json;
use std::path::PathBuf;
use tally_backup_dir::BackupDir;
use tally_backup_format::{BackupKind, Label, RecoveryError, hsm_backup, share};
use tally_domain::DerivationPath;
use tally_domain::key::KeyRecord;

/// `tally-recover verify`
#[derive(Debug, clap::Args)]
pub struct Verify {
    /// The backup file to verify.
    file: PathBuf,
    #[command(flatten)]
    custody: Custody,
}

impl Verify {
    pub fn run(&self) -> CommandOutput {
        let failure_output = |error| CommandOutput {
            success: false,
            text: format!("no: {}", error_text(&error)),
            json: error_json(&error),
        };
        self.check().unwrap_or_else(failure_output)
    }

    fn check(&self) -> anyhow::Result<CommandOutput> {
        ensure!(!self.file.is_dir(), "{} is a directory: specify a single file, or run a drill", self.file.display());
        let backup = tally_backup_dir::read_backup(&self.file)?;
        let backup_dir = BackupDir::at(parent_dir(&self.file));
        let Label { kind, cluster, node, name, version, .. } = &backup.label;
        let record = (*kind == BackupKind::Share).then(|| share::record(&backup)).transpose()?;
        let certified = record.as_ref().map(|record| is_certified(record, &backup_dir)).transpose()?;
        let decryptor = self.custody.unlock_key(node, &self.custody.key(backup.recovery_key, &backup_dir)?)?;
        let summary = if hsm_backup::is_hsm_backup(*kind) {
            hsm_backups::verify(&backup, &backup_dir, &*decryptor)?
        } else {
            check::file(&backup, &*decryptor)?
        };
        let public = record
            .map(|record| wallet::public_key_and_address(&record, &DerivationPath::default(), false))
            .transpose()?;
        let (public_key, address) = public.map_or((None, None), |(key, address)| (Some(key), address));
        let mut lines = vec![format!("yes: {summary}"), format!("  sha256      {}", backup.digest())];
        lines.push(format!("  made        {}", backup.created_at));
        lines.extend(public_key.iter().map(|key| format!("  public key  {key}")));
        lines.extend(address.iter().map(|address| format!("  address     {address}")));
        if certified == Some(false) {
            lines.push(
                "The directory has no quorum certificate for this share: compare its epoch with `tally key show`."
                    .into(),
            );
        }
        let json = json!({
            "ok": true, "kind": kind.as_str(), "cluster": cluster, "node": node, "name": name, "version": version,
            "sha256": backup.digest().to_string(), "made_ms": backup.created_at.0, "message": summary,
            "public_key": public_key, "address": address, "certified": certified,
        });
        Ok(CommandOutput { success: true, text: lines.join("\n"), json })
    }
}

/// Whether the backup directory has the quorum certificate for this key record. Fails if the directory has a
/// certificate for a later epoch of the key, because the share is then obsolete.
fn is_certified(record: &KeyRecord, backup_dir: &BackupDir) -> anyhow::Result<bool> {
    match check::latest_records(backup_dir, BackupKind::Certificate)?.remove(&record.public_key) {
        Some(latest) if latest.epoch > record.epoch => {
            bail!(RecoveryError::OlderEpoch { key: latest.name, found: record.epoch.0, current: latest.epoch.0 })
        }
        latest => Ok(latest.as_ref() == Some(record)),
    }
}
