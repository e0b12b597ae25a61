//! Tests HSM keys: every admission error, and the handling of the HSM's signature.

use crate::world::*;
use p256::ecdsa::signature::hazmat::PrehashSigner as _;
use tally_domain::boot::SignedMessage;
use tally_domain::key::KeyState;
use tally_domain::time::{CLOCK_TOLERANCE_MS, INTENT_VALIDITY_MAX_MS};
use tally_domain::*;
use tally_ports::hsm::{KekId, KeyCheckValue};
use tally_ports::store::{ApprovalWrite, FreezeWrite, Write};
use tally_signer::admit::verify_intent;
use tally_signer::freeze::Freezes;
use tally_signer::hsm_key::{RequestedKey, admit_create_hsm, admit_name_vote, check_announcement};
use tally_signer::hsm_sign::{HsmSignRequest, admit_hsm_sign};
use tally_signer::request::{ClearedPermit, Permit};

fn record(key: &str, purpose: Purpose, public_key: PublicKey) -> HsmKeyRecord {
    HsmKeyRecord {
        cluster: ClusterId::parse("test").unwrap(),
        name: KeyName::parse(key).unwrap(),
        tenant: Tenant::parse("acme").unwrap(),
        request_id: RequestId([200; 16]),
        purpose: purpose.into(),
        home: name(0),
        material: Material::Signing(public_key.into()),
        imported: false,
    }
}

fn p256() -> p256::ecdsa::SigningKey {
    p256::ecdsa::SigningKey::from_slice(&[5; 32]).unwrap()
}

fn k256() -> k256::ecdsa::SigningKey {
    k256::ecdsa::SigningKey::from_slice(&[5; 32]).unwrap()
}

fn jwt() -> HsmKeyRecord {
    record("jwt", Purpose::Message, PublicKey::P256(*p256().verifying_key()))
}

fn note(w: &World) -> Intent {
    Intent { key: KeyName::parse("jwt").unwrap(), ..w.note() }
}

fn admit(w: &World, intent: &Intent, record: &HsmKeyRecord) -> Result<Permit<HsmSignRequest>, Refusal> {
    let verified = verify_intent(&w.bundle, w.sign_intent(intent))?;
    admit_hsm_sign(verified, (record, KeyState::Active), &name(0), &Freezes::default(), &w.bundle, NOW)
}

/// Starts work to which no limit applies.
fn started(permit: Permit<HsmSignRequest>) -> ClearedPermit<HsmSignRequest> {
    let clearance = permit.work().uncharged().unwrap();
    permit.start(clearance).unwrap()
}

fn reason(w: &World, change: impl FnOnce(&mut Intent)) -> Reason {
    let mut intent = note(w);
    change(&mut intent);
    admit(w, &intent, &jwt()).unwrap_err().reason
}

fn with_key(w: &World, change: impl FnOnce(&mut HsmKeyRecord)) -> Reason {
    let mut record = jwt();
    change(&mut record);
    admit(w, &note(w), &record).unwrap_err().reason
}

