//! A peer that fails a check is banned for the key at once, in all that is open with it, whatever becomes of the write; a check
//! that a crash cuts off bans nobody.

use crate::harness::cluster::{Cluster, tallyd};
use crate::harness::orders::*;
use crate::harness::sinks;
use crate::harness::watch;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tally_client::{ClientError, NodeInfo};

/// Three nodes with the key `hot`, of which the third is away: the first two are in every S. The second one falls silent and
/// cheats, and the first one has a full disk, as files say.
struct Pair {
    cluster: Cluster,
    silent: PathBuf,
    cheat: PathBuf,
    full: PathBuf,
}

impl Pair {
    async fn start() -> Self {
        let cluster = Cluster::prepare(3);
        let file = |i: usize, name: &str| cluster.nodes[i].dir.join(name);
        let (silent, cheat, full) = (file(1, "silent"), file(1, "cheat"), file(0, "full"));
        let mut pair = Self { cluster, silent, cheat, full };
        (0..3).for_each(|i| pair.launch(i));
        pair.cluster.all_serving().await;
        create_hot(&pair.cluster.client("payouts-1")).await;
        pair.cluster.stop(2);
        pair
    }

    fn launch(&mut self, i: usize) {
        let path = |path: &PathBuf| path.to_str().unwrap().to_owned();
        let (silent, cheat, full) = (path(&self.silent), path(&self.cheat), path(&self.full));
        let first = [("TALLY_DISK_FULL", full.as_str())];
        let second = [("TALLY_SILENT", silent.as_str()), ("TALLY_CHEAT", cheat.as_str())];
        let env: [&[(&str, &str)]; 3] = [&first, &second, &[]];
        self.cluster.launch(i, env[i]);
    }

    /// Asks again when the node is late: it checks the messages of many sessions, on a machine that other tests use too.
    async fn status(&self, i: usize) -> NodeInfo {
        let until = Instant::now() + Duration::from_secs(30);
        loop {
            match self.cluster.at(i).node().await {
                Ok(status) => return status,
                Err(ClientError::Deadline { .. }) if Instant::now() < until => {}
                Err(e) => panic!("node {i} does not tell its state: {e}"),
            }
        }
    }

    /// Asks nodes 1 and 2 for so many signatures each, which hang in the middle: the second node greets nobody. Gives how many
    /// sessions the first node then has open.
    async fn hang(&self, each: u64, first_nonce: u64) -> (Vec<tokio::task::JoinHandle<Option<ClientError>>>, f64) {
        std::fs::write(&self.silent, "hello").unwrap();
        let mut calls = Vec::new();
        for n in 0..2 * each {
            let (client, order) = (self.cluster.at(usize::from(n >= each)), pay(first_nonce + n, 1));
            calls.push(tokio::spawn(async move { sign(&client, order).await.err() }));
        }
        // A session waits for four seconds; with a busy machine some may not have begun.
        let (until, mut open) = (Instant::now() + Duration::from_millis(2_500), 0.0);
        while Instant::now() < until && open < f64::from(u32::try_from(2 * each).unwrap()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
            open = watch::number(&self.cluster, 0, "tally_sessions");
        }
        (calls, open)
    }
}

