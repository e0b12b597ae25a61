//! Log witnesses and time stamps, with `litewitness`, Go's `sumdb/note` and `openssl ts`.

use crate::harness::cluster::Cluster;
use crate::harness::log_witness::{LogWitness, TimestampAuthority};
use crate::harness::requests::{create_fast, create_hsm, in_hsm_of, message_params, sign};
use crate::harness::states::wait_all_connected;
use crate::harness::wait::wait_until;
use crate::harness::{programs, sinks, stock, telemetry};
use crate::rollback::{copy, wait_accepted};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use tally_audit::witness::SignedNote;
use tally_domain::{HsmScheme, Purpose};

const VERIFY: &str = "audit verify --bundle policy --witness-policy witnesses.txt";

/// Runs `tally`, checks its exit code, and returns its standard output.
#[track_caller]
fn tally(cluster: &Cluster, args: &str, exit_code: i32) -> String {
    let mut command = Command::new(programs::path("tally"));
    command.current_dir(cluster.dir.path()).env("TALLY_PROFILE", "payouts-1/profile.toml");
    let output = command.args(args.split(' ')).output().unwrap();
    println!("$ tally {args}\n{}", stock::output_text(&output));
    assert_eq!(output.status.code(), Some(exit_code));
    String::from_utf8(output.stdout).unwrap()
}

async fn log_key(cluster: &Cluster, i: usize) -> String {
    cluster.at(i).log_cosignatures(0).await.unwrap().verifier_key
}

async fn log_size(cluster: &Cluster, i: usize) -> u64 {
    cluster.at(i).log_cosignatures(0).await.unwrap().log_size
}

/// Writes a policy that lists the current origins, and requires all of these log witnesses.
fn write_policy(cluster: &Cluster, witnesses: &[&LogWitness]) {
    let mut policy = tally(cluster, "audit origin", 0);
    let mut names = String::new();
    for (i, witness) in witnesses.iter().enumerate() {
        policy += &format!("witness w{i} {}\n", witness.verifier_key);
        names += &format!(" w{i}");
    }
    std::fs::write(cluster.dir.path().join("witnesses.txt"), format!("{policy}group g all{names}\nquorum g\n"))
        .unwrap();
}

/// Starts three nodes with a key, whose logs `witness` has cosigned.
async fn witnessed_cluster(witness: &LogWitness) -> Cluster {
    let cluster = Cluster::start().await;
    create_fast(&cluster.at(0)).await;
    for i in 0..3 {
        witness.register(&log_key(&cluster, i).await);
        reload(&cluster, i, &witness.sink("w"));
    }
    write_policy(&cluster, &[witness]);
    wait_all_cosigned(&cluster).await;
    cluster
}

fn reload(cluster: &Cluster, i: usize, sinks: &str) {
    sinks::configure(cluster, i, sinks);
    cluster.sighup(i);
}

/// Waits until one checkpoint of the node's whole log has `count` cosignatures, under the current origin.
async fn wait_cosigned(cluster: &Cluster, i: usize, count: usize) {
    wait_until(&format!("{count} log witnesses cosign the log of node {i}"), async || {
        let log = cluster.at(i).log_cosignatures(0).await.unwrap();
        log.checkpoints.iter().map(|note| SignedNote::parse(note).unwrap()).any(|note| {
            log.verifier_key.starts_with(&note.unverified().origin)
                && (note.unverified().size, note.cosignature_count()) == (log.log_size, count)
        })
    })
    .await;
}

async fn wait_all_cosigned(cluster: &Cluster) {
    for i in 0..cluster.nodes.len() {
        wait_cosigned(cluster, i, 1).await;
    }
}

/// Waits until a sink of the first node fails with this text.
async fn wait_fault(cluster: &Cluster, name: &str, text: &str) {
    wait_until(&format!("sink {name} reports: {text}"), async || {
        let sinks = cluster.at(0).node().await.unwrap().sinks.into_iter();
        sinks.filter(|sink| sink.name == name).filter_map(|sink| sink.failing).any(|(_, fault)| fault.contains(text))
    })
    .await;
}

