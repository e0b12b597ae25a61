//! Freezes on real nodes. One node stops all of them, a node that was down catches up, and a majority lifts the freeze.
//! No signature is released in between.

mod first_node;

use crate::harness::approvers::poll_request;
use crate::harness::cluster::{Cluster, ClusterSpec, NODE_1, NODE_2, NODE_3, NODE_4, NODE_5};
use crate::harness::requests::*;
use crate::harness::states::wait_all_connected;
use crate::harness::{cards, raw, telemetry, vault};
use crate::signing::export_logs;
use serde_json::json;
use std::collections::BTreeSet;
use tally_audit_verify::verify::verify_together;
use tally_client::{Client, ClientError, Frozen, RequestParams, SignedIntent, Unfrozen};
use tally_domain::{
    FreezeId, FreezeName, HsmScheme, KeySpec, NodeName, Purpose, Reason, RequestId, Scheme, Scope, Threshold,
};
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;

const NO_FREEZE: usize = 0;
const ONE_FREEZE: usize = 1;

/// The exit code of `tally freeze` while a key may still be usable.
const EXIT_NOT_YET_STOPPED: i32 = 5;

pub fn key_scope(name: &str) -> Scope {
    Scope::Key(key(name))
}

pub async fn freeze(client: &Client, scope: &Scope) -> Result<Frozen, ClientError> {
    client.freeze(&client.sign_intent(RequestParams::freeze(scope).unwrap()).unwrap()).await
}

pub fn unfreeze_intent(client: &Client, scope: &Scope, freezes: &[&Frozen]) -> SignedIntent {
    let names: BTreeSet<_> = freezes.iter().map(|f| f.freeze.name.clone()).collect();
    client.sign_intent(RequestParams::unfreeze(scope, names).unwrap()).unwrap()
}

pub async fn unfreeze(client: &Client, scope: &Scope, freezes: &[&Frozen]) -> Result<Unfrozen, ClientError> {
    client.unfreeze(&unfreeze_intent(client, scope, freezes)).await
}

/// Waits until node `i` knows of `count` active freezes.
pub async fn wait_for_freezes(cluster: &Cluster, i: usize, count: usize) {
    let has_all = async |c: Client| (c.freezes().await.unwrap().len() == count).then_some(());
    poll_request(cluster, i, &format!("knows {count} freezes"), has_all).await;
    assert_eq!(telemetry::metric_value(cluster, i, "tally_freezes"), f64::from(u32::try_from(count).unwrap()));
}

async fn verify_logs(cluster: &Cluster) {
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    verify_together(bundle.roster(), &export_logs(cluster).await).unwrap();
}

