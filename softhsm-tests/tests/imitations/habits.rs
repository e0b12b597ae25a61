//! Every job under each single habit.

use crate::doctor::{Objects, assert_verdicts_hold};
use crate::imitation::{Imitation, ONLY_MODIFIABLE};
use crate::jobs::{Job, P256, RECOVERY, assert_all_work_except, backups};
use std::time::Duration;
use tally_hsm_adapter::Profile;
use tally_ports::hsm::{HomeKey, Hsm as _, HsmError, ImportHsm as _, ObjectId, OneTimeKeyId};
use tally_softhsm_tests::backups::wrap_for;
use tally_softhsm_tests::process::{wait, wait_at_most, wait_until};
use tally_softhsm_tests::{Kind as _, SoftHsm};

/// Without `restart`, `hsmd` is replaced only after about 20 seconds of failed checks.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(120);

const NEED_WRAPPING: [Job; 6] = [Job::Keks, Job::Cards, Job::StrictCards, Job::Backups, Job::Import, Job::Standby];

#[test]
fn modifiable_keys_do_every_job() {
    assert_all_work_except(&Imitation::new(ONLY_MODIFIABLE), &[]);
}

#[test]
fn refusing_plaintext_keys_with_an_odd_code_stops_no_job() {
    assert_all_work_except(&Imitation::new("habit no-plain-keys 0x6"), &[]);
}

#[test]
fn an_odd_clock_stops_no_job() {
    assert_all_work_except(&Imitation::new("habit odd-clock"), &[]);
}

#[test]
fn slow_signatures_stop_no_job() {
    assert_all_work_except(&Imitation::new("habit slow-signatures 50"), &[]);
}

#[test]
fn backups_and_import_need_wrapping_of_private_keys() {
    assert_all_work_except(&Imitation::new("habit no-private-wrap"), &[Job::Backups, Job::Import]);
}

#[test]
fn backups_and_import_need_kwp() {
    assert_all_work_except(&Imitation::new("habit no-kwp"), &[Job::Backups, Job::Import]);
}

#[test]
fn strict_domains_and_a_standby_need_kw() {
    assert_all_work_except(&Imitation::new("habit no-kw"), &[Job::StrictCards, Job::Standby]);
}

#[test]
fn shares_and_signing_need_no_wrapping() {
    assert_all_work_except(&Imitation::new("habit no-wrap"), &NEED_WRAPPING);
}

#[test]
fn shares_and_signing_need_no_extractable_key() {
    assert_all_work_except(&Imitation::new("habit no-extraction"), &NEED_WRAPPING);
}

#[test]
fn no_node_starts_without_session_objects_and_the_doctor_says_so() {
    assert_eq!(assert_verdicts_hold("habit no-session-objects", Objects::Token), None);
}

#[test]
fn a_passing_fault_is_taken_neither_for_a_habit_nor_for_a_bad_file() {
    let device = Imitation::new("");
    let hsm = device.start().unwrap();
    device.faults.set("C_WrapKey rv=0x5 count=2");
    RECOVERY.create(&hsm, HomeKey::Signing(ObjectId([1; 16]), P256)).unwrap();
    // A busy HSM fails the call twice, and serves the control between them.
    device.faults.set("C_WrapKey rv=0x6 count=1\nC_WrapKey rv=0x6 skip=1 count=1");
    RECOVERY.create(&hsm, HomeKey::Signing(ObjectId([2; 16]), P256)).unwrap();

    wait(hsm.create_one_time_key(OneTimeKeyId([1; 32]), P256)).unwrap();
    let source = wrap_for(&wait(hsm.one_time_keys()).unwrap()[0], P256);
    device.faults.set("C_UnwrapKey rv=0x30 count=1");
    wait(hsm.check_wrapped_key(source.clone())).unwrap();
    device.faults.set("C_UnwrapKey rv=0x30");
    let checked = wait(hsm.check_wrapped_key(source));
    assert!(matches!(checked, Err(HsmError::Device { .. })), "{checked:?}");
}

#[test]
fn a_module_that_stays_dead_after_an_outage_is_reloaded() {
    for restart in [true, false] {
        let mut device = Imitation::new("habit sticky");
        let mut profile = Profile::parse(SoftHsm::PROFILE).unwrap();
        profile.restart = restart;
        device.config.profile = Some(profile);
        let hsm = device.start().unwrap();

        device.faults.set("habit sticky\n* rv=0x30");
        wait_until("an open breaker", || matches!(wait(hsm.sign_identity(vec![1])), Err(HsmError::Down { .. })));
        device.faults.set("habit sticky");
        wait_at_most(RELOAD_TIMEOUT, "service", || wait(hsm.sign_identity(vec![1])).is_ok());
        backups(&hsm).unwrap();
    }
}
