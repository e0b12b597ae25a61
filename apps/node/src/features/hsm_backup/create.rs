//! Creates keys in the HSM. If the node has a recovery key, each gets a backup copy wrapped for it. Otherwise the keys
//! never leave the HSM.
//!
//! The outer result reports node errors. The inner one reports HSM errors, which callers may retry.
//!
//! The transfer key is shared by the primary and standby HSMs, and wraps keys for copying between them. In a backup
//! copy, the key is wrapped under a carrier key, which is encrypted to the recovery key.

use super::{check_backup_dir, record};
use crate::features::hsm_backup::HsmBackupContext;
use crate::telemetry::causes::tampered;
use tally_backup_format::RecoveryKey;
use tally_domain::{ExactHsmScheme, HsmKeyRecord, HsmPublicKey, Reason, Refusal};
use tally_ports::hsm::{GeneratedKek, HomeKey, HsmError, KekId, ObjectId, RecoverableKey, VaultKey, WrappedSigningKey};
use tally_ports::store::hsm_backup::{BackupWrite, KeyCopy};

type CreateResult<T> = Result<Result<T, HsmError>, Refusal>;

pub async fn kek(ctx: &HsmBackupContext, id: KekId) -> CreateResult<GeneratedKek> {
    let Some(target) = ctx.backup.backups().target() else { return Ok(ctx.hsm.create_kek(id).await) };
    Ok(match create_with_backup_copy(ctx, HomeKey::Kek(id), &target.key).await? {
        Ok(RecoverableKey { installed, .. }) => Ok(GeneratedKek {
            check_value: installed.check_value.ok_or(Reason::Hsm)?,
            wrapped_for_standby: installed.wrapped_for_standby,
        }),
        Err(error) => Err(error),
    })
}

/// Creates a key of a token domain. Returns it wrapped under the transfer key if there is a standby HSM.
pub async fn vault_key(ctx: &HsmBackupContext, key: VaultKey) -> CreateResult<Option<Vec<u8>>> {
    let Some(target) = ctx.backup.backups().target() else { return Ok(ctx.hsm.create_vault_key(key).await) };
    Ok(create_with_backup_copy(ctx, HomeKey::Vault(key), &target.key)
        .await?
        .map(|created| created.installed.wrapped_for_standby))
}

/// Creates a signing key, or finds the one from an earlier attempt. It gets no backup copy if the HSM cannot wrap this
/// key type.
pub async fn signing_key(ctx: &HsmBackupContext, id: ObjectId, scheme: ExactHsmScheme) -> CreateResult<HsmPublicKey> {
    let Some(target) = ctx.backup.backups().target() else { return Ok(ctx.hsm.create_signing_key(id, scheme).await) };
    if let Some((copy, _)) = ctx.vault_store.key_copy(&id.0)? {
        return Ok(Ok(HsmPublicKey::from_spki(scheme, &copy.public_key).map_err(tampered("a public key"))?));
    }
    Ok(match create_with_backup_copy(ctx, HomeKey::Signing(id, scheme), &target.key).await? {
        Ok(created) => Ok(created.public_key.ok_or(Reason::Hsm)?),
        Err(HsmError::Unsupported { .. }) => ctx.hsm.create_signing_key(id, scheme).await,
        // Only a key created without a backup copy has its public key in the HSM. If the public key is missing, the key
        // was created with a copy that a crash lost before it was stored. It is not destroyed, because a rolled-back
        // store looks the same, and in that case the key is in use.
        Err(HsmError::KeyExists { .. }) => match ctx.hsm.create_signing_key(id, scheme).await {
            Err(HsmError::Configuration { .. }) => {
                let detail = "this request was interrupted before its key was backed up: retry with a new request \
                              ID if `tally key list` does not show the key";
                return Err(Refusal::new(Reason::RequestIdConflict).with("detail", detail));
            }
            found => found,
        },
        Err(error) => Err(error),
    })
}

/// Stores an imported signing key, and starts its backup. Every step can be repeated.
pub async fn imported_key(ctx: &HsmBackupContext, key: &HsmKeyRecord, source: WrappedSigningKey) -> CreateResult<()> {
    let recovery_key = &ctx.backup.backups().target().ok_or(Reason::BackupFailed)?.key;
    let id = key.object();
    if ctx.vault_store.key_copy(&id.0)?.is_none() {
        let home_key = HomeKey::Signing(id, source.public_key.scheme());
        match ctx.hsm.import_signing_key(id, source, recovery_key.modulus().to_vec()).await {
            Ok(imported) => store_copy(ctx, home_key, recovery_key, &imported).await?,
            Err(error) => return Ok(Err(error)),
        }
    }
    record(ctx, BackupWrite::Maintain(key.name.clone())).await.map(Ok)
}

async fn create_with_backup_copy(
    ctx: &HsmBackupContext,
    key: HomeKey,
    recovery_key: &RecoveryKey,
) -> CreateResult<RecoverableKey> {
    // Fail early. A new version could not wrap without its backup, whereas the previous version still can.
    check_backup_dir(ctx)?;
    let created = ctx.hsm.create_recoverable(key, recovery_key.modulus().to_vec()).await;
    if let Ok(created) = &created {
        store_copy(ctx, key, recovery_key, created).await?;
    }
    Ok(created)
}

async fn store_copy(
    ctx: &HsmBackupContext,
    key: HomeKey,
    recovery_key: &RecoveryKey,
    created: &RecoverableKey,
) -> Result<(), Refusal> {
    let copy = KeyCopy {
        object: key.object().to_vec(),
        recovery_key: recovery_key.id().0.to_vec(),
        carrier: created.carrier.clone(),
        wrapped: created.wrapped.clone(),
        public_key: created.public_key.as_ref().map(HsmPublicKey::to_spki).unwrap_or_default(),
    };
    record(ctx, BackupWrite::PutCopy(copy)).await
}
