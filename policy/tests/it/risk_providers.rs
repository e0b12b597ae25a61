//! Risk providers: which attestations are valid, how rules treat a missing one, and how changes of providers are
//! classified.

use crate::common::bundle::*;
use tally_domain::dsse::SigningKey;
use tally_domain::source::Attestation;
use tally_domain::*;
use tally_policy::{
    Bundle, Decision, DecisionRequest, Direction, InvalidAttestation, PolicyAction, UnjustifiedPermit, changes, decide,
};
use tally_policy_tools::Case;

const SIGN: &str = r#"(principal, action == Action::"sign", resource)"#;
const USDC_UNIT: u128 = 1_000_000;

fn engine() -> SigningKey {
    SigningKey::p256(&[77; 32]).unwrap()
}

fn providers() -> String {
    let key = engine().verifying_key();
    format!(
        "[[source]]\nname = \"risk\"\nkeys = [\"{key}\"]\nmodels = [\"m1\", \"m2\"]\nmax_score = 100\nverdicts = [\"low\", \"high\"]\n"
    )
}

fn files(providers: &str, rules: &[(&str, &str)]) -> Files {
    let rule = |(n, (effect, when)): (usize, &(&str, &str))| format!("@id(\"r{n}\") {effect} {SIGN} {when};\n");
    let mut files = example_with("policy.cedar", &rules.iter().enumerate().map(rule).collect::<String>());
    files.insert("bundle.toml".into(), b"version = 1\nedition = 2\n".into());
    files.insert("sources.toml".into(), providers.into());
    files
}

fn bundle_with(rules: &[(&str, &str)]) -> Bundle {
    bundle(&files(&providers(), rules))
}

fn unscored() -> Intent {
    Intent {
        request_id: RequestId([1; 16]),
        tenant: "acme".parse().unwrap(),
        client: "payouts-1".parse().unwrap(),
        action: Action::Sign,
        key: "hot".parse().unwrap(),
        path: DerivationPath::default(),
        kind: ContentKind::EvmTransaction,
        chain: "eip155:1".into(),
        content: vec![2],
        detached: None,
        purpose: Purpose::Transaction,
        not_before: EVENING,
        expires_at: EVENING.plus(60_000),
        min_bundle_version: 0,
        note: String::new(),
        cluster: "prod".parse().unwrap(),
        statements: Vec::new(),
    }
}

fn attestation_with(score: u32) -> Attestation {
    Attestation {
        source: "risk".parse().unwrap(),
        subject: unscored().digest(),
        model: "m1".parse().unwrap(),
        score: Some(score),
        verdict: "low".parse().ok(),
        expires_at: EVENING.plus(1),
    }
}

fn with_attestation(attestation: &Attestation, key: &SigningKey) -> Intent {
    Intent { statements: vec![attestation.sign(key)], ..unscored() }
}

fn scored(score: u32) -> Intent {
    with_attestation(&attestation_with(score), &engine())
}

fn pay(bundle: &Bundle, intent: &Intent, whole: u128) -> Decision {
    decide(bundle, &DecisionRequest::of(intent, PolicyAction::Sign(&payout(whole * USDC_UNIT))), EVENING)
}

