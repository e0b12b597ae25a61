//! Tests backup manifests and the files that they authenticate.

use super::*;
use tally_backup_format::hsm_backup::{Machine, Manifest, Reader};
use tally_domain::Incarnation;
use tally_domain::boot::{BootCert, PAYLOAD_TYPE};
use tally_domain::dsse::SigningKey;

fn identity(seed: u8) -> SigningKey {
    SigningKey::ed25519(&[seed; 32])
}

fn machine(seed: u8) -> Machine {
    Machine::new("c".parse().unwrap(), "n".parse().unwrap(), identity(seed).verifying_key())
}

fn manifest() -> Manifest {
    Manifest { generation: 3, created_at: UnixMillis(7), keys: [("cards".parse().unwrap(), Digest([1; 32]))].into() }
}

fn sealed(draft: Draft) -> Backup {
    Backup::seal(draft, KEYS[0].public(), UnixMillis(7), &mut rng(0)).unwrap()
}

/// A manifest in the name of machine 1, whose boot key the identity `by` has certified.
fn signed(by: u8) -> Backup {
    let cluster = "c".parse().unwrap();
    let node = "n".parse().unwrap();
    let boot = identity(9);
    let cert = BootCert { cluster, node, incarnation: Incarnation(1), boot_key: boot.verifying_key() };
    sealed(machine(1).manifest_draft(&manifest(), &boot, &identity(by).seal(PAYLOAD_TYPE, cert.to_bytes())))
}

#[test]
fn manifest_verifies_only_as_signed_by_its_machine() {
    let good = signed(1);
    let mut rng = rng(1);
    assert_eq!(Manifest::verify(&good), Ok((machine(1), manifest())));
    assert!(machine(1).matches_label(&good.label) && !machine(2).matches_label(&good.label));
    let mut forged = signed(2);
    assert_eq!(Manifest::verify(&forged), Err(ForgedManifest));
    forged.fields.insert("identity".into(), machine(2).identity().to_string());
    assert_eq!(Manifest::verify(&forged), Err(ForgedManifest));

    let bytes = good.hex_field("manifest").unwrap();
    for at in 0..bytes.len() {
        let mut changed = good.clone();
        let mut bytes = bytes.clone();
        bytes[at] ^= rng.random_range(1..=255);
        changed.fields.insert("manifest".into(), hex::encode(bytes));
        // DSSE does not sign the key ID hint, so some changes have no effect.
        assert!(Manifest::verify(&changed).ok().is_none_or(|opened| opened == (machine(1), manifest())), "{at}");
    }
}

#[test]
fn invalid_key_bytes_are_reported_as_damaged_and_a_wrong_file_as_missing() {
    let name = "cards".parse().unwrap();
    let mut rng = rng(2);
    for length in 0..100 {
        let secret = SecretBytes::new((0..length).map(|_| rng.random_range(0..64)).collect());
        let file = sealed(Draft { label: machine(1).manifest_label(), fields: [].into(), wrapped: vec![], secret });
        let reader = Reader { find: &|_| Some(file.clone()), decryptor: &KEYS[0] };
        assert!(matches!(reader.key(&name, file.digest()), Err(Damaged { .. })));
        assert!(matches!(reader.key(&name, Digest([1; 32])), Err(FileMissing { page: None, .. })));
    }
}

#[test]
fn manifest_has_room_for_40_000_keys_with_the_longest_names() {
    let keys = (0..40_000).map(|n| (format!("{n:064}").parse().unwrap(), Digest([1; 32]))).collect();
    let boot_cert = identity(1).seal(PAYLOAD_TYPE, vec![0; 300]);
    let draft = machine(1).manifest_draft(&Manifest { keys, ..manifest() }, &identity(9), &boot_cert);
    assert_eq!(sealed(draft).percent_full(), 97);
}
