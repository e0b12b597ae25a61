//! An outbox with a payment in each stage. The sender derives their request IDs from their payment IDs.

use super::chain;
use crate::harness::anvil::{Anvil, CHAIN};
use crate::harness::cluster::VENDOR;
use crate::recorded_clients::site::Site;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tally_audit::event::EventBody;

/// A payment that is final.
const PAID: &str = "paid";
/// The outbox has this payment's signed transaction, and has not broadcast it.
const SIGNED: &str = "signed";
/// The cluster has signed this payment, and the outbox has only its intent.
const REQUESTED: &str = "requested";
/// The cluster does not know this payment.
const QUEUED: &str = "queued";

/// Every payment is of 1 USDC, which has this many of the token's units.
const UNITS: u64 = 1_000_000;

#[derive(Serialize, Deserialize)]
pub struct Facts {
    address: String,
    /// The request ID of each payment that the cluster has signed.
    requests: BTreeMap<String, String>,
}

/// The transaction of each request ID.
pub type Transactions = BTreeMap<String, String>;

pub async fn record(site: &Site, anvil: &Anvil) -> Facts {
    site.run(0, "tally key create hot --scheme ecdsa-secp256k1 --threshold 2");
    let address = text(&site.run(0, "tally key address hot")["address"]);
    anvil.fund(&address, 100 * UNITS).await;
    // A higher fee would be a further request, so `bump_after` is longer than any test.
    let config = format!(
        r#"profile = "payouts-1/profile.toml"
state = "send.db"
key = "hot"
chain = "eip155:{CHAIN}"
max_fee = "0.01"
bump_after = "1h"
interval = "100ms"
"#
    );
    site.write("send.toml", &(config + chain::SETTINGS));

    pay(site, 0, PAID);
    add(site, SIGNED);
    add(site, REQUESTED);
    // The sender requests both signatures together, and is killed when it has stored the first.
    site.crash_at("send-signed.after", "tally send run --until-idle --config send.toml");
    add(site, QUEUED);

    let requests = [PAID, SIGNED, REQUESTED].map(|id| (id.to_owned(), text(&status(site, id)["request_id"])));
    Facts { address, requests: requests.into() }
}

pub async fn check(site: &Site, anvil: &Anvil, recorded: &Facts) -> Transactions {
    let all = [PAID, SIGNED, REQUESTED, QUEUED];
    assert_eq!(all.map(|id| text(&status(site, id)["state"])), ["paid", "signing", "signing", "queued"]);
    assert_eq!(signed_requests(site).await, recorded.requests.values().cloned().collect());
    assert_paid(anvil, &recorded.address, 1).await;

    let mut payments = BTreeMap::from(all.map(|id| (id, pay(site, 0, id))));
    assert_paid(anvil, &recorded.address, 4).await;
    for (id, request) in &recorded.requests {
        assert_eq!(payments[id.as_str()]["request_id"], *request, "{id}");
    }

    // The outbox stores its request IDs, so only a sender that has lost it depends on deriving the same ones.
    site.write("send.toml", &site.read("send.toml").replace("send.db", "empty.db"));
    for (id, request) in &recorded.requests {
        let repeated = pay(site, 1, id);
        assert_eq!(repeated["reason"], "ALREADY_REQUESTED", "{repeated}");
        assert_eq!(repeated["request_id"], *request, "{id}");
    }
    assert_paid(anvil, &recorded.address, 4).await;
    // The same payment with another ID is made, so nothing but the ID has held back the repetitions.
    payments.insert("new", pay(site, 0, "new"));
    assert_paid(anvil, &recorded.address, 5).await;

    let transactions = transactions(payments.values());
    assert_eq!(signed_requests(site).await, transactions.keys().cloned().collect());
    transactions
}

/// Reads the payments of the sender, or the requests in a reconciler's report.
pub fn transactions<'a>(items: impl IntoIterator<Item = &'a Value>) -> Transactions {
    items.into_iter().map(|item| (text(&item["request_id"]), text(&item["transaction"]))).collect()
}

fn pay_line(id: &str) -> String {
    format!("tally send pay --config send.toml --id {id} --asset USDC --amount 1 --to {VENDOR}")
}

fn add(site: &Site, id: &str) {
    site.run(0, &format!("{} --no-wait", pay_line(id)));
}

/// The timeout only turns a hang into a failure.
#[track_caller]
fn pay(site: &Site, code: i32, id: &str) -> Value {
    site.run(code, &format!("{} --timeout 2m", pay_line(id)))
}

fn status(site: &Site, id: &str) -> Value {
    site.run(0, &format!("tally send status {id} --config send.toml"))
}

/// The chain has exactly `count` transactions from the address, and each has paid the vendor.
async fn assert_paid(anvil: &Anvil, address: &str, count: u64) {
    assert_eq!(anvil.rpc("eth_getTransactionCount", json!([address, "pending"])).await, format!("{count:#x}"));
    assert_eq!(anvil.balance(VENDOR).await, count * UNITS);
}

pub async fn signed_requests(site: &Site) -> BTreeSet<String> {
    site.logged_requests(|event| match event {
        EventBody::Released { request_id, .. } => Some(request_id),
        _ => None,
    })
    .await
}

#[track_caller]
pub fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}
