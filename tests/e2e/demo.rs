//! `tally demo` fails when one of its steps does not show what it promises.

use crate::harness::{programs, stock};
use serde_json::Value;
use std::process::Command;
use tally_node::timings::TEST_TIMINGS;

fn assert_demo_passes(store: &str) {
    let mut tally = Command::new(programs::path("tally"));
    let output = tally.args(["--json", "demo", "--store", store]).env(TEST_TIMINGS, "1").output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let steps = report["steps"].as_array().unwrap();
    assert!(steps.len() >= 26 && steps.iter().all(|step| step["verdict"] == "ok"), "{report:#}");
}

#[test]
fn the_demo_passes_on_sqlite() {
    assert_demo_passes("sqlite");
}

#[test]
fn the_demo_passes_on_postgresql_with_a_takeover() {
    assert_demo_passes("postgres");
}
