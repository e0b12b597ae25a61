//! Nodes at the HSM level `shares`, set up and used through the command line (`clients/test/small_hsm*.py`).

use crate::packages::run_script;

#[test]
fn doctor_and_setup_accept_a_tpm_and_refuse_what_the_level_cannot_do() {
    run_script("small_hsm.py", |python| python.arg("setup"));
}

#[test]
fn cluster_with_a_tpm_signs_refreshes_archives_and_replaces_a_node_in_both_directions() {
    run_script("small_hsm.py", |python| python.arg("cluster"));
}

#[test]
fn slow_devices_sign_few_checkpoints_and_kills_under_load_fence_nobody() {
    let module = std::env::current_exe().unwrap().with_file_name(p11fault::FILE_NAME);
    run_script("small_hsm_slow.py", |python| python.env("P11FAULT", module));
}
