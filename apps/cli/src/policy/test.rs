//! `tally policy test`: runs a bundle's test cases, and reports the thresholds that they do not cover.
//!
//! A threshold here is a number in a rule or limit, such as a maximum amount. Each is moved slightly up and down (one
//! step), and the cases are run again. If all still pass, no case tests that boundary.

use serde_json::{Value, json};
use std::path::Path;
use tally_cli_support::bundle;
use tally_cli_support::output::{CommandOutput, field};
use tally_client::Exit;
use tally_policy_tools::{Case, CaseReport, UntestedThreshold, untested_thresholds};

/// The advice shown when a bundle has no test cases.
const NO_CASES: &str = "\
there are no test cases, so nothing was tested. Add some to tests/NAME.case.toml, such as

  [[case]]
  name = \"a vendor is paid a little\"
  client = \"payout-service\"
  key = \"hot\"
  at = 2026-11-21T12:00:00Z
  transfer = { chain = \"eip155:1\", asset = \"USDC\", amount = \"1\", to = \"0x70997970C51812dc3A010C7d01b50e0d17dc79C8\", fee = \"0.01\" }
  expect = \"permit\"";

pub fn run(dir: &Path) -> anyhow::Result<CommandOutput> {
    let with_dir = |e| anyhow::anyhow!("{}/{e}", dir.display());
    let files = bundle::files(dir)?;
    let bundle = bundle::load(dir, &files)?;
    let cases = Case::load_all(&bundle, &files).map_err(with_dir)?;
    let reports: Vec<_> = cases.iter().map(|case| case.run(&bundle)).collect();
    let failed = reports.iter().filter(|report| report.mismatch.is_some()).count();
    // Varying thresholds needs passing cases. A failing case would flag every change, and an empty suite none.
    let untested = if failed == 0 && !cases.is_empty() {
        untested_thresholds(&files, &cases).map_err(with_dir)?
    } else {
        Vec::new()
    };
    let mut lines: Vec<_> = reports.iter().map(case_line).collect();
    lines.extend(untested.iter().map(|t| field("not covered", describe(t))));
    lines.push(match (failed, reports.len(), untested.len()) {
        (0, 0, _) => NO_CASES.into(),
        (0, all, 0) => format!("{all} cases passed; they detect a one-step change to any threshold"),
        (0, all, untested) => {
            format!("{all} cases passed; they do not detect {untested} one-step changes to thresholds")
        }
        (failed, all, _) => format!("{failed} of {all} cases failed"),
    });
    let json = json!({
        "cases": reports.iter().map(case_json).collect::<Vec<_>>(),
        "failed": failed,
        "unnoticed": untested.iter().map(|t| json!({
            "file": t.file, "line": t.location.line, "column": t.location.column, "is": t.current, "could_be": t.mutated,
        })).collect::<Vec<_>>(),
    });
    // A run without any test does not pass.
    let exit = if failed == 0 && !reports.is_empty() { Exit::Done } else { Exit::Other };
    Ok(CommandOutput::with_exit(exit, lines.join("\n"), json))
}

pub(super) fn case_json(report: &CaseReport) -> Value {
    let CaseReport { file, name, actual, mismatch, .. } = report;
    let expected = mismatch.as_deref();
    json!({ "file": file, "name": name, "passed": expected.is_none(), "found": actual.as_str(), "expected": expected })
}

pub(super) fn case_line(report: &CaseReport) -> String {
    match &report.mismatch {
        None => field("ok", format!("{}: {}", report.file, report.name)),
        Some(expected) => {
            let message = format!("{}: {}: {}; expected {expected}", report.file, report.name, report.actual);
            field("FAILED", message)
        }
    }
}

fn describe(threshold: &UntestedThreshold) -> String {
    let UntestedThreshold { file, location: place, current: current_value, mutated: mutated_value } = threshold;
    format!("{file}:{}:{}: {current_value} could be {mutated_value}", place.line, place.column)
}
