//! Cheaters in a 2-of-3 key generation.

use super::Outcome;
use crate::curve::{encode_scalar, times_generator};
use crate::keygen::{AwaitingCommitments, AwaitingOpenings, Dealer, share_commitment};
use crate::tests::rounds::{BYSTANDER, CHEATER, Fate, Round, SESSION, VICTIM, party, start_keygen};
use crate::{Abort, Check};
use k256::Scalar;

/// The offset of the share in a body of round 2.
const SHARE: usize = 32 + 2 * 33 + 64;

const ONE: Scalar = Scalar::ONE;

fn start() -> Round<AwaitingCommitments> {
    start_keygen(2, 3, 1)
}

fn open(round: Round<AwaitingCommitments>) -> Round<AwaitingOpenings> {
    round.next(AwaitingCommitments::open).unwrap()
}

/// The cheater repeats the victim's own echo, whatever it has sent before.
fn finish(mut round: Round<AwaitingOpenings>) -> Outcome {
    let echo = round.state(VICTIM).echo;
    round.forge(0, &echo.0);
    (round.at(VICTIM, AwaitingOpenings::finish).map(drop), Fate::Kept)
}

fn set_polynomial(dealer: &mut Dealer, coefficients: [Scalar; 2]) {
    dealer.coefficients.copy_from_slice(&coefficients);
    dealer.points = coefficients.iter().map(times_generator).collect();
}

fn polynomial(round: &Round<AwaitingCommitments>, index: u8) -> [Scalar; 2] {
    round.states[&index].0.coefficients[..].try_into().unwrap()
}

fn commit_again(round: &mut Round<AwaitingCommitments>) {
    let sent = round.state(CHEATER).0.round_1();
    round.sent.insert(CHEATER, sent);
}

pub fn two_polynomials_for_two_peers() -> Outcome {
    let mut round = start();
    *round.body(CHEATER, BYSTANDER) = start_keygen(2, 3, 2).body(CHEATER, BYSTANDER).clone();
    finish(open(round))
}

/// Adds 1 − x, which changes the key but not the victim's share.
pub fn polynomial_chosen_after_the_commitment() -> Outcome {
    let mut round = start();
    let [constant, slope] = polynomial(&round, CHEATER);
    set_polynomial(&mut round.state(CHEATER).0, [constant + ONE, slope - ONE]);
    finish(open(round))
}

pub fn chain_code_chosen_after_the_commitment() -> Outcome {
    let mut round = start();
    round.state(CHEATER).0.chain_part[0] ^= 1;
    finish(open(round))
}

pub fn commitment_copied_from_the_victim() -> Outcome {
    let mut round = start();
    let copied = polynomial(&round, VICTIM);
    let Dealer { chain_part, salt, .. } = &round.states[&VICTIM].0;
    let parts = (*chain_part, *salt);
    let cheater = &mut round.state(CHEATER).0;
    (cheater.chain_part, cheater.salt) = parts;
    set_polynomial(cheater, copied);
    commit_again(&mut round);
    let commitment = round.body(VICTIM, CHEATER)[..32].to_vec();
    for peer in [VICTIM, BYSTANDER] {
        round.body(CHEATER, peer)[..32].copy_from_slice(&commitment);
    }
    finish(open(round))
}

/// Commits to a share that is too large by one, and returns it.
fn commit_to_a_wrong_share(round: &mut Round<AwaitingCommitments>) -> Scalar {
    let share = polynomial(round, CHEATER).into_iter().sum::<Scalar>() + ONE;
    let salt = **round.state(CHEATER).0.share_salts[&party(VICTIM)];
    round.forge(32, &share_commitment(&SESSION, (party(CHEATER), party(VICTIM)), &share, &salt).0);
    share
}

pub fn share_that_is_not_the_committed_one() -> Outcome {
    let mut round = start();
    commit_to_a_wrong_share(&mut round);
    finish(open(round))
}

pub fn committed_share_off_the_polynomial() -> Outcome {
    let mut round = start();
    let share = commit_to_a_wrong_share(&mut round);
    let mut round = open(round);
    round.forge(SHARE, &encode_scalar(&share));
    finish(round)
}

/// A cheater that knows the other polynomials before it commits, and so chooses the sum of all.
fn with_joint_polynomial(joint: [Scalar; 2]) -> Outcome {
    let mut round = start();
    let own = [0, 1].map(|n| joint[n] - polynomial(&round, VICTIM)[n] - polynomial(&round, BYSTANDER)[n]);
    set_polynomial(&mut round.state(CHEATER).0, own);
    commit_again(&mut round);
    finish(open(round))
}

pub fn key_of_zero() -> Outcome {
    with_joint_polynomial([Scalar::ZERO, ONE])
}

pub fn lower_threshold() -> Outcome {
    with_joint_polynomial([ONE, Scalar::ZERO])
}

pub fn share_of_zero() -> Outcome {
    with_joint_polynomial([Scalar::from(u32::from(CHEATER)), -ONE])
}

#[test]
fn the_last_echo_is_compared_before_the_first_commitment_is_checked() {
    let [first_peer, last_peer] = [2, 3];
    let mut round = open(start());
    let last_byte_of_salt = SHARE - 1;
    round.body(first_peer, VICTIM)[last_byte_of_salt] ^= 1;
    round.body(last_peer, VICTIM)[0] ^= 1;

    let verdict = round.at(VICTIM, AwaitingOpenings::finish).err();
    assert_eq!(verdict, Some(Abort::Failed { check: Check::Echo, peer: None }));
}
