//! Properties that no signature shows: what a party must not learn, and what must never repeat.

use super::cheaters::bob::{Bob, COLUMNS};
use super::rounds::{CHEATER, Fate, Node, Round, SESSION, Signers, VICTIM, offsets, party, rng, with_secrets};
use crate::base_ot::hash_to_curve;
use crate::block::Block;
use crate::curve::{decode_point, encode_point, encode_scalar, reduce, times_generator};
use crate::extension::{self, ExtensionId, Rows};
use crate::presign::{self, AwaitingExtensions, Request};
use crate::share::lagrange;
use crate::wire::Reader;
use crate::{Abort, Check};
use k256::ProjectivePoint;
use std::collections::{BTreeSet, HashSet};
use std::hash::Hash;
use std::sync::Barrier;
use tally_domain::Digest;
use tally_domain::digest::TaggedHash;

const DIRECTIONS: [(u8, u8); 2] = [(VICTIM, CHEATER), (CHEATER, VICTIM)];

fn count_distinct<T: Eq + Hash>(values: impl IntoIterator<Item = T>) -> usize {
    values.into_iter().collect::<HashSet<_>>().len()
}

/// With a hash times the generator in place of this function, Alice could compute both seeds of every base OT, and all
/// other tests would still pass. The expected points are from `mpc/tests/reference`, which implements RFC 9380 itself.
#[test]
fn base_ots_hash_to_the_curve_by_rfc_9380() {
    let generator = encode_point(&ProjectivePoint::GENERATOR);
    let hash = |index, bit| hex::encode(encode_point(&hash_to_curve(&SESSION, index, bit, &generator).unwrap()));
    assert_eq!(hash(0, 1), "02da0991810ba49059cfd09939b4a7169996f387d09f914709c3457f68d91fa77f");
    assert_eq!(hash(127, 0), "03c4357d7fd85c946c0c3be362e7bca5bce8ef2c7b98fe61ed15d3c3cf6219d3a9");
}

#[test]
fn alice_gets_exactly_one_of_bobs_seeds_and_a_restart_gives_other_secrets() {
    let mut peer = Node::new(CHEATER, VICTIM, 1);
    let mut seeds = Vec::new();
    let mut others = Vec::new();
    for process in [2, 3] {
        let [own, peers] = Node::new(VICTIM, CHEATER, process).pair_with(&mut peer);
        let own = &own.0[&party(CHEATER)];
        let peers = &peers.0[&party(VICTIM)];
        for (alice, bob) in [(own, peers), (peers, own)] {
            let (delta, chosen) = with_secrets(alice, |secrets| (secrets.alice.delta, secrets.alice.seeds.clone()));
            let pairs = with_secrets(bob, |secrets| secrets.bob.0.clone());
            let selected = pairs.iter().enumerate().map(|(i, pair)| pair[usize::from(delta >> i & 1 == 1)]);
            assert_eq!(chosen, Vec::from_iter(selected));
            seeds.extend(pairs.into_iter().flatten().chain([delta]));
            others.extend(with_secrets(alice, |secrets| [secrets.id.0, *secrets.zero]));
        }
    }
    assert_eq!(count_distinct(seeds), 2 * 2 * (256 + 1), "all seeds and every Δ differ");
    assert_eq!(count_distinct(others), 2 * 2, "the two nodes agree on the ID and on z, which are new each time");
}

