//! Parses user-supplied JSON with helpful syntax errors and without rounding large numbers.

mod kind;

pub use kind::OtherDocument;
pub(crate) use kind::same_name;

use serde::de::DeserializeOwned;
use serde_json::error::Category;
use std::borrow::Cow;

/// Why text is not JSON, for its author.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {what}")]
pub struct NotJson {
    /// The line, counted from 1.
    pub line: usize,
    /// The column in characters, counted from 1.
    pub column: usize,
    /// The problem and how to fix it.
    pub what: String,
}

/// Quotes that word processors and chat programs put in the place of the straight one.
const CURLY_QUOTES: [char; 5] = ['\u{201c}', '\u{201d}', '\u{201e}', '\u{201f}', '\u{ab}'];

/// The member that holds the digits in a `BigInt` wrapper object. Some `JSON.stringify` replacers write it.
pub(crate) const BIGINT: &str = "$bigint";

/// Up to here a double holds every whole number: 2^53.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// Parses JSON and preserves the digits of numbers that would be rounded. Amounts in wei often exceed 64 bits, and
/// programs write them without quotes. This applies to integers beyond 64 bits, and to large numbers with a point or an
/// exponent that have more digits than a double. Only numbers nested deeper than `skip_depth` are affected.
///
/// Such a number becomes text if a double holds it, and else `{"$bigint":"..."}`. The EIP-712 decoder rejects the
/// `$bigint` form, because JavaScript wallets would round that number and sign a different value.
///
/// # Errors
/// [`NotJson`].
pub fn read_json<T: DeserializeOwned>(text: &str, skip_depth: usize) -> Result<T, NotJson> {
    let read = serde_json::from_str(text).map_err(|e| not_json(text, &e))?;
    match with_exact_numbers(text, skip_depth) {
        Cow::Borrowed(_) => Ok(read),
        // Only numbers changed, so the text is still JSON. But wrapping a number can exceed the parser's depth limit.
        Cow::Owned(exact) => serde_json::from_str(&exact).map_err(|e| not_json(text, &e)),
    }
}

/// Locates a syntax error and suggests a fix.
fn not_json(text: &str, error: &serde_json::Error) -> NotJson {
    let lines = text.split('\n').take(error.line().saturating_sub(1)).map(|line| line.len() + 1);
    // The reader counts bytes.
    let end = (lines.sum::<usize>() + error.column().saturating_sub(1)).min(text.len());
    let offset = (0..=end).rev().find(|offset| text.is_char_boundary(*offset)).unwrap_or_default();
    // The parser may only fail some way after a curly quote.
    let curly = text.char_indices().find(|(_, c)| CURLY_QUOTES.contains(c)).filter(|(curly, _)| *curly <= offset);
    let (offset, what) = match (curly, text.get(offset..).and_then(|rest| rest.chars().next())) {
        (Some((offset, quote)), _) => (offset, format!("{quote} is a curly quote; write \" in its place")),
        _ if error.classify() == Category::Eof => (offset, "the text ends too early; it may be truncated".to_owned()),
        (None, Some('\'')) => {
            (offset, "keys and strings must be in double quotes; in Python, use json.dumps".to_owned())
        }
        (None, Some(c)) if !c.is_ascii() => (offset, format!("unexpected character (U+{:04X})", u32::from(c))),
        _ => {
            let message = error.to_string();
            (offset, message.split(" at line ").next().unwrap_or_default().to_owned())
        }
    };
    let before = text.get(..offset).unwrap_or_default();
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    NotJson { line, column, what }
}

/// Rewrites the numbers that `serde_json` would round. One that a double represents exactly becomes a string, and any
/// other becomes a `$bigint` object.
fn with_exact_numbers(text: &str, skip_depth: usize) -> Cow<'_, str> {
    let mut out = String::new();
    let mut copied = 0;
    for number in numbers(text).filter(|number| number.depth > skip_depth && is_rounded(number.text)) {
        out.push_str(text.get(copied..number.offset).unwrap_or_default());
        if is_exact(number.text) {
            out.extend(["\"", number.text, "\""]);
        } else {
            out.extend(["{\"", BIGINT, "\":\"", number.text, "\"}"]);
        }
        copied = number.offset + number.text.len();
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(out + text.get(copied..).unwrap_or_default()) }
}

/// A number in a JSON text, with its byte offset.
struct NumberLiteral<'a> {
    /// Nesting depth in arrays and objects.
    depth: usize,
    offset: usize,
    text: &'a str,
}

/// The numbers of a JSON text as they are written, in its order.
pub(crate) fn number_texts(text: &str) -> impl Iterator<Item = &str> {
    numbers(text).map(|number| number.text)
}

