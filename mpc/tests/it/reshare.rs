//! New shares of an existing key, and bare shares.

use crate::harness::{ByParty, Key, Packet, Tape, faults, input, key_2_of_3, party, rng, run};
use crate::signing::{reference_verify_ecdsa, reference_verify_ed25519, scalar};
use k256::Scalar;
use rand::RngExt as _;
use tally_domain::{Edition, Scheme, Threshold};
use tally_mpc::fault::{BadMessage, Disagreement, FailedCheck, Misuse};
use tally_mpc::{
    BareShare, Channel, Fault, HEADER_BYTES, KeyShare, Outgoing, Protocol, Reshare, ResharePlan, reconstruct_key,
};

const SCHEMES: [Scheme; 3] = [Scheme::EcdsaSecp256k1, Scheme::Ed25519, Scheme::Taproot];
const ALL_DEAL: &[(u8, u8)] = &[(1, 1), (2, 2), (3, 3)];
const TWO_DEAL: &[(u8, u8)] = &[(1, 1), (2, 2)];

/// Signs with the shares of `new`, and verifies under the child key of `old` with an independent library.
pub fn assert_signs_as(old: &Key, new: &Key, members: &[u8]) {
    let input = input(&[7; 32], "m/0/7");
    let signature = new.sign(members, &input, 3).0;
    let child = old.child(&input.path);
    match old.record.scheme {
        Scheme::EcdsaSecp256k1 => reference_verify_ecdsa(&child, &input.message, &signature),
        Scheme::Ed25519 => reference_verify_ed25519(&child, &input.message, &signature),
        Scheme::Taproot => {
            let key = secp256k1::XOnlyPublicKey::from_byte_array(child.try_into().unwrap()).unwrap();
            let signature = secp256k1::schnorr::Signature::from_byte_array(signature.to_bytes());
            secp256k1::SECP256K1.verify_schnorr(&signature, &input.message, &key).unwrap();
        }
    }
}

#[test]
fn repair_preserves_addresses_for_every_pair_and_old_and_new_shares_do_not_combine() {
    for scheme in SCHEMES {
        let old = key_2_of_3(scheme);
        let new = old.reshare((2, 3), TWO_DEAL);
        [[1, 2], [1, 3], [2, 3]].iter().for_each(|members| assert_signs_as(&old, &new, members));
        // An attacker would not check that the shares belong to the same key record.
        let mut mixed = new.record.clone();
        mixed.public_shares[2] = old.record.public_shares[2].clone();
        let take = |key: &Key, i| BareShare::new(&mixed, party(i), &key.shares[&party(i)].bare().scalar()).unwrap();
        assert!(reconstruct_key(&mixed, &[take(&new, 1), take(&new, 2)]).is_ok());
        let joined = reconstruct_key(&mixed, &[take(&new, 1), take(&old, 3)]);
        assert_eq!(joined.err(), Some(Fault::Caller { what: Misuse::BadPublicKey }));
    }
}

#[test]
fn key_is_reshared_to_more_nodes_and_then_to_two_new_nodes() {
    for scheme in SCHEMES {
        let old = key_2_of_3(scheme);
        let wide = old.reshare((3, 4), &[(2, 3), (5, 1)]);
        assert_signs_as(&old, &wide, &[1, 3, 4]);
        assert_signs_as(&old, &wide.reshare((2, 2), &[(3, 4), (4, 1), (5, 2)]), &[1, 2]);
    }
}

#[test]
fn t_raw_shares_reconstruct_the_key_and_fewer_do_not() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let bare = |i| key.shares[&party(i)].bare();
    let secret = reconstruct_key(&key.record, &[bare(3), bare(1)]).unwrap();
    let secret = secp256k1::SecretKey::from_byte_array(secret.expose().try_into().unwrap()).unwrap();
    assert_eq!(secret.public_key(secp256k1::SECP256K1).serialize().to_vec(), key.record.public_key);
    for few in [vec![bare(1)], vec![bare(1), bare(1)]] {
        assert_eq!(reconstruct_key(&key.record, &few).err(), Some(Fault::Caller { what: Misuse::Count }));
    }
    let stored = bare(1).to_bytes();
    assert!(BareShare::from_bytes(&key.record, party(1), &stored).is_ok());
    assert!(BareShare::from_bytes(&key.record, party(2), &stored).is_err());
    assert!(KeyShare::from_bytes(&stored).is_err(), "a bare share cannot sign");
}

