//! Cheaters in the handshake and the base OTs.

use super::bob::Bob;
use super::{Outcome, TWO, among, complete};
use crate::Abort;
use crate::base_ot::hash_to_curve;
use crate::curve::encode_point;
use crate::presign::Request;
use crate::tests::rounds::{CHEATER, Fate, Node, VICTIM, name, offer, party, simple_setup};
use tally_domain::Digest;
use tally_domain::digest::TaggedHash;

fn at_a_node(cheat: impl FnOnce(&mut Node) -> Result<(), Abort>) -> Outcome {
    let mut victim = Node::new(VICTIM, CHEATER, 1);
    let nonce = victim.nonce();
    let verdict = cheat(&mut victim);
    (verdict, if victim.nonce() == nonce { Fate::Kept } else { Fate::Retired })
}

pub fn new_nonce_for_every_session() -> Outcome {
    at_a_node(|victim| (0..33).try_for_each(|n| victim.handshake().receive_offer(party(CHEATER), &offer(n))))
}

/// Makes Y of one transfer the identity. The seed would then not depend on the victim's secret.
fn with_identity(index: u8, bit: u8) -> Outcome {
    at_a_node(|victim| {
        let own = name(VICTIM);
        let other = name(CHEATER);
        let context = TaggedHash::new("tally/v1/ecdsa/pairing").field(own.as_str().as_bytes()).field(&victim.nonce());
        let context = context.field(other.as_str().as_bytes()).field(&offer(1)[..32]).finish();
        let direction = TaggedHash::new("tally/v1/ecdsa/pairing/direction").field(&context.0);
        let direction = direction.field(own.as_str().as_bytes()).finish();
        let mut setup = simple_setup();
        let pair = &mut setup.as_chunks_mut().0[1 + 2 * usize::from(index)..];
        let position = usize::from(bit);
        pair[position] = encode_point(&-hash_to_curve(&direction, index, bit, &pair[1 - position]).unwrap());
        victim.answer(&offer(1)).0.receive_setup(party(CHEATER), &setup)
    })
}

pub fn first_point_is_the_identity() -> Outcome {
    with_identity(0, 0)
}

pub fn last_point_is_the_identity() -> Outcome {
    with_identity(127, 1)
}

pub fn two_setups_for_one_pairing() -> Outcome {
    at_a_node(|victim| {
        let (mut first, _) = victim.answer(&offer(1));
        let (mut second, _) = victim.answer(&offer(1));
        let mut setup = simple_setup();
        first.receive_setup(party(CHEATER), &setup).unwrap();
        *setup.last_mut().unwrap() ^= 1;
        second.receive_setup(party(CHEATER), &setup)
    })
}

pub fn id_of_another_pairing() -> Outcome {
    among(TWO, |signers| {
        let mut round = signers.start(Request::Later);
        round.forge(0, &[7; 32]);
        complete(round)
    })
}

pub fn second_session_after_a_failed_check() -> Outcome {
    among(TWO, |signers| {
        let mut first = signers.start(Request::Later);
        let second = signers.start_session(Digest([2; 32]), Request::Later, 3);
        Bob::new(signers, &mut first).use_another_x(&[0], [1; 5]);
        complete(first).unwrap_err();
        complete(second)
    })
}
