//! Proves that evaluating an expression cannot fail. Whatever this module does not know may fail.
//!
//! A failure denies the request, so a change that avoids one can permit more. Strict validation has already excluded
//! wrong types and missing attributes. A missing attestation is not a failure in this sense.

use super::expression::{operands, operation, parts, path};
use crate::bundle::DAY_MS;
use crate::bundle::vocabulary::{Form, field_form};
use serde_json::Value;
use tally_domain::{Edition, EditionRule};

/// The operators and functions that have a result for all operands of the right types.
const TOTAL: [&str; 39] = [
    "Value",
    "Var",
    "Set",
    "Record",
    ".",
    "has",
    "is",
    "like",
    "!",
    "&&",
    "||",
    "if-then-else",
    "==",
    "!=",
    "<",
    "<=",
    ">",
    ">=",
    "in",
    "contains",
    "containsAll",
    "containsAny",
    "isEmpty",
    "hasTag",
    "getTag",
    "lessThan",
    "lessThanOrEqual",
    "greaterThan",
    "greaterThanOrEqual",
    "isIpv4",
    "isIpv6",
    "isLoopback",
    "isMulticast",
    "isInRange",
    "toMilliseconds",
    "toSeconds",
    "toMinutes",
    "toHours",
    "toDays",
];

/// The functions that parse a text. Validation has parsed each literal argument.
const CONSTRUCTORS: [&str; 4] = ["decimal", "ip", "datetime", "duration"];

/// The operations that fail on overflow, and in no other way.
const ARITHMETIC: [&str; 8] = ["+", "-", "*", "neg", "offset", "durationSince", "toDate", "toTime"];

/// The fields that have 32 bits in their source, or that count the items of one request.
const SMALL_FIELDS: [&str; 7] = ["inputs", "payees", "lock_time", "count", "rows", "t", "n"];

const DAY: i128 = DAY_MS as i128;

/// A year has four digits, so no `datetime` literal is further from 1970 than this many milliseconds.
const DATETIME_MAX: i128 = 10_000 * 366 * DAY;

/// Whether evaluating the expression may fail, by the analysis of this edition.
pub(crate) fn can_fail(expression: &Value, edition: Edition) -> bool {
    if edition.lacks(EditionRule::RestrictionsLiftNoDenial) {
        return has_integer_arithmetic(expression);
    }
    parts(expression).any(|part| match operation(part) {
        Some((name, _)) if TOTAL.contains(&name) => false,
        Some((name, _)) if CONSTRUCTORS.contains(&name) => literal_argument(part).is_none(),
        Some((name, _)) if ARITHMETIC.contains(&name) => bounds(part).is_none(),
        _ => true,
    })
}

/// The analysis of editions 1 to 3, which overlooks the functions of times.
fn has_integer_arithmetic(ast: &Value) -> bool {
    match ast {
        Value::Object(fields) => {
            let arithmetic = fields.keys().any(|key| matches!(key.as_str(), "+" | "-" | "*" | "neg"));
            arithmetic || fields.values().any(has_integer_arithmetic)
        }
        Value::Array(items) => items.iter().any(has_integer_arithmetic),
        _ => false,
    }
}

/// The smallest and the largest value of a `Long`, or of a time or a duration in milliseconds.
#[derive(Clone, Copy)]
struct Bounds {
    min: i128,
    max: i128,
}

impl Bounds {
    const ANY: Self = Self { min: i64::MIN as i128, max: i64::MAX as i128 };

    /// The bounds of these values, if they all fit into 64 bits.
    fn of(values: &[i128]) -> Option<Self> {
        let bounds = Self { min: *values.iter().min()?, max: *values.iter().max()? };
        (bounds.min >= Self::ANY.min && bounds.max <= Self::ANY.max).then_some(bounds)
    }
}

/// Returns `None` if computing the value may overflow.
fn bounds(expression: &Value) -> Option<Bounds> {
    let operands = operands(expression);
    let operand = |index: usize| bounds(operands.get(index)?);
    let extremes = |apply: fn(i128, i128) -> i128| {
        let left = operand(0)?;
        let right = operand(1)?;
        let with_right = |value| [apply(value, right.min), apply(value, right.max)];
        Bounds::of(&[with_right(left.min), with_right(left.max)].concat())
    };
    match operation(expression)? {
        ("Value", value) => Bounds::of(&[value.as_i64()?.into()]),
        ("+" | "offset", _) => extremes(|left, right| left + right),
        ("-" | "durationSince", _) => extremes(|left, right| left - right),
        ("*", _) => extremes(|left, right| left * right),
        ("neg", _) => operand(0).and_then(|value| Bounds::of(&[-value.min, -value.max])),
        ("toDate", _) => operand(0).and_then(|time| Bounds::of(&[time.min - DAY, time.max])),
        ("toTime", _) => Bounds::of(&[0, DAY]),
        ("toMilliseconds" | "toSeconds" | "toMinutes" | "toHours" | "toDays", _) => {
            operand(0).and_then(|duration| Bounds::of(&[0, duration.min, duration.max]))
        }
        ("if-then-else", _) => {
            let then = operand(1)?;
            let otherwise = operand(2)?;
            Bounds::of(&[then.min, then.max, otherwise.min, otherwise.max])
        }
        ("datetime", _) => Bounds::of(&[-DATETIME_MAX, DATETIME_MAX]),
        ("duration", _) => Some(literal_argument(expression).and_then(duration_bounds).unwrap_or(Bounds::ANY)),
        _ => Some(path(expression).and_then(|path| field_bounds(&path)).unwrap_or(Bounds::ANY)),
    }
}

/// Takes each number of a text such as `1d12h` for days, the longest unit.
fn duration_bounds(text: &str) -> Option<Bounds> {
    let numbers = text.split(|c: char| !c.is_ascii_digit()).filter(|digits| !digits.is_empty());
    let days: Option<i128> = numbers.map(|digits| digits.parse::<u64>().ok().map(i128::from)).sum();
    Bounds::of(&[-days? * DAY, days? * DAY])
}

fn field_bounds(path: &[&str]) -> Option<Bounds> {
    let [record, field] = path else { return None };
    match field_form(record, field) {
        Some(Form::Number { .. }) if SMALL_FIELDS.contains(field) => Bounds::of(&[0, u32::MAX.into()]),
        Some(Form::Number { to, .. }) => Bounds::of(&[0, to.into()]),
        // Only a risk provider has this field.
        None if *field == "score" => Bounds::of(&[0, u32::MAX.into()]),
        _ => None,
    }
}

fn literal_argument(call: &Value) -> Option<&str> {
    operands(call).first()?.get("Value")?.as_str()
}
