//! The backups of a threshold key: a share with its record, the record's certificate, and the key's retirement or
//! destruction.
//!
//! A `Draft` is a backup file before encryption. Its `Label` identifies the item and determines the file name.

use crate::{Backup, BackupKind, Draft, Label, RecoveryError};
use prost::Message;
use std::collections::BTreeMap;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, NodeName, SecretBytes};

pub fn label(kind: BackupKind, record: &KeyRecord, node: &NodeName) -> Label {
    Label {
        kind,
        cluster: record.cluster.clone(),
        node: node.clone(),
        name: record.name.to_string(),
        version: record.epoch.0.into(),
        id: Digest::of(&record.to_bytes()),
    }
}

/// The backup of a node's share, which is its 32-byte scalar.
pub fn draft(record: &KeyRecord, node: &NodeName, scalar: SecretBytes) -> Draft {
    Draft {
        label: label(BackupKind::Share, record, node),
        fields: fields(record, node),
        wrapped: Vec::new(),
        secret: scalar,
    }
}

/// The backup of an encoded certificate, either for the record or for the key's retirement or destruction.
pub fn certificate_draft(kind: BackupKind, record: &KeyRecord, node: &NodeName, certificate: &[u8]) -> Draft {
    let mut fields = fields(record, node);
    fields.insert("certificate".into(), hex::encode(certificate));
    Draft { label: label(kind, record, node), fields, wrapped: Vec::new(), secret: SecretBytes::new(Vec::new()) }
}

/// Returns the encoded record, plus plain copies of the fields that a reader without a Protobuf decoder needs.
fn fields(record: &KeyRecord, node: &NodeName) -> BTreeMap<String, String> {
    let fields = [
        ("record", hex::encode(record.to_bytes())),
        ("scheme", record.scheme.as_str().into()),
        ("threshold", record.threshold.t().to_string()),
        ("party", record.party(node).map_or(0, |party| party.get()).to_string()),
        ("public-key", hex::encode(&record.public_key)),
        ("chain-code", record.chain_code.to_string()),
    ];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The record in a backup.
///
/// # Errors
/// [`RecoveryError::Damaged`] when there is none, or another line of the file contradicts it.
pub fn record(backup: &Backup) -> Result<KeyRecord, RecoveryError> {
    let Label { kind, node, .. } = &backup.label;
    let matches_file = |record: &KeyRecord| {
        label(*kind, record, node) == backup.label
            && fields(record, node).iter().all(|(name, value)| backup.fields.get(name) == Some(value))
    };
    let record = KeyRecord::from_bytes(&backup.hex_field("record")?).ok();
    record.filter(matches_file).ok_or(RecoveryError::Damaged { field: "record" })
}

/// Returns the certificate in a backup. Its signatures are not verified, because that needs a roster.
///
/// # Errors
/// [`RecoveryError::Damaged`].
pub fn certificate<C: Message + Default>(backup: &Backup) -> Result<C, RecoveryError> {
    C::decode(backup.hex_field("certificate")?.as_slice()).map_err(|_| RecoveryError::Damaged { field: "certificate" })
}
