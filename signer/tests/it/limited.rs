//! Tests votes and quorum certificates of requests under a limit. They need the whole signer set S and a quorum of all
//! nodes.

use crate::world::*;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::evidence::{BadEvidence, Contradiction, prove_double_vote};
use tally_domain::reservation::{BucketLedger, CERTIFICATE_TTL_MS, Claimant};
use tally_domain::vote::{BadCertificate, QuorumCertificate, VoteBody};
use tally_domain::*;
use tally_ports::store::Write;
use tally_signer::admit::Permit;
use tally_signer::reservations::{
    Ballot, BallotError, NonSignerVote, ReservationError, SessionBinding, attach_reservations, check_vote_request,
    find_conflict, vote, vote_body,
};

fn charge() -> Charge {
    Charge {
        limit: LimitId::parse("day").unwrap(),
        bucket: BucketId(Digest([9; 32])),
        max: 100,
        window_ms: 60_000,
        amount: 10,
    }
}

fn at(from: u128, issued_at: UnixMillis) -> Reservations {
    let place = Interval::new(from, from + 10).unwrap();
    Reservations::new(issued_at, vec![BucketReservation::new(&charge(), vec![place]).unwrap()]).unwrap()
}

fn permit(w: &World, id: u8) -> Permit {
    w.admit_charged(&Intent { request_id: RequestId([id; 16]), ..w.note() }, &[charge()]).unwrap()
}

fn binding(attempt: u32) -> SessionBinding {
    SessionBinding {
        attempt: Attempt(attempt),
        signers: vec![name(0), name(1)],
        nonce_binding: Digest([1; 32]),
        session: Digest([2; 32]),
    }
}

/// Returns the vote for request `id`, reserving ten units at offset `from`.
fn body(w: &World, id: u8, from: u128) -> VoteBody {
    vote_body(&attach_reservations(permit(w, id), Some(at(from, NOW)), NOW).unwrap(), &binding(2))
}

fn vote_by(w: &World, i: usize, body: &VoteBody) -> SignedMessage {
    body.sign(w.boots[i].key(), w.boots[i].cert())
}

fn ballot(w: &World, voters: &[usize]) -> Ballot {
    let body = body(w, 1, 0);
    let mut ballot = Ballot::open(body.clone(), name(0), vote_by(w, 0, &body), w.bundle.roster().into());
    for i in voters {
        ballot.add_forwarded(vote_by(w, *i, &body), w.bundle.roster()).unwrap();
    }
    ballot
}

#[test]
fn vote_for_a_limited_request_requires_its_reservations() {
    let w = World::new();
    let refused = attach_reservations(permit(&w, 1), None, NOW).unwrap_err();
    assert_eq!(refused, ReservationError::Missing { limit: charge().limit });
    let uncharged = attach_reservations(w.admit(&w.note()).unwrap(), Some(at(0, NOW)), NOW).unwrap_err();
    assert_eq!(uncharged, ReservationError::ExtraBuckets);
}

#[test]
fn limited_request_needs_votes_beyond_the_session_signers() {
    let w = World::new();
    let all_of_s = ballot(&w, &[1]);
    assert_eq!((all_of_s.missing_signers(), all_of_s.missing_voters()), (vec![], vec![name(2)]));
    assert_eq!(all_of_s.close(NOW).err(), Some(BallotError::Missing));
    // The quorum without one of S is not enough either.
    let without_one = ballot(&w, &[2]);
    assert_eq!((without_one.missing_signers(), without_one.missing_voters()), (vec![name(1)], vec![]));
    assert_eq!(without_one.close(NOW).err(), Some(BallotError::Missing));

    let certified = ballot(&w, &[2, 1]).close(NOW).unwrap();
    let certificate = certified.certificate().clone();
    let roster = w.bundle.roster();
    assert_eq!(certificate.open(roster), Ok(body(&w, 1, 0)));
    let of_s = certificate.clone().signers_part(2);
    assert_eq!(of_s.open(roster), Err(BadCertificate::TooFew));
    assert_eq!(of_s.open_signers(roster), Ok(body(&w, 1, 0)));
    assert_eq!(certificate.open_signers(roster), Err(BadCertificate::SignerSetMismatch));
    let votes = vec![certificate.votes[0].clone(), certificate.votes[2].clone()];
    assert_eq!(QuorumCertificate { votes }.open(roster), Err(BadCertificate::SignerSetMismatch));
}

