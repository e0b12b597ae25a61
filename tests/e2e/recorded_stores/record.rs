//! Writes the newest release's `stores.tar.gz`. Every node and command here runs a program of that release. The log
//! witness needs Go, and the TPM is swtpm.

use super::{
    append, archive, audit_state, bundle, ceremony, console, draft, evidence, expiry, hsm_keys, kept_share, keys,
    limits, quotes, readers, recording, write,
};
use crate::harness::cluster::Cluster;
use crate::harness::custody::backup_dir;
use crate::harness::log_witness::{LogWitness, TimestampAuthority};
use crate::harness::states::wait_all_connected;
use crate::harness::tpm::Tpm;
use crate::harness::{released, sinks, stock};
use serde_json::Value;
use std::process::Command;

pub async fn run() {
    let recording = recording(released::newest());
    let _alone = recording.lock();
    let witness = LogWitness::start("witness.test");
    let authority = TimestampAuthority::start().await;
    let tpm = Tpm::start();

    let mut cluster = prepare();
    expiry::record_old_call(&mut cluster).await;
    quotes::attach(&cluster, &tpm);
    let mut cluster = cluster.started().await;
    wait_all_connected(&cluster).await;

    ceremony::record(&cluster).await;
    bundle::record_every_file(&cluster).await;
    keys::record(&cluster).await;
    hsm_keys::record(&cluster).await;
    evidence::record_restore(&mut cluster).await;
    evidence::connect(&cluster, &witness, &authority).await;
    evidence::record_proof(&cluster);
    limits::record(&cluster).await;
    readers::record(&cluster).await;

    expiry::record_before_drop(&cluster).await;
    archive::record(&cluster).await;
    expiry::record_after_drop(&cluster).await;

    command(&cluster, "tally audit export --out logs");
    cluster.archive_log(0).await;
    audit_state::record(&cluster);
    quotes::record_audit_and_detach(&cluster);

    bundle::schedule_renewal(&cluster).await;
    draft::record(&cluster);
    kept_share::record(&cluster).await;
    bundle::stop_before_renewal(&mut cluster).await;

    (0..3).for_each(|i| sinks::configure(&cluster, i, ""));
    recording.pack(&cluster, &["tallyd.log", kept_share::FULL_DISK_FILE]);
}

fn prepare() -> Cluster {
    let cluster = released::prepare_unsigned();
    recording(released::newest()).fix_addresses(&cluster);
    for (i, node) in cluster.nodes.iter().enumerate() {
        std::fs::create_dir(cluster.file(&backup_dir(i))).unwrap();
        make_recovery_key(&cluster, &node.name, "");
        cluster.enable_backups(i);
        // Presignatures are never stored, and making them would take most of the test's time.
        append(&cluster, &format!("{}/node.toml", node.name), "[signing]\npresignatures = 0\n");
    }
    console::enable(&cluster);

    make_recovery_key(&cluster, "archive", "--archive-only");
    cluster.enable_archive(0, Some("1s"));
    cluster.set_archive(0, "ignore_limit_windows", Some("true"));
    cluster.set_archive(0, "recipients", Some("['../archive.pem', '../node-1.pem']"));
    cluster.set_archive(0, "tombstone_expiry", Some(expiry::PERIOD));

    bundle::sign_first(&cluster);
    cluster
}

fn make_recovery_key(cluster: &Cluster, name: &str, options: &str) {
    let parts = [1, 2, 3].map(|part| format!("--part {name}.part-{part}")).join(" ");
    let keygen = "tally-recover keygen --development --needed 2";
    command(cluster, &format!("{keygen} --node {name} --out {name}.pem {parts} {options}"));
}

/// Builds a command from a line that begins with a program of the release. It runs in the cluster's directory.
pub fn command_line(cluster: &Cluster, line: &str) -> Command {
    let mut args = line.split_whitespace();
    let mut command = Command::new(released::program(args.next().unwrap()));
    command.args(args).current_dir(cluster.dir.path()).env("TALLY_PROFILE", "payouts-1/profile.toml");
    command
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
pub fn output(command: &mut Command) -> String {
    let done = command.output().unwrap();
    assert!(done.status.success(), "{command:?}: {}", stock::output_text(&done));
    String::from_utf8(done.stdout).unwrap()
}

#[track_caller]
pub fn command(cluster: &Cluster, line: &str) -> String {
    output(&mut command_line(cluster, line))
}

/// Runs a command, and keeps its output as `NAME.json`.
#[track_caller]
pub fn save(cluster: &Cluster, name: &str, line: &str) -> Value {
    let json = command(cluster, &format!("{line} --json"));
    write(cluster, &format!("{name}.json"), &json);
    serde_json::from_str(&json).unwrap()
}