async fn create_jwt(client: &Client) {
    create_hsm(client, "jwt", &in_hsm_of(NODE_1, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
}

fn jwt_params(text: &str) -> RequestParams {
    RequestParams::sign_message(key("jwt"), text.as_bytes().to_vec())
}

/// Fetches a node's active freezes through the peer API.
pub async fn signed_freezes(cluster: &Cluster, from: usize, of: usize) -> Vec<v1::Statement> {
    let mut service = PeerServiceClient::new(raw::as_node(cluster, from, of).await);
    service.fetch_freezes(v1::FetchFreezesRequest { skip: 0 }).await.unwrap().into_inner().freezes
}

pub async fn announce(
    cluster: &Cluster,
    from: usize,
    to: usize,
    freeze: Option<v1::Statement>,
    unfreeze: Vec<v1::Statement>,
) -> Result<(), tonic::Status> {
    let mut service = PeerServiceClient::new(raw::as_node(cluster, from, to).await);
    service.announce_freeze(v1::AnnounceFreezeRequest { freeze, unfreeze }).await.map(|_| ())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_frozen_at_one_node_is_blocked_on_all_until_a_majority_lifts_that_freeze() {
    let cluster = Cluster::start().await;
    let client = cluster.at(NODE_1);
    let fast = create_fast(&client).await;
    create_jwt(&client).await;
    let before = client.sign_intent(message_params("before")).unwrap();
    let signed = client.sign(&before).await.unwrap();

    let scope = key_scope("fast");
    let intent = client.sign_intent(RequestParams::freeze(&scope).unwrap()).unwrap();
    let frozen = cluster.at(NODE_2).freeze(&intent).await.unwrap();
    assert_eq!((frozen.freeze.name.by.as_str(), frozen.rule.as_deref()), ("node-2", Some("stop")));
    assert_eq!(frozen.told.waiting, []);
    for i in 0..3 {
        let refusal = sign(&cluster.at(i), message_params("frozen")).await.unwrap_err();
        let refused = refusal.refused().unwrap();
        assert_eq!(refused.reason, Reason::Frozen, "node {i}");
        let facts = ["scope", "key", "frozen_by", "freeze"].map(|name| refused.metadata[name].clone());
        assert_eq!(facts, ["key", "fast", "node-2", &frozen.freeze.name.id.to_string()]);
        let node = cluster.at(i);
        assert_eq!(node.key(&key("fast")).await.unwrap().state, "frozen");
        assert_eq!(node.node().await.unwrap().freezes, std::slice::from_ref(&frozen.freeze));
        // Retrying a request that was signed earlier still returns its result.
        assert_eq!(node.sign(&before).await.unwrap(), signed);
    }

    // Retrying the freeze request returns the same freeze. Other keys are unaffected.
    let again = cluster.at(NODE_2).freeze(&intent).await.unwrap();
    let others = ["node-1", "node-3"].map(|n| NodeName::parse(n).unwrap());
    assert_eq!((&again.freeze, again.rule, &again.told.acknowledged[..]), (&frozen.freeze, None, &others[..]));
    sign(&client, jwt_params("not frozen")).await.unwrap();
    let old = signed_freezes(&cluster, NODE_1, NODE_3).await;
    assert_eq!(old.len(), 1);

    let lift = unfreeze_intent(&client, &scope, &[&frozen]);
    let lifted = cluster.at(NODE_3).unfreeze(&lift).await.unwrap();
    assert_eq!(lifted.lifted, std::slice::from_ref(&frozen.freeze.name));
    assert_eq!(lifted.signers, 3);
    assert_eq!(lifted.told.waiting, []);
    for i in 0..3 {
        let text = format!("thawed {i}");
        verify_ed25519(&fast, text.as_bytes(), &sign(&cluster.at(i), message_params(&text)).await.unwrap().signature);
    }

    // Replaying the old signed freeze from any peer has no effect, and neither does replaying the old request.
    for (from, to) in [(NODE_1, NODE_2), (NODE_2, NODE_3), (NODE_3, NODE_1)] {
        announce(&cluster, from, to, Some(old[0].clone()), vec![]).await.unwrap();
    }
    assert_eq!(reason(cluster.at(NODE_2).freeze(&intent).await), Reason::FreezeNotFound);
    sign(&client, message_params("replayed")).await.unwrap();

    // A later freeze has its own ID, so the old unfreeze does not lift it.
    let later = freeze(&cluster.at(NODE_1), &scope).await.unwrap();
    assert_ne!(later.freeze.name, frozen.freeze.name);
    assert_eq!(cluster.at(NODE_3).unfreeze(&lift).await.unwrap().rule, None);
    assert_eq!(reason(sign(&cluster.at(NODE_3), message_params("frozen again")).await), Reason::Frozen);
    unfreeze(&client, &scope, &[&later]).await.unwrap();
    sign(&client, message_params("and again not")).await.unwrap();

    a_request_that_two_nodes_carry_out_is_lifted_as_one(&cluster).await;
    verify_logs(&cluster).await;
}

/// A client fails over while the first node is writing its freeze, so neither node knows of the other's.
async fn a_request_that_two_nodes_carry_out_is_lifted_as_one(cluster: &Cluster) {
    let [slow, next, third] = [NODE_1, NODE_2, NODE_3].map(|i| cluster.at(i));
    let scope = key_scope("fast");
    let intent = slow.seal(RequestParams::freeze(&scope).unwrap()).unwrap();

    let writes = [NODE_1, NODE_2].map(|i| cluster.pause_at(i, "freeze.before"));
    let release = async move {
        for write in &writes {
            write.wait_reached().await;
        }
    };
    let (abandoned, returned, ()) = tokio::join!(slow.freeze(&intent), next.freeze(&intent), release);
    let abandoned = abandoned.unwrap().freeze;
    let returned = returned.unwrap();
    assert_eq!([&abandoned, &returned.freeze].map(|freeze| freeze.name.by.as_str()), ["node-1", "node-2"]);
    assert_eq!(abandoned.name.id, returned.freeze.name.id);

    // The freeze of another request stays.
    let other = freeze(&third, &scope).await.unwrap();
    let names = next.with_duplicates(&returned.freeze).await.unwrap();
    let lifted = next.unfreeze(&next.seal(RequestParams::unfreeze(&scope, names).unwrap()).unwrap()).await.unwrap();
    assert_eq!(lifted.lifted, [abandoned.name, returned.freeze.name]);
    for node in [&slow, &next] {
        assert_eq!(reason(node.freeze(&intent).await), Reason::FreezeNotFound, "a late copy of the request");
    }
    for node in [&slow, &next, &third] {
        assert_eq!(node.freezes().await.unwrap(), std::slice::from_ref(&other.freeze));
    }
    unfreeze(&next, &scope, &[&other]).await.unwrap();
    sign(&slow, message_params("after a failover")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_freeze_blocks_signing_and_keygen_and_freeze_and_unfreeze_need_permission() {
    let cluster = Cluster::start().await;
    let client = cluster.at(NODE_1);
    let reader = cluster.client_at("reader", NODE_1);
    create_fast(&client).await;
    create_jwt(&client).await;

    assert_eq!(reason(freeze(&reader, &Scope::All).await), Reason::PolicyDenied);
    assert_eq!(reason(freeze(&reader, &key_scope("fast")).await), Reason::PolicyDenied);

    let frozen = freeze(&client, &Scope::All).await.unwrap();
    for i in 0..3 {
        let node = cluster.at(i);
        assert_eq!(reason(sign(&node, message_params("frozen")).await), Reason::Frozen);
        assert!(node.keys().await.unwrap().iter().all(|k| k.state == "frozen"), "reads go on");
    }
    assert_eq!(reason(sign(&client, jwt_params("frozen")).await), Reason::Frozen);
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let create = client.sign_intent(RequestParams::create_key(key("new"), spec)).unwrap();
    assert_eq!(reason(client.create_key(&create).await), Reason::Frozen);
    let hsm_key = in_hsm_of(NODE_1, HsmScheme::Ed25519, Purpose::Message);
    assert_eq!(reason(create_hsm(&client, "new", &hsm_key).await), Reason::Frozen);

    assert_eq!(reason(unfreeze(&reader, &Scope::All, &[&frozen]).await), Reason::PolicyDenied);
    // A cluster freeze cannot be lifted with a key's scope.
    assert_eq!(reason(unfreeze(&client, &key_scope("fast"), &[&frozen]).await), Reason::FreezeNotFound);
    let unheard = FreezeName { by: frozen.freeze.name.by.clone(), id: FreezeId([9; 16]) };
    let params = RequestParams::unfreeze(&Scope::All, BTreeSet::from([unheard, frozen.freeze.name.clone()])).unwrap();
    assert_eq!(reason(client.unfreeze(&client.sign_intent(params).unwrap()).await), Reason::FreezeNotFound);
    assert_eq!(reason(sign(&client, message_params("still frozen")).await), Reason::Frozen);

    unfreeze(&client, &Scope::All, &[&frozen]).await.unwrap();
    sign(&client, message_params("thawed")).await.unwrap();
    sign(&client, jwt_params("thawed")).await.unwrap();
    client.create_key(&create).await.unwrap();
    verify_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_node_syncs_a_freeze_before_serving_and_the_unfreeze_soon_after() {
    let mut cluster = Cluster::start().await;
    create_fast(&cluster.at(NODE_1)).await;

    cluster.kill(NODE_3);
    let scope = key_scope("fast");
    let frozen = freeze(&cluster.at(NODE_1), &scope).await.unwrap();
    let named = |n: &str| vec![NodeName::parse(n).unwrap()];
    assert_eq!((frozen.told.acknowledged.clone(), frozen.told.waiting.clone()), (named("node-2"), named("node-3")));

    // The node that imposed the freeze is down, so another node forwards it.
    cluster.kill(NODE_1);
    cluster.launch(NODE_3, &[]);
    cluster.wait_serving(NODE_3).await;
    assert_eq!(cluster.at(NODE_3).freezes().await.unwrap(), std::slice::from_ref(&frozen.freeze));
    assert_eq!(reason(sign(&cluster.at(NODE_3), message_params("was away")).await), Reason::Frozen);

    // A majority lifts the freeze without the node that imposed it. That node catches up when it returns.
    let lifted = unfreeze(&cluster.at(NODE_2), &scope, &[&frozen]).await.unwrap();
    assert_eq!((lifted.signers, lifted.told.waiting), (2, named("node-1")));
    sign(&cluster.at(NODE_3), message_params("two are enough")).await.unwrap();
    cluster.launch(NODE_1, &[]);
    cluster.wait_serving(NODE_1).await;
    wait_for_freezes(&cluster, NODE_1, NO_FREEZE).await;
    sign(&cluster.at(NODE_1), message_params("back")).await.unwrap();

    // A freeze survives a restart of all nodes.
    let again = freeze(&cluster.at(NODE_3), &Scope::All).await.unwrap();
    for i in 0..3 {
        cluster.kill(i);
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    for i in 0..3 {
        assert_eq!(cluster.at(i).freezes().await.unwrap(), std::slice::from_ref(&again.freeze), "node {i}");
        assert_eq!(reason(sign(&cluster.at(i), message_params("after a restart")).await), Reason::Frozen);
    }

    unfreeze(&cluster.at(NODE_1), &Scope::All, &[&again]).await.unwrap();
    sign(&cluster.at(NODE_2), message_params("at last")).await.unwrap();
    verify_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn minority_of_nodes_cannot_unfreeze() {
    let mut cluster = Cluster::start().await;
    create_fast(&cluster.at(NODE_1)).await;
    let scope = key_scope("fast");
    let frozen = freeze(&cluster.at(NODE_1), &scope).await.unwrap();

    cluster.kill(NODE_2);
    cluster.kill(NODE_3);
    let alone = cluster.at(NODE_1);
    let intent = unfreeze_intent(&alone, &scope, &[&frozen]);
    let refusal = alone.unfreeze(&intent).await.unwrap_err();
    let refused = refusal.refused().unwrap();
    assert_eq!(refused.reason, Reason::Participants);
    assert_eq!((&*refused.metadata["needed"], &*refused.metadata["available"]), ("2", "1"));
    assert_eq!(alone.freezes().await.unwrap(), std::slice::from_ref(&frozen.freeze));
    assert_eq!(reason(sign(&alone, message_params("still frozen")).await), Reason::Frozen);

    cluster.launch(NODE_2, &[]);
    cluster.wait_serving(NODE_2).await;
    // The same request succeeds once a majority is reachable.
    assert_eq!(alone.unfreeze(&intent).await.unwrap().signers, 2);
    sign(&alone, message_params("two of three")).await.unwrap();

    cluster.launch(NODE_3, &[]);
    cluster.wait_serving(NODE_3).await;
    wait_for_freezes(&cluster, NODE_3, NO_FREEZE).await;
    verify_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_request_returns_no_result_once_its_key_is_frozen() {
    let mut cluster = Cluster::start().await;
    let fast = create_fast(&cluster.at(NODE_1)).await;

    // Node 1 has permitted the request and is about to vote; node 2 is the only other signer.
    cluster.kill(NODE_3);
    let vote = cluster.pause_at(NODE_1, "vote.before");
    let leader = cluster.at(NODE_1);
    let intent = leader.seal(message_params("too late").request_id(RequestId([7; 16]))).unwrap();
    let running = tokio::spawn({
        let leader = leader.clone();
        let intent = intent.clone();
        async move { leader.sign(&intent).await }
    });
    vote.wait_reached().await;

    let scope = key_scope("fast");
    let frozen = freeze(&leader, &scope).await.unwrap();
    drop(vote);
    assert_eq!(reason(running.await.unwrap()), Reason::Frozen);
    wait_for_freezes(&cluster, NODE_2, ONE_FREEZE).await;
    assert_eq!(reason(cluster.at(NODE_2).sign(&intent).await), Reason::Frozen);

    unfreeze(&leader, &scope, &[&frozen]).await.unwrap();
    let signed = leader.sign(&intent).await.unwrap();
    verify_ed25519(&fast, b"too late", &signed.signature);

    cluster.launch(NODE_3, &[]);
    cluster.wait_serving(NODE_3).await;
    verify_logs(&cluster).await;
}

/// A partial signature that is on disk but was never delivered is withheld while its key is frozen.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undelivered_partial_signature_is_withheld_while_its_key_is_frozen() {
    let mut cluster = Cluster::start().await;
    let fast = create_fast(&cluster.at(NODE_1)).await;

    cluster.kill(NODE_3);
    cluster.kill(NODE_2);
    cluster.launch(NODE_2, &[("TALLY_FAILPOINT", "release.after")]);
    cluster.wait_serving(NODE_2).await;
    let leader = cluster.at(NODE_1);
    let intent = leader.seal(message_params("half done")).unwrap();
    leader.sign(&intent).await.unwrap_err();
    cluster.wait_for_crash(NODE_2).await;
    cluster.launch(NODE_2, &[]);
    cluster.wait_serving(NODE_2).await;
    cluster.launch(NODE_3, &[]);
    cluster.wait_serving(NODE_3).await;

    let scope = key_scope("fast");
    let frozen = freeze(&leader, &scope).await.unwrap();
    for i in 0..3 {
        assert_eq!(reason(cluster.at(i).sign(&intent).await), Reason::Frozen, "node {i}");
    }

    // Peers cannot fetch it through recovery either.
    let recover = async || {
        let mut peer = PeerServiceClient::new(raw::as_node(&cluster, NODE_3, NODE_2).await);
        let request = v1::RecoverRequest { intent: Some(raw::signed(&cluster, intent.intent())), epoch: 0 };
        peer.recover(request).await.map(|response| response.into_inner().attempts)
    };
    assert_eq!(raw::reason_and_code(recover().await).1, Reason::Frozen);

    unfreeze(&leader, &scope, &[&frozen]).await.unwrap();
    assert!(!recover().await.unwrap()[0].partial.is_empty(), "it was released");
    verify_ed25519(&fast, b"half done", &leader.sign(&intent).await.unwrap().signature);
    verify_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_freeze_and_unfreeze_are_atomic_when_the_node_is_killed() {
    let mut cluster = Cluster::start().await;
    let client = cluster.at(NODE_1);
    create_fast(&client).await;
    let scope = key_scope("fast");
    let armed = async |cluster: &mut Cluster, i: usize, place: &str| {
        cluster.kill(i);
        cluster.launch(i, &[("TALLY_FAILPOINT", place)]);
        cluster.wait_serving(i).await;
    };
    let restarted = async |cluster: &mut Cluster, i: usize| {
        cluster.wait_for_crash(i).await;
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
    };

    for place in ["freeze.before", "freeze.after"] {
        let intent = client.sign_intent(RequestParams::freeze(&scope).unwrap()).unwrap();
        armed(&mut cluster, NODE_1, place).await;
        cluster.at(NODE_1).freeze(&intent).await.unwrap_err();
        restarted(&mut cluster, NODE_1).await;
        let done = usize::from(place == "freeze.after");
        assert_eq!(cluster.at(NODE_1).freezes().await.unwrap().len(), done, "{place}");

        // The others receive the freeze from the restarted node, or through the retried request.
        let frozen = cluster.at(NODE_1).freeze(&intent).await.unwrap();
        assert_eq!(frozen.rule.is_none(), done == 1, "{place}");
        for i in 0..3 {
            wait_for_freezes(&cluster, i, ONE_FREEZE).await;
            assert_eq!(reason(sign(&cluster.at(i), message_params(place)).await), Reason::Frozen);
        }
        unfreeze(&client, &scope, &[&frozen]).await.unwrap();
    }

    for place in ["lift.before", "lift.after"] {
        let frozen = freeze(&cluster.at(NODE_2), &scope).await.unwrap();
        let intent = unfreeze_intent(&client, &scope, &[&frozen]);
        armed(&mut cluster, NODE_1, place).await;
        cluster.at(NODE_1).unfreeze(&intent).await.unwrap_err();
        restarted(&mut cluster, NODE_1).await;
        let left = cluster.at(NODE_1).freezes().await.unwrap().len();
        assert_eq!(left, usize::from(place == "lift.before"), "{place}");

        cluster.at(NODE_1).unfreeze(&intent).await.unwrap();
        for i in 0..3 {
            wait_for_freezes(&cluster, i, NO_FREEZE).await;
            sign(&cluster.at(i), message_params(&format!("{place} {i}"))).await.unwrap();
        }
    }

    // A node that is killed while receiving the freeze does not acknowledge it. It fetches the freeze before it serves
    // again.
    armed(&mut cluster, NODE_2, "freeze.before").await;
    let frozen = freeze(&cluster.at(NODE_1), &scope).await.unwrap();
    assert_eq!(frozen.told.waiting, [NodeName::parse("node-2").unwrap()]);
    restarted(&mut cluster, NODE_2).await;
    assert_eq!(cluster.at(NODE_2).freezes().await.unwrap(), std::slice::from_ref(&frozen.freeze));
    unfreeze(&client, &scope, &[&frozen]).await.unwrap();
    verify_logs(&cluster).await;
}

/// A restarted witness no longer knows the keys and their tenants, so it queries its peers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_witnesses_vote_to_unfreeze_a_key() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 2, limits: None });
    (0..5).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    create_fast(&cluster.at(NODE_1)).await;
    let frozen = freeze(&cluster.at(NODE_1), &key_scope("fast")).await.unwrap();

    let witnesses = [NODE_4, NODE_5];
    for i in witnesses {
        cluster.stop(i);
        cluster.launch(i, &[]);
        cluster.wait_serving(i).await;
        wait_for_freezes(&cluster, i, ONE_FREEZE).await;
    }

    cluster.kill(NODE_3);
    unfreeze(&cluster.at(NODE_4), &key_scope("fast"), &[&frozen]).await.unwrap();
    sign(&cluster.at(NODE_1), message_params("thawed")).await.unwrap();
}

async fn restart(cluster: &mut Cluster, i: usize) {
    cluster.kill(i);
    cluster.launch(i, &[]);
    cluster.wait_serving(i).await;
}

/// The witness is down while the keys are created, and their home node is down when the witness returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_records_freezes_keys_and_names_those_that_are_not_stopped() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 2, limits: None });
    cluster.set_client_tenant("payouts-2", "other", r#"["payouts", "operators"]"#);
    let mut cluster = cluster.started().await;

    cluster.kill(NODE_4);
    let client = cluster.at(NODE_1);
    create_fast(&client).await;
    create_jwt(&client).await;
    vault::create_kek(&client, "vault", NODE_1).await.unwrap();
    cards::create_domain(&client, &cards::spec("cards", cards::hybrid())).await.unwrap();
    let is_certified = async |c: Client| c.domains().await.unwrap().into_iter().find(|one| one.state != "pending");
    poll_request(&cluster, NODE_2, "has the token domain's certificate", is_certified).await;
    cluster.kill(NODE_1);
    cluster.launch(NODE_4, &[]);
    cluster.wait_serving(NODE_4).await;

    let witness = cluster.at(NODE_4);
    let frozen = freeze(&witness, &key_scope("fast")).await.unwrap();
    assert!(witness.unstopped(&frozen).await.is_all_stopped());
    let frozen = freeze(&witness, &key_scope("cards")).await.unwrap();
    assert_eq!(witness.not_yet_stopped(&frozen).await.unwrap(), [key("cards")]);
    let frozen = freeze(&witness, &Scope::All).await.unwrap();
    let unstopped = witness.unstopped(&frozen).await;
    assert_eq!(unstopped.names, ["cards", "jwt", "vault"].map(key).into());
    assert!(unstopped.is_complete && !unstopped.has_hidden);
    let report = cluster.run_json(EXIT_NOT_YET_STOPPED, "tally freeze --key cards");
    assert_eq!((&report["not_yet_stopped"], &report["not_known"]), (&json!(["cards"]), &json!(false)));

    // Another tenant gets no names, and no all-clear either.
    let other = cluster.client_at("payouts-2", NODE_4);
    assert_eq!(reason(freeze(&other, &key_scope("cards")).await), Reason::KeyNotFound);
    assert_eq!(reason(other.not_yet_stopped(&frozen).await), Reason::Participants);
    let text = cluster.run_text(EXIT_NOT_YET_STOPPED, "tally freeze --profile payouts-2/profile.toml");
    assert!(text.contains("NOT YET STOPPED  keys of other tenants:") && !text.contains("vault"), "{text}");

    // The witness alone knows of no HSM key, and cannot rule one out.
    [NODE_2, NODE_3, NODE_5].into_iter().for_each(|i| cluster.kill(i));
    let report = cluster.run_json(EXIT_NOT_YET_STOPPED, "tally freeze");
    assert_eq!(report["not_known"], true);
    assert_eq!(report["not_yet_stopped"], json!(["fast", Scope::All.to_string()]));
    cluster.kill(NODE_4);
    assert!(!witness.unstopped(&frozen).await.is_all_stopped(), "silence is no all-clear");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_freezes_at_the_next_node_if_the_first_cannot_find_the_key() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 2, limits: None }).started().await;
    wait_all_connected(&cluster).await;
    create_fast(&cluster.at(NODE_1)).await;
    freeze(&cluster.at(NODE_5), &key_scope("fast")).await.unwrap();

    // Only the second witness is left with the key's record, and it has no certificate to pass on.
    (0..3).for_each(|i| cluster.kill(i));
    restart(&mut cluster, NODE_4).await;
    let client = cluster.client("payouts-1").rotated(NODE_4);
    assert_eq!(freeze(&client, &key_scope("fast")).await.unwrap().freeze.name.by.as_str(), "node-5");

    // Two witnesses cannot tell a typo from a key that they have forgotten.
    assert_eq!(reason(freeze(&client, &key_scope("nothing")).await), Reason::Participants);
}
