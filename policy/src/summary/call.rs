//! Builds the text that approvers read for calls to contracts whose ABI is in the bundle.

use super::{Layout, amount_text, attribution_suffix, sanitize, wording::wording};
use crate::bundle::{Bundle, Call, Value};
use std::fmt::Write as _;
use tally_domain::facts::{Amount, AssetRef};
use tally_domain::{Edition, EditionRule};

pub(super) fn call(bundle: &Bundle, layout: Layout, call: &Call<'_>) -> String {
    let mut text = format!("{} of {} on {}", sanitize(&call.action()), sanitize(call.to), sanitize(call.chain));
    for (name, value) in &call.args {
        argument(&mut text, bundle.edition(), layout, name, value);
    }
    let fee = amount_text(bundle, call.chain, &AssetRef::Native, call.fee_max);
    format!("{text}{}; fee at most {fee}{}", attached_value(bundle, call), attribution_suffix(call.attribution))
}

/// Describes a call nested in other content. Arguments are prefixed with the function's name, to distinguish them from
/// the outer content's fields.
pub(super) fn nested_call(bundle: &Bundle, layout: Layout, call: &Call<'_>) -> String {
    let mut text = format!(": {}", sanitize(&call.action()));
    for (name, value) in &call.args {
        argument(&mut text, bundle.edition(), layout, &format!("{}.{name}", call.function.name), value);
    }
    text + &attached_value(bundle, call)
}

fn attached_value(bundle: &Bundle, call: &Call<'_>) -> String {
    if call.value == Amount::from(0) {
        return String::new();
    }
    format!("; {} {}", amount_text(bundle, call.chain, &AssetRef::Native, call.value), wording(bundle).attached_value)
}

fn argument(text: &mut String, edition: Edition, layout: Layout, path: &str, value: &Value) {
    match value {
        Value::Record(fields) => {
            fields.iter().for_each(|(name, value)| argument(text, edition, layout, &format!("{path}.{name}"), value))
        }
        other => {
            // Writing to a string does not fail.
            let _ = write!(text, "; {} = {}", sanitize(path), format_value(edition, layout, other));
        }
    }
}

fn format_value(edition: Edition, layout: Layout, value: &Value) -> String {
    match value {
        Value::Address(text) | Value::Text(text) => layout.client_words(text),
        Value::Bool(b) => b.to_string(),
        Value::Long(n) => n.to_string(),
        Value::Units { amount, symbol, .. }
            if edition.has(EditionRule::MaximumShownAsAll) && *amount == Amount::MAX =>
        {
            format!("all {symbol} (the largest number)")
        }
        Value::Units { amount, symbol, decimals } => format!("{} {symbol}", amount.format(*decimals)),
        Value::Set(all) => {
            format!("[{}]", all.iter().map(|one| format_value(edition, layout, one)).collect::<Vec<_>>().join(", "))
        }
        // Arrays contain only single-word ABI values, never tuples.
        Value::Record(_) => String::new(),
    }
}
