//! Card numbers, and nothing else, are detected in text that is stored unencrypted.

use crate::helpers::{acme, pan, rng};
use std::collections::BTreeSet;
use tally_domain::token::{CardToken, Reuse};
use tally_domain::wrap::{WrapCall, WrapSpec};
use tally_domain::{
    Action, ClientId, ClusterId, ContentKind, DerivationPath, Digest, DomainName, EncryptionContext, Intent, KeyName,
    NodeName, Purpose, RequestId, Tenant, UnixMillis,
};
use tally_tokenization::pan::Form;
use tally_tokenization::plaintext::{contains_pan, field_with_pan, redact_possible_pans};
use tally_tokenization::spec::Reversibility;
use tally_tokenization::{Call, DomainSpec, Format, TokenCall};

const CARD: &str = "4111111111111111";

fn intent(kind: ContentKind, content: Vec<u8>) -> Intent {
    Intent {
        request_id: RequestId([3; 16]),
        tenant: Tenant::parse("acme").unwrap(),
        client: ClientId::parse("payouts-1").unwrap(),
        action: Action::Reveal,
        key: KeyName::parse("cards").unwrap(),
        path: DerivationPath::parse("m").unwrap(),
        kind,
        chain: String::new(),
        content,
        purpose: Purpose::Tokenize,
        not_before: UnixMillis(1_795_298_460_000),
        expires_at: UnixMillis(1_795_298_760_000),
        min_bundle_version: 1,
        detached: None,
        statements: Vec::new(),
        note: "invoice 7 of 2026-11-22".into(),
        cluster: ClusterId::parse("prod").unwrap(),
    }
}

fn call(purpose: &str, token: &str) -> Vec<u8> {
    let token = CardToken::parse(token).unwrap();
    TokenCall { purpose: purpose.into(), call: Call::Reveal { token, form: Form::Full } }.to_bytes()
}

fn wrap(key: &str, value: &str) -> Vec<u8> {
    let context = EncryptionContext::from_pairs([(key.to_owned(), value.to_owned())]).unwrap();
    WrapSpec { context, call: WrapCall::Unwrap { blob: Digest([7; 32]) } }.to_bytes()
}

fn domain(name: &str) -> Vec<u8> {
    let mut domain = acme();
    domain.name = DomainName::parse(name).unwrap();
    let home = NodeName::parse("node-1").unwrap();
    let format = Format::Opaque;
    let reuse = Reuse::Random;
    let keeping = Reversibility::OneWay;
    let brands = BTreeSet::new();
    DomainSpec { domain, home, format, reuse, keeping, life_s: None, brands }.to_bytes()
}

#[test]
fn pan_in_a_plaintext_field_is_detected_and_the_field_is_named() {
    let plain = || intent(ContentKind::TokenCall, call("refund", "tok_a"));
    assert_eq!(field_with_pan(&plain()), None);
    let with = |kind, content| field_with_pan(&intent(kind, content));
    for (found, field) in [
        (field_with_pan(&Intent { note: format!("card {CARD}, urgent"), ..plain() }), "note"),
        (field_with_pan(&Intent { note: "4111-1111 1111-1111".into(), ..plain() }), "note"),
        (field_with_pan(&Intent { note: "4111\u{a0}1111\u{2011}1111\u{202f}11\u{200b}11".into(), ..plain() }), "note"),
        (field_with_pan(&Intent { key: KeyName::parse(CARD).unwrap(), ..plain() }), "key"),
        (field_with_pan(&Intent { key: KeyName::parse("of-4111-1111-1111-1111").unwrap(), ..plain() }), "key"),
        (field_with_pan(&Intent { chain: CARD.into(), ..plain() }), "chain"),
        (with(ContentKind::TokenCall, call(CARD, "tok_a")), "purpose"),
        (with(ContentKind::TokenCall, call("refund", CARD)), "token"),
        (with(ContentKind::WrapSpec, wrap("card", CARD)), "context"),
        (with(ContentKind::WrapSpec, wrap(CARD, "1")), "context"),
        (with(ContentKind::DomainSpec, domain(CARD)), "name"),
        // The purpose is invalid, so this does not decode as a call, but its bytes would still be stored.
        (with(ContentKind::TokenCall, call("4111 1111 1111 1111", "tok_a")), "content"),
        (with(ContentKind::DomainChange, CARD.into()), "content"),
    ] {
        assert_eq!(found, Some(field));
    }
}

#[test]
fn data_unwraps_with_every_context_that_the_first_release_accepted() {
    let blob = Digest([7; 32]);
    let version = None;
    let has_pan = |value: &str, call| {
        let context = EncryptionContext::from_pairs([("of".to_owned(), value.to_owned())]).unwrap();
        field_with_pan(&intent(ContentKind::WrapSpec, WrapSpec { context, call }.to_bytes())).is_some()
    };
    for value in ["4111.1111.1111.1111", "4111_1111_1111_1111", "4111\u{a0}1111\u{a0}1111\u{a0}1111"] {
        assert!(has_pan(value, WrapCall::Wrap { commitment: blob, version }), "{value}");
        assert!(!has_pan(value, WrapCall::Unwrap { blob }), "{value}");
        assert!(!has_pan(value, WrapCall::Rewrap { blob, version }), "{value}");
    }
    assert!(has_pan("4111-1111 1111-1111", WrapCall::Unwrap { blob }));
}

#[test]
fn content_to_sign_may_contain_long_numbers() {
    for kind in [ContentKind::Message, ContentKind::Iso20022, ContentKind::TypedData, ContentKind::PersonalMessage] {
        assert_eq!(field_with_pan(&intent(kind, format!("pay {CARD}").into_bytes())), None, "{kind:?}");
    }
}

#[test]
fn no_token_format_is_mistaken_for_a_pan() {
    let mut rng = rng(22);
    for card in [CARD, "5555555555554444", "6205500000000000004", "378282246310005"] {
        for format in Format::ALL.into_iter().filter(|format| format.fits(pan(card).digits()).is_ok()) {
            for _ in 0..500 {
                let token = format.draw(&acme(), &pan(card), &mut rng).unwrap();
                assert!(!contains_pan(token.as_str().as_bytes()), "{} {token}", format.as_str());
            }
        }
    }
}

#[test]
fn possible_pans_are_not_echoed_to_the_user_even_if_mistyped() {
    for (text, expected) in [
        ("'4111111111111111' for", "'[PAN]' for"),
        ("'4111 1111-1111 1112' for", "'[PAN]' for"),
        ("card4111111111111112", "card[PAN]"),
        ("411111111111 ", "[PAN] "),
        ("4111.1111.1111.1112.", "[PAN]."),
        ("at 192.168.100.200:7100", "at 192.168.100.200:7100"),
        ("41111111111", "41111111111"),
        ("'00000000000000000000000000000000' for", "'00000000000000000000000000000000' for"),
        ("at most 100 of 2026-11-22", "at most 100 of 2026-11-22"),
        ("line 1\nline 2", "line 1\nline 2"),
        ("", ""),
    ] {
        assert_eq!(redact_possible_pans(text), expected);
    }
}