#[test]
fn voter_refusal_ends_vote_collection_only_when_a_quorum_is_impossible() {
    let w = World::new();
    assert!(!ballot(&w, &[1]).record_refusal(name(2)), "three of three must vote");
    assert!(ballot(&w, &[1, 2]).record_refusal(name(2)), "a vote that is there stays");
}

#[test]
fn expired_quorum_certificate_is_refused() {
    let w = World::new();
    let expires_at = NOW.plus(CERTIFICATE_TTL_MS);
    assert!(ballot(&w, &[1, 2]).close(expires_at).is_ok());
    assert_eq!(ballot(&w, &[1, 2]).close(expires_at.plus(1)).err(), Some(BallotError::Expired));
}

#[test]
fn vote_write_batch_starts_with_the_reservations() {
    let w = World::new();
    let body = body(&w, 1, 0);
    let (_, batch) = vote(&body, &w.boots[0], NOW);
    let [Write::ReserveBudget { claimant, reservations, .. }, Write::Vote { .. }] = batch.writes.as_slice() else {
        panic!("{:?}", batch.writes)
    };
    assert_eq!((claimant.request, reservations), (RequestId([1; 16]), &at(0, NOW)));
}

fn request_vote(w: &World, body: VoteBody) -> Result<NonSignerVote, Refusal> {
    check_vote_request(permit(w, 1), body, &name(2), NOW)
}

#[test]
fn non_signing_voter_votes_only_for_requests_that_it_admits_itself() {
    let w = World::new();
    let good = body(&w, 1, 0);
    let checked = request_vote(&w, good.clone()).unwrap();
    let (message, batch) = checked.vote(&w.boots[2], NOW);
    assert_eq!(message, vote_by(&w, 2, &good), "asked again it is the same vote");
    assert!(matches!(batch.writes.as_slice(), [Write::ReserveBudget { .. }]) && batch.log_entries.len() == 1);

    let other = Digest([77; 32]);
    for bad in [
        VoteBody { digest: other, ..good.clone() },
        VoteBody { intent_digest: other, ..good.clone() },
        VoteBody { bundle: other, ..good.clone() },
        VoteBody { rule: "another".into(), ..good.clone() },
        VoteBody { request_id: RequestId([9; 16]), ..good.clone() },
        VoteBody { tenant: Tenant::parse("other").unwrap(), ..good.clone() },
        VoteBody { signers: vec![name(0)], ..good.clone() },
        VoteBody { signers: vec![name(0), name(7)], ..good.clone() },
        VoteBody { signers: vec![name(0), name(1), name(2)], ..good.clone() },
        VoteBody { signers: vec![name(0), name(0)], ..good.clone() },
        VoteBody { reservations: None, ..good.clone() },
    ] {
        assert_eq!(request_vote(&w, bad.clone()).unwrap_err().reason, Reason::ProtocolViolation, "{bad:?}");
    }
    let day = 86_400_000;
    let skewed = VoteBody { reservations: Some(at(0, NOW.plus(day))), ..good };
    assert_eq!(request_vote(&w, skewed).unwrap_err().reason, Reason::ClockSkew);
    let unlimited = vote_body(&unlimited(&w.admit(&w.note()).unwrap()), &binding(1));
    let no_limit = check_vote_request(w.admit(&w.note()).unwrap(), unlimited, &name(2), NOW);
    assert_eq!(no_limit.unwrap_err().reason, Reason::ProtocolViolation, "nobody outside S is asked without a limit");
}

/// A signer's vote in the session would contradict one cast outside it, and the resulting proof would blame an honest
/// node.
#[test]
fn session_signer_does_not_vote_outside_the_session() {
    let w = World::new();
    for signers in [vec![name(0), name(2)], vec![name(2), name(1)]] {
        let refusal = request_vote(&w, VoteBody { signers, ..body(&w, 1, 0) }).unwrap_err();
        assert_eq!(refusal.reason, Reason::ProtocolViolation);
        assert_eq!(refusal.metadata["detail"], "a signer may vote only inside the signing session");
    }
}

