//! Tests of the codec.

use super::*;
use crate::Edition;
use crate::crypto::dsse::SigningKey;

fn sample() -> Intent {
    Intent {
        request_id: RequestId([3; 16]),
        tenant: Tenant::parse("acme").unwrap(),
        client: ClientId::parse("payouts-1").unwrap(),
        action: Action::Sign,
        key: KeyName::parse("hot").unwrap(),
        path: DerivationPath::parse("m/0/7").unwrap(),
        kind: ContentKind::EvmTransaction,
        chain: "eip155:1".into(),
        content: vec![2, 0xc0],
        purpose: Purpose::Transaction,
        not_before: UnixMillis(1),
        expires_at: UnixMillis(2),
        min_bundle_version: 1,
        detached: None,
        statements: Vec::new(),
        note: "invoice 7".into(),
        cluster: ClusterId::parse("prod").unwrap(),
    }
}

#[test]
fn s_2_0_every_flipped_byte_of_a_signed_intent_is_refused() {
    let key = SigningKey::ed25519(&[1; 32]);
    let good = key.seal(PAYLOAD_TYPE, sample().to_bytes());
    assert_eq!(Intent::open(&good, &key.verifying_key()).unwrap(), sample());
    let bytes = good.encode_to_vec();
    let hint = good.signatures[0].key_id.clone();
    for i in 0..bytes.len() {
        for bit in 0..8 {
            let mut bad = bytes.clone();
            bad[i] ^= 1 << bit;
            let Ok(e) = Envelope::decode(bad.as_slice()) else { continue };
            // The key ID is an untrusted hint outside the signature, so changing it has no effect.
            if e.payload == good.payload
                && e.payload_type == good.payload_type
                && e.signatures.first().is_some_and(|s| s.key_id != hint && s.signature == good.signatures[0].signature)
            {
                continue;
            }
            assert!(Intent::open(&e, &key.verifying_key()).is_err(), "byte {i} bit {bit}");
        }
    }
}

#[test]
fn unknown_fields_and_other_encodings_are_refused_though_signed() {
    let key = SigningKey::ed25519(&[1; 32]);
    let mut unknown = sample().to_bytes();
    unknown.extend_from_slice(&[0x98, 0x06, 0x01]); // field 99, varint 1
    let mut reordered = sample().to_bytes()[18..].to_vec();
    reordered.extend_from_slice(&sample().to_bytes()[..18]);
    for payload in [unknown, reordered, vec![0xff], vec![]] {
        let e = key.seal(PAYLOAD_TYPE, payload);
        assert!(Intent::open(&e, &key.verifying_key()).is_err());
    }
}

#[test]
fn oversized_envelopes_are_refused_before_the_signature_is_checked() {
    let key = SigningKey::ed25519(&[1; 32]);
    let mut big = sample();
    big.content = vec![0; ENVELOPE_MAX_BYTES];
    let e = key.seal(PAYLOAD_TYPE, big.to_bytes());
    assert_eq!(Intent::open(&e, &key.verifying_key()), Err(BadIntent::Oversized));
}

#[test]
fn digest_of_the_intent_is_the_digest_of_its_envelope() {
    let key = SigningKey::ed25519(&[1; 32]);
    let e = key.seal(PAYLOAD_TYPE, sample().to_bytes());
    assert_eq!(dsse::content_digest(&e), sample().digest());
}

#[test]
fn key_spec_round_trips_and_rejects_impossible_thresholds() {
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    assert_eq!(KeySpec::from_bytes(&spec.to_bytes()).unwrap(), spec);
    let bad = KeySpecBody { scheme: 1, t: 1, n: 3, purpose: 1 }.encode_to_vec();
    assert_eq!(KeySpec::from_bytes(&bad), Err(BadIntent::Field { field: "threshold" }));
    let with = |scheme: Scheme, purpose: Purpose| {
        KeySpec::from_bytes(
            &KeySpecBody { scheme: scheme.number(), t: 2, n: 3, purpose: purpose.number() }.encode_to_vec(),
        )
    };
    for scheme in [Scheme::EcdsaSecp256k1, Scheme::Ed25519] {
        assert_eq!(with(scheme, Purpose::Raw), Err(BadIntent::Field { field: "purpose" }));
    }
    assert!(with(Scheme::Taproot, Purpose::Raw).is_ok());
    assert_eq!(with(Scheme::Taproot, Purpose::Wrap), Err(BadIntent::Field { field: "purpose" }));
}

