//! Tests work that a home node does alone under a velocity limit. It needs limit clearance, clearance needs a quorum,
//! and its votes cannot pass for those of a threshold session.

use crate::keks::{vault, verified, wrap_intent};
use crate::world::*;
use tally_audit::event::{Event, EventBody};
use tally_domain::boot::SignedMessage;
use tally_domain::evidence::{Contradiction, prove_double_vote};
use tally_domain::key::KeyState;
use tally_domain::reservation::CERTIFICATE_TTL_MS;
use tally_domain::vote::{BadCertificate, QuorumCertificate, VoteBody};
use tally_domain::*;
use tally_policy::PolicyAction;
use tally_ports::store::Write;
use tally_signer::admit::verify_intent;
use tally_signer::freeze::Freezes;
use tally_signer::hsm_sign::{HsmSignRequest, admit_hsm_sign};
use tally_signer::request::Permit;
use tally_signer::reservations::{
    Ballot, BallotError, HomeBallot, HomeReservation, HomeWork, ReservationError, SessionBinding, check_vote_request,
    decide_home, vote_body,
};
use tally_signer::wrap::{FactsFromHome, admit_wrap_as_voter};

const LIMITS: &str = r#"
[[limit]]
id = "tokens-day"
key = "jwt"
count = 100
per = "24h"

[[limit]]
id = "unwraps"
action = "unwrap"
count = 10
per = "24h"
by = ["client"]
"#;

fn world() -> World {
    World::with_limits(LIMITS)
}

fn jwt() -> HsmKeyRecord {
    let key = p256::ecdsa::SigningKey::from_slice(&[5; 32]).unwrap();
    HsmKeyRecord {
        name: KeyName::parse("jwt").unwrap(),
        purpose: ExactPurpose::Message,
        material: Material::Signing(PublicKey::P256(*key.verifying_key()).into()),
        ..vault()
    }
}

fn note(w: &World, id: u8) -> Intent {
    Intent { request_id: RequestId([id; 16]), key: KeyName::parse("jwt").unwrap(), ..w.note() }
}

fn permit(w: &World, id: u8) -> Permit<HsmSignRequest> {
    let verified = verify_intent(&w.bundle, w.sign_intent(&note(w, id))).unwrap();
    let freezes = Freezes::default();
    admit_hsm_sign(verified, (&jwt(), KeyState::Active), &name(0), &freezes, &w.bundle, NOW).unwrap()
}

/// Reserves one unit at offset `from` in each charged limit bucket.
fn reservations(work: &HomeWork, from: u128, at: UnixMillis) -> Reservations {
    let range = Interval::new(from, from + 1).unwrap();
    let buckets = work.charges().iter().map(|charge| BucketReservation::new(charge, vec![range]).unwrap());
    Reservations::new(at, buckets.collect()).unwrap()
}

fn reserved(w: &World, id: u8, attempt: u32, from: u128) -> HomeReservation {
    let permit = permit(w, id);
    permit.work().reserve(Attempt(attempt), reservations(permit.work(), from, NOW), NOW).unwrap()
}

fn vote_by(w: &World, i: usize, body: &VoteBody) -> SignedMessage {
    body.sign(w.boots[i].key(), w.boots[i].cert())
}

fn ballot(w: &World, voters: &[usize]) -> HomeBallot {
    let reservation = reserved(w, 1, 1, 0);
    let body = reservation.body().clone();
    let mut ballot = reservation.ballot(vote_by(w, 0, &body), w.bundle.roster().into());
    voters.iter().for_each(|i| ballot.add(vote_by(w, *i, &body), w.bundle.roster()).unwrap());
    ballot
}

fn reason<T>(outcome: Result<T, Refusal>) -> Reason {
    outcome.map(drop).unwrap_err().reason
}

