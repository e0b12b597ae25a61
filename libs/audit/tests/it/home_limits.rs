//! Offline verification of operations that a home node performs alone under a limit.

use crate::support::keks::*;
use crate::support::resumed::{verify_log, verify_partial};
use crate::support::world::*;
use tally_audit::event::{CausingRequest, EventBody, TokensUsed};
use tally_audit_verify::verify::{EntryRef, ExportedLog, HomeProblem, Problem};
use tally_domain::boot::BadSignedMessage;
use tally_domain::vote::{BadCertificate, HomeTask, QuorumCertificate, VoteBody};
use tally_domain::*;

const JWT: &str = "jwt";
const ISSUED: UnixMillis = UnixMillis(10_000_000);
const ALL: &[usize] = &[0, 1, 2];

pub fn reservations(from: u128) -> Reservations {
    let limit = LimitId::parse("day").unwrap();
    let charge = Charge { limit, bucket: BucketId(Digest([9; 32])), max: 100, window_ms: 60_000, amount: 1 };
    let range = Interval::new(from, from + 1).unwrap();
    Reservations::new(ISSUED, vec![BucketReservation::new(&charge, vec![range]).unwrap()]).unwrap()
}

pub fn task(intent: &Intent, digest: Digest) -> HomeTask {
    HomeTask {
        tenant: tenant(),
        request_id: intent.request_id,
        intent_digest: intent.digest(),
        home: node_name(0),
        digest,
        bundle: bundle(),
        rule: "payouts-small".into(),
        approvals: Vec::new(),
        exclusion_key: None,
    }
}

fn message(w: &World, n: u8) -> Intent {
    Intent { path: DerivationPath::default(), ..w.intent(n, JWT) }
}

/// The vote body for node 1 to sign a message with its HSM, reserving one unit of a limit.
fn body(w: &World, n: u8, from: u128) -> VoteBody {
    let intent = message(w, n);
    task(&intent, Digest::of(&intent.content)).body(Attempt(1), reservations(from))
}

fn key_events(w: &World, i: usize) -> Vec<EventBody> {
    let record = w.hsm_record(JWT, 0, 7);
    [w.hsm_pending(i, &record), vec![w.hsm_active(&record, &[0, 2])]].concat()
}

/// The events that a node logs when it votes.
fn voted(w: &World, i: usize, n: u8, body: &VoteBody) -> Vec<EventBody> {
    let intent = message(w, n);
    vec![w.received(&intent), w.permitted(&intent), EventBody::Voted { vote: w.vote(i, body) }]
}

fn certified(w: &World, body: &VoteBody, voters: &[usize]) -> EventBody {
    EventBody::Certified { certificate: w.certificate(body, voters) }
}

/// The events that the home node logs for one signature under a limit.
fn signed(w: &World, n: u8, from: u128) -> Vec<EventBody> {
    let body = body(w, n, from);
    [voted(w, 0, n, &body), vec![certified(w, &body, ALL), w.hsm_completed(&message(w, n), 7)]].concat()
}

fn problems(w: &World, i: usize, log: Vec<EventBody>) -> Vec<Problem> {
    let log = w.export(i, [key_events(w, i), log].concat());
    let checked = verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint);
    checked.map(|_| vec![]).unwrap_or_else(|findings| findings.into_iter().map(|f| f.problem).collect())
}

fn across(w: &World, logs: &[ExportedLog]) -> Vec<Problem> {
    verify_partial(&w.roster, logs).map_or_else(|found| found.into_iter().map(|f| f.problem).collect(), |_| Vec::new())
}

#[test]
fn work_with_a_prior_quorum_certificate_verifies_per_log_and_across_logs() {
    let w = World::new();
    let home = [signed(&w, 1, 0), signed(&w, 2, 1)].concat();
    assert_eq!(problems(&w, 0, home.clone()), []);
    let voter = |i| [key_events(&w, i), voted(&w, i, 1, &body(&w, 1, 0)), voted(&w, i, 2, &body(&w, 2, 1))].concat();
    let logs = [w.export(0, [key_events(&w, 0), home].concat()), w.export(1, voter(1)), w.export(2, voter(2))];
    assert_eq!(across(&w, &logs), []);
}