#[test]
fn detached_content_is_signed_by_hash_and_has_one_encoding() {
    let file = vec![b'x'; 2 * ENVELOPE_MAX_BYTES];
    let whole =
        Intent { kind: ContentKind::Iso20022, detached: ContentRef::of(&file), content: file.clone(), ..sample() };
    let body: IntentBody = decode_canonical(&whole.to_bytes()).unwrap();
    let read = Intent::from_body(body.clone()).unwrap();
    assert_eq!((read.content.len(), read.digest()), (0, whole.digest()));
    assert!(read.clone().attach(vec![b'y'; file.len()]).is_err() && sample().attach(file.clone()).is_err());
    assert_eq!(read.attach(file), Ok(whole));
    for (wrong, field) in [
        (IntentBody { content: vec![1], ..body.clone() }, "content_sha256"),
        (IntentBody { content_sha256: Vec::new(), ..body.clone() }, "content_sha256"),
        (IntentBody { kind: ContentKind::TokenCall.number(), ..body.clone() }, "content_sha256"),
        (IntentBody { action: Action::Tokenize.number(), ..body.clone() }, "content_sha256"),
        (IntentBody { content_size: 0, ..body.clone() }, "content_size"),
        (IntentBody { content_size: crate::request::detached::CONTENT_MAX_BYTES as u64 + 1, ..body }, "content_size"),
    ] {
        assert_eq!(Intent::from_body(wrong), Err(BadIntent::Field { field }));
    }
}

fn with_exact_action(action: ExactAction, content: &[u8]) -> Intent {
    let kind = ExactAction::KIND;
    let content = action.encode(content.to_vec());
    let (path, chain) = Default::default();
    Intent { action: action.category(), kind, content, path, chain, ..sample() }
}

#[test]
fn exact_action_is_signed_with_the_intent_and_cannot_be_read_as_another() {
    let action = ExactAction::new("later", Action::Reveal);
    let key = SigningKey::ed25519(&[1; 32]);
    let envelope = key.seal(PAYLOAD_TYPE, with_exact_action(action, b"abc").to_bytes());
    let intent = Intent::open(&envelope, &key.verifying_key()).unwrap();
    assert_eq!(intent.content, b"\x0a\x05later\x12\x03abc");
    assert_eq!((intent.action, intent.exact_action().as_str()), (Action::Reveal, "later"));
    assert_eq!(intent.exact_content(action).unwrap(), b"abc");
    for other in [ExactAction::new("other", Action::Reveal), ExactAction::new("later", Action::Tokenize)] {
        assert!(intent.exact_content(other).is_err(), "{other:?}");
    }
    for changed in [
        Intent { kind: ContentKind::TokenCall, ..intent.clone() },
        Intent { chain: "eip155:1".into(), ..intent.clone() },
        Intent { path: sample().path, ..intent.clone() },
        Intent { content: [intent.content.as_slice(), b"\x18\x01"].concat(), ..intent.clone() },
    ] {
        assert!(changed.exact_content(action).is_err(), "{changed:?}");
    }
}

#[test]
fn missing_or_malformed_exact_action_falls_back_to_the_category_name() {
    let later = with_exact_action(ExactAction::new("later", Action::Sign), b"");
    assert_eq!(Intent { kind: ContentKind::Message, ..later }.exact_action(), "sign");
    for name in ["", "Upper", "line\n", "a".repeat(65).leak()] {
        assert_eq!(with_exact_action(ExactAction::new(name, Action::Sign), b"abc").exact_action(), "sign", "{name:?}");
    }
}

#[test]
fn no_category_reads_an_exact_action_as_its_own_content() {
    for category in (0..256).filter_map(Action::from_number) {
        let intent = with_exact_action(ExactAction::new("later", category), b"");
        assert!(intent.payload_kind().is_err(), "{category:?}");
        match category {
            // These two have the same kind, and accept only empty content.
            Action::RetireKey | Action::DestroyKey => assert!(!intent.order(category).unwrap().is_empty()),
            _ => assert!(intent.order(category).is_err(), "{category:?}"),
        }
    }
}

#[test]
fn an_exact_action_is_read_only_under_its_own_name_and_category() {
    for category in (0..256).filter_map(Action::from_number) {
        let read = |name| with_exact_action(ExactAction::new(name, category), b"abc").action_kind();
        let plain = ActionKind::of_category(category);
        assert_eq!(Intent { action: category, ..sample() }.action_kind(), plain);
        assert_eq!(read("later"), plain);
        for &action in ActionKind::ALL {
            assert_eq!(read(action.as_str()), if action.category() == category { action } else { plain });
        }
    }
}

