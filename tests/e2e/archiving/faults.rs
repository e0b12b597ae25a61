//! Archives that are unreachable, hang, move, or lose and change their files.

use super::{assert_held, files_below, finding, prepare, restart, start};
use crate::harness::archive::SEGMENT;
use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_fast, message_params, sign};
use crate::harness::s3::{BUCKET, REGION, S3Server};
use crate::harness::states::wait_all_connected;
use crate::harness::telemetry::metric_value;
use crate::harness::vault::verify_audit_logs;
use rustix::process::{Signal, kill_process};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use tally_domain::health::FindingKind;
use tally_node::timings::Task;

async fn wait_for_fault(cluster: &Cluster, text: &str) {
    cluster.wait_for_archive(0, |status| status.faults.iter().any(|fault| fault.contains(text))).await;
}

async fn wait_healthy(cluster: &Cluster, dropped: u64) {
    cluster.wait_for_archive(0, |status| status.faults.is_empty() && status.dropped_entries == dropped).await;
}

/// The file with the entries of a full segment. Copies of the unfinished segment are smaller.
pub(super) fn data_file(cluster: &Cluster, segment: u64) -> PathBuf {
    let start = format!("/{:015}-", segment * SEGMENT);
    let is_data = |path: &PathBuf| path.to_str().unwrap().contains(&start) && path.extension().unwrap() == "data";
    let files = files_below(&cluster.archive_dir(0)).into_iter().filter(is_data);
    files.max_by_key(|path| path.metadata().unwrap().len()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_moved_or_lost_archive_stops_drops_but_not_signing() {
    let mut cluster = prepare(Some("1s"), None);
    start(&mut cluster).await;
    create_fast(&cluster.at(0)).await;
    cluster.drop_log(0).await;

    // The next segment is written before the outage, so only reading it back can prevent its drop.
    let pause = cluster.pause_at(0, "archive-mark.after");
    cluster.fill_segment(0).await;
    pause.wait_reached().await;
    cluster.unmount_archive(0);
    drop(pause);
    assert_held(&cluster, &["archive"], SEGMENT).await;
    assert!(cluster.run_text(1, "tallyd --config node-1/node.toml --check-config").contains("[archive] `dir`"));
    restart(&mut cluster, &[]).await;
    wait_all_connected(&cluster).await;
    sign(&cluster.at(0), message_params("without the archive")).await.unwrap();
    wait_for_fault(&cluster, "mount the archive's volume").await;
    assert!(metric_value(&cluster, 0, "tally_health_findings{kind=\"archive\",severity=\"warning\"}") > 0.0);
    assert!(metric_value(&cluster, 0, "tally_archive_behind_entries") > 0.0);
    assert!(cluster.run_text(1, "tally archive status").contains("node-1 UNHEALTHY"));

    cluster.set_archive(0, "", None);
    restart(&mut cluster, &[]).await;
    wait_for_fault(&cluster, "the first 256 entries are only in the archive").await;

    cluster.enable_archive(0, None);
    restart(&mut cluster, &[]).await;
    wait_for_fault(&cluster, "archive.txt was not found").await;
    assert!(files_below(&cluster.archive_dir(0)).is_empty(), "an empty location is not adopted");
    cluster.run_text(0, "tallyd --config node-1/node.toml --new-archive");
    wait_for_fault(&cluster, "entries 0 to 255 are damaged").await;
    assert!(data_file(&cluster, 1).exists());

    cluster.enable_archive(0, Some("1s"));
    cluster.set_archive(0, "known_lost", Some("[[0, 255]]"));
    restart(&mut cluster, &[]).await;
    wait_healthy(&cluster, 2 * SEGMENT).await;

    // The original files turn up in another place.
    cluster.set_archive(0, "dir", Some("\"../archive-1.away\""));
    restart(&mut cluster, &[]).await;
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_missing_or_reordered_segment_is_rewritten_before_its_drop_and_reported_after_it() {
    let mut cluster = prepare(None, None);
    start(&mut cluster).await;
    cluster.fill_log(0, 2 * SEGMENT).await;
    cluster.archive_log(0).await;
    cluster.wait_rounds(0, Task::Archive, 2).await;
    assert_eq!(cluster.archive_status(0).await.dropped_entries, 0, "there is no retention by default");
    cluster.stop(0);
    let first = data_file(&cluster, 0);
    let second = data_file(&cluster, 1);
    let key = files_below(&cluster.archive_dir(0)).into_iter().find(|path| path.extension() == Some("pem".as_ref()));
    // One segment is now missing, and the other has the wrong entries.
    fs::rename(&first, &second).unwrap();
    cluster.enable_archive(0, Some("1s"));
    let pause = cluster.pause_at(0, "archive-drop.after");
    cluster.launch(0, &[]);
    pause.wait_reached().await;
    fs::remove_file(key.as_ref().unwrap()).unwrap();
    drop(pause);
    wait_healthy(&cluster, 2 * SEGMENT).await;
    assert!(key.unwrap().exists(), "each drop checks the recipients' files");
    assert!(metric_value(&cluster, 0, "tally_archive_rewrites_total") > 1.0);

    let intact = fs::read(&first).unwrap();
    let mut changed = intact.clone();
    changed[1_000] ^= 1;
    for wrong in [changed, fs::read(second.with_extension("data.1")).unwrap()] {
        fs::write(&first, wrong).unwrap();
        wait_for_fault(&cluster, "was changed or replaced").await;
        fs::write(&first, &intact).unwrap();
        wait_healthy(&cluster, 2 * SEGMENT).await;
    }
    fs::remove_file(&first).unwrap();
    wait_for_fault(&cluster, "is missing from the archive").await;
    cluster.fill_segment(0).await;
    restart(&mut cluster, &[]).await;
    assert_held(&cluster, &["archive"], 2 * SEGMENT).await;
    assert!(finding(&cluster, FindingKind::Archive).await.unwrap().is_critical());
    fs::write(&first, &intact).unwrap();
    wait_healthy(&cluster, 3 * SEGMENT).await;
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_that_differ_from_the_signed_checkpoint_are_not_archived() {
    let mut cluster = prepare(Some("1s"), None);
    cluster.unmount_archive(0);
    start(&mut cluster).await;
    cluster.fill_log(0, SEGMENT).await;
    // The export makes the node sign a checkpoint.
    verify_audit_logs(&cluster).await;
    let store = rusqlite::Connection::open(cluster.nodes[0].dir.join("data/tally.db")).unwrap();
    store.execute("DROP TRIGGER log_is_never_changed", []).unwrap();
    store.execute("UPDATE log SET leaf = (SELECT leaf FROM log WHERE idx = 101) WHERE idx = 100", []).unwrap();
    cluster.mount_archive(0);
    wait_for_fault(&cluster, "differ from the signed checkpoint").await;
    assert_eq!(cluster.archive_status(0).await.archived_entries, 0);
}

fn use_bucket(cluster: &Cluster, endpoint: &str, credentials: &Path) {
    let table = format!(
        "{{ endpoint = \"{endpoint}\", region = \"{REGION}\", bucket = \"{BUCKET}\", prefix = \"logs\", \
         credentials_file = \"{}\", timeout = \"1h\" }}",
        credentials.display()
    );
    cluster.set_archive(0, "dir", None);
    cluster.set_archive(0, "s3", Some(&table));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_archives_to_s3_and_starts_signs_and_stops_while_the_service_hangs() {
    let mut cluster = prepare(Some("1s"), None);
    let server = S3Server::start();
    use_bucket(&cluster, &server.endpoint(), &server.credentials_file());
    cluster.run_text(0, "tallyd --config node-1/node.toml --check-config");
    start(&mut cluster).await;
    create_fast(&cluster.at(0)).await;
    cluster.drop_log(0).await;
    verify_audit_logs(&cluster).await;

    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    use_bucket(&cluster, &format!("http://{}", silent.local_addr().unwrap()), &server.credentials_file());
    restart(&mut cluster, &[]).await;
    let _unanswered = silent.accept().await.unwrap();
    wait_all_connected(&cluster).await;
    sign(&cluster.at(0), message_params("while it hangs")).await.unwrap();
    assert_eq!(cluster.archive_status(0).await.dropped_entries, SEGMENT);
    cluster.stop(0);
}

#[test]
fn check_config_reports_s3_settings_and_credentials_that_others_can_read() {
    let cluster = prepare(None, None);
    let credentials = cluster.nodes[0].dir.join("s3-credentials");
    fs::write(&credentials, "aws_access_key_id = ID\naws_secret_access_key = SECRET\n").unwrap();
    fs::set_permissions(&credentials, fs::Permissions::from_mode(0o644)).unwrap();
    for (endpoint, expected) in [("no URL", "[archive.s3]: `endpoint`"), ("https://store.invalid", "chmod 0400")] {
        use_bucket(&cluster, endpoint, &credentials);
        let text = cluster.run_text(1, "tallyd --config node-1/node.toml --check-config");
        assert!(text.contains(expected) && !text.contains("SECRET"), "{text}");
    }
}

/// A cluster whose first node has dropped one segment, which is now only in the server's bucket.
async fn with_segment_in(server: &S3Server) -> Cluster {
    let mut cluster = prepare(Some("1s"), None);
    use_bucket(&cluster, &server.endpoint(), &server.credentials_file());
    start(&mut cluster).await;
    create_fast(&cluster.at(0)).await;
    cluster.drop_log(0).await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_outgoing_process_is_an_outage_and_not_a_loss() {
    let server = S3Server::start();
    let mut cluster = with_segment_in(&server).await;

    // The next step reads the segment back, and would write it again if it seemed to be missing.
    let pause = cluster.pause_at(0, "archive-mark.after");
    cluster.fill_segment(0).await;
    pause.wait_reached().await;
    kill_process(cluster.helper_pid(0, "outgoing").await, Signal::KILL).unwrap();
    drop(pause);
    wait_healthy(&cluster, 2 * SEGMENT).await;
    assert!(metric_value(&cluster, 0, "tally_archive_rewrites_total") < 1.0);
    verify_audit_logs(&cluster).await;

    // Each request gets the credentials from the node again.
    server.write_credentials("revoked");
    cluster.fill_segment(0).await;
    wait_for_fault(&cluster, "SignatureDoesNotMatch").await;

    // The process dies in the middle of a read.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    use_bucket(&cluster, &format!("http://{}", silent.local_addr().unwrap()), &server.credentials_file());
    restart(&mut cluster, &[]).await;
    let _unanswered = silent.accept().await.unwrap();
    kill_process(cluster.helper_pid(0, "outgoing").await, Signal::KILL).unwrap();
    wait_for_fault(&cluster, "the archive is unavailable: the outgoing process cannot use S3").await;
    wait_all_connected(&cluster).await;
    sign(&cluster.at(0), message_params("after the kill")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consent_to_a_new_archive_applies_to_one_s3_endpoint() {
    let server = S3Server::start();
    let empty = S3Server::start();
    let mut cluster = with_segment_in(&server).await;
    use_bucket(&cluster, &empty.endpoint(), &empty.credentials_file());
    restart(&mut cluster, &[]).await;
    let consent_to = |to: &S3Server| {
        use_bucket(&cluster, &to.endpoint(), &to.credentials_file());
        cluster.run_text(0, "tallyd --config node-1/node.toml --new-archive");
    };

    consent_to(&server);
    cluster.wait_rounds(0, Task::Archive, 2).await;
    let faults = cluster.archive_status(0).await.faults;
    assert!(faults.iter().any(|fault| fault.contains("archive.txt was not found")), "{faults:?}");

    consent_to(&empty);
    wait_for_fault(&cluster, "entries 0 to 255 are damaged").await;
}