#[test]
fn attestation_must_match_its_provider_the_request_and_the_bundle() {
    let changed = |change: fn(&mut Attestation)| {
        let mut attestation = attestation_with(0);
        change(&mut attestation);
        with_attestation(&attestation, &engine())
    };
    let invalid = [
        (unscored(), InvalidAttestation::Absent),
        (changed(|s| s.source = "riks".parse().unwrap()), InvalidAttestation::UnknownProvider("riks".parse().unwrap())),
        (with_attestation(&attestation_with(0), &SigningKey::ed25519(&[1; 32])), InvalidAttestation::Signature),
        (Intent { content: vec![3], ..scored(0) }, InvalidAttestation::OtherRequest),
        (Intent { request_id: RequestId([2; 16]), ..scored(0) }, InvalidAttestation::OtherRequest),
        (changed(|s| s.model = "m0".parse().unwrap()), InvalidAttestation::Model("m0".parse().unwrap())),
        (changed(|s| s.score = None), InvalidAttestation::Values),
        (scored(101), InvalidAttestation::Values),
        (changed(|s| s.verdict = "LOW".parse().ok()), InvalidAttestation::Values),
        (changed(|s| s.expires_at = EVENING), InvalidAttestation::Expired(EVENING)),
    ];
    let rule_sets: [&[_]; 4] = [
        &[("permit", "when { context.risk.score <= 70 }")],
        &[("permit", "unless { context.risk.score > 70 }")],
        &[("forbid", "when { context.risk.score > 70 }"), ("permit", "")],
        &[("forbid", "unless { context[\"risk\"].score <= 70 }"), ("permit", "")],
    ];
    for rules in rule_sets {
        let bundle = bundle_with(rules);
        assert!([0, 70].iter().all(|score| matches!(pay(&bundle, &scored(*score), 1), Decision::Permit { .. })));
        assert_eq!(denied(pay(&bundle, &scored(71), 1)).reason, Reason::PolicyDenied);
        for (intent, why) in &invalid {
            let denial = denied(pay(&bundle, intent, 1));
            let missing = denial.attestation.unwrap();
            assert_eq!((denial.reason, &*missing.rule, &missing.why), (Reason::StatementMissing, "r0", why));
        }
    }
}

#[test]
fn missing_attestation_matters_only_if_rule_evaluation_reads_it() {
    let large = r#"when { context.tx.amount.greaterThan(decimal("100")) && context.risk.verdict == "high" }"#;
    let bundle = bundle_with(&[("permit", "when { context.risk.score < 10 }"), ("permit", ""), ("forbid", large)]);
    assert_eq!([pay(&bundle, &scored(9), 100), pay(&bundle, &unscored(), 100)], [permit("r0"), permit("r1")]);
    assert_eq!(denied(pay(&bundle, &unscored(), 101)).attestation.unwrap().rule, "r2");
    let forbidden =
        denied(pay(&bundle_with(&[("permit", "when { context.risk.score < 10 }"), ("forbid", "")]), &unscored(), 1));
    assert_eq!((forbidden.reason, forbidden.forbidden_by), (Reason::PolicyDenied, vec!["r1".to_owned()]));
}

#[test]
fn invalid_risk_rules_and_providers_are_rejected() {
    for (when, expected) in [
        ("when { context has risk && context.risk.score > 70 }", "cannot test whether an attestation is present"),
        ("when { context has risk.score }", "cannot test whether an attestation is present"),
        ("when { {all: context}.all has risk }", "nor use `context` as a whole"),
        ("when { context.risk.verdict == \"High\" }", "there is no verdict `High`"),
        ("when { [\"low\", \"hgih\"].contains(context.risk.verdict) }", "there is no verdict `hgih`"),
        ("when { context.risk.score > 700 }", "`700` is not a valid bound for a score"),
        ("when { 100 < context.risk.score }", "bound for a score"),
        ("when { context.risk.score == 101 }", "bound for a score"),
        ("when { context.fraud.score > 1 }", "fraud"),
    ] {
        let error = load_error(&files(&providers(), &[("forbid", when)])).to_string();
        assert!(error.starts_with("policy.cedar") && error.contains(expected), "{when}: {error}");
    }
    let mut freezes = files(&providers(), &[]);
    freezes.insert(
        "policy.cedar".into(),
        b"@id(\"r\") forbid (principal, action, resource) when { context.risk.score > 1 };".into(),
    );
    assert!(load_error(&freezes).to_string().contains("risk"), "a risk provider must not be able to block a freeze");
    let own = engine().verifying_key().to_string();
    let of_client = bundle(&example()).roster().clients[0].intent_key.to_string();
    for (from, to, expected) in [
        ("\"risk\"", "\"tx\"", "risk provider name"),
        ("\"risk\"", "\"a: Long, b\"", "risk provider name"),
        (&own, &of_client, "roster.toml already uses this one"),
        ("[\"m1\", \"m2\"]", "[]", "`models`"),
        ("max_score = 100\nverdicts = [\"low\", \"high\"]", "", "`max_score`, `verdicts` or both"),
        ("[[source]]", &(providers() + "[[source]]"), "appears twice"),
    ] {
        let error = load_error(&files(&providers().replace(from, to), &[])).to_string();
        assert!(error.starts_with("sources.toml") && error.contains(expected), "{to}: {error}");
    }
    assert!(load_error(&example_with("sources.toml", &providers())).to_string().contains("edition"));
}

