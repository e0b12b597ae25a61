//! The Debian package and the SDKs, built from the current code and used outside the checkout (`clients/test`).

use crate::harness::{programs, stock};
use std::path::Path;
use std::process::Command;

/// Set by `cargo xtask long tools`.
const LONG_RUN: &str = "TALLY_LONG_RUN";

/// Runs a script of `clients/test` with the programs' directory, then `arguments`, then an empty folder.
fn run_script(name: &str, arguments: &[&Path]) {
    let (folder, mut python) = (tempfile::tempdir().unwrap(), Command::new(stock::for_packages()));
    python.arg("-B").arg(tally_checkout::path("clients/test").join(name));
    python.arg(programs::directory()).args(arguments).arg(folder.path());
    python.env_remove("TALLY_PROFILE").env("NODE_MODULES", stock::typescript_sdk().join("node_modules"));
    if std::env::var_os(LONG_RUN).is_some() {
        python.env("SCHEMATHESIS", stock::schemathesis());
        python.env("ANVIL", stock::anvil()).env("BATCH_PACKAGES", stock::batch_contracts());
    }
    let output = python.output().unwrap();
    println!("{}", stock::output_text(&output));
    assert!(output.status.success(), "{name} failed");
}

#[test]
fn standard_tools_use_the_agent_and_the_module_of_the_debian_package() {
    run_script("packages.py", &[]);
}

#[test]
fn every_sdk_installs_outside_the_checkout_and_passes_the_scenarios() {
    run_script("sdks.py", &[&stock::anvil()]);
}

#[test]
fn kubernetes_example_and_package_scripts_are_valid() {
    let script = tally_checkout::path("tests/e2e/packages/deploy.py");
    let output = Command::new(stock::kubernetes()).arg(script).output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
}
