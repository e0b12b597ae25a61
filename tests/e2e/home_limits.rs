//! Velocity limits on operations that a home node performs alone. They are exact through any node and under
//! concurrency, survive every kill, and can be verified from the audit logs.

use crate::freezes::{freeze, unfreeze};
use crate::harness::cluster::{Cluster, ClusterSpec, NODE_1, NODE_2};
use crate::harness::raw;
use crate::harness::requests::*;
use crate::harness::states::wait_key_active;
use crate::harness::vault::*;
use crate::signing::export_logs;
use futures_util::future::join_all;
use tally_audit::event::{Event, EventBody};
use tally_client::{Client, ClientError, RequestParams, RequestState};
use tally_domain::facts::{Facts, MessageFacts};
use tally_domain::vote::{HomeTask, VoteBody};
use tally_domain::{
    Attempt, BucketReservation, Charge, Digest, HsmScheme, Intent, Interval, Purpose, Reason, RequestId, Reservations,
    Scope, UnixMillis,
};
use tally_policy::{Bundle, DecisionRequest, PolicyAction};
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;

const LIMITS: &str = r#"
[[limit]]
id = "jwt-day"
key = "jwt"
count = 5
per = "24h"

[[limit]]
id = "hot-usdc-day"
key = "hot"
asset = "USDC"
max = "1_000"
per = "24h"

[[limit]]
id = "unwraps"
action = "unwrap"
count = 10
per = "24h"
by = ["client"]
"#;

/// Three nodes whose bundle has limits.
async fn start_with_limits() -> Cluster {
    start_with(|roster| roster).await
}

