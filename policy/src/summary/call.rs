//! Summaries of calls to contracts whose ABI is in the bundle.

use super::{amount_of, attributed, exact, plain};
use crate::bundle::{Bundle, Call, Value};
use std::fmt::Write as _;
use tally_domain::Edition;
use tally_domain::facts::{Amount, AssetRef};

pub(super) fn call(bundle: &Bundle, call: &Call<'_>) -> String {
    let mut text = format!("{} of {} on {}", plain(&call.action()), plain(call.to), plain(call.chain));
    for (name, value) in &call.args {
        argument(&mut text, bundle.edition(), name, value);
    }
    let fee = amount_of(bundle, call.chain, &AssetRef::Native, call.fee_max);
    format!("{text}{}; fee at most {fee}{}", sent_along(bundle, call), attributed(call.attribution))
}

/// Describes a call nested in other content. Arguments are prefixed with the function's name, to distinguish them from
/// the outer content's fields.
pub(super) fn within(bundle: &Bundle, call: &Call<'_>) -> String {
    let mut text = format!(": {}", plain(&call.action()));
    for (name, value) in &call.args {
        argument(&mut text, bundle.edition(), &format!("{}.{name}", call.function.name), value);
    }
    text + &sent_along(bundle, call)
}

fn sent_along(bundle: &Bundle, call: &Call<'_>) -> String {
    if call.value == Amount::from(0) {
        return String::new();
    }
    format!("; {} are sent along", amount_of(bundle, call.chain, &AssetRef::Native, call.value))
}

fn argument(text: &mut String, edition: Edition, path: &str, value: &Value) {
    match value {
        Value::Record(fields) => {
            fields.iter().for_each(|(name, value)| argument(text, edition, &format!("{path}.{name}"), value))
        }
        other => {
            // Writing to a string does not fail.
            let _ = write!(text, "; {} = {}", plain(path), words(edition, other));
        }
    }
}

fn words(edition: Edition, value: &Value) -> String {
    match value {
        Value::Address(words) | Value::Text(words) => plain(words),
        Value::Bool(b) => b.to_string(),
        Value::Long(n) => n.to_string(),
        Value::Units { amount, symbol, .. } if edition >= Edition::Two && *amount == Amount::MAX => {
            format!("all {symbol} (the largest number)")
        }
        Value::Units { amount, symbol, decimals } => format!("{} {symbol}", exact(amount, *decimals)),
        Value::Set(all) => format!("[{}]", all.iter().map(|one| words(edition, one)).collect::<Vec<_>>().join(", ")),
        // Arrays contain only single-word ABI values, never tuples.
        Value::Record(_) => String::new(),
    }
}