/// Every extension here has the same choices x, so only the IDs keep the pads apart.
#[test]
fn no_pad_repeats_across_rows_columns_directions_or_presignatures() {
    let signers = Signers::dealt(&[VICTIM, CHEATER]);
    let mut pads = Vec::new();
    let mut blocks = Vec::new();
    for (session, (alice, bob)) in [SESSION, Digest([2; 32])].into_iter().flat_map(|id| DIRECTIONS.map(|way| (id, way)))
    {
        let x = [0, Block::MAX, 0x5a, 1 << 127, 7];
        let begun = signers.pairing(bob, alice).begin(&session, party(bob), party(alice), x).unwrap();
        let message = Reader::whole(party(bob), &begun.extension, extension::Message::read).unwrap();
        let parties = (party(alice), party(bob));
        let ots = signers.pairing(alice, bob).receive_extension(&session, parties, &begun.id.0, &message).unwrap();
        let alices = std::iter::zip(ots.rows.pads(0).to_vec(), ots.rows.pads(ots.delta).to_vec());
        for (j, ((for_zero, for_one), bobs)) in alices.zip(begun.ots.rows.pads(0).to_vec()).enumerate() {
            assert_eq!(bobs, if x[j / 128] >> (j % 128) & 1 == 1 { for_one } else { for_zero });
            pads.extend(for_zero.iter().chain(&for_one).map(encode_scalar));
        }
        blocks.extend_from_slice(begun.extension[..COLUMNS.len()].as_chunks::<16>().0);
    }
    assert_eq!(count_distinct(pads), 4 * 512 * 2 * 3);
    assert_eq!(count_distinct(blocks), 4 * 128 * 5, "the blocks of U");
}

/// A malicious Bob can make seeds and rows equal. The position and the transcript must then keep their hashes apart.
#[test]
fn equal_seeds_and_equal_rows_give_different_pads() {
    let ids = [(1, 1, 1, 2), (2, 1, 1, 2), (1, 2, 1, 2), (1, 1, 2, 1), (1, 1, 3, 2), (1, 1, 1, 3)];
    let blocks = ids.into_iter().flat_map(|(session, pairing, bob, alice)| {
        let id = ExtensionId::new(&Digest([session; 32]), &Digest([pairing; 32]), party(bob), party(alice));
        id.expand([0; 128].into_iter()).concat()
    });
    assert_eq!(count_distinct(blocks), 6 * 128 * 5);
    let rows = [(1, 1), (2, 1), (1, 2)].map(|(hash, checksums)| Rows::new(&[], &Digest([hash; 32]), &[checksums]));
    let pads = rows.iter().flat_map(|rows| rows.pads(0).concat());
    assert_eq!(count_distinct(pads.map(|pad| encode_scalar(&pad))), 3 * 512 * 3);
}

#[test]
fn nothing_before_the_opening_contains_a_secret_or_the_nonce_point() {
    let signers = Signers::dealt(&[VICTIM, CHEATER]);
    let mut round = signers.start(Request::Later);
    let round_1 = round.body(VICTIM, CHEATER).to_vec();
    let mut round = round.next(AwaitingExtensions::multiply).unwrap();
    let round_2 = round.body(VICTIM, CHEATER).to_vec();
    assert_eq!([round_1.len(), round_2.len()], [12_368, 49_314], "the lengths of section 8.4");
    let sent: HashSet<&[u8]> = round_1.windows(16).chain(round_2.windows(16)).collect();
    let is_sent = |bytes: &[u8; 32]| bytes.chunks(16).any(|half| sent.contains(half));
    let x_of = |point: ProjectivePoint| *encode_point(&point).last_chunk().unwrap();

    let state = &round.state(VICTIM).state;
    let own = &state.own;
    let peer = &state.peers[&party(CHEATER)];
    assert!(is_sent(&x_of(own.pk)) && is_sent(&x_of(times_generator(&peer.c[1]))), "the search finds pk and Γv");
    assert!(!is_sent(&x_of(own.big_r)) && !is_sent(&x_of(times_generator(&peer.c[0]))) && !is_sent(&own.salt));
    for scalar in [own.k, own.phi, own.sk, *peer.chi, *peer.mask, peer.c[0], peer.c[1], **signers.shares[&VICTIM].0] {
        assert!(!is_sent(&encode_scalar(&scalar)) && !is_sent(&encode_scalar(&-scalar)));
    }
    let delta = with_secrets(&peer.pairing, |secrets| secrets.alice.delta);
    assert!(peer.ots.x.iter().chain([&delta]).all(|block| !sent.contains(&block.to_le_bytes()[..])));
}

