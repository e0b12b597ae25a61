//! Each check of the native ECDSA engine has the consequence that section 11.1 of the specification states. Party 1
//! cheats, and party 2 is observed. The engine's own tests show that no check is redundant.

use crate::harness::{
    ByParty, Key, Machine as _, Packet, Tape, faults, from_1, key_2_of_3, keygen_session, make_key, node, party, run,
    start_keygen, to_packets,
};
use crate::sessions::{Batch, Openings};
use k256::elliptic_curve::group::GroupEncoding as _;
use k256::hash2curve::GroupDigest as _;
use k256::{Scalar, Secp256k1};
use tally_domain::digest::TaggedHash;
use tally_domain::{EcdsaEngine, Scheme, SecretBytes, Threshold};
use tally_mpc::fault::{BadMessage, Disagreement, FailedCheck};
use tally_mpc::{Check, Fault, HEADER_BYTES, KeyShare, Keygen, batch};

const SPECIFICATION: &str = include_str!("../../../docs/internals/protocol-specification.md");
const ECDSA: Scheme = Scheme::EcdsaSecp256k1;
const BOTH: [u8; 2] = [1, 2];

/// The length of the first field of round 2. It ends with μ, and `pk`, Γv, ψ and the opening follow it.
const PRODUCT_BYTES: usize = 49_216;

/// Lists every check. The match does not compile if one is missing.
macro_rules! all_checks {
    ($($check:ident),*) => {{
        let _: fn(Check) = |check| match check { $(Check::$check => {})* };
        [$(Check::$check),*]
    }};
}

#[test]
fn every_check_has_the_consequence_that_the_specification_states() {
    let checks = all_checks! {
        Encoding, Echo, PolynomialCommitment, ShareCommitment, ShareOnPolynomial, DegenerateKey, PairingRate, BaseOtPoint,
        PairingSetup, PairingId, PairingAlive, Extension, Multiplication, KeyInput, KeySum, NonceCommitment, NonceInput
    };
    let section = SPECIFICATION.lines().skip_while(|line| !line.starts_with("### 11.1")).skip(1);
    let rows = section.take_while(|line| !line.starts_with('#')).filter(|line| line.starts_with("| `"));
    let cells = rows.map(|row| row.split('|').map(str::trim).collect::<Vec<_>>());
    let specified: Vec<_> = cells.map(|cells| format!("{}: {}", cells[1], cells[4])).collect();
    assert_eq!(specified, checks.map(|check| format!("`{check:?}`: {}", consequence(check))));
}

/// Makes the check fail, and describes the result in the words of the specification.
fn consequence(check: Check) -> String {
    let key = key_2_of_3(ECDSA);
    let flip = |round, at| in_presignature(check, &key, &BOTH, from_1(round, move |packet| packet.flip(at)));
    match check {
        Check::Encoding => in_presignature(check, &key, &BOTH, from_1(2, |packet| packet.bytes.push(0))),
        Check::Echo => in_keygen(check, keygen(from_1(2, |packet| packet.flip(0)))),
        // Round 2 ends with the polynomial's salt, the share, and the share's salt.
        Check::PolynomialCommitment => in_keygen(check, keygen(from_1(2, |packet| packet.flip_from_end(65)))),
        Check::ShareCommitment => in_keygen(check, keygen(from_1(2, |packet| packet.flip_from_end(1)))),
        Check::ShareOnPolynomial => in_keygen(check, keygen_with_a_committed_wrong_share()),
        Check::DegenerateKey => in_keygen(check, keygen_with_opposite_polynomials()),
        Check::PairingRate => observe(check, &key, &BOTH, || offer_many_nonces(&key)),
        Check::BaseOtPoint => observe(check, &key, &BOTH, || set_up_with_the_identity(&key)),
        Check::PairingSetup => observe(check, &key, &BOTH, || send_two_setups(&key)),
        Check::PairingId => flip(1, 0),
        Check::PairingAlive => {
            key.pair(&BOTH);
            let (machines, queue) = key.start_batch(Batch::new(&BOTH, 1, 2));
            key.presign(Batch::new(&BOTH, 1, 1), from_1(1, |packet| packet.flip_from_end(1)));
            observe(check, &key, &BOTH, || at_2(run(machines, queue, 1, |_| {})))
        }
        Check::Extension => in_presignature(check, &key, &BOTH, from_1(1, |packet| packet.flip_from_end(1))),
        Check::Multiplication => flip(2, PRODUCT_BYTES - 1),
        Check::KeyInput => flip(2, PRODUCT_BYTES + 33),
        Check::KeySum => {
            let [two, three] = [&[1, 2][..], &[1, 2, 3]]
                .map(|members| in_presignature(check, &with_another_share(members.len() as u32), members, |_| {}));
            format!("Two signers: {two}. Otherwise {three}").replace("Ban", "ban").replace("Nobody", "nobody")
        }
        // An opening is the nonce point, the salt, and Γu.
        Check::NonceCommitment => in_opening(check, &key, 33),
        Check::NonceInput => in_opening(check, &key, 65),
    }
}

