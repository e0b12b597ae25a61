//! Votes that count and votes that do not.

use crate::world::*;
use tally_domain::boot::{BadSignedMessage, SignedMessage};
use tally_domain::dsse::SigningKey;
use tally_domain::vote::{Abandonment, VoteBody};
use tally_domain::*;
use tally_ports::store::Write;
use tally_signer::boot::{BootIdentity, UncertifiedBootKey};
use tally_signer::reservations::{BadVote, Ballot, BallotError, SessionBinding, vote, vote_body};

/// The node that keeps the ballot. It signs the session together with [`PEER`].
const ME: usize = 0;
const PEER: usize = 1;
const NON_SIGNER: usize = 2;

fn body(w: &World) -> VoteBody {
    let permit = w.admit(&w.note()).unwrap();
    let binding = SessionBinding {
        attempt: Attempt(2),
        signers: vec![name(ME), name(PEER)],
        nonce_binding: Digest([1; 32]),
        session: Digest([2; 32]),
    };
    vote_body(&unlimited(&permit), &binding)
}

fn vote_by(boot: &BootIdentity, body: &VoteBody) -> SignedMessage {
    body.sign(boot.key(), boot.cert())
}

fn ballot(w: &World) -> Ballot {
    Ballot::open(body(w), name(ME), vote_by(&w.boots[ME], &body(w)), w.bundle.roster().into())
}

#[test]
fn votes_of_all_session_signers_form_a_quorum_certificate() {
    let w = World::new();
    let roster = w.bundle.roster();
    let mut ballot = ballot(&w);
    assert_eq!(ballot.missing_signers(), [name(PEER)]);

    ballot.add(&name(PEER), vote_by(&w.boots[PEER], &body(&w)), roster).unwrap();
    assert_eq!(ballot.missing_signers(), []);

    let certified = ballot.close(NOW).unwrap();
    assert_eq!(*certified.body(), body(&w));
    assert_eq!(certified.certificate().open(roster), Ok(body(&w)));
}

#[test]
fn certificate_bytes_are_identical_on_every_node() {
    let w = World::new();
    let made_by = |me: usize, other: usize| {
        let mut ballot = Ballot::open(body(&w), name(me), vote_by(&w.boots[me], &body(&w)), w.bundle.roster().into());
        ballot.add(&name(other), vote_by(&w.boots[other], &body(&w)), w.bundle.roster()).unwrap();
        ballot.close(NOW).unwrap().certificate().clone()
    };

    assert_eq!(made_by(ME, PEER), made_by(PEER, ME));
}

/// Signatures do not cover key IDs. Votes are part of results, which must be byte-identical on all nodes.
#[test]
fn vote_with_a_mismatched_key_id_is_rejected() {
    let w = World::new();
    let honest = vote_by(&w.boots[PEER], &body(&w));
    let mut signed = honest.clone();
    let mut certified = honest.clone();
    signed.signed.as_mut().unwrap().signatures[0].key_id.push('0');
    certified.boot_cert.as_mut().unwrap().signatures[0].key_id.clear();

    for tampered in [signed, certified] {
        let mut ballot = ballot(&w);
        assert_eq!(ballot.add(&name(PEER), tampered.clone(), w.bundle.roster()), Err(BadVote::KeyIdMismatch));
        assert_eq!(ballot.add_forwarded(tampered, w.bundle.roster()), Err(BadVote::KeyIdMismatch));
        ballot.add(&name(PEER), honest.clone(), w.bundle.roster()).unwrap();
    }
}

#[test]
fn certificate_requires_every_vote() {
    let w = World::new();
    assert_eq!(ballot(&w).close(NOW).err(), Some(BallotError::Missing));

    // The same vote again counts once.
    let mut again = ballot(&w);
    again.add(&name(ME), vote_by(&w.boots[ME], &body(&w)), w.bundle.roster()).unwrap();
    assert_eq!(again.missing_signers(), [name(PEER)]);
    assert_eq!(again.close(NOW).err(), Some(BallotError::Missing));
}

