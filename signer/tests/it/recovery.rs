//! Tests recovery from the state that earlier signing attempts left behind (G3, G4).

use crate::world::*;
use tally_domain::boot::SignedMessage;
use tally_domain::vote::{Abandonment, VoteBody};
use tally_domain::*;
use tally_signer::recovery::{AttemptOutcome, AttemptReport, RecoveryAction, next_action, proves_abandoned};
use tally_signer::reservations::{SessionBinding, vote_body};

fn vote(w: &World, attempt: u32, signers: &[usize]) -> VoteBody {
    let permit = w.admit(&w.note()).unwrap();
    let binding = SessionBinding {
        attempt: Attempt(attempt),
        signers: signers.iter().map(|i| name(*i)).collect(),
        nonce_binding: Digest::of(&[u8::try_from(attempt).unwrap(), u8::try_from(signers[0]).unwrap()]),
        session: Digest([2; 32]),
    };
    vote_body(&unlimited(&permit), &binding)
}

fn abandonment(w: &World, index: usize, attempt: u32) -> SignedMessage {
    let vote = vote(w, attempt, &[0, 1]);
    Abandonment { tenant: vote.tenant, request_id: vote.request_id, attempt: Attempt(attempt) }
        .sign(w.boots[index].key(), w.boots[index].cert())
}

fn abandoned(w: &World, index: usize, attempt: u32, signers: &[usize]) -> AttemptReport {
    AttemptReport {
        node: name(index),
        vote: vote(w, attempt, signers),
        outcome: AttemptOutcome::Abandoned(abandonment(w, index, attempt)),
    }
}

fn released(w: &World, index: usize, attempt: u32, signers: &[usize]) -> AttemptReport {
    let vote = vote(w, attempt, signers);
    let certificate = w.certificate(&vote, signers);
    AttemptReport {
        node: name(index),
        vote,
        outcome: AttemptOutcome::Released { partial: vec![u8::try_from(index).unwrap()], certificate },
    }
}

fn start(attempt: u32, abandonments: Vec<SignedMessage>) -> RecoveryAction {
    RecoveryAction::Start { attempt: Attempt(attempt), abandonments }
}

fn in_doubt(attempt: u32, missing: &[usize]) -> RecoveryAction {
    RecoveryAction::InDoubt { attempt: Attempt(attempt), missing: missing.iter().map(|i| name(*i)).collect() }
}

fn combine(w: &World, attempt: u32, signers: &[usize]) -> RecoveryAction {
    let vote = vote(w, attempt, signers);
    RecoveryAction::Combine {
        certificate: w.certificate(&vote, signers),
        vote: Box::new(vote),
        partials: signers.iter().map(|i| (name(*i), vec![u8::try_from(*i).unwrap()])).collect(),
    }
}

#[test]
fn next_recovery_action_depends_on_the_outcome_of_every_attempt() {
    let w = World::new();
    let first = abandonment(&w, 0, 1);
    let second = abandonment(&w, 1, 2);
    let table: Vec<(&str, Vec<AttemptReport>, RecoveryAction)> = vec![
        ("nobody knows of any", vec![], start(1, vec![])),
        ("one promise ends an attempt", vec![abandoned(&w, 0, 1, &[0, 1])], start(2, vec![first.clone()])),
        (
            "also when the other has released",
            vec![released(&w, 1, 1, &[0, 1]), abandoned(&w, 0, 1, &[0, 1])],
            start(2, vec![first.clone()]),
        ),
        (
            "each attempt needs its own",
            vec![abandoned(&w, 0, 1, &[0, 1]), abandoned(&w, 1, 2, &[1, 2])],
            start(3, vec![first.clone(), second.clone()]),
        ),
        ("only one has been heard", vec![released(&w, 1, 1, &[0, 1])], in_doubt(1, &[0])),
        ("all have released", vec![released(&w, 1, 1, &[0, 1]), released(&w, 0, 1, &[0, 1])], combine(&w, 1, &[0, 1])),
        (
            "an end after a dead attempt",
            vec![abandoned(&w, 0, 1, &[0, 1]), released(&w, 1, 2, &[1, 2]), released(&w, 2, 2, &[1, 2])],
            combine(&w, 2, &[1, 2]),
        ),
        (
            "a later promise does not end an earlier attempt",
            vec![released(&w, 0, 1, &[0, 1]), abandoned(&w, 1, 2, &[1, 2])],
            in_doubt(1, &[1]),
        ),
    ];
    for (what, reports, expected) in table {
        assert_eq!(next_action(&reports), expected, "{what}");
    }
}