async fn start_with(roster: impl FnOnce(String) -> String) -> Cluster {
    let mut cluster = Cluster::prepare(3);
    let policy = cluster.dir.path().join("policy");
    std::fs::write(policy.join("limits.toml"), LIMITS).unwrap();
    let text = std::fs::read_to_string(policy.join("roster.toml")).unwrap();
    std::fs::write(policy.join("roster.toml"), roster(text)).unwrap();
    for i in 0..3 {
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    cluster
}

/// Creates an HSM key, and waits until it is active at every node.
async fn create_active_key(cluster: &Cluster, name: &str, node: usize, scheme: HsmScheme, purpose: Purpose) {
    create_hsm(&cluster.client("payouts-1"), name, &in_hsm_of(node, scheme, purpose)).await.unwrap();
    wait_known(cluster, name).await;
}

async fn create_active_kek(cluster: &Cluster, name: &str, node: usize) {
    create_kek(&cluster.client("payouts-1"), name, node).await.unwrap();
    wait_known(cluster, name).await;
}

async fn wait_known(cluster: &Cluster, name: &str) {
    for i in 0..3 {
        wait_key_active(cluster, i, name).await;
    }
}

async fn jwt(cluster: &Cluster, node: usize) {
    create_active_key(cluster, "jwt", node, HsmScheme::EcdsaP256, Purpose::Message).await;
}

fn jwt_params(text: &str) -> RequestParams {
    RequestParams::sign_message(key("jwt"), text.as_bytes().to_vec())
}

/// Returns the name of the exhausted limit. Any other outcome fails the test.
fn exhausted_limit<T: std::fmt::Debug>(outcome: Result<T, ClientError>) -> String {
    let error = outcome.expect_err("the limit is used up");
    let refused = error.refused().unwrap_or_else(|| panic!("not a typed refusal: {error:?}"));
    assert_eq!(refused.reason, Reason::VelocityLimit);
    refused.metadata["limit"].clone()
}

/// Measures the remaining budget of `jwt` by signing until the limit is reached.
async fn remaining_budget(client: &Client) -> usize {
    for n in 0..=5 {
        let signed = sign(client, jwt_params(&format!("headroom {n}"))).await;
        if signed.is_err() {
            assert_eq!(exhausted_limit(signed), "jwt-day");
            return n;
        }
    }
    panic!("the limit does not hold");
}

/// Counts two things in a node's audit log: quorum certificates for its own operations, and votes.
async fn certificate_counts(cluster: &Cluster, node: usize) -> (usize, usize) {
    let entries = &export_logs(cluster).await[node].entries;
    let count = |is: fn(&EventBody) -> bool| entries.iter().filter(|l| is(&Event::from_entry(l).unwrap().body)).count();
    (
        count(|description| matches!(description, EventBody::Certified { .. })),
        count(|description| matches!(description, EventBody::Voted { .. })),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i4_a_key_in_an_hsm_signs_within_its_limits_whichever_node_is_asked() {
    let cluster = start_with_limits().await;
    let client = cluster.client("payouts-1");
    jwt(&cluster, 0).await;
    create_active_key(&cluster, "hot", 1, HsmScheme::EcdsaSecp256k1, Purpose::Transaction).await;
    create_active_key(&cluster, "free", 2, HsmScheme::Ed25519, Purpose::Message).await;

    for n in 0..5 {
        let id = RequestId([n + 1; 16]);
        let intent = client.sign_intent(jwt_params(&format!("token {n}")).request_id(id)).unwrap();
        let first = client.rotated(n.into()).sign(&intent).await.unwrap();
        // A retry through any node returns the same bytes and uses no more budget.
        for i in 0..3 {
            assert_eq!(client.rotated(i).sign(&intent).await.unwrap(), first);
        }
        // Voters know of the request, but only its home node reports the result.
        for i in 0..3 {
            let found = client.rotated(i).find_request(id).await.unwrap();
            assert!(matches!(found.state, RequestState::Completed(Some(s)) if *s == first), "asked at {i}");
        }
        let reported = cluster.at(1).requests(10, None).await.unwrap().requests;
        assert!(reported.iter().all(|r| r.request_id != id), "a voter does not list what it cannot tell the end of");
    }
    for i in 0..3 {
        assert_eq!(exhausted_limit(sign(&client.rotated(i), jwt_params("one too many")).await), "jwt-day");
    }
    assert_eq!(certificate_counts(&cluster, 0).await, (5, 5));
    let full = client.sign_intent(jwt_params("explained")).unwrap();
    assert_eq!(exhausted_limit(cluster.at(0).sign(&full).await), "jwt-day");
    let reported = cluster.at(0).explain(full.request_id()).await.unwrap();
    let last = reported.decisions.last().unwrap();
    assert_eq!((last.reason.as_deref(), last.limits[0].limit.as_str()), (Some("VELOCITY_LIMIT"), "jwt-day"));
    assert_eq!(last.limits[0].stands.map(|s| (s.taken, s.left, s.full)), Some((5, 0, true)));
    assert_eq!(reported.outcome.unwrap().state, "refused");
    let at_home = cluster.at(1).explain(RequestId([1; 16])).await.unwrap();
    assert!(at_home.outcome.is_none() && !at_home.decisions.is_empty(), "its home tells of it");

    sign(&client, pay(0, 600)).await.unwrap();
    assert_eq!(exhausted_limit(sign(&client, pay(1, 401)).await), "hot-usdc-day");
    sign(&client, pay(2, 400)).await.unwrap();
    assert_eq!(exhausted_limit(sign(&client, pay(3, 1)).await), "hot-usdc-day");
    for n in 0..6 {
        sign(&client, RequestParams::sign_message(key("free"), vec![n])).await.unwrap();
    }
    assert_eq!(certificate_counts(&cluster, 1).await, (2, 7));
    assert_eq!(certificate_counts(&cluster, 2).await, (0, 7));
    verify_audit_logs(&cluster).await;
}

async fn try_unwrap(caller: &Client, vault: &str, blob: &[u8]) -> Result<Vec<u8>, ClientError> {
    bytes(unwrap_with(caller, vault, ledger(), blob).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i4_sixteen_concurrent_callers_unwrap_exactly_up_to_each_clients_limit() {
    // A witness also votes on the operations of home nodes.
    let witness =
        |roster: String| roster.replacen("\"node-3\"\nrole = \"signer\"", "\"node-3\"\nrole = \"witness\"", 1);
    let cluster = start_with(witness).await;
    let client = cluster.client("payouts-1");
    create_active_kek(&cluster, "vault", 0).await;
    create_active_kek(&cluster, "other", 1).await;
    let blob = wrap(&client, "vault", b"secret").await.unwrap().blob;
    let beside = wrap(&client, "other", b"secret").await.unwrap().blob;
    let callers: Vec<_> = (0..16).map(|n| client.rotated(n)).collect();
    let outcomes = join_all(callers.iter().map(|caller| try_unwrap(caller, "vault", &blob))).await;
    let opened = outcomes.iter().filter(|o| o.as_deref().is_ok_and(|plain| plain == b"secret")).count();
    assert_eq!(opened, 10, "{outcomes:?}");
    for refused in outcomes.into_iter().filter(Result::is_err) {
        assert_eq!(exhausted_limit(refused), "unwraps");
    }
    // Each client has one limit bucket, shared by all KEKs. Wrapping is not limited.
    assert_eq!(exhausted_limit(try_unwrap(&client, "other", &beside).await), "unwraps");
    wrap(&client, "vault", b"more").await.unwrap();

    // Two home nodes contend for one bucket. They may use less than the limit, but never more.
    let second = cluster.client("payouts-2");
    let callers: Vec<_> = (0..16).map(|n| (second.rotated(n), n % 2 == 0)).collect();
    let open = async |(caller, first): &(Client, bool)| match first {
        true => try_unwrap(caller, "vault", &blob).await,
        false => try_unwrap(caller, "other", &beside).await,
    };
    let outcomes = join_all(callers.iter().map(open)).await;
    let opened = outcomes.iter().filter(|o| o.is_ok()).count();
    assert!((1..=10).contains(&opened), "{opened}: {outcomes:?}");
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_limited_operations_need_voters() {
    let mut cluster = start_with_limits().await;
    jwt(&cluster, 0).await;
    create_active_key(&cluster, "free", 0, HsmScheme::Ed25519, Purpose::Message).await;
    create_active_kek(&cluster, "vault", 0).await;
    let home = cluster.at(0);
    let blob = wrap(&home, "vault", b"secret").await.unwrap().blob;
    let displayed = home.seal(RequestParams::unwrap(key("vault"), ledger(), &blob)).unwrap();
    home.unwrap(&displayed, &blob).await.unwrap();
    cluster.kill(1);
    cluster.kill(2);
    let intent = home.seal(jwt_params("later")).unwrap();
    let refused = home.sign(&intent).await.unwrap_err();
    let refused = refused.refused().unwrap();
    assert_eq!(refused.reason, Reason::Voters);
    assert!(refused.metadata["node"].contains("node-2") || refused.metadata["node"].contains("node-3"));
    assert_eq!(reason(bytes(unwrap_with(&home, "vault", ledger(), &blob).await)), Reason::Voters);
    sign(&home, RequestParams::sign_message(key("free"), b"alone".to_vec())).await.unwrap();
    wrap(&home, "vault", b"alone").await.unwrap();
    // Retrying an earlier unwrap returns its result and uses no budget.
    assert_eq!(home.unwrap(&displayed, &blob).await.unwrap().plaintext.expose(), b"secret");

    cluster.launch(1, &[]);
    cluster.launch(2, &[]);
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    client.sign(&intent).await.unwrap();
    assert_eq!(remaining_budget(&client).await, 4, "the try without voters took what its retry has kept");
    verify_audit_logs(&cluster).await;
}

/// Kills a node at a failpoint while the home node of `jwt` processes an intent, then retries the intent.
async fn crash_at(cluster: &mut Cluster, victim: usize, failpoint: &str) {
    let client = cluster.client("payouts-1");
    let intent = client.sign_intent(jwt_params(failpoint)).unwrap();
    cluster.kill(victim);
    cluster.launch(victim, &[("TALLY_FAILPOINT", failpoint)]);
    cluster.wait_serving(victim).await;
    cluster.at(0).sign(&intent).await.unwrap_err();
    cluster.wait_for_crash(victim).await;
    cluster.launch(victim, &[]);
    cluster.wait_serving(victim).await;
    let signed = client.sign(&intent).await.unwrap();
    for i in 0..3 {
        assert_eq!(client.rotated(i).sign(&intent).await.unwrap(), signed, "{failpoint}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_home_node_killed_around_vote_certificate_or_operation_charges_the_limit_once() {
    let mut cluster = start_with_limits().await;
    let home = NODE_1;
    jwt(&cluster, home).await;
    for failpoint in ["vote.after", "release.before", "release.after", "complete.before"] {
        crash_at(&mut cluster, home, failpoint).await;
    }
    assert_eq!(remaining_budget(&cluster.client("payouts-1")).await, 1);
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_voter_killed_around_its_vote_charges_the_limit_once() {
    let mut cluster = start_with_limits().await;
    let home = NODE_1;
    let voter = NODE_2;
    jwt(&cluster, home).await;
    for failpoint in ["concur.before", "concur.after"] {
        crash_at(&mut cluster, voter, failpoint).await;
    }
    assert_eq!(remaining_budget(&cluster.client("payouts-1")).await, 3);
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_key_consumes_no_limit_budget() {
    let cluster = start_with_limits().await;
    let client = cluster.client("payouts-1");
    jwt(&cluster, 0).await;
    create_active_kek(&cluster, "vault", 0).await;
    let blob = wrap(&client, "vault", b"secret").await.unwrap().blob;
    let everything = Scope::All;
    let frozen = freeze(&cluster.at(1), &everything).await.unwrap();
    for n in 0..3 {
        assert_eq!(reason(sign(&client, jwt_params(&format!("frozen {n}"))).await), Reason::Frozen);
        assert_eq!(reason(bytes(unwrap_with(&client, "vault", ledger(), &blob).await)), Reason::Frozen);
    }
    assert_eq!(certificate_counts(&cluster, 0).await, (0, 0));
    unfreeze(&client, &everything, &[&frozen]).await.unwrap();
    assert_eq!(remaining_budget(&client).await, 5);
    verify_audit_logs(&cluster).await;
}

/// The vote body that the home node of `jwt` sends to its peers.
fn vote_body(bundle: &Bundle, intent: &Intent, from_unit: u128) -> VoteBody {
    let facts = Facts::Message(MessageFacts { bytes: intent.content.len() as u64, text: true, on_behalf: None });
    let request = DecisionRequest {
        client: &intent.client,
        key: &intent.key,
        action: PolicyAction::Sign(&facts),
        attestations: tally_policy::Attestations::None,
        ask_approval: false,
    };
    let charges: Vec<Charge> = tally_policy::charges(bundle, &request).unwrap();
    let range = Interval::new(from_unit, from_unit + 1).unwrap();
    let lines = charges.iter().map(|charge| BucketReservation::new(charge, vec![range]).unwrap()).collect();
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis();
    let task = HomeTask {
        tenant: intent.tenant.clone(),
        request_id: intent.request_id,
        intent_digest: intent.digest(),
        home: home(0),
        digest: Digest::of(&intent.content),
        bundle: bundle.digest(),
        rule: "messages".into(),
        approvals: Vec::new(),
        exclusion_key: None,
    };
    task.body(Attempt(1), Reservations::new(UnixMillis(now.try_into().unwrap()), lines).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voter_accepts_only_home_node_proposals_that_match_its_own_computation() {
    let cluster = start_with_limits().await;
    let client = cluster.client("payouts-1");
    jwt(&cluster, 0).await;
    create_active_kek(&cluster, "vault", 0).await;
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let send_request = async |from: usize, intent: &Intent, body: &VoteBody| {
        let request = v1::VoteRequest {
            approvals: Vec::new(),
            intent: Some(raw::signed(&cluster, intent)),
            vote: body.to_bytes(),
            bundle_digest: bundle.digest().0.to_vec(),
            told: None,
        };
        let response = PeerServiceClient::new(raw::as_node(&cluster, from, 2).await).vote(request).await;
        response.map(tonic::Response::into_inner)
    };
    let sealed = client.sign_intent(jwt_params("asked for")).unwrap();
    let intent = sealed.intent();
    let good = vote_body(&bundle, sealed.intent(), 0);
    assert_eq!(raw::reason_and_code(send_request(1, intent, &good).await).1, Reason::ProtocolViolation, "not the home");
    let of_a_session = VoteBody { session: Digest([1; 32]), ..good.clone() };
    assert_eq!(
        raw::reason_and_code(send_request(0, intent, &of_a_session).await).1,
        Reason::KeyNotFound,
        "no threshold key"
    );
    let another_rule = HomeTask { rule: "another".into(), ..task_of(&good) };
    let other_digest = HomeTask { digest: Digest([9; 32]), ..task_of(&good) };
    let other_home = HomeTask { home: home(1), ..task_of(&good) };
    for other in [another_rule, other_digest, other_home] {
        let body = other.body(Attempt(1), good.reservations.clone().unwrap());
        assert_eq!(raw::reason_and_code(send_request(0, intent, &body).await).1, Reason::ProtocolViolation, "{body:?}");
    }
    // For a KEK operation, the home node must include the facts that only it knows.
    let generated = client.sign_intent(RequestParams::unwrap(key("vault"), ledger(), b"wrapped")).unwrap();
    let untold = HomeTask { request_id: generated.request_id(), ..task_of(&good) };
    let untold = untold.body(Attempt(1), good.reservations.clone().unwrap());
    assert_eq!(raw::reason_and_code(send_request(0, generated.intent(), &untold).await).1, Reason::Malformed);

    assert!(send_request(0, intent, &good).await.unwrap().vote.is_some());
    let second = client.sign_intent(jwt_params("in the way")).unwrap();
    let beside = send_request(0, second.intent(), &vote_body(&bundle, second.intent(), 0)).await.unwrap();
    assert!(beside.vote.is_none() && beside.in_the_way.len() == 1);
    assert!(send_request(0, second.intent(), &vote_body(&bundle, second.intent(), 1)).await.unwrap().vote.is_some());
}

fn task_of(body: &VoteBody) -> HomeTask {
    HomeTask {
        tenant: body.tenant.clone(),
        request_id: body.request_id,
        intent_digest: body.intent_digest,
        home: body.home().unwrap().clone(),
        digest: body.digest,
        bundle: body.bundle,
        rule: body.rule.clone(),
        approvals: body.approvals.clone(),
        exclusion_key: body.exclusion_key,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn home_node_whose_clock_ran_ahead_has_not_blocked_its_limit() {
    const MINUTE_MS: u64 = 60_000;
    let mut cluster = start_with_limits().await;
    jwt(&cluster, 0).await;
    (0..3).for_each(|i| cluster.stop(i));
    cluster.launch(0, &[("TALLY_TEST_CLOCK_OFFSET_MS", &(5 * MINUTE_MS).to_string())]);
    cluster.wait_serving(0).await;
    let refusal = async |home: Client| {
        let error = sign(&home, jwt_params("ahead").valid_for(9 * MINUTE_MS)).await.unwrap_err();
        error.refused().unwrap().reason
    };
    assert_eq!(refusal(cluster.at(0)).await, Reason::Voters);
    (1..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let knows_clocks =
        async || cluster.at(0).node().await.unwrap().peers.iter().all(|peer| peer.clock_offset_ms.is_some());
    crate::harness::wait::wait_until("the heartbeats arrive", knows_clocks).await;
    assert_eq!(refusal(cluster.at(0)).await, Reason::ClockSkew);

    cluster.stop(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    assert_eq!(remaining_budget(&cluster.at(0)).await, 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_during_a_known_outage_use_no_budget() {
    let mut cluster = start_with_limits().await;
    jwt(&cluster, 0).await;
    let home = cluster.at(0);
    cluster.kill(2);
    cluster.wait_rounds(0, tally_node::timings::Task::Housekeeping, 2).await;
    let knows_outage = async || home.node().await.unwrap().peers.iter().any(|peer| !peer.reachable);
    crate::harness::wait::wait_until("the home node misses its peer", knows_outage).await;
    for text in ["first", "second"] {
        assert_eq!(reason(sign(&home, jwt_params(text)).await), Reason::Voters);
    }
    cluster.launch(2, &[]);
    cluster.wait_all_serving().await;
    assert_eq!(remaining_budget(&home).await, 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_is_reported_after_the_first_vote_in_a_bucket_has_failed() {
    let mut cluster = start_with_limits().await;
    let full = cluster.file("full");
    cluster.stop(0);
    cluster.launch(0, &[("TALLY_DISK_FULL", full.to_str().unwrap())]);
    cluster.wait_serving(0).await;
    jwt(&cluster, 0).await;
    let home = cluster.at(0);
    std::fs::write(&full, "vote").unwrap();
    assert_eq!(reason(sign(&home, jwt_params("refused")).await), Reason::Storage);
    std::fs::remove_file(&full).unwrap();
    sign(&home, jwt_params("signed")).await.unwrap();
    let limits = home.limits().await.unwrap().limits;
    assert_eq!(limits.iter().flat_map(|limit| &limit.lines).count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_during_a_voters_state_sync_use_no_budget() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(LIMITS) });
    let first = crate::harness::admins::sign_first(&cluster, tally_policy::VALIDITY_MAX_MS);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    jwt(&cluster, 0).await;
    cluster.enrol_machine(2, "signer", &first).await;
    let syncing = cluster.pause_at(2, "learnt.after");
    cluster.launch(2, &[]);
    syncing.wait_reached().await;
    let home = cluster.at(0);
    let knows_sync = async || home.node().await.unwrap().peers.iter().any(|peer| peer.reachable && peer.learning);
    crate::harness::wait::wait_until("the home node hears of the state sync", knows_sync).await;
    assert_eq!(reason(sign(&home, jwt_params("too early")).await), Reason::Voters);
    drop(syncing);
    cluster.wait_synced(2).await;
    wait_known(&cluster, "jwt").await;
    assert_eq!(remaining_budget(&home).await, 5);
}
