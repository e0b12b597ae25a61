//! `tally demo` fails when one of its steps does not show what it promises.

use crate::harness::{programs, stock};
use serde_json::Value;
use std::process::Command;
use tally_node::timings::TEST_TIMINGS;

fn assert_demo_passes(store: &str) {
    let mut tally = Command::new(programs::path("tally"));
    tally.envs(programs::digest_env());
    let output = tally.args(["--json", "demo", "--store", store]).env(TEST_TIMINGS, "1").output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let steps = report["steps"].as_array().unwrap();
    assert!(steps.len() >= 30 && steps.iter().all(|step| step["verdict"] == "ok"), "{report:#}");
    let assert_shows = |title: &str, shown: &[&str]| {
        let step = steps.iter().find(|step| step["title"].as_str().unwrap().starts_with(title)).unwrap();
        let details = step["details"].to_string();
        assert!(shown.iter().all(|text| details.contains(text)), "{details}");
    };
    assert_shows("a shop charges", &["charged as ch_2", "DENIED VELOCITY_LIMIT", "DENIED POLICY_DENIED", "0 hits"]);
    assert_shows("a key ceremony", &["agrees with the audit logs", "run-imported.html"]);
    assert_shows("the imported wallet", &["sender 0x9858EfFD232B4033E47d90003D41EC34EcaEda94"]);
}

#[test]
fn the_demo_passes_on_sqlite() {
    assert_demo_passes("sqlite");
}

#[test]
fn the_demo_passes_on_postgresql_with_a_takeover() {
    assert_demo_passes("postgres");
}
