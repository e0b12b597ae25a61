//! The fields that editions 3 and 4 add to the records of older actions. The rules of an older bundle are validated and
//! evaluated without them, as on the nodes of its release. A rule could otherwise notice them, through `has` or by
//! comparing a whole record.

use crate::error::{BundleError, Problem};
use serde_json::Value;
use tally_domain::{Edition, EditionRule};

/// The record and the name of each field, and the rule that adds it.
const LATER_FIELDS: [(&str, &str, EditionRule); 7] = [
    ("tx", "from_path", EditionRule::OwnAddresses),
    ("tx", "to_path", EditionRule::OwnAddresses),
    ("tx", "network_fee_units", EditionRule::OwnAddresses),
    ("tx", "to_program", EditionRule::ProgramPayees),
    ("opaque", "instructions", EditionRule::OpaqueInstructions),
    ("opaque", "value", EditionRule::OpaqueOutlay),
    ("opaque", "fee", EditionRule::OpaqueOutlay),
];

/// The declarations of those fields in the schema.
const DECLARATIONS: [(&str, EditionRule); 3] = [
    (
        "from_path: String,\n            to_path: String,\n            network_fee_units: Long,\n            to_program: Bool,",
        EditionRule::OwnAddresses,
    ),
    (", instructions: Set<String>", EditionRule::OpaqueInstructions),
    (", value?: decimal, fee?: decimal", EditionRule::OpaqueOutlay),
];

/// Whether the rules of this edition see the field.
pub(crate) fn is_visible(record: &str, field: &str, edition: Edition) -> bool {
    !LATER_FIELDS.into_iter().any(|(of, name, rule)| edition.lacks(rule) && (of, name) == (record, field))
}

/// Removes the fields that this edition lacks from a schema's text.
pub(crate) fn without_later_fields(schema: &str, edition: Edition) -> String {
    let later = DECLARATIONS.into_iter().filter(|(_, rule)| edition.lacks(*rule));
    later.fold(schema.to_owned(), |text, (declaration, _)| text.replacen(declaration, "", 1))
}

/// Replaces Cedar's error about an unknown field with one that names the required edition or file.
pub(crate) fn explain_later_field(error: BundleError, has_prices: bool, edition: Edition) -> BundleError {
    let Problem::Cedar { message, .. } = &error.problem else { return error };
    if !has_prices && ["`value` in context", "`value.amount` in context"].iter().any(|words| message.contains(words)) {
        return BundleError { problem: Problem::ValueWithoutPrices, ..error };
    }
    let is_named = |record, field| message.contains(&format!("attribute `{record}.{field}`"));
    match LATER_FIELDS.into_iter().find(|(record, field, rule)| edition.lacks(*rule) && is_named(*record, *field)) {
        Some((_, what, EditionRule::OpaqueOutlay)) => {
            BundleError { problem: Problem::NeedsEditionFour { what }, ..error }
        }
        Some((_, field, _)) => BundleError { problem: Problem::SettingNeedsEditionThree { field }, ..error },
        None => error,
    }
}

/// Whether a rule refers to this field of a record.
pub fn reads_field(rule: &Value, record: &str, field: &str) -> bool {
    let attr = |expression: &Value| expression.get("attr").and_then(Value::as_str).map(str::to_owned);
    let is_match = attr(rule).as_deref() == Some(field)
        && rule.get("left").and_then(|left| left.get(".")).and_then(attr).as_deref() == Some(record);
    is_match
        || match rule {
            Value::Object(all) => all.values().any(|value| reads_field(value, record, field)),
            Value::Array(items) => items.iter().any(|value| reads_field(value, record, field)),
            _ => false,
        }
}