#[test]
fn a_share_of_zero_hides_the_key_share_in_each_session() {
    let signers = Signers::dealt(&[VICTIM, CHEATER]);
    let sent_pk = |session| {
        let (_, sent) =
            signers.start_session(session, Request::Later, 1).at(VICTIM, AwaitingExtensions::multiply).unwrap();
        decode_point(sent[&party(CHEATER)][offsets::PK..].first_chunk().unwrap()).unwrap()
    };
    let weight = lagrange(party(VICTIM), [party(CHEATER)].into_iter()).unwrap();
    let z = with_secrets(signers.pairing(VICTIM, CHEATER), |secrets| *secrets.zero);
    for session in [SESSION, Digest([2; 32])] {
        // Section 8.4: the signer with the lower index adds the term.
        let term = reduce(TaggedHash::new("tally/v1/ecdsa/zero-share").field(&z).field(&session.0).finish().0);
        assert_eq!(sent_pk(session), times_generator(&(weight * **signers.shares[&VICTIM].0 + term)));
    }
}

/// A session whose extension passes the check only if the given bit of Δ is clear.
fn guess(signers: &Signers, bit: u8) -> Round<AwaitingExtensions> {
    let mut round = signers.start_session(Digest([bit; 32]), Request::Later, bit.into());
    Bob::new(signers, &mut round).use_another_x(&[bit.into()], [1; 5]);
    round
}

fn answer(mut guess: Round<AwaitingExtensions>) -> Option<Abort> {
    guess.at(VICTIM, AwaitingExtensions::multiply).err()
}

fn bits_of_delta(signers: &Signers, value: Block) -> impl Iterator<Item = u8> + use<> {
    let delta = with_secrets(signers.pairing(VICTIM, CHEATER), |secrets| secrets.alice.delta);
    (0..128).filter(move |bit| delta >> bit & 1 == value)
}

#[test]
fn right_guesses_about_delta_are_answered_only_until_the_first_wrong_one() {
    let signers = Signers::dealt(&[VICTIM, CHEATER]);
    let right = Vec::from_iter(bits_of_delta(&signers, 0));
    let wrong = Vec::from_iter(bits_of_delta(&signers, 1));
    let answers = [right[0], wrong[0], right[1], wrong[1]].map(|bit| guess(&signers, bit)).map(answer);
    let [failed, refused] = [Check::Extension, Check::PairingAlive].map(|check| Some(check.failed(party(CHEATER))));
    assert_eq!(answers, [None, failed, refused, refused]);
    assert_eq!(presign::start(&signers.signer(VICTIM, SESSION, Request::Later), &mut rng(1)).err(), refused);
}

/// The order of the threads is unknown. In every order, exactly one wrong guess reaches the check.
#[test]
fn of_64_parallel_guesses_about_delta_only_one_wrong_one_is_answered() {
    let signers = Signers::dealt(&[VICTIM, CHEATER]);
    let wrong: BTreeSet<u8> = bits_of_delta(&signers, 1).collect();
    let guesses = Vec::from_iter((0..64).map(|bit| guess(&signers, bit)));
    let barrier = &Barrier::new(64);
    let answers: Vec<Option<Abort>> = std::thread::scope(|scope| {
        let send = |guess| {
            scope.spawn(move || {
                barrier.wait();
                answer(guess)
            })
        };
        Vec::from_iter(guesses.into_iter().map(send)).into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let [failed, refused] = [Check::Extension, Check::PairingAlive].map(|check| Some(check.failed(party(CHEATER))));
    for (bit, answer) in (0..).zip(&answers) {
        assert!([refused, failed.filter(|_| wrong.contains(&bit))].contains(answer), "bit {bit}: {answer:?}");
    }
    assert_eq!(answers.iter().filter(|answer| **answer == failed).count(), 1);
    assert_eq!(signers.fate(VICTIM, CHEATER), Fate::Destroyed);
}

#[test]
fn a_generator_that_repeats_gives_other_nonces_for_another_share_or_session() {
    let signers = Signers::dealt(&[VICTIM, CHEATER]);
    let nonces = [(VICTIM, SESSION), (CHEATER, SESSION), (VICTIM, Digest([2; 32]))].map(|(me, session)| {
        let (started, _) = presign::start(&signers.signer(me, session, Request::Later), &mut rng(1)).unwrap();
        [&started.0.own.k, &started.0.own.phi].map(encode_scalar)
    });
    assert_eq!(count_distinct(nonces.as_flattened()), 6);
}
