//! Tests every error that admission can return (S-2.2 steps 1 to 12), for both kinds of client keys.

use crate::world::*;
use tally_audit::event::Verdict;
use tally_domain::intent::ENVELOPE_MAX_BYTES;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::time::{CLOCK_TOLERANCE_MS, INTENT_VALIDITY_MAX_MS};
use tally_domain::*;
use tally_signer::admit::{admit_create, check_sign_times, decode_sign_request, verdict, verify_intent};
use tally_signer::freeze::Freezes;

fn reason(w: &World, change: impl FnOnce(&mut Intent)) -> Reason {
    let mut intent = w.note();
    change(&mut intent);
    w.admit(&intent).unwrap_err().reason
}

fn with_key(w: &World, intent: &Intent, change: impl FnOnce(&mut KeyRecord)) -> Reason {
    let mut record = w.record(&intent.key);
    change(&mut record);
    w.admit_with(intent, Some((&record, KeyState::Active)), NOW).unwrap_err().reason
}

#[test]
fn permitted_request_reports_the_matching_rule() {
    let w = World::new();
    for client in ["edwards", "p256"] {
        for (intent, rule) in [(w.note(), "notes"), (w.payout(), "payouts")] {
            let intent = Intent { client: ClientId::parse(client).unwrap(), ..intent };
            let permit = w.admit(&intent).unwrap();
            assert_eq!((permit.rule(), permit.bundle()), (rule, w.bundle.digest()));
            assert_eq!(*permit.subject().intent(), intent);
            assert_eq!(permit.subject().verified().digest(), intent.digest());
        }
    }
    let note = w.admit(&w.note()).unwrap();
    assert_eq!(note.subject().jobs().first().to_sign.to_bytes(), b"hello");
    assert_eq!(note.subject().digest_to_sign(), Digest::of(b"hello"));
    let payout = w.admit(&w.payout()).unwrap();
    assert_eq!(payout.subject().jobs().first().to_sign.to_bytes(), payout.subject().digest_to_sign().0);
}

#[test]
fn s_2_0_intent_verifies_only_with_the_clients_own_signature() {
    let w = World::new();
    let verified = |envelope| verify_intent(&w.bundle, envelope).map(drop).map_err(|r| r.reason);
    for client in ["edwards", "p256"] {
        let intent = Intent { client: ClientId::parse(client).unwrap(), ..w.note() };
        let good = w.sign_intent(&intent);
        assert_eq!(verified(good.clone()), Ok(()));
        for at in 0..good.signatures[0].signature.len() {
            let mut bad = good.clone();
            bad.signatures[0].signature[at] ^= 1;
            assert_eq!(verified(bad), Err(Reason::IntentSignature));
        }
        let mut of_another = w.sign_intent(&Intent { client: ClientId::parse("stranger").unwrap(), ..intent.clone() });
        of_another.payload.clone_from(&good.payload);
        assert_eq!(verified(of_another), Err(Reason::IntentSignature));
        let mut twice = good.clone();
        twice.signatures.push(good.signatures[0].clone());
        assert_eq!(verified(twice), Err(Reason::IntentSignature));
        let mut other_type = good.clone();
        other_type.payload_type.push('x');
        assert_eq!(verified(other_type), Err(Reason::IntentSignature));
        let mut unknown_field = good.clone();
        unknown_field.payload.extend([0x98, 0x06, 0x01]);
        assert_eq!(verified(unknown_field), Err(Reason::Malformed));
        let mut large = good;
        large.payload.resize(ENVELOPE_MAX_BYTES, 0);
        assert_eq!(verified(large), Err(Reason::Oversized));
    }
}

#[test]
fn a_client_acts_only_as_itself_and_for_its_own_tenant() {
    let w = World::new();
    let mut nobody = w.sign_intent(&w.note());
    let unknown = Intent { client: ClientId::parse("nobody").unwrap(), ..w.note() };
    nobody.payload = unknown.to_bytes();
    assert_eq!(verify_intent(&w.bundle, nobody).unwrap_err().reason, Reason::UnknownClient);
    assert_eq!(reason(&w, |i| i.client = ClientId::parse("stranger").unwrap()), Reason::Acl);
    assert_eq!(reason(&w, |i| i.tenant = Tenant::parse("other").unwrap()), Reason::Acl);
}

