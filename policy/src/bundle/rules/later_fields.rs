//! Refuses rules that read a field of edition 3 in an older bundle, which nodes of version 0.2 could not load.

use super::Rules;
use crate::bundle::POLICY;
use crate::error::{BundleError, Problem};
use serde_json::Value;
use tally_domain::Edition;

/// The fields that edition 3 adds to the records of older actions.
const EDITION_THREE_FIELDS: [(&str, &str); 5] = [
    ("tx", "from_path"),
    ("tx", "to_path"),
    ("tx", "network_fee_units"),
    ("tx", "to_program"),
    ("opaque", "instructions"),
];

/// `text` is the text of `policy.cedar`.
pub(crate) fn check_later_fields(text: &str, rules: &Rules, edition: Edition) -> Result<(), BundleError> {
    let is_read =
        |(record, field): &(&str, &str)| rules.list().iter().any(|rule| reads_field(&rule.ast, record, field));
    match (edition < Edition::Three).then(|| EDITION_THREE_FIELDS.into_iter().find(is_read)).flatten() {
        Some((_, field)) => {
            let byte = text.find(field).unwrap_or_default();
            Err(BundleError::at(POLICY, text, byte, Problem::SettingNeedsEditionThree { field }))
        }
        None => Ok(()),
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