/// Node 1 voted for attempt 1 with node 3 and was cut off. Node 3 had not voted, and then ran attempt 1 with node 2.
#[test]
fn abandonment_ends_only_attempts_that_need_the_abandoning_node() {
    let w = World::new();
    let cut_off = abandoned(&w, 0, 1, &[0, 2]);
    let both = [released(&w, 1, 1, &[1, 2]), released(&w, 2, 1, &[1, 2])];
    for reports in
        [[std::slice::from_ref(&cut_off), &both[..]].concat(), [&both[..], std::slice::from_ref(&cut_off)].concat()]
    {
        assert_eq!(next_action(&reports), combine(&w, 1, &[1, 2]));
    }
    assert_eq!(next_action(&[cut_off.clone(), both[0].clone()]), in_doubt(1, &[2]));
    // Both signer sets' attempts are dead when a node of each has abandoned, and both abandonments are presented.
    let other = abandoned(&w, 1, 1, &[1, 2]);
    assert_eq!(next_action(&[cut_off.clone(), other]), start(2, vec![abandonment(&w, 0, 1), abandonment(&w, 1, 1)]));
    // One abandonment by a node that is in both sets ends both attempts.
    let needed = abandoned(&w, 2, 1, &[1, 2]);
    assert_eq!(next_action(&[both[0].clone(), needed.clone()]), start(2, vec![abandonment(&w, 2, 1)]));
    assert_eq!(next_action(&[cut_off, needed]), start(2, vec![abandonment(&w, 0, 1), abandonment(&w, 2, 1)]));
}

#[test]
fn maximum_attempt_number_does_not_wrap() {
    let w = World::new();
    let mut last = abandoned(&w, 0, 1, &[0, 1]);
    last.vote.attempt = Attempt(u32::MAX);
    assert!(matches!(next_action(&[last]), RecoveryAction::Start { attempt: Attempt(u32::MAX), .. }));
}

#[test]
fn node_votes_for_a_new_attempt_only_when_its_earlier_attempts_are_proved_dead() {
    let w = World::new();
    let permit = w.admit(&w.note()).unwrap();
    let is_abandoned = |voted: &[(u32, &[usize])], attempt: u32, abandonments: &[SignedMessage]| {
        let voted: Vec<_> = voted
            .iter()
            .map(|(a, signers)| (Attempt(*a), signers.iter().map(|i| name(*i)).collect::<Vec<_>>()))
            .collect();
        proves_abandoned(&voted, Attempt(attempt), permit.subject(), abandonments, w.bundle.roster())
    };
    assert!(is_abandoned(&[], 1, &[]));
    assert!(is_abandoned(&[(2, &[0, 1])], 2, &[]), "only earlier attempts matter");
    assert!(!is_abandoned(&[(1, &[0, 1])], 2, &[]));
    assert!(is_abandoned(&[(1, &[0, 1])], 2, &[abandonment(&w, 0, 1)]));
    assert!(!is_abandoned(&[(1, &[0, 1])], 2, &[abandonment(&w, 0, 2)]), "of another attempt");
    assert!(!is_abandoned(&[(1, &[0, 1])], 2, &[abandonment(&w, 2, 1)]), "of a node that was not needed");
    assert!(!is_abandoned(&[(1, &[0, 1]), (2, &[1, 2])], 3, &[abandonment(&w, 0, 1)]), "one of two");
    assert!(is_abandoned(&[(1, &[0, 1]), (2, &[1, 2])], 3, &[abandonment(&w, 2, 2), abandonment(&w, 0, 1)]));

    let other = |change: fn(&mut Abandonment)| {
        let vote = vote(&w, 1, &[0, 1]);
        let mut abandonment = Abandonment { tenant: vote.tenant, request_id: vote.request_id, attempt: Attempt(1) };
        change(&mut abandonment);
        abandonment.sign(w.boots[0].key(), w.boots[0].cert())
    };
    assert!(!is_abandoned(&[(1, &[0, 1])], 2, &[other(|p| p.request_id = RequestId([8; 16]))]));
    assert!(!is_abandoned(&[(1, &[0, 1])], 2, &[other(|p| p.tenant = Tenant::parse("other").unwrap())]));
    let mut forged = abandonment(&w, 0, 1);
    forged.signed.as_mut().unwrap().signatures[0].signature[0] ^= 1;
    assert!(!is_abandoned(&[(1, &[0, 1])], 2, &[forged]));
}

#[test]
fn request_without_a_free_attempt_is_to_be_cancelled_before_it_is_replaced() {
    use tally_signer::member::check_attempt_number;
    assert!(check_attempt_number(Attempt::LAST).is_ok());

    let refusal = check_attempt_number(Attempt(Attempt::LAST.0 + 1)).unwrap_err();
    let detail = refusal.metadata.get("detail").unwrap();
    assert!(detail.ends_with("cancel the request, and send a new one only if that succeeds"), "{detail}");
}
