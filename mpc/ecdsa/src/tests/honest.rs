//! Honest parties get a key and valid signatures.

use super::rounds::{Node, SESSION, Signers, party, rng, start_keygen};
use crate::curve::{decode_point, encode_point, reduce, times_generator};
use crate::keygen::{AwaitingCommitments, AwaitingOpenings, NewKey};
use crate::presign::{self, AwaitingExtensions, AwaitingProducts, Presignature, Request, Signer};
use crate::share::lagrange;
use crate::{Abort, Hidden, OPENING_BYTES, Opened, Received, Share};
use k256::Scalar;
use k256::ecdsa::signature::hazmat::PrehashVerifier as _;
use k256::ecdsa::{Signature, VerifyingKey};
use k256::elliptic_curve::point::AffineCoordinates as _;
use std::collections::BTreeMap;

fn generate(t: u32, n: u32, seed: u64) -> Vec<NewKey> {
    start_keygen(t, n, seed).next(AwaitingCommitments::open).unwrap().end(AwaitingOpenings::finish).unwrap()
}

/// Makes a presignature, signs with it, and verifies the signature with `k256`.
fn sign(signers: &Signers, request: Request) {
    let round = signers.start(request).next(AwaitingExtensions::multiply).unwrap();
    let commitments: Vec<_> = round.states.values().map(AwaitingProducts::commitments).collect();
    assert!(commitments.iter().all(|list| *list == commitments[0] && list.len() == 32 * commitments.len()));
    let opened: Vec<Box<Opened>> = match request {
        Request::Later => round.hide().unwrap().end(Hidden::open),
        Request::Fixed => round.end(|state, received| match state.finish(received)? {
            Presignature::Opened(opened) => Ok(opened),
            Presignature::Hidden(_) => panic!("a fixed request needs no further round"),
        }),
    }
    .unwrap();
    assert!(opened.iter().all(|share| share.big_r == opened[0].big_r));
    let digest = [0xd1; 32];
    let r = reduce(opened[0].big_r.to_affine().x().into());
    let w: Scalar = opened.iter().map(|share| reduce(digest) * share.phi + r * share.v).sum();
    let u: Scalar = opened.iter().map(|share| share.u).sum();
    let signature = Signature::from_scalars(r, w * u.invert().unwrap()).unwrap().normalize_s();
    VerifyingKey::from_sec1_bytes(&signers.public_key).unwrap().verify_prehash(&digest, &signature).unwrap();
}

#[test]
fn two_signers_sign() {
    sign(&Signers::dealt(&[1, 3]), Request::Fixed);
    sign(&Signers::dealt(&[2, 3]), Request::Later);
}

#[test]
fn with_three_signers() {
    sign(&Signers::dealt(&[1, 2, 5]), Request::Fixed);
    sign(&Signers::dealt(&[2, 3, 4]), Request::Later);
}

#[test]
fn with_a_generated_key_and_real_base_ots() {
    let keys = generate(2, 3, 1);
    let [first, third] = Node::new(1, 3, 1).pair_with(&mut Node::new(3, 1, 2));
    let stored = |key: &NewKey| Share::from_bytes(key.share.to_bytes().expose()).unwrap();
    let signers = Signers {
        public_key: keys[0].public_key,
        shares: [(1, stored(&keys[0])), (3, stored(&keys[2]))].into(),
        paired: [(1, first), (3, third)].into(),
        is_retired: BTreeMap::new(),
    };
    sign(&signers, Request::Later);
}

#[test]
fn any_t_generated_shares_give_the_key_and_fewer_do_not() {
    let keys = generate(3, 4, 1);
    let public = |key: &NewKey| (key.public_key, key.public_shares.clone(), key.chain_code, key.echo);
    for (position, key) in keys.iter().enumerate() {
        assert_eq!(public(key), public(&keys[0]));
        assert_eq!(key.share.public_share(), key.public_shares[position]);
    }
    let interpolate = |set: &[u8]| {
        let weight = |me: &u8| lagrange(party(*me), set.iter().filter(|i| *i != me).copied().map(party)).unwrap();
        times_generator(&set.iter().map(|me| weight(me) * **keys[usize::from(me - 1)].share.0).sum())
    };
    for set in [[1, 2, 3], [1, 2, 4], [1, 3, 4], [2, 3, 4]] {
        assert_eq!(Some(interpolate(&set)), decode_point(&keys[0].public_key));
        assert_ne!(encode_point(&interpolate(&set[1..])), keys[0].public_key);
    }
    assert_ne!(generate(2, 3, 1)[0].chain_code, generate(2, 3, 2)[0].chain_code);
}

#[test]
fn arguments_that_do_not_belong_together_blame_nobody() {
    let signers = Signers::dealt(&[1, 3]);
    let signer = || signers.signer(1, SESSION, Request::Later);
    let start = |signer: Signer<'_>| presign::start(&signer, &mut rng(1)).map(|(state, _)| state);
    assert_eq!(start(Signer { me: party(3), ..signer() }).err(), Some(Abort::Misuse));
    assert_eq!(start(Signer { public_key: &[2; 32], ..signer() }).err(), Some(Abort::Misuse));
    assert_eq!(start(signer()).unwrap().multiply(&Received::new()).err(), Some(Abort::Misuse));

    let mut hidden = signers.start(Request::Later).next(AwaitingExtensions::multiply).unwrap().hide().unwrap();
    assert_eq!([2, 3].map(|to| hidden.state(1).opening(party(to)).len()), [0, OPENING_BYTES]);
    assert_eq!(hidden.at(1, |hidden, _| hidden.open(&Received::new())).err(), Some(Abort::Misuse));
}
