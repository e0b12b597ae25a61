//! Tests recovery shares, keys, backups and grants through the crate's public API.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests fail loudly")]

mod hsm_backup;
mod import;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::sync::LazyLock;
use tally_backup_format::RecoveryError::*;
use tally_backup_format::*;
use tally_domain::{Digest, SecretBytes, UnixMillis};

static KEYS: LazyLock<[PrivateKey; 2]> =
    LazyLock::new(|| [(); 2].map(|()| PrivateKey::generate(KeyBits::Development).unwrap()));

fn rng(seed: u64) -> StdRng {
    StdRng::seed_from_u64(seed)
}

/// Returns a recovery key split 3-of-5, and its recovery shares as text.
fn ceremony(key: usize, seed: u64) -> (RecoveryKey, Vec<String>) {
    let (key, shares) = split(&KEYS[key], 3, 5, &mut rng(seed)).unwrap();
    let share_text = |share: &RecoveryShare| String::from_utf8(share.to_text().unwrap().expose().to_vec()).unwrap();
    (RecoveryKey::parse(key.to_pem().as_bytes()).unwrap(), shares.iter().map(share_text).collect())
}

fn unlocked(key: &RecoveryKey, share_texts: &[&String]) -> Result<Digest, RecoveryError> {
    let shares = share_texts
        .iter()
        .map(|share_text| RecoveryShare::parse(share_text.as_bytes()))
        .collect::<Result<Vec<_>, _>>()?;
    unlock(key, &shares).map(|private| private.id())
}

fn backup() -> Backup {
    let cluster = "c".parse().unwrap();
    let node = "n".parse().unwrap();
    let key = KEYS[0].public();
    let draft = Draft {
        label: Label { kind: BackupKind::Kek, cluster, node, name: "../k".into(), version: 2, id: Digest([1; 32]) },
        fields: [("a".into(), "b: c".into()), ("empty".into(), String::new())].into(),
        wrapped: vec![key.encrypt(b"wrapped").unwrap()],
        secret: SecretBytes::new(b"secret".to_vec()),
    };
    Backup::seal(draft, key, UnixMillis(7), &mut rand::rng()).unwrap()
}