#[test]
fn hsm_key_admission_fails_with_the_same_reasons_as_for_a_threshold_key() {
    let w = World::new();
    let permit = admit(&w, &note(&w), &jwt()).unwrap();
    assert_eq!((permit.rule(), permit.bundle()), ("tokens", w.bundle.digest()));
    assert_eq!(permit.operation().jobs().first().to_sign.to_bytes(), Digest::of(b"hello").0);

    assert_eq!(reason(&w, |i| i.expires_at = i.not_before.plus(INTENT_VALIDITY_MAX_MS + 1)), Reason::ValidityTooLong);
    assert_eq!(reason(&w, |i| i.not_before = NOW.plus(CLOCK_TOLERANCE_MS + 1)), Reason::TooEarly);
    assert_eq!(reason(&w, |i| i.expires_at = NOW.minus(CLOCK_TOLERANCE_MS)), Reason::Expired);
    assert_eq!(reason(&w, |i| i.min_bundle_version = 4), Reason::StalePolicy);
    assert_eq!(reason(&w, |i| i.action = Action::CreateHsmKey), Reason::Malformed);
    assert_eq!(reason(&w, |i| i.kind = ContentKind::HsmKeySpec), Reason::Malformed);
    assert_eq!(reason(&w, |i| i.path = DerivationPath::parse("m/1").unwrap()), Reason::ParameterRange);
    assert_eq!(reason(&w, |i| i.purpose = Purpose::Raw), Reason::KeyPurpose);
    for kind in [ContentKind::RawDigest, ContentKind::EvmTransaction, ContentKind::Iso20022] {
        assert_eq!(reason(&w, |i| i.kind = kind), Reason::KeyPurpose);
    }
    assert_eq!(reason(&w, |i| i.chain = "eip155:1".into()), Reason::Malformed);
    assert_eq!(reason(&w, |i| i.content.clear()), Reason::Malformed);
    assert_eq!(reason(&w, |i| i.content = vec![b'x'; 17]), Reason::PolicyDenied);

    assert_eq!(with_key(&w, |r| r.tenant = Tenant::parse("other").unwrap()), Reason::KeyNotFound);
    assert_eq!(with_key(&w, |r| r.name = KeyName::parse("another").unwrap()), Reason::KeyNotFound);
    assert_eq!(with_key(&w, |r| r.purpose = ExactPurpose::Raw), Reason::KeyPurpose);
    let verified = verify_intent(&w.bundle, w.sign_intent(&note(&w))).unwrap();
    let pending = admit_hsm_sign(verified, (&jwt(), KeyState::Pending), &name(0), &Freezes::default(), &w.bundle, NOW)
        .unwrap_err();
    assert_eq!(pending.reason, Reason::KeyNotActive);
}

#[test]
fn non_home_node_only_names_the_home_node() {
    let w = World::new();
    let mut elsewhere = jwt();
    elsewhere.home = name(1);
    // It does not even report that the intent has expired. Only the home node decides that.
    let expired = Intent { expires_at: NOW.minus(MINUTE / 2), ..note(&w) };
    let refusal = admit(&w, &expired, &elsewhere).unwrap_err();
    assert_eq!(refusal.reason, Reason::HomeNode);
    assert_eq!((&*refusal.metadata["node"], &*refusal.metadata["address"]), ("node-2", "node:1"));
    // A tenant learns nothing about the keys of another.
    elsewhere.tenant = Tenant::parse("other").unwrap();
    assert_eq!(admit(&w, &note(&w), &elsewhere).unwrap_err().reason, Reason::KeyNotFound);
}

#[test]
fn raw_digest_needs_a_raw_key_and_a_raw_signing_rule() {
    let w = World::new();
    let key = |name: &str| record(name, Purpose::Raw, PublicKey::P256(*p256().verifying_key()));
    let raw = |name: &str| Intent {
        key: KeyName::parse(name).unwrap(),
        kind: ContentKind::RawDigest,
        purpose: Purpose::Raw,
        content: vec![7; 32],
        ..w.note()
    };
    let permit = admit(&w, &raw("root"), &key("root")).unwrap();
    assert_eq!((permit.rule(), permit.operation().jobs().first().to_sign.to_bytes()), ("raw", vec![7; 32]));
    // The rule `tokens` permits messages with this key, and so says nothing of digests.
    let denied = admit(&w, &raw("jwt"), &key("jwt")).unwrap_err();
    let detail = &*denied.metadata["detail"];
    assert_eq!((denied.reason, detail), (Reason::PolicyDenied, "no rule permits this action on this key"));
    assert_eq!(denied.metadata["action"], "sign_raw");
    for bad in [vec![0; 32], vec![7; 31], vec![]] {
        let refusal = admit(&w, &Intent { content: bad, ..raw("root") }, &key("root")).unwrap_err();
        assert_eq!(refusal.reason, Reason::ParameterRange);
    }
    // A threshold key signs no digest, whatever the intent says of it.
    let threshold = w.admit(&Intent { key: KeyName::parse("notes").unwrap(), ..raw("root") }).unwrap_err();
    assert_eq!(threshold.reason, Reason::KeyPurpose);
}

