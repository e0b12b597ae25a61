//! Snapshots of policy bundles, decisions, approvals, limits and reports.

use super::{assert_json, name};
use crate::*;
use serde_json::json;
use tally_domain::activation::BundleName;
use tally_domain::{BucketId, Digest, Interval, RequestId, UnixMillis};
use tally_proto::v1;

const BUNDLE: BundleName = BundleName { version: 3, digest: Digest([3; 32]) };

#[test]
fn bundles() {
    let rules = vec![ActiveRule { id: "pay".into(), effect: "permit".into() }];
    let expected = json!({
        "digest": "03".repeat(32), "version": 3, "not_after_ms": 4, "rules": [{ "id": "pay", "effect": "permit" }],
    });
    assert_json(PolicyInfo { digest: BUNDLE.digest, version: 3, rules, not_after: Some(UnixMillis(4)) }, expected);
    let change = ChangeInfo { direction: "loosens".into(), file: "a".into(), item: "pay".into(), words: "new".into() };
    let proposal = ProposalInfo {
        name: BUNDLE,
        previous: Some(Digest([2; 32])),
        state: "waiting".into(),
        first_seen: UnixMillis(1),
        due: Some(UnixMillis(2)),
        activated: None,
        tightens: false,
        vetoed_by: vec![],
        voted_by: vec![name("node-1")],
        changes: vec![change],
    };
    let expected = json!({
        "version": 3, "digest": "03".repeat(32), "previous": "02".repeat(32), "state": "waiting", "tightens": false,
        "first_seen_ms": 1, "due_ms": 2, "activated_ms": null, "vetoed_by": [], "voted_by": ["node-1"],
        "changes": [{ "direction": "loosens", "file": "a", "item": "pay", "words": "new" }],
    });
    assert_json(proposal, expected);
    assert_json(
        NotActive { reason: "PARTICIPANTS".into(), votes_needed: 3, votes: 2, waits_for: vec!["node-3".into()] },
        json!({ "reason": "PARTICIPANTS", "votes_needed": 3, "votes": 2, "waits_for": ["node-3"] }),
    );
}

fn charge() -> LimitChargeInfo {
    let by = vec![("key".into(), "hot".into())];
    LimitChargeInfo { limit: "day".into(), by, decimals: None, amount: 150, max: 1_000, window_ms: 60, stands: None }
}

#[test]
fn limit_amounts_are_decimal_strings() {
    let expected = json!({
        "limit": "day", "by": { "key": "hot" }, "takes": "150", "max": "1000", "window_ms": 60, "counts": true,
        "taken": null, "left": null, "full": null, "room_at_ms": null,
    });
    assert_json(charge(), expected);
    let usage = BucketUsage { taken: 999, left: 1, full: true, room_at: Some(UnixMillis(7)) };
    let expected = json!({
        "limit": "day", "by": { "key": "hot" }, "takes": "1.5", "max": "10", "window_ms": 60, "counts": false,
        "taken": "9.99", "left": "0.01", "full": true, "room_at_ms": 7,
    });
    assert_json(LimitChargeInfo { decimals: Some(2), stands: Some(usage), ..charge() }, expected);
    let taken = vec![(Interval::new(0, 250).unwrap(), UnixMillis(8))];
    let lines = vec![BucketInfo { line: BucketId(Digest([1; 32])), by: charge().by, taken, more: true }];
    let limit = LimitInfo { id: name("day"), max: 1_000, decimals: Some(2), window_ms: 60, scope: vec![], lines };
    let expected = json!({
        "id": "day", "max": "10", "counts": false, "window_ms": 60, "scope": {},
        "lines": [{
            "line": "01".repeat(32), "by": { "key": "hot" }, "used": "2.5", "headroom": "7.5", "is_lower_bound": true,
            "next_free_at_ms": 8,
        }],
    });
    assert_json(limit, expected);
}

