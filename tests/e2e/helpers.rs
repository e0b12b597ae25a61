//! A node's helper processes are missing, stopped, killed or hostile. The node keeps signing, and keeps its secrets.

mod stand_in;

use crate::harness::cluster::Cluster;
use crate::harness::processor::append;
use crate::harness::requests::*;
use crate::harness::wait::{wait_for, wait_until};
use crate::harness::{programs, telemetry};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use std::fs;
use tempfile::TempDir;

/// Gives the first node a folder of programs without a helper.
fn install(cluster: &mut Cluster) -> TempDir {
    let folder = tempfile::tempdir_in(tally_checkout::scratch()).unwrap();
    for name in ["tallyd", "hsmd"] {
        fs::hard_link(programs::path(name), folder.path().join(name)).unwrap();
    }
    cluster.nodes[0].program = folder.path().join("tallyd");
    folder
}

fn install_helper(folder: &TempDir, program: &str) {
    fs::hard_link(programs::path(program), folder.path().join("tally-helper")).unwrap();
}

async fn start(cluster: &mut Cluster, environment: &[(&str, &str)]) {
    (0..cluster.nodes.len()).for_each(|i| cluster.launch(i, if i == 0 { environment } else { &[] }));
    cluster.wait_all_serving().await;
}

async fn warns_of(cluster: &Cluster, kind: &str) -> bool {
    let findings = cluster.at(0).node_status().await.unwrap().health.unwrap().findings;
    findings.iter().any(|finding| finding.kind.as_str() == kind && !finding.is_critical())
}

async fn wait_for_replacement(cluster: &Cluster, old: Pid) {
    wait_until("another process has started", async || cluster.helper_pid(0, "console").await != old).await;
    assert!(telemetry::node_metrics(cluster, 0).contains("tally_"), "the port stays the same");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_signs_while_its_helper_is_missing_or_killed_and_no_helper_outlives_it() {
    let mut cluster = Cluster::prepare(3);
    let folder = install(&mut cluster);
    let check = cluster.nodes[0].tallyd().arg("--check-config").output().unwrap();
    assert!(check.status.success() && String::from_utf8_lossy(&check.stdout).contains("tally-helper is missing"));
    start(&mut cluster, &[]).await;
    wait_until("the node warns", async || warns_of(&cluster, "helper_down").await).await;
    let client = cluster.at(0);
    create_fast(&client).await;
    sign(&client, message_params("missing")).await.unwrap();
    assert!(client.healthy().await.unwrap());

    install_helper(&folder, "tally-helper");
    wait_until("the warning ends", async || !warns_of(&cluster, "helper_down").await).await;
    let first = cluster.helper_pid(0, "console").await;
    kill_process(first, Signal::KILL).unwrap();
    sign(&client, message_params("killed")).await.unwrap();
    wait_for_replacement(&cluster, first).await;

    let second = cluster.helper_pid(0, "console").await;
    cluster.stop(0);
    assert!(test_kill_process(second).is_err());
    // A stopped process cannot notice that its channel has closed.
    let orphan = cluster.helper_pid(1, "console").await;
    kill_process(orphan, Signal::STOP).unwrap();
    cluster.kill(1);
    let status = || fs::read_to_string(format!("/proc/{}/status", orphan.as_raw_nonzero()));
    wait_until("the helper has ended", async || status().ok().is_none_or(|text| text.contains("zombie"))).await;
}

#[tokio::test]
async fn node_signs_while_its_helper_hangs_and_replaces_it() {
    let cluster = Cluster::prepare(3).started().await;
    let hung = cluster.helper_pid(0, "console").await;
    kill_process(hung, Signal::STOP).unwrap();
    create_fast(&cluster.at(0)).await;
    sign(&cluster.at(0), message_params("stopped")).await.unwrap();
    wait_for_replacement(&cluster, hung).await;
    assert!(cluster.log_of(0).contains("did not answer in time") && test_kill_process(hung).is_err());
}

/// Makes a system call fail, as on a kernel without it, in this thread and in the processes that it starts.
fn remove_system_call(call: libc::c_long) {
    let fail = SeccompAction::Errno(libc::ENOSYS.cast_unsigned());
    let architecture = std::env::consts::ARCH.try_into().unwrap();
    let filter = SeccompFilter::new([(call, Vec::new())].into(), SeccompAction::Allow, fail, architecture).unwrap();
    seccompiler::apply_filter(&BpfProgram::try_from(filter).unwrap()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn helper_works_without_landlock_or_seccomp_and_the_node_warns() {
    let mut cluster = Cluster::prepare(3);
    for call in [libc::SYS_landlock_create_ruleset, libc::SYS_seccomp] {
        std::thread::scope(|scope| {
            scope.spawn(|| {
                remove_system_call(call);
                cluster.launch(0, &[]);
            });
        });
        cluster.wait_serving(0).await;
        wait_until("the node warns", async || warns_of(&cluster, "unconfined").await).await;
        assert!(telemetry::node_metrics(&cluster, 0).contains("tally_"));
        cluster.stop(0);
    }
}

#[tokio::test]
async fn helper_of_another_version_is_not_used() {
    let mut cluster = Cluster::prepare(3);
    let folder = install(&mut cluster);
    install_helper(&folder, stand_in::PROGRAM);
    start(&mut cluster, &[("TALLY_TEST_VERSION", "0.0.1"), ("TALLY_TEST_TARGETS", folder.path().to_str().unwrap())])
        .await;
    wait_until("the node logs why", async || cluster.log_of(0).contains("but tally-helper has 0.0.1")).await;
    assert!(warns_of(&cluster, "helper_down").await);
}

#[tokio::test]
async fn tallyd_owns_only_its_mutual_tls_listener() {
    // Only root can look into a process that is not dumpable.
    if !rustix::process::geteuid().is_root() {
        return;
    }
    let cluster = Cluster::prepare(3);
    append(&cluster.file("node-1/node.toml"), "[console]\nlisten = \"127.0.0.1:0\"\n");
    let cluster = cluster.started().await;
    let helper = cluster.helper_pid(0, "console").await.as_raw_nonzero().get().cast_unsigned();
    // The kernel's table can skip a row while other sockets close.
    let ports = async |pid, count| {
        wait_for("the listeners are listed", async || Some(listening_ports(pid)).filter(|all| all.len() >= count)).await
    };
    assert!(ports(helper, 2).await.contains(&telemetry::port(&cluster, 0)));
    let config = tally_node::config::Config::load(&cluster.file("node-1/node.toml")).unwrap();
    assert_eq!(ports(cluster.pid(0), 1).await, [config.listen.port()].into());
}

fn listening_ports(pid: u32) -> std::collections::BTreeSet<u16> {
    let open: Vec<_> =
        fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten().flat_map(|fd| fd.path().read_link()).collect();
    let table = fs::read_to_string(format!("/proc/{pid}/net/tcp")).unwrap();
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let listening = rows.filter(|row| row[3] == "0A" && open.contains(&format!("socket:[{}]", row[9]).into()));
    listening.map(|row| u16::from_str_radix(row[1].split_once(':').unwrap().1, 16).unwrap()).collect()
}
