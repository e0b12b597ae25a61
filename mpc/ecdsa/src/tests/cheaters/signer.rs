//! Cheaters in the role of Alice of the multiplication, and in the opening.

use super::{Outcome, THREE, TWO, among, complete};
use crate::curve::{decode_point, decode_scalar, encode_point, encode_scalar, times_generator};
use crate::extension::{self, AliceOts, Pads};
use crate::opening::commitment;
use crate::presign::{AwaitingExtensions, AwaitingProducts, Own, Request};
use crate::tests::rounds::{BYSTANDER, CHEATER, Fate, Round, SESSION, Signers, VICTIM, offsets, party};
use crate::vole::{self, Challenge, GADGET};
use crate::wire::Reader;
use crate::{Check, Hidden};
use k256::{ProjectivePoint, Scalar};
use tally_domain::Digest;

const ZERO: Scalar = Scalar::ZERO;
const ONE: Scalar = Scalar::ONE;

/// A cheater that rewrites its body of round 2 for a fixed request.
struct Alice {
    round: Round<AwaitingProducts>,
    ots: AliceOts,
}

impl Alice {
    /// Adds `error` to a row that the victim's choice bit selects, which is the case in which an error has an effect.
    /// Corrects Γu and Γv for it, so that the checks of the inputs hold.
    fn add_to_a_row(&mut self, error: Pads) {
        let choices = self.round.state(VICTIM).state.peers[&party(CHEATER)].ots.choices();
        let (row, _) = choices.enumerate().filter(|(_, choice)| bool::from(*choice)).last().unwrap();
        let body = self.round.body(CHEATER, VICTIM);
        for (entry, error) in body[96 * row..].as_chunks_mut().0.iter_mut().zip(error) {
            *entry = encode_scalar(&(decode_scalar(entry).unwrap() + error));
        }
        for (offset, error) in [offsets::GAMMA_U, offsets::GAMMA_V].into_iter().zip(error) {
            add_to_point(&mut body[offset..], -(GADGET[row] * error));
        }
    }

    fn challenge(&mut self, transcript: Digest) -> Challenge {
        Challenge::new(&transcript, &self.round.body(CHEATER, VICTIM)[..offsets::ETA])
    }

    /// Computes η and μ from the true inputs and pads.
    fn respond(&mut self, challenge: &Challenge) {
        let state = &self.round.state(CHEATER).state;
        let eta = challenge.combine(&[state.own.k, state.own.sk, *state.peers[&party(VICTIM)].mask]);
        let mu = vole::mu(&self.ots.rows.transcript, self.ots.rows.pads(0).iter().map(|row| challenge.combine(row)));
        self.round.forge(offsets::ETA, &[encode_scalar(&eta), mu.0].concat());
    }
}

/// Adds `scalar` times the generator to the point with which `bytes` begins.
fn add_to_point(bytes: &mut [u8], scalar: Scalar) {
    let point = bytes.first_chunk_mut().unwrap();
    *point = encode_point(&(decode_point(point).unwrap() + times_generator(&scalar)));
}

fn as_alice(cheat: impl FnOnce(&mut Alice)) -> Outcome {
    among(TWO, |signers| {
        let mut round = signers.start(Request::Fixed);
        let me = party(CHEATER);
        let victim = party(VICTIM);
        let body = round.body(VICTIM, CHEATER);
        let message = Reader::whole(victim, &body[64..], extension::Message::read).unwrap();
        let pairing = signers.pairing(CHEATER, VICTIM);
        let ots = pairing.receive_extension(&SESSION, (me, victim), body.first_chunk().unwrap(), &message).unwrap();
        let mut alice = Alice { round: round.next(AwaitingExtensions::multiply)?, ots };
        cheat(&mut alice);
        alice.round.open_at(VICTIM).map(drop)
    })
}

fn one_row_with(error: Pads) -> Outcome {
    as_alice(|alice| {
        alice.add_to_a_row(error);
        let challenge = alice.challenge(alice.ots.rows.transcript);
        alice.respond(&challenge);
    })
}

