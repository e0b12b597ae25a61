//! Every body with a wrong length, and every field with an invalid point or scalar, fails the check `Encoding`.

use super::rounds::{
    CHEATER, Fate, Node, Round, Signers, VICTIM, copy, offer, offsets, party, simple_setup, start_keygen,
};
use crate::base_ot::POINTS_BYTES;
use crate::curve::{decode_point, decode_scalar, encode_point};
use crate::keygen::{AwaitingCommitments, AwaitingOpenings};
use crate::presign::{AwaitingExtensions, Presignature, Request};
use crate::{Abort, Body, Check, Share};
use k256::{ProjectivePoint, Scalar};

const ORDER: &str = "fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141";

fn invalid_points() -> [[u8; 33]; 8] {
    let with_prefix = |prefix: u8| {
        let mut bytes = encode_point(&ProjectivePoint::GENERATOR);
        bytes[0] = prefix;
        bytes
    };
    let from_hex = |x: &str| hex::decode(format!("02{x:0>64}")).unwrap().try_into().unwrap();
    // The field's prime plus one. There is a point with x = 1, and none with x = 5.
    let unreduced = from_hex("fffffffffffffffffffffffffffffffffffffffffffffffffffffffefffffc30");
    let identity = encode_point(&ProjectivePoint::IDENTITY);
    [identity, [0; 33], with_prefix(0), with_prefix(1), with_prefix(4), with_prefix(5), unreduced, from_hex("5")]
}

fn invalid_scalars() -> [[u8; 32]; 2] {
    [hex::decode(ORDER).unwrap().try_into().unwrap(), [0xff; 32]]
}

/// Passes each damaged copy of a body to `receive`, and then the body itself, which must be accepted.
fn refuses_damage(valid: &[u8], points: &[usize], scalars: &[usize], mut receive: impl FnMut(&[u8]) -> Option<Abort>) {
    let refusal = Some(Check::Encoding.failed(party(CHEATER)));
    for body in [&[], &valid[..valid.len() - 1], &[valid, &[0]].concat()] {
        assert_eq!(receive(body), refusal, "{} bytes", body.len());
    }
    let mut replace = |offset: usize, field: &[u8]| {
        let body = [&valid[..offset], field, &valid[offset + field.len()..]].concat();
        assert_eq!(receive(&body), refusal, "{} at {offset}", hex::encode(field));
    };
    points.iter().for_each(|offset| invalid_points().iter().for_each(|point| replace(*offset, point)));
    scalars.iter().for_each(|offset| invalid_scalars().iter().for_each(|scalar| replace(*offset, scalar)));
    assert_eq!(receive(valid), None);
}

fn replaced<S>(mut round: Round<S>, body: &[u8]) -> Round<S> {
    *round.body(CHEATER, VICTIM) = Body::new(body.to_vec());
    round
}

#[test]
fn points_and_scalars_have_one_encoding() {
    let generator = "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798";
    assert_eq!(hex::encode(encode_point(&ProjectivePoint::GENERATOR)), generator);
    for point in [ProjectivePoint::GENERATOR, -ProjectivePoint::GENERATOR] {
        assert_eq!(decode_point(&encode_point(&point)), Some(point));
    }
    assert_eq!(invalid_points().map(|bytes| decode_point(&bytes)), [None; 8]);
    let [mut bytes, _] = invalid_scalars();
    assert!(decode_scalar(&bytes).is_none() && Share::from_bytes(&bytes).is_none());
    bytes[31] -= 1;
    assert_eq!(decode_scalar(&bytes), Some(-Scalar::ONE));
    assert_eq!(Share::from_bytes(&bytes).unwrap().to_bytes().expose(), bytes);
    assert!(Share::from_bytes(&bytes[1..]).is_none() && Share::from_bytes(&[1; 33]).is_none());
}

#[test]
fn the_buffer_of_a_setup_has_the_length_of_its_points() {
    assert_eq!(POINTS_BYTES + 32, simple_setup().len());
}

#[test]
fn in_key_generation() {
    let first = || start_keygen(2, 3, 1);
    let open = |body: &[u8]| replaced(first(), body).at(VICTIM, AwaitingCommitments::open).err();
    refuses_damage(first().body(CHEATER, VICTIM), &[], &[], open);
    let second = || first().next(AwaitingCommitments::open).unwrap();
    let finish = |body: &[u8]| replaced(second(), body).at(VICTIM, AwaitingOpenings::finish).err();
    refuses_damage(second().body(CHEATER, VICTIM), &[32, 65], &[162], finish);

    let mut higher_degree = start_keygen(3, 3, 1).next(AwaitingCommitments::open).unwrap();
    assert_eq!(finish(higher_degree.body(CHEATER, VICTIM)), Some(Check::Encoding.failed(party(CHEATER))));
}

#[test]
fn in_a_presignature_and_its_opening() {
    let signers = Signers::dealt(&[VICTIM, CHEATER]);
    let multiply =
        |body: &[u8]| replaced(signers.start(Request::Later), body).at(VICTIM, AwaitingExtensions::multiply).err();
    refuses_damage(signers.start(Request::Later).body(CHEATER, VICTIM), &[], &[], multiply);

    let mut round = signers.start(Request::Fixed).next(AwaitingExtensions::multiply).unwrap();
    let valid = round.body(CHEATER, VICTIM).to_vec();
    let victim = round.state(VICTIM);
    let points = [offsets::PK, offsets::GAMMA_V, offsets::OPENING, offsets::GAMMA_U];
    let scalars = [0, 32, 64, offsets::ETA - 32, offsets::ETA, offsets::PSI];
    refuses_damage(&valid, &points, &scalars, |body| copy(victim).finish(&[(party(CHEATER), body)].into()).err());

    victim.state.request = Request::Later;
    let (round_2, opening) = valid.split_at(offsets::OPENING);
    let finish = |body: &[u8]| copy(victim).finish(&[(party(CHEATER), body)].into());
    assert_eq!(finish(&valid).err(), Some(Check::Encoding.failed(party(CHEATER))), "an opening that is early");
    refuses_damage(opening, &[0, 65], &[], |body| {
        let Ok(Presignature::Hidden(hidden)) = finish(round_2) else { panic!("round 2 is valid") };
        hidden.open(&[(party(CHEATER), body)].into()).err()
    });
    assert_eq!(signers.fate(VICTIM, CHEATER), Fate::Kept);
}

#[test]
fn in_the_setup_of_a_pairing() {
    let mut victim = Node::new(VICTIM, CHEATER, 1);
    let cheater = party(CHEATER);
    refuses_damage(&offer(1), &[], &[], |body| victim.handshake().receive_offer(cheater, body).err());
    let mut setup = simple_setup();
    let refusal = Err(Check::Encoding.failed(cheater));
    assert_eq!(victim.handshake().receive_setup(cheater, &setup), refusal, "a setup before the offer");

    let (mut handshake, _) = victim.answer(&offer(1));
    assert_eq!(handshake.receive_offer(cheater, &offer(1)), refusal, "a second offer");
    setup[256 * 33] = 0;
    assert_eq!(handshake.receive_setup(cheater, &setup), refusal, "the last point");
    refuses_damage(&simple_setup(), &[0, 33, 66], &[], |body| handshake.receive_setup(cheater, body).err());
    assert_eq!(handshake.receive_setup(cheater, &simple_setup()), refusal, "a second setup");
}
