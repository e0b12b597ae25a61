//! `kill -9` just before and just after each durable write. Nothing is lost, and no request ever has two results.

use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::states::wait_key_active;
use crate::harness::wait::wait_until;
use std::collections::BTreeSet;
use tally_client::{ClientError, RequestParams, RequestState, Signed, SignedIntent};
use tally_domain::{KeySpec, Purpose, Reason, RequestId, Scheme, Threshold};

const FAILPOINTS: [&str; 6] =
    ["vote.before", "vote.after", "release.before", "release.after", "complete.before", "complete.after"];

/// Kills `victim` at `failpoint` while node 1 leads, with all three nodes up or only the two that sign.
pub async fn crash_at(
    cluster: &mut Cluster,
    id: RequestId,
    params: RequestParams,
    failpoint: &str,
    victim: usize,
    third: bool,
) {
    let client = cluster.client("payouts-1");
    let intent = client.sign_intent(params.request_id(id)).unwrap();
    let early = if third && victim != 0 {
        kill_member_beside_a_spare(cluster, &intent, failpoint, victim).await
    } else {
        cluster.kill(victim);
        cluster.launch(victim, &[("TALLY_FAILPOINT", failpoint)]);
        cluster.wait_serving(victim).await;
        if !third {
            cluster.kill(2);
        }
        let early = cluster.at(0).sign(&intent).await;
        cluster.wait_for_crash(victim).await;
        early
    };
    cluster.launch(victim, &[]);
    cluster.wait_serving(victim).await;
    if !third {
        cluster.launch(2, &[]);
        cluster.wait_serving(2).await;
    }
    let mut results = Vec::new();
    for i in 0..3 {
        results.push(cluster.client("payouts-1").rotated(i).sign(&intent).await.unwrap());
    }
    results.extend(early);
    assert!(results.iter().all(|r| *r == results[0]), "{failpoint}: two results for one request");
    for i in 0..3 {
        let stored = cluster.at(i).request(id).await.unwrap();
        assert!(matches!(stored.state, RequestState::Completed(Some(s)) if *s == results[0]), "{failpoint}, node {i}");
    }
}

/// The leader draws its partner among the reachable nodes. So the third node starts only when the victim has been
/// chosen and is paused at `failpoint`.
async fn kill_member_beside_a_spare(
    cluster: &mut Cluster,
    intent: &SignedIntent,
    failpoint: &str,
    victim: usize,
) -> Result<Signed, ClientError> {
    cluster.kill(2);
    let paused = cluster.pause_at(victim, failpoint);
    let leader = cluster.at(0);
    let kill = async {
        paused.wait_reached().await;
        cluster.launch(2, &[]);
        cluster.wait_serving(2).await;
        cluster.kill(victim);
    };
    tokio::join!(leader.sign(intent), kill).0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_has_one_signature_after_its_leader_or_its_other_signer_is_killed() {
    let mut cluster = Cluster::start().await;
    create_hot(&cluster.client("payouts-1")).await;
    crash_at(&mut cluster, RequestId([1; 16]), pay(0, 10), "complete.before", 0, true).await;
    crash_at(&mut cluster, RequestId([2; 16]), pay(1, 10), "release.after", 1, false).await;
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
        for (m, third) in [(0, false), (100, true)] {
            let params = message_params(&format!("member {failpoint} {third}"));
            crash_at(&mut cluster, RequestId([n + m; 16]), params, failpoint, 1, third).await;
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
        crash_at(&mut cluster, RequestId([n; 16]), message_params(&format!("leader {failpoint}")), failpoint, 0, true)
            .await;
    }
    for (n, failpoint) in (50u8..).zip(["release.before", "release.after"]) {
        crash_at(&mut cluster, RequestId([n; 16]), pay(n.into(), 10), failpoint, 1, false).await;
    }
    let distinct: BTreeSet<Vec<u8>> = client
        .requests(50, None)
        .await
        .unwrap()
        .requests
        .into_iter()
        .filter_map(|r| match r.state {
            RequestState::Completed(Some(s)) => Some(s.signature),
            _ => None,
        })
        .collect();
    assert_eq!(distinct.len(), FAILPOINTS.len() + 2, "every request has a signature of its own");
}

/// A silent holder may have replaced its share in a retry, while another holder hid the first certificate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_key_has_no_address_until_every_holder_confirms_its_share() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: None }).with_edition(3);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let intent = cluster.at(0).sign_intent(RequestParams::create_key(key("fast"), spec)).unwrap();
    let pauses = [1, 2].map(|i| cluster.pause_at(i, "complete.before"));
    let created = cluster.at(0).create_key(&intent).await.unwrap();
    (1..3).for_each(|i| cluster.kill(i));
    drop(pauses);

    cluster.launch(1, &[]);
    cluster.wait_serving(1).await;
    wait_until("node-2 has the certificate", async || cluster.log_of(1).contains("the key stays pending")).await;
    assert_eq!(reason(cluster.at(1).key(&key("fast")).await), Reason::KeyNotFound);

    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    for i in 1..3 {
        assert_eq!(wait_key_active(&cluster, i, "fast").await.public_key, created.key.public_key);
    }
    sign(&cluster.at(1), message_params("confirmed")).await.unwrap();
}

/// The second holder stays up but does not store the certificate, and the third goes down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_was_never_retried_signs_with_one_holder_down() {
    let mut cluster = Cluster::prepare(3).with_edition(3);
    let full = cluster.file("full");
    cluster.launch(0, &[]);
    cluster.launch(1, &[("TALLY_DISK_FULL", full.to_str().unwrap())]);
    cluster.launch(2, &[]);
    cluster.wait_all_serving().await;
    std::fs::write(&full, "complete").unwrap();
    create_fast(&cluster.at(0)).await;
    cluster.kill(2);
    std::fs::remove_file(&full).unwrap();
    wait_key_active(&cluster, 1, "fast").await;
    sign(&cluster.at(0), message_params("two of three")).await.unwrap();
}

/// A holder that crashes before it stores the certificate looks just like one that hides it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_replaces_a_share_only_until_its_record_may_be_signed() {
    let mut cluster = Cluster::start().await;
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    for (name, point, is_kept) in [("early", "share-kept.before", false), ("late", "complete.before", true)] {
        let intent = cluster.at(0).sign_intent(RequestParams::create_key(key(name), spec)).unwrap();
        let pauses = [0, 1, 2].map(|i| cluster.pause_at(i, point));
        let client = cluster.at(0);
        let first_try = intent.clone();
        let creating = tokio::spawn(async move { client.create_key(&first_try).await.map(drop) });
        for pause in &pauses {
            pause.wait_reached().await;
        }
        creating.abort();
        (0..3).for_each(|i| cluster.kill(i));
        drop(pauses);
        let stored_share = |cluster: &Cluster| -> Vec<u8> {
            let store = rusqlite::Connection::open(cluster.nodes[1].dir.join("data/tally.db")).unwrap();
            store.query_row("SELECT sealed_share FROM key WHERE name = ?1", [name], |row| row.get(0)).unwrap()
        };
        let before = stored_share(&cluster);
        (0..3).for_each(|i| cluster.launch(i, &[]));
        cluster.wait_all_serving().await;
        let retried = cluster.client("payouts-1").create_key(&intent).await;
        if is_kept {
            assert_eq!(reason(retried), Reason::KeyExists);
            cluster.stop(1);
            assert!(stored_share(&cluster) == before);
        } else {
            retried.unwrap();
        }
    }
}
