//! Changes that look restrictive, but take away a freeze or a veto or lift a denial.

use crate::common::bundle::*;
use crate::common::treasury::{key, treasury};
use crate::split::with;
use tally_domain::ClientId;
use tally_policy::{AuditBundle, Change, changes, is_restrictive, revokes_only_from};
use tally_policy_tools::Review;

const OVERFLOW: &str = r#"datetime("9999-01-01").offset(duration("106751991167d")) > datetime("2026-01-01")"#;

/// The example under this edition, with a risk provider and these rules.
fn under(edition: u8, rules: &str) -> Files {
    let mut files = treasury();
    let setting = if edition == 1 { String::new() } else { format!("edition = {edition}") };
    files.insert("bundle.toml".into(), format!("version = 1\n{setting}\n").into());
    if edition > 1 {
        let key = key(77).verifying_key();
        let provider = format!("[[source]]\nname = 'risk'\nkeys = ['{key}']\nmodels = ['m']\nmax_score = 100\n");
        files.insert("sources.toml".into(), provider.into());
    }
    with(&files, &[("policy.cedar", "", rules)])
}

fn between(old: &Files, new: &Files) -> Vec<Change> {
    changes(&bundle(old), &bundle(new))
}

fn warnings(old: &Files, new: &Files) -> String {
    Review::of_draft(Some(&bundle(old)), &bundle(new), new).warnings.join("\n")
}

