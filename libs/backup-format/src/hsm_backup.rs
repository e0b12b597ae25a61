//! HSM key backups, for the keys and token domains that exist only on their home node.
//!
//! Each machine signs one manifest, which holds the digest of each key's file. A token domain's file holds the digests
//! of its pages. A missing, changed, outdated or forged file is therefore detected.
//!
//! A "page" is a numbered group of a token domain's rows, stored in its own file. An "image" is the backed-up copy of
//! database rows. A "copy" is an HSM key wrapped under a single-use AES "carrier" key, which is in turn encrypted to
//! the recovery key. A `Draft` is a backup file before encryption.

use crate::{Backup, BackupKind, Decryptor, Draft, Label, RecoveryError};
use prost::Message;
use rand_core::CryptoRng;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::backup_image::{KeyImage, PageImage};
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::{Envelope, SigningKey, VerifyingKey};
use tally_domain::hsm_object::{HomeKey, VaultKey};
use tally_domain::quorum::Tolerance;
use tally_domain::roster::{NodeRole, Roster, RosterNode};
use tally_domain::{ClusterId, Digest, HsmKeyRecord, KeyName, Material, NodeName, SecretBytes, UnixMillis};
use tally_formats::ManifestBody;

/// DSSE payload type of a manifest.
const MANIFEST_TYPE: &str = "application/vnd.tally.home-manifest.v1+protobuf";

/// The first half of a label's id names the machine, the second half the file.
const MACHINE_BYTES: usize = 16;

/// The field of a domain's file with the start of each page's digest, so that a folder can be checked without any key.
const PAGES_FIELD: &str = "pages";

/// The length of each digest prefix in that field. It is long enough to rule out accidental matches, and short enough
/// that the largest page list fits in a header.
const PAGE_PREFIX_BYTES: usize = 8;

/// The field of a key's file that names a former recovery key, if a copy is still under one.
const FORMER_KEY_FIELD: &str = "former-key";

/// One of the machines that have run under a node's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    cluster: ClusterId,
    node: NodeName,
    identity: VerifyingKey,
    id: Digest,
}

/// The list of everything that a machine has backed up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The sequence number among the machine's manifests.
    pub generation: u64,
    pub created_at: UnixMillis,
    /// The digest of each key's file.
    pub keys: BTreeMap<KeyName, Digest>,
}

impl Machine {
    pub fn new(cluster: ClusterId, node: NodeName, identity: VerifyingKey) -> Self {
        Self { cluster, node, id: Digest::of(identity.to_string().as_bytes()), identity }
    }

    /// Returns all machines that have run under this node name, newest first.
    pub fn all(roster: &Roster, node: &NodeName) -> Vec<Self> {
        let roster_entries = roster.history().filter_map(|past_roster| past_roster.node(node));
        let mut all: Vec<_> =
            roster_entries.map(|n| Self::new(roster.cluster.clone(), n.name.clone(), n.identity.clone())).collect();
        all.dedup();
        all
    }

    pub fn identity(&self) -> &VerifyingKey {
        &self.identity
    }

    /// Whether a file's label claims that it is from this machine.
    pub fn matches_label(&self, label: &Label) -> bool {
        is_hsm_backup(label.kind) && label.id.0.first_chunk::<MACHINE_BYTES>() == self.id.0.first_chunk()
    }

    /// The label of its manifest, which each new one replaces.
    pub fn manifest_label(&self) -> Label {
        let cluster = self.cluster.clone();
        let node = self.node.clone();
        Label { kind: BackupKind::Manifest, cluster, name: node.to_string(), node, version: 1, id: self.id }
    }

    /// Returns a new, unique label. The previous file must not be overwritten, because the last manifest still refers
    /// to it.
    fn fresh_label(&self, kind: BackupKind, name: &KeyName, version: u64, rng: &mut impl CryptoRng) -> Label {
        let mut label = Label { kind, name: name.to_string(), version, ..self.manifest_label() };
        rng.fill_bytes(label.id.0.split_at_mut(MACHINE_BYTES).1);
        label
    }

    /// Builds the unencrypted backup of one page of a token domain's rows.
    pub fn page_draft(&self, name: &KeyName, number: u32, page: &PageImage, rng: &mut impl CryptoRng) -> Draft {
        let label = self.fresh_label(BackupKind::Cards, name, number.into(), rng);
        Draft { label, fields: BTreeMap::new(), wrapped: Vec::new(), secret: SecretBytes::new(page.encode_to_vec()) }
    }

