//! A restored node reuses the positions of its log for another history.

use super::faults::{send_failing_requests, start, wait_for_sink};
use crate::harness::admins;
use crate::harness::cluster::Cluster;
use crate::harness::requests::reason;
use crate::harness::sinks::{self, Receiver, from_the_beginning};
use crate::rollback::{copy, wait_accepted, wait_for_peer_checkpoints};
use serde_json::Value;
use std::ops::ControlFlow;
use tally_client::{EventPage, EventQuery};
use tally_domain::Reason;

const INCOMPLETE: &str = "complete only from";

async fn last_cursor(cluster: &Cluster) -> String {
    let events = sinks::read_hashed(cluster, 0, from_the_beginning(&["request"])).await;
    events.last().unwrap().parse::<Value>().unwrap()["cursor"].as_str().unwrap().to_owned()
}

fn requests_since(cursor: &str) -> EventQuery {
    EventQuery { since: cursor.into(), ..from_the_beginning(&["request"]) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_node_refuses_lost_cursors_and_says_what_its_reports_cover() {
    let mut cluster = Cluster::start().await;
    let kept = send_failing_requests(&cluster, 1).await;
    let shared = last_cursor(&cluster).await;
    assert!(cluster.run_json(0, "tally report --since 1d").get("complete_since_ms").is_none());
    let data = cluster.nodes[0].dir.join("data");
    cluster.stop(0);
    copy(&data, &cluster.file("copy"));
    start(&mut cluster, 0).await;
    send_failing_requests(&cluster, 2).await;
    let lost = last_cursor(&cluster).await;
    // A page without events has a cursor too.
    let mut lost_end = String::new();
    let keep_cursor = |page: EventPage| {
        lost_end = page.cursor;
        ControlFlow::Continue(())
    };
    cluster.at(0).read_events(EventQuery::default(), keep_cursor).await.unwrap();
    let lost_size = cluster.at(0).node().await.unwrap().log_size;
    wait_for_peer_checkpoints(&cluster, 0).await;

    cluster.stop(0);
    copy(&cluster.file("copy"), &data);
    start(&mut cluster, 0).await;
    let fenced_at = admins::now();
    for i in [1, 2] {
        cluster.stop(i);
        assert!(cluster.nodes[i].tallyd().args(["--accept-restore", "node-1"]).output().unwrap().status.success());
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    wait_accepted(&cluster, 0, &[1, 2]).await;
    let all = send_failing_requests(&cluster, usize::try_from(lost_size).unwrap()).await;

    for cursor in [&lost, &lost_end] {
        let read = cluster.at(0).read_events(requests_since(cursor), |_| ControlFlow::Break(())).await;
        assert_eq!(reason(read), Reason::ParameterRange);
        assert!(cluster.run_text(1, &format!("tally events --since {cursor}")).contains("another history"));
    }
    for cursor in [shared.as_str(), shared.split_once('@').unwrap().0] {
        assert_eq!(sinks::read(&cluster, 0, requests_since(cursor)).await, all[kept.len()..]);
    }

    for command in ["report --since 1d", "report --since 1d --out all.csv", "request list --limit 1000"] {
        assert!(cluster.run_text(0, &format!("tally {command}")).contains(INCOMPLETE), "{command}");
    }
    for command in ["report --since 1d", "report --since 1d --out again.csv", "request list", "request list --since 1d"]
    {
        let since = cluster.run_json(0, &format!("tally {command}"))["complete_since_ms"].as_u64();
        assert!(since > Some(fenced_at.0), "{command}: a fenced node misses requests too");
    }

    let receiver = Receiver::start(None).await;
    sinks::configure(&cluster, 0, &receiver.webhook("ledger", &format!("since = \"{lost}\"")));
    cluster.stop(0);
    start(&mut cluster, 0).await;
    let paused = wait_for_sink(&cluster, "ledger", |sink| sink.paused).await;
    assert!(paused.failing.unwrap().1.contains("another history"));
    assert!(receiver.deliveries("ledger").is_empty());
}