#[test]
fn decisions() {
    let evaluation = EvaluationInfo {
        bundle: BUNDLE,
        verdict: "deny".into(),
        reason: None,
        facts: "transfer".into(),
        rules: vec!["stop".into()],
        near_misses: vec![("pay".into(), "small".into())],
        missing: vec![],
        approvers: vec![name("alice")],
        charges: vec![charge()],
        errors: vec![],
        uncounted: vec!["shared".into()],
    };
    let again = json!({
        "verdict": "deny", "reason": null, "version": 3, "digest": "03".repeat(32), "facts": "transfer",
        "rules": ["stop"], "near_misses": [{ "rule": "pay", "condition": "small" }], "missing": [],
        "approvers": ["alice"], "limits": [charge()], "errors": [], "uncounted": ["shared"],
    });
    let decision = DecisionInfo {
        leaf: 1,
        time: UnixMillis(2),
        from: "client".into(),
        bundle: BUNDLE.digest,
        verdict: "permit".into(),
        reason: None,
        summary: "pay bob".into(),
        rule: Some("pay".into()),
        condition: None,
        again: Some(evaluation),
        limits: vec![],
    };
    let expected = json!({
        "leaf": 1, "time_ms": 2, "from": "client", "bundle": "03".repeat(32), "verdict": "permit", "reason": null,
        "rule": "pay", "condition": null, "summary": "pay bob", "again": again, "limits": [],
    });
    assert_json(decision, expected);
    let room_at = Some(UnixMillis(4));
    assert_json(
        OutcomeInfo { state: "refused".into(), reason: None, limit: Some("day".into()), room_at, missing: vec![] },
        json!({ "state": "refused", "reason": null, "limit": "day", "room_at_ms": 4, "missing": [] }),
    );
    let change = ReplayedChange {
        time: UnixMillis(5),
        tenant: name("acme"),
        request: RequestId([1; 16]),
        summary: "pay bob".into(),
        was: "permit".into(),
        was_rule: "pay".into(),
        now: "deny".into(),
        now_rule: String::new(),
        limits: vec![],
        missing: vec![],
    };
    let expected = json!({
        "time_ms": 5, "tenant": "acme", "request_id": "01".repeat(16), "summary": "pay bob", "was": "permit",
        "was_rule": "pay", "now": "deny", "now_rule": "", "limits": [], "missing": [],
    });
    assert_json(change, expected);
}

#[test]
fn pending_requests_and_approvals() {
    let path = PathInfo { rule: "pay".into(), needed: vec![("treasury".into(), 2)], missing: vec![] };
    let pending = PendingInfo {
        node: name("node-1"),
        tenant: name("acme"),
        request_id: RequestId([1; 16]),
        client: name("payouts"),
        key: name("hot"),
        intent_digest: Digest([2; 32]),
        bundle: BUNDLE.digest,
        summary: "pay bob".into(),
        summary_digest: Digest([4; 32]),
        expires_at: UnixMillis(5),
        owner: name("node-2"),
        signers: 2,
        state: "waiting".into(),
        reason: None,
        limit: None,
        room_at: Some(UnixMillis(6)),
        needs: vec![vec![path]],
        said: vec![ApprovalInfo { person: name("alice"), verdict: "approve".into(), at: UnixMillis(7), key: None }],
        approvers: vec![(name("alice"), vec![])],
        initiators: vec![(name("carol"), vec![])],
    };
    let expected = json!({
        "request_id": "01".repeat(16), "tenant": "acme", "client": "payouts", "key": "hot", "state": "waiting",
        "reason": null, "limit": null, "room_at_ms": 6, "summary": "pay bob", "summary_digest": "04".repeat(32),
        "intent_digest": "02".repeat(32), "bundle": "03".repeat(32), "owner": "node-2",
        "expires_at": "1970-01-01T00:00:00.005Z", "expires_at_ms": 5,
        "needs": [[{ "rule": "pay", "needed": [{ "group": "treasury", "persons": 2 }], "missing": [] }]],
        "said": [{ "person": "alice", "verdict": "approve", "at": "1970-01-01T00:00:00.007Z" }], "approvers": ["alice"],
    });
    assert_json(pending, expected);
    let logged = LoggedApproval {
        person: name("alice"),
        verdict: "approve".into(),
        at: UnixMillis(7),
        leaf: 8,
        bundle: BUNDLE.digest,
        void: None,
    };
    let expected = json!({
        "person": "alice", "verdict": "approve", "at_ms": 7, "leaf": 8, "bundle": "03".repeat(32), "counts": true,
        "void": null,
    });
    assert_json(logged, expected);
}

#[test]
fn report_omits_its_html() {
    let table = ReportTable {
        id: "keys".into(),
        title: "Keys".into(),
        columns: vec!["name".into()],
        rows: vec![v1::ReportRow { cells: vec!["hot".into()] }],
        remark: String::new(),
    };
    let expected = json!({ "id": "keys", "title": "Keys", "columns": ["name"], "rows": [["hot"]], "remark": "" });
    let report = Report { title: "May".into(), tables: vec![table], html: "<p>".into() };
    assert_json(report, json!({ "title": "May", "tables": [expected] }));
}
