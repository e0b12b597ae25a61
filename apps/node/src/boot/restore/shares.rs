//! Restores threshold keys. The backup directory is untrusted. The roster's node keys authenticate the quorum
//! certificate, the certificate authenticates the key record, and the record authenticates the share.

use super::{RestoreContext, RestoreReport, create_sealing_key};
use crate::clock::now;
use crate::features::backup::state::StoredBackup;
use crate::node::Node;
use crate::state::disk::commit;
use crate::state::keys::ShareError;
use anyhow::{Context as _, bail, ensure};
use prost::Message as _;
use std::collections::BTreeMap;
use tally_audit::EventBody;
use tally_backup_format::{BackupKind, Decryptor as _, RecoveryError, share};
use tally_domain::key::end::RetirementCertificate;
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::key::{KeyCertificate, KeyRecord, KeyState};
use tally_domain::{DerivationPath, KeyName};
use tally_mpc::BareShare;
use tally_ports::hsm::SealingKeyId;
use tally_ports::store::{EpochWrite, Write, WriteBatch};

/// The backup files for one key name, with their key records.
type Files<'a> = [(&'a StoredBackup, &'a KeyRecord)];

/// Restores each threshold key in the backup directory.
pub(super) async fn restore(context: &RestoreContext, report: &mut RestoreReport) {
    let mut by_name: BTreeMap<&KeyName, Vec<_>> = BTreeMap::new();
    for (stored, record) in context.files.iter().filter_map(|stored| Some((stored, stored.record.as_deref()?))) {
        by_name.entry(&record.name).or_default().push((stored, record));
    }
    for (name, files) in by_name {
        match restore_key(context, name, &files).await {
            Ok(message) => report.succeeded.push(format!("key {name}: {message}")),
            Err(error) => {
                let code = error.downcast_ref().map(|error| format!(" ({})", RecoveryError::code(error)));
                report.failed.push(format!("key {name}: {error:#}{}", code.unwrap_or_default()));
            }
        }
    }
}

async fn restore_key(context: &RestoreContext, name: &KeyName, files: &Files<'_>) -> anyhow::Result<String> {
    let node = &context.node;
    verify_retirements(context, files)?;
    let Some((record, certificate)) = latest(context, name, files)? else {
        ensure!(files.iter().any(|(stored, _)| stored.label.kind == BackupKind::Retirement), NO_CERTIFICATE);
        return Ok(RETIRED_MESSAGE.into());
    };
    let epoch = record.epoch.0;
    if node.retirements.get(name).is_some() || is_retired(files, &record) {
        return Ok(RETIRED_MESSAGE.into());
    }
    if node.keys.unseal_bare(&record, node.name(), &*node.store, &*node.hsm).await.is_ok() {
        return Ok(format!("this node has its share of epoch {epoch} already"));
    }
    let abandon = abandon_older_epoch(node, &record, &certificate).await?;
    let (sealed_share, message) = match decrypt_share(context, files, &record)? {
        Some(share) => (
            encrypt_share(node, &record, &share).await?,
            format!("restored; it signs after `tally key refresh {name}`"),
        ),
        None => (Vec::new(), "known; this node holds no share of it".into()),
    };
    let write = Write::PutKey {
        name: name.clone(),
        request: record.request_id,
        record: record.to_bytes(),
        certificate: certificate.encode_to_vec(),
        sealed_share,
        at: now(),
    };
    commit(
        node,
        WriteBatch {
            writes: abandon.into_iter().chain([write]).collect(),
            log_entries: vec![node.log_entry(EventBody::KeyActive { certificate })],
        },
    )
    .await?;
    // Show the public key as `tally key list` does. For Taproot, that is the output key.
    let derived = tally_mpc::derive(record.scheme, &record.public_key, &record.chain_code, &DerivationPath::default())?;
    Ok(format!("epoch {epoch} of public key {} is {message}", hex::encode(derived.public_key)))
}

const RETIRED_MESSAGE: &str = "it was retired or destroyed, and is not restored";

const NO_CERTIFICATE: &str = "the backup directory has its share but no quorum certificate. Copy `certificate.*` \
     from another node's backup directory. If no node has one, the key never became active: remove the share's file";

/// Verifies the quorum certificate of each retirement or destruction. Otherwise a forged file could prevent a key from
/// being restored.
fn verify_retirements(
    RestoreContext { node, backup_dir, .. }: &RestoreContext,
    files: &Files<'_>,
) -> anyhow::Result<()> {
    for (StoredBackup { file, .. }, record) in
        files.iter().filter(|(stored, _)| stored.label.kind == BackupKind::Retirement)
    {
        let certificate: RetirementCertificate = share::certificate(&backup_dir.read(file)?)?;
        let vote = node.bundle().roster().verify_with_history(|roster| certificate.verify(roster));
        ensure!(
            vote.is_ok_and(|vote| vote.record == record.identity()),
            "cannot verify {file} against the roster: remove it, and create the grant again"
        );
    }
    Ok(())
}

