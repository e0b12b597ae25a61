//! Passkeys: the specification's vectors, and a separate violation of each rule that nodes check.

use aws_lc_rs::signature as lc;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::approval::APPROVAL_TYPE;
use tally_domain::dsse::{Envelope, SigningKey, content_digest};
use tally_domain::passkey::*;
use tally_domain::{Digest, intent};

const CONSOLES: [&str; 2] = ["https://example.org", "https://two.example.org"];

fn enrolled(key: CredentialKey, synced: bool) -> Passkey {
    let consoles =
        ["node-1", "node-2"].into_iter().zip(CONSOLES).map(|(node, console)| (node.parse().unwrap(), console.into()));
    let party = Arc::new(RelyingParty { id: "example.org".into(), consoles: consoles.collect(), consoles_needed: 2 });
    Passkey { id: vec![1], key, synced, relying_party: party, rules: AssertionRules::EditionTwo }
}

#[test]
fn published_vectors_verify_and_three_pass_the_assertion_checks() {
    let mut outcomes = Vec::new();
    for line in include_str!("../vectors/webauthn.txt").lines().filter(|line| !line.starts_with('#')) {
        let (name, rest) = line.split_once(' ').unwrap();
        let parts: Vec<_> = rest.split(' ').map(|part| hex::decode(part).unwrap()).collect();
        let [spki, challenge, authenticator_data, client_data, signature] = parts.try_into().unwrap();
        let key = CredentialKey::from_spki(&spki).unwrap();
        let assertion = Assertion { signature: key.canonical(signature), authenticator_data, client_data };
        assert_eq!(key.verify(&assertion.signed(), &assertion.signature), Ok(()), "{name}");
        assert!(key.verify(&assertion.signed()[1..], &assertion.signature).is_err(), "{name}");
        let synced = assertion.authenticator_data[32] & 0x08 != 0;
        let passkey = enrolled(key, synced);
        let outcome = passkey.check(&challenge, &assertion).err();
        let edition_three = Passkey { rules: AssertionRules::AnyDevice, ..passkey };
        assert_eq!(edition_three.check(&challenge, &assertion).err(), outcome, "{name}");
        outcomes.push(outcome);
    }
    let count = |outcome| outcomes.iter().filter(|one| **one == outcome).count();
    assert_eq!([None, Some(BadAssertion::Unverified), Some(BadAssertion::Frame)].map(count), [3, 7, 2]);
}

fn key() -> SigningKey {
    SigningKey::p256(&[9; 32]).unwrap()
}

fn assertion_at(console: &str, challenge: Digest) -> Assertion {
    Assertion::simulated(&key(), "example.org", console, challenge.as_bytes())
}

#[test]
fn each_rule_can_reject_a_validly_signed_assertion() {
    use BadAssertion::*;
    let challenge = Digest([7; 32]);
    let check = |synced: bool, change: &dyn Fn(&mut Assertion)| {
        let mut assertion = assertion_at(CONSOLES[0], challenge);
        change(&mut assertion);
        assertion.signature = key().sign(&assertion.signed());
        enrolled(key().verifying_key().into(), synced).check(challenge.as_bytes(), &assertion).err()
    };
    let long = format!("false,\"x\":\"{}\"}}", "a".repeat(1024));
    for (from, to, expected) in [
        ("false}", "false,\"more\":1}", None),
        (",\"crossOrigin\":false", "", None),
        ("webauthn.get", "webauthn.create", Some(Form)),
        ("{", " {", Some(NeedsEditionThree)),
        ("//", "\\/\\/", Some(NeedsEditionThree)),
        ("\"crossOrigin\":false", "\"androidPackageName\":\"org.mozilla.firefox\"", Some(NeedsEditionThree)),
        ("false}", &long, Some(Form)),
        ("BwcH", "CAcH", Some(Challenge)),
        ("\",\"origin", "=\",\"origin", Some(Challenge)),
        ("example.org", "example.org.evil.example", Some(Origin)),
        ("example.org", "example.org:8443", Some(Origin)),
        ("https", "http", Some(Origin)),
        ("false", "true", Some(Frame)),
        ("false}", "falsehood}", Some(Frame)),
    ] {
        let change = |a: &mut Assertion| {
            a.client_data = String::from_utf8_lossy(&a.client_data).replacen(from, to, 1).into_bytes()
        };
        assert_eq!(check(false, &change), expected, "{to}");
    }
    for (synced, flags, extensions, expected) in [
        (false, 0x04, 0, Some(Unverified)),
        (false, 0x01, 0, Some(Unverified)),
        (false, 0x0d, 0, Some(Backup)),
        (false, 0x15, 0, Some(Form)),
        (true, 0x05, 0, Some(Backup)),
        (true, 0x0d, 0, None),
        (true, 0x1d, 0, None),
        (false, 0x45, 0, Some(Form)),
        (false, 0x85, 1024, None),
        (false, 0x85, 1025, Some(Form)),
        (false, 0x85, 0, Some(Form)),
        (false, 0x05, 1, Some(Form)),
    ] {
        let change = |a: &mut Assertion| {
            a.authenticator_data[32] = flags;
            a.authenticator_data.extend(vec![0; extensions]);
        };
        assert_eq!(check(synced, &change), expected, "{flags:#x} {extensions}");
    }
    assert_eq!(check(false, &|a| a.authenticator_data[0] ^= 1), Some(Party));
    assert_eq!(check(false, &|a| a.authenticator_data.truncate(36)), Some(Form));
    assert_eq!(check(false, &|a| a.authenticator_data[33..].fill(0xff)), None, "the counter decides nothing");
}

