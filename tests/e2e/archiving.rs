//! The node's archiving task: what it drops and when, and what it does when it or its archive fails.

mod expiry;
mod faults;
mod recovery_key;
mod repeats;
mod retention;
mod steady;
mod takeover;

use crate::harness::approvers::{board_message, create_board, submit_approval, submit_pending, wait_for_signature};
use crate::harness::archive::SEGMENT;
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::{create_fast, message_params, sign};
use crate::harness::sinks::{self, Receiver, ScriptedResponse};
use crate::harness::states::{restart_ahead, wait_all_connected};
use crate::harness::vault::verify_audit_logs;
use std::path::{Path, PathBuf};
use tally_client::ArchiveInfo;
use tally_domain::health::{Finding, FindingKind};
use tally_node::timings::Task;

const HOUR_MS: u64 = 3_600_000;

/// Three signers, of which the first has an archive.
fn prepare(retention: Option<&str>, limits: Option<&str>) -> Cluster {
    let cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits });
    cluster.enable_archive(0, retention);
    cluster
}

async fn start(cluster: &mut Cluster) {
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
}

async fn restart(cluster: &mut Cluster, env: &[(&str, &str)]) {
    cluster.stop(0);
    cluster.launch(0, env);
    cluster.wait_serving(0).await;
}

async fn finding(cluster: &Cluster, kind: FindingKind) -> Option<Finding> {
    let findings = cluster.at(0).node_status().await.unwrap().health.unwrap().findings;
    findings.into_iter().find(|finding| finding.kind == kind)
}

/// Waits until exactly these holds keep expired entries on the first node, and checks that it obeys them.
async fn assert_held(cluster: &Cluster, kinds: &[&str], dropped: u64) {
    let is_held = |status: &ArchiveInfo| status.holds.iter().map(|hold| hold.kind.as_str()).eq(kinds.iter().copied());
    cluster.wait_for_archive(0, |status| status.expired_entries > 0 && is_held(status)).await;
    cluster.wait_rounds(0, Task::Archive, 2).await;
    assert_eq!(cluster.archive_status(0).await.dropped_entries, dropped);
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edition_2_only_copies_and_a_dry_run_changes_nothing() {
    let mut cluster = prepare(Some("1s"), None).with_edition(2);
    start(&mut cluster).await;
    cluster.fill_log(0, SEGMENT).await;
    let size = cluster.archive_log(0).await;
    assert!(size > SEGMENT, "the unfinished segment is copied too");
    assert_held(&cluster, &["edition"], 0).await;
    assert!(finding(&cluster, FindingKind::Retention).await.unwrap().message.contains("edition = 3"));

    let text = cluster.run_text(0, "tally archive status --retention 1s");
    assert!(text.contains("would drop 256 entries") && text.contains("has no [archive]"), "{text}");
    let json = cluster.run_json(0, "tally archive status --retention 1d");
    assert_eq!(json["nodes"][0]["expired_entries"], 0);
    assert_eq!(json["nodes"][0]["log_size"], size, "archiving logs nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sinks_and_pending_requests_hold_a_drop_back() {
    let mut cluster = prepare(Some("1s"), None);
    let receiver = Receiver::start(None).await;
    receiver.set_response("ledger", ScriptedResponse::Status(503));
    sinks::configure(&cluster, 0, &receiver.webhook("ledger", "events = [\"request.waiting\"]"));
    start(&mut cluster).await;
    let client = cluster.at(0);
    create_board(&client).await;
    let id = submit_pending(&client, board_message("minutes")).await.request_id();
    cluster.fill_segment(0).await;
    assert_held(&cluster, &["sink", "request"], 0).await;

    receiver.set_response("ledger", ScriptedResponse::Status(200));
    cluster.sighup(0);
    assert_held(&cluster, &["request"], 0).await;

    for approver in ["alice", "bob"] {
        submit_approval(&client, id, approver).await.unwrap();
    }
    wait_for_signature(&cluster, 0, id).await;
    cluster.wait_for_archive(0, |status| status.dropped_entries == SEGMENT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_clock_neither_hastens_nor_blocks_a_drop_and_limit_windows_are_kept() {
    let limits = "[[limit]]\nid = \"hourly\"\nkey = \"fast\"\naction = \"sign_message\"\ncount = 9\nper = \"1h\"\n";
    let mut cluster = prepare(Some("30m"), Some(limits));
    start(&mut cluster).await;
    cluster.fill_segment(0).await;
    restart(&mut cluster, &[("TALLY_TEST_CLOCK_OFFSET_MS", &(24 * HOUR_MS).to_string())]).await;
    // This segment is dated tomorrow.
    cluster.fill_segment(0).await;
    assert_held(&cluster, &["clock", "limit"], 0).await;

    restart_ahead(&mut cluster, HOUR_MS * 2 / 3).await;
    assert_held(&cluster, &["limit"], 0).await;
    cluster.fill_log(0, 40).await;
    restart_ahead(&mut cluster, 3 * HOUR_MS).await;
    cluster.wait_for_archive(0, |status| status.dropped_entries == 2 * SEGMENT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_between_writing_marking_and_deleting_loses_nothing() {
    let mut cluster = prepare(Some("1s"), None);
    // Two write batches, so that the node also dies in the middle of a segment.
    cluster.set_archive(0, "segment_entries", Some("512"));
    let mut pause = cluster.pause_at(0, "archive-mark.before");
    start(&mut cluster).await;
    let client = cluster.at(0);
    create_fast(&client).await;
    let intent = client.sign_intent(message_params("once")).unwrap();
    let signed = client.sign(&intent).await.unwrap();
    cluster.fill_log(0, 2 * SEGMENT).await;

    for next in ["mark.after", "shrink.before", "shrink.after", "drop.before", "drop.after", "none"] {
        pause.wait_reached().await;
        cluster.kill(0);
        pause = cluster.pause_at(0, &format!("archive-{next}"));
        cluster.launch(0, &[]);
        cluster.wait_serving(0).await;
    }
    let status = cluster.wait_for_archive(0, |status| status.dropped_entries == 2 * SEGMENT).await;
    assert!(status.faults.is_empty(), "{status:?}");
    let client = cluster.at(0);
    match client.sign(&intent).await {
        Ok(again) => assert_eq!(again.signature, signed.signature),
        Err(error) => assert!(error.to_string().contains("ALREADY_SIGNED"), "{error}"),
    }
    wait_all_connected(&cluster).await;
    sign(&cluster.client("payouts-1"), message_params("afterwards")).await.unwrap();
    verify_audit_logs(&cluster).await;
}
