//! A full disk at each write that must precede a response. The node sends nothing that it could not store, reports the
//! cause, and resumes when there is space.

use crate::harness::cards::*;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::harness::vault::found_in_files;
use crate::harness::wait::wait_until;
use std::path::PathBuf;
use tally_client::{ClientError, RequestParams, RequestState};
use tally_domain::{KeySpec, Purpose, Reason, RequestId, Scheme, Threshold};

/// A cluster whose nodes' disks a test fills.
struct Disks {
    cluster: Cluster,
    files: Vec<PathBuf>,
}

impl Disks {
    async fn start() -> Self {
        let mut cluster = Cluster::prepare(3);
        let files: Vec<_> = (0..3).map(|i| cluster.nodes[i].dir.join("full")).collect();
        for (i, file) in files.iter().enumerate() {
            cluster.launch(i, &[("TALLY_DISK_FULL", file.to_str().unwrap())]);
        }
        cluster.wait_all_serving().await;
        Self { cluster, files }
    }

    /// Makes exactly these nodes fail the write batches named in `with`. Waits for earlier sessions to end first.
    async fn fill(&self, nodes: &[usize], with: &str) {
        self.wait_idle().await;
        self.free_space();
        nodes.iter().for_each(|i| std::fs::write(&self.files[*i], with).unwrap());
    }

    /// Checks that a call was refused with `STORAGE`, and waits until the other nodes have left its session too.
    /// Returns the peer that the refusal names.
    async fn assert_storage_error<T: std::fmt::Debug>(&self, outcome: Result<T, ClientError>) -> Option<String> {
        let error = outcome.unwrap_err();
        let refused = error.refused().unwrap();
        assert_eq!(refused.reason, Reason::Storage, "{refused:?}");
        self.wait_idle().await;
        refused.metadata.get("node").cloned()
    }

    async fn wait_idle(&self) {
        let is_idle = |i| telemetry::metric_value(&self.cluster, i, "tally_requests_inflight") == 0.0;
        wait_until("no node works on a request", async || (0..3).all(is_idle)).await;
    }

    fn free_space(&self) {
        self.files.iter().for_each(|file| drop(std::fs::remove_file(file)));
    }

    fn rows(&self, i: usize, sql: &str) -> i64 {
        let file = self.cluster.nodes[i].dir.join("data/tally.db");
        rusqlite::Connection::open(file).unwrap().query_row(sql, [], |row| row.get(0)).unwrap()
    }

    /// Finds a node whose disk rejected a write batch. The others may not have attempted it.
    fn find_failed_node(&self, failpoint: &str) -> usize {
        (0..3).find(|i| self.cluster.log_of(*i).contains(&format!("simulated at failpoint {failpoint}"))).unwrap()
    }

    fn assert_cause_logged(&self, i: usize, failpoint: &str) {
        let log = self.cluster.log_of(i);
        assert!(
            log.contains("cannot write to the store")
                && log.contains(&format!("full: simulated at failpoint {failpoint}")),
            "{log}"
        );
    }
}

