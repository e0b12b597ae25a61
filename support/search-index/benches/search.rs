//! Queries a million synthetic requests, with a plain read of the index file as the baseline. Prints the rows of
//! docs/reference/benchmarks.md. A number as argument replaces the million.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a measurement fails loudly, and prints")]

#[path = "support/synthetic.rs"]
mod synthetic;

use serde_json::json;
use std::time::Instant;
use synthetic::{DAY_MS, DAYS};
use tally_domain::{Digest, UnixMillis};
use tally_policy::{UserAccess, View};
use tally_search_index::{Filter, Index, KeyRows, LogRoot, Period, Scope};

const REQUESTS: u64 = 1_000_000;
const RUNS: usize = 5;

fn timed(name: &str, mut work: impl FnMut() -> usize) {
    let mut runs: Vec<_> =
        (0..RUNS).map(|_| (Instant::now(), work())).map(|(began, found)| (began.elapsed(), found)).collect();
    runs.sort();
    runs.get(RUNS / 2).into_iter().for_each(|(time, found)| println!("| {name} | {found} | {} |", time.as_millis()));
}

/// A console user whose view names this many keys.
fn viewer(keys: u32) -> Scope {
    let keys = Some((0..keys).map(|n| format!("key-{n}").parse().unwrap()).collect());
    let views = vec![View { group: "hr".into(), tenants: None, keys, screens: [].into() }];
    Scope::ConsoleUser(UserAccess { groups: ["hr".into()].into(), views, ..UserAccess::default() })
}

fn main() {
    let count = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(REQUESTS);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("index");
    Index::open(&path).unwrap().insert_synthetic_events(synthetic::requests("acme", count, DAYS * DAY_MS)).unwrap();
    let index = Index::open(&path).unwrap();
    println!("| query | results | ms |");
    for (name, scope, filter) in [
        ("the newest requests", Scope::All, json!({})),
        ("the newest payments", Scope::All, json!({ "kind": "payment" })),
        ("administration, which is rare", Scope::All, json!({ "kind": "admin" })),
        ("other use, which is rare", Scope::All, json!({ "kind": "other" })),
        ("one asset on one chain", Scope::All, json!({ "asset": "USDC", "chain": "eip155:8453" })),
        ("the payments of a user who sees one key", viewer(1), json!({ "kind": "payment" })),
        ("a search by a user who may see no request", viewer(0), json!({})),
        ("one payee", Scope::All, json!({ "payee": "vendor 777 ltd" })),
        ("free text that occurs in one note", Scope::All, json!({ "text": "2026-0000042" })),
        ("two characters that occur nowhere", Scope::All, json!({ "text": "zq" })),
        ("one amount", Scope::All, json!({ "least": "7919.01", "most": "7919.01" })),
        ("the first day", Scope::All, json!({ "until": DAY_MS })),
        ("a state that no request has", Scope::All, json!({ "state": "rejected" })),
    ] {
        let filter: Filter = serde_json::from_value(filter).unwrap();
        timed(name, || index.search(&scope, &filter, "", 50, 1).unwrap().len());
    }
    timed("the filter choices (keys)", || index.choices(&Scope::All).unwrap().keys.len());
    let midnights: Vec<_> = (0..=DAYS).map(|day| day * DAY_MS).collect();
    for (name, scope) in [("a tenant", Scope::All), ("one key", viewer(1)), ("100 named keys", viewer(100))] {
        let name = format!("90 days of outflow of {name} (series)");
        timed(&name, || index.outflow(&scope, &midnights).unwrap().series.len());
    }
    let root = LogRoot { node: "node-1".parse().unwrap(), size: 0, root: Digest([0; 32]), checkpoint: String::new() };
    let month = Period { since: UnixMillis((DAYS - 30) * DAY_MS), until: UnixMillis(DAYS * DAY_MS) };
    for (name, scope, key_rows) in [
        ("on screen", Scope::All, KeyRows::IfFew),
        ("on screen, for 100 named keys", viewer(100), KeyRows::IfFew),
        ("with every key", Scope::All, KeyRows::All),
    ] {
        timed(&format!("a report of 30 days {name} (rows)"), || {
            let report = index.report(&scope, month, &root, &Default::default(), key_rows).unwrap();
            report.tables.iter().map(|table| table.rows.len()).sum()
        });
    }
    timed("card forwards (routes)", || index.forwards(&Scope::All).unwrap().len());
    timed("for comparison: reading the whole index file (MiB)", || std::fs::read(&path).unwrap().len() >> 20);
}
