//! Installs the backup copies of a key in this machine's HSMs.

use super::HsmBackupContext;
use anyhow::{Context as _, ensure};
use tally_backup_format::Decryptor;
use tally_backup_format::hsm_backup::KeyFile;
use tally_domain::SecretBytes;
use tally_ports::hsm::{HomeKey, KekId, KeyCheckValue};
use tally_ports::store::hsm_backup::{KeyCopy, KeyImage, VersionImage};

/// Test message, signed with a restored key. No client message has this prefix.
const PROBE: &[u8] = b"tally/v1/backup-probe";

/// Installs in the HSMs each `wanted` copy that is encrypted to the grant's recovery key. Returns the image with those
/// copies under this node's recovery key, and the KEKs wrapped under its transfer key.
pub(super) async fn install(
    ctx: &HsmBackupContext,
    decryptor: &dyn Decryptor,
    key: &KeyFile,
    wanted: impl Fn(&KeyCopy) -> bool,
) -> anyhow::Result<(Box<KeyImage>, Vec<(KekId, Vec<u8>)>)> {
    let recovery_key = &ctx
        .backup
        .backups()
        .target()
        .context("the node needs a [recovery] section in its configuration to restore this key")?
        .key;
    let mut image = Box::new(key.image.clone());
    let mut standby_copies = Vec::new();
    for copy in image.copies.iter_mut().filter(|copy| copy.recovery_key == decryptor.id().0 && wanted(copy)) {
        let live = key
            .live_keys
            .iter()
            .find(|live| copy.object == live.object())
            .context("the backup file contains a copy that matches none of its live keys")?;
        let carrier_key = decryptor.decrypt(&copy.carrier)?;
        if recovery_key.id() != decryptor.id() {
            copy.carrier = recovery_key.encrypt(carrier_key.expose())?;
            copy.recovery_key = recovery_key.id().0.to_vec();
        }
        standby_copies.extend(install_in_hsms(ctx, key, *live, carrier_key, copy).await?);
    }
    Ok((image, standby_copies))
}

/// Installs one key in the primary and standby HSMs, and checks it against the record. For a KEK with a standby,
/// returns it wrapped under the transfer key.
async fn install_in_hsms(
    ctx: &HsmBackupContext,
    file: &KeyFile,
    key: HomeKey,
    carrier: SecretBytes,
    copy: &KeyCopy,
) -> anyhow::Result<Option<(KekId, Vec<u8>)>> {
    const STANDBY_REJECTED: &str = "the standby HSM did not accept the key";
    let installed = ctx.hsm.restore_key(key, carrier, copy.wrapped.clone()).await?;
    let recorded =
        file.image.versions.iter().find(|version| version.object == copy.object).and_then(VersionImage::read);
    // An HSM that generates its own IVs cannot compute a check value, and returns zeros.
    let nonzero = |value: Option<KeyCheckValue>| value.filter(|value| value.0 != [0; 3]);
    let check_values = nonzero(recorded.map(|version| version.check_value)).zip(nonzero(installed.check_value));
    ensure!(
        check_values.is_none_or(|(recorded, restored_value)| recorded == restored_value),
        "the key restored to the HSM has another check value than the one recorded in the backup"
    );
    match (key, installed.wrapped_for_standby) {
        (HomeKey::Kek(id), Some(standby_copy)) => {
            let standby_value = ctx.hsm.replicate_kek(id, standby_copy.clone()).await.context(STANDBY_REJECTED)?;
            ensure!(Some(standby_value) == installed.check_value, STANDBY_REJECTED);
            return Ok(Some((id, standby_copy)));
        }
        (HomeKey::Vault(key), Some(standby_copy)) => {
            ctx.hsm.replicate_vault_key(key, standby_copy).await.context(STANDBY_REJECTED)?
        }
        (HomeKey::Signing(id, scheme), _) => {
            let probe = scheme.signing_input(PROBE);
            let signature = ctx.hsm.sign(id, scheme, probe.clone()).await?;
            let verifies = file.record.public_key().is_some_and(|public| public.verify(&probe, &signature).is_ok());
            ensure!(verifies, "a test signature by the key restored to the HSM does not match the recorded public key");
        }
        (HomeKey::Kek(_) | HomeKey::Vault(_), None) => {}
    }
    Ok(None)
}