/// The message of `from` to holder 1, in a reshare to t of 3.
fn dealing(key: &Key, t: u32, dealers: &[(u8, u8)], from: u8) -> Packet {
    let (_, queue) = key.start_reshare(Threshold::new(t, 3).unwrap(), dealers, &mut rng(9));
    queue.into_iter().find(|packet| (packet.from, packet.to) == (party(from), party(1))).unwrap()
}

/// Runs only holder 1, and returns its fault.
fn fault_at_1((mut machines, queue): (ByParty<Reshare>, Vec<Packet>)) -> Fault {
    machines.retain(|me, _| *me == party(1));
    faults(run(machines, queue, 1, |_| {}))[&party(1)]
}

/// The fault of holder 1 in a reshare to t of 3, when `forged` replaces its sender's message.
fn fault_with(key: &Key, t: u32, dealers: &[(u8, u8)], forged: Packet) -> Fault {
    let (machines, mut queue) = key.start_reshare(Threshold::new(t, 3).unwrap(), dealers, &mut rng(1));
    queue.retain(|packet| packet.from != forged.from);
    queue.push(forged);
    fault_at_1((machines, queue))
}

#[test]
fn dealer_is_blamed_for_a_wrong_term_a_wrong_constant_or_any_changed_byte() {
    for scheme in SCHEMES {
        let key = key_2_of_3(scheme);
        let culprit = party(2);
        let good = dealing(&key, 2, ALL_DEAL, 2);
        let fault = |forged| fault_with(&key, 2, ALL_DEAL, forged);
        let mut wrong = good.clone();
        wrong.flip_from_end(16);
        assert_eq!(fault(wrong), Fault::Malicious { culprit, round: 1, what: FailedCheck::SecretShare });
        // This dealing is self-consistent, but uses the weight for a different set of dealers.
        let other = dealing(&key, 2, TWO_DEAL, 2);
        assert_eq!(fault(other), Fault::Malicious { culprit, round: 1, what: FailedCheck::ConstantTerm });
        let mut random = rng(4);
        for _ in 0..40 {
            let mut changed = good.clone();
            let at = random.random_range(0..changed.bytes.len());
            changed.bytes[at] ^= random.random_range(1..=u8::MAX);
            assert_eq!(fault(changed).culprit(), Some(culprit), "byte {at}");
        }
    }
}

#[test]
fn dealing_of_another_degree_or_role_or_with_an_invalid_value_is_malformed() {
    for scheme in SCHEMES {
        let key = key_2_of_3(scheme);
        let point_bytes = key.record.public_key.len();
        let changed = |change: &dyn Fn(&mut [u8])| {
            let mut packet = dealing(&key, 2, ALL_DEAL, 3);
            change(&mut packet.bytes[HEADER_BYTES..]);
            packet
        };
        for (case, t, dealers, forged) in [
            ("longer polynomial", 2, ALL_DEAL, dealing(&key, 3, ALL_DEAL, 3)),
            ("shorter polynomial", 3, ALL_DEAL, dealing(&key, 2, ALL_DEAL, 3)),
            ("a dealer does not deal", 2, ALL_DEAL, dealing(&key, 2, TWO_DEAL, 3)),
            ("another holder deals", 2, TWO_DEAL, dealing(&key, 2, ALL_DEAL, 3)),
            // On Ed25519, zeros encode a point of order four.
            ("invalid point", 2, ALL_DEAL, changed(&|body| body[4 + point_bytes..][..point_bytes].fill(0))),
            ("term not below the order", 2, ALL_DEAL, changed(&|body| body.last_chunk_mut::<32>().unwrap().fill(0xff))),
        ] {
            let malformed = Fault::Violation { culprit: party(3), round: 1, what: BadMessage::Malformed };
            assert_eq!(fault_with(&key, t, dealers, forged), malformed, "{scheme}: {case}");
        }
    }
}

