//! `kill -9` just before and just after each durable write. Nothing is lost, and no request ever has two results.

use crate::harness::cluster::{Cluster, ClusterSpec, NODE_1, NODE_2, NODE_3};
use crate::harness::requests::*;
use crate::harness::states::wait_key_active;
use crate::harness::wait::wait_until;
use std::collections::BTreeSet;
use tally_client::{ClientError, RequestParams, RequestState, Signed, SignedIntent};
use tally_domain::{KeySpec, Purpose, Reason, RequestId, Scheme, Threshold};

const FAILPOINTS: [&str; 6] =
    ["vote.before", "vote.after", "release.before", "release.after", "complete.before", "complete.after"];

/// The node that the client calls first.
pub const LEADER: usize = NODE_1;
/// The node that signs with the leader while the spare is down.
pub const PARTNER: usize = NODE_2;
/// The third holder of a 2-of-3 key.
const SPARE: usize = NODE_3;

pub struct Crash<'a> {
    pub victim: usize,
    pub failpoint: &'a str,
    /// Whether the spare is running when the victim is killed.
    pub spare_is_up: bool,
}

/// Submits a request, crashes a node in the middle of it, and asserts that all nodes end with the same signature.
pub async fn sign_despite_crash(cluster: &mut Cluster, id: RequestId, params: RequestParams, crash: Crash<'_>) {
    let Crash { victim, failpoint, spare_is_up } = crash;
    let client = cluster.client("payouts-1");
    let intent = client.sign_intent(params.request_id(id)).unwrap();

    let first_try = if spare_is_up && victim != LEADER {
        kill_member_beside_a_spare(cluster, &intent, failpoint, victim).await
    } else {
        cluster.kill(victim);
        cluster.launch(victim, &[("TALLY_FAILPOINT", failpoint)]);
        cluster.wait_serving(victim).await;
        if !spare_is_up {
            cluster.kill(SPARE);
        }
        let first_try = cluster.at(LEADER).sign(&intent).await;
        cluster.wait_for_crash(victim).await;
        first_try
    };

    cluster.launch(victim, &[]);
    cluster.wait_serving(victim).await;
    if !spare_is_up {
        cluster.launch(SPARE, &[]);
        cluster.wait_serving(SPARE).await;
    }

    // The client retries, starting at each node in turn. The first try counts too, if it returned a signature.
    let mut results = Vec::new();
    for i in 0..3 {
        results.push(cluster.client("payouts-1").rotated(i).sign(&intent).await.unwrap());
    }
    results.extend(first_try);

    assert!(results.iter().all(|r| *r == results[0]), "{failpoint}: two results for one request");
    for i in 0..3 {
        let stored = cluster.at(i).request(id).await.unwrap();
        assert!(matches!(stored.state, RequestState::Completed(Some(s)) if *s == results[0]), "{failpoint}, node {i}");
    }
}

