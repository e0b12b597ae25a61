//! Detection of comparisons that cannot mean what their author intended.

use crate::common::bundle::*;
use tally_domain::Edition;

const CHECKSUMMED: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";

fn edition_two(policy: &str) -> Files {
    let mut files = example_with("policy.cedar", policy);
    files.insert("bundle.toml".into(), b"version = 1\nedition = 2\n".to_vec());
    files
}

fn rule(action: &str, condition: &str) -> String {
    format!("@id(\"a\")\nforbid (principal, action == Action::\"{action}\", resource)\nwhen {{ {condition} }};\n")
}

/// Returns the edition 2 error for this condition. Also checks that edition 1 loads it with the same text as a warning.
fn refused_from_edition_two(action: &str, condition: &str) -> String {
    let policy = rule(action, condition);
    let e = load_error(&edition_two(&policy));
    let first = bundle(&example_with("policy.cedar", &policy));
    assert_eq!((first.edition(), first.warnings()), (Edition::One, std::slice::from_ref(&e)), "{condition}");
    e.to_string()
}

fn assert_refused(action: &str, condition: &str, literal: &str, expected: &str) {
    let column = "when { ".len() + condition.find(literal).unwrap() + 1;
    let e = refused_from_edition_two(action, condition);
    assert_eq!(e, format!("policy.cedar:3:{column}: {expected}"), "{condition}");
}

#[test]
fn non_canonical_literal_is_rejected_with_the_canonical_form() {
    let payee = format!("context.typed.fields.contains(\"payee={CHECKSUMMED}\")");
    let e = refused_from_edition_two("sign_typed_data", &payee);
    let start = format!(
        "policy.cedar:3:38: `payee={CHECKSUMMED}` does not match an address or a number: write `payee={VENDOR}`;"
    );
    assert!(e.starts_with(&start), "{e}");
    let e = refused_from_edition_two("sign_typed_data", "context.typed.fields.contains(\"sum=0x77359400\")");
    assert!(e.contains("write `sum=2000000000`; if the value is bytes or text, match both forms"), "{e}");
    for (action, condition, literal, written) in [
        ("sign_typed_data", "context.typed.chain == \"1\"", "1", "chain is written `eip155:1`"),
        ("sign_typed_data", "\"0x1\" != context.typed.chain", "0x1", "chain is written `eip155:1`"),
        ("sign_typed_data", "context.typed.chain like \"1\"", "1", "chain is written `eip155:1`"),
        ("sign_opaque", "context.opaque.chain == \"EIP155:1\"", "EIP155:1", "chain is written `eip155:1`"),
        ("sign", "context.tx.item == \"0x7\"", "0x7", "number is written `7`"),
        ("sign_payment", "context.payment.bank == \"DEUTDEFFXXX\"", "DEUTDEFFXXX", "bank is written `DEUTDEFF`"),
        (
            "sign_payment",
            "[\"deutdeff500\"].contains(context.payment.bank)",
            "deutdeff500",
            "bank is written `DEUTDEFF500`",
        ),
    ] {
        let expected = format!("`{literal}` never matches: this {written}");
        assert_refused(action, condition, &format!("\"{literal}\""), &expected);
    }
    // The first edition does not have this field.
    let banks = rule("sign_payment", "context.payment.banks.contains(\"GBDSC:20-20-15\")");
    let e = load_error(&edition_two(&banks)).to_string();
    assert!(e.contains("`GBDSC:20-20-15` never matches: this bank identifier is written `GBDSC:202015`"), "{e}");
}

#[test]
fn a_mistyped_address_is_found_by_its_checksum() {
    let swapped = CHECKSUMMED.replace("7099", "7909");
    let e = refused_from_edition_two("sign_typed_data", &format!("context.typed.fields.contains(\"payee={swapped}\")"));
    assert!(e.starts_with("policy.cedar:3:38: ") && e.contains("typing error"), "{e}");
    let e = policy_error(&rule("sign", &format!("context.tx.to == Address::\"{swapped}\"")));
    assert!(e.starts_with("policy.cedar:3:34: ") && e.contains("typing error"), "{e}");
}

#[test]
fn numbers_outside_of_a_fields_range_are_refused() {
    let hour = "`context.now.hour` is 0 to 23, in UTC";
    let weekday = "`context.now.weekday` is 1 for Monday to 7 for Sunday";
    let count = "`context.payment.count` is 1 or more";
    let amount = "`context.payment.amount` is 0 or more";
    for (condition, at, expected) in [
        ("context.now.weekday == 0", "0", format!("`context.now.weekday == 0` never holds: {weekday}")),
        ("[0, 6].contains(context.now.weekday)", "0", format!("`context.now.weekday == 0` never holds: {weekday}")),
        ("context.now.weekday >= 0", "0", format!("`context.now.weekday >= 0` always holds: {weekday}")),
        ("context.now.hour == 24", "24", format!("`context.now.hour == 24` never holds: {hour}")),
        ("context.now.hour != 24", "24", format!("`context.now.hour != 24` always holds: {hour}")),
        ("24 <= context.now.hour", "24", format!("`context.now.hour >= 24` never holds: {hour}")),
        ("context.now.hour <= 24", "24", format!("`context.now.hour <= 24` always holds: {hour}")),
        ("context.payment.count < 1", "1", format!("`context.payment.count < 1` never holds: {count}")),
        ("context.payment.count == -5", "5", format!("`context.payment.count == -5` never holds: {count}")),
        (
            "context.payment.amount.lessThan(decimal(\"0\"))",
            "\"0\"",
            format!("`context.payment.amount < 0` never holds: {amount}"),
        ),
    ] {
        assert_refused("sign_payment", condition, at, &expected);
    }
}

