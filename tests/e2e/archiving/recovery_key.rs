//! The archive of a node whose recovery key is replaced.

use super::{assert_held, finding, prepare, restart, start};
use crate::harness::archive::SEGMENT;
use crate::harness::cluster::Cluster;
use std::fs;
use tally_domain::health::FindingKind;
use tally_node::timings::Task;

const FAULT: &str = "the new recovery key of node-1 is not a recipient";
const NEW_SHARES: &str = "--recovery-share new.part-1 --recovery-share new.part-2";

/// The first node's recovery key is `node-1.pem`. The auditors have `archive.pem`.
async fn start_with(recipient: &str) -> Cluster {
    let mut cluster = prepare(Some("1s"), None);
    cluster.enable_backups(0);
    set_recipient(&cluster, recipient);
    start(&mut cluster).await;
    cluster.wait_rounds(0, Task::Backup, 1).await;
    cluster.archive_log(0).await;
    cluster
}

fn set_recipient(cluster: &Cluster, name: &str) {
    cluster.set_archive(0, "recipients", Some(&format!("[\"../{name}.pem\"]")));
}

fn edit_config(cluster: &Cluster, from: &str, to: &str) {
    let file = cluster.file("node-1/node.toml");
    let text = fs::read_to_string(&file).unwrap();
    assert!(text.contains(from), "{text}");
    fs::write(file, text.replace(from, to)).unwrap();
}

fn replace_recovery_key(cluster: &Cluster) {
    let keygen = "tally-recover keygen --development --node node-1 --out new.pem --threshold 2";
    cluster.run_json(0, &format!("{keygen} {NEW_SHARES}"));
    edit_config(cluster, "key = \"../node-1.pem\"", "key = \"../new.pem\"");
}

async fn faults_after_restart(cluster: &mut Cluster) -> String {
    restart(cluster, &[]).await;
    cluster.wait_rounds(0, Task::Archive, 1).await;
    cluster.archive_status(0).await.faults.concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_dropped_until_the_new_recovery_key_is_a_recipient() {
    let mut cluster = start_with("node-1").await;
    set_recipient(&cluster, "archive");
    assert_eq!(faults_after_restart(&mut cluster).await, "", "a removed recipient can still decrypt the archive");

    // Neither the configuration nor the backup directory has a trace of the old key.
    replace_recovery_key(&cluster);
    fs::create_dir(cluster.file("empty")).unwrap();
    edit_config(&cluster, "../medium-1", "../empty");
    assert!(faults_after_restart(&mut cluster).await.contains(FAULT));
    assert!(cluster.run_text(1, "tally archive status").contains(FAULT));
    assert!(finding(&cluster, FindingKind::Archive).await.unwrap().message.contains(FAULT));
    cluster.fill_segment(0).await;
    cluster.archive_log(0).await;
    assert_held(&cluster, &["archive"], 0).await;

    set_recipient(&cluster, "new");
    assert_eq!(faults_after_restart(&mut cluster).await, "");
    cluster.wait_for_archive(0, |status| status.dropped_entries == SEGMENT).await;
    cluster.stop(0);
    cluster.run_text(0, &format!("tally-recover archive archive-1 --out logs {NEW_SHARES}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_that_was_replaced_before_an_upgrade_is_noticed_and_a_setting_ends_the_fault() {
    let mut cluster = start_with("node-1").await;
    replace_recovery_key(&cluster);
    for recipient in ["node-1", "archive"] {
        set_recipient(&cluster, recipient);
        cluster.stop(0);
        // Release 0.3.0 does not write this file.
        fs::remove_file(cluster.file("node-1/data/archive-recovery-key")).unwrap();
        cluster.launch(0, &[]);
        cluster.wait_serving(0).await;
        cluster.wait_for_archive(0, |status| status.faults.concat().contains(FAULT)).await;
    }
    cluster.set_archive(0, "without_recovery_key", Some("true"));
    assert_eq!(faults_after_restart(&mut cluster).await, "");
    cluster.drop_log(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archive_for_auditors_alone_needs_no_recovery_key() {
    let mut cluster = start_with("archive").await;
    replace_recovery_key(&cluster);
    assert_eq!(faults_after_restart(&mut cluster).await, "");
    cluster.drop_log(0).await;
}
