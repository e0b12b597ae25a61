//! Describes syntax errors of a configuration file without quoting the file: the faulty line may hold a misplaced PIN.

use anyhow::anyhow;
use toml::de::Error;

/// The error's line, column and message.
pub fn describe(text: &str, error: &Error) -> anyhow::Error {
    if let Some(message) = error.span().and_then(|span| tally_domain::text::describe_lookalike(text, span.start)) {
        return anyhow!(message);
    }
    let message = without_value(error.message());
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else { return anyhow!(message) };
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    anyhow!("line {line}, column {column}: {message}")
}

/// Removes the value that serde quotes when it has the wrong type (`invalid type: string "1234", expected u32`) or is
/// none of the permitted words (``unknown variant `1234`, expected `thread` or `process` ``).
fn without_value(message: &str) -> String {
    let quotes_value =
        ["invalid type", "invalid value", "unknown variant"].iter().any(|start| message.starts_with(start));
    match message.rsplit_once(", expected ") {
        Some((value, expected)) if quotes_value => {
            let kind = value.split(['"', '`']).next().unwrap_or_default().trim_end();
            format!("{kind}, expected {expected}")
        }
        _ => message.to_owned(),
    }
}
