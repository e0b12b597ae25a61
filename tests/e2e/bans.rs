//! A peer that fails a check is banned for the key immediately, in all open sessions, even if the ban cannot be
//! written. After a failed OT extension, the ban covers all ECDSA keys.

use crate::harness::cluster::{Cluster, tallyd};
use crate::harness::requests::*;
use crate::harness::sinks;
use crate::harness::telemetry;
use crate::harness::wait::{wait_for, wait_until};
use std::ops::Range;
use std::path::PathBuf;
use tally_client::{NodeInfo, RequestParams};
use tally_domain::{Purpose, Scheme};
use tokio::task::JoinSet;

/// Three nodes with the key `hot`. The third is stopped, so the first two are in every signer set. Files make the
/// second node fall silent or cheat, and make the first one die at a failpoint or report a full disk.
pub struct Pair {
    pub cluster: Cluster,
    pub silent: PathBuf,
    pub cheat: PathBuf,
    pub full: PathBuf,
    pub dies: PathBuf,
}

impl Pair {
    pub async fn start(cluster: Cluster) -> Self {
        let file = |i: usize, name: &str| cluster.nodes[i].dir.join(name);
        let silent = file(1, "silent");
        let cheat = file(1, "cheat");
        let full = file(0, "full");
        let dies = file(0, "dies");
        let mut pair = Self { cluster, silent, cheat, full, dies };
        (0..3).for_each(|i| pair.launch(i));
        pair.cluster.wait_all_serving().await;
        create_hot(&pair.cluster.client("payouts-1")).await;
        pair.cluster.stop(2);
        pair
    }

    fn launch(&mut self, i: usize) {
        let [silent, cheat, full, dies] =
            [&self.silent, &self.cheat, &self.full, &self.dies].map(|path| path.to_str().unwrap());
        let first = [("TALLY_DISK_FULL", full), ("TALLY_FAILPOINT_FILE", dies)];
        let second = [("TALLY_SILENT", silent), ("TALLY_CHEAT", cheat)];
        let env: [&[(&str, &str)]; 3] = [&first, &second, &[]];
        self.cluster.launch(i, env[i]);
    }

    /// Starts a node that is down, and waits until it serves.
    pub async fn start_node(&mut self, i: usize) {
        self.launch(i);
        self.cluster.wait_serving(i).await;
    }

    pub async fn status(&self, i: usize) -> NodeInfo {
        self.cluster.at(i).node().await.unwrap()
    }
}

/// Sends node `i` one concurrent signing request for each nonce. Each task returns whether its request was signed.
pub fn spawn_requests(cluster: &Cluster, i: usize, nonces: Range<u64>) -> JoinSet<bool> {
    let call = |nonce| {
        let client = cluster.at(i);
        async move { sign(&client, pay(nonce, 1)).await.is_ok() }
    };
    nonces.map(call).collect()
}

