//! Changes each signed field of every kind of request in turn. Approvers must then see another text, unless the manual
//! lists the field as an exception.

mod actions;
mod samples;
mod wallets;

use crate::common::content::{Shown, policy};
use serde_json::Value;
use std::collections::BTreeSet;
use tally_policy::Bundle;

/// A row of the manual's table, the beginning of the names of the samples that it covers, and their fields. A field is
/// given by any part of its path.
const EXCEPTIONS: &[(&str, &str, &[&str])] = &[
    ("EVM: the priority fee and the access list", "EVM", &["maxPriorityFeePerGas", "accessList"]),
    (
        "EVM: others' signatures in a decoded call",
        "EVM",
        &["data.v.", "data.r.", "data.s.", "permitNonce", "signatures"],
    ),
    (
        "Batches: gas settings that add nothing to the fee",
        "EVM batch",
        &["safeTxGas", "baseGas", "gasToken", "refundReceiver", "gasFees"],
    ),
    (
        "Batches: the EntryPoint and the paymaster's data",
        "EVM batch user operation",
        &["verifyingContract", "paymasterAndData"],
    ),
    ("Batches: a Safe's operation above 1", "EVM batch SafeTx", &["operation"]),
    ("Typed data: the Solidity types of its values", "EVM typed data", &["types"]),
    (
        "Payment files: references, and the sender's own details",
        "payment file",
        &[
            "CreDtTm",
            "InitgPty",
            "PmtInfId",
            "PmtMtd",
            "BtchBookg",
            "PmtId",
            ".Dbtr.",
            "DbtrAcct.Tp",
            "DbtrAcct.Nm",
            "DbtrAgt",
        ],
    ),
    (
        "Payment files: informational elements",
        "payment file",
        &[
            "CtgyPurp",
            "Ultmt",
            "PstlAdr",
            "CtryOfRes",
            "FinInstnId.LEI",
            "FinInstnId.Nm",
            "Purp.Cd",
            "Rgltry",
            "RmtInf",
        ],
    ),
    (
        "Bitcoin: which coins are spent, their sequence numbers and the version",
        "Bitcoin",
        &["coin", "sequence", "version"],
    ),
    ("Solana: the blockhash or nonce value, and the paying token account", "Solana", &["blockhash", "source"]),
    ("Tron: the reference block and the timestamp", "Tron", &["ref_block", "timestamp"]),
    ("JWTs: the values of other claims and headers", "JWT", &["digest"]),
    // The policy is not given these fields, so no sample has them.
    ("Forwards: the route's parameters and the idempotency key", "forward", &[]),
];

/// Fields that nodes accept with only one value while the other fields stay as they are.
const FIXED: &[&str] = &[".types.", "primaryType", "NbOfTxs", "owner_address", "type_url", "contract.0.type"];

/// Replacements for values that have a checksum or come from a fixed set.
const ALTERNATIVES: &[(&str, &str)] = &[
    ("DE89370400440532013000", "NL91ABNA0417164300"),
    ("GB29NWBK60161331926819", "NL91ABNA0417164300"),
    ("0x4337084D9E255Ff0702461CF8895CE9E3b5Ff108", "0x433709009B8330FDa32311DF1C2AFA402eD8D009"),
    ("0x433709009B8330FDa32311DF1C2AFA402eD8D009", "0x4337084D9E255Ff0702461CF8895CE9E3b5Ff108"),
    ("JPY", "EUR"),
    ("EUR", "USD"),
    ("NORM", "HIGH"),
    ("DEBT", "CRED"),
    ("TRF", "TRA"),
    ("DEBLZ", "ESNCC"),
    ("20000.00", "20001.00"),
    ("ENERGY", "BANDWIDTH"),
    ("uint256", "uint128"),
    ("address", "uint160"),
    ("ecdsa-secp256k1", "ed25519"),
    ("transaction", "message"),
    ("visa", "mastercard"),
];

type Show = dyn Fn(&Bundle, &Value) -> Option<Shown>;

/// A request, described by its fields.
struct Sample {
    name: String,
    fields: Value,
    /// Returns `None` if nodes refuse the request.
    show: Box<Show>,
}

impl Sample {
    fn new(name: &str, fields: Value, show: impl Fn(&Bundle, &Value) -> Option<Shown> + 'static) -> Self {
        Self { name: name.into(), fields, show: Box::new(show) }
    }
}

/// The JSON pointer of every value. The signature of a function is not one, because it says how to encode the others.
fn pointers(value: &Value, at: String) -> Vec<String> {
    match value {
        Value::Object(members) => {
            let members = members.iter().filter(|(name, _)| *name != "function");
            members.flat_map(|(name, member)| pointers(member, format!("{at}/{name}"))).collect()
        }
        Value::Array(items) => {
            items.iter().zip(0..).flat_map(|(item, n)| pointers(item, format!("{at}/{n}"))).collect()
        }
        _ => vec![at],
    }
}

