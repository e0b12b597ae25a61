//! Profiles that the doctor or an operator writes.

use crate::doctor::{Objects, examine};
use crate::imitation::Imitation;
use crate::jobs::{assert_all_work_except, backups};
use tally_hsm_adapter::Profile;
use tally_softhsm_tests::{Kind as _, SoftHsm};

#[test]
fn the_doctor_finds_kwp_without_plaintext_keys_and_leaves_a_nodes_keys_alone() {
    let mut device = Imitation::new("habit no-plain-keys\nhabit kwp 0x210B");
    device.start().unwrap();
    assert!(!device.objects().is_empty());

    examine(&mut device, Objects::Token);
    assert_eq!(device.config.profile.as_ref().unwrap().kwp_mechanism, Some(0x210B));
    backups(&device.start().unwrap()).unwrap();
}

#[test]
fn a_profile_can_name_the_mechanisms_of_an_unknown_vendor() {
    let mut device = Imitation::new("habit kw 0x8000AA01\nhabit kwp 0x8000AA02");
    let text = format!("kw_mechanism = 0x8000AA01\n{}", SoftHsm::PROFILE.replace("0x210A", "0x8000AA02"));
    device.config.profile = Some(Profile::parse(&text).unwrap());
    assert_all_work_except(&device, &[]);
}
