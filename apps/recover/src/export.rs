//! `export`: combines t shares, where t is the key's threshold, into the private key. No other code in this project
//! does that.

use crate::custody::Custody;
use crate::output::{CommandOutput, check_new, parent_dir};
use crate::{check, wallet};
use anyhow::{Context as _, bail, ensure};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tally_backup_dir::BackupDir;
use tally_backup_format::{Backup, BackupKind, RecoveryError, share};
use tally_domain::key::KeyRecord;
use tally_domain::{DerivationPath, Digest, KeyName, NodeName, SecretBytes};

/// `tally-recover export`
#[derive(Debug, clap::Args)]
pub struct Export {
    /// The name of the key.
    key: KeyName,
    /// The backup directories, or share backup files, of as many nodes as the key's threshold.
    #[arg(required = true)]
    backups: Vec<PathBuf>,
    /// The file to write the private key to. It is readable only by its owner.
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run")]
    out: Option<PathBuf>,
    /// Also export the child key at this derivation path, such as m/0/7. May be repeated.
    #[arg(long, value_parser = DerivationPath::parse)]
    path: Vec<DerivationPath>,
    /// Format keys and addresses for Bitcoin's test networks.
    #[arg(long)]
    testnet: bool,
    /// Show which files would be combined into which key, without decrypting anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    custody: Custody,
}

/// The share backups of one key in one epoch: each node's newest file, and the directory that contains it.
struct ShareSet {
    record: KeyRecord,
    shares: BTreeMap<NodeName, (Backup, BackupDir)>,
}

impl Export {
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        self.out.iter().try_for_each(|file| check_new(file))?;
        let found = self.choose_share_set()?;
        let ShareSet { record, shares } = &found;
        let (public_key, address) = wallet::public_key_and_address(record, &DerivationPath::default(), self.testnet)?;
        let files: Vec<_> = shares.values().map(|(backup, _)| backup.file_name()).collect();
        let mut lines = vec![format!(
            "key {} of cluster {}: {}, epoch {}",
            record.name, record.cluster, record.scheme, record.epoch.0
        )];
        lines.push(format!("  public key  {public_key}"));
        lines.extend(address.iter().map(|address| format!("  address     {address}")));
        lines.extend(record.imported.then(|| "  imported    yes; other copies of the key may exist".to_owned()));
        let mut children = Vec::new();
        for path in &self.path {
            let (key, address) = wallet::public_key_and_address(record, path, self.testnet)?;
            lines.push(format!("  {:<11} {}", path.to_string(), address.as_ref().unwrap_or(&key)));
            children.push(json!({ "path": path.to_string(), "public_key": key, "address": address }));
        }
        lines.extend(files.iter().map(|file| format!("  from        {file}")));
        let out = self.out.as_ref().filter(|_| !self.dry_run);
        lines.push(match out {
            Some(out) => {
                let text = wallet::file(record, &self.reconstruct(&found)?, &self.path, self.testnet)?;
                tally_backup_dir::write_new(out, text.expose())?;
                format!(
                    "{} holds the whole private key. Move the funds to a new key, then destroy the file.",
                    out.display()
                )
            }
            None => "dry run: nothing was decrypted".into(),
        });
        let json = json!({
            "ok": true, "key": record.name, "scheme": record.scheme.as_str(), "epoch": record.epoch.0,
            "imported": record.imported,
            "public_key": public_key, "address": address, "children": children, "files": files, "written": out.is_some(),
        });
        Ok(CommandOutput { success: true, text: lines.join("\n"), json })
    }

    fn find_share_sets(&self) -> anyhow::Result<Vec<ShareSet>> {
        let mut backups = Vec::new();
        let is_wanted =
            |backup: &Backup| backup.label.kind == BackupKind::Share && backup.label.name == self.key.as_str();
        for path in &self.backups {
            let backup_dir = BackupDir::at(if path.is_dir() { path } else { parent_dir(path) });
            let matching: Vec<_> = if path.is_dir() {
                check::backups_of_kind(&backup_dir, BackupKind::Share)?.filter(is_wanted).collect()
            } else {
                Some(tally_backup_dir::read_backup(path)?).into_iter().filter(is_wanted).collect()
            };
            ensure!(!matching.is_empty(), "{} has no readable share of `{}`", path.display(), self.key);
            backups.extend(matching.into_iter().map(|backup| (backup, backup_dir.clone())));
        }
        backups.sort_by_key(|(backup, _)| backup.created_at);
        let mut found: BTreeMap<(u64, Digest), ShareSet> = BTreeMap::new();
        for (backup, backup_dir) in backups {
            let empty = ShareSet { record: share::record(&backup)?, shares: BTreeMap::new() };
            let shares = &mut found.entry((backup.label.version, backup.label.id)).or_insert(empty).shares;
            shares.insert(backup.label.node.clone(), (backup, backup_dir));
        }
        Ok(found.into_values().collect())
    }

    /// Chooses the latest epoch that has t backups. Every epoch yields the same key, but shares of different epochs
    /// cannot be combined.
    fn choose_share_set(&self) -> anyhow::Result<ShareSet> {
        let (mut complete, incomplete): (Vec<_>, Vec<_>) = self
            .find_share_sets()?
            .into_iter()
            .partition(|found| found.shares.len() >= found.record.threshold.t().into());
        if let Some(latest) = complete.pop() {
            // An abandoned import has the same public key, and possibly another chain code.
            let root = |set: &ShareSet| (set.record.public_key.clone(), set.record.chain_code);
            let is_same_key = complete.iter().all(|other| root(other) == root(&latest));
            ensure!(
                is_same_key,
                "several keys were created with the name `{}`: specify the backup files whose `about-public-key` \
                 and `about-chain-code` match the key's quorum certificate",
                self.key
            );
            return Ok(latest);
        }
        let key = self.key.clone();
        let ShareSet { record, shares } = incomplete.last().context("no backup was found")?;
        let older =
            incomplete.iter().filter(|f| f.record.public_key == record.public_key && f.record.epoch < record.epoch);
        for found in older.rev() {
            if let Some(node) = found.shares.keys().find(|node| !shares.contains_key(node)) {
                let older = RecoveryError::OlderEpoch { key, found: found.record.epoch.0, current: record.epoch.0 };
                return Err(older).context(node.clone());
            }
        }
        bail!(RecoveryError::TooFewShares { key, given: shares.len(), needed: record.threshold.t() })
    }

    fn reconstruct(&self, ShareSet { record, shares }: &ShareSet) -> anyhow::Result<SecretBytes> {
        let mut keys = BTreeMap::new();
        for (node, (backup, backup_dir)) in shares {
            keys.insert(backup.recovery_key, (node.clone(), self.custody.key(backup.recovery_key, backup_dir)?));
        }
        let decryptors = self.custody.unlock_keys(&keys.into_values().collect::<Vec<_>>())?;
        let decrypted = shares.values().map(|(backup, _)| {
            let decryptor = decryptors
                .iter()
                .find(|decryptor| decryptor.id() == backup.recovery_key)
                .context("a key needed to decrypt a backup is not loaded")?;
            check::decrypt_share(backup, &**decryptor).with_context(|| backup.file_name())
        });
        Ok(tally_mpc::reconstruct_key(record, &decrypted.collect::<Result<Vec<_>, _>>()?)?)
    }
}