fn at_2<T>(results: ByParty<Result<T, Fault>>) -> Fault {
    faults(results)[&party(2)]
}

/// Checks that `fault` reports `check`, and says what it asks of the caller.
fn verdict(check: Check, fault: Fault) -> &'static str {
    match fault {
        Fault::Malicious { what, .. } => assert_eq!(what, FailedCheck::Ecdsa(check)),
        Fault::Mismatch { what, .. } => assert_eq!(what, Disagreement::Ecdsa(check)),
        Fault::Violation { what: BadMessage::Malformed, .. }
            if [Check::Encoding, Check::BaseOtPoint].contains(&check) => {}
        _ => panic!("{check:?}: {fault}"),
    }
    assert!(fault.culprit().is_none_or(|culprit| culprit == party(1)), "{check:?}: {fault}");
    match (fault.party_to_ban(), fault.culprit()) {
        (Some(_), _) => "Ban",
        (None, Some(_)) => "Named",
        (None, None) => "Nobody",
    }
}

/// Only signing sessions store bans, so the culprit of a key generation is merely named.
fn in_keygen(check: Check, fault: Fault) -> String {
    verdict(check, fault).replace("Ban", "Named")
}

/// Runs `cheat`, and adds to its verdict what has become of party 2's pairing with party 1.
fn observe(check: Check, key: &Key, members: &[u8], cheat: impl FnOnce() -> Fault) -> String {
    let nonce = || key.handshake(2, members).offer(party(1))[..32].to_vec();
    let other_session = key.handshakes(members).remove(&party(2));
    let old_nonce = nonce();
    let verdict = verdict(check, cheat());
    let other_fault = key.start_signer(Batch::new(members, 1, 99), party(2), other_session).err();
    match (other_fault, nonce() != old_nonce) {
        (None, false) => verdict.to_owned(),
        (None, true) => format!("{verdict}; new nonce"),
        (Some(Fault::Mismatch { what: Disagreement::Ecdsa(Check::PairingAlive), .. }), true) => {
            format!("{verdict}; pairing destroyed")
        }
        other => panic!("{check:?}: {other:?}"),
    }
}

fn in_presignature(check: Check, key: &Key, members: &[u8], tamper: impl FnMut(&mut Packet)) -> String {
    key.pair(members);
    observe(check, key, members, || at_2(key.presign(Batch::new(members, 1, 1), tamper)))
}

/// Changes a byte of an opening, once in round 2 and once for a presignature from the pool.
fn in_opening(check: Check, key: &Key, at: usize) -> String {
    let for_request = in_presignature(check, key, &BOTH, from_1(2, |packet| packet.flip_from_end(98 - at)));
    let all = key.presigned(&BOTH, 2, |_| {});
    let mut openings = Openings::of(&all);
    openings.nonces.get_mut(&party(2)).unwrap().get_mut(&party(1)).unwrap()[at] ^= 1;
    assert_eq!(observe(check, key, &BOTH, || at_2(openings.open(all))), for_request, "{check:?} in the pool");
    for_request
}

fn two_of_two() -> Threshold {
    Threshold::new(2, 2).unwrap()
}

