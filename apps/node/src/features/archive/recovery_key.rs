//! Notices that the node has a new recovery key, which cannot decrypt the archive although a former one could. The
//! custodians are then about to destroy what may be the only way to read the archive without this machine.

use super::ArchiveContext;
use crate::blocking;
use crate::features::backup::recovery_key::keys_in;
use crate::features::backup::with_backup_dir;
use anyhow::Context as _;
use std::io::ErrorKind;
use std::sync::Arc;
use tally_domain::Digest;

/// The file in the data directory that holds the ID of the node's last recovery key that was a recipient.
const FILE: &str = "archive-recovery-key";

/// Whether the new recovery key is missing from the recipients, and the operator has not said that this is intended.
/// Call this after the recipients' key files are written.
pub(super) async fn is_left_out(ctx: &Arc<ArchiveContext>) -> anyhow::Result<bool> {
    let Some(present) = ctx.backup.backups().key_id() else { return Ok(false) };
    let is_recipient = is_configured(ctx, present);
    if !is_recipient && ctx.settings()?.without_recovery_key {
        return Ok(false);
    }
    let path = ctx.config.data_dir.join(FILE);
    let recorded = match blocking::run(|| std::fs::read_to_string(&path)) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        text => Some(text.with_context(|| format!("cannot read {}", path.display()))?),
    };
    let last = match &recorded {
        _ if is_recipient => Some(present.to_string()),
        Some(id) => Some(id.clone()),
        None => former_recipient(ctx, present).await?.map(|id| id.to_string()),
    };
    let Some(last) = last else { return Ok(false) };
    // A full disk must not stop the drops that would relieve it. The next probe tries again.
    if recorded.as_ref() != Some(&last)
        && let Err(error) = blocking::run(|| std::fs::write(&path, &last))
    {
        tracing::warn!(%error, "cannot record which recovery key decrypts the archive");
    }
    Ok(last != present.to_string())
}

fn is_configured(ctx: &ArchiveContext, key: Digest) -> bool {
    ctx.status.lock().recipients.contains(&key)
}

/// Searches the backup directory, which keeps the file of every recovery key. This finds a key that was replaced under
/// 0.3.0, on another replica, or together with the machine.
async fn former_recipient(ctx: &Arc<ArchiveContext>, present: Digest) -> anyhow::Result<Option<Digest>> {
    // An unusable backup directory has a fault of its own, and must not stop the archive. The next probe tries again.
    let keys = with_backup_dir(&ctx.backup, |_, target| keys_in(target.backup_dir.dir())).await.unwrap_or_default();
    for key in keys.into_iter().filter(|key| key.id() != present) {
        let id = key.id();
        if is_configured(ctx, id) || ctx.with_archive(move |_, archive| Ok(archive.had_recipient(&key)?)).await? {
            return Ok(Some(id));
        }
    }
    Ok(None)
}