    /// Builds the unencrypted backup of a key. `generation` is the sequence number of the manifest that will list it.
    pub fn key_draft(
        &self,
        record: &HsmKeyRecord,
        image: &KeyImage,
        generation: u64,
        recovery_key: Digest,
        rng: &mut impl CryptoRng,
    ) -> Draft {
        let label = self.fresh_label(backup_kind(record), &record.name, generation, rng);
        let copies = image.copies.iter().filter(|copy| copy.recovery_key == recovery_key.0);
        let wrapped = copies.map(|copy| copy.carrier.clone()).collect();
        let mut fields = BTreeMap::new();
        if label.kind == BackupKind::Domain {
            let prefixes = image.pages.iter().filter_map(|page| page.digest.get(..PAGE_PREFIX_BYTES));
            fields.insert(PAGES_FIELD.into(), prefixes.map(hex::encode).collect());
        }
        if let Err(RecoveryError::FormerKey { needed }) = check_recovery_key(image, recovery_key) {
            fields.insert(FORMER_KEY_FIELD.into(), needed.to_string());
        }
        Draft { label, fields, wrapped, secret: SecretBytes::new(image.encode_to_vec()) }
    }

    /// The file of a manifest, signed with a boot key of this machine.
    pub fn manifest_draft(&self, manifest: &Manifest, boot_key: &SigningKey, boot_cert: &Envelope) -> Draft {
        let keys = manifest.keys.iter().map(|(name, file)| (name.to_string(), file.0.to_vec())).collect();
        let body = ManifestBody { generation: manifest.generation, made_ms: manifest.created_at.0, keys };
        let signed = SignedMessage::sign(MANIFEST_TYPE, body.encode_to_vec(), boot_key, boot_cert);
        let fields = [("identity", self.identity.to_string()), ("manifest", hex::encode(signed.encode_to_vec()))];
        let fields = fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Draft { label: self.manifest_label(), fields, wrapped: Vec::new(), secret: SecretBytes::new(Vec::new()) }
    }
}

impl Manifest {
    /// Verifies that the manifest is signed by the machine that it names. The caller checks that the machine is in the
    /// roster.
    ///
    /// # Errors
    /// [`RecoveryError::ForgedManifest`].
    pub fn verify(backup: &Backup) -> Result<(Machine, Self), RecoveryError> {
        Self::read(backup).ok_or(RecoveryError::ForgedManifest)
    }

    fn read(backup: &Backup) -> Option<(Machine, Self)> {
        let Label { cluster, node, .. } = backup.label.clone();
        let identity = VerifyingKey::parse(backup.fields.get("identity")?).ok()?;
        let signer = RosterNode::voter(node.clone(), NodeRole::Signer, identity.clone());
        let single_node_roster =
            Roster::from_voters(cluster.clone(), vec![signer], Tolerance { faulty: 0, restored: 0 });
        let signed = SignedMessage::decode(backup.hex_field("manifest").ok()?.as_slice()).ok()?;
        let body = ManifestBody::decode(signed.open(MANIFEST_TYPE, &single_node_roster).ok()?.1).ok()?;
        let keys = body.keys.iter().map(|(name, file)| Some((KeyName::parse(name).ok()?, Digest::from_slice(file)?)));
        let manifest = Self {
            generation: body.generation,
            created_at: UnixMillis(body.made_ms),
            keys: keys.collect::<Option<_>>()?,
        };
        let machine = Machine::new(cluster, node, identity);
        (machine.manifest_label() == backup.label).then_some((machine, manifest))
    }
}

/// Whether files of this kind belong to a manifest.
pub fn is_hsm_backup(kind: BackupKind) -> bool {
    matches!(
        kind,
        BackupKind::Manifest | BackupKind::Kek | BackupKind::Domain | BackupKind::Cards | BackupKind::HsmSigningKey
    )
}

pub fn backup_kind(record: &HsmKeyRecord) -> BackupKind {
    match record.material {
        Material::Kek { .. } => BackupKind::Kek,
        Material::Tokens { .. } => BackupKind::Domain,
        Material::Signing(_) => BackupKind::HsmSigningKey,
    }
}

