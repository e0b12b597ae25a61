//! Simulate, explain and replay show what a bundle would decide, did decide, and would have decided. These queries
//! consume nothing.

use crate::harness::admins::{self, *};
use crate::harness::approvers::*;
use crate::harness::cards::*;
use crate::harness::requests::*;
use tally_domain::approval::Verdict;
use tally_domain::{Reason, UnixMillis};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evaluating_a_draft_policy_has_no_side_effects() {
    let (cluster, first) = admins::start().await;
    let client = cluster.at(0);
    let reader = cluster.client_at("reader", 0);
    create_hot(&client).await;
    let entries = client.node().await.unwrap().log_size;
    // The draft is neither signed nor proposed.
    let draft = first.next(2, PERMISSIVE, &[]).bytes();
    for (whole, now, then) in [(900, "permit", "permit"), (2_000, "deny", "permit"), (6_000, "deny", "deny")] {
        let intent = client.sign_intent(pay(1, whole)).unwrap();
        let active = client.simulate(&intent, None).await.unwrap();
        assert_eq!((active.verdict.as_str(), active.bundle.digest), (now, first.digest()), "{whole}");
        let drafted = client.simulate(&intent, Some(draft.clone())).await.unwrap();
        assert_eq!((drafted.verdict.as_str(), drafted.bundle.version), (then, 2), "{whole}");
        assert!(active.facts.contains(&format!("{whole}")), "{}", active.facts);
        if now == "deny" {
            assert_eq!(active.reason.as_deref(), Some("POLICY_DENIED"));
            assert_eq!(active.near_misses[0].0, "payouts-small");
            assert!(active.near_misses[0].1.contains("amount"), "{:?}", active.near_misses);
        } else {
            assert_eq!(active.rules, ["payouts-small"]);
        }
    }
    // A client that is not an auditor sees only error codes, and can simulate only its own requests.
    let own = reader.seal(pay(2, 900)).unwrap();
    let seen = reader.simulate(&own, None).await.unwrap();
    assert_eq!((seen.verdict.as_str(), seen.reason.as_deref()), ("deny", Some("POLICY_DENIED")));
    assert!(seen.rules.is_empty() && seen.near_misses.is_empty() && seen.charges.is_empty(), "{seen:?}");
    let others = client.sign_intent(pay(3, 900)).unwrap();
    assert_eq!(reason(reader.simulate(&others, None).await), Reason::Acl);
    assert_eq!(reason(client.simulate(&own, Some(b"draft".to_vec())).await), Reason::BundleInvalid);
    // Nothing was written, and the same intents can still be signed.
    assert_eq!(client.node().await.unwrap().log_size, entries);
    client.sign(&others).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn past_decision_is_explained_under_the_bundle_active_at_the_time() {
    let (cluster, first) = admins::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    let text = "x".repeat(100);
    let permitted = client.sign_intent(message_params(&text)).unwrap();
    cluster.at(0).sign(&permitted).await.unwrap();
    let restrictive = first.next(2, RESTRICTIVE, &[ALICE, BOB]);
    admins::propose(&cluster.at(0), &restrictive).await.unwrap();
    let denied = client.sign_intent(message_params(&text)).unwrap();
    assert_eq!(reason(cluster.at(0).sign(&denied).await), Reason::PolicyDenied);

    let reported = cluster.at(0).explain(permitted.request_id()).await.unwrap();
    let outcome = reported.outcome.unwrap();
    let then = reported.decisions;
    assert_eq!((outcome.state.as_str(), outcome.reason), ("completed", None));
    assert_eq!((then.len(), then[0].verdict.as_str(), then[0].rule.as_deref()), (1, "permit", Some("messages")));
    assert_eq!((then[0].bundle, then[0].from.as_str()), (first.digest(), "client payouts-1"));
    let again = then[0].again.as_ref().unwrap();
    assert_eq!((again.bundle.digest, again.verdict.as_str()), (first.digest(), "permit"));
    let reported = cluster.at(0).explain(denied.request_id()).await.unwrap();
    let outcome = reported.outcome.unwrap();
    let now = reported.decisions;
    assert_eq!((outcome.state.as_str(), outcome.reason.as_deref()), ("refused", Some("POLICY_DENIED")));
    assert_eq!((now[0].verdict.as_str(), now[0].reason.as_deref()), ("deny", Some("POLICY_DENIED")));
    assert_eq!(now[0].again.as_ref().unwrap().rules, ["no-large"]);

    let reader = cluster.client_at("reader", 0);
    let codes = reader.explain(denied.request_id()).await.unwrap().decisions;
    assert_eq!((codes[0].reason.as_deref(), codes[0].rule.as_deref()), (Some("POLICY_DENIED"), None));
    assert!(codes[0].condition.is_none() && codes[0].again.is_none());
    let unknown = tally_domain::RequestId([9; 16]);
    assert_eq!(reason(client.explain(unknown).await), Reason::RequestNotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn past_requests_are_replayed_against_a_draft_policy() {
    let (cluster, first) = admins::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    create_hot(&client).await;
    let node = cluster.at(0);
    let long = client.sign_intent(message_params(&"x".repeat(100))).unwrap();
    node.sign(&long).await.unwrap();
    sign(&node, message_params("short")).await.unwrap();
    let large = client.sign_intent(pay(1, 2_000)).unwrap();
    assert_eq!(reason(node.sign(&large).await), Reason::PolicyDenied);
    let none = UnixMillis(0);
    let nothing = first.next(2, NO_CHANGE, &[]).bytes();

    let both = first.next(2, PERMISSIVE, &[]);
    let mut files = both.files.clone();
    let tight = String::from_utf8(files["policy.cedar"].clone()).unwrap().replace(RESTRICTIVE.1, RESTRICTIVE.2);
    files.insert("policy.cedar".into(), tight.into_bytes());
    let draft = tally_policy::SignedBundle::pack(&files, Some(&first.bundle), validity(60_000)).unwrap().to_bytes();
    let mut changes = Vec::new();
    let counts = node.replay(draft.clone(), none, |change| changes.push(change)).await.unwrap();
    assert_eq!((counts.requests, counts.unchanged, counts.tightened, counts.loosened), (5, 3, 1, 1), "{counts:?}");
    let seen: Vec<_> =
        changes.iter().map(|c| (c.request, c.was.as_str(), c.now.as_str(), c.now_rule.as_str())).collect();
    let expected = [
        (long.request_id(), "permit", "deny POLICY_DENIED", "no-large"),
        (large.request_id(), "deny POLICY_DENIED", "permit", "payouts-small"),
    ];
    assert_eq!(seen, expected);
    let counts = node.replay(nothing, none, |_| panic!("nothing changes")).await.unwrap();
    assert_eq!((counts.requests, counts.unchanged), (5, 5));
    let counts = node.replay(draft.clone(), now(), |_| ()).await.unwrap();
    assert_eq!(counts.requests, 0, "none is that new");
    let reader = cluster.client_at("reader", 0);
    assert_eq!(reason(reader.replay(draft, none, |_| ()).await), Reason::Acl);
}

const LIMIT: &[u8] = b"[[limit]]\nid = \"fast-hour\"\nkey = \"fast\"\ncount = 1\nper = \"1h\"\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_charges_draft_limits_and_uses_recorded_approvals() {
    let (cluster, first) = admins::start().await;
    let client = cluster.client("payouts-1");
    let node = cluster.at(0);
    create_fast(&client).await;
    create_board(&client).await;
    let one = client.sign_intent(message_params("one")).unwrap();
    let two = client.sign_intent(message_params("two")).unwrap();
    node.sign(&one).await.unwrap();
    node.sign(&two).await.unwrap();
    let signed = submit_pending(&node, board_message("signed")).await.request_id();
    submit_approval(&node, signed, "alice").await.unwrap();
    submit_approval(&node, signed, "bob").await.unwrap();
    wait_for_signature(&cluster, 0, signed).await;
    let waits = submit_pending(&node, board_message("waits")).await.request_id();
    submit_approval(&node, waits, "alice").await.unwrap();
    let rejected = submit_pending(&node, board_message("rejected")).await.request_id();
    submit_verdict(&node, rejected, "bob", Verdict::Reject).await.unwrap();

    let reported = node.explain(signed).await.unwrap();
    let said: Vec<_> =
        reported.said.iter().map(|s| (s.person.as_str(), s.verdict.as_str(), s.void.as_deref())).collect();
    assert_eq!(said, [("alice", "approved", None), ("bob", "approved", None)]);
    let verdicts: Vec<_> = reported.decisions.iter().map(|d| (d.verdict.as_str(), d.reason.as_deref())).collect();
    assert_eq!(verdicts, [("deny", Some("APPROVALS_REQUIRED")), ("permit", None)]);
    assert_eq!(reported.decisions[1].again.as_ref().unwrap().verdict, "permit", "by what they had said by then");
    assert_eq!(reported.outcome.unwrap().state, "completed");
    let reported = node.explain(waits).await.unwrap().outcome.unwrap();
    assert_eq!(
        (reported.state.as_str(), reported.missing),
        ("awaiting-approval", vec!["minutes: 1 of treasury".to_owned()])
    );
    assert_eq!(node.explain(rejected).await.unwrap().outcome.unwrap().state, "rejected");
    let requests = node.simulate(&client.sign_intent(board_message("another")).unwrap(), None).await.unwrap();
    let approvers: Vec<_> = requests.approvers.iter().map(|approver| approver.as_str()).collect();
    assert_eq!((requests.verdict.as_str(), approvers), ("needs-approval", vec!["alice", "bob"]));

    // With the same rules nothing changes, although the approvals were given under another bundle.
    let same = first.next(2, NO_CHANGE, &[]);
    let counts = node.replay(same.bytes(), UnixMillis(0), |change| panic!("{change:?}")).await.unwrap();
    assert_eq!((counts.requests, counts.unchanged), (7, 7));
    assert!(!counts.assumes.is_empty());
    // The draft has a limit of one per hour, and requires only one approver.
    let mut files = same.files.clone();
    files.insert("limits.toml".into(), LIMIT.to_vec());
    let rules =
        String::from_utf8(files["policy.cedar"].clone()).unwrap().replace("2 of treasury\")", "1 of treasury\")");
    files.insert("policy.cedar".into(), rules.into_bytes());
    let draft = tally_policy::SignedBundle::pack(&files, Some(&first.bundle), validity(60_000)).unwrap().to_bytes();
    let mut changes = Vec::new();
    node.replay(draft, UnixMillis(0), |change| changes.push(change)).await.unwrap();
    let seen: Vec<_> = changes.iter().map(|c| (c.request, c.was.as_str(), c.now.as_str())).collect();
    let expected =
        [(two.request_id(), "permit", "deny VELOCITY_LIMIT"), (waits, "needs-approval APPROVALS_REQUIRED", "permit")];
    assert_eq!(seen, expected);
    assert_eq!(changes[0].limits[0].stands.map(|s| (s.taken, s.left)), Some((1, 0)));
    // With three approvers required, the request that two approved would still be pending.
    let stricter = first.next(2, ("policy.cedar", "2 of treasury\")", "2 of treasury, 1 of risk\")"), &[]).bytes();
    let mut changes = Vec::new();
    node.replay(stricter, UnixMillis(0), |change| changes.push(change)).await.unwrap();
    let seen: Vec<_> = changes.iter().map(|c| (c.request, c.now.as_str(), c.missing.as_slice())).collect();
    assert_eq!(seen, [(signed, "needs-approval APPROVALS_REQUIRED", &["minutes: 1 of risk".to_owned()][..])]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_charges_card_reveals_to_draft_limits() {
    let (cluster, first) = admins::start().await;
    let client = cluster.client("payouts-1");
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let token = tokenize(&client, "cards", CANARY).await.unwrap().token;
    for _ in 0..2 {
        reveal(&client, "cards", &token).await.unwrap();
    }
    let limit = "[[limit]]\nid = \"shown\"\ndomain = \"cards\"\naction = \"reveal\"\ncount = 1\nper = \"24h\"\nby = [\"client\"]\n";
    let mut files = first.next(2, NO_CHANGE, &[]).files.clone();
    files.insert("limits.toml".into(), limit.as_bytes().to_vec());
    let draft = tally_policy::SignedBundle::pack(&files, Some(&first.bundle), validity(60_000)).unwrap().to_bytes();
    let mut changes = Vec::new();
    cluster.at(0).replay(draft, UnixMillis(0), |change| changes.push(change)).await.unwrap();
    let seen: Vec<_> = changes.iter().map(|c| (c.was.as_str(), c.now.as_str())).collect();
    assert_eq!(seen, [("permit", "deny VELOCITY_LIMIT")]);
}
