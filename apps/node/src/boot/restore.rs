//! Restores backups into a stopped node. The recovery key stays offline. The node generates a key for this one restore,
//! and the custodians encrypt a grant to that key.
//!
//! A grant holds the keys that decrypt this node's backup files.

mod shares;

use super::boot;
use super::hsm::create_sealing_key;
use super::store::WritableStore;
use crate::config::{Config, Mode};
use crate::features::backup::recovery_key;
use crate::features::backup::state::StoredBackup;
use crate::features::hsm_backup;
use crate::features::hsm_backup::loss::{self, Loss};
use crate::features::hsm_backup::outcome::Outcome;
use crate::features::log::checkpoint;
use crate::node::Node;
use anyhow::{Context as _, ensure};
use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use tally_backup_dir::BackupDir;
use tally_backup_format::{Grant, KEY_FILE_MAX_BYTES, KeyBits, Label, PrivateKey};
use tally_domain::{Digest, HsmLevel, KeyName};
use tally_ports::hsm::{Hsm, HsmError, SealingKeyId};

/// The file in the data directory that holds the restore request's private key, encrypted by the HSM.
const REQUEST_FILE: &str = "restore-request.sealed";

/// The ID of the sealing key in the HSM that encrypts that file. The sealing keys of shares use hashes as IDs, so they
/// cannot collide with it.
const SEALING_KEY: SealingKeyId = SealingKeyId(*b"tally/v1/restore");

/// A restore under way.
struct RestoreContext {
    /// The node, which does not serve.
    node: Arc<Node>,
    backup_dir: BackupDir,
    /// The backups of this cluster, whichever node wrote them.
    files: Vec<StoredBackup>,
    /// The grant that decrypts this node's backups.
    grant: Grant,
}

#[derive(Debug, Default)]
pub struct RestoreReport {
    /// A message for each key that was restored, needed no action, or is not in this backup.
    pub succeeded: Vec<String>,
    /// A message for each key that could not be restored. One failure does not block the other keys.
    pub failed: Vec<String>,
}

/// Writes the public key of this node's restore request to `out`, and returns its ID. Reuses an open request.
///
/// # Errors
/// An error message for the operator.
pub async fn request_restore(config: &Config, out: &Path) -> anyhow::Result<Digest> {
    // Fails while the node runs.
    let store = WritableStore::open(config).await?;
    let hsm = store.connect_hsm(config)?;
    if !config.data_dir.join(REQUEST_FILE).exists() {
        let bits = if config.mode == Mode::Development { KeyBits::Development } else { KeyBits::Production };
        create_sealing_key(&*hsm, SEALING_KEY).await?;
        let sealed = hsm.seal(SEALING_KEY, REQUEST_FILE.into(), PrivateKey::generate(bits)?.to_pkcs8()?).await?;
        BackupDir::at(&config.data_dir).put(REQUEST_FILE, &sealed)?;
    }
    let key = request_key(config, &*hsm).await?;
    if !tally_backup_dir::read_key(out).is_ok_and(|existing| existing == *key.public()) {
        tally_backup_dir::write_new(out, key.public().to_pem().as_bytes())?;
    }
    Ok(key.public().id())
}

/// Restores the backups that `grant` decrypts, from the configured backup directory or from `from`. It can be rerun
/// after a crash or failure. On success the request's key is destroyed, which makes the grant unusable.
///
/// # Errors
/// An error message for the operator.
pub async fn restore(
    config: Config,
    grant: &Path,
    from: Option<&Path>,
    allow_older: bool,
) -> anyhow::Result<RestoreReport> {
    let from = from.or(config.recovery.as_ref().map(|recovery| recovery.backup_dir.as_path()));
    let backup_dir = BackupDir::at(
        from.context("the configuration has no [recovery] section: name the backup directory with --restore-from")?,
    );
    let grant = tally_backup_dir::read_backup(grant)?;
    let names = backup_dir.list()?;
    let Label { cluster, node: grant_node, .. } = &grant.label;
    ensure!(
        (cluster, grant_node) == (&config.cluster, &config.name),
        "the grant is for the backups of {grant_node} in cluster {cluster}: a node restores only its own"
    );
    ensure!(
        config.data_dir.join(REQUEST_FILE).exists(),
        "this node has no open request for a restore: either the restore has finished, or you must run `tallyd \
         --restore-request` first"
    );
    let (node, ..) = boot(config, None).await?;
    let key = request_key(&node.config, &*node.hsm).await?;
    let grant =
        Grant::open(&grant, &key).context("the file is not a valid grant for this node's open restore request")?;
    let mut files = Vec::new();
    let mut report = RestoreReport::default();
    for file in names.into_keys() {
        match backup_dir.read(&file) {
            Ok(backup) if backup.label.cluster == *cluster => files.push(StoredBackup::from_backup(file, &backup)),
            Ok(_) => {}
            Err(error) => report.failed.push(error.to_string()),
        }
    }
    let own_files: Vec<_> = files.iter().filter(|stored| stored.label.node == *grant_node).cloned().collect();
    ensure!(
        !own_files.is_empty(),
        "{} has no backup of {grant_node}: name that node's backup directory with --restore-from",
        backup_dir.dir().display()
    );
    hsm_backup::restore::check_level(&node.hsm_backup, &backup_dir, &own_files, &grant)?;

    recovery_key::apply_consent(&node.backup, &files).await?;
    recovery_key::check_not_former(&node.backup).await?;
    recovery_key::check_is_latest(&node.backup, &files)?;

    let context = RestoreContext { node, backup_dir, files, grant };
    shares::restore(&context, &mut report).await;
    let failed_in_hsm = restore_hsm_keys(&context, &own_files, allow_older, &mut report).await;
    let node = context.node;
    for name in loss::unaccepted_keys(&node.hsm_backup)?.into_iter().filter(|name| !failed_in_hsm.contains(name)) {
        report.succeeded.push(format!(
            "key {name}: MISSING; restore a backup that has it. If none does, run `tallyd --accept-loss`"
        ));
    }
    checkpoint::note(&node.log).await.context("cannot sign an audit log checkpoint")?;
    if report.failed.is_empty() {
        BackupDir::at(&node.config.data_dir).destroy(REQUEST_FILE)?;
        node.hsm.destroy_sealing_key(SEALING_KEY).await?;
        if node.config.hsm.level == HsmLevel::Shares {
            report.succeeded.push("delete every copy of the grant: this HSM cannot erase the key that opens it".into());
        }
    }
    Ok(report)
}