fn has_alarm(cluster: &Cluster) -> bool {
    telemetry::metric_value(cluster, 0, "tally_log_witness_alarm{sink=\"w\"}") > 0.0
}

/// Stops these nodes, copies one directory of each over another, and starts them again.
async fn restart_with_copy(cluster: &mut Cluster, nodes: &[usize], from: &str, to: &str) {
    nodes.iter().for_each(|&i| cluster.stop(i));
    for &i in nodes {
        copy(&cluster.nodes[i].dir.join(from), &cluster.nodes[i].dir.join(to));
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
}

/// Adds entries to the log of a single node, by creating an HSM key with this name.
async fn grow_log(cluster: &Cluster, name: &str) {
    let before = log_size(cluster, 0).await;
    let spec = in_hsm_of(0, HsmScheme::Ed25519, Purpose::Message);
    create_hsm(&cluster.at(0), name, &spec).await.unwrap();
    assert!(log_size(cluster, 0).await > before);
}

fn exported(cluster: &Cluster, dir: &str, extension: &str) -> Vec<PathBuf> {
    let files = std::fs::read_dir(cluster.dir.path().join(dir)).unwrap().map(|file| file.unwrap().path());
    let mut files: Vec<_> = files.filter(|file| file.extension().is_some_and(|found| found == extension)).collect();
    files.sort();
    files
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_that_all_operators_rewrite_is_refused_by_litewitness_and_reported_by_the_audit() {
    let mut witness = LogWitness::start("witness.test");
    let mut cluster = witnessed_cluster(&witness).await;
    restart_with_copy(&mut cluster, &[0, 1, 2], "data", "backup").await;
    wait_all_connected(&cluster).await;
    sign(&cluster.at(0), message_params("to be hidden")).await.unwrap();
    wait_all_cosigned(&cluster).await;
    tally(&cluster, "audit export --out honest", 0);
    assert!(tally(&cluster, &format!("{VERIFY} honest"), 0).contains("entries witnessed as of"));
    assert!(!has_alarm(&cluster));

    // No node remembers the signature, so none fences another.
    restart_with_copy(&mut cluster, &[0, 1, 2], "backup", "data").await;
    wait_fault(&cluster, "w", "has seen a longer log").await;
    wait_all_connected(&cluster).await;
    for text in ["signing goes on", "until the log is longer"] {
        sign(&cluster.at(0), message_params(text)).await.unwrap();
    }
    wait_fault(&cluster, "w", "has seen a different log").await;

    tally(&cluster, "audit export --out rewritten", 0);
    tally(&cluster, "audit verify --bundle policy rewritten", 0);
    assert!(tally(&cluster, &format!("{VERIFY} rewritten"), 1).contains("Later history may have been rewritten"));
    let findings = tally(&cluster, &format!("{VERIFY} rewritten --checkpoint honest/node-1/cosigned"), 1);
    assert!(findings.contains("cosigned by w0, but the log has other entries; its history was rewritten"));

    // The alarm outlasts both the log witness and the process.
    witness.kill();
    cluster.kill(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    wait_fault(&cluster, "w", "cannot reach").await;
    assert!(has_alarm(&cluster));
    let finding = "tally_health_findings{kind=\"log_witness\",severity=\"critical\"}";
    assert!(telemetry::metric_value(&cluster, 0, finding) > 0.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_accepted_restore_has_a_new_origin_which_the_auditor_must_accept() {
    let witness = LogWitness::start("witness.test");
    let mut cluster = witnessed_cluster(&witness).await;
    restart_with_copy(&mut cluster, &[0], "data", "backup").await;
    wait_all_connected(&cluster).await;
    sign(&cluster.at(0), message_params("lost")).await.unwrap();
    wait_all_cosigned(&cluster).await;
    tally(&cluster, "audit export --out before", 0);

    restart_with_copy(&mut cluster, &[0], "backup", "data").await;
    wait_until("the node is fenced", async || cluster.at(0).node().await.unwrap().recovering).await;
    (0..3).for_each(|i| cluster.stop(i));
    for i in [1, 2] {
        let output = cluster.nodes[i].tallyd().args(["--accept-restore", "node-1"]).output().unwrap();
        assert!(output.status.success(), "{}", stock::output_text(&output));
    }
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    wait_accepted(&cluster, 0, &[1, 2]).await;
    wait_fault(&cluster, "w", "register the key that `tally audit origin` prints").await;
    witness.register(&log_key(&cluster, 0).await);
    wait_all_cosigned(&cluster).await;

    tally(&cluster, "audit export --out after", 0);
    assert!(tally(&cluster, &format!("{VERIFY} after"), 1).contains("which follows a restore to"));
    write_policy(&cluster, &[&witness]);
    let report = tally(&cluster, &format!("{VERIFY} after --checkpoint before/node-1/cosigned"), 0);
    assert!(report.contains("a restore has discarded some"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_witnesses_cosign_the_same_checkpoint_and_one_that_was_down_catches_up() {
    let first = LogWitness::start("first.test");
    let mut second = LogWitness::start("second.test");
    let mut cluster = Cluster::prepare(1);
    // This sink gets a valid cosignature, but by another key than it expects.
    sinks::configure(&cluster, 0, &first.sink("wrong").replace(&first.verifier_key, &second.verifier_key));
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    let key = log_key(&cluster, 0).await;
    [&first, &second].iter().for_each(|witness| witness.register(&key));
    wait_fault(&cluster, "wrong", "no valid cosignature").await;
    assert!(cluster.at(0).log_cosignatures(0).await.unwrap().checkpoints.is_empty());

    // With this interval, only requests start a round.
    reload(&cluster, 0, &(first.sink("first") + &second.sink("w")).replace("\"1s\"", "\"10m\""));
    wait_cosigned(&cluster, 0, 2).await;
    second.hang();
    grow_log(&cluster, "a").await;
    assert!(cluster.at(0).log_cosignatures(u64::MAX).await.unwrap().pending);
    wait_cosigned(&cluster, 0, 1).await;
    second.kill();
    wait_fault(&cluster, "w", "cannot reach").await;
    write_policy(&cluster, &[&first, &second]);
    grow_log(&cluster, "b").await;
    tally(&cluster, "audit export --out logs", 0);
    assert!(tally(&cluster, &format!("{VERIFY} logs"), 1).contains("the export asked for cosignatures"));
    tally(&cluster, &format!("{VERIFY} logs --witnessed-since 1d"), 0);
    write_policy(&cluster, &[&first]);
    tally(&cluster, &format!("{VERIFY} logs"), 0);
    assert!(!has_alarm(&cluster));

    second.launch();
    wait_cosigned(&cluster, 0, 2).await;
    let earlier = exported(&cluster, "logs/node-1/cosigned", "txt");
    tally(&cluster, "audit export --out logs", 0);
    write_policy(&cluster, &[&first, &second]);
    let report: Value = serde_json::from_str(&tally(&cluster, &format!("{VERIFY} logs --json"), 0)).unwrap();
    assert_eq!(report["witnessing"]["logs"][0]["witnessed_entries"], log_size(&cluster, 0).await);
    let all = exported(&cluster, "logs/node-1/cosigned", "txt");
    assert_eq!(all.len(), earlier.len() + 1);
    let mut go = Command::new(stock::go_tools().join("tlogcheck"));
    go.arg("note").arg(all.iter().find(|file| !earlier.contains(file)).unwrap());
    let output = go.args([&key, &first.verifier_key, &second.verifier_key]).output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exported_time_stamps_verify_with_openssl() {
    let authority = TimestampAuthority::start().await;
    let mut cluster = Cluster::prepare(1);
    sinks::configure(&cluster, 0, &authority.sink("tsa"));
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    let count = async || cluster.at(0).log_timestamps().await.unwrap().len();
    wait_until("the log has a time stamp", async || count().await > 0).await;
    grow_log(&cluster, "a").await;
    wait_until("the longer log has a time stamp", async || count().await > 1).await;

    tally(&cluster, "audit export --out logs", 0);
    let stamps = exported(&cluster, "logs/node-1/timestamps", "tsr");
    assert!(stamps.len() > 1 && stamps.iter().all(|stamp| authority.verifies(stamp)));
    std::fs::write(cluster.dir.path().join("witnesses.txt"), "quorum none\n").unwrap();
    assert!(tally(&cluster, &format!("{VERIFY} logs"), 0).contains("their signatures were NOT checked"));

    std::fs::copy(&stamps[0], &stamps[1]).unwrap();
    assert!(!authority.verifies(&stamps[1]));
    assert!(tally(&cluster, &format!("{VERIFY} logs"), 1).contains("the time stamp is for other data"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_witness_does_not_delay_retention_and_catches_up_from_a_dropped_entry() {
    let mut witness = LogWitness::start("witness.test");
    let authority = TimestampAuthority::start().await;
    let mut cluster = Cluster::prepare(1).started().await;
    witness.register(&log_key(&cluster, 0).await);
    cluster.stop(0);
    cluster.enable_archive(0, Some("1s"));
    sinks::configure(&cluster, 0, &(witness.sink("w") + &authority.sink("tsa").replace("\"1s\"", "\"1d\"")));
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    wait_cosigned(&cluster, 0, 1).await;
    wait_until("the log has a time stamp", async || !cluster.at(0).log_timestamps().await.unwrap().is_empty()).await;
    witness.kill();
    let dropped = cluster.drop_log(0).await;
    witness.launch();
    wait_cosigned(&cluster, 0, 1).await;

    // The archive has the evidence too, once later entries have been copied.
    cluster.fill_log(0, 1).await;
    cluster.archive_log(0).await;
    write_policy(&cluster, &[&witness]);
    cluster.stop(0);
    let shares = "--recovery-share archive.part-1 --recovery-share archive.part-2";
    cluster.run_json(0, &format!("tally-recover archive archive-1 --out logs {shares}"));
    let report: Value = serde_json::from_str(&tally(&cluster, &format!("{VERIFY} logs --json"), 0)).unwrap();
    let log = &report["witnessing"]["logs"][0];
    assert!(log["witnessed_entries"].as_u64().unwrap() > dropped);
    assert_eq!(log["timestamps"]["count"], 1);
}

#[test]
fn invalid_settings_are_refused_with_advice() {
    let cluster = Cluster::prepare(1);
    let sink = |name: &str, kind: &str, more: &str| {
        let address = "url = \"http://127.0.0.1:1\"\nallow = [\"127.0.0.1\"]";
        format!("[[sink]]\nname = \"{name}\"\nkind = \"{kind}\"\n{address}\n{more}\n")
    };
    for (settings, expected) in [
        (sink("a", "witness", ""), "requires `verifier_key`"),
        (sink("a", "witness", "verifier_key = \"key\""), "NAME+ID+BASE64"),
        (sink("a", "witness", "") + &sink("b", "witness", "interval = \"5s\""), "the same `interval`"),
        (sink("a", "timestamp", "interval = \"2d\""), "from 1s to 1d"),
        (sink("a", "timestamp", "tenants = [\"*\"]"), "has no `tenants` setting"),
        (sink("a", "webhook", ""), "name the tenants"),
    ] {
        sinks::configure(&cluster, 0, &settings);
        let output = stock::output_text(&cluster.nodes[0].tallyd().arg("--check-config").output().unwrap());
        assert!(output.contains(expected), "{output}");
    }
}
