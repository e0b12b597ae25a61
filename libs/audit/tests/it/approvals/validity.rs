//! Approvals that have expired, that were given under another bundle, or that a card reveal needs.

use super::*;
use tally_domain::dsse::{Envelope, content_digest};

/// Verifies a log under edition 3. Its last entry is written `delay_ms` after the others.
fn check_late(w: &World, log: Vec<EventBody>, delay_ms: u64) -> Vec<Finding> {
    let mut events = w.events(0, log);
    events.last_mut().unwrap().time.0 += delay_ms;
    let export = w.sign_log(0, events.iter().map(event::Event::to_entry).collect());
    let basis = TrustedInputs::from(&w.roster).with_rules(&[&StubRules(Edition::Three)]);
    verify_log(basis, &export.node, &export.entries, &export.checkpoint).err().unwrap_or_default()
}

fn logged(approvals: &[Envelope]) -> Vec<EventBody> {
    approvals.iter().map(|approval| EventBody::ApproverDecided { approval: approval.clone() }).collect()
}

fn hsm_log(w: &World, intent: &Intent, decisions: Vec<EventBody>) -> Vec<EventBody> {
    let key = w.hsm_active(&w.hsm_record("jwt", 0, 7), &[0, 1]);
    let start = vec![w.boot(0), key, w.received(intent), approval_pending(intent)];
    [start, decisions, vec![permitted(intent), w.hsm_completed(intent, 7)]].concat()
}

#[test]
fn expired_approvals_do_not_count_for_an_hsm_signature() {
    let w = World::new();
    let intent = w.intent(6, "jwt");
    let log = hsm_log(&w, &intent, approve(&w, &intent, &["alice", "bob"]));
    assert_eq!(check_late(&w, log.clone(), 0), []);
    assert!(matches!(only(check_late(&w, log, DAY)), ApprovalProblem::NotEnough { .. }));
}

#[test]
fn card_reveal_needs_its_approvals_but_an_open_stream_may_outlast_them() {
    let w = World::new();
    for action in [Action::Reveal, Action::RevealMany] {
        let intent = Intent { action, ..w.intent(1, "cards") };
        let reveal = EventBody::TokensUsed(event::TokensUsed {
            cause: event::CausingRequest {
                tenant: tenant(),
                request_id: intent.request_id,
                intent_digest: intent.digest(),
            },
            action,
            domain: intent.key.clone(),
            purpose: "audit".into(),
            form: "full".into(),
            tokens: Vec::new(),
            rows: 1,
            refused_rows: 0,
            created_digest: None,
        });
        let found = |decisions: &[EventBody], delay_ms| {
            let log =
                [&[w.boot(0), w.received(&intent)][..], decisions, &[permitted(&intent), reveal.clone()]].concat();
            check_late(&w, log, delay_ms)
        };
        let mut decisions = approve(&w, &intent, &["alice", "bob"]);
        assert_eq!(found(&decisions, 0), []);
        assert_eq!(found(&decisions, DAY).is_empty(), action == Action::RevealMany);
        assert!(matches!(only(found(&decisions[..1], 0)), ApprovalProblem::NotEnough { .. }));
        decisions.push(w.approver_decided(&intent, "bob", Verdict::Reject));
        assert!(matches!(only(found(&decisions, 0)), ApprovalProblem::AfterRejection { .. }));
    }
}

