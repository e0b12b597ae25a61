//! Requests that wait for approval for several days, and can still be signed for only one.

use super::*;
use tally_signer::approval::{check_after_restore, deadline, new_approvals_batch};

const DAY: u64 = 24 * HOUR;
const WEEK_RULE: &str = r#"@approvals("2 of treasury") @approval_window("7d")"#;

fn lasting(w: &World, ms: u64) -> Intent {
    Intent { not_before: NOW, expires_at: NOW.plus(ms), ..large(w) }
}

fn until(w: &World, intent: &Intent, approver: &str, ms: u64) -> Envelope {
    Approval { expires_at: NOW.plus(ms), ..approval_of(w, intent, approver) }.sign(&approver_key(approver))
}

fn rows(w: &World, envelopes: &[&Envelope]) -> Vec<ApprovalRow> {
    envelopes.iter().map(|envelope| row(&Approval::read_unverified(envelope).unwrap(), envelope, w)).collect()
}

#[test]
fn intent_must_fit_the_window_of_the_rule_whose_approvals_it_gets() {
    let quick = r#"@id("quick") @approvals("1 of risk")
        permit (principal, action == Action::"sign", resource == Key::"treasury");"#;
    let w = World::of_edition_three(&WEEK_RULE.replace("7d", "3d"), quick);
    let refusal = |intent: &Intent, verdicts: &[Envelope]| admit(&w, intent, verdicts, NOW).unwrap_err();
    let too_long = refusal(&lasting(&w, 3 * DAY + 1), &[]);
    assert_eq!((too_long.reason, &*too_long.metadata["rule"]), (Reason::ValidityTooLong, "payouts-large"));
    assert!(too_long.metadata["condition"].contains("at most 3d"));
    assert_eq!(refusal(&Intent { expires_at: NOW.plus(2 * DAY), ..w.payout() }, &[]).reason, Reason::ValidityTooLong);

    // Dora's rule allows only a day. She cannot approve a longer request, but she can reject it.
    let day = lasting(&w, DAY);
    let days = lasting(&w, 3 * DAY);
    assert!(admit(&w, &day, &[until(&w, &day, "dora", HOUR)], NOW).is_ok());
    assert_eq!(refusal(&days, &[until(&w, &days, "dora", HOUR)]).reason, Reason::ApprovalsRequired);
    let no = Approval { verdict: Verdict::Reject, ..approval_of(&w, &days, "dora") }.sign(&approver_key("dora"));
    assert!(with_query(&w, &days, |q| q.check(&w.bundle, &no, &[], NOW)).is_ok());
}

#[test]
fn request_is_permitted_only_in_the_last_day_of_an_eligible_approvers_final_approval() {
    let w = World::of_edition_three(WEEK_RULE, "");
    let intent = lasting(&w, 7 * DAY);
    let by = |approver, ms| until(&w, &intent, approver, ms);
    let at = |verdicts: &[Envelope], ms| admit(&w, &intent, verdicts, NOW.plus(ms)).err().map(|r| r.reason);
    let approved = [by("alice", 7 * DAY), by("bob", 4 * DAY)];
    assert_eq!([3 * DAY, 4 * DAY - 1].map(|ms| at(&approved, ms)), [None; 2]);
    assert_eq!([3 * DAY - MINUTE, 4 * DAY].map(|ms| at(&approved, ms)), [Some(Reason::ApprovalExpired); 2]);
    let none_final = [by("alice", 7 * DAY), by("bob", 7 * DAY)];
    assert_eq!([0, 7 * DAY - HOUR].map(|ms| at(&none_final, ms)), [Some(Reason::ApprovalsRequired); 2]);
    let outsider = [by("alice", 7 * DAY), by("bob", 7 * DAY), by("dora", DAY)];
    assert_eq!(at(&outsider, 0), Some(Reason::ApprovalsRequired));
}

#[test]
fn no_later_approval_moves_the_deadline() {
    let w = World::of_edition_three(WEEK_RULE, "");
    let intent = lasting(&w, 7 * DAY);
    let by = |approver, ms| until(&w, &intent, approver, ms);
    // Bob's final approval is of a text that a new bundle has since changed.
    let void =
        Approval { summary_digest: Digest([9; 32]), expires_at: NOW.plus(DAY), ..approval_of(&w, &intent, "bob") };
    let stored = rows(&w, &[&by("alice", 7 * DAY), &void.sign(&approver_key("bob"))]);
    assert_eq!(deadline(&intent, &stored), NOW.plus(DAY));
    let check = |envelope: &Envelope, ms| {
        with_query(&w, &intent, |q| q.check(&w.bundle, envelope, &stored, NOW.plus(ms)).err().map(|r| r.reason))
    };
    let later = by("bob", DAY + HOUR);
    assert_eq!(check(&by("bob", DAY), HOUR), None);
    assert_eq!(check(&later, HOUR), Some(Reason::AlreadyApproved));
    assert_eq!(check(&by("alice", 2 * DAY), DAY), Some(Reason::Expired));
    let from_leader =
        |ms| new_approvals_batch(&intent, std::slice::from_ref(&later), &stored, &w.boots[0], NOW.plus(ms));
    let batch = from_leader(HOUR).unwrap();
    assert_eq!((batch.writes.len(), batch.log_entries.len()), (0, 1));
    assert_eq!(from_leader(DAY).unwrap_err().reason, Reason::Expired);
}

#[test]
fn after_simultaneous_approvals_one_approver_is_asked_for_a_final_one() {
    let w = World::of_edition_three(WEEK_RULE, "");
    let intent = lasting(&w, 7 * DAY);
    let [alice, bob] = ["alice", "bob"].map(|approver| signed_approval(&w, &intent, approver));
    let both = rows(&w, &[&alice, &bob]);
    let name = ApproverName::parse("bob").unwrap();
    with_query(&w, &intent, |q| {
        assert_eq!(q.final_expiry(&w.bundle, &name, &[], NOW), None);
        assert_eq!(q.valid_approvals(&w.bundle, &both, NOW), std::slice::from_ref(&alice));
        assert!(matches!(q.approval_state(&w.bundle, &both, NOW), ApprovalState::Pending(_)));
        let again = until(&w, &intent, "bob", q.final_expiry(&w.bundle, &name, &both, NOW).unwrap().0 - NOW.0);
        q.check(&w.bundle, &again, &both, NOW).unwrap();
        assert_eq!(q.approval_state(&w.bundle, &rows(&w, &[&alice, &again]), NOW), ApprovalState::Approved);
    });
}

#[test]
fn restored_node_refuses_only_long_requests_from_before_the_restore() {
    let w = World::new();
    let refuses = |ms, restored_at| check_after_restore(&lasting(&w, ms), restored_at).is_err();
    assert!(refuses(DAY + 1, Some(NOW.plus(HOUR))));
    assert!(!refuses(DAY, Some(NOW.plus(HOUR))) && !refuses(7 * DAY, Some(NOW.minus(HOUR))) && !refuses(7 * DAY, None));
}
