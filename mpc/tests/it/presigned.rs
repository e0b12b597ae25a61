//! Presignatures that are made before their request.

use crate::harness::{ByParty, Packet, faults, from_1, input, key_2_of_3, make_key, party, rng};
use crate::sessions::{Batch, Openings};
use crate::signing::{reference_verify_ecdsa, reference_verify_ed25519};
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, Scheme};
use tally_mpc::fault::{BadMessage, Misuse};
use tally_mpc::{Fault, Opening, Presigned, Protocol, Seed, batch};

const MEMBERS: [u8; 2] = [1, 3];

#[test]
fn partials_of_a_presignature_from_the_pool_combine_without_its_seeds() {
    for scheme in [Scheme::EcdsaSecp256k1, Scheme::Ed25519] {
        let key = key_2_of_3(scheme);
        let inputs = [input(&[9; 32], "m/0/7")];
        let all = key.presigned(&MEMBERS, 4, |_| {});
        assert_eq!(all[&party(1)].binding(), all[&party(3)].binding());
        let (_, partials) = key.partials(Openings::of(&all).open(all), &inputs);
        let signatures = batch::combine(&partials, &key.record, &key.signers(&MEMBERS), &inputs).unwrap();
        let verify = if scheme == Scheme::Ed25519 { reference_verify_ed25519 } else { reference_verify_ecdsa };
        verify(&key.child(&inputs[0].path), &inputs[0].message, &signatures[0]);
    }
}

#[test]
fn s_3_11_no_member_can_choose_its_seed_afterwards_or_leave_it_out() {
    for (scheme, round) in [(Scheme::EcdsaSecp256k1, 3), (Scheme::Ed25519, 2)] {
        let key = key_2_of_3(scheme);
        let opened_with = |change: fn(&mut ByParty<Opening>)| {
            let all = key.presigned(&MEMBERS, 4, |_| {});
            let mut openings = Openings::of(&all);
            change(&mut openings.seeds);
            faults(openings.open(all)).remove(&party(1))
        };
        let blamed = Some(Fault::Violation { culprit: party(3), round, what: BadMessage::Opening });
        assert_eq!(opened_with(|_| {}), None);
        assert_eq!(opened_with(|seeds| seeds.get_mut(&party(3)).unwrap()[0] ^= 1), blamed);
        assert_eq!(opened_with(|seeds| _ = seeds.insert(party(3), seeds[&party(1)])), blamed);
        let missing = Some(Fault::Caller { what: Misuse::MissingSigner });
        assert_eq!(opened_with(|seeds| _ = seeds.remove(&party(3))), missing);
    }
}

#[test]
fn nothing_that_a_presign_session_sends_contains_a_part_of_an_opening() {
    let key = make_key(Scheme::EcdsaSecp256k1, 3, 3, 5);
    let members = [1, 2, 3];
    let mut traffic = Vec::new();
    let all = key.presigned(&members, 4, |packet| traffic.extend_from_slice(&packet.bytes));
    let was_sent = |bytes: &[u8]| traffic.windows(bytes.len()).any(|window| window == bytes);
    let openings: Vec<_> = Openings::of(&all).nonces.into_values().flatten().collect();
    assert_eq!(openings.len(), 6);
    for (from, opening) in openings {
        let big_r = &opening[..33];
        let salt = &opening[33..65];
        let gamma_u = &opening[65..];
        // A point is searched by its x, which also finds its negative.
        assert!(!was_sent(&big_r[1..]) && !was_sent(salt) && !was_sent(&gamma_u[1..]), "opening of {from}");
        // The search does find the commitment to these values.
        let session = key.session(Protocol::Presign, &members, 4).digest();
        let commitment = TaggedHash::new("tally/v1/ecdsa/nonce-commitment").field(&session.0).field(&[from.get()]);
        assert!(was_sent(&commitment.field(big_r).field(salt).finish().0));
    }
}

#[test]
fn hidden_presignature_cannot_sign_without_the_peers_nonce_opening() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let hidden = key.presign(Batch::for_pool(&MEMBERS, 1, 4), |_| {}).remove(&party(1)).unwrap().unwrap();
    let fault = batch::partials(hidden, &key.shares[&party(1)], &key.record.chain_code, &[input(&[9; 32], "m")]).err();
    assert_eq!(fault, Some(Fault::Caller { what: Misuse::MissingSigner }));

    let all = key.presigned(&MEMBERS, 5, |_| {});
    let mut openings = Openings::of(&all);
    openings.nonces.get_mut(&party(1)).unwrap().clear();
    let malformed = Fault::Violation { culprit: party(3), round: 3, what: BadMessage::Malformed };
    assert_eq!(faults(openings.open(all)), [(party(1), malformed)].into());
}