/// Other values for a field. Each byte of hex digits is changed in turn, since they may encode several fields.
fn other_values(value: &Value) -> Vec<Value> {
    let text = match value {
        Value::Bool(flag) => return vec![(!flag).into()],
        Value::String(text) => text,
        number => return vec![(number.as_u64().unwrap() + 1).into()],
    };
    if let Some((_, other)) = ALTERNATIVES.iter().find(|(known, _)| known == text) {
        return vec![(*other).into()];
    }
    let changed_at = |at: usize| {
        let other = match text.as_bytes()[at] {
            b'1' => "2",
            b'A' => "B",
            b'B'..=b'Z' => "A",
            b'a' => "b",
            b'b'..=b'z' => "a",
            _ => "1",
        };
        format!("{}{other}{}", &text[..at], &text[at + 1..]).into()
    };
    match text.strip_prefix("0x") {
        Some("") => vec!["0x01".into()],
        Some(_) => (3..text.len()).step_by(2).map(changed_at).collect(),
        None => vec![changed_at(text.rfind(|c: char| c.is_ascii_digit()).unwrap_or(text.len() - 1))],
    }
}

/// What changing a field does to the text.
#[derive(PartialEq)]
enum Effect {
    /// Every change that nodes accept gives another text.
    Shown,
    /// Some change that nodes accept gives the same text.
    Hidden,
    /// Nodes accept no change.
    Fixed,
}

/// Calls `check` with the sample's name, the field's path and the effect of changing it.
fn for_each_field(bundle: &Bundle, text: fn(Shown) -> String, mut check: impl FnMut(&str, &str, Effect)) {
    for Sample { name, fields, show } in [samples::all(), wallets::all(), actions::all()].into_iter().flatten() {
        let original = text(show(bundle, &fields).unwrap_or_else(|| panic!("{name} is refused")));
        for pointer in pointers(&fields, String::new()) {
            let changed = |value| {
                let mut fields = fields.clone();
                *fields.pointer_mut(&pointer).unwrap() = value;
                show(bundle, &fields).map(text)
            };
            let texts: Vec<_> =
                other_values(fields.pointer(&pointer).unwrap()).into_iter().filter_map(changed).collect();
            let effect = match texts.is_empty() {
                true => Effect::Fixed,
                false if texts.contains(&original) => Effect::Hidden,
                false => Effect::Shown,
            };
            check(&name, &format!("{pointer}/").replace('/', "."), effect);
        }
    }
}

/// The fields that are hidden or untested without an exception, and the exceptions that no field needs.
fn findings(bundle: &Bundle, text: fn(Shown) -> String) -> Vec<String> {
    let exceptions =
        EXCEPTIONS.iter().flat_map(|(_, samples, fields)| fields.iter().map(move |field| (*samples, *field)));
    let exceptions: BTreeSet<_> = exceptions.collect();
    let mut unused = exceptions.clone();
    let mut findings = Vec::new();
    for_each_field(bundle, text, |sample, path, effect| match effect {
        Effect::Shown => {}
        Effect::Fixed if FIXED.iter().any(|field| path.contains(field)) => {}
        Effect::Fixed => findings.push(format!("{sample}: no change of {path} is accepted")),
        Effect::Hidden => {
            let covers = |(samples, field): &(&str, &str)| sample.starts_with(samples) && path.contains(field);
            unused.retain(|exception| !covers(exception));
            findings.extend((!exceptions.iter().any(covers)).then(|| format!("{sample}: {path} is not shown")));
        }
    });
    findings.extend(unused.iter().map(|(samples, field)| format!("{samples}: {field} needs no exception")));
    findings
}

#[test]
fn every_signed_field_changes_the_text_or_is_an_exception() {
    let findings = findings(&policy(4), |shown| shown.signed);
    assert!(findings.is_empty(), "{findings:#?}");
}

#[test]
fn under_edition_three_the_unsigned_facts_complete_the_text() {
    let findings = findings(&policy(3), |shown| shown.signed + &shown.unsigned);
    assert!(findings.is_empty(), "{findings:#?}");
}

#[test]
fn the_manual_lists_exactly_these_exceptions_with_reasons() {
    let page = include_str!("../../../docs/concepts/approvals.md");
    let section = page.split("\n### ").find(|section| section.starts_with("What the text leaves out")).unwrap();
    let rows = section.lines().skip_while(|line| !line.starts_with("|---")).skip(1);
    let rows = rows.map_while(|line| line.strip_prefix("| ")?.strip_suffix(" |")?.split_once(" | "));
    let listed: Vec<_> = rows.filter(|(_, reason)| !reason.is_empty()).map(|(fields, _)| fields).collect();
    assert_eq!(listed, EXCEPTIONS.iter().map(|(row, ..)| *row).collect::<Vec<_>>());
}
