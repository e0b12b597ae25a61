//! Tests how honest parties respond when party 1 deviates from the protocol.

use crate::harness::{
    ByParty, Key, Machine, Packet, Signer, faults, from_1, key_2_of_3, party, rng, run, start_keygen,
};
use crate::sessions::Batch;
use tally_domain::{Scheme, Threshold};
use tally_mpc::fault::{BadMessage, Disagreement, FailedCheck, Misuse};
use tally_mpc::{Check, Fault, HEADER_BYTES, MESSAGE_MAX_BYTES, Offline, Progress, Protocol};

const ALL: [Scheme; 3] = [Scheme::EcdsaSecp256k1, Scheme::Ed25519, Scheme::Taproot];

/// Runs a 2-of-`n` key generation, and returns the faults.
fn keygen(scheme: Scheme, n: u32, tamper: impl FnMut(&mut Packet)) -> ByParty<Fault> {
    let (machines, queue) = start_keygen(scheme, Threshold::new(2, n).unwrap(), 31);
    faults(run(machines, queue, 5, tamper))
}

#[test]
fn s_3_24_keygen_equivocation_is_detected_by_all_parties_without_assigning_blame() {
    for scheme in ALL {
        // The last bytes of FROST's round 1 are entropy, the first of ECDSA's a commitment.
        let equivocate = |packet: &mut Packet| match scheme {
            _ if packet.to != party(2) => {}
            Scheme::Ed25519 | Scheme::Taproot => packet.flip_from_end(1),
            Scheme::EcdsaSecp256k1 => packet.flip(0),
        };
        let faults = keygen(scheme, 3, from_1(1, equivocate));
        let what =
            if scheme == Scheme::EcdsaSecp256k1 { Disagreement::Ecdsa(Check::Echo) } else { Disagreement::Broadcast };
        assert_eq!(faults.get(&party(2)), Some(&Fault::Mismatch { round: 2, what }), "{scheme}");
        assert_eq!(faults.get(&party(3)), Some(&Fault::Mismatch { round: 2, what }), "{scheme}");
        assert!(faults.values().all(|fault| fault.party_to_ban().is_none()));
    }
}

#[test]
fn s_3_14_bad_proofs_and_shares_in_frost_key_generation_name_the_cheater() {
    // z of the Schnorr proof lies before the 32 bytes of entropy. Scalars of secp256k1 are big-endian: their lowest byte
    // is the last.
    for (scheme, round, from_end, what) in [
        (Scheme::Ed25519, 1, 64, FailedCheck::Proof),
        (Scheme::Ed25519, 2, 32, FailedCheck::SecretShare),
        (Scheme::Taproot, 1, 33, FailedCheck::Proof),
        (Scheme::Taproot, 2, 1, FailedCheck::SecretShare),
    ] {
        let faults = keygen(scheme, 2, from_1(round, |packet| packet.flip_from_end(from_end)));
        let fault = Fault::Malicious { culprit: party(1), round, what };
        assert_eq!(faults.get(&party(2)), Some(&fault), "{scheme} round {round}");
        assert_eq!(fault.party_to_ban(), Some(party(1)));
    }
}

/// Returns the fault that signer 2 reports for a modified round 1 message from signer 1.
fn fault_at_receiver(key: &Key, change: impl FnOnce(&mut Vec<u8>)) -> Option<Fault> {
    key.pair(&[1, 2]);
    let (mut machines, queue) = key.start_batch(Batch::new(&[1, 2], 1, 51));
    let mut bytes = queue.into_iter().find(|l| l.from == party(1)).unwrap().bytes;
    change(&mut bytes);
    machines.get_mut(&party(2)).unwrap().message(party(1), &bytes).err()
}

#[test]
fn s_3_21_malformed_oversized_and_misaddressed_messages_end_the_session_without_a_ban() {
    for scheme in ALL {
        let key = key_2_of_3(scheme);
        let violation = |what| Some(Fault::Violation { culprit: party(1), round: 1, what });
        assert_eq!(fault_at_receiver(&key, |b| b.push(0)), violation(BadMessage::Malformed), "trailing");
        assert_eq!(fault_at_receiver(&key, |b| b.truncate(b.len() - 1)), violation(BadMessage::Malformed), "cut");
        assert_eq!(fault_at_receiver(&key, |b| b.truncate(HEADER_BYTES)), violation(BadMessage::Malformed), "no body");
        assert_eq!(fault_at_receiver(&key, |b| b.truncate(10)), violation(BadMessage::Malformed), "half a header");
        assert_eq!(fault_at_receiver(&key, Vec::clear), violation(BadMessage::Malformed), "empty");
        assert_eq!(fault_at_receiver(&key, |b| b.resize(MESSAGE_MAX_BYTES, 0)), violation(BadMessage::Oversized));
        assert_eq!(fault_at_receiver(&key, |b| b[0] = 9), violation(BadMessage::Version));
        assert_eq!(fault_at_receiver(&key, |b| b[1] = 0), violation(BadMessage::OutOfTurn));
        assert_eq!(fault_at_receiver(&key, |b| b[1] = 3), violation(BadMessage::OutOfTurn));
        assert_eq!(fault_at_receiver(&key, |b| b[2] ^= 1), violation(BadMessage::OtherSession));
        assert!(violation(BadMessage::Oversized).unwrap().party_to_ban().is_none());
    }
}