#[test]
fn nonce_opening_for_a_presignature_that_has_none_is_refused() {
    let key = key_2_of_3(Scheme::Ed25519);
    let all = key.presigned(&MEMBERS, 5, |_| {});
    let mut openings = Openings::of(&all);
    openings.nonces.get_mut(&party(1)).unwrap().insert(party(3), vec![2; 98]);
    let malformed = Fault::Violation { culprit: party(3), round: 2, what: BadMessage::Malformed };
    assert_eq!(faults(openings.open(all)), [(party(1), malformed)].into());
}

/// Votes carry the binding, so these signers never get a certificate, and compute no partial signature.
#[test]
fn two_commitments_for_two_peers_give_them_different_bindings() {
    let key = make_key(Scheme::EcdsaSecp256k1, 3, 3, 5);
    // The commitment follows the pairing's ID.
    let equivocate = |packet: &mut Packet| {
        if packet.to == party(2) {
            packet.flip(32);
        }
    };
    let all = key.presigned(&[1, 2, 3], 4, from_1(1, equivocate));
    assert_eq!(all[&party(1)].binding(), all[&party(3)].binding());
    assert_ne!(all[&party(2)].binding(), all[&party(3)].binding());
}

#[test]
fn ecdsa_presignature_takes_at_most_65_kb_for_each_signer_and_peer() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let mut bytes = 0;
    key.pair(&MEMBERS);
    let all =
        key.presigned(&MEMBERS, 4, |packet| bytes += if packet.from == party(1) { packet.bytes.len() } else { 0 });
    // The offer, the seed and its commitment, and the nonce opening travel outside the rounds.
    bytes += key.handshake(1, &MEMBERS).offer(party(3)).len() + 2 * 32 + all[&party(1)].nonce_opening(party(3)).len();
    assert!((60_000..=65_000).contains(&bytes), "{bytes}");
}

#[test]
fn seeds_are_checked_before_any_nonce_opening() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let all = key.presigned(&MEMBERS, 4, |_| {});
    let mut openings = Openings::of(&all);
    openings.seeds.get_mut(&party(3)).unwrap()[0] ^= 1;
    // The salt follows the 33 bytes of the nonce point. A wrong salt alone would cause a ban.
    openings.nonces.get_mut(&party(1)).unwrap().get_mut(&party(3)).unwrap()[33] ^= 1;

    let wrong_seed = Fault::Violation { culprit: party(3), round: 3, what: BadMessage::Opening };
    assert_eq!(faults(openings.open(all)).remove(&party(1)), Some(wrong_seed));
}

#[test]
fn presignature_enters_the_pool_only_with_its_own_seed_and_every_signers_commitment() {
    let key = key_2_of_3(Scheme::Ed25519);
    let seed_of = |i: u8| Seed::random(&mut rng(i.into()));
    let commitment_of = |i: u8| (party(i), vec![seed_of(i).commitment(party(i))]);
    let join_at_1 = |seeds: Vec<Seed>, commitments: ByParty<Vec<Digest>>| {
        let presignatures = key.presign(Batch::for_pool(&MEMBERS, 1, 4), |_| {}).remove(&party(1)).unwrap().unwrap();
        Presigned::from_batch(presignatures, Scheme::Ed25519, seeds, &commitments).err()
    };
    let both = || ByParty::from(MEMBERS.map(commitment_of));
    assert_eq!(join_at_1(vec![seed_of(1)], both()), None);

    let refused = Some(Fault::Caller { what: Misuse::Count });
    assert_eq!(join_at_1(Vec::new(), both()), refused, "no seed");
    assert_eq!(join_at_1(vec![seed_of(3)], both()), refused, "another seed");
    assert_eq!(join_at_1(vec![seed_of(1)], [commitment_of(1)].into()), refused, "no list from the peer");
    assert_eq!(join_at_1(vec![seed_of(1)], [commitment_of(1), (party(3), Vec::new())].into()), refused, "empty list");
}
