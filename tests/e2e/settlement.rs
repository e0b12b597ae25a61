//! `tally send` and `tally reconcile` with a cluster and real chains (`clients/test/settlement*.py`).

use crate::harness::{programs, stock};
use std::process::Command;

/// With `TALLY_LONG_RUN` set, as by `cargo xtask long settlement`, the script also runs its slow tests.
#[test]
fn payments_land_once_and_are_reconciled() {
    let script = tally_checkout::path("clients/test/settlement.py");
    let (folder, mut python) = (tempfile::tempdir().unwrap(), Command::new(stock::for_packages()));
    python.arg("-B").arg(script).arg(programs::directory()).arg(folder.path());
    let output = python.env_remove("TALLY_PROFILE").env("ANVIL", stock::anvil()).output().unwrap();
    println!("{}", stock::output_text(&output));
    assert!(output.status.success(), "settlement.py failed");
}