#[test]
fn only_a_valid_signature_completes_and_is_stored_as_returned() {
    let w = World::new();
    let intent = note(&w);
    let digest = Digest::of(b"hello").0;
    let sign = |digest: &[u8]| {
        let signature: p256::ecdsa::Signature = p256().sign_prehash(digest).unwrap();
        signature.normalize_s().to_bytes().to_vec()
    };
    let good = sign(&digest);
    let refused =
        |signature: Vec<u8>| started(admit(&w, &intent, &jwt()).unwrap()).complete(vec![signature]).unwrap_err().reason;
    assert_eq!(refused(sign(&[1; 32])), Reason::Hsm);
    assert_eq!(refused(vec![]), Reason::Hsm);
    for i in 0..good.len() {
        let mut bad = good.clone();
        bad[i] ^= 1;
        assert_eq!(refused(bad), Reason::Hsm);
    }
    let completed = started(admit(&w, &intent, &jwt()).unwrap()).complete(vec![good.clone()]).unwrap();
    let batch = completed.batch(&w.boots[0], NOW);
    let [
        Write::Freeze(FreezeWrite::NotFrozen { key }),
        Write::Approval(ApprovalWrite::NotRejected { request: not_rejected, .. }),
        Write::Complete { tenant, request, result, .. },
    ] = batch.writes.as_slice()
    else {
        panic!("{:?}", batch.writes)
    };
    assert_eq!(key, &intent.key, "the step needs that the key is not frozen by then");
    assert_eq!(not_rejected, &intent.request_id, "nor the request rejected");
    assert_eq!((tenant, request, result), (&intent.tenant, &intent.request_id, &completed.to_bytes()));
    assert_eq!(batch.log_entries.len(), 1);
}

#[test]
fn signed_transaction_embeds_the_signature_and_has_the_key_as_sender() {
    let w = World::new();
    let payout = Intent { key: KeyName::parse("cold").unwrap(), path: DerivationPath::default(), ..w.payout() };
    let key = record("cold", Purpose::Transaction, PublicKey::Secp256k1(*k256().verifying_key()));
    let permit = admit(&w, &payout, &key).unwrap();
    assert_eq!(permit.rule(), "cold-payouts");
    let digest = permit.operation().jobs().first().to_sign.to_bytes();
    let signature: k256::ecdsa::Signature = k256().sign_prehash(&digest).unwrap();
    let signature = signature.normalize_s();
    let completed = started(permit).complete(vec![signature.to_bytes().to_vec()]).unwrap();
    let result = <tally_signer::result::SignResult as prost::Message>::decode(&*completed.to_bytes()).unwrap();
    assert!(result.signed_payload.len() > payout.content.len());
    let id = u8::try_from(result.signature.unwrap().recovery_id).unwrap();
    let id = k256::ecdsa::RecoveryId::from_byte(id).unwrap();
    let recovered = k256::ecdsa::VerifyingKey::recover_from_prehash(&digest, &signature, id).unwrap();
    assert_eq!(recovered, *k256().verifying_key());
    assert_eq!((result.home.as_str(), result.certificate), ("node-1", None));
    // A key on another curve cannot sign an EVM transaction.
    let p256_key = record("cold", Purpose::Transaction, PublicKey::P256(*p256().verifying_key()));
    assert_eq!(admit(&w, &payout, &p256_key).unwrap_err().reason, Reason::KeyScheme);
}

fn creation(w: &World, spec: &HsmKeySpec) -> Intent {
    Intent {
        action: Action::CreateHsmKey,
        kind: ContentKind::HsmKeySpec,
        purpose: spec.purpose,
        content: spec.to_bytes(),
        ..note(w)
    }
}

