//! A reconciler's state file, with outstanding payments and an accepted finding.

use super::chain;
use super::sender::{self, Transactions};
use crate::harness::anvil::CHAIN;
use crate::harness::requests::usdc;
use crate::recorded_clients::site::Site;
use serde_json::Value;

const RECONCILE: &str = "tally reconcile --config reconcile.toml";
const NOTE: &str = "mistyped-amount";

/// The number of denials that make a finding.
const DENIALS: u64 = 2;

/// Returns the last report.
pub fn record(site: &Site) -> Value {
    let config = format!(
        r#"state = "reconcile.db"
bundle = "first.bundle"
auditor = "payouts-1/profile.toml"
profiles = ["payouts-1/profile.toml"]

[triggers]
denials = {{ action = "alert", count = {DENIALS}, window = "5m" }}

[[key]]
name = "hot"
starting_block = {{ "eip155:{CHAIN}" = 1 }}

[[chain]]
id = "eip155:{CHAIN}"
max_head_age = "1h"
"#
    );
    site.write("reconcile.toml", &(config + chain::SETTINGS));
    for nonce in 0..DENIALS {
        site.write("denied.hex", &hex::encode(usdc(1, nonce, 5_000_000_000)));
        let denied = site.run(3, "tally sign hot --evm-tx denied.hex");
        assert!(denied.to_string().contains("POLICY_DENIED"), "{denied}");
    }
    let report = site.run(1, RECONCILE);
    let finding = report["findings"][0]["id"].as_str().unwrap_or_else(|| panic!("{report}"));
    site.run(0, &format!("tally reconcile accept --config reconcile.toml {finding} --note {NOTE}"));
    site.run(0, RECONCILE)
}

pub fn check(site: &Site, recorded: &Value, paid: &Transactions) {
    assert_eq!(recorded["counts"]["outstanding"], 2);
    let report = site.run(0, RECONCILE);
    assert_eq!(report["counts"]["paid"], paid.len(), "{report}");
    assert_eq!(sender::transactions(report["requests"].as_array().unwrap()), *paid);

    // Only the state file has the acceptance, so a reconciler that began anew would lack it.
    let [finding] = report["findings"].as_array().unwrap().as_slice() else { panic!("{report}") };
    assert_eq!(finding["accepted"]["note"], NOTE);
    for name in ["id", "found_at", "accepted"] {
        assert_eq!(finding[name], recorded["findings"][0][name], "{name}");
    }
}
