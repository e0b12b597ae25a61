//! Backups that one make of HSM writes and another restores.

use crate::imitation::{CLOUDHSM, Imitation, LUNA, LUNA_FOR_EXPORT};
use crate::jobs::{P256, RECOVERY, assert_signs};
use tally_ports::hsm::{HomeKey, Hsm as _, HsmError, IndexKeyId, ObjectId, VaultHsm as _, VaultKey};
use tally_softhsm_tests::pair::{check_unwrap, kek, seal_params, secret};
use tally_softhsm_tests::process::wait;

const SOFTHSM: &str = "";
const NO_KW: &str = "habit no-kw";
const NO_KWP: &str = "habit no-kwp";

const ID: ObjectId = ObjectId([2; 16]);
const INDEX: IndexKeyId = IndexKeyId([3; 16]);

fn assert_restores(source: &str, targets: &[&str]) {
    let old_device = Imitation::new(source);
    let old = old_device.start().unwrap();
    let keys = [HomeKey::Signing(ID, P256), HomeKey::Kek(kek(1)), HomeKey::Vault(VaultKey::Index(INDEX))];
    let backups = keys.map(|key| RECOVERY.create(&old, key).unwrap());
    let blob = wait(old.wrap(seal_params(1), secret())).unwrap();
    let prints = wait(old.fingerprints(INDEX, vec![secret()])).unwrap();

    for target in targets {
        let device = Imitation::new(target);
        let new = device.start().unwrap();
        for (key, backup) in keys.into_iter().zip(&backups) {
            RECOVERY.restore(&new, key, backup).unwrap_or_else(|error| panic!("{key:?} on `{target}`: {error}"));
        }

        assert_signs(&new, ID, backups[0].public_key.as_ref().unwrap());
        assert_eq!(wait(new.fingerprints(INDEX, vec![secret()])).unwrap(), prints, "{target}");
        // This shows only that the KEK is the same. The imitations decrypt with IVs of any length, but a device may not.
        assert_eq!(check_unwrap(&new, 1, &blob), Ok(()), "{target}");
    }
}

#[test]
fn backups_of_softhsm_restore_on_other_makes() {
    assert_restores(SOFTHSM, &[CLOUDHSM, LUNA]);
}

#[test]
fn backups_of_cloudhsm_restore_on_other_makes() {
    assert_restores(CLOUDHSM, &[SOFTHSM, LUNA]);
}

#[test]
fn backups_of_luna_restore_on_other_makes() {
    assert_restores(LUNA_FOR_EXPORT, &[SOFTHSM, CLOUDHSM]);
}

#[test]
fn secret_keys_that_were_wrapped_with_kwp_restore_on_makes_with_kw() {
    assert_restores(NO_KW, &[SOFTHSM, CLOUDHSM, LUNA]);
}

#[test]
fn a_kek_moves_between_makes_that_share_no_wrapping_mechanism() {
    let devices = [NO_KW, NO_KWP].map(Imitation::new);
    let [one, other] = devices.each_ref().map(|device| device.start().unwrap());
    for (n, old, new) in [(1, &one, &other), (2, &other, &one)] {
        let backup = RECOVERY.create(old, HomeKey::Kek(kek(n))).unwrap();
        RECOVERY.restore(new, HomeKey::Kek(kek(n)), &backup).unwrap();
        check_unwrap(new, n, &wait(old.wrap(seal_params(n), secret())).unwrap()).unwrap();
    }
}

#[test]
fn a_missing_mechanism_is_named_and_nothing_is_stored() {
    let source = Imitation::new(SOFTHSM);
    let key = HomeKey::Signing(ID, P256);
    let backup = RECOVERY.create(&source.start().unwrap(), key).unwrap();

    let target = Imitation::new(NO_KWP);
    let hsm = target.start().unwrap();
    let before = target.objects();
    let refused = RECOVERY.restore(&hsm, key, &backup);
    assert!(matches!(&refused, Err(HsmError::Unsupported { detail }) if detail.contains("AES-KWP")), "{refused:?}");
    assert!(target.objects() == before);
}
