//! The positions of two readers of the second node's log: its search index, and a client with a cursor of events.

use super::limits::{LATER_PAYMENT, LEADER, RECORDED_PAYMENT};
use super::record::command;
use super::{saved, text, write};
use crate::harness::cluster::Cluster;
use crate::harness::wait::wait_for;
use rusqlite::Connection;
use tally_domain::RequestId;
use tally_proto::v1::RequestFilter;

const EVENTS: &str = "tally events --node node-2 --type request.signed";

pub async fn record(cluster: &Cluster) {
    assert_eq!(search_large_payments(cluster).await, [RECORDED_PAYMENT]);

    let events = command(cluster, &format!("{EVENTS} --since beginning --json"));
    let mut latest = events.lines().rev();
    write(cluster, "unread-event.json", latest.next().unwrap());
    write(cluster, "read-event.json", latest.next().unwrap());
}

/// The payments of `hot` that [`super::limits`] has made, newest first.
async fn search_large_payments(cluster: &Cluster) -> Vec<RequestId> {
    let client = cluster.at(LEADER);
    let filter = RequestFilter { key: "hot".into(), state: "signed".into(), least: "100".into(), ..Default::default() };
    let page = wait_for("the index has the whole log", async || {
        let page = client.search_requests(filter.clone(), 10, None).await.unwrap();
        (page.behind == 0).then_some(page)
    })
    .await;
    page.found.iter().map(|(request, _)| request.request_id).collect()
}

fn open_index(cluster: &Cluster) -> Connection {
    Connection::open(cluster.nodes[LEADER].dir.join("data/console/activity.db")).unwrap()
}

fn version_of(index: &Connection) -> u32 {
    index.query_row("PRAGMA user_version", [], |row| row.get(0)).unwrap()
}

/// A rebuilt index gives the same answers, so this adds a trigger that reveals a rebuild. Returns the index's version.
pub fn mark_index(cluster: &Cluster) -> u32 {
    let index = open_index(cluster);
    assert!(index.prepare("SELECT 1 FROM payment").unwrap().exists([]).unwrap());
    let trigger = "CREATE TRIGGER recorded BEFORE DELETE ON request BEGIN SELECT RAISE(ABORT, 'emptied'); END";
    index.execute_batch(trigger).unwrap();
    version_of(&index)
}

/// Only an index of another version may be rebuilt.
pub async fn index_is_extended(cluster: &Cluster, recorded_version: u32) {
    assert_eq!(search_large_payments(cluster).await, [LATER_PAYMENT, RECORDED_PAYMENT]);

    let index = open_index(cluster);
    let is_marked = index.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'recorded'").unwrap().exists([]).unwrap();
    assert_eq!(is_marked, version_of(&index) == recorded_version);
}

pub fn events_continue_after_the_cursor(cluster: &Cluster) {
    let last_read = saved(cluster, "read-event");
    let cursor = text(&last_read, "cursor");
    assert!(cursor.contains('@'), "{cursor} has no hash");

    let next = cluster.run_json(0, &format!("{EVENTS} --since {cursor} --count 1"));
    assert_eq!(next["id"], text(&saved(cluster, "unread-event"), "id"));
}
