//! Restores threshold keys. The backup directory is untrusted. The roster authenticates the quorum certificate, the
//! certificate authenticates the key record, and the record authenticates the share.

use super::{Restored, Restoring, create_sealing_key};
use crate::disk::commit;
use crate::node::backups::Stored;
use crate::node::keys::NoShare;
use crate::node::{Node, now};
use anyhow::{Context as _, bail, ensure};
use prost::Message as _;
use std::collections::BTreeMap;
use tally_audit::What;
use tally_domain::key::end::KeyEndCertificate;
use tally_domain::key::epoch::EpochCertificate;
use tally_domain::key::{KeyCertificate, KeyRecord, KeyState};
use tally_domain::ports::hsm::SealingKeyId;
use tally_domain::ports::store::{EpochWrite, Step, Write};
use tally_domain::{DerivationPath, KeyName};
use tally_mpc::BareShare;
use tally_recovery::{Kind, Opener as _, RecoveryError, share};

/// The backup files for one key name, with their key records.
type Files<'a> = [(&'a Stored, &'a KeyRecord)];

/// Restores each threshold key in the backup directory.
pub(super) async fn restore(restoring: &Restoring, restored: &mut Restored) {
    let mut by_name: BTreeMap<&KeyName, Vec<_>> = BTreeMap::new();
    for (stored, record) in restoring.files.iter().filter_map(|stored| Some((stored, stored.record.as_deref()?))) {
        by_name.entry(&record.name).or_default().push((stored, record));
    }
    for (name, files) in by_name {
        match one(restoring, name, &files).await {
            Ok(done) => restored.done.push(format!("key {name}: {done}")),
            Err(error) => {
                let word = error.downcast_ref().map(|error| format!(" ({})", RecoveryError::word(error)));
                restored.failed.push(format!("key {name}: {error:#}{}", word.unwrap_or_default()));
            }
        }
    }
}

async fn one(restoring: &Restoring, name: &KeyName, files: &Files<'_>) -> anyhow::Result<String> {
    let node = &restoring.node;
    check_ends(restoring, files)?;
    let Some((record, certificate)) = latest(restoring, name, files)? else {
        ensure!(files.iter().any(|(stored, _)| stored.label.kind == Kind::End), NO_CERTIFICATE);
        return Ok(ENDED.into());
    };
    let epoch = record.epoch.0;
    if node.key_ends.get(name).is_some() || has_ended(files, &record) {
        return Ok(ENDED.into());
    }
    if node.keys.bare(&record, node.name(), &*node.store, &*node.hsm).await.is_ok() {
        return Ok(format!("this node has its share of epoch {epoch} already"));
    }
    let leave = leave_older(node, &record, &certificate).await?;
    let (sealed_share, done) = match open(restoring, files, &record)? {
        Some(share) => {
            (seal(node, &record, &share).await?, format!("restored; it signs after `tally key refresh {name}`"))
        }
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
        Step {
            writes: leave.into_iter().chain([write]).collect(),
            leaves: vec![node.leaf(What::KeyActive { certificate })],
        },
    )
    .await?;
    // Show the public key as `tally key list` does. For Taproot, that is the output key.
    let shown = tally_mpc::derive(record.scheme, &record.public_key, &record.chain_code, &DerivationPath::default())?;
    Ok(format!("epoch {epoch} of public key {} is {done}", hex::encode(shown.public_key)))
}

const ENDED: &str = "it was retired or destroyed, and is not restored";

const NO_CERTIFICATE: &str = "the backup directory has its share but no quorum certificate. Copy `certificate.*` from another node's backup directory. If no node has one, the key never became active: remove the share's file";

/// Verifies the quorum certificate of each retirement or destruction. Otherwise a forged file could prevent a key from
/// being restored.
fn check_ends(Restoring { node, medium, .. }: &Restoring, files: &Files<'_>) -> anyhow::Result<()> {
    for (Stored { file, .. }, record) in files.iter().filter(|(stored, _)| stored.label.kind == Kind::End) {
        let certificate: KeyEndCertificate = share::certificate(&medium.read(file)?)?;
        let vote = node.bundle().roster().open_past(|then| certificate.open(then));
        ensure!(
            vote.is_ok_and(|vote| vote.record == record.identity()),
            "cannot verify {file} against the roster: remove it, and create the grant again"
        );
    }
    Ok(())
}

