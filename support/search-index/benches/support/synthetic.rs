//! Synthetic requests for measurements: payments on three chains with 1,000 keys, and a few requests of other kinds.

use serde_json::{Value, json};
use tally_domain::{Digest, UnixMillis};
use tally_events::{Kind, RequestDetails, RequestKind};
use tally_policy::{Payout, SideEffects};
use tally_search_index::IndexEvent;

pub const DAY_MS: u64 = 86_400_000;

/// The requests are spread evenly over the period of the longest outflow query, which is its worst case.
pub const DAYS: u64 = 90;

const KEYS: u64 = 1_000;
const PAYEES: u64 = 20_000;

/// Entries from here on sort before those of a real log. See `Index::insert_synthetic_events`.
const FIRST_ENTRY: u64 = 1 << 63;

/// A chain, an asset and the chain's native coin. Their number is prime, so that each key uses all of them.
const ASSETS: [[&str; 3]; 7] = [
    ["eip155:1", "USDC", "ETH"],
    ["eip155:1", "USDT", "ETH"],
    ["eip155:1", "ETH", "ETH"],
    ["eip155:8453", "USDC", "ETH"],
    ["eip155:8453", "ETH", "ETH"],
    ["eip155:137", "USDC", "POL"],
    ["eip155:137", "POL", "POL"],
];

/// The events of `count` requests, the last of which is made just before `until`.
pub fn requests(tenant: &str, count: u64, until: u64) -> impl Iterator<Item = (IndexEvent, RequestDetails)> {
    (0..count).flat_map(move |n| {
        let time = UnixMillis(until - DAYS * DAY_MS + n * DAYS * DAY_MS / count);
        let (own_fields, mut details, later) = request(n);
        let common = json!({
            "tenant": tenant, "client": "payouts-1", "key": format!("key-{}", n % KEYS), "request": hex(n, 32),
            "intent": hex(n, 64), "action": "sign",
        });
        let common = merged(common, own_fields);
        [(Kind::Submitted, Value::Null)].into_iter().chain(later).map(move |(kind, fields)| {
            let data = merged(common.clone(), fields);
            let event = IndexEvent { kind, entry: FIRST_ENTRY + n, time, data, reason: String::new() };
            (event, std::mem::take(&mut details))
        })
    })
}

/// The fields of all events of request `n`, its details, and its events after the first.
fn request(n: u64) -> (Value, RequestDetails, Vec<(Kind, Value)>) {
    let plain = |kind, operation: &str| RequestDetails { kind, operation: operation.into(), ..Default::default() };
    let signed = (Kind::Signed, Value::Null);
    if n.is_multiple_of(50_021) {
        let permitted = (Kind::Permitted, json!({ "rule": "operators" }));
        (json!({ "action": "refresh_key" }), plain(RequestKind::Administration, "refresh_key"), vec![permitted])
    } else if n.is_multiple_of(10_007) {
        (json!({ "content": "message" }), plain(RequestKind::Other, "sign_message"), vec![signed])
    } else if n.is_multiple_of(11) {
        let fields =
            json!({ "action": "forward", "key": "cards", "route": "charge", "amount": "9.90", "currency": "EUR" });
        let events = vec![(Kind::ForwardSent, Value::Null), (Kind::ForwardAnswered, json!({ "status": 200 }))];
        (fields, plain(RequestKind::Payment, "forward"), events)
    } else {
        let events = match n {
            _ if n.is_multiple_of(101) => vec![(Kind::Refused, json!({ "reason": "POLICY_DENIED" }))],
            _ if n.is_multiple_of(3) => vec![signed],
            _ => vec![signed, (Kind::Reported, json!({ "progress": "final", "at": "1", "by": "reconciler" }))],
        };
        (json!({ "content": "transaction" }), payment(n, plain(RequestKind::Payment, "sign")), events)
    }
}

fn payment(n: u64, details: RequestDetails) -> RequestDetails {
    let [chain, asset, coin] = (0..).zip(ASSETS).find(|(i, _)| *i == n % 7).map(|(_, row)| row).unwrap_or_default();
    let payout = |asset: &str, amount, to, payee| {
        let asset = Some(asset.into());
        let amount = Some(amount);
        Payout { asset, amount, contract: None, item: None, units: 0.into(), to, payee, is_funding: false }
    };
    let amount = format!("{}.{:02}", n * 7_919 % 100_000, n % 100);
    let to = format!("0x{}", hex(n % PAYEES, 40));
    let payee = format!("Vendor {} Ltd", n % PAYEES);
    let fee = Some(payout(coin, "0.002".into(), String::new(), None));
    RequestDetails {
        note: format!("Invoice 2026-{n:07} for services"),
        payouts: vec![payout(asset, amount, to, Some(payee))],
        side_effects: SideEffects { fee, exclusion: Some(format!("m {n}")), ..SideEffects::default() },
        chain: chain.into(),
        ..details
    }
}

fn hex(n: u64, digits: usize) -> String {
    Digest::of(&n.to_be_bytes()).to_string().chars().take(digits).collect()
}

fn merged(mut fields: Value, more: Value) -> Value {
    if let (Value::Object(fields), Value::Object(more)) = (&mut fields, more) {
        fields.extend(more);
    }
    fields
}