/// Otherwise a forbid could target transactions that cannot exist.
#[test]
fn a_method_belongs_to_one_action() {
    let expected = "`approve` is not a valid transfer method: it grants an allowance, so use \
         `context.allowance.method` with the action `sign_allowance`";
    assert_refused("sign", "context.tx.method == \"approve\"", "\"approve\"", expected);
    let expected = "`transferFrom` is not a valid allowance method: it moves value, so use `context.tx.method` with \
         the action `sign`";
    assert_refused("sign_allowance", "context.allowance.method == \"transferFrom\"", "\"transferFrom\"", expected);
    bundle(&edition_two(&rule("sign_allowance", "context.allowance.method == \"multicall\"")));
}

#[test]
fn common_idioms_load_without_warnings() {
    for (action, condition) in [
        ("sign", "context.now.hour >= 22 && context.now.hour < 24 || context.now.hour >= 0 && context.now.hour < 6"),
        ("sign", "context.now.weekday > 5 || context.now.weekday == 7"),
        ("sign", "context.tx.from == Address::\"\" && context.tx.item == \"\""),
        ("sign", "context.tx.amount.greaterThan(decimal(\"0\"))"),
        ("sign_payment", "context.payment.count >= 0 && context.payment.count > 1"),
        ("sign_payment", "context.payment.bank == \"\" || context.payment.service == \"SEPA\""),
        ("sign_payment", "context.payment.banks.containsAny([\"CHASUS33\", \"USABA:021000021\"])"),
        ("sign_typed_data", "context.typed.fields.containsAny([\"tag=0x77359400\", \"tag=2000000000\"])"),
        ("sign_typed_data", "context.typed.fields.contains(\"purpose=invoices\") && context.typed.chain == \"\""),
        ("sign_typed_data", "context.typed.domain like \"Vendor*\""),
        ("sign_typed_data", "[\"SafeTx\", \"CancelAuthorization\", \"Session\"].contains(context.typed.primary)"),
    ] {
        assert_eq!(bundle(&edition_two(&rule(action, condition))).warnings(), [], "{condition}");
    }
}

/// A value that could become valid only causes a warning. ISO 20022 gains new codes, and typed data can name any chain.
#[test]
fn unlikely_values_load_with_a_warning() {
    for (action, condition, expected) in [
        (
            "sign_payment",
            "context.payment.service == \"sepa\"",
            "3:35: `sepa` may be mistyped: ISO 20022 has no such service level",
        ),
        ("sign_payment", "context.payment.instrument == \"inst\"", "3:38: `inst` may be mistyped"),
        (
            "sign_payment",
            "context.payment.bank == \"CHASUS33\"",
            "a payment file may identify bank `CHASUS33` differently",
        ),
        (
            "sign_payment",
            "context.payment.creditor in List::\"vendors\"",
            "3:42: `vendors` may be mistyped: the list has no entries of this kind",
        ),
        (
            "sign_typed_data",
            "context.typed.chain == \"eip155:11\"",
            "3:31: `eip155:11` may be mistyped: assets.toml does not name",
        ),
        (
            "sign_typed_data",
            "context.typed.domain == \"Ven\u{200b}dor\"",
            "may be mistyped: there is an invisible character",
        ),
        (
            "sign_typed_data",
            "context.typed.primary == \"Permit\"",
            "3:33: typed data of the type `Permit` is decided under the action `sign_allowance`",
        ),
        (
            "sign_typed_data",
            "context.typed.primary == \"transferwithauthorization\"",
            "the type `TransferWithAuthorization` is decided under the action `sign`",
        ),
        (
            "sign_typed_data",
            "context.typed.primary == \"safeTx\"",
            "3:33: `safeTx` may be mistyped: the known type is `SafeTx`",
        ),
    ] {
        let warnings = bundle(&edition_two(&rule(action, condition)))
            .warnings()
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>();
        assert!(warnings.len() == 1 && warnings[0].contains(expected), "{warnings:?}");
    }
}

