//! A node that crashes during oblivious transfer (OT) checks counts an interruption. When the count reaches its limit,
//! the node blocks the peer until a refresh. A normal shutdown counts none.
//!
//! Only the legacy ECDSA engine has such checks, so these clusters select it.

use crate::bans::{Pair, spawn_requests};
use crate::harness::cluster::Cluster;
use crate::harness::replicas::{self, client_at, owner};
use crate::harness::requests::*;
use crate::harness::wait::wait_until;
use crate::harness::{ports, telemetry};
use crate::presignatures::permit_refresh;
use rustix::process::{Pid, Signal, kill_process};
use tally_client::NodeInfo;
use tally_domain::Reason;
use tally_ports::store::INTERRUPTIONS_MAX;
use tally_store_replica::testing::{Postgres, Relay, url};

const METRIC: &str = "tally_interrupted_checks{peer=\"node-2\"}";
const SHUTDOWN_MESSAGE: &str = "the shutdown is waiting for open checks";

/// How many interruptions a node has counted. All must be for the key `hot` and the second node.
fn interruption_count(status: &NodeInfo) -> u32 {
    let checks = &status.suspicions.interrupted_checks;
    assert!(checks.iter().all(|check| check.key == key("hot") && check.node.as_str() == "node-2"), "{checks:?}");
    checks.iter().map(|check| check.times).sum()
}

async fn wait_for_log(cluster: &Cluster, i: usize, phrase: &str, times: usize) {
    let has_logged = async || cluster.log_of(i).matches(phrase).count() >= times;
    wait_until(&format!("node {i} logs `{phrase}`"), has_logged).await;
}

