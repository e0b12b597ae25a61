//! New shares of an existing key, and bare shares.

use crate::harness::{Key, Machine, Packet, context, input, key_2_of_3, node, party, rng, run, to_packets};
use crate::signing::{reference_verify_ecdsa, reference_verify_ed25519};
use rand::RngExt as _;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::key::KeyRecord;
use tally_domain::{Epoch, PartyIndex, Scheme, Threshold};
use tally_mpc::fault::{BadMessage, FailedCheck, Misuse};
use tally_mpc::{BareShare, Fault, KeyShare, KeygenOutput, Progress, Protocol, Reshare, ResharePlan, reconstruct_key};

const SCHEMES: [Scheme; 3] = [Scheme::EcdsaSecp256k1, Scheme::Ed25519, Scheme::Taproot];
const ALL_DEAL: [(u8, u8); 3] = [(1, 1), (2, 2), (3, 3)];

impl Machine for Reshare {
    type Output = KeygenOutput;
    fn message(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Progress<KeygenOutput>, Fault> {
        Reshare::message(self, from, bytes)
    }
}

/// Starts all parties. A dealer is (index in the session, old index).
fn start(key: &Key, to: Threshold, dealers: &[(u8, u8)], seed: u64) -> (BTreeMap<PartyIndex, Reshare>, Vec<Packet>) {
    let dealers: BTreeMap<_, _> = dealers.iter().map(|(now, old)| (party(*now), party(*old))).collect();
    let parties: BTreeSet<_> = to.parties().chain(dealers.keys().copied()).collect();
    let session = context(Protocol::Reshare, key.record.scheme, key.record.threshold, &[], 0).id();
    let plan = ResharePlan { from: key.record.clone(), to, dealers };
    let (mut machines, mut queue, mut rng) = (BTreeMap::new(), Vec::new(), rng(seed));
    for me in parties {
        let share = plan.dealers.get(&me).map(|old| key.shares[old].bare());
        let (machine, first) = Reshare::start(plan.clone(), me, share.as_ref(), session, &mut rng).unwrap();
        machines.extend(machine.map(|machine| (me, machine)));
        queue.extend(to_packets(me, first));
    }
    (machines, queue)
}

fn reshare(key: &Key, (t, n): (u32, u32), dealers: &[(u8, u8)]) -> Key {
    let threshold = Threshold::new(t, n).unwrap();
    let (machines, queue) = start(key, threshold, dealers, key.record.epoch.0.into());
    let (mut records, mut shares) = (Vec::new(), BTreeMap::new());
    for (me, output) in run(machines, queue, 5, |_| {}) {
        let KeygenOutput { share, public_shares, transcript, .. } = output.unwrap();
        let (epoch, participants) = (Epoch(key.record.epoch.0 + 1), threshold.parties().map(node).collect());
        let record = KeyRecord { threshold, epoch, participants, public_shares, transcript, ..key.record.clone() };
        assert!(share.matches(&record, me));
        shares.insert(me, KeyShare::from_bytes(&share.to_bytes().unwrap()).unwrap());
        records.push(record);
    }
    assert_eq!(records, vec![records[0].clone(); n as usize]);
    Key { record: records.remove(0), shares }
}

/// Signs with the shares of `new`, and verifies under the child key of `old` with an independent library.
fn assert_signs_as(old: &Key, new: &Key, members: &[u8]) {
    let input = input(&[7; 32], "m/0/7");
    let (signature, child) = (new.sign(members, &input, 3).0, old.child(&input.path));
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
        let new = reshare(&old, (2, 3), &ALL_DEAL[..2]);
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
        let wide = reshare(&old, (3, 4), &[(2, 3), (5, 1)]);
        assert_signs_as(&old, &wide, &[1, 3, 4]);
        assert_signs_as(&old, &reshare(&wide, (2, 2), &[(3, 4), (4, 1), (5, 2)]), &[1, 2]);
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

#[test]
fn dealer_is_blamed_for_a_wrong_term_wrong_constant_or_longer_polynomial() {
    for scheme in SCHEMES {
        let key = key_2_of_3(scheme);
        let (to, culprit) = (key.record.threshold, party(2));
        let is_target = |packet: &Packet| (packet.from, packet.to) == (culprit, party(1));
        let dealing = |to, dealers| start(&key, to, dealers, 9).1.into_iter().find(is_target).unwrap();
        let fault = |forged: Packet| {
            let (mut machines, mut queue) = start(&key, to, &ALL_DEAL, 1);
            machines.retain(|me, _| *me == party(1));
            queue.retain(|packet| !is_target(packet));
            queue.push(forged);
            run(machines, queue, 1, |_| {}).remove(&party(1)).unwrap().err().unwrap()
        };
        let mut wrong = dealing(to, &ALL_DEAL);
        wrong.flip_from_end(16);
        assert_eq!(fault(wrong), Fault::Malicious { culprit, round: 1, what: FailedCheck::SecretShare });
        // This dealing is self-consistent, but uses the weight for a different set of dealers.
        let other = dealing(to, &ALL_DEAL[..2]);
        assert_eq!(fault(other), Fault::Malicious { culprit, round: 1, what: FailedCheck::ConstantTerm });
        let longer = dealing(Threshold::new(3, 3).unwrap(), &ALL_DEAL);
        assert_eq!(fault(longer), Fault::Violation { culprit, round: 1, what: BadMessage::Malformed });
        let mut random = rng(4);
        for _ in 0..40 {
            let mut changed = dealing(to, &ALL_DEAL);
            let at = random.random_range(0..changed.bytes.len());
            changed.bytes[at] ^= random.random_range(1..=u8::MAX);
            if at != 1 {
                assert_eq!(fault(changed).culprit(), Some(culprit), "byte {at}");
            }
        }
    }
}

#[test]
fn equivocating_dealer_yields_no_record_that_all_parties_would_sign() {
    let key = key_2_of_3(Scheme::Ed25519);
    let (machines, mut queue) = start(&key, key.record.threshold, &ALL_DEAL, 1);
    let at = queue.iter().position(|packet| (packet.from, packet.to) == (party(2), party(1))).unwrap();
    queue[at] = start(&key, key.record.threshold, &ALL_DEAL, 2).1.remove(at);
    let outputs = run(machines, queue, 1, |_| {});
    let transcript = |i| outputs[&party(i)].as_ref().unwrap().transcript;
    assert_ne!(transcript(1), transcript(3));
}