/// Returns the number of session messages that a node has received.
fn messages_received(cluster: &Cluster, i: usize) -> f64 {
    let numbers = telemetry::node_metrics(cluster, i);
    let of = |line: &str| line.starts_with("tally_calls_total{method=\"Deliver\"");
    let counts = numbers.lines().filter(|line| of(line)).filter_map(|line| line.rsplit(' ').next());
    counts.map(|count| count.parse::<f64>().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_15_failed_check_aborts_all_sessions_with_the_peer_and_the_ban_persists() {
    let mut pair = Pair::start(Cluster::prepare(3)).await;
    // This sets up the pairing. Otherwise the second node would corrupt its setup, for which nobody is banned.
    sign(&pair.cluster.at(0), pay(500, 1)).await.unwrap();
    // These sessions stay open, because the second node sends nothing in them.
    std::fs::write(&pair.silent, "hello").unwrap();
    let open = [spawn_requests(&pair.cluster, 0, 0..8), spawn_requests(&pair.cluster, 1, 8..16)];
    let are_open = async || (0..2).all(|i| telemetry::metric_value(&pair.cluster, i, "tally_sessions") >= 16.0);
    wait_until("both nodes have 16 sessions open", are_open).await;

    // The ban cannot be written to disk, but is still enforced.
    std::fs::write(&pair.full, "ban").unwrap();
    std::fs::write(&pair.cheat, "offline").unwrap();
    std::fs::write(&pair.silent, "").unwrap();
    let last = spawn_requests(&pair.cluster, 1, 1_000..1_001);
    wait_until("the second node is banned", async || !pair.status(0).await.bans.is_empty()).await;
    let before = messages_received(&pair.cluster, 1);
    for calls in open.into_iter().chain([last]) {
        assert!(!calls.join_all().await.contains(&true), "a signature with a banned peer");
    }
    assert_eq!(messages_received(&pair.cluster, 1), before, "the banned peer was sent more messages");
    let bans = pair.status(0).await.bans;
    assert!(bans.len() == 1 && bans[0].node.as_str() == "node-2" && bans[0].key == key("hot"), "{bans:?}");

    // The ban is written as soon as possible, and survives a restart. Other nodes are notified, but impose no ban of
    // their own.
    let written = pair.cluster.pause_at(0, "ban.after");
    std::fs::remove_file(&pair.full).unwrap();
    std::fs::remove_file(&pair.cheat).unwrap();
    written.wait_reached().await;
    pair.cluster.kill(0);
    drop(written);
    pair.launch(0);
    pair.launch(2);
    pair.cluster.wait_all_serving().await;
    assert_eq!(pair.status(0).await.bans, bans);
    let has_received = async || Some(pair.status(2).await).filter(|status| !status.suspicions.heard_bans.is_empty());
    let third = wait_for("the third node hears of the ban", has_received).await;
    let received = &third.suspicions.heard_bans[0];
    assert!(
        received.by.as_str() == "node-1" && received.node.as_str() == "node-2" && third.bans.is_empty(),
        "{received:?}"
    );
    sign(&pair.cluster.at(0), pay(2_000, 1)).await.unwrap();

    // The failed check was `Extension`, so the ban covers even a later ECDSA key, but no key of another scheme.
    assert!(bans[0].what.ends_with("the ban covers all ECDSA keys"), "{bans:?}");
    create(&pair.cluster.at(0), "later", Scheme::EcdsaSecp256k1, Purpose::Transaction).await;
    create_fast(&pair.cluster.at(0)).await;
    let pay_later = |nonce| RequestParams::sign_evm(key("later"), "eip155:1", usdc(1, nonce, 1));
    sign(&pair.cluster.at(0), pay_later(0)).await.unwrap();
    pair.cluster.stop(2);
    sign(&pair.cluster.at(0), message_params("with the banned peer")).await.unwrap();
    let first = pair.cluster.at(0);
    let second = pair.cluster.at(1);
    let (as_leader, as_member) = tokio::join!(sign(&first, pay_later(1)), sign(&second, pay_later(2)));
    assert!(as_leader.is_err() && as_member.is_err(), "a signature with a banned peer");

    // An operator can lift it with one command, at their own node.
    pair.cluster.stop(0);
    let config = pair.cluster.nodes[0].dir.join("node.toml");
    let lift = |peer: &str| tallyd(&config).args(["--lift-ban", "hot", peer]).output().unwrap();
    let wrong = lift("node-3");
    assert!(!wrong.status.success() && String::from_utf8_lossy(&wrong.stderr).contains("has not banned `node-3`"));
    let output = lift("node-2");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    pair.start_node(0).await;
    assert!(pair.status(0).await.bans.is_empty());
    sign(&pair.cluster.at(0), pay(3_000, 1)).await.unwrap();
    sign(&pair.cluster.at(0), pay_later(3)).await.unwrap();
    sinks::assert_emitted(&pair.cluster, 0, &["node.banned", "node.unbanned", "request.failed"]).await;
}