#[test]
fn i4_unit_reserved_by_both_an_hsm_and_a_threshold_signature_is_detected() {
    let w = World::new();
    let home = w.export(0, [key_events(&w, 0), signed(&w, 1, 5)].concat());
    let hot = w.intent(2, HOT);
    let session = VoteBody { reservations: Some(reservations(5)), ..w.vote_body(&hot, 1, &[1, 2]) };
    let vote = EventBody::Voted { vote: w.vote(1, &session) };
    let log = vec![w.boot(1), w.key_active(HOT), w.received(&hot), w.permitted(&hot), vote];
    let together = w.export(1, [log, vec![w.released(&session, ALL, b"partial")]].concat());
    let found = across(&w, &[home, together]);
    let bucket = Digest([9; 32]);
    assert!(
        found.contains(&Problem::ReservationsOverlap { bucket, request: request(2), other: request(1) }),
        "{found:?}"
    );
    // Two overlapping reservations by the same home node.
    let twice = problems(&w, 0, [signed(&w, 1, 5), signed(&w, 2, 5)].concat());
    assert_eq!(twice[0], Problem::ReservationsOverlap { bucket, request: request(2), other: request(1) });
}

#[test]
fn quorum_certificate_must_be_complete_and_belong_to_the_home_node() {
    let w = World::new();
    let good = body(&w, 1, 0);
    let with = |entry: EventBody| problems(&w, 0, [voted(&w, 0, 1, &good), vec![entry]].concat());
    assert_eq!(with(certified(&w, &good, ALL)), []);
    let certificate = |bad| [Problem::Certificate(bad)];
    assert_eq!(with(certified(&w, &good, &[0, 1])), certificate(BadCertificate::TooFew));
    assert_eq!(with(certified(&w, &good, &[1, 2])), certificate(BadCertificate::SignerSetMismatch));
    let mut votes = w.certificate(&good, ALL).votes;
    let last = votes[2].signed.as_mut().unwrap().payload.last_mut().unwrap();
    *last ^= 1;
    let tampered = with(EventBody::Certified { certificate: QuorumCertificate { votes } });
    assert_eq!(tampered, certificate(BadCertificate::Vote(BadSignedMessage::Signature)));
    let other = w.certificate(&body(&w, 1, 1), &[2]).votes;
    let mixed = [w.certificate(&good, &[0, 1]).votes, other].concat();
    assert_eq!(
        with(EventBody::Certified { certificate: QuorumCertificate { votes: mixed } }),
        certificate(BadCertificate::Differ)
    );

    let elsewhere = [voted(&w, 1, 1, &good), vec![certified(&w, &good, ALL)]].concat();
    let not_its_own = HomeProblem::ForeignCertificate { request: request(1), home: node_name(0) };
    assert_eq!(problems(&w, 1, elsewhere), [Problem::Home(not_its_own)]);
    let unvoted = problems(&w, 0, vec![certified(&w, &good, ALL)]);
    assert_eq!(unvoted, [Problem::Home(HomeProblem::NotVoted { request: request(1) })]);
}

#[test]
fn quorum_certificate_for_one_kind_of_operation_is_invalid_for_the_other() {
    let w = World::new();
    let good = body(&w, 1, 0);
    let other_kind = [Problem::Certificate(BadCertificate::OtherKind)];
    let released = [voted(&w, 0, 1, &good), vec![w.released(&good, ALL, b"partial")]].concat();
    assert_eq!(problems(&w, 0, released), other_kind);
    let hot = w.intent(2, HOT);
    let session = VoteBody { reservations: Some(reservations(5)), ..w.vote_body(&hot, 1, &[0, 1]) };
    let vote = EventBody::Voted { vote: w.vote(0, &session) };
    let log = vec![w.key_active(HOT), w.received(&hot), w.permitted(&hot), vote, certified(&w, &session, ALL)];
    assert_eq!(problems(&w, 0, log), other_kind);
}