#[test]
fn limited_operation_requires_a_quorum_of_votes() {
    let w = world();
    assert!(permit(&w, 1).work().uncharged().is_none());
    assert_eq!(ballot(&w, &[]).missing_voters(), [name(1), name(2)]);
    assert_eq!(ballot(&w, &[1]).close(NOW).err(), Some(BallotError::Missing));
    let certified = ballot(&w, &[1, 2]).close(NOW).unwrap();
    let body = reserved(&w, 1, 1, 0).body().clone();
    assert_eq!(certified.certificate().open_home(w.bundle.roster()), Ok((body.clone(), name(0))));
    let batch = certified.batch(&w.boots[0], NOW);
    let [Write::Release { attempt, partial, certificate }] = batch.writes.as_slice() else { panic!("{batch:?}") };
    assert_eq!((attempt.request, attempt.attempt, &partial[..]), (body.request_id, Attempt(1), &body.digest.0[..]));
    assert_eq!(*certificate, prost::Message::encode_to_vec(certified.certificate()));
    let EventBody::Certified { certificate } = Event::from_entry(&batch.log_entries[0]).unwrap().body else {
        panic!("{batch:?}")
    };
    assert_eq!(&certificate, certified.certificate());
    assert!(permit(&w, 1).start(certified.into_clearance()).is_ok());
}

#[test]
fn limit_clearance_is_bound_to_one_request_and_operation() {
    let w = world();
    let clearance = || ballot(&w, &[1, 2]).close(NOW).unwrap().into_clearance();
    assert_eq!(reason(permit(&w, 2).start(clearance())), Reason::Bug);
    let free = World::new();
    let uncharged = permit(&free, 1).work().uncharged().unwrap();
    assert_eq!(reason(permit(&w, 1).start(uncharged)), Reason::Bug, "decided under a bundle without the limit");
}

#[test]
fn ballot_ends_when_it_expires_or_cannot_reach_a_quorum() {
    let w = world();
    let expires_at = NOW.plus(CERTIFICATE_TTL_MS);
    assert!(ballot(&w, &[1, 2]).close(expires_at).is_ok());
    assert_eq!(ballot(&w, &[1, 2]).close(expires_at.plus(1)).err(), Some(BallotError::Expired));
    assert!(!ballot(&w, &[1]).record_refusal(name(2)), "three of three must vote");
    let mut ballot = ballot(&w, &[]);
    for other in [reserved(&w, 2, 1, 0), reserved(&w, 1, 2, 0), reserved(&w, 1, 1, 1)] {
        assert!(ballot.add(vote_by(&w, 1, other.body()), w.bundle.roster()).is_err());
    }
    assert!(!ballot.is_complete());
}

#[test]
fn home_node_stores_one_vote_per_attempt_and_other_voters_store_only_reservations() {
    let w = world();
    let reservation = reserved(&w, 1, 3, 0);
    let (own, batch) = reservation.vote(&w.boots[0], NOW);
    assert!(
        matches!(batch.writes.as_slice(), [Write::ReserveBudget { .. }, Write::Vote { attempt, .. }] if attempt.attempt.0 == 3)
    );
    let (vote, batch) = reservation.vote(&w.boots[1], NOW);
    assert!(matches!(batch.writes.as_slice(), [Write::ReserveBudget { .. }]) && batch.log_entries.len() == 1);
    assert_eq!((own, vote), (vote_by(&w, 0, reservation.body()), vote_by(&w, 1, reservation.body())));
}