#[test]
fn s_3_10_identity_and_torsion_commitments_are_refused() {
    let key = key_2_of_3(Scheme::Ed25519);
    let malformed = Some(Fault::Violation { culprit: party(1), round: 1, what: BadMessage::Malformed });
    let mut identity = [0; 32];
    identity[0] = 1;
    let mut order_two = [0xFF; 32];
    order_two[0] = 0xEC;
    order_two[31] = 0x7F;
    for bad in [identity, order_two, [0; 32], [0xFF; 32]] {
        assert_eq!(fault_at_receiver(&key, |b| b[HEADER_BYTES..][..32].copy_from_slice(&bad)), malformed);
        assert_eq!(fault_at_receiver(&key, |b| b[HEADER_BYTES + 32..].copy_from_slice(&bad)), malformed);
    }
}

#[test]
fn s_3_10_commitments_that_are_not_curve_points_are_rejected() {
    let key = key_2_of_3(Scheme::Taproot);
    let malformed = Some(Fault::Violation { culprit: party(1), round: 1, what: BadMessage::Malformed });
    let mut off_the_curve = [5; 33];
    off_the_curve[0] = 2;
    for bad in [[0; 33], [4; 33], [0xFF; 33], off_the_curve] {
        assert_eq!(fault_at_receiver(&key, |b| b[HEADER_BYTES..][..33].copy_from_slice(&bad)), malformed);
        assert_eq!(fault_at_receiver(&key, |b| b[HEADER_BYTES + 33..].copy_from_slice(&bad)), malformed);
    }
}

#[test]
fn s_3_21_a_longer_polynomial_is_refused() {
    // The round that carries the polynomial's points.
    for (scheme, round) in [(Scheme::EcdsaSecp256k1, 2), (Scheme::Ed25519, 1), (Scheme::Taproot, 1)] {
        let (machines, queue) = start_keygen(scheme, Threshold::new(3, 3).unwrap(), 31);
        let mut longer = Vec::new();
        run(machines, queue, 5, from_1(round, |packet| longer = packet.bytes.clone()));
        let replace_body = |packet: &mut Packet| {
            packet.bytes.truncate(HEADER_BYTES);
            packet.bytes.extend_from_slice(&longer[HEADER_BYTES..]);
        };
        let malformed = Fault::Violation { culprit: party(1), round, what: BadMessage::Malformed };
        assert_eq!(keygen(scheme, 2, from_1(round, replace_body)).get(&party(2)), Some(&malformed), "{scheme}");
    }
}

#[test]
fn s_3_22_outsiders_and_other_shares_do_not_disturb_a_session() {
    let key = key_2_of_3(Scheme::Ed25519);
    let (mut machines, queue) = key.start_offline(&[1, 2], 61);
    let packet = queue.into_iter().find(|l| l.from == party(1)).unwrap();
    let Signer(machine, share) = machines.get_mut(&party(2)).unwrap();
    for outsider in [party(3), party(2), party(16)] {
        let fault = machine.message(share, outsider, &packet.bytes, &mut rng(1)).err();
        assert_eq!(fault, Some(Fault::Caller { what: Misuse::NotAMember(outsider) }));
    }
    let fault = machine.message(&key.shares[&party(1)], party(1), &packet.bytes, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Caller { what: Misuse::OtherKey }));
    assert!(matches!(machine.message(share, party(1), &packet.bytes, &mut rng(1)), Ok(Progress::Done(..))));
    let fault = machine.message(share, party(1), &packet.bytes, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Caller { what: Misuse::Ended }));
    assert!(machine.missing().is_empty());
}