#[test]
fn key_names_must_be_valid_and_consistently_cased() {
    let forbid = |id: &str, key: &str| {
        format!("@id(\"{id}\") forbid (principal, action == Action::\"sign\", resource == Key::\"{key}\");\n")
    };
    let e = load_error(&edition_two(&format!("{}{}", forbid("a", "hot"), forbid("b", "Hot")))).to_string();
    assert!(e.starts_with("policy.cedar:1:") && e.contains("key `hot` is `Hot` elsewhere in the bundle"), "{e}");
    let e = load_error(&edition_two(&forbid("a", "hot wallet"))).to_string();
    assert!(e.contains("`hot wallet` is not a valid key name"), "{e}");
    let mut files = edition_two(&forbid("a", "hot"));
    files.insert("limits.toml".into(), b"[[limit]]\nid = \"l\"\nkey = \"HOT\"\ncount = 1\nper = \"1h\"\n".to_vec());
    assert!(load_error(&files).to_string().contains("key `hot` is `HOT` elsewhere"));
}

#[test]
fn contradictory_conditions_on_a_field_cause_a_warning() {
    let warnings = |condition: &str| {
        let bundle = bundle(&edition_two(&rule("sign", condition)));
        bundle.warnings().iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let expected = "`context.tx.method` is never both `transfer` and `transferFrom`, so this condition never holds";
    for condition in [
        "context.tx.method == \"transfer\" && context.now.hour < 6 && \"transferFrom\" == context.tx.method",
        "context.tx.method == \"transfer\" } when { context.tx.method == \"transferFrom\"",
        "context.now.hour < 6 || context.tx.method == \"transfer\" && context.tx.method == \"transferFrom\"",
    ] {
        let found = warnings(condition);
        assert!(found.len() == 1 && found[0].contains(expected), "{condition}: {found:?}");
    }
    let to = |address: &str| format!("context.tx.to == Address::\"{address}\"");
    let found = warnings(&format!("{} && {}", to(VENDOR), to(STRANGER)));
    assert!(found.len() == 1 && found[0].contains(&format!("both `{VENDOR}` and `{STRANGER}`")), "{found:?}");
    assert_eq!(warnings(&format!("{} || {}", to(VENDOR), to(STRANGER))), [""; 0]);
    assert_eq!(warnings("context.tx.method == \"transfer\" && context.tx.method == \"transfer\""), [""; 0]);
}

/// Keys need not exist yet, so this is a warning.
#[test]
fn nearly_identical_key_names_cause_a_warning() {
    let permit = |id: &str, key: &str| {
        format!("@id(\"{id}\") permit (principal, action == Action::\"sign_message\", resource == Key::\"{key}\");\n")
    };
    let warnings = |keys: &[&str], limited: &str| {
        let ids = ["a", "b", "c"];
        let policy: String = ids.iter().zip(keys).map(|(id, key)| permit(id, key)).collect();
        let mut files = edition_two(&policy);
        let limit = format!("[[limit]]\nid = \"l\"\nkey = \"{limited}\"\ncount = 1\nper = \"1h\"\n");
        files.insert("limits.toml".into(), limit.into_bytes());
        bundle(&files).warnings().iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    for typo in ["hto", "hott", "ho", "hit"] {
        let expected = format!("key `{typo}` is named only here; did you mean `hot`?");
        assert_eq!(warnings(&["hot", "hot"], typo), [format!("limits.toml:3:7: {expected}")]);
        let in_rule = warnings(&["hot", typo], "hot");
        assert!(in_rule.len() == 1 && in_rule[0].starts_with("policy.cedar:2:") && in_rule[0].ends_with(&expected));
    }
    assert_eq!(warnings(&["hot-1", "hot-2", "hot-a"], "hot-1"), [""; 0]);
    assert_eq!(warnings(&["hot", "hot2", "cold"], "hot"), [""; 0]);
    let unused = "limits.toml:3:7: this limit never applies: no permit lets anybody use its key";
    assert_eq!(warnings(&["hot", "cold"], "reserve"), [unused]);
}

/// Word processors insert these characters, and Cedar and TOML do not recognise them.
#[test]
fn lookalike_characters_are_reported() {
    for (policy, expected) in [
        (
            rule("sign", "context.tx.asset == \u{201c}USDC\u{201d}"),
            "policy.cedar:3:28: there is a typographic quote (U+201C) here; write a plain one",
        ),
        (
            rule("sign", "context.now.\u{200b}hour < 6"),
            "policy.cedar:3:20: there is an invisible character (U+200B) here; delete it",
        ),
    ] {
        let e = policy_error(&policy);
        assert!(e.starts_with(expected), "{e}");
    }
    let asset = policy_error(&rule("sign", "context.tx.asset == \"USDC\u{200b}\""));
    assert!(asset.starts_with("policy.cedar:3:28: there is an invisible character (U+200B) here"), "{asset}");
    // Cedar takes a no-break space for a space, and TOML does not.
    bundle(&example_with("policy.cedar", &rule("sign", "context.now.hour\u{a0}< 6")));
    let e = load_error(&example_with("bundle.toml", "version =\u{a0}1")).to_string();
    assert!(e.starts_with("bundle.toml:1:10: there is a non-ASCII space"), "{e}");
}