#[test]
fn new_provider_with_a_forbid_or_model_removal_is_restrictive_but_a_new_key_is_not() {
    let directions =
        |old: &Files, new: &Files| changes(&bundle(old), &bundle(new)).iter().map(|c| c.direction).collect::<Vec<_>>();
    let rules = [("permit", ""), ("forbid", "when { context.risk.score > 70 }")];
    let usual = files(&providers(), &rules);
    assert_eq!(directions(&files("", &rules[..1]), &usual), [Direction::Restrictive; 2]);
    let other_key = SigningKey::ed25519(&[78; 32]).verifying_key().to_string();
    for (from, to, direction) in [
        (", \"m2\"", "", Direction::Restrictive),
        ("\"m2\"", "\"m3\"", Direction::Permissive),
        ("= 100", "= 1000", Direction::Permissive),
        (&engine().verifying_key().to_string(), &other_key, Direction::Permissive),
    ] {
        assert_eq!(directions(&usual, &files(&providers().replace(from, to), &rules)), [direction], "{to}");
    }
}

#[test]
fn audit_flags_exactly_the_permits_that_contradict_the_attestations() {
    let audit = |rules: &[(&str, &str)], intent: &Intent| bundle_with(rules).audit_attestations("r0", intent, EVENING);
    let permit = [("permit", "when { context.tx.asset == \"USDC\" && context.risk.score < 10 }")];
    let forbid = [("permit", ""), ("forbid", "when { context.risk.score > 70 }")];
    for intent in [unscored(), scored(71)] {
        assert!(
            matches!(audit(&permit, &intent), Err(UnjustifiedPermit::Condition { condition, .. }) if condition.contains("< 10"))
        );
        assert_eq!(audit(&forbid, &intent), Err(UnjustifiedPermit::Forbidden { rule: "r1".into() }));
        let by_amount = ("forbid", "when { context.tx.units > 5 && context.risk.score > 70 }");
        assert!(audit(&[("permit", ""), by_amount], &intent).is_ok(), "the amount is not known");
        assert!(audit(&[("permit", "when { context has tx }")], &intent).is_ok());
    }
    let line = "source risk says: score 9 of 100, low (model m1, until 2026-11-21T22:01:00.001Z)";
    assert_eq!([audit(&permit, &scored(9)).unwrap(), audit(&forbid, &scored(9)).unwrap()], [[line]; 2]);
}

#[test]
fn cases_can_simulate_risk_providers() {
    let mut files = files(&providers(), &[("permit", "when { context.risk.score < 10 }")]);
    let case = |name: &str, more: &str| {
        format!(
            "[[case]]\nname = \"{name}\"\nclient = \"payouts-1\"\nkey = \"hot\"\nat = 2026-11-21T12:00:00Z\n\
             transfer = {{ chain = \"eip155:1\", asset = \"USDC\", amount = \"1\", to = \"{VENDOR}\", fee = \"0.001\" }}\n\
             {more}\n"
        )
    };
    let cases = case("good", "statements = { risk = { score = 9, verdict = \"low\" } }\nexpect = \"permit\"")
        + &case("none", "expect = \"deny\"\nreason = \"STATEMENT_MISSING\"");
    files.insert("tests/risk.case.toml".into(), cases.into());
    let bundle = bundle(&files);
    let wrong: Vec<_> =
        Case::load_all(&bundle, &files).unwrap().iter().map(|case| case.run(&bundle).mismatch).collect();
    assert_eq!(wrong, [None, None]);
    let beyond = case("beyond", "statements = { risk = { score = 710, verdict = \"low\" } }\nexpect = \"deny\"");
    files.insert("tests/risk.case.toml".into(), beyond.into());
    assert!(Case::load_all(&bundle, &files).is_err_and(|error| error.to_string().contains("`max_score`")));
}

