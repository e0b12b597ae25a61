//! `drill`: rehearses a recovery with one node's real files. It takes only one backup directory, so that no machine
//! holds two shares of a real key.
//!
//! The drill decrypts and checks each file, and then restores and signs with temporary test keys (canaries). It records
//! the result in a receipt in the backup directory, which the node reads. The receipt's `proven` field lists the
//! digests of the files that passed.

use crate::custody::Custody;
use crate::hsm_backups::HsmBackups;
use crate::output::{CommandOutput, check_new, error_json, error_text, progress};
use crate::{canary, check, now};
use anyhow::{Context as _, anyhow, ensure};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_backup_dir::BackupDir;
use tally_backup_format::drill::{Outcome, RECEIPT_FILE, Receipt};
use tally_backup_format::{BackupKind, Decryptor, Label, RecoveryError, RecoveryKey, share};
use tally_domain::next_step::{Actor, NextStep};
use tally_domain::{Digest, Epoch, KeyName, Scheme, UnixMillis};

/// `tally-recover drill`
#[derive(Debug, clap::Args)]
pub struct Drill {
    /// One node's backup directory, or a copy of it.
    ///
    /// The drill does not change any backup. It writes its result to drill.json in this directory, where the node reads
    /// it.
    backup_dir: PathBuf,
    #[command(flatten)]
    custody: Custody,
    /// Also write the report to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// A key whose creation never finished, so that its share has no quorum certificate. May be repeated.
    #[arg(long, value_name = "KEY")]
    abandoned: Vec<KeyName>,
}

/// A drill's findings.
#[derive(Default)]
struct Report {
    lines: Vec<String>,
    checks: Vec<Value>,
    faults: usize,
    /// How many of the `faults` are HSM keys that are still encrypted to a previous recovery key. These faults do not
    /// affect the backups of shares.
    former_key_faults: usize,
    verified: BTreeSet<String>,
}

impl Report {
    fn add(&mut self, check_name: &str, digest: Option<Digest>, outcome: anyhow::Result<String>) {
        let digest = digest.map(|digest| digest.to_string());
        let (verdict, message, result) = match &outcome {
            Ok(summary) => ("ok", summary.clone(), json!({ "ok": true, "message": summary })),
            Err(error) => ("FAILED", error_text(error), error_json(error)),
        };
        self.lines.push(format!("{verdict:<8}{check_name}\n        {message}"));
        self.lines.extend(digest.iter().map(|digest| format!("        sha256 {digest}")));
        self.checks.push(merge_json(result, json!({ "what": check_name, "sha256": digest })));
        self.faults += usize::from(outcome.is_err());
        let error = outcome.as_ref().err().and_then(|error| error.downcast_ref::<RecoveryError>());
        self.former_key_faults += usize::from(matches!(error, Some(RecoveryError::FormerKey { .. })));
        self.verified.extend(digest.filter(|_| outcome.is_ok()));
    }

    fn skip(&mut self, file: &str, digest: Digest, why: &str) {
        self.lines.push(format!("skipped {file}\n        {why}"));
        self.checks.push(json!({ "what": file, "sha256": digest.to_string(), "ok": null, "message": why }));
    }
}

