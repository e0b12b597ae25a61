//! A request ID stays used after its rows are dropped: at its signers, after a reshare, and at a new machine.

use super::{RULES, change_and_confirm, create_3_of, reshare, signature, start, wait_no_epoch_rows};
use crate::harness::admins;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::states::{wait_all_connected, wait_key_active, wait_sessions_idle};
use tally_client::{RequestParams, RequestState, SignedIntent};
use tally_domain::{HsmScheme, Purpose, Reason, Scheme};

async fn assert_tombstone_at(cluster: &Cluster, i: usize, intent: &SignedIntent) {
    let client = cluster.at(i);
    let id = intent.request_id();
    assert_eq!(client.request(id).await.unwrap().state, RequestState::Completed(None));
    let used_ids = client.used_ids(&intent.intent().key, &[id]).await.unwrap();
    assert_eq!(used_ids.used, [(id, Some(intent.intent().digest()))]);
    let refused = signature(cluster, i, intent).await.unwrap_err().refused().unwrap().clone();
    assert_eq!(refused.reason, Reason::AlreadySigned);
    assert!(refused.metadata["detail"].contains(&format!("tally request proof {id}")), "{refused:?}");
    assert_eq!(reason(sign(&client, message_params("another").request_id(id)).await), Reason::RequestIdConflict);
    assert_eq!(reason(client.cancel_request(id).await), Reason::AlreadySigned);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_request_is_not_signed_again_after_a_reshare_or_a_replacement() {
    let mut cluster = Cluster::prepare(4);
    let policy = cluster.dir.path().join("policy");
    std::fs::write(policy.join("policy.cedar"), [include_str!("../harness/policy.cedar"), RULES].concat()).unwrap();
    let first = admins::sign_first(&cluster, 30 * 86_400_000);
    admins::set_delay(&cluster, 1);
    (0..3).for_each(|i| cluster.enable_archive(i, Some("1s")));
    (0..4).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    wait_all_connected(&cluster).await;
    create_3_of(&cluster, "fast", Scheme::Ed25519, Purpose::Message).await;
    for i in 0..4 {
        wait_key_active(&cluster, i, "fast").await;
    }

    create_hsm(&cluster.client("payouts-1"), "jwt", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Message))
        .await
        .unwrap();
    let in_hsm = cluster.at(0).seal(RequestParams::sign_message(key("jwt"), b"once".to_vec())).unwrap();
    signature(&cluster, 0, &in_hsm).await.unwrap();

    // The last node misses the request, and can only learn of it from tombstones.
    cluster.kill(3);
    let intent = cluster.at(0).seal(message_params("once")).unwrap();
    signature(&cluster, 0, &intent).await.unwrap();
    wait_sessions_idle(&cluster, 0..3).await;
    tokio::join!(cluster.drop_log(0), cluster.drop_log(1), cluster.drop_log(2));
    for i in 0..3 {
        assert_tombstone_at(&cluster, i, &intent).await;
    }
    assert_tombstone_at(&cluster, 0, &in_hsm).await;
    start(&mut cluster, 3, &[]).await;
    wait_all_connected(&cluster).await;
    assert_eq!(reason(cluster.at(3).request(intent.request_id()).await), Reason::RequestNotFound);

    change_and_confirm(&cluster, "fast", reshare(2, &[0, 1, 3])).await;
    wait_no_epoch_rows(&cluster, 3, "until = -1").await;
    assert_tombstone_at(&cluster, 3, &intent).await;
    sign(&cluster.at(3), message_params("new")).await.unwrap();

    cluster.replace_node(1, &first).await;
    assert_tombstone_at(&cluster, 1, &intent).await;
}
