//! A program that stands in for the helper (`node/channel/tests/stand_in`) tries to reach this test's own node.

use super::{install, install_helper, start, warns_of};
use crate::harness::cluster::Cluster;
use crate::harness::processor::append;
use crate::harness::programs;
use crate::harness::requests::*;
use crate::harness::sinks::{self, Receiver};
use crate::harness::wait::wait_for;
use prost::Message as _;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;
use tally_client::RequestParams;
use tally_domain::Scope;

pub const PROGRAM: &str = "helper_stand_in";

const CONSOLE: &str =
    "[console]\nlisten = \"127.0.0.1:0\"\ncert = \"../node-2/node.pem\"\nkey = \"../node-2/node.key\"\n";

/// Without any passkey, the node would refuse an action before it looks at the signature.
const PASSKEYS: &str = r#"
rp_id = "tally.example"
pages = { node-1 = "https://node-1.tally.example" }

[[passkey]]
person = "alice"
label = "phone"
synced = true
id = "AQ"
key = "MCowBQYDK2VwAyEAJ3R-2jQuCxkvPvfTq83U8PuUG9YARtCZVcRbTODPrLo"
"#;

#[tokio::test]
async fn hostile_helper_reaches_no_secret_and_cannot_make_the_node_act() {
    let mut cluster = Cluster::prepare(3).with_edition(3);
    let folder = install(&mut cluster);
    install_helper(&folder, PROGRAM);
    fs::write(cluster.file("policy/console.toml"), PASSKEYS).unwrap();
    append(&cluster.file("node-1/node.toml"), CONSOLE);
    let receiver = Receiver::start(None).await;
    sinks::configure(&cluster, 0, &receiver.webhook("all", ""));
    let dir = tempfile::tempdir().unwrap();
    let targets = dir.path();
    let freeze = forged_freeze(&cluster);
    start(&mut cluster, &[("TALLY_TEST_TARGETS", targets.to_str().unwrap()), ("TALLY_TEST_FREEZE", &freeze)]).await;
    create_fast(&cluster.at(0)).await;
    let _socket = UnixListener::bind(targets.join("socket")).unwrap();
    link_targets(&cluster, targets).await;

    let [console_opened, console] = report(&cluster, "console").await;
    let refused = "forged=refused unsigned=refused proposal=refused environment=false";
    assert_eq!(console, format!("given=console-key bundle=done sink=unknown {refused}"));
    let [outgoing_opened, outgoing] = report(&cluster, "outgoing").await;
    let unknown = refused.replace("refused", "unknown");
    assert_eq!(outgoing, format!("given=sink-secret bundle=unknown sink=refused {unknown}"));
    sign(&cluster.at(0), message_params("nothing is frozen")).await.unwrap();
    let log = cluster.log_of(0);
    assert!(log.contains("noise  [2J card [PAN] x") && log.lines().all(|line| line.len() < 3000));

    // Even without confinement, only root can open the memory of a process that is not dumpable.
    let control = run_alone(&mut Command::new(programs::path(PROGRAM)), targets);
    assert!(control.starts_with("pin,tls-key,store,console-key,sink-secret,index,") && control.ends_with(",socket"));
    assert!(control.contains("tallyd,hsmd,outgoing") || !rustix::process::geteuid().is_root(), "{control}");
    // On a kernel that cannot confine a process, the node only has to say so.
    if !warns_of(&cluster, "unconfined").await {
        assert_eq!([console_opened, outgoing_opened], ["index", ""]);
        let mut relay = Command::new(&cluster.nodes[0].program);
        assert_eq!(run_alone(relay.args([tally_node::LAUNCH_FLAG, "relay"]), targets), "");
    }
}

/// A valid freeze with a wrong signature, as a list of bytes.
fn forged_freeze(cluster: &Cluster) -> String {
    let mut envelope =
        cluster.at(0).sign_intent(RequestParams::freeze(&Scope::All).unwrap()).unwrap().envelope().clone();
    envelope.signatures[0].signature[0] ^= 1;
    envelope.encode_to_vec().iter().map(u8::to_string).collect::<Vec<_>>().join(",")
}

async fn link_targets(cluster: &Cluster, targets: &Path) {
    fs::write(cluster.file("node-1/data/console/index"), "").unwrap();
    let hsmd = cluster.at(0).node().await.unwrap().hsm.process.unwrap();
    let outgoing = cluster.helper_pid(0, "outgoing").await.as_raw_nonzero();
    for (name, path) in [
        ("pin", "token/pin"),
        ("tls-key", "node.key"),
        ("store", "data/tally.db"),
        ("console-key", "../node-2/node.key"),
        ("sink-secret", "secret"),
        ("index", "data/console/index"),
        ("tallyd", &format!("/proc/{}/mem", cluster.pid(0))),
        ("hsmd", &format!("/proc/{hsmd}/mem")),
        ("outgoing", &format!("/proc/{outgoing}/mem")),
    ] {
        symlink(cluster.nodes[0].dir.join(path), targets.join(name)).unwrap();
    }
    fs::write(targets.join("ready"), "").unwrap();
}

/// Returns what the process has opened itself, and what the node has done for it.
async fn report(cluster: &Cluster, role: &str) -> [String; 2] {
    let end = format!(" helper=\"{role}\"");
    wait_for("the stand-in reports", async || {
        let log = cluster.log_of(0);
        let text = log.lines().find_map(|line| line.split_once("report: opened=")?.1.strip_suffix(&end))?;
        text.split_once(' ').map(|(opened, calls)| [opened.into(), calls.into()])
    })
    .await
}

/// Runs the stand-in without a channel, and returns what it has opened.
fn run_alone(command: &mut Command, targets: &Path) -> String {
    // The launcher writes its report to standard input.
    let input = File::create(targets.join("input")).unwrap();
    let output = command.env("TALLY_TEST_TARGETS", targets).stdin(input).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}