#[test]
fn value_is_not_missing_for_an_audit_and_is_not_blamed_on_an_attestation() {
    let rules = [
        ("permit", r#"when { context.risk.score < 10 && context.value.amount.lessThan(decimal("5")) }"#),
        ("forbid", r#"when { context.value.amount.greaterThan(decimal("9")) }"#),
    ];
    let [priced, unpriced] =
        ["USDC = '1'", ""].map(|prices| bundle(&crate::values::priced(files(&providers(), &rules), prices)));
    assert_eq!(pay(&priced, &scored(1), 1), permit("r0"));
    assert!(priced.audit_attestations("r0", &scored(1), EVENING).is_ok());
    assert!(priced.audit_attestations("r0", &unscored(), EVENING).is_err());
    assert_eq!(denied(pay(&priced, &unscored(), 1)).reason, Reason::StatementMissing);
    assert_eq!(denied(pay(&unpriced, &unscored(), 1)).reason, Reason::PolicyDenied);
}

#[test]
fn provider_may_be_named_value_only_before_edition_four() {
    let rules = [("permit", ""), ("forbid", "when { context.value.score > 70 }")];
    let mut files = files(&providers().replace("\"risk\"", "\"value\""), &rules);
    let attested =
        with_attestation(&Attestation { source: "value".parse().unwrap(), ..attestation_with(1) }, &engine());
    assert_eq!(pay(&bundle(&files), &attested, 1), permit("r0"));
    let denial = denied(pay(&bundle(&files), &unscored(), 1));
    assert_eq!((denial.reason, denial.hints), (Reason::StatementMissing, vec![]));
    files.insert("bundle.toml".into(), b"version = 1\nedition = 4\n".into());
    assert!(load_error(&files).to_string().contains("risk provider name"));
}

#[test]
fn an_answer_is_flagged_if_it_rules_out_a_permit_without_approvals() {
    let bundle = bundle_with(&[("permit", "when { context.risk.score < 30 && context.tx.asset == \"USDC\" }")]);
    let answers = |bundle: &Bundle, intent: &Intent| -> Vec<_> {
        bundle.risk_verdicts(intent).iter().map(|risk| (risk.answer(), risk.flagged)).collect()
    };
    assert_eq!(answers(&bundle, &scored(29)), [("low, score 29".into(), false)]);
    assert_eq!(answers(&bundle, &scored(30)), [("low, score 30".into(), true)]);

    // A client gains nothing by leaving out or forging a bad answer.
    let forged = with_attestation(&attestation_with(0), &SigningKey::p256(&[1; 32]).unwrap());
    for intent in [unscored(), forged] {
        assert_eq!(answers(&bundle, &intent), [(String::new(), true)]);
    }

    // The answer also counts where a condition reads the transaction too.
    for clause in [
        "when { context.tx.asset == \"ETH\" || context.risk.score <= 70 }",
        "unless { context.risk.score > 70 && context.tx.asset == \"USDC\" }",
        "when { context.risk.score < 5 || context.tx.asset == \"ETH\" || context.risk.score <= 70 }",
    ] {
        let mixed = bundle_with(&[("permit", clause)]);
        let flags = [scored(70), scored(71), unscored()].map(|intent| answers(&mixed, &intent)[0].1);
        assert_eq!(flags, [false, true, true], "{clause}");
    }

    let for_another_key = bundle_with(&[("permit", "when { resource == Key::\"cold\" && context.risk.score < 30 }")]);
    assert_eq!(answers(&for_another_key, &unscored()), []);
    assert_eq!(answers(&for_another_key, &scored(99)), [("low, score 99".into(), false)]);
}
