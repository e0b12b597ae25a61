use crate::files::Files;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_client::{ClientError, Profile, RequestParams, SignedIntent, VALIDITY_MS};
use tally_domain::dsse::SigningKey;
use tally_domain::freeze::{FreezeSpec, UnfreezeSpec};
use tally_domain::time::INTENT_VALIDITY_MAX_MS;
use tally_domain::{
    DerivationPath, FreezeId, FreezeName, Intent, KeyName, KeySpec, NodeName, Purpose, RequestId, Scheme, Scope,
    Threshold,
};
use tally_proto::v1;

fn profile() -> Profile {
    Profile::load(&Files::new(&["https://127.0.0.1:7101".to_owned()]).path()).unwrap()
}

fn key(name: &str) -> KeyName {
    KeyName::parse(name).unwrap()
}

/// The same body, built from the contract's own type.
fn contract(intent: &Intent) -> v1::IntentBody {
    v1::IntentBody {
        request_id: intent.request_id.0.to_vec(),
        tenant: intent.tenant.to_string(),
        client: intent.client.to_string(),
        action: intent.action.number(),
        key: intent.key.to_string(),
        path: intent.path.steps().to_vec(),
        kind: intent.kind.number(),
        chain: intent.chain.clone(),
        content: intent.content.clone(),
        purpose: intent.purpose.number(),
        not_before_ms: intent.not_before.0,
        expires_at_ms: intent.expires_at.0,
        min_bundle_version: intent.min_bundle_version,
        note: intent.note.clone(),
        cluster: intent.cluster.to_string(),
        ask_approval: intent.asks_for_approval(),
        ..Default::default()
    }
}

fn sample_params() -> Vec<RequestParams> {
    let spec = KeySpec {
        scheme: Scheme::EcdsaSecp256k1,
        threshold: Threshold::new(2, 3).unwrap(),
        purpose: Purpose::Transaction,
    };
    vec![
        RequestParams::sign_evm(key("hot"), "eip155:1", vec![2, 0xc0])
            .path(DerivationPath::parse("m/0/7/2147483647").unwrap())
            .note("invoice 7 für Ä")
            .min_bundle_version(3),
        RequestParams::sign_message(key("fast"), b"hello".to_vec()),
        RequestParams::sign_message(key("fast"), b"hello".to_vec()).ask_approval(),
        RequestParams::create_key(key("hot"), spec),
        RequestParams::freeze(&Scope::All).unwrap(),
        RequestParams::unfreeze(&Scope::Key(key("hot")), names(2)).unwrap(),
    ]
}

fn names(count: u8) -> BTreeSet<FreezeName> {
    let by = NodeName::parse("node-1").unwrap();
    (0..count).map(|i| FreezeName { by: by.clone(), id: FreezeId([i; 16]) }).collect()
}

#[test]
fn intent_encoding_matches_the_contract() {
    let profile = profile();
    for params in sample_params() {
        let sealed = params.sign(&profile).unwrap();
        let body = contract(sealed.intent());
        assert_eq!(sealed.envelope().payload, body.encode_to_vec());
        assert_eq!(sealed.intent().to_bytes(), body.encode_to_vec());
        assert_eq!(contract(sealed.intent()), v1::IntentBody::decode(sealed.envelope().payload.as_slice()).unwrap());
    }
}

#[test]
fn asking_for_approval_survives_a_draft_and_makes_another_request() {
    let profile = profile();
    let plain = RequestParams::sign_message(key("fast"), b"hello".to_vec());
    let asking = plain.clone().ask_approval();
    let signed = asking.clone().draft(&profile).unwrap().sign(&profile).unwrap();
    assert!(v1::IntentBody::decode(signed.envelope().payload.as_slice()).unwrap().ask_approval);
    assert!(asking.matches_intent(&signed) && !plain.matches_intent(&signed));
    let freeze = RequestParams::freeze(&Scope::All).unwrap().ask_approval().sign(&profile);
    assert!(matches!(freeze, Err(ClientError::Order { field: "ask_approval", .. })));
}

#[test]
fn key_specification_encoding_matches_the_contract() {
    for (scheme, purpose) in [(Scheme::EcdsaSecp256k1, Purpose::Message), (Scheme::Ed25519, Purpose::Transaction)] {
        let spec = KeySpec { scheme, purpose, threshold: Threshold::new(9, 16).unwrap() };
        let body = v1::KeySpecBody { scheme: scheme.number(), t: 9, n: 16, purpose: purpose.number() };
        assert_eq!(spec.to_bytes(), body.encode_to_vec());
    }
}

