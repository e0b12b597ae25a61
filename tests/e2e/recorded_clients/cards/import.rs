//! An import that was killed after its first message. `tally` derives its ID from the file and the client's intent key.

use super::stored::EXPIRY;
use crate::harness::cards::nth_card;
use crate::harness::cluster::{Cluster, KillOnDrop};
use crate::harness::control::FailpointGuard;
use crate::harness::wait::wait_until;
use crate::recorded_clients::site::Site;
use serde_json::json;
use tally_audit::event::EventBody;

/// The column option is part of the import's ID.
const IMPORT: &str =
    "tally token import cards.csv --domain imported --out out.csv --rejects rejects.csv --ignore-column shelf";

/// A few more than the rows of one message.
const CARDS: usize = 260;

const RUNS_FILE: &str = "out.csv.runs";

/// Returns the list of runs.
pub async fn record(site: &mut Site) -> String {
    // In this domain, a card that is sent twice gets two tokens.
    site.run(0, "tally domain create imported --home node-1 --mode hybrid --reuse random");
    let rows: String = (1..=CARDS).map(|n| format!("{},{EXPIRY},top\n", nth_card(n as u64))).collect();
    site.write("cards.csv", &format!("pan,expiry,shelf\n{rows}"));
    let paused = site.cluster.pause_at(0, "keep.before");
    let import = KillOnDrop(site.command(IMPORT).spawn().unwrap());
    let paused = store_one_message(&site.cluster, paused).await;
    let has_results = async || tokens(&site.read("out.csv")).len() == tally_client::MESSAGE_ROWS_MAX;
    wait_until("the import has written its first results", has_results).await;
    drop(import);
    site.cluster.kill(0);
    drop(paused);
    site.cluster.launch(0, &[]);
    site.cluster.wait_serving(0).await;
    site.read(RUNS_FILE)
}

/// Lets the paused node write one batch after the other, until it has stored cards. It then stays paused.
async fn store_one_message(cluster: &Cluster, mut before: FailpointGuard) -> FailpointGuard {
    let store = rusqlite::Connection::open(cluster.file("node-1/data/tally.db")).unwrap();
    while !store.prepare("SELECT 1 FROM token_import").unwrap().exists([]).unwrap() {
        before.wait_reached().await;
        let after = cluster.pause_at(0, "keep.after");
        drop(before);
        after.wait_reached().await;
        before = cluster.pause_at(0, "keep.before");
    }
    before
}

pub async fn check(site: &Site, recorded_runs: Option<&str>) {
    let recorded = site.read("out.csv");
    let done = tokens(&recorded).len();
    assert!((1..CARDS).contains(&done), "the recorded import must be half done");
    assert_eq!(logged_rows(site).await, done);

    let resumed = site.run(0, IMPORT);
    assert_eq!(recorded.lines().next().unwrap().strip_prefix("import,"), resumed["import"].as_str());
    assert_eq!(resumed["created"], CARDS - done);
    assert_eq!(logged_rows(site).await, CARDS);
    if let Some(runs) = recorded_runs {
        let new_run = format!("{},{}\n", resumed["lines_before"], resumed["request_id"].as_str().unwrap());
        assert_eq!(site.read(RUNS_FILE), format!("{runs}{new_run}"));
    }

    let output = site.read("out.csv");
    assert!(output.starts_with(&recorded));
    let tokens = tokens(&output);
    assert_eq!(tokens.len(), CARDS);
    for n in [done, done + 1] {
        let found = site.run_with_input(0, "tally token search --domain imported", &nth_card(n as u64));
        assert_eq!(found["tokens"], json!([tokens[n - 1]]), "card {n}");
    }
}

fn tokens(output: &str) -> Vec<&str> {
    output.lines().skip(1).filter_map(|line| Some(line.split_once(',')?.1)).collect()
}

/// The number of cards that the node has received in streams.
async fn logged_rows(site: &Site) -> usize {
    let rows = site.logged(|event| match event {
        EventBody::TokensUsed(used) if used.created_digest.is_some() => Some(used.rows as usize),
        _ => None,
    });
    rows.await.into_iter().sum()
}
