//! State sync among three signers. The new machine is killed at each write. Afterwards it enforces a limit, request
//! IDs, key names and approvers' verdicts by itself, while its sync sources are down.

use crate::freezes::{freeze, key_scope};
use crate::harness::admins;
use crate::harness::approvers::{
    board_message, create_board, poll_request, submit_pending, submit_verdict, wait_for_verdicts,
};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::raw::{self, reason_and_code};
use crate::harness::requests::*;
use crate::harness::vault::create_kek;
use crate::key_retirement::{permit_retirement, retire, tally};
use crate::limits_votes::VoteRequester;
use tally_client::Client;
use tally_domain::approval::Verdict;
use tally_domain::{HsmScheme, Purpose, Reason, RequestId, Scheme};
use tally_policy::VALIDITY_MAX_MS;
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;

const NEW_NODE: usize = 2;
const LIMITS: &str =
    "[[limit]]\nid = \"fast-hour\"\nkey = \"fast\"\naction = \"sign_message\"\ncount = 3\nper = \"1h\"\n";

/// Extra request IDs inserted at the second node, to fill several pages.
const MORE_IDS: u32 = 2_500;

fn database(cluster: &Cluster, i: usize) -> rusqlite::Connection {
    rusqlite::Connection::open(cluster.nodes[i].dir.join("data/tally.db")).unwrap()
}

fn stored(cluster: &Cluster, query: &str) -> u32 {
    database(cluster, NEW_NODE).query_row(query, [], |row| row.get(0)).unwrap()
}

async fn start(cluster: &mut Cluster, i: usize) {
    cluster.launch(i, &[]);
    cluster.wait_serving(i).await;
}

async fn crash_at(cluster: &mut Cluster, failpoints: &[&str]) {
    for failpoint in failpoints {
        cluster.launch(NEW_NODE, &[("TALLY_FAILPOINT", failpoint)]);
        cluster.wait_for_crash(NEW_NODE).await;
    }
}

