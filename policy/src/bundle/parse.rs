//! Reads text and TOML files, with errors that carry a source location.

use crate::error::{BundleError, Problem};
use std::collections::BTreeMap;
use tally_domain::ids::NAME_MAX_BYTES;
use toml::Spanned;

pub fn text<'a>(files: &'a BTreeMap<String, Vec<u8>>, path: &str) -> Result<&'a str, BundleError> {
    let content = files.get(path).ok_or_else(|| BundleError::in_file(path, Problem::Missing))?;
    std::str::from_utf8(content).map_err(|_| BundleError::in_file(path, Problem::NotUtf8))
}

/// A TOML file's content.
pub fn toml<T: serde::de::DeserializeOwned>(file: &str, text: &str) -> Result<T, BundleError> {
    ::toml::from_str(text).map_err(|e| {
        let problem = Problem::Toml { message: simplify_message(e.message()) };
        match e.span() {
            Some(span) => match confusable_in_line(text, span.start, "#") {
                Some((byte, character)) => {
                    BundleError::at(file, text, byte, Problem::ConfusableCharacter { character })
                }
                None => BundleError::at(file, text, span.start, problem),
            },
            None => BundleError::in_file(file, problem),
        }
    })
}

/// Rewrites the parser's message, replacing Rust type names with plain words.
fn simplify_message(message: &str) -> String {
    let Some((what, kind)) = message.rsplit_once("expected ") else { return message.to_owned() };
    match kind {
        "u8" | "u32" | "u64" | "usize" => format!("{what}expected a whole number, without quotes"),
        "a string" => format!("{what}expected a quoted string"),
        // The parser takes an unquoted word for the number or boolean that begins with the same letter.
        "`nan`" | "`inf`" | "`true`" | "`false`" => {
            "invalid value: write text in quotes, and a boolean as `true` or `false`".to_owned()
        }
        _ => message.to_owned(),
    }
}

/// Whether a character is invisible: zero-width characters, direction marks and soft hyphens.
pub(crate) fn is_invisible(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// Finds the first character that is invisible, or that only looks like an ASCII space or quote. Word processors and
/// web pages insert these.
pub(crate) fn confusable_character(text: &str) -> Option<(usize, char)> {
    let is_confusable =
        |c: char| is_invisible(c) || !c.is_ascii() && c.is_whitespace() || matches!(c, '\u{2018}'..='\u{201f}');
    text.char_indices().find(|(_, c)| is_confusable(*c))
}

/// As [`confusable_character`], in the line of an error at `byte`, outside of its comment.
pub(crate) fn confusable_in_line(text: &str, byte: usize, comment: &str) -> Option<(usize, char)> {
    let (before, after) = text.split_at_checked(byte)?;
    let start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let end = after.find('\n').map_or(text.len(), |newline| byte + newline);
    let line = text.get(start..end)?.split(comment).next()?;
    confusable_character(line).map(|(at, character)| (start + at, character))
}

/// A TOML file whose values are being validated.
pub struct Source<'a> {
    /// The path in the bundle.
    pub file: &'a str,
    /// The file's content.
    pub text: &'a str,
}

impl Source<'_> {
    /// An error about a value.
    pub fn error<T>(&self, value: &Spanned<T>, problem: Problem) -> BundleError {
        BundleError::at(self.file, self.text, value.span().start, problem)
    }

    /// Parses the value with `read`, or returns an error that names the kind of value (`what`) and its expected format
    /// (`want`).
    pub fn value<T>(
        &self,
        given: &Spanned<String>,
        what: &'static str,
        want: &'static str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, BundleError> {
        let text = given.get_ref();
        read(text).ok_or_else(|| {
            let problem = Problem::Value { what, given: text.clone(), want };
            self.error(
                given,
                confusable_character(text).map_or(problem, |(_, character)| Problem::ConfusableCharacter { character }),
            )
        })
    }
}

/// The expected format of rule, list, group and asset names.
pub const NAME_FORM: &str = "1 to 64 characters out of a-z, A-Z, 0-9, `.`, `_`, `-`";

/// Returns the name if it is safe to use in a log line, a path or a list of names.
pub fn valid_name(name: &str) -> Option<String> {
    let fits = (1..=NAME_MAX_BYTES).contains(&name.len());
    let plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'));
    (fits && plain).then(|| name.to_owned())
}