pub fn one_row_with_another_nonce() -> Outcome {
    one_row_with([ONE, ZERO, ZERO])
}

pub fn one_row_with_another_key() -> Outcome {
    one_row_with([ZERO, ONE, ZERO])
}

pub fn one_row_with_another_mask() -> Outcome {
    one_row_with([ZERO, ZERO, ONE])
}

/// This would pass if both inputs had the same θ.
pub fn row_whose_errors_cancel() -> Outcome {
    one_row_with([ONE, -ONE, ZERO])
}

/// Adds an error whose combination is zero. This would pass if θ did not depend on M.
pub fn row_changed_after_the_challenge() -> Outcome {
    as_alice(|alice| {
        let challenge = alice.challenge(alice.ots.rows.transcript);
        let error = [ZERO, ONE, -challenge.combine(&[ZERO, ONE, ZERO])];
        assert_eq!(challenge.combine(&error), ZERO);
        alice.add_to_a_row(error);
    })
}

/// This would pass if θ did not depend on e, the hash of Bob's message.
pub fn challenge_of_another_transcript() -> Outcome {
    as_alice(|alice| {
        let challenge = alice.challenge(Digest([0; 32]));
        alice.respond(&challenge);
    })
}

/// A cheater that changes its secrets after round 1, and is otherwise honest.
fn with_other_secrets(parties: &[u8], change: impl FnOnce(&mut Own)) -> Outcome {
    among(parties, |signers| {
        let mut round = signers.start(Request::Later);
        change(&mut round.state(CHEATER).0.own);
        complete(round)
    })
}

fn with_changed_round_2(parties: &[u8], change: impl FnOnce(&mut Vec<u8>)) -> Outcome {
    among(parties, |signers| {
        let mut round = signers.start(Request::Fixed).next(AwaitingExtensions::multiply)?;
        change(round.body(CHEATER, VICTIM));
        round.open_at(VICTIM).map(drop)
    })
}

pub fn one_byte_too_many() -> Outcome {
    with_changed_round_2(TWO, |body| body.push(0))
}

pub fn input_that_is_not_the_key_share() -> Outcome {
    with_other_secrets(TWO, |own| own.sk += ONE)
}

pub fn false_gamma_v_among_three() -> Outcome {
    with_changed_round_2(THREE, |body| add_to_point(&mut body[offsets::GAMMA_V..], ONE))
}

fn use_another_key_share(own: &mut Own) {
    own.sk += ONE;
    own.pk += ProjectivePoint::GENERATOR;
}

pub fn wrong_key_share() -> Outcome {
    with_other_secrets(TWO, use_another_key_share)
}

pub fn wrong_key_share_among_three() -> Outcome {
    with_other_secrets(THREE, use_another_key_share)
}

pub fn nonce_chosen_after_the_commitment() -> Outcome {
    with_other_secrets(TWO, |own| {
        own.k += ONE;
        own.big_r += ProjectivePoint::GENERATOR;
    })
}

pub fn false_salt_among_three() -> Outcome {
    with_other_secrets(THREE, |own| own.salt[31] ^= 1)
}

pub fn nonce_commitment_copied_from_the_victim() -> Outcome {
    among(TWO, |signers| {
        let mut round = signers.start(Request::Later);
        let copied = round.body(VICTIM, CHEATER).to_vec();
        let Own { k, big_r, salt, .. } = &*round.states[&VICTIM].0.own;
        let secrets = (*k, *big_r, *salt);
        let own = &mut round.state(CHEATER).0.own;
        (own.k, own.big_r, own.salt) = secrets;
        round.forge(32, &copied[32..64]);
        complete(round)
    })
}

pub fn nonce_commitment_of_another_session() -> Outcome {
    among(TWO, |signers| {
        let mut round = signers.start(Request::Fixed);
        let own = &round.state(CHEATER).0.own;
        let other = commitment(&Digest([0; 32]), party(CHEATER), &encode_point(&own.big_r), &own.salt);
        round.forge(32, &other.0);
        complete(round)
    })
}