#[test]
fn vote_for_a_different_body_is_rejected_and_the_fault_is_attributed() {
    let w = World::new();
    let mine = body(&w);
    let elsewhere = Digest([9; 32]);
    let contradictory = [
        VoteBody { tenant: Tenant::parse("other").unwrap(), ..mine.clone() },
        VoteBody { request_id: RequestId([9; 16]), ..mine.clone() },
        VoteBody { attempt: Attempt(3), ..mine.clone() },
        VoteBody { signers: vec![name(PEER), name(NON_SIGNER)], ..mine.clone() },
        VoteBody { digest: elsewhere, ..mine.clone() },
        VoteBody { session: elsewhere, ..mine.clone() },
        VoteBody { bundle: elsewhere, ..mine.clone() },
        VoteBody { bundle: elsewhere, nonce_binding: elsewhere, ..mine.clone() },
    ];
    // A third member may have caused these differences.
    let excusable =
        [VoteBody { intent_digest: elsewhere, ..mine.clone() }, VoteBody { nonce_binding: elsewhere, ..mine }];

    let assert_refused = |other: VoteBody, fault: BadVote| {
        let mut ballot = ballot(&w);
        let refused = ballot.add(&name(PEER), vote_by(&w.boots[PEER], &other), w.bundle.roster());
        assert_eq!(refused, Err(fault), "{other:?}");
        assert_eq!(ballot.missing_signers(), [name(PEER)]);
    };
    for other in contradictory {
        assert_refused(other, BadVote::Differs { self_contradictory: true });
    }
    for other in excusable {
        assert_refused(other, BadVote::Differs { self_contradictory: false });
    }
}

#[test]
fn s_3_20_a_vote_counts_only_for_the_node_that_sent_it() {
    let w = World::new();
    let refused = ballot(&w).add(&name(PEER), vote_by(&w.boots[ME], &body(&w)), w.bundle.roster());
    assert_eq!(refused, Err(BadVote::WrongSigner));
}

#[test]
fn vote_verifies_only_under_a_boot_key_certified_by_the_identity_key() {
    let w = World::new();
    let add = |vote: SignedMessage| ballot(&w).add(&name(PEER), vote, w.bundle.roster());
    let signature = Err(BadVote::Statement(BadSignedMessage::Signature));

    let forged = UncertifiedBootKey::new(ClusterId::parse("test").unwrap(), name(PEER), Incarnation(2), &[7; 32]);
    let wrong = SigningKey::ed25519(&[8; 32]);
    let wrong_signature = wrong.sign(&forged.to_sign());
    let forged = forged.certify(wrong.verifying_key().to_string(), wrong_signature);
    assert_eq!(add(vote_by(&forged, &body(&w))), signature);

    // The boot certificate of one incarnation with the key of another.
    let next_incarnation = 2;
    let reboot = w.reboot(PEER, next_incarnation);
    assert_eq!(add(body(&w).sign(reboot.key(), w.boots[PEER].cert())), signature);
    assert_eq!(add(vote_by(&reboot, &body(&w))), Ok(()));

    // A signed message of another type with the bytes of a vote.
    let other_kind =
        SignedMessage::sign("application/x", body(&w).to_bytes(), w.boots[PEER].key(), w.boots[PEER].cert());
    assert_eq!(add(other_kind), signature);
    let abandonment = Abandonment { tenant: body(&w).tenant, request_id: body(&w).request_id, attempt: Attempt(2) };
    assert_eq!(add(abandonment.sign(w.boots[PEER].key(), w.boots[PEER].cert())), signature);

    let elsewhere =
        UncertifiedBootKey::new(ClusterId::parse("elsewhere").unwrap(), name(PEER), Incarnation(1), &[7; 32]);
    let elsewhere = elsewhere.certify(String::new(), Vec::new());
    assert_eq!(add(vote_by(&elsewhere, &body(&w))), Err(BadVote::Statement(BadSignedMessage::UnknownNode)));

    let empty = SignedMessage { signed: None, boot_cert: None };
    assert_eq!(add(empty), Err(BadVote::Statement(BadSignedMessage::Malformed)));
}

#[test]
fn vote_write_batch_stores_exactly_the_vote_that_is_sent() {
    let w = World::new();
    let (message, batch) = vote(&body(&w), &w.boots[ME], NOW);

    let [Write::Vote { attempt, message: written, body: stored_body }] = batch.writes.as_slice() else {
        panic!("{:?}", batch.writes)
    };
    assert_eq!((attempt.attempt, stored_body), (Attempt(2), &body(&w).to_bytes()));
    assert_eq!(*written, prost::Message::encode_to_vec(&message));
    assert_eq!(batch.log_entries.len(), 1);
}