/// Names the keys in the HSM that an image needs but has no copy of.
pub fn keys_without_backup(image: &KeyImage) -> Vec<String> {
    let missing = image.live_keys().into_iter().flatten().filter(|(key, _)| image.wrapped_copy(*key).is_none());
    let name = |(key, version)| match key {
        HomeKey::Signing(..) => "the private key".to_owned(),
        HomeKey::Kek(_) | HomeKey::Vault(VaultKey::Wrapping(_)) => format!("KEK version {version}"),
        HomeKey::Vault(VaultKey::Index(_)) => format!("index key version {version}"),
    };
    missing.map(name).collect()
}

/// Rejects an image with copies that only another recovery key can decrypt.
///
/// # Errors
/// [`RecoveryError::FormerKey`].
pub fn check_recovery_key(image: &KeyImage, recovery_key: Digest) -> Result<(), RecoveryError> {
    let mut keys = image.copies.iter().filter_map(|copy| Digest::from_slice(&copy.recovery_key));
    keys.find(|key| *key != recovery_key).map_or(Ok(()), |needed| Err(RecoveryError::FormerKey { needed }))
}

/// Whether a key's file needs only its own recovery key and pages that are among `files`. Decrypts nothing.
pub fn is_complete(key: &Backup, files: &BTreeSet<Digest>) -> bool {
    let is_present = |prefix: &[u8]| {
        let mut lower_bound = Digest([0; 32]);
        lower_bound.0.iter_mut().zip(prefix).for_each(|(to, byte)| *to = *byte);
        files.range(lower_bound..).next().is_some_and(|file| file.0.starts_with(prefix))
    };
    let has_pages =
        || key.hex_field(PAGES_FIELD).is_ok_and(|prefixes| prefixes.chunks(PAGE_PREFIX_BYTES).all(is_present));
    !key.fields.contains_key(FORMER_KEY_FIELD) && (key.label.kind != BackupKind::Domain || has_pages())
}

/// A key's decrypted file.
pub struct KeyFile {
    pub record: HsmKeyRecord,
    /// The key's data from the store.
    pub image: KeyImage,
    /// Its keys in the HSM that are not destroyed.
    pub live_keys: Vec<HomeKey>,
}

/// Finds and decrypts files by the digests in a signed manifest.
pub struct Reader<'a> {
    /// Returns the file with a given digest, if the backup directory has it.
    pub find: &'a dyn Fn(Digest) -> Option<Backup>,
    /// Decrypts files.
    pub decryptor: &'a dyn Decryptor,
}

impl Reader<'_> {
    /// Finds, decrypts and parses the backup file of a key.
    ///
    /// # Errors
    /// [`RecoveryError::FileMissing`], `Damaged`, and those of [`Backup::open`].
    pub fn key(&self, name: &KeyName, file: Digest) -> Result<KeyFile, RecoveryError> {
        let image: KeyImage = self.open(name, None, &file.0)?;
        let record = HsmKeyRecord::from_bytes(&image.record).ok().filter(|record| record.name == *name);
        match (record, image.live_keys()) {
            (Some(record), Some(live)) if image.pages.is_sorted_by(|a, b| a.number < b.number) => {
                Ok(KeyFile { record, image, live_keys: live.into_iter().map(|(key, _)| key).collect() })
            }
            _ => Err(RecoveryError::Damaged { field: "data" }),
        }
    }

    /// Yields a domain's pages from the highest number down. If a row appears twice, the first copy wins.
    pub fn pages(&self, key: &KeyFile) -> impl Iterator<Item = Result<PageImage, RecoveryError>> {
        key.image.pages.iter().rev().map(|page| self.open(&key.record.name, Some(page.number), &page.digest))
    }

    fn open<T: Message + Default>(&self, key: &KeyName, page: Option<u32>, digest: &[u8]) -> Result<T, RecoveryError> {
        let found = Digest::from_slice(digest).and_then(self.find).filter(|backup| backup.digest().0 == digest);
        let backup = found.ok_or_else(|| RecoveryError::FileMissing { key: key.clone(), page })?;
        T::decode(backup.open(self.decryptor)?.expose()).map_err(|_| RecoveryError::Damaged { field: "data" })
    }
}
