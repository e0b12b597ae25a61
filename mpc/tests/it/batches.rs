//! Several signatures in one session.

use crate::harness::{input, key_2_of_3, make_key, party, rng, run};
use crate::sessions::Batch;
use crate::signing::{reference_verify_ecdsa, reference_verify_ed25519};
use rand::RngExt as _;
use std::collections::BTreeSet;
use tally_domain::Scheme;
use tally_mpc::batch::{FROST_GROUP, PRESIGNATURES_MAX};
use tally_mpc::fault::{BadMessage, Misuse};
use tally_mpc::{Fault, MESSAGE_MAX_BYTES, SignInput, batch, partial};

pub fn inputs(count: usize) -> Vec<SignInput> {
    (0..count).map(|i| input(&[i as u8 / 2 + 1; 32], &format!("m/0/{}", i / 3))).collect()
}

#[test]
fn each_input_gets_its_own_signature_and_nonce_in_any_delivery_order() {
    let ecdsa = make_key(Scheme::EcdsaSecp256k1, 3, 3, 5);
    let ed25519 = make_key(Scheme::Ed25519, 3, 3, 5);
    for (seed, (key, count)) in (0..).zip([(&ecdsa, 2), (&ecdsa, 8), (&ecdsa, 13), (&ed25519, 2 * FROST_GROUP + 1)]) {
        let inputs = inputs(count);
        let presignatures =
            key.presign(Batch::new(&[1, 2, 3], count, seed), |packet| assert!(packet.bytes.len() <= MESSAGE_MAX_BYTES));
        let (signatures, partials) = key.sign_with(presignatures, &inputs);
        let verify =
            if key.record.scheme == Scheme::Ed25519 { reference_verify_ed25519 } else { reference_verify_ecdsa };
        inputs
            .iter()
            .zip(&signatures)
            .for_each(|(input, result)| verify(&key.child(&input.path), &input.message, result));
        assert_eq!(signatures.iter().map(|s| s.to_bytes()[..32].to_vec()).collect::<BTreeSet<_>>().len(), count);
        assert_eq!(batch::combine(&partials, &key.record, &key.signers(&[1, 2, 3]), &inputs), Ok(signatures));
    }
}

#[test]
fn batch_of_one_is_encoded_like_a_single_signature() {
    let key = key_2_of_3(Scheme::Ed25519);
    let inputs = inputs(1);
    let (machines, queue) = key.start_offline(&[1, 2], 7);
    let all =
        key.presign(Batch::new(&[1, 2], 1, 7), |packet| assert!(queue.iter().any(|same| same.bytes == packet.bytes)));
    let single = run(machines, queue, 7, |_| {}).remove(&party(1)).unwrap().unwrap();
    assert_eq!(all[&party(1)].as_ref().unwrap().binding(), single.binding());
    let (_, bytes) = partial(single, &key.shares[&party(1)], &key.record.chain_code, &inputs[0]).unwrap();
    assert_eq!(key.partials(all, &inputs).1[&party(1)], bytes);
}

#[test]
fn messages_that_mismatch_the_batch_are_blamed_on_the_sender() {
    let key = key_2_of_3(Scheme::Taproot);
    type Change = fn(&mut Vec<u8>);
    let changes: [(Change, _); 6] = [
        (|b| b.clear(), BadMessage::Malformed),
        (|b| b.push(0), BadMessage::Malformed),
        (|b| b.truncate(b.len() / 2 + 1), BadMessage::Malformed),
        (|b| b[0] = 1, BadMessage::OutOfTurn),
        (|b| b.resize(MESSAGE_MAX_BYTES + 1, 0), BadMessage::Oversized),
        // Each presignature has a session of its own, so the two parts cannot change places.
        (|b| *b = [&b[..1], &b[b.len() / 2 + 1..], &b[1..=b.len() / 2]].concat(), BadMessage::OtherSession),
    ];
    for (change, what) in changes {
        let mut result = key.presign(Batch::new(&[1, 2], 2, 3), |packet| change(&mut packet.bytes));
        assert_eq!(
            result.remove(&party(1)).unwrap().err(),
            Some(Fault::Violation { culprit: party(2), round: 1, what })
        );
    }
}

#[test]
fn s_3_15_cheating_in_a_later_group_causes_a_ban_and_yields_no_presignature() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let mut result = key.presign(Batch::new(&[1, 2], 6, 3), |packet| {
        // Group 1, round 1: in the OT extension of its last presignature.
        if packet.from == party(2) && packet.step(6) == 3 {
            packet.flip_from_end(5);
        }
    });
    assert_eq!(result.remove(&party(1)).unwrap().err().and_then(|fault| fault.party_to_ban()), Some(party(2)));
}

#[test]
fn modified_partials_never_combine_into_a_signature() {
    let key = key_2_of_3(Scheme::Taproot);
    let inputs = inputs(3);
    let mut rng = rng(9);
    let good = key.partials(key.presign(Batch::new(&[1, 2], 3, 1), |_| {}), &inputs).1;
    let combine = |partials, inputs| batch::combine(&partials, &key.record, &key.signers(&[1, 2]), inputs);
    assert!(combine(good.clone(), &inputs).is_ok());
    let reversed: Vec<_> = inputs.iter().rev().cloned().collect();
    assert!(combine(good.clone(), &reversed).is_err() && combine(good.clone(), &inputs[..2]).is_err());
    for iteration in 0..200 {
        let mut changed = good.clone();
        let bytes = changed.get_mut(&party(2)).unwrap();
        let at = rng.random_range(0..bytes.len());
        if iteration % 4 == 0 {
            bytes.truncate(at)
        } else {
            bytes[at] ^= 1 << rng.random_range(0..8)
        }
        assert!(combine(changed, &inputs).is_err(), "turn {iteration}, byte {at}");
    }
}

#[test]
fn batch_has_a_bounded_size_and_one_presignature_for_each_input() {
    let key = key_2_of_3(Scheme::Ed25519);
    let refused = Some(Fault::Caller { what: Misuse::Count });
    for count in [0, PRESIGNATURES_MAX + 1] {
        assert_eq!(key.start_signer(Batch::new(&[1, 2], count, 1), party(1), None).err(), refused, "{count}");
    }

    for count in [1, 3] {
        let two = key.presign(Batch::new(&[1, 2], 2, 1), |_| {}).remove(&party(1)).unwrap().unwrap();
        let fault = batch::partials(two, &key.shares[&party(1)], &key.record.chain_code, &inputs(count)).err();
        assert_eq!(fault, refused, "{count} inputs");
    }
}

/// An ECDSA group has four presignatures. Group 255 begins with the same byte as a pairing setup, and group 256 has
/// the number 0 again.
#[test]
fn ecdsa_batch_continues_after_group_255() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let count = 256 * 4 + 1;
    let presignatures = key.presign(Batch::new(&[1, 2], count, 1), |_| {});
    let (signatures, _) = key.sign_with(presignatures, &inputs(count));
    assert_eq!(signatures.iter().map(|s| s.to_bytes()[..32].to_vec()).collect::<BTreeSet<_>>().len(), count);
}
