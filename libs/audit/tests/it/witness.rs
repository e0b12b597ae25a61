//! Signed notes, cosignatures, witness policies, the witness protocol and time stamps.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tally_audit::witness::{BadSignedNote, BadVerifierKey, COSIGNED_KEPT, SignedNote, VerifierKey};
use tally_audit_verify::timestamp::{self, BadTimestamp, Request};
use tally_audit_verify::witness::protocol::Reply;
use tally_audit_verify::witness::{Quorum, WitnessPolicy};
use tally_domain::dsse::{SigningKey, VerifyingKey};
use tally_domain::{Digest, UnixMillis};

const COSIGNED: &str = include_str!("../vectors/cosigned.txt");
const POLICY: &str = include_str!("../vectors/policy.txt");
const TIMESTAMP: &[u8] = include_bytes!("../vectors/cosigned.tsr");

fn witness_named(name: &str, n: u8) -> VerifierKey {
    let VerifyingKey::Ed25519(public) = SigningKey::ed25519(&[n; 32]).verifying_key() else { panic!() };
    let key = [[4].as_slice(), public.as_bytes()].concat();
    let id = Digest::of(&[name.as_bytes(), b"\n", &key].concat()).to_string();
    VerifierKey::parse_witness(&format!("{name}+{id:.8}+{}", STANDARD.encode(key))).unwrap()
}

fn witness(n: u8) -> VerifierKey {
    witness_named(&format!("w{n}.example"), n)
}

fn text(size: u64) -> String {
    format!("log.example\n{size}\n{}\n", STANDARD.encode([7; 32]))
}

fn cosignature(n: u8, size: u64, seconds: u64) -> String {
    let message = format!("cosignature/v1\ntime {seconds}\n{}", text(size));
    let signature = SigningKey::ed25519(&[n; 32]).sign(message.as_bytes());
    witness(n).signature_line(&[seconds.to_be_bytes().as_slice(), &signature].concat())
}

/// Log witness `n` cosigns at second `n`.
fn note(size: u64, cosigners: &[u8]) -> SignedNote {
    let lines: String = cosigners.iter().map(|&n| cosignature(n, size, n.into())).collect();
    SignedNote::parse(&format!("{}\n— log.example AAAAAAAA\n{lines}", text(size))).unwrap()
}

fn policy(rest: &str) -> Result<WitnessPolicy, String> {
    let witnesses: Vec<_> = (1..=4).map(|n| format!("witness w{n} {}\n", witness(n))).collect();
    WitnessPolicy::parse((witnesses.concat() + rest).as_bytes()).map_err(|error| error.to_string())
}

#[test]
fn a_cosignature_of_litewitness_verifies_and_no_byte_can_change() {
    let policy = WitnessPolicy::parse(POLICY.as_bytes()).unwrap();
    let quorum = |bytes: &[u8]| {
        let note = SignedNote::parse(std::str::from_utf8(bytes).ok()?).ok()?;
        note.verify(&policy.logs()[0]).ok()?;
        Some(policy.check(&note).ok()?.quorum).filter(|quorum| *quorum != Quorum::NotMet)
    };
    assert_eq!(quorum(COSIGNED.as_bytes()), Some(Quorum::Met { as_of: UnixMillis(1_798_480_922_000) }));
    for i in 0..COSIGNED.len() {
        let mut changed = COSIGNED.as_bytes().to_vec();
        changed[i] ^= 1;
        assert_eq!(quorum(&changed), None, "byte {i}");
    }
    let unknown = format!("— witness.example {}\n", STANDARD.encode([1; 5_000]));
    assert!(quorum((COSIGNED.to_owned() + &unknown.repeat(16)).as_bytes()).is_some());
    for excess in [unknown.repeat(20), "— a AAAAAAAA\n".repeat(99)] {
        assert_eq!(SignedNote::parse(&(COSIGNED.to_owned() + &excess)), Err(BadSignedNote::Oversized));
    }
}

#[test]
fn log_keys_of_both_types_sign_notes_and_are_not_keys_of_log_witnesses() {
    for (secret, signature_type) in [(SigningKey::ed25519(&[1; 32]), 1), (SigningKey::p256(&[1; 32]).unwrap(), 2)] {
        let key = VerifierKey::for_log("log.example", &secret.verifying_key());
        assert_eq!(VerifierKey::parse_log(&key.to_string()).as_ref(), Ok(&key));
        assert_eq!(VerifierKey::parse_witness(&key.to_string()), Err(BadVerifierKey::NotWitness(signature_type)));
        let line = key.signature_line(&secret.sign(text(5).as_bytes()));
        let verifies = |size| SignedNote::parse(&format!("{}\n{line}", text(size))).unwrap().verify(&key).is_ok();
        assert!(verifies(5) && !verifies(6));
    }
    assert_eq!(VerifierKey::parse_witness(&format!("x{}", witness(1))), Err(BadVerifierKey::Id));
}

#[test]
fn a_quorum_counts_each_log_witness_once_and_has_the_time_of_its_oldest_needed_member() {
    let nested = policy("group x 2 w1 w2 w3\n # a comment\r\n\tgroup both  all x w4\nquorum both").unwrap();
    let quorum = |cosigners: &[u8]| nested.check(&note(5, cosigners)).unwrap().quorum;
    assert_eq!(quorum(&[1, 2, 3, 4]), Quorum::Met { as_of: UnixMillis(2_000) });
    assert_eq!(quorum(&[1, 3, 4]), Quorum::Met { as_of: UnixMillis(1_000) });
    for too_few in [[1, 2, 3], [1, 1, 4], [1, 5, 4]] {
        assert_eq!(quorum(&too_few), Quorum::NotMet);
    }
    assert_eq!(policy("quorum none").unwrap().check(&note(5, &[])).unwrap().quorum, Quorum::NotRequired);
}

