//! TPM quotes in `boot` entries, and their audit.

use crate::harness::cluster::{Cluster, KillOnDrop};
use crate::harness::programs;
use crate::harness::requests::{create_fast, message_params, sign};
use crate::harness::tpm::{Tpm, set_command};
use crate::harness::wait::{wait_blocking, wait_until};
use serde_json::json;
use std::fs;
use std::process::{Command, Stdio};
use tally_audit::event::BootQuote;
use tally_audit::{Event, EventBody};
use tally_domain::Digest;
use tally_domain::dsse::content_digest;

const CONFIG: &str = "node-1/node.toml";
const VERIFY: &str = "tally audit verify logs --bundle policy --state state.db";

async fn restart(cluster: &mut Cluster) {
    cluster.kill(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
}

/// Exports the logs, and returns the first node's last quote with the nonce that it should have.
fn export_last_start(cluster: &Cluster) -> (Option<BootQuote>, Digest) {
    cluster.run_text(0, "tally audit export --out logs");
    let file = fs::read(cluster.file("logs/node-1/entries.bin")).unwrap();
    let entries = tally_audit::export::parse_entries(&file).unwrap();
    let last = entries.iter().rev().find_map(|entry| match Event::from_entry(entry).unwrap().body {
        EventBody::Boot { boot_cert, machine, .. } => Some((machine?.quote, content_digest(&boot_cert))),
        _ => None,
    });
    last.unwrap()
}

#[track_caller]
fn assert_audit(cluster: &Cluster, pins: &str, code: i32, expected: &str) {
    fs::write(cluster.file("pins.toml"), pins).unwrap();
    let text = cluster.run_text(code, &format!("{VERIFY} --tpm-pins pins.toml"));
    assert!(text.contains(expected), "{text}");
}

async fn assert_warns(cluster: &Cluster, cause: &str) {
    let status = cluster.at(0).node_status().await.unwrap();
    assert!(!status.has_tpm_quote);
    let findings = status.health.unwrap().findings;
    let finding = findings.iter().find(|finding| finding.kind.as_str() == "tpm_quote").unwrap();
    assert!(finding.message.contains(cause) && !finding.is_critical(), "{finding}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_audit_and_tpm2_checkquote_accept_only_the_good_start() {
    let mut cluster = Cluster::prepare(2).started().await;
    let config = cluster.file(CONFIG);
    let tpm = Tpm::start();
    let pins = tpm.pins(&cluster.file("policy/roster.toml"));
    let from_second = format!("{pins}first_start = 2\n");
    export_last_start(&cluster);
    // Pins also apply to the starts that the state has recorded without them.
    cluster.run_text(0, VERIFY);
    assert_audit(&cluster, &pins, 1, "start 1 is not attested: it has no TPM quote");
    assert_audit(&cluster, &from_second, 1, "exempt every start");

    tpm.attach(&config);
    restart(&mut cluster).await;
    let (Some(BootQuote::Output(good)), nonce) = export_last_start(&cluster) else { panic!("{}", cluster.log_of(0)) };
    assert!(tpm.checkquote(&good, nonce));
    assert_audit(&cluster, &from_second, 0, "node-1: 1 start(s) attested, 1 not checked");
    let report = cluster.run_json(0, &format!("{VERIFY} --tpm-pins pins.toml"));
    assert_eq!(
        report["tpm_quotes"][1],
        json!({ "node": "node-2", "former_machine": false, "attested": 0, "unchecked": 1 })
    );
    let status = cluster.command_line("tally node status").output().unwrap().stdout;
    assert_eq!(String::from_utf8(status).unwrap().matches("started with a quote").count(), 1);
    assert_audit(&cluster, &from_second.replace("node-1", "node-2"), 1, "another `identity`");
    assert_audit(&cluster, &from_second.replace("node-1", "node-9"), 1, "which has no log");

    let earlier = cluster.file("earlier.quote");
    fs::write(&earlier, good).unwrap();
    let mut assert_refused = async |expected: &str| {
        restart(&mut cluster).await;
        let (Some(BootQuote::Output(quote)), nonce) = export_last_start(&cluster) else { panic!("{expected}") };
        assert!(!tpm.checkquote(&quote, nonce), "{expected}");
        assert_audit(&cluster, &from_second, 1, expected);
    };
    tpm.measure("another kernel");
    assert_refused("start 3 is not attested: its TPM quote shows no allowed measurement").await;
    let other = Tpm::start();
    other.attach(&config);
    assert_refused("start 4 is not attested: no pinned attestation key").await;
    set_command(&config, "/bin/sh", &["-c", "cat $0", earlier.to_str().unwrap()]);
    assert_refused("start 5 is not attested: its TPM quote was made for another start").await;
    assert_audit(&cluster, &format!("{from_second}except_starts = [3, 4, 5]"), 0, "1 start(s) attested, 4 not checked");

    set_command(&config, "/bin/false", &[]);
    restart(&mut cluster).await;
    export_last_start(&cluster);
    assert_audit(&cluster, &from_second, 1, "start 6 is not attested: it has no TPM quote, and the node reports");
    cluster.run_text(0, VERIFY);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_serves_and_warns_if_its_command_hangs_or_fails() {
    let cluster = Cluster::prepare(3);
    let config = cluster.file(CONFIG);
    let pid_file = cluster.file("sleep.pid");
    set_command(&config, "/bin/sh", &["-c", "sleep 600 & echo $! > $0; wait", pid_file.to_str().unwrap()]);
    let mut cluster = cluster.started().await;
    assert_warns(&cluster, "did not end within").await;
    let command_line = format!("/proc/{}/cmdline", fs::read_to_string(pid_file).unwrap().trim());
    wait_blocking("the command's child ends", || fs::read(&command_line).unwrap_or_default().is_empty().then_some(()));
    create_fast(&cluster.at(0)).await;
    sign(&cluster.at(0), message_params("without a quote")).await.unwrap();

    for (program, cause) in [
        ("/usr/bin/yes", "wrote more than"),
        ("/bin/true", "wrote nothing"),
        ("/bin/false", "exit status: 1"),
        ("missing", "cannot be started"),
    ] {
        set_command(&config, program, &[]);
        restart(&mut cluster).await;
        assert_warns(&cluster, cause).await;
    }
    assert!(tally_node::check_config(&config).iter().any(|fault| fault.contains("`quote_program`")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edition_3_logs_no_quote() {
    let cluster = Cluster::prepare(1).with_edition(3);
    set_command(&cluster.file(CONFIG), "/bin/echo", &[]);
    let cluster = cluster.started().await;
    assert_eq!(export_last_start(&cluster).0, None);
    assert_warns(&cluster, "edition was below 4").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_gets_only_its_arguments_and_the_nonce() {
    let cluster = Cluster::prepare(1);
    let config = cluster.file(CONFIG);
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("pin_file =", "pin_fd = 7 #")).unwrap();
    set_command(&config, "/bin/sh", &["-c", "cat /proc/$$/environ /proc/$$/fd/7; echo \"$0\" $1", "$HOME *"]);
    let mut node = Command::new("sh");
    node.args(["-c", "exec \"$0\" --config \"$1\" 7< \"$2\""]).envs(programs::digest_env());
    node.arg(programs::path("tallyd")).arg(&config).arg(&cluster.nodes[0].hsm.pin_file);
    let _node = KillOnDrop(node.stdout(Stdio::null()).spawn().unwrap());
    let client = cluster.at(0);
    wait_until("the node serves", async || client.healthy().await.unwrap_or(false)).await;
    let (quote, nonce) = export_last_start(&cluster);
    assert_eq!(quote, Some(BootQuote::Output(format!("$HOME * {nonce}\n").into_bytes())));
    assert!(client.node_status().await.unwrap().has_tpm_quote);
}
