//! The files of an import, the confirmation of one-time keys, and the encryption of shares.

use super::{KEYS, rng};
use tally_backup_format::RecoveryError;
use tally_backup_format::import::{open, seal};
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::key::import::*;
use tally_domain::{Digest, KeySpec, NodeName, Purpose, Scheme, SecretBytes, Threshold, UnixMillis};

fn node(i: usize) -> NodeName {
    format!("node-{}", i + 1).parse().unwrap()
}

/// The one-time key of node `i` for this name, with `KEYS[key]`.
fn one_time_key(name: &str, i: usize, key: usize) -> OneTimeKey {
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 2).unwrap(), purpose: Purpose::Message };
    let cluster = "test".parse().unwrap();
    let tenant = "acme".parse().unwrap();
    let target = ImportTarget::new(cluster, tenant, name.parse().unwrap(), spec, vec![node(0), node(1)]).unwrap();
    let spki = KEYS[key].public().spki().to_vec();
    let boot_key = SigningKey::ed25519(&[1; 32]);
    OneTimeKey::sign(target, node(i), spki, UnixMillis(1), &boot_key, &Envelope::default())
}

fn request() -> ImportRequest {
    ImportRequest::new(vec![one_time_key("hot", 1, 1), one_time_key("hot", 0, 0)]).unwrap()
}

fn ids(request: &ImportRequest) -> Vec<String> {
    request.keys().iter().map(|key| key.id().to_string()).collect()
}

fn split_file() -> SplitFile {
    let shares = vec![SecretBytes::new(vec![10; 32]), SecretBytes::new(vec![11; 32])];
    let dealt = Dealt { public_key: vec![1; 32], public_shares: vec![vec![2; 32], vec![3; 32]], shares };
    let request = request();
    seal(&request.confirm(&ids(&request)).unwrap(), &dealt, Digest([4; 32]), &mut rng(1)).unwrap()
}

#[test]
fn share_decrypts_only_for_its_node_and_its_public_data() {
    let SplitFile { params, shares, .. } = split_file();
    for i in 0..2 {
        assert_eq!(open(&params, &node(i), &shares[i], &KEYS[i]).unwrap().expose(), [10 + i as u8; 32]);
    }
    let fails = |params: &ImportParams, node_index, share: &[u8], key: usize| {
        open(params, &node(node_index), share, &KEYS[key]).err() == Some(RecoveryError::DecryptionFailed)
    };
    assert!(fails(&params, 0, &shares[1], 0), "swapped ciphertexts");
    assert!(fails(&params, 1, &shares[0], 0), "another node with the same key");
    assert!(fails(&params, 0, &shares[0][..100], 0) && fails(&params, 0, &shares[0][..shares[0].len() - 1], 0));
    let changes: [fn(&mut ImportParams); 9] = [
        |p| p.target.cluster = "other".parse().unwrap(),
        |p| p.target.tenant = "other".parse().unwrap(),
        |p| p.target.name = "other".parse().unwrap(),
        |p| p.target.spec.purpose = Purpose::Transaction,
        |p| p.target.holders.reverse(),
        |p| p.public_key[0] ^= 1,
        |p| p.chain_code.0[0] ^= 1,
        |p| p.public_shares[1][0] ^= 1,
        |p| p.one_time_keys[1].0[0] ^= 1,
    ];
    for (i, change) in changes.into_iter().enumerate() {
        let mut changed = params.clone();
        change(&mut changed);
        assert!(fails(&changed, 0, &shares[0], 0), "change {i}");
    }
}

#[test]
fn every_one_time_key_must_be_confirmed_by_its_id() {
    let ids = ids(&request());
    let request = request();
    let confirm = |ids: &[&str]| request.confirm(&ids.iter().map(|id| id.to_string()).collect::<Vec<_>>()).err();
    let (start, rest) = ids[1].split_at(16);
    let typed = format!(" {}-{} ", start.to_uppercase(), rest.split_at(16).0);
    assert_eq!(confirm(&[&typed, &ids[0]]), None);
    assert_eq!(confirm(&[]), Some(BadImport::Unconfirmed { node: node(0) }));
    assert_eq!(confirm(&[&ids[0], &ids[0]]), Some(BadImport::Unconfirmed { node: node(1) }));
    assert_eq!(confirm(&[&ids[0], ids[1].split_at(31).0]), Some(BadImport::NotAnId { position: 2 }));

    let substituted = ImportRequest::new(vec![one_time_key("hot", 0, 0), one_time_key("hot", 1, 0)]).unwrap();
    let renamed = ImportRequest::new(vec![one_time_key("cold", 0, 0), one_time_key("cold", 1, 1)]).unwrap();
    assert_eq!(substituted.confirm(&ids).err(), Some(BadImport::UnknownId { position: 2 }));
    assert_eq!(renamed.confirm(&ids).err(), Some(BadImport::UnknownId { position: 1 }));

    let collect = |keys: &[(&str, usize)]| {
        ImportRequest::new(keys.iter().map(|(name, i)| one_time_key(name, *i, 0)).collect()).unwrap_err()
    };
    assert_eq!(collect(&[("hot", 0), ("hot", 0)]), BadImport::MissingKey { node: node(1) });
    assert_eq!(collect(&[("hot", 0), ("cold", 1)]), BadImport::MixedKeys);
    assert_eq!(collect(&[("hot", 0), ("hot", 1), ("hot", 1)]), BadImport::MixedKeys);
}

#[test]
fn files_survive_other_editors_and_damage_is_detected() {
    let file = split_file();
    let request = request();
    let text = file.to_text();
    let request_text = request.to_text();
    assert_eq!(ImportRequest::parse(request_text.as_bytes()), Ok(request));
    let windows = format!("\u{feff}See below.\n\n{text}").replace('\n', " \r\n");
    let utf16: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [text.as_bytes(), windows.as_bytes(), &utf16] {
        assert_eq!(SplitFile::parse(saved).as_ref(), Ok(&file));
    }
    let mut changed = text.clone().into_bytes();
    changed[200] = if changed[200] == b'A' { b'B' } else { b'A' };
    for damaged in [&changed, &text.as_bytes()[..text.len() / 2], text.repeat(2).as_bytes()] {
        assert_eq!(SplitFile::parse(damaged), Err(BadImport::Damaged));
    }
    assert!(matches!(SplitFile::parse(request_text.as_bytes()), Err(BadImport::OtherFile { .. })));
    assert_eq!(SplitFile::parse(&vec![b' '; FILE_MAX_BYTES + 1]), Err(BadImport::TooLarge));
}
