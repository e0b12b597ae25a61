//! The rows of the manual's table that say "imitated".

use crate::doctor::{Objects, assert_verdicts_hold};
use crate::imitation::{CLOUDHSM, Imitation, LUNA, LUNA_FOR_EXPORT};
use crate::jobs::{Job, assert_all_work_except};

/// The built-in profile and the doctor's must give the same result.
fn assert_row(rules: &str, refused: &[Job]) {
    assert_all_work_except(&Imitation::new(rules), refused);
    assert_eq!(assert_verdicts_hold(rules, Objects::Session).unwrap(), refused);
}

#[test]
fn cloudhsm_does_every_job() {
    assert_row(CLOUDHSM, &[]);
}

#[test]
fn luna_for_export_does_every_job() {
    assert_row(LUNA_FOR_EXPORT, &[]);
}

#[test]
fn luna_for_cloning_neither_backs_up_nor_imports_signing_keys() {
    assert_row(LUNA, &[Job::Backups, Job::Import]);
}
