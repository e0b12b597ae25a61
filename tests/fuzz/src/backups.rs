//! Fuzzes backup files and recovery shares. Anyone can compute a checksum or encrypt to a recovery key, so the targets
//! do both, which lets inputs reach the inner parsers.

use crate::target::Verdict;
use crate::{bodies, world};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use tally_backup_format::drill::Receipt;
use tally_backup_format::hsm_backup::{self, KeyFile, Machine, Manifest, Reader};
use tally_backup_format::{
    Backup, BackupKind, Decryptor, Draft, Grant, Label, RecoveryError, RecoveryKey, RecoveryShare, share,
};
use tally_domain::boot::SignedMessage;
use tally_domain::key::KeyCertificate;
use tally_domain::key::end::RetirementCertificate;
use tally_domain::{Digest, KekState, SecretBytes};
use tally_ports::store::hsm_backup::{
    CardImage, DomainImage, DomainKeyImage, KeyCopy, KeyImage, PageImage, PageRef, VersionImage,
};

pub const DICTIONARY: &[&str] = &[
    "\n",
    "\r\n",
    ": ",
    "#",
    "-----",
    "about-",
    "about-pages: ",
    "wrapped: AA==\n",
    "PRIVATE KEY-----",
    "tallypart1",
    "\u{feff}",
];

const SHARE: &[u8] = include_bytes!("../../../apps/recover/tests/format-1/share.tap.1.node-1.b43213abd9b99ccc.backup");
const PEM: &str = include_str!("../../../apps/recover/tests/format-1/recovery-key.4cfcd951.pem");
const RECOVERY_SHARE: &[u8] = include_bytes!("../../../apps/recover/tests/format-1/node-1.part-1");

const MANIFEST_TYPE: &str = "application/vnd.tally.home-manifest.v1+protobuf";

static KEY: LazyLock<RecoveryKey> = LazyLock::new(|| RecoveryKey::parse(PEM.as_bytes()).unwrap());

fn machine() -> Machine {
    Machine::new(world::cluster(), world::node(1), world::identity(1).verifying_key())
}

fn manifest() -> Manifest {
    Manifest { generation: 3, created_at: world::NOW, keys: [(world::key_name(), Digest([1; 32]))].into() }
}

fn manifest_file() -> Backup {
    let (key, cert) = world::boot_key_and_cert(1);
    with_header(machine().manifest_draft(&manifest(), &key, &cert))
}

/// Returns the stored example file with a different header. Encrypting anew would produce different bytes in each run.
fn with_header(Draft { label, fields, wrapped, .. }: Draft) -> Backup {
    let mut backup = Backup::parse(SHARE).unwrap();
    backup.label = label;
    backup.fields = fields;
    backup.wrapped = wrapped;
    backup
}

/// Parses a backup, with a recomputed checksum if necessary, and then everything in it that needs no key.
pub fn file(bytes: &[u8]) -> Verdict {
    let body = &bytes[..bytes.windows(9).rposition(|word| word == b"checksum:").unwrap_or(bytes.len())];
    let repaired = [body, format!("checksum: {}\n", Digest::of(body)).as_bytes()].concat();
    Verdict::from_result(Backup::parse(bytes).or_else(|_| Backup::parse(&repaired)), |backup| {
        assert_eq!(Backup::parse(backup.to_text().as_bytes()).as_ref(), Ok(backup), "the round trip fails");
        assert!(!backup.file_name().contains(['/', '\0']), "a name that leaves the folder");
        let record = share::record(backup);
        if let Ok(record) = &record {
            assert_eq!(Digest::of(&record.to_bytes()), backup.label.id, "the record does not match the label");
        }
        let opened = Manifest::verify(backup);
        assert!(opened.iter().all(|opened| *opened == (machine(), manifest())), "a manifest that nobody signed");
        let certificates = (
            share::certificate::<KeyCertificate>(backup).is_ok(),
            share::certificate::<RetirementCertificate>(backup).is_ok(),
        );
        let complete = hsm_backup::is_complete(backup, &BTreeSet::from([Digest([1; 32])]));
        format!("{:?} {} {} {certificates:?} {complete}", backup.label.kind, record.is_ok(), opened.is_ok())
    })
}