#[test]
fn voted_operation_must_match_its_quorum_certificate() {
    let w = World::new();
    let good = body(&w, 1, 0);
    let done = w.hsm_completed(&message(&w, 1), 7);
    let uncertified = [voted(&w, 0, 1, &good), vec![done.clone()]].concat();
    let problem = Problem::Home(HomeProblem::Uncertified { request: request(1) });
    assert_eq!(problems(&w, 0, uncertified), [problem]);
    let other = task(&message(&w, 1), Digest::of(b"another")).body(Attempt(1), reservations(0));
    let otherwise = [voted(&w, 0, 1, &other), vec![certified(&w, &other, ALL), done]].concat();
    let problem = Problem::Home(HomeProblem::OperationMismatch { request: request(1) });
    assert_eq!(problems(&w, 0, otherwise), [problem]);

    let intent = w.wrap_intent(110, WrapCall::Unwrap { blob: blob() });
    let certify = |digest| {
        let body = task(&intent, digest).body(Attempt(1), reservations(0));
        let vote = EventBody::Voted { vote: w.vote(0, &body) };
        (vec![w.received(&intent), w.permitted(&intent), vote], certified(&w, &body, ALL))
    };
    let (vote_events, certificate) = certify(intent.digest());
    let unwrap_problems = |middle: &[EventBody]| {
        let log = [w.kek_creation(0), middle.to_vec(), vec![wrapped(&intent, 1, None)]].concat();
        problems(&w, 0, log)
    };
    assert_eq!(unwrap_problems(&[vote_events.clone(), vec![certificate]].concat()), []);
    assert_eq!(unwrap_problems(&vote_events), [Problem::Home(HomeProblem::Uncertified { request: request(110) })]);
    let (vote_events, certificate) = certify(Digest([1; 32]));
    let problem = Problem::Home(HomeProblem::OperationMismatch { request: request(110) });
    assert_eq!(unwrap_problems(&[vote_events, vec![certificate]].concat()), [problem]);
}

#[test]
fn s_5_1_a_voter_whose_log_does_not_hold_its_vote_is_found() {
    let w = World::new();
    let home = w.export(0, [key_events(&w, 0), signed(&w, 1, 0)].concat());
    let emptied = w.sign_log(2, Vec::new());
    let evidence_at = EntryRef { node: node_name(0), entry_index: 8 };
    let problem = Problem::VoteRemoved { voter: node_name(2), request: request(1), attempt: Attempt(1), evidence_at };
    assert_eq!(across(&w, &[home, emptied]), [problem]);
}

#[test]
fn a_retry_under_another_bundle_may_need_no_votes() {
    let w = World::new();
    let (mut restart, ..) = w.second_boot(0);
    let retry =
        |restart| [voted(&w, 0, 1, &body(&w, 1, 0)), vec![restart, w.hsm_completed(&message(&w, 1), 7)]].concat();
    let uncertified = Problem::Home(HomeProblem::Uncertified { request: request(1) });
    assert_eq!(problems(&w, 0, retry(restart.clone())), [uncertified]);

    let EventBody::Boot { bundle, .. } = &mut restart else { panic!("a boot") };
    *bundle = Digest::of(b"without the limit");
    assert_eq!(problems(&w, 0, retry(restart)), []);
}

#[test]
fn a_card_reveal_under_a_limit_needs_its_quorum_certificate() {
    let w = World::new();
    let intent = Intent { action: Action::Reveal, ..w.intent(1, "cards") };
    let body = task(&intent, intent.digest()).body(Attempt(1), reservations(0));
    let reveal = EventBody::TokensUsed(TokensUsed {
        cause: CausingRequest { tenant: tenant(), request_id: intent.request_id, intent_digest: intent.digest() },
        action: intent.action,
        domain: intent.key.clone(),
        purpose: "audit".into(),
        form: "full".into(),
        tokens: Vec::new(),
        rows: 1,
        refused_rows: 0,
        created_digest: None,
    });
    let mut log = vec![w.received(&intent), w.permitted(&intent), EventBody::Voted { vote: w.vote(0, &body) }, reveal];
    assert_eq!(problems(&w, 0, log.clone()), [Problem::Home(HomeProblem::Uncertified { request: request(1) })]);
    log.insert(3, certified(&w, &body, ALL));
    assert_eq!(problems(&w, 0, log), []);
}
