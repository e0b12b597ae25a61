//! SoftHSM and Kryoptic in one process.

use tally_softhsm_tests::{Kryoptic, SoftHsm, backups, both, process};

#[test]
fn each_module_decrypts_and_unwraps_the_output_of_the_other() {
    process::alone::<SoftHsm>(
        "each_module_decrypts_and_unwraps_the_output_of_the_other",
        both::each_module_decrypts_and_unwraps_the_output_of_the_other::<SoftHsm, Kryoptic>,
    );
}

#[test]
fn both_modules_work_independently_in_one_process() {
    process::alone::<SoftHsm>(
        "both_modules_work_independently_in_one_process",
        both::both_modules_work_independently_in_one_process::<SoftHsm, Kryoptic>,
    );
}

#[test]
fn kryoptic_works_as_standby_for_softhsm() {
    process::alone::<SoftHsm>(
        "kryoptic_works_as_standby_for_softhsm",
        both::standby_from_another_vendor_unwraps_the_output_of_the_primary::<SoftHsm, Kryoptic>,
    );
}

#[test]
fn softhsm_works_as_standby_for_kryoptic() {
    process::alone::<Kryoptic>(
        "softhsm_works_as_standby_for_kryoptic",
        both::standby_from_another_vendor_unwraps_the_output_of_the_primary::<Kryoptic, SoftHsm>,
    );
}

#[test]
fn kryoptic_restores_the_signing_keys_of_softhsm() {
    process::alone::<SoftHsm>(
        "kryoptic_restores_the_signing_keys_of_softhsm",
        backups::signing_keys_are_restored_on_another_vendors_hsm::<SoftHsm, Kryoptic>,
    );
}

#[test]
fn softhsm_restores_the_signing_keys_of_kryoptic() {
    process::alone::<Kryoptic>(
        "softhsm_restores_the_signing_keys_of_kryoptic",
        backups::signing_keys_are_restored_on_another_vendors_hsm::<Kryoptic, SoftHsm>,
    );
}
