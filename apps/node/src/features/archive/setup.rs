//! Opens the archive: its storage, its key, and the copies of that key for the recipients.

use super::ArchiveContext;
use super::bucket::Bucket;
use crate::config::{self, Config};
use crate::net::helper::Helper;
use crate::state::consent;
use anyhow::Context as _;
use std::sync::Arc;
use tally_archive::{Archive, ArchiveKey, Folder, Storage};
use tally_domain::secret::SecretBytes;
use tally_ports::hsm::{HsmError, SealingKeyId};
use tally_ports::store::ArchiveWrite;

/// The HSM key that encrypts the archive key. It also encrypts the replicas' journal key, so it is the one key that
/// every replica's HSM is known to have.
const SEALING_KEY: SealingKeyId = SealingKeyId(*b"tally/v1/journal");

/// The topic of the consent that `tallyd --new-archive` records.
const NEW_ARCHIVE: &str = "new archive";

/// Checks the files and the directory that `[archive]` names. Makes no network call.
pub fn check(config: &Config) -> Vec<anyhow::Result<()>> {
    let Some(settings) = &config.archive else { return Vec::new() };
    let s3 = settings.s3.clone().map_or(Ok(()), |s3| Bucket::new(Helper::outgoing(config), s3).check());
    vec![settings.read_recipients(config.mode).map(drop), settings.check_dir(config), s3]
}

/// Permits the node to start its archive again in an empty location.
///
/// # Errors
/// An error message for the operator.
pub fn allow_new_archive(config: &Config) -> anyhow::Result<()> {
    config.archive.as_ref().context("the configuration has no [archive]: add that section first")?.check_dir(config)?;
    consent::record(config, NEW_ARCHIVE, &consent_text(config))
}

/// The location, in a form that does not depend on the working directory. Two services can have buckets of one name.
fn consent_text(config: &Config) -> String {
    if let Some(config::Archive { s3: Some(s3), .. }) = &config.archive {
        return format!("{} at {}", location(config), s3.endpoint.trim().trim_end_matches('/'));
    }
    let dir = config.archive.as_ref().and_then(|archive| archive.dir.as_ref()?.canonicalize().ok());
    dir.map_or_else(|| location(config), |dir| dir.display().to_string())
}

/// The configured directory or bucket, for people. Empty if there is none.
pub(super) fn location(config: &Config) -> String {
    match &config.archive {
        Some(config::Archive { dir: Some(dir), .. }) => dir.display().to_string(),
        Some(config::Archive { s3: Some(s3), .. }) => format!("s3://{}/{}", s3.bucket, s3.prefix),
        _ => String::new(),
    }
}

fn storage(ctx: &ArchiveContext) -> anyhow::Result<Arc<dyn Storage>> {
    let settings = ctx.settings()?;
    match settings.s3.clone() {
        Some(s3) => Ok(Arc::new(Bucket::new(ctx.helpers.outgoing.clone(), s3))),
        None => Ok(Arc::new(Folder::at(settings.dir.as_ref().context("[archive] has no `dir`")?))),
    }
}

/// Hands the archive to the log's readers, unless they have it.
pub(super) async fn open(ctx: &ArchiveContext) -> anyhow::Result<()> {
    if ctx.archive.get().is_err() {
        let key = key(ctx).await?;
        ctx.archive.set(Archive::new(storage(ctx)?, &ctx.boot.cluster, ctx.name(), key));
    }
    Ok(())
}

/// Decrypts the archive key, or creates the first one. A key that does not decrypt is never replaced, because the
/// archived segments depend on it.
async fn key(ctx: &ArchiveContext) -> anyhow::Result<ArchiveKey> {
    let aad = format!("tally/v1/archive-key {} {}", ctx.boot.cluster, ctx.name()).into_bytes();
    let stored = ctx.store.archive_key()?;
    let sealed = match stored.clone() {
        Some(sealed) => sealed,
        None => seal_new_key(ctx, aad.clone()).await.context("cannot create the archive key")?,
    };
    let secret = ctx.hsm.unseal(SEALING_KEY, aad, sealed.clone()).await.context("cannot decrypt the archive key")?;
    let key = ArchiveKey::from_secret(secret).context("the stored archive key has the wrong length")?;
    if stored.is_none() {
        ctx.commit(vec![ArchiveWrite::PutKey(sealed)]).await?;
    }
    Ok(key)
}

async fn seal_new_key(ctx: &ArchiveContext, aad: Vec<u8>) -> anyhow::Result<Vec<u8>> {
    match ctx.hsm.create_sealing_key(SEALING_KEY).await {
        Ok(()) | Err(HsmError::KeyExists { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let secret = SecretBytes::new(ArchiveKey::generate()?.secret().expose().to_vec());
    Ok(ctx.hsm.seal(SEALING_KEY, aad, secret).await?)
}

/// The result of [`find_or_create`].
#[derive(PartialEq, Eq)]
pub(super) enum Found {
    Existing,
    Created,
}

/// Checks that the location contains this node's archive. Once a segment is marked, an empty location is a missing
/// volume or a wrong setting, unless the operator says otherwise.
pub(super) fn find_or_create(ctx: &ArchiveContext, archive: &Archive) -> anyhow::Result<Found> {
    ctx.settings()?.check_dir(&ctx.config)?;
    // A running node must not spend a consent that was given for the location in its edited configuration file.
    let has_consent = consent::read(&ctx.config, NEW_ARCHIVE).is_some_and(|given| given == consent_text(&ctx.config));
    let found = match archive.check() {
        Ok(()) => Found::Existing,
        Err(_) if has_consent || ctx.marks()?.archived == 0 => archive.create().map(|()| Found::Created)?,
        Err(error) => return Err(error.into()),
    };
    // An unused consent must not apply to a later outage.
    if has_consent {
        consent::withdraw(&ctx.config, NEW_ARCHIVE)?;
    }
    Ok(found)
}

/// Makes sure that the archive has an intact copy of its key for each recipient.
pub(super) fn write_recipients(ctx: &ArchiveContext, archive: &Archive) -> anyhow::Result<()> {
    let recipients = ctx.settings()?.read_recipients(ctx.config.mode)?;
    for recipient in &recipients {
        archive.add_recipient(recipient)?;
    }
    ctx.status.lock().recipients = recipients.iter().map(tally_backup_format::RecoveryKey::id).collect();
    Ok(())
}