#[test]
fn freeze_specification_encoding_matches_the_contract() {
    for (scope, number, name) in [(Scope::All, 1, ""), (Scope::Key(key("hot")), 2, "hot")] {
        let body = v1::FreezeSpecBody { scope: number, key: name.into() };
        assert_eq!(FreezeSpec { scope: scope.clone() }.to_bytes(), body.encode_to_vec());
        let lifts = names(3);
        let named = lifts.iter().map(|n| v1::FreezeName { node: n.by.to_string(), id: n.id.0.to_vec() }).collect();
        let body = v1::UnfreezeSpecBody { scope: number, key: name.into(), lifts: named };
        assert_eq!(UnfreezeSpec { scope, lifts }.to_bytes(), body.encode_to_vec());
    }
}

#[test]
fn unfreeze_accepts_between_1_and_64_freezes() {
    for (count, fits) in [(0, false), (1, true), (64, true), (65, false)] {
        assert_eq!(RequestParams::unfreeze(&Scope::All, names(count)).is_ok(), fits, "{count}");
    }
}

#[test]
fn nodes_verify_sdk_signed_intents_only_with_the_clients_key() {
    let profile = profile();
    let own = SigningKey::ed25519(&[7; 32]).verifying_key();
    let other = SigningKey::ed25519(&[8; 32]).verifying_key();
    for params in sample_params() {
        let sealed = params.sign(&profile).unwrap();
        assert_eq!(&Intent::open(sealed.envelope(), &own).unwrap(), sealed.intent());
        assert!(Intent::open(sealed.envelope(), &other).is_err());
    }
}

#[test]
fn request_ids_default_to_random_and_validity_is_within_node_limits() {
    let profile = profile();
    let seal = |params: RequestParams| -> SignedIntent { params.sign(&profile).unwrap() };
    let params = RequestParams::sign_message(key("fast"), b"hello".to_vec());
    assert_ne!(seal(params.clone()).request_id(), seal(params.clone()).request_id());
    let id = RequestId([9; 16]);
    let sealed = seal(params.request_id(id));
    assert_eq!(sealed.request_id(), id);
    let from = sealed.intent().not_before.0;
    let to = sealed.intent().expires_at.0;
    assert!(to - from > VALIDITY_MS && to - from < INTENT_VALIDITY_MAX_MS);
    // The start is backdated for clock skew, but only as far as the nodes' maximum validity period allows.
    let minute = 60_000;
    let params = || RequestParams::sign_message(key("fast"), b"hello".to_vec());
    for (requested, max) in [(1, 10), (8, 10), (9, 10), (60, 24 * 60), (24 * 60, 24 * 60), (72 * 60, 72 * 60)] {
        let sealed = seal(params().valid_for(requested * minute));
        let from = sealed.intent().not_before.0;
        let to = sealed.intent().expires_at.0;
        assert!((requested * minute..=max * minute).contains(&(to - from)), "{requested} min: {} ms", to - from);
    }
}

#[test]
fn notes_and_contents_that_nodes_refuse_are_refused_before_they_are_sent() {
    let profile = profile();
    let message = || RequestParams::sign_message(key("fast"), b"hello".to_vec());
    for note in ["x".repeat(257), "two\nlines".into()] {
        assert!(matches!(message().note(&note).sign(&profile), Err(ClientError::Order { field: "note", .. })));
    }
    let large = RequestParams::sign_message(key("fast"), vec![0; 64 * 1024]).sign(&profile);
    assert!(matches!(large, Err(ClientError::Order { field: "content", .. })));
}

#[test]
fn stored_intent_is_byte_identical_and_only_own_intents_are_loaded() {
    let files = Files::new(&["https://127.0.0.1:7101".to_owned()]);
    let profile = profile();
    files.write("intent.key", &format!("ed25519:{}", "08".repeat(32)), 0o600);
    let other = Profile::load(&files.path()).unwrap();
    for params in sample_params() {
        let sealed = params.clone().sign(&profile).unwrap();
        assert_eq!(SignedIntent::from_bytes(&sealed.to_bytes(), &profile).unwrap(), sealed);
        assert!(SignedIntent::from_bytes(&sealed.to_bytes(), &other).is_err());
        assert!(SignedIntent::from_bytes(&sealed.to_bytes()[1..], &profile).is_err());
        assert!(params.matches_intent(&sealed));
        assert!(params.clone().request_id(sealed.request_id()).matches_intent(&sealed));
        assert!(!params.clone().request_id(RequestId([9; 16])).matches_intent(&sealed));
        assert!(!params.clone().note("another").matches_intent(&sealed));
        assert!(!params.path(DerivationPath::parse("m/1").unwrap()).matches_intent(&sealed));
    }
}