/// Keys of each kind, of which one is retired and one frozen.
async fn make_keys(cluster: &Cluster) {
    let client = &cluster.client("payouts-1");
    create_fast(client).await;
    create_board(client).await;
    create(client, "tap", Scheme::Taproot, Purpose::Message).await;
    create_hsm(client, "anchor", &in_hsm_of(1, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
    create_kek(client, "vault", 0).await.unwrap();
    // Home nodes gossip quorum certificates in the background. Wait, so that both sync sources report the same keys.
    for i in 0..2 {
        let has_all = async |c: Client| {
            c.keys().await.ok().filter(|keys| keys.iter().filter(|key| key.state == "active").count() == 5)
        };
        poll_request(cluster, i, "has all keys", has_all).await;
    }
    // The quorum certificate includes the second node's vote, so the new machine can accept it from the first node
    // alone.
    retire(&cluster.at(1), "tap").await.unwrap();
    let is_retired = async |c: Client| c.key(&key("tap")).await.ok().filter(|tap| tap.state == "retired");
    poll_request(cluster, 0, "knows of the retirement", is_retired).await;
    freeze(&cluster.at(0), &key_scope("vault")).await.unwrap();
}

/// While the second node is down, the new machine syncs from the first and takes part in nothing.
async fn waits_for_the_second_sync_source(cluster: &Cluster) {
    poll_request(cluster, NEW_NODE, "hears node-1", async |c| {
        c.node().await.ok()?.learning.filter(|l| l.tellers[0].done)
    })
    .await;
    poll_request(cluster, 0, "sees it learn", async |c| c.node().await.ok().filter(|node| node.peers[1].learning))
        .await;
    let (exit, status) = tally(cluster, "node status");
    let sync_sources = &status["nodes"][NEW_NODE]["learning"]["tellers"];
    assert_eq!((exit, &sync_sources[0]["claims"], &sync_sources[1]["done"]), (5, &2.into(), &false.into()), "{status}");
    assert!(
        status["not_well"].to_string().contains("does not vote yet: it is waiting for state sync from node-2"),
        "{status}"
    );
    assert_eq!(reason(sign(&cluster.at(NEW_NODE), message_params("too early")).await), Reason::Learning);
    let refused = sign(&cluster.at(0), message_params("no quorum")).await.unwrap_err();
    assert_eq!(refused.refused().unwrap().metadata["node"], "node-2,node-3");
    // The new machine's TLS key alone is not enough to obtain sync data.
    let mut sync_source = PeerServiceClient::new(raw::as_node(cluster, NEW_NODE, 0).await);
    assert_eq!(reason_and_code(sync_source.hand_over(v1::HandOverRequest::default()).await).1, Reason::BundleMismatch);
}

/// The second node is back, and each start of the new machine gets one write further.
async fn syncs_between_kills(cluster: &mut Cluster) {
    let more = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?1)
                INSERT INTO request (tenant, request, intent_digest, client, key, action, claimed_at, updated_at, voted)
                SELECT 'past', randomblob(16), randomblob(32), 'payouts-1', 'fast', 1, 0, 0, 1 FROM n";
    database(cluster, 1).execute(more, [MORE_IDS]).unwrap();
    cluster.kill(NEW_NODE);
    start(cluster, 1).await;
    crash_at(cluster, &["told.before"]).await;
    let mut pages = 0;
    while stored(cluster, "SELECT COUNT(*) FROM teller WHERE next IS NULL") < 2 {
        crash_at(cluster, &["told.after"]).await;
        pages += 1;
        assert_eq!(stored(cluster, "SELECT pages FROM teller WHERE teller = 'node-2'"), pages);
    }
    assert_eq!(stored(cluster, "SELECT COUNT(*) FROM bound_request WHERE tenant = 'past'"), MORE_IDS);
    // The rest needs no sync source. Stop both, so that the new machine's state cannot come from their announcements.
    (0..2).for_each(|i| cluster.kill(i));
    crash_at(cluster, &["adopt.before", "adopt.after", "learnt.before", "learnt.after"]).await;
    start(cluster, NEW_NODE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_5_a_limit_and_request_ids_stay_exact_across_a_replacement() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(LIMITS) });
    permit_retirement(&cluster);
    let first = admins::sign_first(&cluster, VALIDITY_MAX_MS);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.at(0);
    make_keys(&cluster).await;
    let intent = client.sign_intent(message_params("one").request_id(RequestId([1; 16]))).unwrap();
    let signed = cluster.at(NEW_NODE).sign(&intent).await.unwrap();
    sign(&client, message_params("two")).await.unwrap();
    let [rejected, cancelled, waiting] = [
        submit_pending(&client, board_message("a")).await,
        submit_pending(&client, board_message("b")).await,
        submit_pending(&client, board_message("c")).await,
    ];
    submit_verdict(&client, rejected.request_id(), "bob", Verdict::Reject).await.unwrap();
    client.cancel_request(cancelled.request_id()).await.unwrap();
    let mut keys = client.keys().await.unwrap();
    let limits = client.limits().await.unwrap().limits;

    let second = cluster.enrol_machine(NEW_NODE, "signer", &first).await;
    cluster.kill(1);
    // A vote without a majority leaves behind an attempt that is not a signing attempt.
    assert_eq!(reason(retire(&cluster.at(0), "board").await), Reason::Participants);
    crash_at(&mut cluster, &["start.before", "start.after", "freeze.after", "key-end.after"]).await;
    start(&mut cluster, NEW_NODE).await;
    waits_for_the_second_sync_source(&cluster).await;
    syncs_between_kills(&mut cluster).await;

    let new = cluster.at(NEW_NODE);
    let synced = new.keys().await.unwrap();
    keys.retain(|key| {
        !synced.iter().any(|k| (&k.name, &k.public_key, &k.state) == (&key.name, &key.public_key, &key.state))
    });
    assert_eq!((keys, new.freezes().await.unwrap().len()), (Vec::new(), 1));
    assert_eq!(new.limits().await.unwrap().limits, limits);
    assert_eq!(
        reason(sign(&new, message_params("other").request_id(intent.request_id())).await),
        Reason::RequestIdConflict
    );
    assert_eq!(reason(new.sign(&rejected).await), Reason::Rejected);
    assert_eq!(reason(new.sign(&cancelled).await), Reason::Cancelled);
    let taken = create_hsm(&new, "fast", &in_hsm_of(NEW_NODE, HsmScheme::EcdsaP256, Purpose::Message)).await;
    assert_eq!(reason(taken), Reason::KeyExists);

    start(&mut cluster, 0).await;
    start(&mut cluster, 1).await;
    // A malicious leader that tries to reserve the spent units gets no vote.
    let mut malicious = VoteRequester::new(&cluster, 0, NEW_NODE).await;
    malicious.bundle = admins::TestBundle::of(second.envelope.clone()).bundle;
    for (range, _) in &limits[0].lines[0].taken {
        assert_eq!(malicious.request_unit(&malicious.intent(&client, 9), range.from()).await.unwrap().vote, None);
    }
    assert_eq!(cluster.at(NEW_NODE).sign(&intent).await.unwrap(), signed);
    sign(&cluster.at(1), message_params("three")).await.unwrap();
    assert_eq!(reason(sign(&client, message_params("four")).await), Reason::VelocityLimit);
    wait_for_verdicts(&cluster, NEW_NODE, waiting.request_id(), 0).await;
    admins::verify_logs(&cluster, &[&first, &second]).await;
}