#[test]
fn s_3_20_message_with_a_spoofed_sender_is_rejected() {
    let (mut machines, queue) = start_keygen(Scheme::Ed25519, Threshold::new(2, 3).unwrap(), 71);
    let packet = queue.iter().find(|l| l.from == party(1) && l.to == party(2)).unwrap();
    let fault = machines.get_mut(&party(2)).unwrap().message(party(3), &packet.bytes, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Violation { culprit: party(3), round: 1, what: BadMessage::OtherSession }));
    // A message that party 1 addressed to another party is refused too.
    let packet = queue.iter().find(|l| l.from == party(1) && l.to == party(3)).unwrap();
    let (mut machines, _) = start_keygen(Scheme::Ed25519, Threshold::new(2, 3).unwrap(), 71);
    let fault = machines.get_mut(&party(2)).unwrap().message(party(1), &packet.bytes, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Violation { culprit: party(1), round: 1, what: BadMessage::OtherSession }));
}

#[test]
fn duplicates_and_repeats_of_finished_rounds_end_the_session() {
    let threshold = Threshold::new(2, 3).unwrap();
    let (mut machines, queue) = start_keygen(Scheme::Ed25519, threshold, 81);
    let machine = machines.get_mut(&party(2)).unwrap();
    let mut to_2 = queue.iter().filter(|l| l.to == party(2));
    let first = to_2.next().unwrap();
    let second = to_2.next().unwrap();
    machine.message(first.from, &first.bytes, &mut rng(1)).unwrap();
    let fault = machine.message(first.from, &first.bytes, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Violation { culprit: first.from, round: 1, what: BadMessage::Duplicate }));
    // A failed state machine stays failed, and holds no state.
    let fault = machine.message(second.from, &second.bytes, &mut rng(1)).err();
    assert_eq!((fault, machine.missing()), (Some(Fault::Caller { what: Misuse::Ended }), vec![]));

    let (mut machines, queue) = start_keygen(Scheme::Ed25519, threshold, 82);
    let machine = machines.get_mut(&party(2)).unwrap();
    for packet in queue.iter().filter(|l| l.to == party(2)) {
        machine.message(packet.from, &packet.bytes, &mut rng(1)).unwrap();
    }
    assert_eq!(machine.round(), 2);
    let old = queue.iter().find(|l| l.to == party(2)).unwrap();
    let fault = machine.message(old.from, &old.bytes, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Violation { culprit: old.from, round: 2, what: BadMessage::OutOfTurn }));
}

#[test]
fn a_second_early_message_is_a_duplicate() {
    let threshold = Threshold::new(2, 3).unwrap();
    let (mut machines, queue) = start_keygen(Scheme::Ed25519, threshold, 83);
    // Party 1 receives all messages and advances to round 2, while party 2 has received none.
    let mut early = Vec::new();
    for packet in queue.iter().filter(|l| l.to == party(1)) {
        let progress = Machine::message(machines.get_mut(&party(1)).unwrap(), packet.from, &packet.bytes).unwrap();
        if let Progress::Wait(outgoing) = progress {
            early.extend(outgoing);
        }
    }
    let early = early.into_iter().find(|o| o.to == party(2)).unwrap();
    let machine = machines.get_mut(&party(2)).unwrap();
    machine.message(party(1), &early.bytes, &mut rng(1)).unwrap();
    assert_eq!((machine.round(), machine.missing()), (1, vec![party(1), party(3)]));
    let fault = machine.message(party(1), &early.bytes, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Violation { culprit: party(1), round: 1, what: BadMessage::Duplicate }));
}

#[test]
fn s_3_17_signers_from_different_sessions_never_reach_a_consistency_check() {
    for scheme in ALL {
        let key = key_2_of_3(scheme);
        key.pair(&[1, 2]);
        let (_, ours) = key.start_batch(Batch::new(&[1, 2], 1, 91));
        let (mut theirs, _) = key.start_batch(Batch::new(&[1, 2], 1, 92));
        let packet = ours.iter().find(|l| l.from == party(1)).unwrap();
        let fault = theirs.get_mut(&party(2)).unwrap().message(party(1), &packet.bytes).err();
        assert_eq!(fault, Some(Fault::Violation { culprit: party(1), round: 1, what: BadMessage::OtherSession }));
    }
}

#[test]
fn only_members_of_the_signer_set_can_start_a_session() {
    let key = key_2_of_3(Scheme::Ed25519);
    let signers = key.signers(&[1, 2]);
    let session = key.session(Protocol::Sign, &[1, 2], 1);
    let fault = Offline::start(&key.shares[&party(3)], &signers, session, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Caller { what: Misuse::NotASigner }));
    let three = tally_domain::SignerSet::new(Threshold::new(3, 3).unwrap(), &[party(1), party(2), party(3)]).unwrap();
    let fault = Offline::start(&key.shares[&party(3)], &three, session, &mut rng(1)).err();
    assert_eq!(fault, Some(Fault::Caller { what: Misuse::OtherKey }));
}