#[test]
fn forward_needs_its_approvals_and_its_own_intent_and_is_sent_once() {
    use tally_audit_verify::verify::{Problem, TokenProblem};
    use tally_domain::{ExactAction, Scope};
    let w = World::new();
    let reveal = Intent { action: Action::Reveal, ..w.intent(1, "cards") };
    let content = ExactAction::new("forward", Action::Reveal).encode(vec![1]);
    let intent = Intent { kind: ExactAction::KIND, content, ..reveal.clone() };
    let step = |intent: &Intent, step| {
        let cause = crate::support::keks::causing_request(intent);
        EventBody::CardAction(event::CardActionTaken { cause, domain: intent.key.clone(), step })
    };
    let sent = |intent| step(intent, event::CardStep::ForwardSent("adyen".parse().unwrap()));
    let answered = step(&intent, event::CardStep::ForwardAnswered { status: 200 });
    let found = |intent: &Intent, approvers: &[&str], steps: &[EventBody]| {
        let start = [w.boot(0), w.received(intent)];
        check_late(&w, [&start[..], &approve(&w, intent, approvers), &[permitted(intent)], steps].concat(), 0)
    };
    let problem = |intent, steps: &[EventBody]| found(intent, &["alice", "bob"], steps).pop().map(|one| one.problem);

    let frozen = w.frozen(1, 7, &Scope::All);
    assert_eq!(problem(&intent, &[sent(&intent), frozen.clone(), answered.clone()]), None);
    assert!(matches!(problem(&intent, &[frozen, sent(&intent)]), Some(Problem::Freeze(_))));
    assert!(matches!(only(found(&intent, &["alice"], &[sent(&intent)])), ApprovalProblem::NotEnough { .. }));
    let twice = problem(&intent, &[sent(&intent), answered.clone(), sent(&intent)]);
    assert!(matches!(twice, Some(Problem::Token(TokenProblem::Repeated { .. }))));
    assert!(matches!(problem(&intent, &[answered]), Some(Problem::Token(TokenProblem::NotPermitted { .. }))));
    assert!(matches!(problem(&reveal, &[sent(&reveal)]), Some(Problem::Token(TokenProblem::IntentMismatch { .. }))));
}

#[test]
fn approvals_from_another_bundle_need_the_same_text_and_a_current_key() {
    let w = World::new();
    for intent in [w.intent(1, NOTES), w.intent(6, "jwt")] {
        let build = |text: u8, bobs_key: &str| {
            let approvals = [("alice", "alice"), ("bob", bobs_key)].map(|(name, key)| {
                let approval = approval_of(&intent, name, Verdict::Approve);
                Approval { bundle: Digest([1; 32]), summary_digest: Digest([text; 32]), ..approval }.sign(&key_of(key))
            });
            if intent.key.as_str() != NOTES {
                return hsm_log(&w, &intent, logged(&approvals));
            }
            let vote = VoteBody { approvals: approvals.iter().map(content_digest).collect(), ..body(&w, &intent, &[]) };
            log(&w, &intent, logged(&approvals), &vote)
        };
        assert_eq!(check_late(&w, build(8, "bob"), 0), []);
        assert!(matches!(only(check_late(&w, build(9, "bob"), 0)), ApprovalProblem::TextChanged { .. }));
        for found in [check_late(&w, build(8, "stranger"), 0), check(&w, build(8, "bob"))] {
            assert!(matches!(only(found), ApprovalProblem::Mismatch { .. } | ApprovalProblem::NotEnough { .. }));
        }
    }
}

#[test]
fn request_valid_for_days_needs_a_window_and_a_current_final_approval() {
    let w = World::new();
    // Each case has the intent's expiry and those of Bob's approvals, in days. The HSM signs after two days.
    for (days, bobs, expected) in [
        (5, &[3][..], None),
        (6, &[3], Some("no such approval window")),
        (5, &[5], Some("no final approval")),
        (5, &[4], Some("no final approval")),
        (5, &[1, 3], Some("had expired")),
    ] {
        let intent = Intent { expires_at: UnixMillis(days * DAY), ..w.intent(6, "jwt") };
        let until = |name, day: u64| {
            signed(&Approval { expires_at: UnixMillis(day * DAY), ..approval_of(&intent, name, Verdict::Approve) })
        };
        let approvals: Vec<_> = bobs.iter().map(|day| until("bob", *day)).chain([until("alice", days)]).collect();
        let found = check_late(&w, hsm_log(&w, &intent, logged(&approvals)), 2 * DAY);
        match expected {
            None => assert_eq!(found, []),
            Some(part) => assert!(only(found).to_string().contains(part), "{days} {bobs:?}"),
        }
    }
}
