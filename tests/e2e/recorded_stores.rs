//! The current programs continue from the keys, archives, evidence and bundles that each release has stored.
//!
//! `tests/compat/<version>/stores.tar.gz` is a cluster with the files of its operators and its auditor. With
//! `TALLY_RECORD=1`, the test of the newest release first writes that archive. Each subject has a module that records
//! and checks it. `NAME.json` is the output of a command of the release.

mod archive;
mod audit_state;
mod bundle;
mod ceremony;
mod clock;
mod console;
mod draft;
mod evidence;
mod expiry;
mod hsm_keys;
mod kept_share;
mod keys;
mod limits;
mod quotes;
mod readers;
pub mod record;
pub mod released_bundles;

use crate::harness::cluster::Cluster;
use crate::harness::recorded::{PORT, Recording};
use crate::harness::states::wait_all_connected;
use crate::harness::{admins, released};
use serde_json::Value;

/// The first release with this archive. It lacks the subjects of edition 4.
const FIRST_RELEASE: &str = "0.3.0";

/// The recorded releases from this one on.
fn releases_since(first: &str) -> Vec<&'static str> {
    let versions: Vec<_> = released::VERSIONS.lines().skip_while(|version| *version != first).collect();
    assert!(!versions.is_empty());
    versions
}

/// Each release has its own port, so that its test can run beside the others.
fn recording(version: &str) -> Recording {
    let position = releases_since(FIRST_RELEASE).iter().position(|listed| *listed == version).unwrap();
    Recording { archive: "stores.tar.gz", subnet: 77, port: PORT + u16::try_from(position).unwrap() }
}

fn unpack(version: &str) -> Cluster {
    println!("opening the stores of {version}");
    recording(version).unpack(version)
}

/// Unpacks the folder of each release that has one.
fn recorded_clusters() -> impl Iterator<Item = Cluster> {
    releases_since(FIRST_RELEASE).into_iter().map(unpack)
}

fn read(cluster: &Cluster, file: &str) -> Vec<u8> {
    std::fs::read(cluster.file(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

fn write(cluster: &Cluster, file: &str, content: impl AsRef<[u8]>) {
    std::fs::write(cluster.file(file), content).unwrap();
}

fn append(cluster: &Cluster, file: &str, text: &str) {
    write(cluster, file, [read(cluster, file), text.into()].concat());
}

/// An output that [`record::save`] has saved.
fn saved(cluster: &Cluster, name: &str) -> Value {
    serde_json::from_slice(&read(cluster, &format!("{name}.json"))).unwrap()
}

#[track_caller]
fn text<'a>(output: &'a Value, member: &str) -> &'a str {
    let Some(text) = output[member].as_str() else { panic!("no {member} in {output}") };
    text
}

/// Runs a current program, which must exit with `code` and print `part`.
#[track_caller]
fn assert_prints(cluster: &Cluster, code: i32, line: &str, part: &str) {
    let output = cluster.run_text(code, line);
    assert!(output.contains(part), "{line} does not print {part:?}: {output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn todays_nodes_continue_from_the_stores_of_the_newest_release() {
    if std::env::var_os("TALLY_RECORD").is_some() {
        record::run().await;
    }
    continue_today(released::newest()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn todays_nodes_use_the_stores_of_earlier_releases() {
    for version in releases_since(FIRST_RELEASE).into_iter().filter(|version| *version != released::newest()) {
        continue_today(version).await;
    }
}

async fn continue_today(version: &str) {
    let _alone = recording(version).lock();
    let mut cluster = unpack(version);
    bundle::scheduled_renewal_starts(&mut cluster).await;
    bundle::renew_today(&mut cluster).await;

    evidence::nodes_keep_their_origins_and_evidence(&cluster).await;
    keys::shares_sign_and_are_refreshed(&cluster).await;
    keys::import_is_remembered(&cluster);
    keys::jwt_key_signs(&cluster);
    ceremony::key_is_released(&cluster);
    archive::tombstone_prevents_a_second_signature(&cluster).await;
    archive::archive_grows(&cluster).await;
    evidence::export_and_audit_continue(&cluster);

    if version != FIRST_RELEASE {
        limits::unit_is_inherited(&cluster, "4.bundle");
        expiry::later_calls_expire(&mut cluster).await;
    }
}

/// Drafts, one-time keys, reservations and tombstones expire, so these nodes run at the time of the recording.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn todays_nodes_finish_the_work_that_a_release_has_begun() {
    for version in releases_since("0.4.0") {
        let _alone = recording(version).lock();
        let mut cluster = unpack(version);
        let clock = bundle::end_of_recording(&cluster);
        let index_version = readers::mark_index(&cluster);
        let recipient = archive::remembered_recipient(&cluster);
        kept_share::assert_pending(&cluster);

        clock.start_nodes(&mut cluster, &[1, 2]).await;
        kept_share::key_becomes_active_without_the_first_node(&cluster, clock).await;
        let proposed = draft::second_signature_proposes_it(version);

        clock.start_nodes(&mut cluster, &[0]).await;
        wait_all_connected(&cluster).await;
        for i in 0..3 {
            admins::wait_active(&cluster, i, &proposed).await;
        }

        limits::exactly_the_rest_can_be_paid(&cluster, clock).await;
        readers::index_is_extended(&cluster, index_version).await;
        readers::events_continue_after_the_cursor(&cluster);
        hsm_keys::keys_sign(&cluster, clock).await;
        hsm_keys::import_is_finished(&cluster, clock).await;
        expiry::forgotten_intent_is_refused(&cluster).await;

        cluster.archive_log(0).await;
        assert_eq!(archive::remembered_recipient(&cluster), recipient);
        evidence::export_and_audit_continue(&cluster);
    }
}

#[test]
fn todays_tools_verify_the_tpm_quotes_and_hsm_backups_of_a_release() {
    for cluster in releases_since("0.4.0").into_iter().map(unpack) {
        quotes::quotes_verify(&cluster);
        hsm_keys::backups_sign(&cluster);
    }
}

#[test]
fn todays_tools_read_the_files_of_every_release_without_a_node() {
    for cluster in recorded_clusters() {
        keys::backups_rebuild_the_keys(&cluster);
        keys::import_request_is_split_again(&cluster);
        archive::archive_decrypts(&cluster);
        evidence::proof_verifies(&cluster);
        evidence::export_verifies(&cluster, "");
        ceremony::transcript_verifies(&cluster);
    }
}
