//! Policy test cases (`tests/*.case.toml`): their results, and which threshold changes they detect.

use crate::common::bundle::*;
use crate::common::treasury::*;
use tally_policy_tools::{Case, CaseReport, UntestedThreshold, untested_thresholds};

const CASES: &str = "tests/payouts.case.toml";

fn run(files: &Files) -> Vec<CaseReport> {
    let bundle = bundle(files);
    let cases = Case::load_all(&bundle, files).unwrap_or_else(|e| panic!("{e}"));
    cases.iter().map(|case| case.run(&bundle)).collect()
}

fn untested(files: &Files) -> Vec<UntestedThreshold> {
    let cases = Case::load_all(&bundle(files), files).unwrap();
    untested_thresholds(files, &cases).unwrap()
}

#[test]
fn example_cases_pass_and_cover_every_threshold() {
    let reports = run(&treasury());
    assert_eq!(reports.len(), 34);
    for report in reports {
        assert_eq!(report.mismatch, None, "{}: {}", report.name, report.actual);
    }
    assert_eq!(untested(&treasury()), []);
}

#[test]
fn failed_case_shows_actual_and_expected_results() {
    let failure = |from: &str, to: &str| {
        let found = run(&changed(CASES, from, to)).into_iter().find(|r| r.mismatch.is_some()).unwrap();
        (found.name, found.actual, found.mismatch.unwrap())
    };
    let (name, found, expected) = failure("expect = \"permit\"", "expect = \"deny\"");
    assert_eq!(name, "a small payout, up to the last unit");
    assert_eq!(found, "permit, by payouts-small, 1000000000 units of hot-usdc-day, 1 units of vendor-hour");
    assert_eq!(expected, "deny, by payouts-small, 1000000000 units of hot-usdc-day, 1 units of vendor-hour");
    let (_, found, expected) = failure("\"1000\", vendor-hour", "\"999\", vendor-hour");
    assert!(found.contains("1000000000 units") && expected.contains("999000000 units"), "{found} {expected}");
    let (_, found, expected) = failure("reason = \"VELOCITY_LIMIT\"", "reason = \"REJECTED\"");
    assert!(found.contains("VELOCITY_LIMIT") && expected.contains("REJECTED"), "{found} {expected}");
    let (_, found, _) = failure("rule = \"payouts-large\"", "rule = \"payouts-small\"");
    assert_eq!(found, "needs approval, by payouts-large, 1001000000 units of hot-usdc-day, 1 units of vendor-hour");
}

#[test]
fn uncovered_thresholds_are_reported() {
    let files = changed(CASES, "amount = \"1001\"", "amount = \"1002\"");
    let location = |line, column| tally_policy::SourceLocation { line, column };
    let expected = UntestedThreshold {
        file: "policy.cedar".into(),
        location: location(8, 54),
        current: "1000".into(),
        mutated: "1001".into(),
    };
    assert_eq!(untested(&files), [expected]);
    let mut none = treasury();
    none.remove(CASES);
    // 1000, 0.05, 500000, 0.05, 6, both limits and "2 of treasury" are mutated up and down. "1 of risk" only goes up,
    // because 0 is invalid.
    let mutations: Vec<_> = untested(&none).into_iter().map(|t| format!("{}>{}", t.current, t.mutated)).collect();
    assert_eq!(mutations.len(), 17, "{mutations:?}");
}

#[test]
fn cases_are_parsed_strictly() {
    let e = |from: &str, to: &str| {
        let files = changed(CASES, from, to);
        let loaded = Case::load_all(&bundle(&files), &files);
        loaded.err().unwrap_or_else(|| panic!("{from} was read")).to_string()
    };
    for (from, to, part) in [
        ("asset = \"USDC\"", "asset = \"USDT\"", "there is no asset `USDT`"),
        ("eip155:1", "eip155:2", "there is no asset `USDC`"),
        ("amount = \"1000\"", "amount = \"0.0000001\"", "is not a valid amount"),
        ("2026-11-21T12:00:00Z", "2026-11-21T12:00:00+01:00", "a UTC timestamp"),
        ("rule = \"payouts-small\"", "rule = \"payouts\"", "there is no rule `payouts`"),
        ("expect = \"permit\"", "expect = \"allow\"", "`permit`, `deny` or `needs approval`"),
        ("\"alice\", \"bob\"", "\"eve\"", "there is no approver `eve`"),
        ("hot-usdc-day =", "hot-usdc =", "there is no limit `hot-usdc`"),
        ("rejected = [\"carol\"]", "refused = [\"carol\"]", "unknown field `refused`"),
        ("expect = \"permit\"", "expect = \"permit\"\nraw = { bytes = 32 }", "test case must have exactly one of"),
        ("above it, somebody is asked", "a small payout, up to the last unit", "appears twice"),
        ("VELOCITY_LIMIT", "TOO_MUCH", "is not a valid reason"),
    ] {
        let e = e(from, to);
        assert!(e.starts_with("tests/payouts.case.toml:") && e.contains(part), "{from}: {e}");
    }
}

#[test]
fn every_kind_of_request_can_be_a_case() {
    let mut files = treasury();
    files.remove("tests/evm.case.toml");
    let case = |action: &str| {
        format!(
            "[[case]]\nname = \"{action}\"\nclient = \"operator\"\nkey = \"k\"\nat = 2026-11-21T12:00:00Z\n{action}\nexpect = \"deny\"\n"
        )
    };
    let actions = [
        "message = { bytes = 1, text = true }",
        "raw = { bytes = 32 }",
        "opaque = { chain = 'eip155:1', to = '0x00000000000000000000000000000000deadbeef' }",
        "payment = { debtor = 'DE89370400440532013000', creditor = 'NL91ABNA0417164300', currency = 'EUR', amount = \
         '1.50' }",
        "transfer = { chain = 'eip155:1', method = 'transferFrom', asset = 'DEED', item = '1', amount = '1', from = \
         '0x00000000000000000000000000000000deadbeef', to = '0x00000000000000000000000000000000deadbeef', fee = '0' \
         }",
        "allowance = { chain = 'eip155:1', method = 'approve', asset = 'USDC', unlimited = true, spender = \
         '0x00000000000000000000000000000000deadbeef' }",
        "allowance = { chain = 'eip155:1', method = 'Permit', domain = 'USDC', asset = 'USDC', amount = '1', spender \
         = '0x00000000000000000000000000000000deadbeef' }",
        "typed_data = { chain = 'eip155:1', domain = 'Vendor', primary = 'Session', fields = ['a=b'] }",
        "create_key = { backing = 'threshold', scheme = 'ed25519', purpose = 'message', t = 2, n = 3 }",
        "create_key = { backing = 'hsm', scheme = 'rsa-3072', purpose = 'raw', home = 'node-1' }",
    ];
    files.insert(CASES.into(), actions.map(case).concat().into_bytes());
    let reports = run(&files);
    assert!(reports.iter().all(|r| r.mismatch.is_none()) && reports.len() == actions.len(), "{reports:?}");
}