/// Returns the keys that the backup has, but that the HSM did not take. They are not lost.
async fn restore_hsm_keys(
    RestoreContext { node, backup_dir, grant, .. }: &RestoreContext,
    own_files: &[StoredBackup],
    allow_older: bool,
    report: &mut RestoreReport,
) -> HashSet<KeyName> {
    let mut failed_in_hsm = HashSet::new();
    let record = |name: &KeyName, outcome: anyhow::Result<Outcome>| match outcome {
        Ok(outcome) => report.succeeded.push(format!("key {name}: {outcome}")),
        Err(error) => match hsm_remedy(&error) {
            Some(remedy) => {
                failed_in_hsm.insert(name.clone());
                report.failed.push(format!("key {name}: {error:#}. Keep the backup, and {remedy}"));
            }
            None => report.failed.push(format!("key {name}: {error:#}")),
        },
    };
    let outcome =
        hsm_backup::restore::restore_all(&node.hsm_backup, backup_dir, own_files, grant, allow_older, record).await;
    report.failed.extend(outcome.err().map(|error| format!("{error:#}")));
    failed_in_hsm
}

/// What the operator can do, if the error is the HSM's.
fn hsm_remedy(error: &anyhow::Error) -> Option<&'static str> {
    Some(match error.downcast_ref::<HsmError>()? {
        HsmError::Unsupported { .. } => "enable that in the HSM and its profile, or restore on an HSM that offers it",
        _ => "restore again after checking the HSM with `tally hsm doctor`",
    })
}

/// Lets a stopped node continue without its newer backup and its missing keys. Returns the lines to print.
///
/// # Errors
/// An error message for the operator.
pub async fn accept_loss(config: Config, dry_run: bool) -> anyhow::Result<Vec<String>> {
    let (node, ..) = boot(config, None).await?;
    hsm_backup::restore::check_finished(&node.hsm_backup)?;
    let loss = Loss::find(&node.hsm_backup)?;
    let mut lines = loss.lines();
    if lines.is_empty() {
        lines.push(
            "nothing to accept: the backup is no newer than the store, and the node knows of no missing key".into(),
        );
    } else if dry_run {
        lines.push("dry run: nothing was accepted".into());
    } else {
        let kept = loss.accept(&node.hsm_backup).await?;
        lines.push("the loss is accepted".into());
        if hsm_backup::loss_log::is_waiting(&node.hsm_backup) {
            lines.push("the audit log will show it once this node has a bundle of edition 5 or later".into());
        }
        lines.extend(kept.map(|kept| format!("the newer files are kept in {}", kept.dir().display())));
    }
    Ok(lines)
}

async fn request_key(config: &Config, hsm: &dyn Hsm) -> anyhow::Result<PrivateKey> {
    let path = config.data_dir.join(REQUEST_FILE);
    let decrypted =
        hsm.unseal(SEALING_KEY, REQUEST_FILE.into(), tally_backup_dir::read(&path, KEY_FILE_MAX_BYTES)?).await;
    // A new request needs a new grant, for which the custodians must meet again.
    let advice = match &decrypted {
        Err(HsmError::Integrity | HsmError::KeyNotFound { .. }) => {
            "if [hsm] names the same HSM and keys as before, remove that file and create a new restore request"
        }
        _ => "keep that file, check the HSM, and try again",
    };
    let decrypted = decrypted.with_context(|| format!("the HSM cannot decrypt {}; {advice}", path.display()))?;
    Ok(PrivateKey::from_pkcs8(&decrypted)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_error_is_told_apart_from_a_missing_mechanism_and_from_a_bad_backup() {
        let remedy = |error: HsmError| hsm_remedy(&anyhow::Error::new(error).context("the standby")).unwrap();
        let passing = HsmError::Device { operation: "restore_key", code: "CKR_DEVICE_ERROR".into() };
        assert!(remedy(passing).contains("restore again"));
        assert!(remedy(HsmError::Unsupported { detail: "RFC 5649".into() }).contains("an HSM that offers it"));
        assert_eq!(hsm_remedy(&anyhow::anyhow!("a file is damaged")), None);
    }
}
