//! Neither a changed profile nor a passing fault may cost a key or its backup.

use crate::imitation::Imitation;
use crate::jobs::{P256, RECOVERY, assert_signs};
use tally_hsm_adapter::Profile;
use tally_ports::hsm::{HomeKey, Hsm as _, IndexKeyId, ObjectId, VaultHsm as _, VaultKey};
use tally_softhsm_tests::pair::secret;
use tally_softhsm_tests::process::wait;
use tally_softhsm_tests::{Kind as _, SoftHsm};

#[test]
fn an_index_key_survives_a_change_of_the_hmac_mechanism() {
    let vendors = Profile::parse(&format!("hmac_key_gen_mechanism = 0x350\n{}", SoftHsm::PROFILE)).unwrap();
    let index = IndexKeyId([1; 16]);
    for (before, after) in [(None, Some(vendors.clone())), (Some(vendors), None)] {
        let mut device = Imitation::new("");
        device.config.profile = before;
        let hsm = device.start().unwrap();
        RECOVERY.create(&hsm, HomeKey::Vault(VaultKey::Index(index))).unwrap();
        let prints = wait(hsm.fingerprints(index, vec![secret()])).unwrap();
        drop(hsm);

        device.config.profile = after;
        let hsm = device.start().unwrap();
        assert!(wait(hsm.fingerprints(index, vec![secret()])).unwrap() == prints);
    }
}

#[test]
fn two_storage_errors_do_not_cost_a_signing_key_its_backup() {
    let device = Imitation::new("");
    let hsm = device.start().unwrap();
    let id = ObjectId([1; 16]);
    // Both attempts to store the key fail. The control between them unwraps twice.
    device.faults.set("C_UnwrapKey rv=0x30 count=1\nC_UnwrapKey rv=0x30 skip=2 count=1");
    let backup = RECOVERY.create(&hsm, HomeKey::Signing(id, P256)).unwrap();

    wait(hsm.destroy_signing_key(id, P256)).unwrap();
    RECOVERY.restore(&hsm, HomeKey::Signing(id, P256), &backup).unwrap();
    assert_signs(&hsm, id, &backup.public_key.unwrap());
}