#[test]
fn invalid_policies_are_refused_with_their_line() {
    let log = POLICY.lines().next().unwrap();
    for (rest, expected) in [
        ("", "has no quorum"),
        ("quorum w1\nquorum w2", "line 6: the policy already has"),
        ("quorum g\ngroup g any w1", "line 5: no earlier line defines"),
        ("group g any none", "no earlier line defines"),
        ("group g 0 w1", "from 1 to 1"),
        ("group g 3 w1 w2", "from 1 to 2"),
        ("group g 2 w1 w1", "only once"),
        ("group g any w1\ngroup h 2 g w1", "only once"),
        ("group none any w1", "already defined"),
        ("group w2 any w1", "already defined"),
        ("group g all", "expected `log KEY"),
        ("quorum \x1b[2J", "control character"),
        (&format!("witness again {}", witness_named("other.example", 1)), "`w1` has the same public key"),
        (&format!("{log}\n{log}"), "has the same public key"),
        (&format!("log {}", witness(5)), "has type 0x04"),
        (&"#".repeat(300_000), "larger than"),
    ] {
        let error = policy(rest).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn only_the_verified_cosignature_of_a_response_is_kept() {
    let mut kept = note(5, &[]);
    for response in [cosignature(2, 5, 1), cosignature(1, 6, 1), "<html>".into(), note(6, &[1]).to_string()] {
        assert!(kept.add_cosignature(&witness(1), &response).is_err());
    }
    kept.add_cosignature(&witness(1), &cosignature(1, 5, 0)).unwrap();
    kept.add_cosignature(&witness(1), &(cosignature(2, 5, 2) + &cosignature(1, 5, 1))).unwrap();
    assert_eq!(kept, note(5, &[1]));
}

#[test]
fn every_status_of_the_protocol_has_its_meaning() {
    for (status, body, old_size, expected) in [
        (200, "lines", 3, Reply::Cosigned("lines")),
        (400, "", 3, Reply::Failed),
        (403, "", 3, Reply::NotRegistered),
        (404, "", 3, Reply::NotRegistered),
        (409, "0\n", 3, Reply::KnownSize(0)),
        (409, "8\n", 0, Reply::KnownSize(8)),
        (409, "9\n", 0, Reply::Conflict(9)),
        (409, "8\n", 8, Reply::Conflict(8)),
        (409, "", 8, Reply::Conflict(8)),
        (409, "<html>", 8, Reply::Failed),
        (409, "3\n", 3, Reply::Failed),
        (422, "", 3, Reply::Conflict(3)),
        (422, "", 0, Reply::Failed),
        (429, "9\n", 3, Reply::Failed),
    ] {
        assert_eq!(Reply::read(status, body.as_bytes(), old_size, 8), expected, "{status} {body}");
    }
}

#[test]
fn an_older_checkpoint_is_kept_until_a_newer_one_has_all_its_cosigners() {
    let mut kept = Vec::new();
    let mut add = |size, cosigners: &[u8]| {
        kept = tally_audit::witness::keep(std::mem::take(&mut kept), note(size, cosigners));
        kept.iter().map(|note| (note.unverified().size, note.cosignature_count())).collect::<Vec<_>>()
    };
    assert_eq!(add(1, &[1]), [(1, 1)]);
    assert_eq!(add(1, &[2]), [(1, 2)]);
    assert_eq!(add(2, &[1]), [(2, 1), (1, 2)]);
    assert_eq!(add(3, &[1]), [(3, 1), (1, 2)]);
    // A slow log witness completes an earlier round.
    assert_eq!(add(2, &[1, 2]), [(3, 1), (2, 2)]);
    assert_eq!(add(3, &[2]), [(3, 2)]);
    assert_eq!((4..30_u8).map(|n| add(n.into(), &[n]).len()).max(), Some(COSIGNED_KEPT));
}

#[test]
fn a_time_stamp_of_openssl_needs_the_right_status_imprint_and_nonce() {
    let data = COSIGNED.as_bytes();
    let time = UnixMillis(1_798_480_922_167);
    let request = Request::new(data, 4);
    assert_eq!((request.to_der().len(), request.check(TIMESTAMP)), (69, Ok(time)));
    assert_eq!(timestamp::stated_time(TIMESTAMP, data), Ok(time));
    assert_eq!(Request::new(data, 8).check(TIMESTAMP), Err(BadTimestamp::Nonce));
    assert_eq!(Request::new(b"other", 4).check(TIMESTAMP), Err(BadTimestamp::Imprint));
    assert_eq!(request.check(b"\x30\x05\x30\x03\x02\x01\x02"), Err(BadTimestamp::Refused(2)));
    assert_eq!(request.check(b"\x30\x05\x30\x03\x02\x01\x00"), Err(BadTimestamp::Form));
    assert!((0..TIMESTAMP.len()).all(|length| request.check(&TIMESTAMP[..length]) == Err(BadTimestamp::Form)));
}