fn numbers(text: &str) -> impl Iterator<Item = NumberLiteral<'_>> {
    let mut depth = 0_usize;
    let mut offset = 0;
    let bytes = text.as_bytes();
    std::iter::from_fn(move || {
        while let Some(byte) = bytes.get(offset) {
            let from = offset;
            offset += 1;
            match byte {
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth = depth.saturating_sub(1),
                b'"' => offset = end_of_string(bytes, offset),
                b'-' | b'0'..=b'9' => {
                    let rest = bytes.get(offset..).unwrap_or_default();
                    offset +=
                        rest.iter().take_while(|b| matches!(b, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-')).count();
                    return Some(NumberLiteral {
                        depth,
                        offset: from,
                        text: text.get(from..offset).unwrap_or_default(),
                    });
                }
                _ => (),
            }
        }
        None
    })
}

/// Whether the text is a fully written integer that a double represents exactly. JavaScript parses every number as a
/// double.
pub(crate) fn is_exact(number: &str) -> bool {
    number != "-0" && number.parse::<f64>().is_ok_and(|n| format!("{n:.0}") == number)
}

fn is_rounded(number: &str) -> bool {
    if number.bytes().skip(1).all(|b| b.is_ascii_digit()) {
        return number.parse::<i64>().is_err() && number.parse::<u64>().is_err();
    }
    let is_large = number.parse::<f64>().is_ok_and(|n| n > EXACT_MAX);
    is_large && decimal(number).is_none_or(|(digits, _)| digits.len() > f64::DIGITS as usize)
}

/// Splits a number into its significant digits and a power of ten. Returns `None` for a negative number or an exponent
/// that overflows.
pub(crate) fn decimal(number: &str) -> Option<(String, i32)> {
    let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let all = format!("{whole}{fraction}");
    let significant = all.trim_end_matches('0');
    let zeros = i32::try_from(all.len() - significant.len()).ok()?;
    let exponent = exponent.parse::<i32>().ok()?.checked_add(zeros)?.checked_sub(fraction.len().try_into().ok()?)?;
    let is_number = !all.is_empty() && all.bytes().all(|b| b.is_ascii_digit());
    is_number.then(|| (significant.trim_start_matches('0').to_owned(), exponent))
}

/// Returns the end of the string whose content starts at `offset`.
fn end_of_string(bytes: &[u8], mut offset: usize) -> usize {
    while let Some(byte) = bytes.get(offset) {
        offset += if *byte == b'\\' { 2 } else { 1 };
        if *byte == b'"' {
            break;
        }
    }
    offset.min(bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn numbers_stay_as_they_were_written() {
        let text = r#"{"id":20000000000000000000,"a":[20000000000000000000,-9223372036854775809,18446744073709551615,1.5,
            "x 99999999999999999999 \" 99999999999999999999",-1,0]}"#;
        let all: Value = read_json(text, 0).unwrap();
        assert_eq!(all["id"], "20000000000000000000");
        let expected = json!([
            "20000000000000000000",
            { "$bigint": "-9223372036854775809" },
            u64::MAX,
            1.5,
            "x 99999999999999999999 \" 99999999999999999999",
            -1,
            0
        ]);
        assert_eq!(all["a"], expected);
        let with_points: Value = read_json("[1e+16, 1.5e19, 10000000000000000001.0, 1e-400]", 0).unwrap();
        assert_eq!(with_points, json!([1e16, 1.5e19, { "$bigint": "10000000000000000001.0" }, 0.0]));
        let deep = |number: &str| read_json::<Value>(&["[".repeat(127).as_str(), number, &"]".repeat(127)].concat(), 0);
        assert!(deep("1").is_ok() && deep("20000000000000000001").is_err(), "never rounded");
        let inner: Value = read_json(text, 1).unwrap();
        assert_eq!((inner["id"].is_f64(), &inner["a"]), (true, &expected));
    }

    #[test]
    fn syntax_errors_report_their_cause_and_position() {
        for (text, line, column, part) in [
            ("{\n \"a\": \u{201c}b\"}", 2, 7, "curly"),
            ("{\"a\u{201d}: 1, \"b\": 2}", 1, 4, "curly"),
            ("{'a': 1}", 1, 2, "json.dumps"),
            ("{\"é\": \u{a0}1}", 1, 7, "U+00A0"),
            ("{\"a\": 1,}", 1, 9, "trailing comma"),
            ("{\"a\": 1n}", 1, 8, "expected"),
            ("{\"a\": ", 1, 6, "ends too early"),
            ("", 1, 1, "ends too early"),
        ] {
            let wrong = read_json::<Value>(text, 0).unwrap_err();
            assert!(wrong.what.contains(part), "{text}: {wrong}");
            assert_eq!((wrong.line, wrong.column), (line, column), "{text}: {wrong}");
        }
    }
}
