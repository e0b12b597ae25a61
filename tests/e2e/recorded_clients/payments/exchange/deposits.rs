//! A reconciler's deposit journal, with a webhook that lags and a deposit that is not final.
//!
//! A ledger credits each deposit ID once, so every later version must derive the IDs that the release has derived.

use super::wallet::{KEY, SMALL, SWEPT, Wallet};
use crate::harness::anvil::{Anvil, CHAIN};
use crate::harness::sinks::{Delivery, Receiver, ScriptedResponse};
use crate::recorded_clients::payments::sender::{Transactions, text, transactions};
use crate::recorded_clients::site::Site;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub const WEBHOOK: &str = "ledger";

/// Each name is that of a state file and of its configuration. For this one, the newest block is not final.
const LIVE: &str = "reconcile";
/// The release builds this file from the whole recorded chain, including the newest block.
const COMPLETE: &str = "complete";
/// The current program builds this file in the same way.
const REBUILT: &str = "rebuilt";

/// The cursor before the first event.
const BEGINNING: &str = "0";

const SEEN: &str = "tally.deposit.seen.v1";
const FINAL: &str = "tally.deposit.final.v1";

#[derive(Serialize, Deserialize)]
pub struct Facts {
    /// The events in the file [`LIVE`].
    journal: Vec<Value>,
    /// How many of them the webhook has accepted.
    delivered: usize,
    /// The events in the file [`COMPLETE`].
    complete: Vec<Value>,
}

pub fn prepare(site: &Site) {
    let webhook = format!(
        r#"
[[webhook]]
name = "{WEBHOOK}"
url_file = "{WEBHOOK}.url"
secret_file = "webhook.secret"
"#
    );
    for (name, confirmations, webhook) in [(LIVE, 2, webhook.as_str()), (COMPLETE, 1, ""), (REBUILT, 1, "")] {
        let config = format!(
            r#"state = "{name}.db"
bundle = "first.bundle"
auditor = "payouts-1/profile.toml"
profiles = ["payouts-1/profile.toml"]

[[key]]
name = "{KEY}"
starting_block = {{ "eip155:{CHAIN}" = 1 }}
deposits = ["m/0/*"]

[[chain]]
id = "eip155:{CHAIN}"
rpc = [{{ name = "anvil", url_file = "anvil.url" }}]
confirmations = {confirmations}
max_head_age = "1h"
{webhook}"#
        );
        site.write(&format!("{name}.toml"), &config);
    }
}

pub fn record_delivered(site: &Site) {
    reconcile(site, 0, LIVE);
}

pub async fn record_undelivered(site: &Site, anvil: &Anvil, wallet: &Wallet, receiver: &Receiver) -> Facts {
    // No transaction shows these coins, so their ID follows from the block at which the balance is read.
    anvil.rpc("anvil_setBalance", json!([wallet.address(SMALL), "0x1000000000000"])).await;
    wallet.deposit(anvil, SMALL, 7).await;

    let delivered = receiver.deliveries(WEBHOOK).len();
    receiver.set_response(WEBHOOK, ScriptedResponse::Status(500));
    reconcile(site, 5, LIVE);
    reconcile(site, 0, COMPLETE);

    let journal = events(site, LIVE, BEGINNING);
    let complete = events(site, COMPLETE, BEGINNING);
    assert!((1..journal.len()).contains(&delivered), "the webhook must lag");
    assert_eq!(decisions(&complete), ["ETH", "USDC", "own_transfer", "unexplained_increase"].into());
    Facts { journal, delivered, complete }
}

/// An increase that is older than the file keeps its deposit's ID, but may have been reported before.
pub fn check_rebuilt(site: &Site, recorded: &Facts) {
    reconcile(site, 0, REBUILT);
    let expected = json!(recorded.complete).to_string().replace("unexplained_increase", "possible_repeat");
    let expected: Vec<Value> = serde_json::from_str(&expected).unwrap();
    assert_same_events(&events(site, REBUILT, BEGINNING), &expected);
}

/// The sweeps, the gas and the fundings in `paid` are reconciled, and none of them is a deposit.
pub async fn check_continued(site: &Site, anvil: &Anvil, receiver: &Receiver, recorded: &Facts, paid: &Transactions) {
    finalize_newest_block(anvil).await;
    let report = reconcile(site, 0, LIVE);
    assert_eq!(report["counts"]["paid"], paid.len(), "{report}");
    assert_eq!(transactions(report["requests"].as_array().unwrap()), *paid);

    let journal = events(site, LIVE, BEGINNING);
    assert_same_events(&journal, &recorded.complete);
    let (old, new) = journal.split_at(recorded.journal.len());
    assert_eq!(old, recorded.journal);
    assert_eq!(decisions(new), ["USDC", "unexplained_increase"].into());

    // A reader continues at the release's cursor, and the webhook at its stored position.
    assert_eq!(events(site, LIVE, &last_cursor(old)), new);
    let delivered: Vec<_> = receiver.deliveries(WEBHOOK).iter().map(Delivery::json).collect();
    assert_eq!(delivered, journal[recorded.delivered..]);
}

pub async fn check_new_deposit(site: &Site, anvil: &Anvil, wallet: &Wallet) {
    let cursor = last_cursor(&events(site, LIVE, BEGINNING));
    let transaction = wallet.deposit(anvil, SWEPT, 30).await;
    finalize_newest_block(anvil).await;
    reconcile(site, 0, LIVE);

    let new = events(site, LIVE, &cursor);
    let types: Vec<_> = new.iter().map(|event| text(&event["type"])).collect();
    assert_eq!(types, [SEEN, FINAL]);
    assert_eq!(new[1]["data"]["transaction"], transaction);
}

/// Compares the events' IDs and their data, which include the deposit's ID. A later version may add to the data.
#[track_caller]
fn assert_same_events(found: &[Value], recorded: &[Value]) {
    let data: BTreeMap<_, _> = found.iter().map(|event| (text(&event["id"]), &event["data"])).collect();
    for event in recorded {
        let id = text(&event["id"]);
        assert!(data.contains_key(&id), "the event {event} has another ID, or is missing: {data:#?}");
        for (name, value) in event["data"].as_object().unwrap() {
            assert_eq!(data[&id][name], *value, "{name} of {id}");
        }
    }
    assert_eq!(found.len(), recorded.len(), "{data:#?}");
}

/// The assets of the final deposits, and the causes of the reviews.
fn decisions(events: &[Value]) -> BTreeSet<&str> {
    let member = |event: &Value| if event["type"] == FINAL { "asset" } else { "cause" };
    events.iter().filter_map(|event| event["data"][member(event)].as_str()).collect()
}

async fn finalize_newest_block(anvil: &Anvil) {
    anvil.rpc("evm_mine", json!([])).await;
}

#[track_caller]
fn reconcile(site: &Site, code: i32, name: &str) -> Value {
    site.run(code, &format!("tally reconcile --config {name}.toml"))
}

fn events(site: &Site, name: &str, cursor: &str) -> Vec<Value> {
    let page = site.run(0, &format!("tally reconcile deposits --config {name}.toml --after {cursor}"));
    page["events"].as_array().unwrap().clone()
}

fn last_cursor(events: &[Value]) -> String {
    text(&events.last().unwrap()["cursor"])
}