fn keygen(tamper: impl FnMut(&mut Packet)) -> Fault {
    let (machines, queue) = start_keygen(ECDSA, two_of_two(), 1);
    at_2(run(machines, queue, 1, tamper))
}

fn keygen_with_a_committed_wrong_share() -> Fault {
    let share = [7; 32];
    let salt = [8; 32];
    let session = keygen_session(EcdsaEngine::Native, ECDSA, two_of_two(), 1);
    let commitment = TaggedHash::new("tally/v1/ecdsa/keygen/share").field(&session.digest().0).field(&[1, 2]);
    let commitment = commitment.field(&share).field(&salt).finish();
    keygen(|packet| {
        let end = if packet.round() == 1 { commitment.0.to_vec() } else { [share, salt].concat() };
        if packet.from == party(1) {
            packet.bytes.splice(packet.bytes.len() - end.len().., end);
        }
    })
}

fn keygen_with_opposite_polynomials() -> Fault {
    let session = keygen_session(EcdsaEngine::Native, ECDSA, two_of_two(), 1);
    let mut machines = ByParty::new();
    let mut queue = Vec::new();
    for (p, coefficient) in [(party(1), -Scalar::ONE), (party(2), Scalar::ONE)] {
        let mut tape = Tape::new(coefficient.to_bytes().into_iter().cycle());
        let (machine, first) = Keygen::start(ECDSA, two_of_two(), p, session, &mut tape).unwrap();
        machines.insert(p, machine);
        queue.extend(to_packets(p, first));
    }
    at_2(run(machines, queue, 1, |_| {}))
}

fn offer_many_nonces(key: &Key) -> Fault {
    let offer = |byte| batch::receive_offer(Some(&mut key.handshake(2, &BOTH)), party(1), &[byte; 64]).err();
    (1..=32).find_map(offer).unwrap()
}

/// Party 1 sends `P_0[0] = -C(d, 0, 0, P_0[1])`, so that party 2 computes the identity for Y.
fn set_up_with_the_identity(key: &Key) -> Fault {
    let name = |i| node(party(i)).as_str().as_bytes().to_vec();
    let add_end =
        |hash: TaggedHash, i: u8| hash.field(&name(i)).field(&key.handshake(i, &BOTH).offer(party(3 - i))[..32]);
    let p = BOTH.into_iter().fold(TaggedHash::new("tally/v1/ecdsa/pairing"), add_end).finish();
    let d = TaggedHash::new("tally/v1/ecdsa/pairing/direction").field(&p.0).field(&name(2)).finish();
    at_2(key.presign(Batch::new(&BOTH, 1, 1), |packet| {
        if packet.from == party(1) && packet.is_setup() {
            // The points follow the marker, the header and A.
            let (first, second) = packet.bytes[1 + HEADER_BYTES + 33..][..66].split_at_mut(33);
            let hashed = Secp256k1::hash_from_bytes(&[&d.0, &[0, 0], second], &[b"tally/v1/ecdsa/pairing/curve"]);
            first.copy_from_slice(&(-hashed.unwrap()).to_bytes());
        }
    }))
}

/// Two concurrent sessions reach the same pairing, and party 1 sends another setup in the second.
fn send_two_setups(key: &Key) -> Fault {
    let (mut machines, queue) = key.start_batch(Batch::new(&BOTH, 1, 1));
    key.pair(&BOTH);
    let mut setup = queue.into_iter().find(|packet| packet.from == party(1)).unwrap();
    setup.flip_from_end(1);
    machines.get_mut(&party(2)).unwrap().message(party(1), &setup.bytes).err().unwrap()
}

/// An n-of-n key, for which party 1 consistently uses its share of another key.
fn with_another_share(n: u32) -> Key {
    let mut key = make_key(ECDSA, n, n, 1);
    let mut stored = make_key(ECDSA, n, n, 2).shares[&party(1)].to_bytes().unwrap().expose().to_vec();
    // The public key follows five numbers and its length.
    stored[6..39].copy_from_slice(&key.record.public_key);
    key.shares.insert(party(1), KeyShare::from_bytes(&SecretBytes::new(stored)).unwrap());
    key
}
