//! The state files that the release's `tally audit verify` has written for the exports `logs` and `before-restore`.

use super::record::command;
use super::{assert_prints, read, recorded_clusters, write};
use crate::harness::cluster::Cluster;
use rusqlite::Connection;

const REWRITTEN: &str = "log of node-3: it does not begin with the";

fn verify(export: &str, state_of: &str) -> String {
    format!("tally audit verify {export} --bundle first.bundle --state {state_of}.state")
}

pub fn record(cluster: &Cluster) {
    for export in ["before-restore", "logs"] {
        command(cluster, &verify(export, export));
    }
}

#[test]
fn the_state_of_an_earlier_release_gives_only_sizes_and_roots() {
    for cluster in recorded_clusters() {
        let state = Connection::open(cluster.file("logs.state")).unwrap();
        let writer: String = state.query_row("SELECT verifier FROM audit", [], |row| row.get(0)).unwrap();
        // While a release is being recorded, the current programs are that release.
        if writer.starts_with(concat!(env!("CARGO_PKG_VERSION"), "/")) {
            continue;
        }
        // An audit that used anything else would now fail.
        state.execute_batch("UPDATE item SET value = x'00'; UPDATE envelope SET bytes = x'00'").unwrap();
        drop(state);

        let full = cluster.run_json(0, "tally audit verify logs --bundle first.bundle");
        assert_prints(&cluster, 0, &verify("logs", "logs"), "all entries are verified again");
        assert_prints(&cluster, 0, &verify("logs", "logs"), "resuming the audit");
        assert_eq!(cluster.run_json(0, &verify("logs", "logs")), full);
        assert_prints(&cluster, 1, &verify("before-restore", "logs"), REWRITTEN);
    }
}

#[test]
fn the_state_of_a_release_outlasts_a_rewritten_shortened_damaged_or_missing_log() {
    for cluster in recorded_clusters() {
        let states = || ["before-restore.state", "logs.state"].map(|file| read(&cluster, file));
        let recorded = states();
        let assert_finding = |line: &str, finding: &str| {
            assert_prints(&cluster, 1, line, finding);
            assert!(states() == recorded, "{line} has changed the state");
        };
        // The restored node has signed both of its histories.
        assert_finding(&verify("logs", "before-restore"), REWRITTEN);
        assert_finding(&verify("before-restore", "logs"), "log of node-1: it does not begin with the");

        let same = verify("before-restore", "before-restore");
        write(&cluster, "before-restore/node-3/checkpoint.txt", read(&cluster, "logs/node-3/checkpoint.txt"));
        assert_finding(&same, "does not match its checkpoint");
        std::fs::remove_dir_all(cluster.file("before-restore/node-3")).unwrap();
        assert_finding(&format!("{same} --partial"), "this export lacks");
    }
}