/// Sends SIGTERM and does not wait.
fn terminate(cluster: &Cluster, i: usize) {
    kill_process(Pid::from_raw(cluster.pid(i).cast_signed()).unwrap(), Signal::TERM).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_16_a_peer_whose_bans_are_never_stored_is_blocked_at_the_bound_until_a_refresh() {
    let cluster = Cluster::prepare(3).with_edition(2);
    permit_refresh(&cluster);
    cluster.enable_presignatures();
    let mut pair = Pair::start(cluster).await;

    // Each failed check kills the first node before it has stored the ban.
    std::fs::write(&pair.cheat, "offline").unwrap();
    std::fs::write(&pair.dies, "ban.before").unwrap();
    for times in 1..=INTERRUPTIONS_MAX {
        sign(&pair.cluster.at(0), pay(times.into(), 1)).await.unwrap_err();
        pair.cluster.wait_for_crash(0).await;
        pair.start_node(0).await;
        let status = pair.status(0).await;
        assert_eq!((interruption_count(&status), status.bans.len()), (times, 0));
    }

    // Another check would kill the node again. It must run none as a leader, as a member, or for a presignature pool.
    for leader in 0..2 {
        let error = sign(&pair.cluster.at(leader), pay(100 + leader as u64, 1)).await.unwrap_err();
        let refused = error.refused().unwrap_or_else(|| panic!("node {leader} did not refuse: {error:?}"));
        assert_eq!(refused.reason, Reason::Signers);
        assert!(refused.metadata["detail"].ends_with("run `tally key refresh hot`"), "{refused:?}");
    }
    wait_for_log(&pair.cluster, 1, "no presignatures are made with this peer for now key=hot peer=node-1", 1).await;
    assert!(pair.cluster.log_of(0).contains("too many checks were interrupted"));
    assert_eq!(telemetry::metric_value(&pair.cluster, 0, METRIC), f64::from(INTERRUPTIONS_MAX));

    // The key signs with the third node, and neither that nor a restart ends the block. The second node stops
    // cheating first, or the third would ban it.
    std::fs::remove_file(&pair.cheat).unwrap();
    pair.start_node(2).await;
    sign(&pair.cluster.at(0), pay(200, 1)).await.unwrap();
    wait_for_log(&pair.cluster, 2, "joins the signing session attempt=1", 1).await;
    pair.cluster.stop(0);
    pair.start_node(0).await;
    let output_text = pair.cluster.run_text(5, "tally node status");
    assert!(output_text.contains("UNHEALTHY: node-1 no longer signs with node-2 for key hot"), "{output_text}");

    // The refresh includes the second node, and the two sign together again.
    pair.cluster.run_text(0, "tally key refresh hot");
    pair.cluster.stop(2);
    sign(&pair.cluster.at(0), pay(300, 1)).await.unwrap();
    assert_eq!(interruption_count(&pair.status(0).await), 0);
    pair.cluster.stop(0);
    pair.start_node(0).await;
    assert_eq!(interruption_count(&pair.status(0).await), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_16_a_crash_bans_nobody_and_counts_once_however_many_sessions_are_open() {
    let mut pair = Pair::start(Cluster::prepare(3).with_edition(1)).await;
    for times in 1..=2 {
        // Pause before the vote, which would remove the session's pending-check record.
        let vote = pair.cluster.pause_at(0, "vote.before");
        let first = u64::from(times) * 100;
        let calls = [
            spawn_requests(&pair.cluster, 0, first..first + 2),
            spawn_requests(&pair.cluster, 1, first + 2..first + 4),
        ];
        vote.wait_reached().await;
        wait_until("4 sessions are open", async || telemetry::metric_value(&pair.cluster, 0, "tally_sessions") >= 4.0)
            .await;
        pair.cluster.kill(0);
        drop((calls, vote));
        // The second node is left waiting, which is no interruption of its own.
        pair.cluster.stop(1);
        for i in 0..2 {
            pair.start_node(i).await;
        }
        let status = pair.status(0).await;
        assert_eq!((interruption_count(&status), status.bans.len()), (times, 0));
        assert!(pair.status(1).await.suspicions.interrupted_checks.is_empty());
    }
    sign(&pair.cluster.at(0), pay(1_000, 1)).await.unwrap();
    assert_eq!(telemetry::metric_value(&pair.cluster, 0, METRIC), 2.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_16_shutdown_waits_for_pending_checks_and_counts_no_interruption() {
    let mut pair = Pair::start(Cluster::prepare(3).with_edition(1)).await;

    // The checks have passed, but their pending-check record is still on disk. Meanwhile the node accepts no new
    // session.
    let vote = pair.cluster.pause_at(0, "vote.before");
    let call = spawn_requests(&pair.cluster, 1, 0..1);
    vote.wait_reached().await;
    terminate(&pair.cluster, 0);
    wait_for_log(&pair.cluster, 0, SHUTDOWN_MESSAGE, 1).await;
    let error = sign(&pair.cluster.at(1), pay(1, 1)).await.unwrap_err();
    assert_eq!(error.refused().unwrap().metadata["detail"], "a signer is shutting down");
    drop((call, vote));
    pair.cluster.stop(0);
    pair.start_node(0).await;
    assert_eq!(interruption_count(&pair.status(0).await), 0);

    // The peer cheats in many concurrent sessions. Only one check fails, and writing the ban to disk fails at first.
    std::fs::write(&pair.full, "ban").unwrap();
    std::fs::write(&pair.cheat, "offline").unwrap();
    let calls = spawn_requests(&pair.cluster, 1, 100..116);
    wait_for_log(&pair.cluster, 0, "the ban is in force, but it is not on the disk yet", 1).await;
    terminate(&pair.cluster, 0);
    wait_for_log(&pair.cluster, 0, SHUTDOWN_MESSAGE, 2).await;
    drop(calls);
    std::fs::remove_file(&pair.full).unwrap();
    pair.cluster.stop(0);
    let log = pair.cluster.log_of(0);
    assert_eq!(log.lines().filter(|line| line.contains("session failed") && line.contains("cheated")).count(), 1);
    pair.start_node(0).await;
    let status = pair.status(0).await;
    assert_eq!((interruption_count(&status), status.bans.len()), (0, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_16_replica_counts_a_ban_lost_in_a_database_outage_but_not_a_clean_shutdown() {
    let mut cluster = Cluster::prepare(3).with_edition(1);
    let server = Postgres::start(ports::free());
    let relay = Relay::to(server.port);
    let mut all = replicas::prepare(&cluster, &[url(&[server.port], "postgres"), url(&[relay.port], "postgres")]).await;
    let cheat = cluster.nodes[1].dir.join("cheat");
    cluster.launch(1, &[("TALLY_CHEAT", cheat.to_str().unwrap())]);
    cluster.launch(2, &[]);
    for (i, followers) in [(0, 0), (1, 1)] {
        all[i].launch();
        owner(&cluster, &all, None, followers).await;
    }
    for i in 1..3 {
        cluster.wait_serving(i).await;
    }
    create_hot(&cluster.client("payouts-1")).await;
    cluster.stop(2);
    let ports = [all[0].port, all[1].port];
    let status = async |i: usize| client_at(&cluster, "payouts-1", ports[i]).node().await.unwrap();

    // The owner hands over its lease while a pending-check record is on disk.
    let vote = cluster.pause_at(0, "vote.before");
    let call = spawn_requests(&cluster, 1, 0..1);
    vote.wait_reached().await;
    all[0].signal(Signal::TERM);
    all[0].wait_for_log(SHUTDOWN_MESSAGE).await;
    drop((call, vote));
    all[0].stop();
    all[0].launch();
    owner(&cluster, &all, Some(0), 1).await;
    assert_eq!(interruption_count(&status(1).await), 0);

    // The next owner loses its database between a failed check and the ban.
    std::fs::write(&cheat, "offline").unwrap();
    let ban = cluster.pause_at(0, "ban.before");
    let leader = client_at(&cluster, "payouts-1", ports[1]);
    let call = tokio::spawn(async move { sign(&leader, pay(1, 1)).await });
    ban.wait_reached().await;
    relay.cut_off(true);
    drop(ban);
    call.await.unwrap().unwrap_err();
    owner(&cluster, &all, Some(1), 0).await;
    let status = status(0).await;
    assert_eq!((interruption_count(&status), status.bans.len()), (1, 0));
}