/// A share, a certificate, a manifest, and a domain's file.
pub fn files() -> Vec<Vec<u8>> {
    let record = share::record(&Backup::parse(SHARE).unwrap()).unwrap();
    let (key, cert) = world::boot_key_and_cert(1);
    let certificate =
        KeyCertificate { signed_records: vec![SignedMessage::sign("record", record.to_bytes(), &key, &cert)] };
    let certificate =
        share::certificate_draft(BackupKind::Certificate, &record, &world::node(1), &certificate.encode_to_vec());
    let fields = [("pages".to_owned(), "01".repeat(8))].into();
    let domain = Draft { fields, wrapped: vec![vec![7; 8]], ..draft(BackupKind::Domain, &[]) };
    let backups = [with_header(certificate), manifest_file(), with_header(domain)];
    backups.iter().map(|backup| backup.to_text().into_bytes()).chain([SHARE.to_vec()]).collect()
}

fn draft(kind: BackupKind, secret: &[u8]) -> Draft {
    let label = Label { kind, ..machine().manifest_label() };
    Draft { label, fields: BTreeMap::new(), wrapped: Vec::new(), secret: SecretBytes::new(secret.to_vec()) }
}

fn sealed(kind: BackupKind, secret: &[u8]) -> Result<Backup, RecoveryError> {
    Backup::seal(draft(kind, secret), &KEY, world::NOW, &mut StdRng::seed_from_u64(0))
}

/// Decrypts the output of [`sealed`] without RSA, by regenerating the same file key.
struct FixedKeyOpener;

impl Decryptor for FixedKeyOpener {
    fn id(&self) -> Digest {
        KEY.id()
    }

    fn decrypt(&self, _: &[u8]) -> Result<SecretBytes, RecoveryError> {
        let mut key = [0; 32];
        StdRng::seed_from_u64(0).fill_bytes(&mut key);
        Ok(SecretBytes::new(key.to_vec()))
    }
}

type Read = fn(&[u8]) -> Result<String, RecoveryError>;

/// The readers, by an input's first byte.
const READERS: [Read; 9] = [
    key,
    encrypted_private_key,
    recovery_share,
    recovery_share_bytes,
    receipt,
    grant,
    manifest_body,
    key_image,
    page_image,
];

/// Parses a recovery key, a recovery share, a receipt, or the decrypted contents of a backup.
pub fn recovery_input(bytes: &[u8]) -> Verdict {
    let Some((selector, bytes)) = bytes.split_first() else { return Verdict::Refused("empty".into()) };
    let selector = usize::from(*selector) % READERS.len();
    Verdict::from_result(READERS[selector](bytes), |word| format!("{selector} {word}"))
}

fn key(bytes: &[u8]) -> Result<String, RecoveryError> {
    let key = RecoveryKey::parse(bytes)?;
    assert_eq!(RecoveryKey::parse(key.to_pem().as_bytes()).as_ref(), Ok(&key), "the round trip fails");
    Ok(format!(
        "{:?} {}",
        key.shares_needed(),
        key.check_recovery_share(&RecoveryShare::parse(RECOVERY_SHARE).unwrap(), &[]).is_ok()
    ))
}

/// Parses the input as the encrypted private half of a recovery key, after adding a valid checksum.
fn encrypted_private_key(bytes: &[u8]) -> Result<String, RecoveryError> {
    let checksum = Digest::of(&[&KEY.id().0[..], bytes].concat());
    key(PEM
        .replace(PEM.split("-----").nth(6).unwrap(), &BASE64_STANDARD.encode([bytes, &checksum.0[..]].concat()))
        .as_bytes())
}

fn recovery_share(bytes: &[u8]) -> Result<String, RecoveryError> {
    let recovery_share = RecoveryShare::parse(bytes)?;
    let text = recovery_share.to_text().unwrap();
    assert_eq!(
        RecoveryShare::parse(text.expose()).unwrap().to_text().unwrap().expose(),
        text.expose(),
        "the round trip fails"
    );
    KEY.check_recovery_share(&recovery_share, &[])?;
    assert_eq!(text.expose(), RECOVERY_SHARE.trim_ascii(), "a forged recovery share was accepted");
    Ok(String::new())
}

/// Parses the bytes of a recovery share, after adding a valid checksum.
fn recovery_share_bytes(bytes: &[u8]) -> Result<String, RecoveryError> {
    let text = bech32::encode::<bech32::Bech32m>(bech32::Hrp::parse_unchecked("tallypart"), bytes);
    recovery_share(text.unwrap_or_default().as_bytes())
}

fn receipt(bytes: &[u8]) -> Result<String, RecoveryError> {
    let receipt = Receipt::parse(bytes)?;
    assert_eq!(Receipt::parse(&serde_json::to_vec(&receipt).unwrap()).as_ref(), Ok(&receipt), "the round trip fails");
    Ok(format!("{:?} {}", receipt.outcome, receipt.confirms_shares()))
}