#[test]
fn new_key_is_checked_against_its_purpose_home_node_and_policy() {
    let w = World::new();
    let spec = |scheme, purpose, home| HsmKeySpec { scheme, purpose, home };
    let good = spec(HsmScheme::EcdsaP256, Purpose::Message, name(0));
    let create = |spec: &HsmKeySpec, change: fn(&mut Intent)| {
        let mut intent = creation(&w, spec);
        change(&mut intent);
        let verified = verify_intent(&w.bundle, w.sign_intent(&intent))?;
        admit_create_hsm(verified, None, &name(0), &Freezes::default(), &w.bundle, NOW)
    };
    let permit = create(&good, |_| {}).unwrap().start_uncharged().unwrap();
    assert_eq!((permit.operation(), permit.rule()), (&RequestedKey::Signing(good.clone().into()), "make-hsm-keys"));
    let made = permit.record(Material::Signing(PublicKey::P256(*p256().verifying_key()).into()), &w.boots[0]).unwrap();
    assert_eq!((made.object(), &made.home), (permit.object(), &name(0)));
    let other_scheme = Material::Signing(PublicKey::Secp256k1(*k256().verifying_key()).into());
    let kek = Material::Kek { id: KekId([1; 16]), check_value: KeyCheckValue([1; 3]) };
    for other in [other_scheme, kek] {
        assert_eq!(permit.record(other, &w.boots[0]).unwrap_err().reason, Reason::Hsm);
    }

    let refused = |spec: &HsmKeySpec, change| create(spec, change).map(drop).unwrap_err().reason;
    assert_eq!(refused(&good, |i| i.action = Action::CreateKey), Reason::Malformed);
    assert_eq!(refused(&good, |i| i.kind = ContentKind::KeySpec), Reason::Malformed);
    assert_eq!(refused(&good, |i| i.chain = "eip155:1".into()), Reason::Malformed);
    assert_eq!(refused(&good, |i| i.path = DerivationPath::parse("m/0").unwrap()), Reason::Malformed);
    assert_eq!(refused(&good, |i| i.content.truncate(3)), Reason::ParameterRange);
    assert_eq!(refused(&good, |i| i.purpose = Purpose::Raw), Reason::KeyPurpose);
    assert_eq!(refused(&good, |i| i.min_bundle_version = 4), Reason::StalePolicy);
    assert_eq!(refused(&good, |i| i.expires_at = i.not_before), Reason::ValidityTooLong);
    assert_eq!(refused(&spec(HsmScheme::EcdsaP256, Purpose::Message, name(1)), |_| {}), Reason::HomeNode);
    assert_eq!(refused(&spec(HsmScheme::EcdsaP256, Purpose::Message, name(8)), |_| {}), Reason::ParameterRange);
    assert_eq!(refused(&spec(HsmScheme::Rsa3072, Purpose::Message, name(0)), |_| {}), Reason::PolicyDenied);
}