/// Returns the write that abandons an older epoch, left by an earlier restore from a stale copy. A share that can still
/// sign is never replaced, because only votes prove that the key has switched epochs.
async fn leave_older(node: &Node, record: &KeyRecord, holders: &KeyCertificate) -> anyhow::Result<Option<Write>> {
    let Some(older) = node.keys.get(&record.name).filter(|held| held.record.epoch < record.epoch) else {
        return Ok(None);
    };
    let present = node.keys.unseal(&older.record, node.name(), &*node.store, &*node.hsm).await;
    ensure!(
        matches!(present, Err(NoShare::Hollow | NoShare::Missing)),
        "this node has a share of epoch {}: start it, so that it fetches the later epoch from its peers, then restore again",
        older.record.epoch.0
    );
    let certificate = EpochCertificate { holders: holders.clone(), votes: Vec::new() }.encode_to_vec();
    let switch = EpochWrite::Switch { holders: holders.encode_to_vec(), certificate, at: now() };
    Ok(Some(Write::Epoch(Box::new(record.clone()), switch)))
}

fn has_ended(files: &Files<'_>, key: &KeyRecord) -> bool {
    files.iter().any(|(stored, record)| stored.label.kind == Kind::End && record.public_key == key.public_key)
}

/// The latest certified key record in the backup directory or the store.
fn latest(
    restoring: &Restoring,
    name: &KeyName,
    files: &Files<'_>,
) -> anyhow::Result<Option<(KeyRecord, KeyCertificate)>> {
    let Restoring { node, medium, .. } = restoring;
    let mut certificates = Vec::new();
    for (stored, _) in
        files.iter().filter(|(stored, record)| stored.label.kind == Kind::Certificate && !has_ended(files, record))
    {
        certificates.push(share::certificate::<KeyCertificate>(&medium.read(&stored.file)?)?);
    }
    if let Some(known) =
        node.store.key(name)?.filter(|row| row.state == KeyState::Active).and_then(|row| row.certificate)
    {
        certificates.push(KeyCertificate::decode(known.as_slice())?);
    }
    let mut latest: Option<(KeyRecord, KeyCertificate)> = None;
    for certificate in certificates {
        let record = node.bundle().roster().open_past(|then| certificate.open(then));
        let record = record.context(
            "the key's quorum certificate does not verify against the roster or its history, and may be forged. If \
             former machines signed it, copy them from a trusted bundle into [[earlier]]",
        )?;
        let is_one =
            record.name == *name && latest.as_ref().is_none_or(|(other, _)| other.public_key == record.public_key);
        ensure!(is_one, "two different keys have this name: restore into a cluster that has not reused the name");
        if latest.as_ref().is_none_or(|(other, _)| other.epoch < record.epoch) {
            latest = Some((record, certificate));
        }
    }
    Ok(latest)
}

/// Decrypts this node's share of `record`. Returns `None` if the node is not a holder.
fn open(restoring: &Restoring, files: &Files<'_>, record: &KeyRecord) -> anyhow::Result<Option<BareShare>> {
    let Restoring { node, medium, grant, .. } = restoring;
    let (key, me) = (record.name.clone(), node.name());
    let Some(party) = record.party(me) else { return Ok(None) };
    let own = || files.iter().filter(|(stored, _)| stored.label.kind == Kind::Share && stored.label.node == *me);
    let fitting = own().filter(|(_, of)| *of == record).max_by_key(|(stored, _)| stored.recovery_key == grant.id());
    let Some((stored, _)) = fitting else {
        match own().map(|(_, of)| of.epoch).filter(|epoch| *epoch < record.epoch).max() {
            Some(found) => bail!(RecoveryError::OlderEpoch { key, found: found.0, current: record.epoch.0 }),
            None => bail!("the backup directory has no share of epoch {}: use `tally key repair`", record.epoch.0),
        }
    };
    let share = BareShare::new(record, party, &medium.read(&stored.file)?.open(grant)?);
    Ok(Some(share.map_err(|_| RecoveryError::WrongShare { key, node: me.clone() })?))
}

async fn seal(node: &Node, record: &KeyRecord, share: &BareShare) -> anyhow::Result<Vec<u8>> {
    let id = SealingKeyId::of(&record.name, record.epoch, &record.request_id);
    create_sealing_key(&*node.hsm, id).await?;
    Ok(node.hsm.seal(id, record.share_aad(node.name()).0.to_vec(), share.to_bytes()).await?)
}