/// Session messages that a node has taken.
fn taken(cluster: &Cluster, i: usize) -> f64 {
    let numbers = watch::shown(cluster, i);
    let of = |line: &str| line.starts_with("tally_calls_total{method=\"Deliver\"");
    let counts = numbers.lines().filter(|line| of(line)).filter_map(|line| line.rsplit(' ').next());
    counts.map(|count| count.parse::<f64>().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_15_one_failed_check_ends_all_that_is_open_with_the_peer_and_is_not_forgotten() {
    let mut pair = Pair::start().await;
    // With the one that fails these are as many as a node takes part in.
    let (calls, open) = pair.hang(31, 0).await;
    assert!(open >= 16.0, "{open} sessions are open");

    // The disk does not take the ban, and it holds all the same.
    std::fs::write(&pair.full, "ban").unwrap();
    std::fs::write(&pair.cheat, "offline").unwrap();
    std::fs::write(&pair.silent, "").unwrap();
    let leader = pair.cluster.at(1);
    let last = tokio::spawn(async move { sign(&leader, pay(1_000, 1)).await.is_err() });
    let until = Instant::now() + Duration::from_secs(60);
    while pair.status(0).await.bans.is_empty() {
        assert!(Instant::now() < until, "nobody is banned: {}", pair.cluster.log_of(0));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let before = taken(&pair.cluster, 1);
    for call in calls {
        assert!(call.await.unwrap().is_some(), "a signature with a banned peer");
    }
    assert!(last.await.unwrap());
    assert_eq!(taken(&pair.cluster, 1), before, "the banned peer was told more after {open} open sessions");
    let bans = pair.status(0).await.bans;
    assert!(bans.len() == 1 && bans[0].node.as_str() == "node-2" && bans[0].key == key("hot"), "{bans:?}");

    // It is written as soon as that can be, and outlives a restart. Others are told, and ban nobody for it.
    std::fs::remove_file(&pair.full).unwrap();
    std::fs::remove_file(&pair.cheat).unwrap();
    tokio::time::sleep(Duration::from_secs(6)).await;
    pair.cluster.kill(0);
    pair.launch(0);
    pair.launch(2);
    pair.cluster.all_serving().await;
    assert_eq!(pair.status(0).await.bans, bans);
    let until = Instant::now() + Duration::from_secs(20);
    while pair.status(2).await.suspicions.heard_bans.is_empty() {
        assert!(Instant::now() < until, "the ban is not told");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let third = pair.status(2).await;
    let heard = &third.suspicions.heard_bans[0];
    assert!(heard.by.as_str() == "node-1" && heard.node.as_str() == "node-2" && third.bans.is_empty(), "{heard:?}");
    sign(&pair.cluster.at(0), pay(2_000, 1)).await.unwrap();

    // An operator can lift it, at his own node.
    pair.cluster.stop(2);
    pair.cluster.stop(0);
    let config = pair.cluster.nodes[0].dir.join("node.toml");
    let lift = |peer: &str| tallyd(&config).args(["--lift-ban", "hot", peer]).output().unwrap();
    let wrong = lift("node-3");
    assert!(!wrong.status.success() && String::from_utf8_lossy(&wrong.stderr).contains("has not banned `node-3`"));
    let output = lift("node-2");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    pair.launch(0);
    pair.cluster.serving(0).await;
    assert!(pair.status(0).await.bans.is_empty());
    sign(&pair.cluster.at(0), pay(3_000, 1)).await.unwrap();
    sinks::assert_told(&pair.cluster, 0, &["node.banned", "node.unbanned", "request.failed"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_16_a_node_that_goes_down_in_the_middle_of_checks_bans_nobody_and_counts_it() {
    let mut pair = Pair::start().await;
    for times in 1..=2 {
        let (calls, open) = pair.hang(4, 100 * times).await;
        assert!(open >= 1.0);
        pair.cluster.kill(0);
        for call in calls {
            call.await.unwrap();
        }
        pair.launch(0);
        pair.cluster.serving(0).await;
        let status = pair.status(0).await;
        let cut = &status.suspicions.interrupted_checks;
        assert!(cut.len() == 1 && cut[0].node.as_str() == "node-2" && cut[0].key == key("hot"), "{cut:?}");
        assert!(u64::from(cut[0].times) == times && status.bans.is_empty(), "{cut:?}");
    }
    assert_eq!(watch::number(&pair.cluster, 0, "tally_interrupted_checks{peer=\"node-2\"}"), 2.0);
    // The second node was left waiting, which is no crash of its own.
    pair.cluster.stop(1);
    pair.launch(1);
    pair.cluster.serving(1).await;
    assert!(pair.status(1).await.suspicions.interrupted_checks.is_empty());
    std::fs::write(&pair.silent, "").unwrap();
    sign(&pair.cluster.at(0), pay(1_000, 1)).await.unwrap();
}