const VOTES: &str = "SELECT count(*) FROM attempt WHERE statement IS NOT NULL";
const PARTIALS: &str = "SELECT count(*) FROM attempt WHERE partial IS NOT NULL";
const PROMISES: &str = "SELECT count(*) FROM attempt WHERE abandoned IS NOT NULL";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_5_1_full_disk_withholds_shares_votes_partials_promises_and_tokens_until_freed() {
    let disks = Disks::start().await;
    let client = disks.cluster.at(0);

    // Shares: the same request creates the key once all nodes can store theirs.
    let fast = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let intent = client.sign_intent(RequestParams::create_key(key("fast"), fast)).unwrap();
    for full in [1, 0] {
        disks.fill(&[full], "share").await;
        disks.assert_storage_error(client.create_key(&intent).await).await;
        disks.assert_cause_logged(full, "share");
    }
    let at_all = |sql| [0, 1, 2].map(|i| disks.rows(i, sql));
    assert_eq!(at_all("SELECT count(*) FROM key WHERE certificate IS NOT NULL"), [0; 3]);
    disks.free_space();
    client.create_key(&intent).await.unwrap();

    // Votes: no node can store one, so none is sent.
    disks.fill(&[0, 1, 2], "vote").await;
    let id = RequestId([1; 16]);
    let intent = client.sign_intent(message_params("votes").request_id(id)).unwrap();
    disks.assert_storage_error(client.sign(&intent).await).await;
    assert!(matches!(client.request(id).await.unwrap().state, RequestState::Received));
    assert_eq!(at_all(VOTES), [0; 3]);
    disks.assert_cause_logged(disks.find_failed_node("vote"), "vote");
    // The two orders of that race: the leader's disk refuses first, or both members' disks do.
    disks.fill(&[0], "vote").await;
    assert_eq!(disks.assert_storage_error(client.sign(&intent).await).await, None);
    assert!(at_all(VOTES).iter().sum::<i64>() <= 1, "a leader that cannot vote tries no other signers");
    disks.fill(&[1, 2], "vote").await;
    let named = disks.assert_storage_error(client.sign(&intent).await).await;
    assert!(matches!(named.as_deref(), Some("node-2" | "node-3")), "{named:?}");
    // A node with a full disk is left out of the signer set.
    disks.fill(&[1], "vote").await;
    sign(&client, message_params("without node 2")).await.unwrap();
    disks.free_space();
    client.sign(&intent).await.unwrap();

    // Partial signatures: all signers vote, but neither partial is released. Promises to abandon the attempt must fail
    // too, or the first node to see the failure would write one.
    disks.fill(&[0, 1, 2], "release promise").await;
    let released = at_all(PARTIALS);
    let promised = at_all(PROMISES);
    let intent = client.sign_intent(message_params("partials")).unwrap();
    assert_eq!(disks.assert_storage_error(client.sign(&intent).await).await, None);
    assert_eq!(at_all(PARTIALS), released);
    disks.assert_cause_logged(0, "release");

    // Promises: no new attempt starts until a signer has stored its promise to abandon the fully voted one.
    let voted = at_all(VOTES);
    assert_eq!(disks.assert_storage_error(client.sign(&intent).await).await, None);
    assert_eq!((at_all(PROMISES), at_all(VOTES)), (promised, voted));
    disks.free_space();
    client.sign(&intent).await.unwrap();

    // The leader has released its partial, and the member can neither release nor promise.
    disks.fill(&[1, 2], "release promise").await;
    let intent = client.sign_intent(message_params("in doubt")).unwrap();
    let named = disks.assert_storage_error(client.sign(&intent).await).await;
    assert!(matches!(named.as_deref(), Some("node-2" | "node-3")), "{named:?}");
    disks.free_space();
    client.sign(&intent).await.unwrap();

    // Card tokens: none is returned unless its row was stored.
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    disks.fill(&[0], "keep").await;
    assert_eq!(reason(tokenize(&client, "cards", CANARY).await), Reason::Storage);
    assert_eq!(disks.rows(0, "SELECT count(*) FROM token"), 0);
    disks.assert_cause_logged(0, "keep");
    disks.free_space();
    let given = tokenize(&client, "cards", CANARY).await.unwrap();
    assert_eq!(reveal(&client, "cards", &given.token).await.unwrap(), CANARY);
    assert!(found_in_files(&disks.cluster, CANARY.as_bytes()).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_disk_fills_during_a_session_is_not_reported_as_unreachable() {
    let mut disks = Disks::start().await;
    let client = disks.cluster.at(0);
    let public_key = create_fast(&client).await;
    // The second node is then the only possible member.
    disks.cluster.stop(2);
    let intent = client.sign_intent(message_params("no space")).unwrap();
    let hold = disks.cluster.pause_at(1, "vote.before");
    let fill = async {
        hold.wait_reached().await;
        std::fs::write(&disks.files[1], "*").unwrap();
        drop(hold);
    };
    let error = tokio::join!(client.sign(&intent), fill).0.unwrap_err();
    let refused = error.refused().unwrap();
    assert_eq!((refused.reason, refused.metadata.get("node").map(String::as_str)), (Reason::Storage, Some("node-2")));

    disks.free_space();
    let is_idle = |i| telemetry::metric_value(&disks.cluster, i, "tally_requests_inflight") == 0.0;
    wait_until("no node works on a request", async || (0..2).all(is_idle)).await;
    verify_ed25519(&public_key, b"no space", &client.sign(&intent).await.unwrap().signature);
}