/// The leader draws its partner among the reachable nodes. So the spare starts only when the victim has been chosen
/// and is paused at `failpoint`.
async fn kill_member_beside_a_spare(
    cluster: &mut Cluster,
    intent: &SignedIntent,
    failpoint: &str,
    victim: usize,
) -> Result<Signed, ClientError> {
    cluster.kill(SPARE);
    let paused = cluster.pause_at(victim, failpoint);

    let leader = cluster.at(LEADER);
    let kill = async {
        paused.wait_reached().await;
        cluster.launch(SPARE, &[]);
        cluster.wait_serving(SPARE).await;
        cluster.kill(victim);
    };
    tokio::join!(leader.sign(intent), kill).0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_has_one_signature_after_its_leader_or_its_other_signer_is_killed() {
    let mut cluster = Cluster::start().await;
    create_hot(&cluster.client("payouts-1")).await;

    let payment = Payment { nonce: 0, whole_usdc: 10 };
    let crash = Crash { victim: LEADER, failpoint: "complete.before", spare_is_up: true };
    sign_despite_crash(&mut cluster, RequestId([1; 16]), payment.params(), crash).await;

    let payment = Payment { nonce: 1, whole_usdc: 10 };
    let crash = Crash { victim: PARTNER, failpoint: "release.after", spare_is_up: false };
    sign_despite_crash(&mut cluster, RequestId([2; 16]), payment.params(), crash).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_a_signer_killed_at_any_durable_step_loses_nothing() {
    kill_a_signer_at_each_step(Cluster::start().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_a_signer_killed_under_edition_1_loses_nothing() {
    kill_a_signer_at_each_step(Cluster::prepare(3).with_edition(1).started().await).await;
}

async fn kill_a_signer_at_each_step(mut cluster: Cluster) {
    create_fast(&cluster.client("payouts-1")).await;

    for (n, failpoint) in (1u8..).zip(FAILPOINTS) {
        for spare_is_up in [false, true] {
            let id = RequestId([if spare_is_up { 100 + n } else { n }; 16]);
            let params = message_params(&format!("member {failpoint} {spare_is_up}"));
            sign_despite_crash(&mut cluster, id, params, Crash { victim: PARTNER, failpoint, spare_is_up }).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_a_leader_killed_at_any_durable_step_loses_nothing() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    create_hot(&client).await;

    for (n, failpoint) in (1u8..).zip(FAILPOINTS) {
        let params = message_params(&format!("leader {failpoint}"));
        let crash = Crash { victim: LEADER, failpoint, spare_is_up: true };
        sign_despite_crash(&mut cluster, RequestId([n; 16]), params, crash).await;
    }

    let around_the_release = ["release.before", "release.after"];
    for (n, failpoint) in (50u8..).zip(around_the_release) {
        let payment = Payment { nonce: n.into(), whole_usdc: 10 };
        let crash = Crash { victim: PARTNER, failpoint, spare_is_up: false };
        sign_despite_crash(&mut cluster, RequestId([n; 16]), payment.params(), crash).await;
    }

    let page_size = 50;
    let distinct: BTreeSet<Vec<u8>> = client
        .requests(page_size, None)
        .await
        .unwrap()
        .requests
        .into_iter()
        .filter_map(|r| match r.state {
            RequestState::Completed(Some(s)) => Some(s.signature),
            _ => None,
        })
        .collect();
    assert_eq!(distinct.len(), FAILPOINTS.len() + around_the_release.len(), "every request has a signature of its own");
}

/// A silent holder may have replaced its share in a retry, while another holder hid the first certificate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_key_has_no_address_until_every_holder_confirms_its_share() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: None }).with_edition(3);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;

    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let intent = cluster.at(NODE_1).sign_intent(RequestParams::create_key(key("fast"), spec)).unwrap();
    let pauses = [NODE_2, NODE_3].map(|i| cluster.pause_at(i, "complete.before"));
    let created = cluster.at(NODE_1).create_key(&intent).await.unwrap();
    cluster.kill(NODE_2);
    cluster.kill(NODE_3);
    drop(pauses);

    cluster.launch(NODE_2, &[]);
    cluster.wait_serving(NODE_2).await;
    wait_until("node-2 has the certificate", async || cluster.log_of(NODE_2).contains("the key stays pending")).await;
    assert_eq!(reason(cluster.at(NODE_2).key(&key("fast")).await), Reason::KeyNotFound);

    cluster.launch(NODE_3, &[]);
    cluster.wait_serving(NODE_3).await;
    for i in [NODE_2, NODE_3] {
        assert_eq!(wait_key_active(&cluster, i, "fast").await.public_key, created.key.public_key);
    }
    sign(&cluster.at(NODE_2), message_params("confirmed")).await.unwrap();
}

/// The second holder stays up but does not store the certificate, and the third goes down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_was_never_retried_signs_with_one_holder_down() {
    let mut cluster = Cluster::prepare(3).with_edition(3);
    let full = cluster.file("full");
    cluster.launch(NODE_1, &[]);
    cluster.launch(NODE_2, &[("TALLY_DISK_FULL", full.to_str().unwrap())]);
    cluster.launch(NODE_3, &[]);
    cluster.wait_all_serving().await;

    std::fs::write(&full, "complete").unwrap();
    create_fast(&cluster.at(NODE_1)).await;
    cluster.kill(NODE_3);
    std::fs::remove_file(&full).unwrap();

    wait_key_active(&cluster, NODE_2, "fast").await;
    sign(&cluster.at(NODE_1), message_params("two of three")).await.unwrap();
}

/// A holder that crashes before it stores the certificate looks just like one that hides it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_replaces_a_share_only_until_its_record_may_be_signed() {
    struct Case {
        name: &'static str,
        failpoint: &'static str,
        share_is_kept: bool,
    }

    let mut cluster = Cluster::start().await;
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };

    for Case { name, failpoint, share_is_kept } in [
        Case { name: "early", failpoint: "share-kept.before", share_is_kept: false },
        Case { name: "late", failpoint: "complete.before", share_is_kept: true },
    ] {
        let intent = cluster.at(NODE_1).sign_intent(RequestParams::create_key(key(name), spec)).unwrap();
        let pauses = [NODE_1, NODE_2, NODE_3].map(|i| cluster.pause_at(i, failpoint));
        let client = cluster.at(NODE_1);
        let first_try = intent.clone();
        let creating = tokio::spawn(async move { client.create_key(&first_try).await.map(drop) });
        for pause in &pauses {
            pause.wait_reached().await;
        }
        creating.abort();
        (0..3).for_each(|i| cluster.kill(i));
        drop(pauses);

        let stored_share = |cluster: &Cluster| -> Vec<u8> {
            let store = rusqlite::Connection::open(cluster.nodes[NODE_2].dir.join("data/tally.db")).unwrap();
            store.query_row("SELECT sealed_share FROM key WHERE name = ?1", [name], |row| row.get(0)).unwrap()
        };
        let before = stored_share(&cluster);

        (0..3).for_each(|i| cluster.launch(i, &[]));
        cluster.wait_all_serving().await;
        let retried = cluster.client("payouts-1").create_key(&intent).await;

        if share_is_kept {
            assert_eq!(reason(retried), Reason::KeyExists);
            cluster.stop(NODE_2);
            assert!(stored_share(&cluster) == before);
        } else {
            retried.unwrap();
        }
    }
}
