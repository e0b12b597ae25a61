//! The Debian package, the wheel and the npm package, built from the current code and used outside the checkout
//! (`clients/test`).

use crate::harness::{programs, stock};
use std::path::Path;
use std::process::Command;
use tally_node::timings::TEST_TIMINGS;

#[test]
fn packaged_programs_sign_for_the_packaged_clients_of_python_and_typescript() {
    let (folder, programs) = (tempfile::tempdir().unwrap(), programs::path("tally").with_file_name(""));
    let mut python = Command::new(stock::for_packages());
    python.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../clients/test/packages.py")).env(TEST_TIMINGS, "1");
    let output = python.arg(programs).arg(stock::anvil()).arg(folder.path()).output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
}

#[test]
fn kubernetes_example_and_package_scripts_are_valid() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("packages/deploy.py");
    let output = Command::new(stock::kubernetes()).arg(script).output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
}