#[test]
fn dealer_that_knows_the_other_polynomial_cannot_lower_the_degree_or_make_a_share_zero() {
    for scheme in [Scheme::EcdsaSecp256k1, Scheme::Taproot] {
        let key = key_2_of_3(scheme);
        let secret = reconstruct_key(&key.record, &[1, 2].map(|i| key.shares[&party(i)].bare())).unwrap();
        // Each dealer draws one coefficient, and the joint polynomial is `secret + slope * x`.
        for slope in [Scalar::ZERO, -scalar(secret.expose()) * Scalar::from(3_u32).invert().unwrap()] {
            let mut tape = Tape::new([Scalar::ONE, slope - Scalar::ONE].into_iter().flat_map(|a| a.to_bytes()));
            let fault = fault_at_1(key.start_reshare(key.record.threshold, TWO_DEAL, &mut tape));
            assert_eq!(fault, Fault::Mismatch { round: 1, what: Disagreement::PublicKey }, "{scheme}");
        }
    }
}

#[test]
fn dealings_must_add_up_to_the_public_key_of_the_record() {
    for scheme in SCHEMES {
        // Each dealing matches its old public share, but those do not belong to the record's public key.
        let key = key_2_of_3(scheme);
        let mut from = key.record.clone();
        from.public_key = from.public_shares[0].clone();
        let dealers = TWO_DEAL.iter().map(|(now, old)| (party(*now), party(*old))).collect();
        let plan = ResharePlan { to: Threshold::new(2, 2).unwrap(), from, dealers };
        let start = |i: u8| {
            let share = BareShare::new(&plan.from, party(i), &key.shares[&party(i)].bare().scalar()).unwrap();
            let session = key.session(Protocol::Reshare, &[], 0);
            Reshare::start(plan.clone(), party(i), Some(&share), session, &mut rng(i.into())).unwrap()
        };
        let fault = start(1).0.unwrap().message(party(2), &start(2).1[0].bytes).err();
        assert_eq!(fault, Some(Fault::Mismatch { round: 1, what: Disagreement::PublicKey }), "{scheme}");
    }
}

#[test]
fn equivocating_dealer_yields_no_record_that_all_parties_would_sign() {
    for scheme in SCHEMES {
        let key = key_2_of_3(scheme);
        let (machines, mut queue) = key.start_reshare(key.record.threshold, ALL_DEAL, &mut rng(1));
        let at = queue.iter().position(|packet| (packet.from, packet.to) == (party(2), party(1))).unwrap();
        queue[at] = dealing(&key, 2, ALL_DEAL, 2);
        let outputs = run(machines, queue, 1, |_| {});
        let transcript = |i| outputs[&party(i)].as_ref().unwrap().transcript;
        assert_eq!(transcript(2), transcript(3));
        assert_ne!(transcript(1), transcript(3));
    }
}

#[test]
fn reshare_starts_only_with_t_distinct_old_holders_and_the_share_that_the_plan_expects() {
    let key = key_2_of_3(Scheme::Ed25519);
    let start_1 = |dealers: &[(u8, u8)], share: Option<&BareShare>| {
        let dealers = dealers.iter().map(|(now, old)| (party(*now), party(*old))).collect();
        let plan = ResharePlan { from: key.record.clone(), to: key.record.threshold, dealers };
        Reshare::start(plan, party(1), share, key.session(Protocol::Reshare, &[], 0), &mut rng(1)).err()
    };
    let own = key.shares[&party(1)].bare();
    assert_eq!(start_1(TWO_DEAL, Some(&own)), None);

    let count = Some(Fault::Caller { what: Misuse::Count });
    assert_eq!(start_1(&[(1, 1)], Some(&own)), count, "one dealer");
    assert_eq!(start_1(&[(1, 1), (2, 2), (3, 2)], Some(&own)), count, "an old holder deals twice");
    assert_eq!(start_1(&[(1, 1), (2, 2), (3, 4)], Some(&own)), count, "a dealer held no share");

    let other_key = Some(Fault::Caller { what: Misuse::OtherKey });
    let of_party_2 = key.shares[&party(2)].bare();
    let of_next_epoch = key.reshare((2, 3), ALL_DEAL).shares[&party(1)].bare();
    assert_eq!(start_1(TWO_DEAL, None), other_key, "a dealer has no share");
    assert_eq!(start_1(&[(2, 2), (3, 3)], Some(&own)), other_key, "the party is no dealer");
    assert_eq!(start_1(TWO_DEAL, Some(&of_party_2)), other_key, "another party's share");
    assert_eq!(start_1(TWO_DEAL, Some(&of_next_epoch)), other_key, "another epoch's share");
}

