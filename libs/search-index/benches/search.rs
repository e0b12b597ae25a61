//! Searches a million synthetic requests, with a plain read of the index file as the baseline. Prints the rows of
//! docs/reference/benchmarks.md.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a measurement fails loudly, and prints")]

use serde_json::json;
use std::time::Instant;
use tally_activity::{Filter, Index, IndexEvent, Scope};
use tally_domain::{Digest, UnixMillis};
use tally_events::{Kind, RequestDetails};
use tally_policy::{Payout, UserAccess};

const REQUESTS: u64 = 1_000_000;
const PAYEES: u64 = 20_000;
const RUNS: usize = 5;

fn hex(n: u64, digits: usize) -> String {
    Digest::of(&n.to_be_bytes()).to_string().chars().take(digits).collect()
}

fn events(n: u64) -> [(IndexEvent, RequestDetails); 2] {
    let data = json!({ "tenant": "acme", "key": "hot", "request": hex(n, 32), "intent": hex(n, 64), "action": "sign" });
    let event =
        |kind| IndexEvent { kind, entry: n, time: UnixMillis(n * 30_000), data: data.clone(), reason: String::new() };
    let (asset, amount) = (Some("USDC".into()), Some(format!("{}.{:02}", n * 7_919 % 100_000, n % 100)));
    let (to, payee) = (format!("0x{}", hex(n % PAYEES, 40)), Some(format!("Vendor {} Ltd", n % PAYEES)));
    let payouts = vec![Payout { asset, amount, contract: None, item: None, units: 0.into(), to, payee }];
    let details = RequestDetails { note: format!("Invoice 2026-{n:07} for services"), summary: String::new(), payouts };
    [(event(Kind::Submitted), details), (event(Kind::Signed), RequestDetails::default())]
}

fn timed(name: &str, mut work: impl FnMut() -> usize) {
    let mut runs: Vec<_> =
        (0..RUNS).map(|_| (Instant::now(), work())).map(|(began, found)| (began.elapsed(), found)).collect();
    runs.sort();
    runs.get(RUNS / 2).into_iter().for_each(|(time, found)| println!("| {name} | {found} | {} |", time.as_millis()));
}

fn main() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("index");
    Index::open(&path).unwrap().insert_synthetic_events((0..REQUESTS).flat_map(events)).unwrap();
    let (index, hr) = (
        Index::open(&path).unwrap(),
        Scope::ConsoleUser(UserAccess { groups: ["hr".into()].into(), ..UserAccess::default() }),
    );
    println!("| search | found, of a page of 50 | ms |");
    for (name, scope, filter) in [
        ("the newest", &Scope::All, json!({})),
        ("a payee", &Scope::All, json!({ "payee": "vendor 777 ltd" })),
        ("one note, anywhere", &Scope::All, json!({ "text": "2026-0000042" })),
        ("one amount", &Scope::All, json!({ "least": "7919.01", "most": "7919.01" })),
        ("the first day", &Scope::All, json!({ "until": 86_400_000 })),
        ("a state that none has", &Scope::All, json!({ "state": "rejected" })),
        ("a person who may see none", &hr, json!({})),
    ] {
        let filter: Filter = serde_json::from_value(filter).unwrap();
        timed(name, || index.search(scope, &filter, "", 50, 1).unwrap().len());
    }
    timed("floor: reading the file, MiB", || std::fs::read(&path).unwrap().len() >> 20);
}
