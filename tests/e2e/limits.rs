//! Limits in real processes: three signers and two witnesses, of whom four must agree.

use crate::harness::approvers::poll_request;
use crate::harness::cluster::{Cluster, ClusterSpec, NODE_1, NODE_2, NODE_3, NODE_4, NODE_5};
use crate::harness::raw::{self, reason_and_code};
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::harness::vault::verify_audit_logs;
use crate::limits_votes::{FIRST_UNIT, SECOND_UNIT, THIRD_UNIT, VoteRequester};
use std::collections::BTreeMap;
use tally_client::{Client, ClientError, RequestState, Signed, SignedIntent};
use tally_domain::{Reason, RequestId};
use tonic::Code;

/// Three messages an hour, and a thousand USDC a day.
const LIMITS: &str = r#"
[[limit]]
id = "fast-hour"
key = "fast"
action = "sign_message"
count = 3
per = "1h"

[[limit]]
id = "hot-usdc-day"
key = "hot"
asset = "USDC"
max = "1_000"
per = "24h"
"#;

const HOUR_S: u64 = 3_600;
const DAY_S: u64 = 24 * HOUR_S;

const WITNESSES: [usize; 2] = [NODE_4, NODE_5];

/// Returns an error's reason and metadata. Any other outcome fails the test.
fn error_details(outcome: Result<Signed, ClientError>) -> (Reason, BTreeMap<String, String>) {
    let error = outcome.expect_err("this must be refused");
    let refused = error.refused().unwrap_or_else(|| panic!("not a typed refusal: {error:?}"));
    (refused.reason, refused.metadata.clone())
}