pub fn input_that_is_not_the_nonce() -> Outcome {
    with_other_secrets(TWO, |own| own.k += ONE)
}

pub fn false_gamma_u_for_a_fixed_request() -> Outcome {
    with_changed_round_2(TWO, |body| add_to_point(&mut body[offsets::GAMMA_U..], ONE))
}

/// No check of this crate can see this cheat, because each peer's view is consistent. The votes catch it: they carry a
/// hash of the commitments, and no signer makes a partial signature unless all votes agree.
#[test]
fn two_nonce_commitments_for_two_peers_give_different_lists_of_commitments() {
    let signers = Signers::dealt(THREE);
    let view = |index: u8, added: Scalar| {
        let mut round = signers.start(Request::Later);
        let own = &mut round.state(CHEATER).0.own;
        own.k += added;
        own.big_r = times_generator(&own.k);
        let commitment = commitment(&SESSION, party(CHEATER), &encode_point(&own.big_r), &own.salt);
        round.body(CHEATER, index)[32..64].copy_from_slice(&commitment.0);
        let mut round = round.next(AwaitingExtensions::multiply).unwrap();
        (round.state(index).commitments(), round.open_at(index).unwrap().big_r)
    };
    let (first_list, first_point) = view(VICTIM, ZERO);
    let (second_list, second_point) = view(BYSTANDER, ONE);
    assert_eq!(second_point - first_point, ProjectivePoint::GENERATOR);
    assert_eq!(first_list[..64], second_list[..64]);
    assert_ne!(first_list[64..], second_list[64..]);
}

/// The other cheaters have the highest index, so they would not show that only the last peer is checked or blamed.
#[test]
fn the_first_of_two_peers_is_checked_and_blamed_too() {
    let [first_peer, last_peer] = [2, 3];
    for (offset, check) in [(offsets::GAMMA_V, Check::KeyInput), (offsets::GAMMA_U, Check::NonceInput)] {
        let signers = Signers::dealt(&[VICTIM, first_peer, last_peer]);
        let mut round = signers.start(Request::Fixed).next(AwaitingExtensions::multiply).unwrap();
        add_to_point(&mut round.body(first_peer, VICTIM)[offset..], ONE);

        assert_eq!(round.open_at(VICTIM).err(), Some(check.failed(party(first_peer))));
        assert_eq!(signers.fate(VICTIM, first_peer), Fate::Destroyed);
        assert_eq!(signers.fate(VICTIM, last_peer), Fate::Kept);
    }
}

/// A malformed body costs no pairing, so its refusal must not depend on the verdict of any check of a secret.
#[test]
fn every_body_of_round_2_is_decoded_before_the_first_check() {
    let [first_peer, last_peer] = [2, 3];
    let signers = Signers::dealt(&[VICTIM, first_peer, last_peer]);
    let mut round = signers.start(Request::Fixed).next(AwaitingExtensions::multiply).unwrap();
    add_to_point(&mut round.body(first_peer, VICTIM)[offsets::GAMMA_V..], ONE);
    round.body(last_peer, VICTIM).push(0);

    assert_eq!(round.open_at(VICTIM).err(), Some(Check::Encoding.failed(party(last_peer))));
    assert_eq!(signers.fate(VICTIM, first_peer), Fate::Kept);
}

#[test]
fn a_false_opening_is_refused_after_its_pairing_has_left_the_memory() {
    let signers = Signers::dealt(TWO);
    let mut round = signers.start(Request::Later).next(AwaitingExtensions::multiply).unwrap().hide().unwrap();
    drop(signers);
    assert_eq!(round.state(VICTIM).peers[&party(CHEATER)].pairing.strong_count(), 0);

    let gamma_u = offsets::GAMMA_U - offsets::OPENING;
    add_to_point(&mut round.body(CHEATER, VICTIM)[gamma_u..], ONE);
    assert_eq!(round.at(VICTIM, Hidden::open).err(), Some(Check::NonceInput.failed(party(CHEATER))));
}