#[test]
fn the_pkcs1_scheme_and_the_jwt_purpose_need_edition_three() {
    let two = World::of_edition_two("");
    let three = World::of_edition_three(r#"@approvals("2 of treasury")"#, "");
    for (scheme, purpose) in
        [(ExactHsmScheme::Rsa3072Pkcs1, ExactPurpose::Message), (ExactHsmScheme::EcdsaP256, ExactPurpose::Jwt)]
    {
        let spec = ExactHsmKeySpec::new(scheme, purpose, name(0)).unwrap();
        let decisions = |w: &World| {
            let action = Action::CreateHsmKey;
            let kind = ContentKind::HsmKeySpec;
            let intent = Intent { action, kind, content: spec.to_bytes(), ..note(w) };
            let verified = || verify_intent(&w.bundle, w.sign_intent(&intent)).unwrap();
            let at_home = admit_create_hsm(verified(), None, &name(0), &Freezes::default(), &w.bundle, NOW);
            [at_home, admit_name_vote(verified(), &w.bundle, NOW)]
        };
        for refused in decisions(&two) {
            assert_eq!(refused.map(drop).unwrap_err().exact(), Some(ExactReason::EDITION_TOO_OLD));
        }
        for permit in decisions(&three) {
            assert_eq!(permit.unwrap().operation(), &RequestedKey::Signing(spec.clone()));
        }
    }
}

#[test]
fn other_curves_and_sizes_need_edition_four_and_rules_see_their_exact_names() {
    let three = World::of_edition(3, "");
    let rule = r#"@id("weak") forbid (principal, action == Action::"create_key", resource)
                  when { context.spec.scheme == "rsa-2048" };"#;
    let four = World::of_edition(4, rule);
    for name_of_scheme in ["ecdsa-p384", "rsa-2048", "rsa-2048-pkcs1", "rsa-4096", "rsa-4096-pkcs1"] {
        let scheme = ExactHsmScheme::parse(name_of_scheme).unwrap();
        let spec = ExactHsmKeySpec::new(scheme, ExactPurpose::Jwt, name(0)).unwrap();
        let vote = |w: &World| {
            let intent = Intent {
                action: Action::CreateHsmKey,
                kind: ContentKind::HsmKeySpec,
                content: spec.to_bytes(),
                ..note(w)
            };
            admit_name_vote(verify_intent(&w.bundle, w.sign_intent(&intent)).unwrap(), &w.bundle, NOW).map(drop)
        };
        assert_eq!(vote(&three).unwrap_err().exact(), Some(ExactReason::EDITION_TOO_OLD));
        // The permitting rule excludes `rsa-3072`, which is the category of every RSA scheme.
        assert_eq!(vote(&four).is_ok(), scheme != ExactHsmScheme::Rsa2048, "{scheme}");
    }
}

#[test]
fn a_jwt_key_signs_no_message() {
    let w = World::new();
    let refusal = admit(&w, &note(&w), &HsmKeyRecord { purpose: ExactPurpose::Jwt, ..jwt() }).unwrap_err();
    assert_eq!((refusal.reason, &*refusal.metadata["purpose"]), (Reason::KeyPurpose, "jwt"));
}

#[test]
fn key_announcement_must_come_from_the_home_node_and_match_a_client_intent() {
    let w = World::new();
    let spec = HsmKeySpec { scheme: HsmScheme::EcdsaP256, purpose: Purpose::Message, home: name(0) };
    let intent = creation(&w, &spec);
    let verified = verify_intent(&w.bundle, w.sign_intent(&intent)).unwrap();
    let good = HsmKeyRecord { request_id: intent.request_id, ..jwt() };
    let by = |record: &HsmKeyRecord, i: usize| record.sign(w.boots[i].key(), w.boots[i].cert());
    let roster = w.bundle.roster();
    let announce =
        |message: &SignedMessage, from| check_announcement(&verified, message, &from, roster).map_err(|r| r.reason);
    assert_eq!(announce(&by(&good, 0), name(0)), Ok(good.clone()));
    assert_eq!(announce(&by(&good, 0), name(1)), Err(Reason::ProtocolViolation), "brought by another");
    assert_eq!(announce(&by(&good, 1), name(0)), Err(Reason::ProtocolViolation), "signed by another");
    assert_eq!(announce(&SignedMessage::default(), name(0)), Err(Reason::ProtocolViolation));
    let changes: [fn(&mut HsmKeyRecord); 8] = [
        |r| r.name = KeyName::parse("another").unwrap(),
        |r| r.tenant = Tenant::parse("other").unwrap(),
        |r| r.request_id = RequestId([9; 16]),
        |r| r.purpose = ExactPurpose::Raw,
        |r| r.purpose = ExactPurpose::Jwt,
        |r| r.home = name(1),
        |r| r.cluster = ClusterId::parse("prod").unwrap(),
        |r| r.material = Material::Signing(PublicKey::Secp256k1(*k256().verifying_key()).into()),
    ];
    for change in changes {
        let mut other = good.clone();
        change(&mut other);
        assert_eq!(announce(&by(&other, 0), name(0)), Err(Reason::ProtocolViolation), "{other:?}");
    }
    // A signing intent does not authorize creating a key.
    let verified = verify_intent(&w.bundle, w.sign_intent(&note(&w))).unwrap();
    assert!(check_announcement(&verified, &by(&good, 0), &name(0), roster).is_err());
}