/// Asserts that the request exceeded this limit, and that budget is available again in about `window_s` seconds.
fn assert_limit_exceeded(outcome: Result<Signed, ClientError>, limit: &str, window_s: u64) {
    let (reason, facts) = error_details(outcome);
    assert_eq!((reason, facts["limit"].as_str()), (Reason::VelocityLimit, limit), "{facts:?}");
    let budget_in_s: u64 = facts["room_in_s"].parse().unwrap();
    // A reservation lasts for the window, plus a quorum certificate's lifetime and the clock tolerance.
    assert!((window_s - 120..=window_s + 67).contains(&budget_in_s), "{facts:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_holds_exactly_whichever_leader_is_asked() {
    let spec = ClusterSpec { signers: 3, witnesses: 2, limits: Some(LIMITS) };
    let cluster = Cluster::prepare_with(spec).started().await;
    let client = cluster.client("payouts-1");
    let public_key = create_fast(&client).await;
    create_hot(&client).await;

    for leader in 0..3 {
        let signed = sign(&cluster.at(leader), message_params(&format!("by leader {leader}"))).await.unwrap();
        verify_ed25519(&public_key, &signed.signed_bytes, &signed.signature);
        assert_eq!(signed.certificate.votes.len(), 2, "a result carries the votes of those who signed");
    }

    for leader in 0..3 {
        let intent = client.sign_intent(message_params(&format!("too many {leader}"))).unwrap();
        assert_limit_exceeded(cluster.at(leader).sign(&intent).await, "fast-hour", HOUR_S);
        check_limit_denial_logged(&cluster.at(leader), &intent).await;
    }

    // Amount limits are exact to the last unit.
    sign(&cluster.at(NODE_1), Payment { nonce: 0, whole_usdc: 600 }.params()).await.unwrap();
    sign(&cluster.at(NODE_2), Payment { nonce: 1, whole_usdc: 399 }.params()).await.unwrap();
    let too_large = Payment { nonce: 2, whole_usdc: 2 };
    assert_limit_exceeded(sign(&cluster.at(NODE_3), too_large.params()).await, "hot-usdc-day", DAY_S);

    let last = client.sign_intent(Payment { nonce: 3, whole_usdc: 1 }.params()).unwrap();
    let simulated = cluster.at(NODE_3).simulate(&last, None).await.unwrap();
    let charge = &simulated.charges[0];
    assert_eq!((simulated.verdict.as_str(), charge.decimals, charge.amount), ("permit", Some(6), 1_000_000));
    assert_eq!(charge.stands.map(|s| (s.taken, s.left, s.full)), Some((999_000_000, 1_000_000, false)));

    cluster.at(NODE_3).sign(&last).await.unwrap();
    let one_too_many = Payment { nonce: 4, whole_usdc: 1 };
    assert_limit_exceeded(sign(&cluster.at(NODE_1), one_too_many.params()).await, "hot-usdc-day", DAY_S);

    let numbers = telemetry::node_metrics(&cluster, NODE_1);
    let refused_by = |limit: &str| {
        let labels = format!("reason=\"VELOCITY_LIMIT\",rule=\"{limit}\",from=\"client\"");
        telemetry::value(&numbers, &format!("tally_refusals_total{{{labels}}}"))
    };
    assert_eq!(["fast-hour", "hot-usdc-day"].map(refused_by), [2.0, 1.0]);

    // Every certificate has a quorum of votes, and no unit of budget was certified twice.
    assert_eq!(verify_audit_logs(&cluster).await.len(), 5);
}

/// The audit log records the denial and the limit bucket's state once, however often the request is retried. A
/// simulation reports the same.
async fn check_limit_denial_logged(node: &Client, intent: &SignedIntent) {
    let explained = node.explain(intent.request_id()).await.unwrap();
    let outcome = explained.outcome.unwrap();
    assert_eq!((outcome.state.as_str(), outcome.reason.as_deref()), ("refused", Some("VELOCITY_LIMIT")));
    let last = explained.decisions.last().unwrap();
    assert_eq!((last.verdict.as_str(), last.reason.as_deref()), ("deny", Some("VELOCITY_LIMIT")));

    let line = &last.limits[0];
    let stood = line.stands.unwrap();
    assert_eq!((line.limit.as_str(), line.amount, line.max, line.window_ms), ("fast-hour", 1, 3, 3_600_000));
    assert_eq!((stood.taken, stood.left, stood.full), (3, 0, true));
    assert!(stood.room_at.is_some_and(|at| at > last.time));

    assert_limit_exceeded(node.sign(intent).await, "fast-hour", HOUR_S);
    let again = node.explain(intent.request_id()).await.unwrap().decisions;
    assert_eq!(again, explained.decisions, "the same decisions are in the log already");
    assert_eq!(again.iter().map(|d| d.verdict.as_str()).collect::<Vec<_>>(), ["permit", "deny"]);

    let simulated = node.simulate(intent, None).await.unwrap();
    assert_eq!((simulated.verdict.as_str(), simulated.reason.as_deref()), ("deny", Some("VELOCITY_LIMIT")));
    assert!(simulated.charges[0].stands.is_some_and(|stands| stands.full && stands.left == 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witness_redirects_the_sdk_to_a_signer() {
    let cluster = Cluster::start_with_limits(LIMITS).await;
    let client = cluster.client("payouts-1");

    // Keys are made by the signers, also when a witness is asked first.
    create_fast(&client.rotated(WITNESSES[0])).await;

    let at = |witness| cluster.at(witness);
    for witness in WITNESSES {
        let (why, facts) = error_details(sign(&at(witness), message_params("to a witness")).await);
        assert_eq!((why, facts["signers"].as_str()), (Reason::NotASigner, "node-1,node-2,node-3"));
        assert_eq!(reason(at(witness).key(&key("unheard-of")).await), Reason::NotASigner);
        assert_eq!(at(witness).node().await.unwrap().role.as_str(), "witness");
        sign(&client.rotated(witness), message_params(&format!("past witness {witness}"))).await.unwrap();
    }

    let intent = client.sign_intent(message_params("as it goes over the wire")).unwrap();
    let outcome = raw::sign(raw::as_client(&cluster, WITNESSES[1]).await, raw::signed(&cluster, intent.intent())).await;
    assert_eq!(reason_and_code(outcome), (Code::Unavailable, Reason::NotASigner));
    assert_eq!(at(WITNESSES[0]).node().await.unwrap().quorum.votes, 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limit_tolerates_one_unreachable_voter_not_two_and_a_retry_reuses_its_reservation() {
    let mut cluster = Cluster::start_with_limits(LIMITS).await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;

    cluster.kill(WITNESSES[0]);
    sign(&client, message_params("four of five")).await.unwrap();

    cluster.kill(WITNESSES[1]);
    let third = client.sign_intent(message_params("three of five")).unwrap();
    let (reason, facts) = error_details(cluster.at(NODE_1).sign(&third).await);
    assert_eq!(reason, Reason::Voters, "{facts:?}");

    // Each node logs its decision once, however often the request is retried.
    for _ in 0..3 {
        assert_eq!(error_details(cluster.at(NODE_1).sign(&third).await).0, Reason::Voters);
    }
    for node in 0..3 {
        let reported = cluster.at(node).explain(third.request_id()).await;
        let verdicts =
            reported.map(|t| t.decisions.into_iter().map(|d| d.verdict).collect::<Vec<_>>()).unwrap_or_default();
        assert!(verdicts.len() <= 1 && verdicts.iter().all(|verdict| verdict == "permit"), "node {node}: {verdicts:?}");
        assert!(node != NODE_1 || verdicts.len() == 1);
    }

    // The request's votes are stored, so its next leader needs no other budget ranges.
    let second = client.sign_intent(message_params("meanwhile")).unwrap();
    assert_eq!(error_details(cluster.at(NODE_2).sign(&second).await).0, Reason::Voters);

    // With one signer down and both witnesses back, there are four voters again.
    for witness in WITNESSES {
        cluster.launch(witness, &[]);
        cluster.wait_serving(witness).await;
    }
    cluster.kill(NODE_3);
    cluster.at(NODE_1).sign(&third).await.unwrap();
    cluster.at(NODE_2).sign(&second).await.unwrap();

    let last = client.sign_intent(message_params("one too many")).unwrap();
    let state = async |c: &Client| c.find_request(last.request_id()).await.unwrap().state;
    assert_limit_exceeded(cluster.at(NODE_1).sign(&last).await, "fast-hour", HOUR_S);
    assert_eq!(state(&client).await, RequestState::Refused("VELOCITY_LIMIT".into()));

    // Without a quorum, no node knows whether budget has become available, so none reports the limit as exceeded.
    cluster.kill(WITNESSES[0]);
    let is_known = async |c: Client| {
        let peers = c.node().await.ok()?.peers;
        peers.iter().any(|p| p.node.as_str() == "node-4" && !p.reachable).then_some(())
    };
    poll_request(&cluster, NODE_1, "it must know who is away", is_known).await;
    assert_eq!(error_details(cluster.at(NODE_1).sign(&last).await).0, Reason::Voters);
    assert_eq!(state(&client).await, RequestState::Received);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_day_of_clock_skew_is_reported_and_the_others_continue() {
    let mut cluster = Cluster::start_with_limits(LIMITS).await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;

    let day = 24 * 60 * 60 * 1_000;
    for (node, offset) in [(NODE_3, day), (WITNESSES[0], -day)] {
        cluster.kill(node);
        cluster.launch(node, &[("TALLY_TEST_CLOCK_OFFSET_MS", &i64::to_string(&offset))]);
        cluster.wait_serving(node).await;

        // The other four nodes form a quorum, whichever leads. A client that starts at the skewed node moves on to the
        // next.
        sign(&client.rotated(node), message_params(&format!("without node {node}"))).await.unwrap();
        if node == NODE_3 {
            let (reason, facts) =
                error_details(sign(&cluster.at(node), message_params("to the one that is off")).await);
            assert_eq!((reason, facts["node"].as_str()), (Reason::ClockSkew, "node-3"), "{facts:?}");
            cluster.kill(node);
            cluster.launch(node, &[]);
            cluster.wait_serving(node).await;
        }
    }

    let minute = 60_000;
    let status = cluster.at(NODE_1).node().await.unwrap();
    let off = |name: &str| status.peers.iter().find(|p| p.node.as_str() == name).unwrap().clock_offset_ms.unwrap();
    assert!(off("node-4").abs_diff(-day) < minute && off("node-2").unsigned_abs() < minute, "{status:?}");

    // With its clock corrected the witness votes again, so the second witness may now be down.
    cluster.kill(WITNESSES[0]);
    cluster.launch(WITNESSES[0], &[]);
    cluster.wait_serving(WITNESSES[0]).await;
    cluster.kill(WITNESSES[1]);
    sign(&client, message_params("the third")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hung_voters_are_reported_and_blocked_requests_resume_when_they_respond() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 2, limits: Some(LIMITS) });
    cluster.production_timings();
    (0..5).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    let unreachable = |facts: &BTreeMap<String, String>| facts.get("node").cloned().unwrap_or_default();

    WITNESSES.iter().for_each(|witness| cluster.set_paused(*witness, true));
    let first = client.sign_intent(message_params("while they hang")).unwrap();
    let (reason, facts) = error_details(cluster.at(NODE_1).sign(&first).await);
    assert_eq!((reason, unreachable(&facts).as_str()), (Reason::Voters, "node-4,node-5"), "{facts:?}");
    let resubmitted = error_details(client.sign(&first).await);
    assert_eq!(
        (resubmitted.0, unreachable(&resubmitted.1).as_str()),
        (Reason::Voters, "node-4,node-5"),
        "{resubmitted:?}"
    );

    // Once the node knows that the voters are unreachable, it reserves nothing more for the request.
    let is_known = async |c: Client| {
        let peers = c.node().await.ok()?.peers;
        let unheard: Vec<_> = peers.iter().filter(|p| !p.reachable).map(|p| p.node.as_str()).collect();
        (unheard == ["node-4", "node-5"]).then_some(())
    };
    poll_request(&cluster, NODE_1, "it must know who is away", is_known).await;
    let (reason, facts) = error_details(cluster.at(NODE_1).sign(&first).await);
    assert_eq!((reason, unreachable(&facts).as_str()), (Reason::Voters, "node-4,node-5"), "{facts:?}");
    assert_eq!((facts["needed"].as_str(), facts["available"].as_str()), ("4", "3"));

    WITNESSES.iter().for_each(|witness| cluster.set_paused(*witness, false));
    client.sign(&first).await.unwrap();

    // If one witness hangs, the other is enough, whichever node leads.
    cluster.set_paused(WITNESSES[0], true);
    sign(&cluster.at(NODE_2), message_params("one hangs")).await.unwrap();
    sign(&cluster.at(NODE_3), message_params("and again")).await.unwrap();
    assert_limit_exceeded(sign(&cluster.at(NODE_1), message_params("one too many")).await, "fast-hour", HOUR_S);
    cluster.set_paused(WITNESSES[0], false);
}

/// Signs a request while one voter crashes at its vote.
async fn sign_while_voter_crashes(cluster: &mut Cluster, client: &Client, place: &str, id: RequestId) {
    cluster.kill(WITNESSES[0]);
    cluster.launch(WITNESSES[0], &[("TALLY_FAILPOINT", place)]);
    cluster.wait_serving(WITNESSES[0]).await;

    let intent = client.sign_intent(message_params(place).request_id(id)).unwrap();
    cluster.at(NODE_1).sign(&intent).await.unwrap();
    cluster.wait_for_crash(WITNESSES[0]).await;

    cluster.launch(WITNESSES[0], &[]);
    cluster.wait_serving(WITNESSES[0]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_3_3_voter_killed_while_voting_retains_exactly_its_committed_writes() {
    let mut cluster = Cluster::start_with_limits(LIMITS).await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;

    sign_while_voter_crashes(&mut cluster, &client, "concur.before", RequestId([1; 16])).await;
    sign_while_voter_crashes(&mut cluster, &client, "concur.after", RequestId([2; 16])).await;

    // Node 1 led both requests and started in its own part of the limit bucket: it reserved the first unit, then
    // another.
    let requester = VoteRequester::new(&cluster, NODE_1, WITNESSES[0]).await;
    let rival = |id| requester.intent(&client, id);
    let first_unit = requester.request_unit(&rival(40), FIRST_UNIT).await.unwrap();
    assert!(first_unit.vote.is_some(), "what was not written is not remembered");

    let mut taken = 0;
    for (intent, unit) in [(rival(41), SECOND_UNIT), (rival(42), THIRD_UNIT)] {
        let response = requester.request_unit(&intent, unit).await.unwrap();
        taken += usize::from(response.vote.is_none() && !response.in_the_way.is_empty());
    }
    assert_eq!(taken, 1, "what was written is in the way of others");
}
