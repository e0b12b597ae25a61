//! Key retirement and destruction: nothing is signed afterwards, a single node cannot do either, and no vote is missing
//! from a log.

use super::*;
use tally_audit::verify::KeyEndProblem;
use tally_domain::key::end::KeyEnd::{self, Destroy, Retire};
use tally_domain::key::end::{KeyEndCertificate, KeyEndVote};

fn intent(w: &World, end: KeyEnd) -> Intent {
    let about = w.freeze_intent(30 + end as u8, &of_key(HOT));
    Intent { action: end.action(), kind: ContentKind::KeyEnd, content: Vec::new(), ..about }
}

fn vote(w: &World, i: usize, end: KeyEnd) -> Statement {
    let (asked, cluster, record) = (intent(w, end), w.roster.cluster.clone(), Digest::of(&w.record(HOT).to_bytes()));
    let (intent, request_id) = (asked.digest(), asked.request_id);
    KeyEndVote { cluster, key: asked.key, record, end, tenant: tenant(), request_id, intent }
        .sign(&w.boots[i].0, &w.boots[i].1)
}

fn votes(w: &World, end: KeyEnd) -> Vec<What> {
    vec![w.received(&intent(w, end)), w.permitted(&intent(w, end)), What::KeyEndVoted { vote: vote(w, 0, end) }]
}

fn certified(w: &World, by: &[(usize, KeyEnd)]) -> Vec<What> {
    let votes = by.iter().map(|(i, end)| vote(w, *i, *end)).collect();
    vec![What::KeyEndCertified { certificate: KeyEndCertificate { votes } }]
}

fn ends(w: &World, end: KeyEnd) -> Vec<What> {
    [votes(w, end), certified(w, &[(0, end), (1, end)])].concat()
}

fn found(w: &World, parts: &[Vec<What>]) -> Vec<Problem> {
    problems(w, 0, [start(w), parts.concat()].concat())
}

#[test]
fn a_signature_after_the_retirement_is_found() {
    let w = &World::new();
    assert_eq!(found(w, &[signs(w, 1, HOT), ends(w, Retire), signs(w, 2, NOTES)]), []);
    let used = Problem::from(KeyEndProblem::UsedAfterRetirement { request: request(1), key: key_name(HOT) });
    assert_eq!(found(w, &[ends(w, Retire), signs(w, 1, HOT)]), [used.clone(), used], "its vote and its release");
}

#[test]
fn each_step_needs_the_one_before() {
    let (w, key) = (&World::new(), || key_name(HOT));
    let erased = || vec![What::KeyErased { key: key() }];
    assert_eq!(found(w, &[ends(w, Retire), ends(w, Destroy), erased()]), []);
    assert_eq!(found(w, &[ends(w, Retire), erased()]), [KeyEndProblem::ErasedUncertified { key: key() }.into()]);
    let early = [Problem::from(KeyEndProblem::NotDestroyable { key: key() })];
    assert_eq!(found(w, &[votes(w, Destroy)]), early);
    assert_eq!(found(w, &[ends(w, Retire), freezes(w, 0, 20, &Scope::All), votes(w, Destroy)]), early);
    assert_eq!(found(w, &[votes(w, Retire).split_off(2)]), [Problem::VoteNotPermitted { request: request(31) }]);
    for by in [&[(1, Retire)][..], &[(1, Retire), (1, Retire)], &[(1, Destroy), (2, Retire)]] {
        assert_eq!(found(w, &[certified(w, by)]), [KeyEndProblem::NoMajority(BadStatement::Malformed).into()]);
    }
}

#[test]
fn log_that_omits_the_retirement_is_checked_against_the_other_logs() {
    let w = &World::new();
    let events = w.events(0, [start(w), signs(w, 1, HOT)].concat()).into_iter();
    let later = w.seal(0, events.map(|e| Event { time: e.time.plus(2 * CLOCK_SLACK_MS), ..e }.to_leaf()).collect());
    let beside = |voter| {
        let mut log = [vec![w.boot(2)], votes(w, Retire), certified(w, &[(voter, Retire), (2, Retire)])].concat();
        log[3] = What::KeyEndVoted { vote: vote(w, 2, Retire) };
        partial(w, &[later.clone(), w.export(2, log)])
    };
    let late = Oddity::SignedAfterRetirement { key: key_name(HOT), request: request(1) };
    assert_eq!(beside(1), (vec![], vec![late]));
    assert!(matches!(beside(0).0[..], [Problem::Freeze(FreezeProblem::WordRemoved { .. })]));
}