#[test]
fn the_exact_action_and_the_edition_decide_whether_a_tombstone_can_expire() {
    let four = ["generate_data_key", "wrap", "unwrap", "rewrap", "tokenize", "reveal", "tokenize_many", "reveal_many"];
    let five = [&four[..], &["show_token", "list_tokens", "search_token", "sign_jwt"]].concat();
    for (edition, names) in [(Edition::Four, &four[..]), (Edition::Five, &five[..])] {
        for action in ActionKind::ALL {
            let intent = match ActionKind::EXACT.contains(action) {
                true => with_exact_action(action.to_exact(), b"abc"),
                false => Intent { action: action.category(), ..sample() },
            };
            let can_expire = names.contains(&action.as_str());
            assert_eq!(action.tombstone_can_expire(edition), can_expire, "{action:?}");
            assert_eq!(intent.expirable_since(edition), can_expire.then_some(intent.not_before), "{action:?}");

            for name in ["later", action.category().as_str()] {
                let unknown = with_exact_action(ExactAction::new(name, action.category()), b"");
                assert_eq!(unknown.expirable_since(edition), None, "{name}");
            }
        }
    }
}

#[test]
fn the_tombstone_of_a_jwt_stays_if_its_intent_is_valid_for_more_than_a_day() {
    let jwt = with_exact_action(ExactAction::SIGN_JWT, b"abc");
    let valid_for = |ms| Intent { expires_at: jwt.not_before.plus(ms), ..jwt.clone() };
    assert_eq!(valid_for(86_400_000).expirable_since(Edition::Five), Some(jwt.not_before));
    assert_eq!(valid_for(86_400_001).expirable_since(Edition::Five), None);
}

/// Stored rows and cancellations have only the category, so the decisions about them must suit its exact actions too.
#[test]
fn an_exact_action_fits_its_category() {
    for action in ActionKind::EXACT {
        let category = ActionKind::of_category(action.category());
        assert_eq!(action.effect(), category.effect(), "{action:?}");
        assert!([Pending::Never, category.pending()].contains(&action.pending()), "{action:?}");
        let is_reserved = matches!(category, ActionKind::Freeze | ActionKind::Unfreeze | ActionKind::VetoPolicy);
        assert!(!is_reserved, "{action:?} would share the exemptions of emergency stops, such as from state sync");
    }
}

#[test]
fn asking_for_approval_is_signed_and_has_one_encoding() {
    let read = |payload| Intent::read_unverified(&Envelope { payload, ..Envelope::default() });
    let with_field = |value| [sample().to_bytes(), vec![0x98, 0x01, value]].concat();
    let asking = sample().ask_approval();
    assert_eq!(asking.to_bytes(), with_field(1));
    assert_eq!(read(with_field(1)), Ok(asking.clone().ask_approval()));
    assert_eq!(asking.attestations().count(), 0);
    assert_ne!(asking.subject_digest(), sample().subject_digest());
    for value in [0, 2] {
        assert_eq!(read(with_field(value)), Err(BadIntent::NotCanonical));
    }
    let with_marker = sample().body(asking.statements.clone()).encode_to_vec();
    assert_eq!(read(with_marker), Err(BadIntent::Field { field: "statements" }));
    let freeze = Intent { action: Action::Freeze, ..asking };
    assert_eq!(read(freeze.to_bytes()), Err(BadIntent::Field { field: "ask_approval" }));
}

#[test]
fn content_of_another_exact_action_than_a_transaction_cannot_be_attached() {
    let content = ExactAction::SIGN_BIP137.encode(b"a message".to_vec());
    let sent = Intent { kind: ExactAction::KIND, detached: ContentRef::of(&content), ..sample() };
    let received = Intent::from_body(decode_canonical(&sent.to_bytes()).unwrap()).unwrap();
    assert_eq!(received.attach(content), Err(BadIntent::Field { field: "content" }));
}

#[test]
fn a_note_is_one_short_line() {
    let read = |note: String| Intent::from_body(decode_canonical(&Intent { note, ..sample() }.to_bytes()).unwrap());
    assert!(read("x".repeat(NOTE_MAX_BYTES)).is_ok());
    for note in ["x".repeat(NOTE_MAX_BYTES + 1), "two\nlines".to_owned(), "\u{1b}[2J".to_owned()] {
        assert_eq!(read(note), Err(BadIntent::Field { field: "note" }));
    }
}