#[test]
fn intent_is_valid_for_at_most_ten_minutes_by_the_nodes_clock() {
    let w = World::new();
    assert_eq!(reason(&w, |i| i.expires_at = i.not_before.plus(INTENT_VALIDITY_MAX_MS + 1)), Reason::ValidityTooLong);
    assert_eq!(reason(&w, |i| i.expires_at = i.not_before), Reason::ValidityTooLong);
    let intent = w.note();
    let record = w.record(&intent.key);
    let at = |now| w.admit_with(&intent, Some((&record, KeyState::Active)), now).map(drop).map_err(|r| r.reason);
    assert_eq!(at(intent.not_before.minus(CLOCK_TOLERANCE_MS)), Ok(()));
    assert_eq!(at(intent.not_before.minus(CLOCK_TOLERANCE_MS + 1)), Err(Reason::TooEarly));
    assert_eq!(at(intent.expires_at.plus(CLOCK_TOLERANCE_MS - 1)), Ok(()));
    assert_eq!(at(intent.expires_at.plus(CLOCK_TOLERANCE_MS)), Err(Reason::Expired));
}

#[test]
fn solana_expiry_error_names_the_blockhash_unless_the_transaction_has_a_nonce() {
    let note = World::new().note();
    let late = |data: [u8; 4]| {
        // The accounts are the signer, the nonce account, the recent blockhashes and the System program. One System
        // instruction uses the first three.
        let accounts = [[1; 32], [2; 32], [3; 32], [0; 32]];
        let transaction = [&[1, 0, 2, 4], accounts.as_flattened(), &[9; 32], &[1, 3, 3, 1, 2, 0, 4], &data].concat();
        let content = solana::SolanaTransaction { transaction, ..Default::default() }.to_bytes();
        let intent = Intent { kind: ContentKind::SolanaTransaction, content, ..note.clone() };
        check_sign_times(&intent, intent.expires_at.plus(CLOCK_TOLERANCE_MS)).unwrap_err().reason
    };
    assert_eq!(late([2, 0, 0, 0]), Reason::BlockhashExpired);
    assert_eq!(late([4, 0, 0, 0]), Reason::Expired);
}

#[test]
fn node_reports_a_bundle_older_than_the_client_requires() {
    let w = World::new();
    let refusal = w.admit(&Intent { min_bundle_version: 4, ..w.note() }).unwrap_err();
    assert_eq!(refusal.reason, Reason::StalePolicy);
    assert_eq!((refusal.metadata["ours"].as_str(), refusal.metadata["wanted"].as_str()), ("3", "4"));
}

#[test]
fn key_must_exist_be_active_and_belong_to_the_tenant() {
    let w = World::new();
    let note = w.note();
    let record = w.record(&note.key);
    assert_eq!(w.admit_with(&note, None, NOW).unwrap_err().reason, Reason::KeyNotFound);
    let pending = w.admit_with(&note, Some((&record, KeyState::Pending)), NOW).unwrap_err();
    assert_eq!(pending.reason, Reason::KeyNotActive);
    assert_eq!(with_key(&w, &note, |r| r.tenant = Tenant::parse("other").unwrap()), Reason::KeyNotFound);
    assert_eq!(with_key(&w, &note, |r| r.name = KeyName::parse("another").unwrap()), Reason::KeyNotFound);
}

#[test]
fn key_signs_only_for_its_purpose_and_with_its_scheme() {
    let w = World::new();
    assert_eq!(with_key(&w, &w.note(), |r| r.purpose = Purpose::Transaction), Reason::KeyPurpose);
    assert_eq!(with_key(&w, &w.payout(), |r| r.purpose = Purpose::Message), Reason::KeyPurpose);
    assert_eq!(with_key(&w, &w.payout(), |r| r.scheme = Scheme::Ed25519), Reason::KeyScheme);
    assert_eq!(reason(&w, |i| i.purpose = Purpose::Transaction), Reason::KeyPurpose);
    let child = Intent { path: DerivationPath::parse("m/1").unwrap(), ..w.note() };
    assert!(w.admit(&child).is_ok(), "keys of every scheme have children");
    // Taproot keys also accept raw digests, but not EVM transactions.
    let raw = |content: &[u8]| Intent {
        kind: ContentKind::RawDigest,
        purpose: Purpose::Raw,
        content: content.to_vec(),
        ..w.note()
    };
    let of_taproot =
        |intent: &Intent, purpose| with_key(&w, intent, |r| (r.scheme, r.purpose) = (Scheme::Taproot, purpose));
    assert_eq!(of_taproot(&raw(&[7; 32]), Purpose::Message), Reason::KeyPurpose);
    assert_eq!(of_taproot(&raw(&[7; 33]), Purpose::Raw), Reason::ParameterRange);
    assert_eq!(of_taproot(&raw(&[7; 32]), Purpose::Raw), Reason::PolicyDenied, "no rule permits raw digests");
    assert_eq!(of_taproot(&w.payout(), Purpose::Transaction), Reason::KeyScheme);
    assert_eq!(reason(&w, |i| i.kind = ContentKind::KeySpec), Reason::Malformed);
    assert_eq!(reason(&w, |i| i.action = Action::CreateKey), Reason::Malformed);
}

