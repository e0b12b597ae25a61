//! Key retirement and destruction: nothing is signed afterwards, a single node cannot do either, and no vote is missing
//! from a log.

use super::*;
use tally_audit_verify::verify::RetirementProblem;
use tally_domain::key::end::KeyRetirement::{self, Destroy, Retire};
use tally_domain::key::end::{RetirementCertificate, RetirementVote};

fn intent(w: &World, stage: KeyRetirement) -> Intent {
    let base = w.freeze_intent(30 + stage as u8, &of_key(HOT));
    Intent { action: stage.action(), kind: ContentKind::KeyEnd, content: Vec::new(), ..base }
}

fn vote(w: &World, i: usize, stage: KeyRetirement) -> SignedMessage {
    let request_intent = intent(w, stage);
    let cluster = w.roster.cluster.clone();
    let record = Digest::of(&w.record(HOT).to_bytes());
    let intent = request_intent.digest();
    let request_id = request_intent.request_id;
    RetirementVote { cluster, key: request_intent.key, record, stage, tenant: tenant(), request_id, intent }
        .sign(&w.boots[i].0, &w.boots[i].1)
}

fn votes(w: &World, stage: KeyRetirement) -> Vec<EventBody> {
    vec![
        w.received(&intent(w, stage)),
        w.permitted(&intent(w, stage)),
        EventBody::RetirementVoted { vote: vote(w, 0, stage) },
    ]
}

fn certified(w: &World, by: &[(usize, KeyRetirement)]) -> Vec<EventBody> {
    let votes = by.iter().map(|(i, stage)| vote(w, *i, *stage)).collect();
    vec![EventBody::RetirementCertified { certificate: RetirementCertificate { votes } }]
}

fn stage_events(w: &World, stage: KeyRetirement) -> Vec<EventBody> {
    [votes(w, stage), certified(w, &[(0, stage), (1, stage)])].concat()
}

fn found(w: &World, parts: &[Vec<EventBody>]) -> Vec<Problem> {
    problems(w, 0, [start(w), parts.concat()].concat())
}

#[test]
fn a_signature_after_the_retirement_is_found() {
    let w = &World::new();
    assert_eq!(found(w, &[signs(w, 1, HOT), stage_events(w, Retire), signs(w, 2, NOTES)]), []);
    let used = Problem::from(RetirementProblem::UsedAfterRetirement { request: request(1), key: key_name(HOT) });
    assert_eq!(
        found(w, &[stage_events(w, Retire), signs(w, 1, HOT)]),
        [used.clone(), used],
        "its vote and its release"
    );
}

#[test]
fn each_step_needs_the_one_before() {
    let w = &World::new();
    let key = || key_name(HOT);
    let erased = || vec![EventBody::KeyErased { key: key() }];
    assert_eq!(found(w, &[stage_events(w, Retire), stage_events(w, Destroy), erased()]), []);
    assert_eq!(
        found(w, &[stage_events(w, Retire), erased()]),
        [RetirementProblem::ErasedUncertified { key: key() }.into()]
    );
    let early = [Problem::from(RetirementProblem::NotDestroyable { key: key() })];
    assert_eq!(found(w, &[votes(w, Destroy)]), early);
    assert_eq!(found(w, &[stage_events(w, Retire), freezes(w, 0, 20, &Scope::All), votes(w, Destroy)]), early);
    assert_eq!(found(w, &[votes(w, Retire).split_off(2)]), [Problem::VoteNotPermitted { request: request(31) }]);
    for by in [&[(1, Retire)][..], &[(1, Retire), (1, Retire)], &[(1, Destroy), (2, Retire)]] {
        assert_eq!(found(w, &[certified(w, by)]), [RetirementProblem::NoMajority(BadSignedMessage::Malformed).into()]);
    }
}

#[test]
fn log_that_omits_the_retirement_is_checked_against_the_other_logs() {
    let w = &World::new();
    let events = w.events(0, [start(w), signs(w, 1, HOT)].concat()).into_iter();
    let later =
        w.sign_log(0, events.map(|e| Event { time: e.time.plus(2 * CLOCK_SLACK_MS), ..e }.to_entry()).collect());
    let with_peer_log = |voter| {
        let mut log = [vec![w.boot(2)], votes(w, Retire), certified(w, &[(voter, Retire), (2, Retire)])].concat();
        log[3] = EventBody::RetirementVoted { vote: vote(w, 2, Retire) };
        partial(w, &[later.clone(), w.export(2, log)])
    };
    let late = WarningKind::SignedAfterRetirement { key: key_name(HOT), request: request(1) };
    assert_eq!(with_peer_log(1), (vec![], vec![late]));
    assert!(matches!(with_peer_log(0).0[..], [Problem::Freeze(FreezeProblem::MessageRemoved { .. })]));
}
