//! Requests that are pending approval: their stored state, and that a rejection is final once it is written.

use super::engines;
use crate::helpers::*;
use tally_domain::approval::Verdict;
use tally_domain::*;
use tally_ports::store::*;

fn waiting(n: u64, bundle: u8) -> PendingApprovalRow {
    PendingApprovalRow {
        tenant: tenant(),
        request: request(n),
        intent: b"envelope".to_vec(),
        leader: node("node-2"),
        bundle: Digest([bundle; 32]),
        summary_digest: Digest([7; 32]),
        expires_at: UnixMillis(1_000 - n),
        at: UnixMillis(5),
    }
}

pub fn wait_for(n: u64, bundle: u8) -> Write {
    Write::Approval(ApprovalWrite::MarkPending(waiting(n, bundle)))
}

fn verdict_row(n: u64, approver: &str, verdict: Verdict, envelope: &[u8]) -> ApprovalRow {
    let approver = ApproverName::parse(approver).unwrap();
    ApprovalRow {
        tenant: tenant(),
        request: request(n),
        approver,
        verdict,
        envelope: envelope.to_vec(),
        at: UnixMillis(6),
    }
}

pub fn put_verdict(n: u64, approver: &str, verdict: Verdict, envelope: &[u8]) -> Write {
    Write::Approval(ApprovalWrite::Put(verdict_row(n, approver, verdict, envelope)))
}

fn rejected(approver: &str) -> Conflict {
    Conflict::Rejected(ApproverName::parse(approver).unwrap())
}

pub fn not_rejected(n: u64) -> Write {
    Write::Approval(ApprovalWrite::NotRejected { tenant: tenant(), request: request(n) })
}

fn state(s: &dyn Store, n: u64) -> RequestState {
    s.request(&tenant(), &request(n)).unwrap().unwrap().state
}

#[test]
fn pending_request_keeps_its_latest_approval_text_until_it_completes_or_ends() {
    for mut engine in engines() {
        let s = engine.store();
        assert_conflicts(s, wait_for(1, 1), Conflict::NoRequest);
        for n in [1, 2, 3] {
            assert_commits(s, reserve_id(n));
            assert_commits(s, wait_for(n, 1));
        }
        assert_commits(s, refuse(1, "POLICY_DENIED"));
        assert_commits(s, wait_for(1, 2));
        assert_eq!(state(s, 1), RequestState::Received, "a pending request loses its earlier denial");
        let s = engine.restart();
        assert_eq!(s.pending_approval(&tenant(), &request(1)).unwrap(), Some(waiting(1, 2)));
        assert_eq!(
            s.pending_approvals().unwrap(),
            [waiting(3, 1), waiting(2, 1), waiting(1, 2)],
            "the first to expire first"
        );
        assert_commits(s, complete(1, b"result"));
        assert_commits(s, wait_for(1, 3));
        assert_commits(s, end(2, 2_001));
        assert_eq!(s.pending_approvals().unwrap(), [waiting(3, 1)]);
        assert_eq!(s.pending_approval(&tenant(), &request(2)).unwrap(), None);
        let ended = PendingApprovalRow { at: UnixMillis(2_001), ..waiting(2, 1) };
        assert_eq!(s.expired_approvals(&tenant()).unwrap(), [ended]);
        assert_eq!(s.expired_approvals(&Tenant::parse("globex").unwrap()).unwrap(), []);
    }
}

/// Ends a pending request that has expired before `at`.
fn end(n: u64, at: u64) -> Write {
    Write::Approval(ApprovalWrite::End { tenant: tenant(), request: request(n), at: UnixMillis(at) })
}

#[test]
fn last_thousand_expired_requests_are_retained() {
    for engine in engines() {
        let s = engine.store();
        let last = u64::from(EXPIRED_RETAINED_MAX) + 1;
        let all = |write: fn(u64) -> Write| commit(s, (0..=last).map(write).collect()).unwrap();
        let waits = |n| {
            let row = PendingApprovalRow { expires_at: UnixMillis(n), ..waiting(1, 1) };
            Write::Approval(ApprovalWrite::MarkPending(PendingApprovalRow { request: request(n), ..row }))
        };
        all(reserve_id);
        all(waits);
        all(|n| end(n, n + 1_001));
        let ended: Vec<_> = s.expired_approvals(&tenant()).unwrap().into_iter().map(|row| row.request).collect();
        assert_eq!((ended.len(), ended.first(), ended.last()), (1_000, Some(&request(last)), Some(&request(2))));
        // A request that completes after all is no longer listed as expired.
        assert_commits(s, complete(last, b"result"));
        assert_eq!(s.expired_approvals(&tenant()).unwrap().first().map(|row| row.request), Some(request(last - 1)));
    }
}

