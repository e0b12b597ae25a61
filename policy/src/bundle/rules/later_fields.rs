//! The fields that edition 3 adds to the records of older actions. The rules of an older bundle are validated and
//! evaluated without them, as on nodes of version 0.2. A rule could otherwise notice them, through `has` or by
//! comparing a whole record.

use crate::error::{BundleError, Problem};
use serde_json::Value;
use tally_domain::Edition;

/// The record and the name of each field.
const EDITION_THREE_FIELDS: [(&str, &str); 5] = [
    ("tx", "from_path"),
    ("tx", "to_path"),
    ("tx", "network_fee_units"),
    ("tx", "to_program"),
    ("opaque", "instructions"),
];

/// The declarations of those fields in the schema.
const DECLARATIONS: [&str; 2] = [
    "from_path: String,\n            to_path: String,\n            network_fee_units: Long,\n            to_program: Bool,",
    ", instructions: Set<String>",
];

/// Whether the rules of this edition see the field.
pub(crate) fn is_visible(record: &str, field: &str, edition: Edition) -> bool {
    edition >= Edition::Three || !EDITION_THREE_FIELDS.contains(&(record, field))
}

/// Removes the fields from a schema's text.
pub(crate) fn without_later_fields(schema: &str) -> String {
    DECLARATIONS.into_iter().fold(schema.to_owned(), |text, declaration| text.replacen(declaration, "", 1))
}

/// Replaces Cedar's error about an unknown field with one that names the required edition.
pub(crate) fn explain_later_field(error: BundleError, edition: Edition) -> BundleError {
    let Problem::Cedar { message, .. } = &error.problem else { return error };
    let is_named = |(record, field): &(&str, &str)| message.contains(&format!("attribute `{record}.{field}`"));
    match EDITION_THREE_FIELDS.into_iter().find(is_named).filter(|_| edition < Edition::Three) {
        Some((_, field)) => BundleError { problem: Problem::SettingNeedsEditionThree { field }, ..error },
        None => error,
    }
}

/// Whether a rule refers to this field of a record.
pub(crate) fn reads_field(rule: &Value, record: &str, field: &str) -> bool {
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