fn forbid_protection(clause: &str) -> String {
    format!(r#"@id("x") forbid (principal, action in [Action::"freeze", Action::"veto_policy"], resource) {clause};"#)
}

#[test]
fn a_forbid_that_ends_every_freeze_is_time_locked_under_every_edition() {
    let operator = ClientId::parse("operator").unwrap();
    let typo = r#"unless { principal == Group::"operators" }"#.to_owned();
    let failing = format!(r#"when {{ {OVERFLOW} && principal in Group::"payouts" }}"#);
    let failing_member = format!(
        r#"unless {{ principal in [Group::"operators", if {OVERFLOW} then Group::"payouts" else Group::"payouts"] }}"#
    );
    for (clause, editions) in [(typo, 1..=3), (failing, 1..=4), (failing_member, 1..=4)] {
        for edition in editions {
            let old = under(edition, "");
            let new = under(edition, &forbid_protection(&clause));
            let all = between(&old, &new);
            assert!(!is_restrictive(&all) && revokes_only_from(&all, &operator), "{edition} {clause}: {all:?}");
            // Releases took these for restrictive, and their logs say so.
            let logged = AuditBundle::from(bundle(&new)).is_restrictive_change_of(&bundle(&old).into());
            assert_eq!(logged, edition < 4, "{edition} {clause}");
        }
    }
}

#[test]
fn comparing_with_a_group_or_a_list_is_a_warning_and_from_edition_4_an_error() {
    for condition in
        [r#"principal != Group::"payouts""#, r#"context.now.hour == 1 || context.tx.to == List::"vendors""#]
    {
        let rule =
            format!(r#"@id("x") forbid (principal, action == Action::"sign", resource) when {{ {condition} }};"#);
        assert!(warnings(&under(3, ""), &under(3, &rule)).contains("use `in` to test membership"), "{condition}");
        assert!(load_error(&under(4, &rule)).to_string().contains("use `in` to test membership"), "{condition}");
    }
}

#[test]
fn a_client_that_leaves_a_group_can_take_the_freeze_from_another() {
    let rule = forbid_protection(r#"unless { Client::"payout-service" in Group::"payouts" }"#);
    let old =
        with(&under(3, &rule), &[("roster.toml", "groups = [\"operators\"]", "groups = [\"operators\", \"payouts\"]")]);
    let new = with(&old, &[("roster.toml", "groups = [\"payouts\"]", "groups = []")]);
    let revoked: Vec<_> = between(&old, &new).into_iter().flat_map(|change| change.revokes).collect();
    assert_eq!(Vec::from_iter(revoked.iter().map(|right| right.client.as_str())), ["operator", "operator"]);
}

#[test]
fn a_forbid_that_cannot_apply_to_a_freeze_is_immediate() {
    for rule in [
        r#"(principal, action, resource == Domain::"cards")"#,
        r#"(principal, action, resource is Domain)"#,
        r#"(principal is Client in Group::"payouts", action, resource)"#,
        r#"(principal, action, resource) when { context has message && context.message.bytes > 9 }"#,
        r#"(principal, action, resource) when { context.now.hour * 60 > 90 && principal in Group::"payouts" }"#,
    ] {
        let all = between(&under(4, ""), &under(4, &format!("@id(\"x\") forbid {rule};")));
        assert!(is_restrictive(&all), "{rule}: {all:?}");
    }
}

#[test]
fn deleting_a_permit_is_immediate_unless_it_can_fail() {
    for (condition, can_fail) in [
        (r#"context.tx.memo like "a*" && ip("10.0.0.1").isInRange(ip("10.0.0.0/8"))"#, false),
        (r#"{ neg: context.tx.units }.neg > 5 && ![context.tx.asset].isEmpty()"#, false),
        ("context.now.hour * 60 + 5 > 90 && context.tx.units - context.tx.fee_units > 0", false),
        ("context.tx.inputs * 1000 < 5000 && context.risk.score + 1 < 50", false),
        (r#"datetime("2026-01-01").offset(duration("1d12h")).toDate() > datetime("2026-01-01")"#, false),
        ("context.tx.units + 1 > 5", true),
        ("context.now.hour * 922337203685477580 > 5", true),
        (OVERFLOW, true),
    ] {
        let rule =
            format!(r#"@id("x") permit (principal, action == Action::"sign", resource) when {{ {condition} }};"#);
        assert_eq!(is_restrictive(&between(&under(4, &rule), &under(4, ""))), !can_fail, "{condition}");
    }
    let rule = format!(r#"@id("x") permit (principal, action == Action::"sign", resource) when {{ {OVERFLOW} }};"#);
    assert!(is_restrictive(&between(&under(3, &rule), &under(3, ""))));
    assert!(warnings(&under(3, &rule), &under(3, "")).contains("edition 4 would time-lock it: policy.cedar x"));
}

#[test]
fn a_list_is_changed_immediately_unless_that_can_skip_a_failure_or_a_missing_attestation() {
    for (effect, condition, is_immediate) in [
        ("forbid", "LISTED || RISKY", true),
        ("forbid", "SMALL && (LISTED || RISKY)", true),
        ("forbid", "LISTED && FAILING", true),
        ("forbid", "(RISKY || LISTED) && SMALL", true),
        ("forbid", "(LISTED || RISKY) && SMALL", false),
        ("forbid", "LISTED || FAILING } when { SMALL", false),
        ("permit", r#"context.tx.to is Address in List::"some""#, true),
        ("permit", "LISTED && RISKY", true),
        ("permit", "FAILING && LISTED", true),
        ("permit", "RISKY && LISTED || SMALL", true),
        ("permit", "LISTED && RISKY || SMALL", false),
        ("permit", "LISTED && FAILING", false),
    ] {
        let words = [
            ("LISTED", r#"context.tx.to in List::"some""#),
            ("RISKY", "context.risk.score > 50"),
            ("SMALL", "context.tx.units < 9"),
            ("FAILING", "context.tx.units * 2 > 9"),
        ];
        let written = words.into_iter().fold(condition.to_owned(), |text, (word, test)| text.replace(word, test));
        let rule =
            format!(r#"@id("x") {effect} (principal, action == Action::"sign", resource) when {{ {written} }};"#);
        let without = with(&under(4, &rule), &[("lists/some.txt", "", "")]);
        let listed = with(&without, &[("lists/some.txt", "", STRANGER)]);
        let all = if effect == "forbid" { between(&without, &listed) } else { between(&listed, &without) };
        assert_eq!(is_restrictive(&all), is_immediate, "{effect} {condition}");
    }
}

#[test]
fn dropping_another_identifier_of_an_account_or_a_bank_is_time_locked() {
    let permit = |id: &str, condition: &str| {
        format!(r#"@id("{id}") permit (principal, action == Action::"sign_payment", resource) when {{ {condition} }};"#)
    };
    let listed = permit("listed", r#"context.payment.creditor in List::"accounts""#);
    let accounts = ["other:CHASUS33/12345678", "other:USABA:021000021/12345678", "NL91ABNA0417164300"];
    let listing = |accounts: &[&str]| with(&under(4, &listed), &[("lists/accounts.txt", "", &accounts.join("\n"))]);
    assert!(is_restrictive(&between(&listing(&accounts), &listing(&accounts[..2]))));
    assert!(!is_restrictive(&between(&listing(&accounts), &listing(&accounts[1..]))));
    // Both may be the account GB29NWBK60161331926819, although they do not match each other.
    let british = ["other:GBDSC:601613/31926819", "other:NWBKGB2L/926819"];
    assert!(!is_restrictive(&between(&listing(&british), &listing(&british[..1]))));

    let named = permit("named", r#"context.payment.banks.contains("ABNANL2A")"#);
    for (condition, is_immediate) in [
        (r#"context.payment.banks.containsAny(["DEUTDEFF"])"#, true),
        (r#"["DEUTDEFF"].containsAll(context.payment.banks)"#, false),
    ] {
        let kept = permit("kept", condition);
        let all = between(&under(4, &format!("{kept} {named}")), &under(4, &kept));
        assert_eq!(is_restrictive(&all), is_immediate, "{condition}");
        let forbid = named.replace("permit", "forbid");
        assert!(is_restrictive(&between(&under(4, &kept), &under(4, &format!("{kept} {forbid}")))), "{condition}");
    }
}
