//! Several signatures in one session.

use crate::harness::{Key, Machine, Packet, input, key_2_of_3, make_key, party, rng, run, to_packets};
use crate::signing::{reference_verify_ecdsa, reference_verify_ed25519};
use rand::RngExt as _;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::signatures::SIGNATURES_MAX;
use tally_domain::{PartyIndex, Scheme};
use tally_mpc::fault::{BadMessage, Misuse};
use tally_mpc::{
    BatchCombiner, BatchOffline, Fault, KeyShare, MESSAGE_MAX_BYTES, Presignatures, Progress, SignInput, batch,
};

struct Signer<'a>(BatchOffline, &'a KeyShare);

impl Machine for Signer<'_> {
    type Output = Presignatures;
    fn message(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Progress<Presignatures>, Fault> {
        let progress = self.0.message(self.1, from, bytes, &mut rng(1));
        if progress.is_err() {
            let again = self.0.message(self.1, from, bytes, &mut rng(1));
            assert_eq!(again.err(), Some(Fault::Caller { what: Misuse::Ended }), "a fault ends the whole batch");
        }
        progress
    }
}

pub type ByParty<T> = BTreeMap<PartyIndex, T>;

pub fn presign(
    key: &Key,
    members: &[u8],
    count: usize,
    seed: u64,
    tamper: impl FnMut(&mut Packet),
) -> ByParty<Result<Presignatures, Fault>> {
    let signers = key.signers(members);
    let (mut machines, mut queue) = (BTreeMap::new(), Vec::new());
    for p in signers.iter() {
        let (share, mut rng) = (&key.shares[&p], rng(seed * 1000 + u64::from(p.get())));
        let (machine, first) =
            BatchOffline::start(share, &signers, key.session(&signers, seed), count, &mut rng).unwrap();
        queue.extend(to_packets(p, first));
        machines.insert(p, Signer(machine, share));
    }
    run(machines, queue, seed, tamper)
}

fn inputs(count: usize) -> Vec<SignInput> {
    (0..count).map(|i| input(&[i as u8 / 2 + 1; 32], &format!("m/0/{}", i / 3))).collect()
}

fn partials(key: &Key, members: &[u8], inputs: &[SignInput], seed: u64) -> (Vec<BatchCombiner>, ByParty<Vec<u8>>) {
    let result = presign(key, members, inputs.len(), seed, |packet| assert!(packet.bytes.len() <= MESSAGE_MAX_BYTES));
    assert_eq!(result.values().map(|result| result.as_ref().unwrap().binding()).collect::<BTreeSet<_>>().len(), 1);
    let each = result.into_iter().map(|(p, result)| {
        let (combiner, bytes) =
            batch::partials(result.unwrap(), &key.shares[&p], &key.record.chain_code, inputs).unwrap();
        (combiner, (p, bytes))
    });
    each.collect()
}

#[test]
fn each_input_gets_its_own_signature_and_nonce_in_any_delivery_order() {
    let (ecdsa, ed25519) = (make_key(Scheme::EcdsaSecp256k1, 3, 3, 5), make_key(Scheme::Ed25519, 3, 3, 5));
    for (seed, (key, count)) in (0..).zip([(&ecdsa, 2), (&ecdsa, 8), (&ecdsa, 13), (&ed25519, SIGNATURES_MAX)]) {
        let inputs = inputs(count);
        let (mut combiners, partials) = partials(key, &[1, 2, 3], &inputs, seed);
        assert_eq!(combiners[0].add(party(3), &partials[&party(3)]), Ok(None));
        let signatures = combiners[0].add(party(2), &partials[&party(2)]).unwrap().unwrap();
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
    let (key, inputs) = (key_2_of_3(Scheme::Ed25519), inputs(1));
    let single = key.start_offline(&key.signers(&[1, 2]), 7).1;
    let result = presign(&key, &[1, 2], 1, 7, |packet| assert!(single.iter().any(|same| same.bytes == packet.bytes)));
    let binding = key.presignatures(&key.signers(&[1, 2]), 7)[&party(1)].binding();
    assert_eq!(result[&party(1)].as_ref().unwrap().binding(), binding);
    assert_eq!(partials(&key, &[1, 2], &inputs, 7).1, key.sign(&[1, 2], &inputs[0], 7).1);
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
        let mut result = presign(&key, &[1, 2], 2, 3, |packet| change(&mut packet.bytes));
        assert_eq!(
            result.remove(&party(1)).unwrap().err(),
            Some(Fault::Violation { culprit: party(2), round: 1, what })
        );
    }
}

#[test]
fn s_3_15_cheating_in_a_later_group_causes_a_ban_and_yields_no_presignature() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let mut result = presign(&key, &[1, 2], 6, 3, |packet| {
        // Group 1, round 1: in the OT extension of its last presignature.
        if packet.from == party(2) && (packet.bytes[0], packet.bytes[4]) == (1, 1) {
            packet.flip_from_end(5);
        }
    });
    assert_eq!(result.remove(&party(1)).unwrap().err().and_then(|fault| fault.party_to_ban()), Some(party(2)));
}

#[test]
fn modified_partials_never_combine_into_a_signature() {
    let (key, inputs, mut rng) = (key_2_of_3(Scheme::Taproot), inputs(3), rng(9));
    let good = partials(&key, &[1, 2], &inputs, 1).1;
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