/// Returns the write that abandons an older epoch, left by an earlier restore from a stale copy. A share that can still
/// sign is never replaced, because only votes prove that the key has switched epochs.
async fn abandon_older_epoch(
    node: &Node,
    record: &KeyRecord,
    holders: &KeyCertificate,
) -> anyhow::Result<Option<Write>> {
    let Some(older) = node.keys.get(&record.name).filter(|entry| entry.record.epoch < record.epoch) else {
        return Ok(None);
    };
    let current_share = node.keys.unseal(&older.record, node.name(), &*node.store, &*node.hsm).await;
    ensure!(
        matches!(current_share, Err(ShareError::FromBackup | ShareError::Missing)),
        "this node has a share of epoch {}: start it, and have it accepted if it is fenced, so that it fetches the later \
         epoch from its peers; then restore again",
        older.record.epoch.0
    );
    let certificate = EpochCertificate { holders: holders.clone(), votes: Vec::new() }.encode_to_vec();
    let switch = EpochWrite::Switch { key_certificate: holders.encode_to_vec(), certificate, at: now() };
    Ok(Some(Write::Epoch(Box::new(record.clone()), switch)))
}

fn is_retired(files: &Files<'_>, key: &KeyRecord) -> bool {
    files
        .iter()
        .any(|(stored, record)| stored.label.kind == BackupKind::Retirement && record.public_key == key.public_key)
}

/// The latest certified key record in the backup directory or the store.
fn latest(
    context: &RestoreContext,
    name: &KeyName,
    files: &Files<'_>,
) -> anyhow::Result<Option<(KeyRecord, KeyCertificate)>> {
    let RestoreContext { node, backup_dir, .. } = context;
    let mut certificates = Vec::new();
    for (stored, _) in files
        .iter()
        .filter(|(stored, record)| stored.label.kind == BackupKind::Certificate && !is_retired(files, record))
    {
        certificates.push(share::certificate::<KeyCertificate>(&backup_dir.read(&stored.file)?)?);
    }
    if let Some(stored_certificate) =
        node.store.key(name)?.filter(|row| row.state == KeyState::Active).and_then(|row| row.certificate)
    {
        certificates.push(KeyCertificate::decode(stored_certificate.as_slice())?);
    }
    let mut latest: Option<(KeyRecord, KeyCertificate)> = None;
    for certificate in certificates {
        let record = node.bundle().roster().verify_with_history(|roster| certificate.verify(roster));
        let record = record.context(
            "the key's quorum certificate does not verify against the roster or its history, and may be forged. If \
             former machines signed it, copy them from a trusted bundle into [[earlier]]",
        )?;
        let is_same_key =
            record.name == *name && latest.as_ref().is_none_or(|(other, _)| other.public_key == record.public_key);
        ensure!(is_same_key, "two different keys have this name: restore into a cluster that has not reused the name");
        if latest.as_ref().is_none_or(|(other, _)| other.epoch < record.epoch) {
            latest = Some((record, certificate));
        }
    }
    Ok(latest)
}

/// Decrypts this node's share of `record`. Returns `None` if the node is not a holder.
fn decrypt_share(context: &RestoreContext, files: &Files<'_>, record: &KeyRecord) -> anyhow::Result<Option<BareShare>> {
    let RestoreContext { node, backup_dir, grant, .. } = context;
    let key = record.name.clone();
    let me = node.name();
    let Some(party) = record.party(me) else { return Ok(None) };
    let own_share_files =
        || files.iter().filter(|(stored, _)| stored.label.kind == BackupKind::Share && stored.label.node == *me);
    let matching = own_share_files()
        .filter(|(_, file_record)| *file_record == record)
        .max_by_key(|(stored, _)| stored.recovery_key == grant.id());
    let Some((stored, _)) = matching else {
        match own_share_files().map(|(_, file_record)| file_record.epoch).filter(|epoch| *epoch < record.epoch).max() {
            Some(found) => bail!(RecoveryError::OlderEpoch { key, found: found.0, current: record.epoch.0 }),
            None => bail!("the backup directory has no share of epoch {}: use `tally key repair`", record.epoch.0),
        }
    };
    let share = BareShare::new(record, party, &backup_dir.read(&stored.file)?.open(grant)?);
    Ok(Some(share.map_err(|_| RecoveryError::WrongShare { key, node: me.clone() })?))
}

async fn encrypt_share(node: &Node, record: &KeyRecord, share: &BareShare) -> anyhow::Result<Vec<u8>> {
    let id = SealingKeyId::derive(&record.name, record.epoch, &record.request_id);
    create_sealing_key(&*node.hsm, id).await?;
    Ok(node.hsm.seal(id, record.share_aad(node.name()).0.to_vec(), share.to_bytes()).await?)
}