fn check_under(rules: AssertionRules, synced: bool, change: impl Fn(&mut Assertion)) -> Option<BadAssertion> {
    let mut assertion = assertion_at(CONSOLES[0], Digest([7; 32]));
    change(&mut assertion);
    assertion.signature = key().sign(&assertion.signed());
    Passkey { rules, ..enrolled(key().verifying_key().into(), synced) }.check(&[7; 32], &assertion).err()
}

#[test]
fn edition_three_parses_client_data_as_json_without_repeated_members() {
    use BadAssertion::*;
    let long = format!(r#","x":"{}"}}"#, "a".repeat(1024));
    for (from, to, expected) in [
        (
            r#"//example.org","crossOrigin":false"#,
            r#"\/\/example.org","androidPackageName":"com.android.chrome""#,
            None,
        ),
        ("{", " {\n\"tokenBinding\": {\"status\": \"supported\"}, ", None),
        ("false", "null", None),
        ("}", r#","origin":"https://example.org"}"#, Some(Form)),
        ("}", r#","\u006frigin":"https://evil.example"}"#, Some(Form)),
        ("}", r#","crossOrigin":true}"#, Some(Form)),
        ("}", r#","x":1,"x":1}"#, Some(Form)),
        ("}", "}{}", Some(Form)),
        ("}", &long, Some(Form)),
        ("false", "\"false\"", Some(Form)),
        ("\"origin", "\"Origin", Some(Form)),
        ("webauthn.get", "webauthn.create", Some(Form)),
        ("BwcH", "CAcH", Some(Challenge)),
        ("example.org", "example.org.evil.example", Some(Origin)),
        ("https://example.org", "android:apk-key-hash:AAAA", Some(Origin)),
        ("false", "true", Some(Frame)),
        ("}", r#","topOrigin":"https://evil.example"}"#, Some(Frame)),
    ] {
        let change = |a: &mut Assertion| {
            let text = String::from_utf8(a.client_data.clone()).unwrap();
            assert!(text.contains(from), "{from}");
            a.client_data = text.replacen(from, to, 1).into_bytes();
        };
        assert_eq!(check_under(AssertionRules::AnyDevice, false, change), expected, "{to}");
    }
}

#[test]
fn edition_three_checks_the_backup_flag_only_in_device_bound_groups() {
    use AssertionRules::{AnyDevice, DeviceBound};
    for (rules, synced, flags, expected) in [
        (AnyDevice, false, 0x1d, None),
        (AnyDevice, true, 0x05, None),
        (AnyDevice, true, 0x15, Some(BadAssertion::Form)),
        (DeviceBound, false, 0x05, None),
        (DeviceBound, false, 0x0d, Some(BadAssertion::NotDeviceBound)),
        (DeviceBound, false, 0x15, Some(BadAssertion::Form)),
    ] {
        assert_eq!(check_under(rules, synced, |a| a.authenticator_data[32] = flags), expected, "{rules:?} {flags:#x}");
    }
}

#[test]
fn signature_must_be_canonical_and_use_the_algorithm_of_its_key() {
    let challenge = Digest([7; 32]);
    let passkey = enrolled(key().verifying_key().into(), false);
    let good = assertion_at(CONSOLES[0], challenge);
    let (r, s) = p256::ecdsa::Signature::from_slice(&good.signature).unwrap().split_scalars();
    let high = p256::ecdsa::Signature::from_scalars(r, -s).unwrap();
    let other = SigningKey::ed25519(&[9; 32]).sign(&good.signed());
    for signature in [high.to_bytes().to_vec(), high.to_der().as_bytes().to_vec(), other] {
        assert_eq!(
            passkey.check(challenge.as_bytes(), &Assertion { signature, ..good.clone() }),
            Err(BadAssertion::Signature)
        );
    }
    assert_eq!(passkey.key.canonical(high.to_der().as_bytes().to_vec()), good.signature);
    let point = &passkey.key.spki()[26..];
    lc::UnparsedPublicKey::new(&lc::ECDSA_P256_SHA256_FIXED, point).verify(&good.signed(), &good.signature).unwrap();
}

fn unsigned(payload_type: &str, byte: u8) -> Envelope {
    Envelope { payload: vec![byte], payload_type: payload_type.into(), signatures: Vec::new() }
}

#[test]
fn each_console_counts_once_and_every_flipped_signature_bit_is_rejected() {
    let envelope = unsigned(APPROVAL_TYPE, 1);
    let passkey = enrolled(key().verifying_key().into(), false);
    let at = |consoles: &[&str]| {
        let assertions = consoles.iter().map(|console| assertion_at(console, content_digest(&envelope))).collect();
        PasskeySignature { assertions, batch: Vec::new() }.encode_to_vec()
    };
    let verify = |consoles| ApproverKey::Passkey(passkey.clone()).verify(&envelope, &at(consoles));
    assert_eq!(
        [verify(&CONSOLES), verify(&CONSOLES[..1]), verify(&[])],
        [Some(SignatureWeight::Full), Some(SignatureWeight::TooFewConsoles), None]
    );
    assert_eq!(passkey.verify(&envelope, &at(&[CONSOLES[0]; 2])), Err(BadAssertion::Origin));
    let good = at(&CONSOLES[..1]);
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(passkey.verify(&envelope, &bad).is_err(), "{bit}");
    }
}

#[test]
fn one_assertion_signs_only_the_listed_approvals() {
    let passkey = enrolled(key().verifying_key().into(), false);
    let sign_batch = |all: &[Envelope]| {
        let mut digests: Vec<_> = all.iter().map(content_digest).collect();
        digests.sort();
        let assertions = vec![assertion_at(CONSOLES[0], batch_challenge(&digests))];
        PasskeySignature { assertions, batch: digests.iter().map(|digest| digest.0.to_vec()).collect() }.encode_to_vec()
    };
    let all: Vec<_> = (0..51).map(|byte| unsigned(APPROVAL_TYPE, byte)).collect();
    let signature = sign_batch(&all[..50]);
    assert!(all[..50].iter().all(|one| passkey.verify(one, &signature) == Ok(1)));
    assert_eq!(passkey.verify(&all[50], &signature), Err(BadAssertion::Challenge));
    assert_eq!(passkey.verify(&all[0], &sign_batch(&all)), Err(BadAssertion::Form));
    let hidden = [all[0].clone(), unsigned(intent::PAYLOAD_TYPE, 0)];
    assert_eq!(passkey.verify(&hidden[1], &sign_batch(&hidden)), Err(BadAssertion::Form));
}

/// The first words of BIP-39's vectors for these bytes.
#[test]
fn words_match_bip_39() {
    assert_eq!(mnemonic(&Digest([0x7f; 32])), "legal winner thank year wave sausage");
    assert_eq!(mnemonic(&Digest([0x80; 32])), "letter advice cage absurd amount doctor");
}