#[test]
fn invalid_public_share_in_the_old_record_ends_the_reshare_and_names_nobody() {
    for scheme in SCHEMES {
        let key = key_2_of_3(scheme);
        let to = Threshold::new(2, 2).unwrap();
        let (_, queue) = key.start_reshare(to, TWO_DEAL, &mut rng(1));
        let honest = queue.into_iter().find(|packet| packet.from == party(2)).unwrap();

        let mut from = key.record.clone();
        from.public_shares[1].fill(0);
        let share = BareShare::new(&from, party(1), &key.shares[&party(1)].bare().scalar()).unwrap();
        let plan = ResharePlan { from, to, dealers: [(party(1), party(1)), (party(2), party(2))].into() };
        let session = key.session(Protocol::Reshare, &[], 0);
        let mut holder = Reshare::start(plan, party(1), Some(&share), session, &mut rng(1)).unwrap().0.unwrap();

        for what in [Misuse::BadPublicKey, Misuse::Ended] {
            assert_eq!(holder.message(party(2), &honest.bytes).err(), Some(Fault::Caller { what }), "{scheme}");
        }
    }
}

/// The connected channels of three parties.
fn channels(edition: Edition) -> ByParty<Channel> {
    let mut channels = ByParty::new();
    let mut nonces = ByParty::new();
    for i in 1..=3_u8 {
        let (channel, nonce) = Channel::new(edition, &mut rng(i.into()));
        channels.insert(party(i), channel);
        nonces.insert(party(i), nonce);
    }
    for channel in channels.values_mut() {
        channel.connect(&nonces);
    }
    channels
}

/// The bytes that leave the packet's sender.
fn encrypt(channels: &ByParty<Channel>, packet: &Packet) -> Vec<u8> {
    let frame = Outgoing { to: packet.to, bytes: packet.bytes.clone() };
    channels[&packet.from].encrypt(vec![frame]).unwrap().remove(0).bytes
}

#[test]
fn dealt_value_is_encrypted_for_its_receiver_from_edition_4() {
    let plain = dealing(&key_2_of_3(Scheme::Ed25519), 2, ALL_DEAL, 2);
    assert_eq!(encrypt(&channels(Edition::Three), &plain), plain.bytes);

    let channels = channels(Edition::Four);
    let sent = encrypt(&channels, &plain);
    let dealt_value = &plain.bytes[plain.bytes.len() - 32..];
    assert!(sent.windows(32).all(|window| window != dealt_value));
    assert_eq!(channels[&party(1)].decrypt(party(2), &sent).unwrap().to_vec(), plain.bytes);

    let malformed = |culprit| Some(Fault::Violation { culprit, round: 1, what: BadMessage::Malformed });
    assert_eq!(channels[&party(3)].decrypt(party(2), &sent).err(), malformed(party(2)), "another receiver");
    assert_eq!(channels[&party(1)].decrypt(party(3), &sent).err(), malformed(party(3)), "another sender");
    assert_eq!(channels[&party(1)].decrypt(party(2), &plain.bytes).err(), malformed(party(2)), "not encrypted");
}

#[test]
fn changed_or_truncated_encrypted_frame_names_its_sender_without_a_ban() {
    let channels = channels(Edition::Four);
    let sent = encrypt(&channels, &dealing(&key_2_of_3(Scheme::Ed25519), 2, ALL_DEAL, 2));
    for at in 0..sent.len() {
        let mut changed = sent.clone();
        changed[at] ^= 1;
        for frame in [changed.as_slice(), &sent[..at]] {
            let fault = channels[&party(1)].decrypt(party(2), frame).err().unwrap();
            assert_eq!((fault.culprit(), fault.party_to_ban()), (Some(party(2)), None), "byte {at}");
        }
    }
}

/// Both directions have the same X25519 secret and the same nonce, so only the header separates their keys.
#[test]
fn two_directions_of_a_channel_have_different_keys() {
    let channels = channels(Edition::Four);
    let key = key_2_of_3(Scheme::Ed25519);
    let (_, queue) = key.start_reshare(Threshold::new(2, 2).unwrap(), TWO_DEAL, &mut rng(1));
    let key_stream = |packet: &Packet| -> Vec<u8> {
        let sent = encrypt(&channels, packet);
        sent.iter().zip(&packet.bytes).skip(HEADER_BYTES).map(|(cipher, plain)| cipher ^ plain).collect()
    };
    assert_eq!(queue.len(), 2);
    assert_ne!(key_stream(&queue[0]), key_stream(&queue[1]));
}
