//! The current programs continue from the keys, archives, evidence and bundles that each release has stored.
//!
//! `tests/compat/<version>/stores.tar.gz` is a cluster with the files of its operators and its auditor. With
//! `TALLY_RECORD=1`, the test that starts the nodes first writes the newest one. Each module records one subject, and
//! checks it. `NAME.json` is the output of a command of the release.

mod archive;
mod audit_state;
mod bundle;
mod ceremony;
mod evidence;
mod keys;
mod record;

use crate::harness::cluster::Cluster;
use crate::harness::recorded::{PORT, Recording};
use crate::harness::released;
use serde_json::Value;

const RECORDING: Recording = Recording { archive: "stores.tar.gz", subnet: 77, port: PORT };

/// Unpacks the folder of each release that has one.
fn recorded_clusters() -> impl Iterator<Item = Cluster> {
    let versions: Vec<_> = released::VERSIONS.lines().skip_while(|version| *version != "0.3.0").collect();
    assert!(!versions.is_empty());
    versions
        .into_iter()
        .inspect(|version| println!("opening the stores of {version}"))
        .map(|version| RECORDING.unpack(version))
}

fn read(cluster: &Cluster, file: &str) -> Vec<u8> {
    std::fs::read(cluster.file(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

fn write(cluster: &Cluster, file: &str, content: impl AsRef<[u8]>) {
    std::fs::write(cluster.file(file), content).unwrap();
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
async fn todays_nodes_continue_from_the_stores_of_every_release() {
    let _alone = RECORDING.lock();
    if std::env::var_os("TALLY_RECORD").is_some() {
        record::run().await;
    }
    for mut cluster in recorded_clusters() {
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