fn to_utf16_crlf(text: &str) -> Vec<u8> {
    format!("\u{feff}\n{text}\n").replace('\n', " \r\n").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn any_three_of_five_recovery_shares_unlock_but_two_do_not() {
    let (key, share_texts) = ceremony(0, 1);
    for set in 0..32 {
        let subset: Vec<_> = (0..5).filter(|i| set >> i & 1 == 1).map(|i| &share_texts[i]).collect();
        let expected =
            if subset.len() < 3 { Err(TooFewRecoveryShares { given: subset.len(), needed: 3 }) } else { Ok(key.id()) };
        assert_eq!(unlocked(&key, &subset), expected);
    }
    for (needed, shares) in [(0, 3), (1, 3), (4, 3), (2, RECOVERY_SHARES_MAX + 1)] {
        assert_eq!(split(&KEYS[0], needed, shares, &mut rng(1)).err(), Some(BadSplit { needed, parts: shares }));
    }
}

#[test]
fn error_identifies_a_foreign_recovery_share() {
    let (key, own) = ceremony(0, 1);
    let (_, others) = ceremony(1, 1);
    let (_, forged) = ceremony(0, 2);
    let with = |third| unlocked(&key, &[&own[0], &own[1], third]).unwrap_err();
    assert!(matches!(with(&others[3]), RecoveryShareOfOtherKey { number: 4, .. }));
    assert_eq!(
        (with(&forged[2]), with(&own[1])),
        (RecoveryShareForged { number: 3 }, DuplicateRecoveryShare { number: 2 })
    );
}

#[test]
fn typo_is_located_by_group_and_handwriting_variants_are_accepted() {
    let (key, share_texts) = ceremony(0, 1);
    for group in 1..=11 {
        let mut typed = share_texts[0].clone().into_bytes();
        let at = 4 + 7 * group + group % 6;
        typed[at] = if typed[at] == b'q' { b'p' } else { b'q' };
        assert_eq!(RecoveryShare::parse(&typed).err(), Some(RecoveryShareMistyped { group: Some(group) }));
        typed.remove(at);
        assert_eq!(RecoveryShare::parse(&typed).err(), Some(RecoveryShareLength { found: 65, expected: 66 }));
    }
    let copied =
        format!("# mine\n{}", share_texts[0].replace('0', "o").replace('l', "1").replace(' ', "-\n").to_uppercase());
    key.check_recovery_share(&RecoveryShare::parse(&to_utf16_crlf(&copied)).unwrap(), &[]).unwrap();
}

#[test]
fn backup_decrypts_only_with_its_key_and_only_if_unmodified() {
    let backup = backup();
    assert_eq!(Backup::parse(&to_utf16_crlf(&backup.to_text())).unwrap(), backup);
    assert_eq!(backup.open(&KEYS[0]).unwrap().expose(), b"secret");
    assert!(matches!(backup.open(&KEYS[1]).err(), Some(OtherKey { .. })) && !backup.file_name().contains('/'));
    let changes: [fn(&mut Backup); 5] = [
        |b| b.label.version += 1,
        |b| b.label.node = "other".parse().unwrap(),
        |b| b.label.id.0[0] ^= 1,
        |b| b.fields.clear(),
        |b| b.wrapped.clear(),
    ];
    for change in changes {
        let mut changed = backup.clone();
        change(&mut changed);
        assert_eq!(Backup::parse(changed.to_text().as_bytes()).unwrap().open(&KEYS[0]).err(), Some(DecryptionFailed));
    }
    assert_eq!(Backup::parse(b"tally-backup: 2\n"), Err(Version { version: 2 }));
}

#[test]
fn grant_decrypts_its_files_for_one_machine_only() {
    let granted = backup();
    let mut grant = Grant::new(KEYS[0].id());
    grant.add(&granted, &KEYS[0]).unwrap();
    let draft = grant.to_draft(granted.label.cluster.clone(), granted.label.node.clone());
    let file = Backup::seal(draft, KEYS[1].public(), UnixMillis(8), &mut rng(1)).unwrap();
    assert!(matches!(Grant::open(&file, &KEYS[0]).err(), Some(OtherKey { .. })));
    let grant = Grant::open(&file, &KEYS[1]).unwrap();
    assert_eq!(granted.open(&grant).unwrap().expose(), b"secret");
    assert_eq!(grant.decrypt(&granted.wrapped[0]).unwrap().expose(), b"wrapped");
    assert_eq!(backup().open(&grant).err(), Some(NotGranted));
}

#[test]
fn a_damaged_file_is_refused_or_reads_as_before() {
    let backup = backup();
    let (key, share_texts) = ceremony(0, 1);
    let mut rng = rng(9);
    let mut damage = |text: &str| {
        let mut bytes = text.as_bytes().to_vec();
        let at = rng.random_range(0..text.len());
        match rng.random_range(0..4) {
            0 => bytes[at] ^= 1 << rng.random_range(0..8),
            1 => bytes.insert(at, rng.random()),
            2 => drop(bytes.remove(at)),
            _ => bytes.truncate(at),
        }
        bytes
    };
    for _ in 0..500 {
        assert!(Backup::parse(&damage(&backup.to_text())).ok().is_none_or(|read| read == backup));
        // A file that is cut off after its first block is the public half alone.
        assert!(
            RecoveryKey::parse(&damage(&key.to_pem())).ok().is_none_or(|read| read == key || read == *KEYS[0].public())
        );
    }
    for _ in 0..100 {
        assert!(
            RecoveryShare::parse(&damage(&share_texts[0]))
                .ok()
                .is_none_or(|read| key.check_recovery_share(&read, &[]).is_ok())
        );
    }
}