#[test]
fn rejection_is_final_and_blocks_signing() {
    for engine in engines() {
        let s = engine.store();
        assert_conflicts(s, put_verdict(1, "alice", Verdict::Approve, b"a"), Conflict::NoRequest);
        for n in [1, 2] {
            assert_commits(s, reserve_id(n));
            assert_commits(s, wait_for(n, 1));
            assert_commits(s, put_verdict(n, "alice", Verdict::Approve, b"a"));
        }
        assert_commits(s, vote(1, b"voted"));
        assert_commits(s, put_verdict(1, "alice", Verdict::Approve, b"a again"));
        assert_commits(s, not_rejected(1));
        assert_commits(s, put_verdict(1, "bob", Verdict::Reject, b"b"));
        assert_commits(s, put_verdict(1, "bob", Verdict::Reject, b"another"));
        let expected =
            [verdict_row(1, "alice", Verdict::Approve, b"a again"), verdict_row(1, "bob", Verdict::Reject, b"b")];
        assert_eq!(s.approvals(&tenant(), &request(1)).unwrap(), expected);
        for write in [
            not_rejected(1),
            put_verdict(1, "carol", Verdict::Approve, b"c"),
            wait_for(1, 2),
            vote(1, b"voted"),
            release(1, b"partial"),
        ] {
            assert_conflicts(s, write, rejected("bob"));
        }
        assert_commits(s, refuse(1, "EXPIRED"));
        assert_commits(s, Write::FreeId { tenant: tenant(), request: request(1) });
        assert_eq!(state(s, 1), RequestState::Refused("REJECTED".into()));
        assert_commits(s, put_verdict(1, "alice", Verdict::Reject, b"she too"));
        // Another request is left alone, and a result that others have made is kept.
        assert_commits(s, not_rejected(2));
        assert_commits(s, vote(2, b"voted"));
        assert_commits(s, complete(1, b"result"));
        assert_eq!(state(s, 1), RequestState::Completed(b"result".to_vec()));
        assert_commits(s, put_verdict(1, "dora", Verdict::Reject, b"too late"));
        assert_eq!(state(s, 1), RequestState::Completed(b"result".to_vec()));
    }
}

#[test]
fn released_request_id_is_no_longer_pending_approval() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, reserve_id(1));
        assert_commits(s, wait_for(1, 1));
        assert_commits(s, Write::FreeId { tenant: tenant(), request: request(1) });
        assert_eq!((s.request(&tenant(), &request(1)).unwrap(), s.pending_approvals().unwrap()), (None, vec![]));
    }
}

fn cancel(n: u64, envelope: &[u8]) -> Write {
    let tenant = tenant();
    let request = request(n);
    let at = UnixMillis(7);
    Write::Approval(ApprovalWrite::Cancel(CancellationRow { tenant, request, envelope: envelope.to_vec(), at }))
}

#[test]
fn cancellation_is_final_and_blocks_signing() {
    for mut engine in engines() {
        let s = engine.store();
        assert_conflicts(s, cancel(1, b"c"), Conflict::NoRequest);
        for n in [1, 2, 3] {
            assert_commits(s, reserve_id(n));
            assert_commits(s, wait_for(n, 1));
        }
        assert_commits(s, vote(1, b"voted"));
        assert_commits(s, cancel(1, b"c"));
        assert_commits(s, cancel(1, b"another"));
        let s = engine.restart();
        assert_eq!(s.cancellation(&tenant(), &request(1)).unwrap().map(|row| row.envelope), Some(b"c".to_vec()));
        assert_eq!(s.cancellation(&tenant(), &request(2)).unwrap(), None);
        for write in [
            not_rejected(1),
            put_verdict(1, "carol", Verdict::Approve, b"c"),
            wait_for(1, 2),
            vote(1, b"voted"),
            release(1, b"partial"),
        ] {
            assert_conflicts(s, write, Conflict::Cancelled);
        }
        assert_commits(s, refuse(1, "EXPIRED"));
        assert_commits(s, Write::FreeId { tenant: tenant(), request: request(1) });
        assert_eq!(state(s, 1), RequestState::Refused("CANCELLED".into()));
        // Other requests are unaffected, a result from other nodes is stored, and a completed request cannot be
        // cancelled.
        assert_commits(s, not_rejected(2));
        assert_commits(s, complete(1, b"result"));
        assert_eq!(state(s, 1), RequestState::Completed(b"result".to_vec()));
        assert_commits(s, complete(2, b"result"));
        assert_conflicts(s, cancel(2, b"too late"), Conflict::Completed);
        assert_eq!(state(s, 2), RequestState::Completed(b"result".to_vec()));
        // A rejection takes precedence, because it is more informative.
        assert_commits(s, put_verdict(3, "bob", Verdict::Reject, b"b"));
        assert_commits(s, cancel(3, b"c"));
        assert_eq!(state(s, 3), RequestState::Refused("REJECTED".into()));
    }
}