#[test]
fn voter_recomputes_the_vote_and_grants_it_only_to_the_home_node() {
    let w = world();
    let work = permit(&w, 1).into_work();
    let good = reserved(&w, 1, 1, 0).body().clone();
    assert_eq!(work.check_vote_request(&good, &name(0), NOW).unwrap().body(), &good);
    assert_eq!(reason(work.check_vote_request(&good, &name(1), NOW)), Reason::ProtocolViolation);
    let other = Digest([77; 32]);
    for bad in [
        VoteBody { digest: other, ..good.clone() },
        VoteBody { intent_digest: other, ..good.clone() },
        VoteBody { nonce_binding: other, ..good.clone() },
        VoteBody { session: other, ..good.clone() },
        VoteBody { bundle: other, ..good.clone() },
        VoteBody { rule: "another".into(), ..good.clone() },
        VoteBody { attempt: Attempt(2), ..good.clone() },
        VoteBody { request_id: RequestId([9; 16]), ..good.clone() },
        VoteBody { signers: vec![name(1)], ..good.clone() },
        VoteBody { signers: vec![name(0), name(1)], ..good.clone() },
        VoteBody { signers: vec![], ..good.clone() },
        VoteBody { reservations: None, ..good.clone() },
    ] {
        assert_eq!(reason(work.check_vote_request(&bad, &name(0), NOW)), Reason::ProtocolViolation, "{bad:?}");
    }
    let late = VoteBody { reservations: Some(reservations(&work, 0, NOW.plus(86_400_000))), ..good };
    assert_eq!(reason(work.check_vote_request(&late, &name(0), NOW)), Reason::ClockSkew);
    let charge = Charge { amount: 2, ..work.charges()[0].clone() };
    let two = BucketReservation::new(&charge, vec![Interval::new(0, 2).unwrap()]).unwrap();
    let too_much = work.reserve(Attempt(1), Reservations::new(NOW, vec![two]).unwrap(), NOW).map(drop);
    assert_eq!(too_much, Err(ReservationError::Mismatch { limit: charge.limit }));
}

/// Returns the vote of a threshold signing session with the same charges.
fn session_vote(w: &World, signers: &[usize]) -> VoteBody {
    let home = permit(w, 1);
    let permit = w.admit_charged(&w.note(), home.work().charges()).unwrap();
    let reserved =
        tally_signer::reservations::attach_reservations(permit, Some(reservations(home.work(), 0, NOW)), NOW).unwrap();
    let nonce = Digest([1; 32]);
    let session = Digest([2; 32]);
    let signers = signers.iter().map(|i| name(*i)).collect();
    vote_body(&reserved, &SessionBinding { attempt: Attempt(1), signers, nonce_binding: nonce, session })
}

#[test]
fn s_3_19_votes_for_one_operation_kind_are_invalid_for_the_other() {
    let w = world();
    let roster = w.bundle.roster();
    let home_vote = reserved(&w, 1, 1, 0).body().clone();
    assert_eq!(home_vote.home(), Some(&name(0)));
    let votes = |body: &VoteBody| QuorumCertificate { votes: (0..3).map(|i| vote_by(&w, i, body)).collect() };
    assert_eq!(votes(&home_vote).open(roster), Err(BadCertificate::OtherKind));
    assert_eq!(votes(&home_vote).open_signers(roster), Err(BadCertificate::OtherKind));
    for signers in [&[0, 1][..], &[0]] {
        let session = session_vote(&w, signers);
        assert_eq!(session.home(), None);
        assert_eq!(votes(&session).open_home(roster), Err(BadCertificate::OtherKind));
        // Copying the binding fields of a home node's vote does not help either.
        let disguised = VoteBody { nonce_binding: home_vote.nonce_binding, session: home_vote.session, ..session };
        assert_eq!(disguised.home(), None);
    }
    // A threshold session's ballot does not form a quorum certificate from a home node's vote.
    let mut ballot = Ballot::open(home_vote.clone(), name(0), vote_by(&w, 0, &home_vote), roster.into());
    (1..3).for_each(|i| ballot.add(&name(i), vote_by(&w, i, &home_vote), roster).unwrap());
    assert_eq!(ballot.close(NOW).err(), Some(BallotError::NoSession));
    // No voter mistakes it for a session of a threshold key that it knows.
    let charged = permit(&w, 1);
    let session = w.admit_charged(&w.note(), charged.work().charges()).unwrap();
    assert_eq!(reason(check_vote_request(session, home_vote, &name(2), NOW)), Reason::ProtocolViolation);
}