impl Drill {
    /// Runs the drill. The receipt is marked `unfinished` first, so that an interrupted drill never leaves an earlier
    /// success as the latest result.
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        self.report.iter().try_for_each(|file| check_new(file))?;
        let backup_dir = BackupDir::at(&self.backup_dir);
        let mut report = Report::default();
        let (node_label, key) = check::identify_node_and_key(&backup_dir, &self.custody)?;
        let (previous_receipt, read_error) =
            backup_dir.receipt().map_or_else(|error| (None, Some(error)), |previous_receipt| (previous_receipt, None));
        let interrupted_ms =
            previous_receipt.as_ref().filter(|last| last.outcome == Outcome::Unfinished).map(|last| last.started_ms);
        report.lines.push(format!(
            "drill of {} in cluster {}, recovery key {}",
            node_label.node,
            node_label.cluster,
            key.id()
        ));
        report.lines.extend(
            interrupted_ms.map(|ms| format!("the drill of {} was interrupted and does not count", UnixMillis(ms))),
        );
        report.lines.extend(
            read_error.map(|error| format!("the last drill's receipt cannot be read and will be replaced: {error}")),
        );
        let previous_receipt = previous_receipt.unwrap_or_default();
        let mut receipt =
            Receipt { outcome: Outcome::Unfinished, started_ms: now().0, only_former_key: false, ..previous_receipt };
        // A read-only backup directory is still drilled. The final output explains how to deliver the receipt.
        let _ = backup_dir.put_receipt(&serde_json::to_vec_pretty(&receipt)?);
        // `--recovery-key` may point elsewhere, so check that the backup directory has its own copy of the file.
        if key.shares_needed().is_some() && !backup_dir.recovery_key(key.id()).is_ok_and(|local_copy| local_copy == key)
        {
            let file = RecoveryKey::file_name(key.id());
            report.add("recovery key", None, Err(RecoveryError::KeyFileMissing { file }.into()));
        }
        match self.custody.unlock_key(&node_label.node, &key) {
            Ok(decryptor) => {
                check_files(&backup_dir, &node_label, &self.abandoned, &*decryptor, &mut report)?;
                hsm_backups(&backup_dir, &node_label, &*decryptor, &mut report);
                if report.faults == report.former_key_faults {
                    run_canaries(&key, &*decryptor, &mut report)?;
                }
            }
            Err(error) => report.add("recovery key", None, Err(error)),
        }
        let Report { mut lines, checks, faults, former_key_faults, verified } = report;
        if faults == 0 {
            lines.push(format!(
                "passed: {} files decrypted, and a canary key of each scheme has signed",
                verified.len()
            ));
            let recovery_key = key.id().to_string();
            receipt = Receipt {
                outcome: Outcome::Passed,
                passed_ms: receipt.started_ms,
                recovery_key,
                proven: verified,
                ..receipt
            };
        } else {
            lines.push(format!("FAILED: {faults} of {} checks", checks.len()));
            receipt.outcome = Outcome::Failed;
            if faults == former_key_faults {
                lines.push("The share backups are valid, and their old backups may be pruned.".into());
                receipt.only_former_key = true;
                receipt.proven = verified;
            }
        }
        let receipt_result = backup_dir.put_receipt(&serde_json::to_vec_pretty(&receipt)?);
        let more = json!({
            "ok": faults == 0, "cluster": node_label.cluster, "node": node_label.node, "checks": checks,
            "stopped_drill_ms": interrupted_ms, "receipt_written": receipt_result.is_ok(),
        });
        lines.extend(receipt_result.err().map(|e| {
            format!(
                "{e}; to report the result to the node, copy the --report file to \
                 its backup directory as {RECEIPT_FILE}"
            )
        }));
        let json = merge_json(serde_json::to_value(&receipt)?, more);
        self.report.iter().try_for_each(|file| tally_backup_dir::write_new(file, format!("{json:#}\n").as_bytes()))?;
        let action = format!("if this was a copy, put its {RECEIPT_FILE} into the node's backup directory; then check");
        let status = NextStep::new(Actor::Operator(node_label.node), action).command("tally recovery status");
        Ok(CommandOutput { success: faults == 0, text: lines.join("\n"), json }.next_steps(&[status]))
    }
}

