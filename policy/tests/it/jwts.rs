//! Rules, test cases and the approval text for JWTs.

use crate::common::bundle::*;
use crate::split::with;
use tally_domain::facts::{Facts, JwtFacts};
use tally_policy_tools::Case;

const RULES: &str = r#"
@id("jwts") permit (principal, action == Action::"sign_jwt", resource == Key::"receipts")
when { context.jwt.iss == "us" && context.jwt.aud == ["ledger"] && context.jwt.sub like "svc-*"
       && context.jwt.typ == "JWT" && context.jwt.lifetime_seconds <= 300
       && ["scope"].containsAll(context.jwt.claims) };
"#;
const PERMITTED: &str = "iss = 'us', aud = ['ledger'], sub = 'svc-1', lifetime_seconds = 300, claims = ['scope']";

fn files(cases: &str) -> Files {
    let edits = [("policy.cedar", "", RULES), ("tests/a.case.toml", "", cases)];
    with(&example_with("bundle.toml", "version = 1\nedition = 3\n"), &edits)
}

fn case(jwt: &str, expect: &str) -> String {
    format!(
        "[[case]]\nname = \"{jwt}\"\nclient = 'operator'\nkey = 'receipts'\nat = 2026-11-21T12:00:00Z\n\
         sign_jwt = {{ {jwt} }}\n{expect}\n"
    )
}

#[test]
fn rules_see_every_fact_and_need_edition_three() {
    let changes = [
        ("'us'", "'them'"),
        ("['ledger']", "['ledger', 'bank']"),
        ("['ledger']", "[]"),
        ("svc-1", "root"),
        ("300", "301"),
        ("['scope']", "['scope', 'admin']"),
        ("iss", "typ = 'at+jwt', iss"),
    ];
    let denied =
        changes.map(|(from, to)| case(&PERMITTED.replace(from, to), "expect = 'deny'\nreason = 'POLICY_DENIED'"));
    let files = files(&(case(PERMITTED, "expect = 'permit'") + &denied.concat()));
    let loaded = bundle(&files);
    let reports: Vec<_> =
        Case::load_all(&loaded, &files).unwrap().iter().map(|case| case.run(&loaded).mismatch).collect();
    assert_eq!(reports.len(), 8);
    assert!(reports.iter().all(Option::is_none), "{reports:?}");

    let older = load_error(&with(&example(), &[("policy.cedar", "", RULES)])).to_string();
    assert!(older.contains("a rule for `sign_jwt`"), "{older}");
}

#[test]
fn approval_text_names_absent_and_hidden_claims() {
    let facts = JwtFacts {
        token_type: "JWT".into(),
        subject: "a; audience b".into(),
        issued_at: 60,
        expires_at: 360,
        claims: vec!["admin".into(), "scope".into()],
        ..JwtFacts::default()
    };
    assert_eq!(
        summary(&bundle(&files(&case(PERMITTED, "expect = 'permit'"))), &Facts::Jwt(facts)),
        "JWT with a lifetime of 300 seconds, until 1970-01-01T00:06:00.000Z; no issuer; subject a\u{fffd} audience b; \
         no audience; other claims, whose values are not shown: admin scope"
    );
}

#[test]
fn key_is_usable_only_if_a_permit_can_match_its_client_name_and_purpose() {
    let may_use = |rules: &str| {
        let files = with(&example_with("bundle.toml", "version = 1\nedition = 3\n"), &[("policy.cedar", "", rules)]);
        let bundle = tally_policy::Bundle::load(&files).unwrap();
        let client = tally_domain::ClientId::parse("operator").unwrap();
        tally_policy_tools::may_use_key(&bundle, &client, &"k".parse().unwrap(), tally_domain::ExactPurpose::Jwt)
    };
    let rule = |effect: &str, condition: &str| {
        format!(
            r#"@id("{effect}") {effect} (principal, action == Action::"sign_jwt", resource) when {{ {condition} }};"#
        )
    };
    let this_key = r#"resource == Key::"k""#;
    let some_tokens = r#"context.jwt.iss == "us""#;
    for (condition, expected) in [
        (this_key, true),
        (some_tokens, true),
        (r#"[Key::"a", Key::"k"].contains(resource)"#, true),
        (r#"[Key::"a", Key::"b"].contains(resource)"#, false),
        (r#"context.jwt.iss == "us" && resource == Key::"a""#, false),
        (r#"principal != Client::"operator""#, false),
    ] {
        assert_eq!(may_use(&rule("permit", condition)), expected, "{condition}");
    }
    assert!(!may_use(&rule("permit", this_key).replace("sign_jwt", "sign_message")));
    assert!(!may_use(&(rule("permit", some_tokens) + &rule("forbid", this_key))));
    assert!(may_use(&(rule("permit", this_key) + &rule("forbid", some_tokens))));
}