#[test]
fn two_votes_for_one_limit_unit_prove_double_voting_for_any_operation() {
    let w = world();
    let roster = w.bundle.roster();
    let home_vote = reserved(&w, 2, 1, 0).body().clone();
    let session = session_vote(&w, &[0, 1]);
    let bucket = permit(&w, 1).work().charges()[0].bucket;
    let requests = [RequestId([2; 16]), RequestId([1; 16])];
    let proof = prove_double_vote(&vote_by(&w, 2, &home_vote), &vote_by(&w, 2, &session), roster);
    assert_eq!(proof, Ok((name(2), Contradiction::Bucket { bucket, requests })));
    let again = reserved(&w, 2, 1, 7).body().clone();
    let attempt = Contradiction::Attempt { request: requests[0], attempt: Attempt(1) };
    assert_eq!(prove_double_vote(&vote_by(&w, 0, &home_vote), &vote_by(&w, 0, &again), roster), Ok((name(0), attempt)));
}

#[test]
fn kek_voter_trusts_the_home_node_only_for_facts_absent_from_the_intent() {
    let w = world();
    let admit = |call: WrapCall, bytes, version| {
        let intent = wrap_intent(&w, call);
        let freezes = Freezes::default();
        let home_facts = FactsFromHome { bytes, version: KekNumber(version) };
        admit_wrap_as_voter(&verified(&w, &intent), (&vault(), KeyState::Active), &freezes, home_facts, &w.bundle, NOW)
    };
    let unwrap = || WrapCall::Unwrap { blob: Digest([3; 32]) };
    let work = admit(unwrap(), 32, 1).unwrap();
    assert_eq!((work.task().home.clone(), work.task().rule.as_str()), (name(0), "wrap-ledger"));
    assert_eq!(work.task().digest, work.task().intent_digest);
    assert_eq!((work.charges().len(), work.charges()[0].limit.as_str()), (1, "unwraps"));
    assert_eq!(reason(admit(unwrap(), 65, 1)), Reason::PolicyDenied, "the rule has a length");
    for bytes in [0, 4_097] {
        assert_eq!(reason(admit(unwrap(), bytes, 1)), Reason::ProtocolViolation);
    }
    let draw = |version| WrapCall::GenerateDataKey { bytes: 32, plaintext: true, version };
    assert!(admit(draw(None), 32, 7).unwrap().uncharged().is_some());
    assert_eq!(reason(admit(draw(None), 33, 1)), Reason::ProtocolViolation);
    assert_eq!(reason(admit(draw(Some(KekNumber(2))), 32, 1)), Reason::ProtocolViolation);
    let rewrap = WrapCall::Rewrap { blob: Digest([3; 32]), version: Some(KekNumber(2)) };
    assert_eq!(reason(admit(rewrap, 32, 1)), Reason::ProtocolViolation);
    let wrap = WrapCall::Wrap { commitment: Digest([3; 32]), version: None };
    assert!(admit(wrap, 32, 7).unwrap().uncharged().is_some());
}

#[test]
fn all_actions_share_one_path_for_policy_decisions_and_limit_charges() {
    let w = world();
    let verified = verify_intent(&w.bundle, w.sign_intent(&note(&w, 1))).unwrap();
    let facts = facts::Facts::Message(facts::MessageFacts { bytes: 5, text: true, on_behalf: None });
    let decide = |action| decide_home(&verified, &name(0), Digest([1; 32]), action, &w.bundle, NOW);
    assert_eq!(decide(PolicyAction::Sign(&facts)).unwrap().charges(), permit(&w, 1).work().charges());
    let long = facts::Facts::Message(facts::MessageFacts { bytes: 17, text: true, on_behalf: None });
    assert_eq!(reason(decide(PolicyAction::Sign(&long))), Reason::PolicyDenied);
}