/// Checks each file, and checks that the node's share of the latest epoch is present for each key that is not retired.
fn check_files(
    backup_dir: &BackupDir,
    node_label: &Label,
    abandoned: &[KeyName],
    decryptor: &dyn Decryptor,
    report: &mut Report,
) -> anyhow::Result<()> {
    let names = backup_dir.list()?;
    let mut decrypted = BTreeSet::new();
    for (index, file) in names.keys().enumerate() {
        progress(&format!("{} of {}: {file}", index + 1, names.len()));
        match backup_dir.read(file) {
            Ok(backup) if backup.label.node != node_label.node => {
                report.skip(file, backup.digest(), "the file belongs to another node")
            }
            Ok(backup) if backup.recovery_key != decryptor.id() => {
                report.skip(file, backup.digest(), "the file is encrypted to another recovery key");
            }
            Ok(backup) => {
                report.add(file, Some(backup.digest()), check::file(&backup, decryptor));
                decrypted.insert(backup.label);
            }
            Err(error) => report.add(file, None, Err(error.into())),
        }
    }
    let certified_records = check::latest_records(backup_dir, BackupKind::Certificate)?;
    let retired_records = check::latest_records(backup_dir, BackupKind::Retirement)?;
    for record in certified_records.values().filter(|record| !retired_records.contains_key(&record.public_key)) {
        if record.party(&node_label.node).is_some()
            && !decrypted.contains(&share::label(BackupKind::Share, record, &node_label.node))
        {
            let missing = anyhow!(
                "the backup directory has no share for epoch {} of this key: see `tally recovery status`",
                record.epoch.0
            );
            report.add(&format!("key {}", record.name), None, Err(missing));
        }
    }
    let known_keys: BTreeSet<_> =
        certified_records.values().chain(retired_records.values()).map(|record| &record.name).collect();
    let shares = check::latest_records(backup_dir, BackupKind::Share)?;
    for record in shares.values().filter(|record| !known_keys.contains(&record.name)) {
        report.add(&format!("key {}", record.name), None, check_abandoned(&record.name, record.epoch, abandoned));
    }
    Ok(())
}

/// Accepts a share without a quorum certificate only if its key is declared abandoned, and may never have been active.
fn check_abandoned(name: &KeyName, epoch: Epoch, abandoned: &[KeyName]) -> anyhow::Result<String> {
    let missing = "the key's quorum certificate is required for a restore but is not here; use a complete copy of the \
         backup directory, or copy the certificate from another node's";
    ensure!(epoch == Epoch(1), "{missing}. The key has had new shares, so it was active and is not abandoned");
    ensure!(abandoned.contains(name), "{missing}. Only if the key never became active, add --abandoned {name}");
    Ok("declared abandoned: it cannot be restored from this directory".into())
}

/// Checks each HSM key backup. A key that never had a backup is not a fault of the backup directory; `tally recovery
/// status` reports it.
fn hsm_backups(backup_dir: &BackupDir, node_label: &Label, decryptor: &dyn Decryptor, report: &mut Report) {
    match HsmBackups::read(backup_dir, &node_label.node, decryptor) {
        Ok(hsm_backups) => {
            for name in &hsm_backups.names {
                progress(&format!("key {name}"));
                report.add(&format!("key {name}"), None, hsm_backups.check(name).map(|summary| summary.text));
            }
        }
        Err(error) => report.add("manifest", None, Err(error)),
    }
}

fn run_canaries(key: &RecoveryKey, decryptor: &dyn Decryptor, report: &mut Report) -> anyhow::Result<()> {
    let sandbox = tempfile::tempdir().context("cannot make a directory for the canary keys")?;
    for scheme in [Scheme::EcdsaSecp256k1, Scheme::Ed25519, Scheme::Taproot] {
        progress(&format!("canary of {scheme}"));
        let signed = canary::rehearse(scheme, &BackupDir::at(sandbox.path()), key, decryptor);
        report.add(&format!("canary {scheme}"), None, signed);
    }
    Ok(())
}

fn merge_json(mut object: Value, more: Value) -> Value {
    if let (Value::Object(members), Value::Object(more)) = (&mut object, more) {
        members.extend(more);
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refreshed_key_cannot_be_declared_abandoned() {
        let declared = [KeyName::parse("hot").unwrap()];
        assert!(check_abandoned(&declared[0], Epoch(1), &declared).is_ok());
        assert!(check_abandoned(&declared[0], Epoch(1), &[]).is_err());
        assert!(check_abandoned(&declared[0], Epoch(2), &declared).is_err());
    }
}
