//! The legacy ECDSA engine. Its key generation takes seconds for each pair of parties, so these tests use few keys.

use crate::batches::inputs;
use crate::harness::{ByParty, Key, Packet, faults, from_1, make_key_with, party, run, start_keygen_with};
use crate::reshare::assert_signs_as;
use crate::sessions::{Batch, Openings};
use crate::signing::reference_verify_ecdsa;
use std::sync::OnceLock;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, EcdsaEngine, Scheme, SecretBytes, Threshold};
use tally_mpc::fault::{BadMessage, Disagreement, FailedCheck};
use tally_mpc::{Fault, HEADER_BYTES, KeyShare};

/// One 2-of-2 key for all tests. Each call has its own copy of the shares, read from bytes.
pub fn legacy_key() -> Key {
    static PARTS: OnceLock<Vec<Vec<u8>>> = OnceLock::new();
    let parts = PARTS.get_or_init(|| {
        cached_per_run(|| {
            let key = make_key_with(EcdsaEngine::Legacy, Scheme::EcdsaSecp256k1, 2, 2, 11);
            let shares = key.shares.values().map(|share| share.to_bytes().unwrap().expose().to_vec());
            [key.record.to_bytes()].into_iter().chain(shares).collect()
        })
    });
    let share = |i: u8| (party(i), KeyShare::from_bytes(&SecretBytes::new(parts[usize::from(i)].clone())).unwrap());
    Key { engine: EcdsaEngine::Legacy, ..Key::new(KeyRecord::from_bytes(&parts[0]).unwrap(), [1, 2].map(share).into()) }
}

/// cargo-nextest runs each test in a process of its own. So the tests of one run share the result of `make` through a
/// file, whose first line names the run.
fn cached_per_run(make: impl FnOnce() -> Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let Ok(run) = std::env::var("NEXTEST_RUN_ID") else { return make() };
    let path = tally_checkout::scratch().join("mpc-legacy-key");
    let lock = std::fs::File::create(path.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    let stored = std::fs::read_to_string(&path).unwrap_or_default();
    if stored.lines().next() == Some(&run) {
        return stored.lines().skip(1).map(|line| hex::decode(line).unwrap()).collect();
    }
    let parts = make();
    let lines: Vec<_> = [run].into_iter().chain(parts.iter().map(hex::encode)).collect();
    std::fs::write(path, lines.join("\n")).unwrap();
    parts
}

/// Runs a 2-of-`n` key generation, and returns the faults.
fn keygen(n: u32, tamper: impl FnMut(&mut Packet)) -> ByParty<Fault> {
    let threshold = Threshold::new(2, n).unwrap();
    let (machines, queue) = start_keygen_with(EcdsaEngine::Legacy, Scheme::EcdsaSecp256k1, threshold, 31);
    faults(run(machines, queue, 5, tamper))
}

/// The fault of signer 2, when signer 1 changes its message of one round.
fn presign(round: u8, change: impl FnMut(&mut Packet)) -> Fault {
    faults(legacy_key().presign(Batch::new(&[1, 2], 1, 41), from_1(round, change)))[&party(2)]
}

#[test]
fn signs_batches_and_with_presignatures_from_the_pool() {
    let key = legacy_key();
    let pooled = key.presigned(&[1, 2], 1, |_| {});
    for (count, all) in [(1, Openings::of(&pooled).open(pooled)), (5, key.presign(Batch::new(&[1, 2], 5, 2), |_| {}))] {
        let inputs = inputs(count);
        for (input, signature) in inputs.iter().zip(key.sign_with(all, &inputs).0) {
            reference_verify_ecdsa(&key.child(&input.path), &input.message, &signature);
        }
    }
}

#[test]
fn reshares_to_three_signers() {
    let old = legacy_key();
    assert_signs_as(&old, &old.reshare((3, 3), &[(1, 2), (4, 1)]), &[1, 2, 3]);
}

#[test]
fn s_4_1_share_matches_only_its_own_chain_code_and_public_key() {
    let key = legacy_key();
    let share = &key.shares[&party(1)];
    assert!(share.matches(&key.record, party(1)));
    assert!(!share.matches(&KeyRecord { chain_code: Digest([0; 32]), ..key.record.clone() }, party(1)));
    // The version, the party, and a byte of the public key.
    for at in [0, 2, 9] {
        let mut damaged = share.to_bytes().unwrap().expose().to_vec();
        damaged[at] ^= 3;
        assert!(KeyShare::from_bytes(&SecretBytes::new(damaged)).is_err(), "byte {at}");
    }
}

#[test]
fn s_3_24_keygen_equivocation_is_detected_by_all_parties_without_assigning_blame() {
    // Round 2 begins with a commitment.
    let equivocate = |packet: &mut Packet| {
        if packet.to == party(2) {
            packet.flip(0);
        }
    };
    let faults = keygen(3, from_1(2, equivocate));
    let mismatch = Fault::Mismatch { round: 3, what: Disagreement::Broadcast };
    assert_eq!([faults[&party(2)], faults[&party(3)]], [mismatch; 2]);
}

#[test]
fn s_3_14_bad_base_ots_and_proofs_in_key_generation_name_the_cheater() {
    let cheated = |what| Fault::Malicious { culprit: party(1), round: 3, what };
    // The seed of the base OT is last.
    assert_eq!(keygen(2, from_1(3, |packet| packet.flip_from_end(1)))[&party(2)], cheated(FailedCheck::Multiplication));
    // Flip the parity of the first random commitment. It follows the echo, the point (length and 33 bytes) and a
    // length.
    assert_eq!(keygen(2, from_1(3, |packet| packet.flip(32 + 34 + 1 + 1)))[&party(2)], cheated(FailedCheck::Proof));
}

#[test]
fn s_3_15_flipped_bits_in_ot_data_ban_their_sender() {
    // Round 1: parties, binding, commitment, nonce, length, then the matrix u. Round 2: tau starts before byte 300.
    for (round, at) in [(1, 2 + 3 * 32 + 3 + 500), (2, 5000)] {
        let fault = presign(round, |packet| packet.flip(at));
        assert_eq!(fault, Fault::Malicious { culprit: party(1), round, what: FailedCheck::Multiplication });
    }
}

#[test]
fn s_3_14_wrong_binding_is_a_mismatch_and_wrong_commitment_is_a_bad_opening() {
    assert_eq!(presign(1, |packet| packet.flip(2)), Fault::Mismatch { round: 1, what: Disagreement::Session });
    let opening = Fault::Malicious { culprit: party(1), round: 2, what: FailedCheck::Opening };
    assert_eq!(presign(1, |packet| packet.flip(2 + 32)), opening);
}

#[test]
fn s_3_20_false_index_and_trailing_bytes_are_rejected() {
    let forge_index = |at: usize| move |packet: &mut Packet| packet.bytes[HEADER_BYTES + at] = 3;
    let violation = |round, what| Fault::Violation { culprit: party(1), round, what };
    for round in [1, 2] {
        // The messages of both rounds begin with the sender and the receiver.
        assert_eq!(presign(round, forge_index(0)), violation(round, BadMessage::OtherParty));
        assert_eq!(presign(round, forge_index(1)), violation(round, BadMessage::OtherParty));
        assert_eq!(presign(round, |packet| packet.bytes.push(0)), violation(round, BadMessage::Malformed));
    }
    // Key generation, round 2: after the two commitments.
    assert_eq!(keygen(2, from_1(2, forge_index(64)))[&party(2)], violation(2, BadMessage::OtherParty));
}
