//! An accepted loss reaches the audit log, whichever edition the restored store has.

use super::*;
use crate::harness::admins::{ALICE, BOB, DAY_MS, TestBundle};
use crate::harness::sinks;
use serde_json::Value;
use tally_audit_verify::verify::{Report, WarningKind};

const EVENT: &str = "backup.loss_accepted";

async fn loss_events(cluster: &Cluster) -> Vec<Value> {
    let events = sinks::read(cluster, 0, sinks::from_the_beginning(&[EVENT])).await;
    events.iter().map(|event| serde_json::from_str::<Value>(event).unwrap()["data"].clone()).collect()
}

/// What the audit reports as lost: `changes`, or the name of a key.
fn audited_losses(reports: &[Report]) -> Vec<&str> {
    let warnings = reports.iter().flat_map(|report| &report.warnings);
    warnings
        .filter_map(|warning| match &warning.kind {
            WarningKind::ChangesLost { .. } => Some("changes"),
            WarningKind::KeyLost { key, .. } => Some(key.as_str()),
            _ => None,
        })
        .collect()
}

pub(super) async fn assert_changes_and_key_are_logged(cluster: &Cluster, key: &str) {
    assert_eq!(audited_losses(&verify_audit_logs(cluster).await), ["changes", key]);
    sinks::assert_emitted(cluster, 0, &[EVENT]).await;

    let events = loss_events(cluster).await;
    let [changes, lost_key] = &events[..] else { panic!("{events:?}") };
    assert!(changes["store_generation"].as_u64().unwrap() < changes["backup_generation"].as_u64().unwrap());
    assert_eq!([&lost_key["key"], &lost_key["tenant"]], [key, "acme"]);
}

async fn edition_4_with_a_rotation_after_a_copy() -> (Cluster, TestBundle) {
    let cluster = Cluster::prepare(3).with_edition(4);
    let first = admins::sign_first(&cluster, 30 * DAY_MS);
    cluster.enable_backups(0);
    let mut cluster = cluster.started().await;
    create_kek(&cluster.at(0), "vault", 0).await.unwrap();
    copy_disk(&mut cluster).await;
    vault::change(&cluster.at(0), "vault", KekChange::Rotate).await.unwrap();
    wait_backed_up(&cluster).await;
    (cluster, first)
}

async fn activate_edition_5(cluster: &Cluster, first: &TestBundle) -> TestBundle {
    let second = first.next(2, ("bundle.toml", "edition = 4", "edition = 5"), &[ALICE, BOB]);
    admins::propose(&cluster.at(1), &second).await.unwrap();
    for node in 0..3 {
        admins::wait_active(cluster, node, &second).await;
    }
    second
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_from_before_edition_5_logs_its_loss_although_the_command_was_killed() {
    let (mut cluster, first) = edition_4_with_a_rotation_after_a_copy().await;
    let second = activate_edition_5(&cluster, &first).await;
    restore_disk(&mut cluster);

    // This is the first write after the store has stopped counting as outdated.
    let mut accept = cluster.command_line(&format!("{TALLYD} --accept-loss"));
    let killed = accept.env("TALLY_FAILPOINT", "manifest.before").output().unwrap();
    assert_eq!(killed.status.code(), None, "{killed:?}");

    start_and_accept(&mut cluster).await;
    assert_eq!(audited_losses(&admins::verify_logs(&cluster, &[&first, &second]).await), ["changes"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loss_under_edition_4_is_logged_only_when_edition_5_is_active() {
    let (mut cluster, first) = edition_4_with_a_rotation_after_a_copy().await;
    restore_disk(&mut cluster);
    assert!(cluster.run_text(0, &format!("{TALLYD} --accept-loss")).contains("a bundle of edition 5"));
    start_and_accept(&mut cluster).await;
    assert!(loss_events(&cluster).await.is_empty());

    let second = activate_edition_5(&cluster, &first).await;
    cluster.wait_rounds(0, Task::Housekeeping, 2).await;
    assert_eq!(audited_losses(&admins::verify_logs(&cluster, &[&first, &second]).await), ["changes"]);
}