#[test]
fn content_is_decoded_locally_and_must_match_the_intent() {
    let w = World::new();
    let payout = w.payout();
    let refused = |intent: &Intent| w.admit(intent).unwrap_err();
    let cut = Intent { content: payout.content[..payout.content.len() - 1].to_vec(), ..payout.clone() };
    assert_eq!(refused(&cut).reason, Reason::TxUnparseable);
    let other_chain = Intent { chain: "eip155:5".into(), ..payout };
    assert_eq!(refused(&other_chain).reason, Reason::ChainMismatch);
    assert_eq!(reason(&w, |i| i.chain = "eip155:1".into()), Reason::Malformed);
    assert_eq!(reason(&w, |i| i.content.clear()), Reason::Malformed);
    let opaque = refused(&w.payout_to([9; 20], vec![0xde, 0xad, 0xbe, 0xef]));
    assert_eq!(opaque.reason, Reason::TxOpaque);
    assert!(opaque.metadata["opaque"].contains("deadbeef"), "{opaque:?}");
}

#[test]
fn a_denial_names_the_rule_and_the_condition_and_so_does_the_log() {
    let w = World::new();
    let long = w.admit(&Intent { content: vec![b'x'; 17], ..w.note() }).unwrap_err();
    assert_eq!(long.reason, Reason::PolicyDenied);
    assert_eq!((&*long.metadata["rule"], &*long.metadata["condition"]), ("notes", "context.message.bytes <= 16"));
    let logged = Verdict::Refused {
        reason: "POLICY_DENIED".into(),
        rule: "notes".into(),
        condition: "context.message.bytes <= 16".into(),
    };
    assert_eq!(verdict(Err(&long)), logged);
    assert_eq!(verdict(Ok("notes")), Verdict::Permitted { rule: "notes".into() });
    let forbidden = w.admit(&w.payout_to([7; 20], Vec::new())).unwrap_err();
    assert_eq!((forbidden.reason, &*forbidden.metadata["rule"]), (Reason::PolicyDenied, "never-to-seven"));
}

#[test]
fn a_result_can_be_checked_after_the_intent_has_expired() {
    let w = World::new();
    let intent = w.note();
    let record = w.record(&intent.key);
    let verified = verify_intent(&w.bundle, w.sign_intent(&intent)).unwrap();
    assert!(decode_sign_request(verified, Some((&record, KeyState::Active))).is_ok());
}

#[test]
fn a_new_key_must_fit_the_roster_and_the_rules() {
    let w = World::new();
    let spec = |scheme, t, n, purpose| KeySpec { scheme, threshold: Threshold::new(t, n).unwrap(), purpose };
    let good = spec(Scheme::Ed25519, 2, 3, Purpose::Message);
    let create = |spec: KeySpec, change: fn(&mut Intent)| {
        let mut intent = Intent {
            action: Action::CreateKey,
            kind: ContentKind::KeySpec,
            purpose: spec.purpose,
            content: spec.to_bytes(),
            ..w.note()
        };
        change(&mut intent);
        verify_intent(&w.bundle, w.sign_intent(&intent))
            .and_then(|o| admit_create(o, None, &Freezes::default(), &w.boots[0].node, &w.bundle, NOW))
            .map_err(|r| r.reason)
    };
    let permit = create(good, |_| {}).unwrap();
    assert_eq!((*permit.operation(), permit.rule()), (good, "make-keys"));
    let refused = |spec, change| create(spec, change).map(drop).unwrap_err();
    assert_eq!(refused(good, |i| i.action = Action::Sign), Reason::Malformed);
    assert_eq!(refused(good, |i| i.kind = ContentKind::Message), Reason::Malformed);
    assert_eq!(refused(good, |i| i.chain = "eip155:1".into()), Reason::Malformed);
    assert_eq!(refused(good, |i| i.path = DerivationPath::parse("m/0").unwrap()), Reason::Malformed);
    assert_eq!(refused(good, |i| i.content.truncate(3)), Reason::ParameterRange);
    assert_eq!(refused(good, |i| i.purpose = Purpose::Transaction), Reason::KeyPurpose);
    assert_eq!(refused(good, |i| i.min_bundle_version = 4), Reason::StalePolicy);
    assert_eq!(refused(good, |i| i.expires_at = i.not_before), Reason::ValidityTooLong);
    for scheme in [Scheme::Ed25519, Scheme::Taproot] {
        assert_eq!(refused(spec(scheme, 2, 3, Purpose::Transaction), |_| {}), Reason::KeyScheme);
    }
    for purpose in [Purpose::Message, Purpose::Raw] {
        assert!(create(spec(Scheme::Taproot, 2, 3, purpose), |_| {}).is_ok());
    }
    assert_eq!(refused(spec(Scheme::Ed25519, 2, 3, Purpose::Raw), |_| {}), Reason::ParameterRange);
    assert_eq!(refused(spec(Scheme::Ed25519, 3, 4, Purpose::Message), |_| {}), Reason::ParameterRange);
}
