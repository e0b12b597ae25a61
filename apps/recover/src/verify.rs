//! `verify`: decrypts and checks one backup, and answers yes or no.

use crate::custody::Custody;
use crate::output::{Answer, failure, folder_of, sentence};
use crate::{check, homes, wallet};
use anyhow::{bail, ensure};
use serde_json::json;
use std::path::PathBuf;
use tally_domain::DerivationPath;
use tally_domain::key::KeyRecord;
use tally_medium::Medium;
use tally_recovery::{Kind, Label, RecoveryError, home, share};

/// `tally-recover verify`
#[derive(Debug, clap::Args)]
pub struct Verify {
    /// The backup file to verify.
    file: PathBuf,
    #[command(flatten)]
    custody: Custody,
}

impl Verify {
    /// Verifies the backup.
    pub fn run(&self) -> Answer {
        let no = |error| Answer { good: false, text: format!("no: {}", sentence(&error)), json: failure(&error) };
        self.check().unwrap_or_else(no)
    }

    fn check(&self) -> anyhow::Result<Answer> {
        ensure!(!self.file.is_dir(), "{} is a directory: specify a single file, or run a drill", self.file.display());
        let (backup, medium) = (tally_medium::read_backup(&self.file)?, Medium::at(folder_of(&self.file)));
        let Label { kind, cluster, node, name, version, .. } = &backup.label;
        let record = (*kind == Kind::Share).then(|| share::record(&backup)).transpose()?;
        let certified = record.as_ref().map(|record| is_certified(record, &medium)).transpose()?;
        let opener = self.custody.open(node, &self.custody.key(backup.recovery_key, &medium)?)?;
        let shown = if home::is_of_home(*kind) {
            homes::verify(&backup, &medium, &*opener)?
        } else {
            check::file(&backup, &*opener)?
        };
        let public = record.map(|record| wallet::public(&record, &DerivationPath::default(), false)).transpose()?;
        let (public_key, address) = public.map_or((None, None), |(key, address)| (Some(key), address));
        let mut lines = vec![format!("yes: {shown}"), format!("  sha256      {}", backup.digest())];
        lines.push(format!("  made        {}", backup.made));
        lines.extend(public_key.iter().map(|key| format!("  public key  {key}")));
        lines.extend(address.iter().map(|address| format!("  address     {address}")));
        if certified == Some(false) {
            lines.push("The directory has no quorum certificate for this share: compare its epoch with `tally key show`.".into());
        }
        let json = json!({
            "ok": true, "kind": kind.as_str(), "cluster": cluster, "node": node, "name": name, "version": version,
            "sha256": backup.digest().to_string(), "made_ms": backup.made.0, "message": shown,
            "public_key": public_key, "address": address, "certified": certified,
        });
        Ok(Answer { good: true, text: lines.join("\n"), json })
    }
}

/// Whether the backup directory has the record's quorum certificate. Fails if it has one for a later epoch.
fn is_certified(record: &KeyRecord, medium: &Medium) -> anyhow::Result<bool> {
    match check::latest(medium, Kind::Certificate)?.remove(&record.public_key) {
        Some(latest) if latest.epoch > record.epoch => {
            bail!(RecoveryError::OlderEpoch { key: latest.name, found: record.epoch.0, current: latest.epoch.0 })
        }
        latest => Ok(latest.as_ref() == Some(record)),
    }
}