#[test]
fn reservation_conflict_also_reports_the_other_reserved_ranges() {
    let mut ledger = BucketLedger::default();
    let claimant = |n| Claimant::of_intent(&Tenant::parse("acme").unwrap(), RequestId([n; 16]), &Digest([0; 32]));
    for (n, from) in [(1, 0), (2, 50)] {
        let reservations = at(from, NOW);
        let voted = ledger.evaluate(&claimant(n), &reservations.buckets()[0], NOW).unwrap();
        ledger.record(voted, charge().window_ms);
    }
    let requested = at(5, NOW);
    let found = find_conflict(&claimant(3), &requested.buckets()[0], NOW, &ledger).unwrap().unwrap();
    let range = |from, to| Interval::new(from, to).unwrap();
    assert_eq!((found.bucket, found.taken), (charge().bucket, vec![range(0, 10), range(50, 60)]));
    assert_eq!(find_conflict(&claimant(1), &at(0, NOW).buckets()[0], NOW, &ledger), Ok(None));
    let early = UnixMillis(1_000);
    let pruned = find_conflict(&claimant(3), &at(90, early).buckets()[0], early, &ledger).unwrap_err();
    assert_eq!(pruned.reason, Reason::ClockSkew);
    for from in [10, 20, 30] {
        let reservations = at(from, NOW);
        let voted = ledger.evaluate(&claimant(3), &reservations.buckets()[0], NOW).unwrap();
        ledger.record(voted, charge().window_ms);
    }
    let often = find_conflict(&claimant(3), &at(40, NOW).buckets()[0], NOW, &ledger).unwrap_err();
    assert_eq!(often.reason, Reason::VelocityLimit);
}

#[test]
fn two_votes_for_one_limit_unit_prove_double_voting() {
    let w = World::new();
    let roster = w.bundle.roster();
    let mine = body(&w, 1, 0);
    let overlapping = body(&w, 2, 5);
    let adjacent = body(&w, 2, 10);
    let requests = [RequestId([1; 16]), RequestId([2; 16])];
    let proof = prove_double_vote(&vote_by(&w, 2, &mine), &vote_by(&w, 2, &overlapping), roster).unwrap();
    assert_eq!(proof, (name(2), Contradiction::Bucket { bucket: charge().bucket, requests }));
    assert_eq!(
        prove_double_vote(&vote_by(&w, 2, &mine), &vote_by(&w, 2, &adjacent), roster),
        Err(BadEvidence::NoContradiction)
    );
    assert_eq!(
        prove_double_vote(&vote_by(&w, 2, &mine), &vote_by(&w, 1, &overlapping), roster),
        Err(BadEvidence::TwoVoters)
    );
    assert_eq!(
        prove_double_vote(&vote_by(&w, 2, &mine), &vote_by(&w, 2, &mine), roster),
        Err(BadEvidence::NoContradiction)
    );

    let another_time = VoteBody { nonce_binding: Digest([5; 32]), ..mine.clone() };
    let attempt = Contradiction::Attempt { request: requests[0], attempt: Attempt(2) };
    assert_eq!(
        prove_double_vote(&vote_by(&w, 0, &mine), &vote_by(&w, 0, &another_time), roster),
        Ok((name(0), attempt))
    );
    assert_eq!(
        prove_double_vote(&vote_by(&w, 2, &mine), &vote_by(&w, 2, &another_time), roster),
        Err(BadEvidence::NoContradiction),
        "outside S"
    );
    let another_intent = VoteBody { attempt: Attempt(3), intent_digest: Digest([6; 32]), ..mine.clone() };
    let request = Contradiction::Request { request: requests[0] };
    assert_eq!(
        prove_double_vote(&vote_by(&w, 2, &mine), &vote_by(&w, 2, &another_intent), roster),
        Ok((name(2), request))
    );
}

#[test]
fn any_changed_byte_invalidates_a_proof_or_vote() {
    let w = World::new();
    let mine = body(&w, 1, 0);
    let overlapping = body(&w, 2, 5);
    let first = vote_by(&w, 2, &mine);
    let second = vote_by(&w, 2, &overlapping);
    let signed = second.signed.clone().unwrap();
    for at in 0..signed.payload.len() {
        let mut payload = signed.payload.clone();
        payload[at] ^= 1;
        let signed = Some(Envelope { payload, ..signed.clone() });
        let changed = SignedMessage { signed, ..second.clone() };
        assert!(
            matches!(prove_double_vote(&first, &changed, w.bundle.roster()), Err(BadEvidence::Vote(_))),
            "byte {at}"
        );
    }
}