fn grant(bytes: &[u8]) -> Result<String, RecoveryError> {
    let grant = Grant::open(&sealed(BackupKind::Grant, bytes)?, &FixedKeyOpener)?;
    let again = grant.to_draft(world::cluster(), world::node(1)).secret;
    assert!(again.len() <= bytes.len(), "it grants more than it was given");
    Ok(grant.decrypt(b"granted").is_ok().to_string())
}

/// Parses arbitrary bytes as a manifest that the machine has validly signed.
fn manifest_body(bytes: &[u8]) -> Result<String, RecoveryError> {
    let mut file = manifest_file();
    let (key, cert) = world::boot_key_and_cert(1);
    let signed = SignedMessage::sign(MANIFEST_TYPE, bytes.to_vec(), &key, &cert);
    file.fields.insert("manifest".into(), hex::encode(signed.encode_to_vec()));
    Ok(Manifest::verify(&file)?.1.keys.len().to_string())
}

fn key_image(bytes: &[u8]) -> Result<String, RecoveryError> {
    let file = sealed(BackupKind::Kek, bytes)?;
    let key =
        Reader { find: &|_| Some(file.clone()), decryptor: &FixedKeyOpener }.key(&world::key_name(), file.digest())?;
    let keys_without_backup = hsm_backup::keys_without_backup(&key.image);
    let copies = key.live_keys.iter().filter_map(|live| key.image.wrapped_copy(*live));
    assert_eq!(
        keys_without_backup.len() + copies.count(),
        key.live_keys.len(),
        "a key is neither copied nor named as lacking"
    );
    Ok(format!(
        "{} {} {}",
        key.live_keys.len(),
        keys_without_backup.len(),
        hsm_backup::check_recovery_key(&key.image, KEY.id()).is_ok()
    ))
}

fn page_image(bytes: &[u8]) -> Result<String, RecoveryError> {
    let file = sealed(BackupKind::Cards, bytes)?;
    let image =
        KeyImage { pages: vec![PageRef { number: 0, digest: file.digest().0.to_vec() }], ..KeyImage::default() };
    let key = KeyFile { record: bodies::hsm_record(), image, live_keys: Vec::new() };
    let page = Reader { find: &|_| Some(file.clone()), decryptor: &FixedKeyOpener }.pages(&key).next().unwrap()?;
    assert_eq!(PageImage::decode(page.encode_to_vec().as_slice()).unwrap(), page, "the round trip fails");
    Ok(page.cards.len().min(2).to_string())
}

/// One example per parser, prefixed with its index.
pub fn recovery_inputs() -> Vec<Vec<u8>> {
    let encrypted_private_key = BASE64_STANDARD.decode(PEM.split("-----").nth(6).unwrap().replace('\n', "")).unwrap();
    let (_, value) = bech32::decode(&String::from_utf8_lossy(RECOVERY_SHARE).replace([' ', '\n'], "")).unwrap();
    let receipt = Receipt { proven: [Digest([1; 32]).to_string()].into(), ..Receipt::default() };
    let manifest = SignedMessage::decode(manifest_file().hex_field("manifest").unwrap().as_slice()).unwrap();
    let object = vec![1; 16];
    let state = KekState::Enabled.as_str().into();
    let domain_keys = vec![DomainKeyImage { number: 1, object: vec![2; 16], state: 1, ..DomainKeyImage::default() }];
    let image = KeyImage {
        record: bodies::hsm_record().to_bytes(),
        copies: vec![KeyCopy { object: object.clone(), recovery_key: KEY.id().0.to_vec(), ..KeyCopy::default() }],
        versions: vec![VersionImage {
            number: 1,
            object,
            check_value: vec![1, 2, 3],
            state,
            ..VersionImage::default()
        }],
        domain: Some(DomainImage { keks: domain_keys.clone(), index_keys: domain_keys, ..DomainImage::default() }),
        pages: [0, 1].map(|number| PageRef { number, digest: vec![1; 32] }).into(),
        ..KeyImage::default()
    };
    let card = CardImage { token: "tok".into(), data_key: Some(1), sealed: Some(vec![7; 32]), ..CardImage::default() };
    let all: [Vec<u8>; READERS.len()] = [
        PEM.into(),
        encrypted_private_key[..encrypted_private_key.len() - 32].to_vec(),
        RECOVERY_SHARE.into(),
        value,
        serde_json::to_vec(&receipt).unwrap(),
        [&Digest::of(b"granted").0[..], &[0, 32], &[7; 32]].concat(),
        manifest.signed.unwrap().payload,
        image.encode_to_vec(),
        PageImage { cards: vec![card], ..PageImage::default() }.encode_to_vec(),
    ];
    (0..).zip(all).map(|(selector, bytes)| [vec![selector], bytes].concat()).collect()
}
