//! A node can certify several boot keys, and a malicious one can sign the same vote with each. Such votes have the same
//! content and different bytes.

use crate::world::*;
use prost::Message as _;
use tally_domain::boot::SignedMessage;
use tally_domain::vote::{QuorumCertificate, VoteBody};
use tally_domain::{Attempt, Digest};
use tally_signer::admit::Permit;
use tally_signer::boot::BootIdentity;
use tally_signer::reservations::{Ballot, BallotError, SessionBinding, vote_body};
use tally_signer::result::{build, check};

const NEXT_INCARNATION: u64 = 2;

/// The vote for an attempt whose signers are the first two nodes.
fn body(permit: &Permit) -> VoteBody {
    let binding = SessionBinding {
        attempt: Attempt(1),
        signers: vec![name(0), name(1)],
        nonce_binding: Digest([1; 32]),
        session: Digest([2; 32]),
    };
    vote_body(&unlimited(permit), &binding)
}

fn vote_by(boot: &BootIdentity, body: &VoteBody) -> SignedMessage {
    body.sign(boot.key(), boot.cert())
}

#[test]
fn vote_under_a_second_boot_key_does_not_stand_in_for_another_signer() {
    let w = World::new();
    let roster = w.bundle.roster();
    let body = body(&w.admit(&w.note()).unwrap());
    let mut ballot = Ballot::open(body.clone(), name(0), vote_by(&w.boots[0], &body), roster.into());

    ballot.add_forwarded(vote_by(&w.reboot(0, NEXT_INCARNATION), &body), roster).unwrap();

    assert_eq!(ballot.missing_signers(), [name(1)]);
    assert_eq!(ballot.close(NOW).err(), Some(BallotError::Missing));
}

/// A result contains the signers' votes. A malicious signer can therefore give two honest nodes results whose bytes
/// differ, although both have the same signature.
#[test]
fn results_with_equivalent_votes_both_verify_and_differ_only_in_their_certificates() {
    let w = World::new();
    let permit = w.admit(&w.note()).unwrap();
    let request = permit.subject();
    let body = body(&permit);
    let verified_result = |second_signer: &BootIdentity| {
        let votes = vec![vote_by(&w.boots[0], &body), vote_by(second_signer, &body)];
        let result = build(request, permit.rule(), &[w.sign(request)], QuorumCertificate { votes }).unwrap();
        check(&result.encode_to_vec(), request, w.bundle.roster()).unwrap()
    };

    let mut first = verified_result(&w.boots[1]);
    let mut second = verified_result(&w.reboot(1, NEXT_INCARNATION));

    assert_ne!(first.certificate.take(), second.certificate.take());
    assert_eq!(first, second);
}
