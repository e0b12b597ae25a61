//! Displays client-supplied text: the message and the note. Both are shown in full, and escaped so that nothing in them
//! can move the cursor, stay hidden or fake another line.

use super::Layout;
use super::wording::Wording;
use std::fmt::Write as _;
use tally_domain::{DerivationPath, Digest};

/// The largest message that can be approved, because approvers see all of it. It is no larger than the display limit
/// for typed data.
pub const MESSAGE_DISPLAY_MAX_BYTES: u64 = 64 * 1024;

/// Binary messages up to this length are shown in hex, because they may be digests. Longer ones are identified by their
/// hash.
const HEX_DISPLAY_MAX_BYTES: usize = 64;

/// Client-supplied text, shown in addition to the decoded facts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientText<'a> {
    /// The message that is to be signed, if it is one.
    pub message: Option<&'a [u8]>,
    /// The reason why rules see `context.message.text` as false, such as invalid UTF-8.
    pub why_not_text: Option<String>,
    /// The intent's human-readable note.
    pub note: &'a str,
    /// The intent's derivation path.
    pub path: DerivationPath,
    /// The content that the facts were decoded from.
    pub content: &'a [u8],
}

impl ClientText<'_> {
    /// Returns the lines to display below the decoded facts.
    pub(super) fn lines(&self, wording: &Wording, layout: Layout) -> String {
        let mut lines = String::new();
        if let Some(message) = self.message {
            // Writing to a string does not fail.
            let _ = write!(lines, "\n  SHA-256 {}", Digest::of(message));
            if let Some(why) = &self.why_not_text {
                let _ = write!(lines, "\n  {}: {}", wording.not_text, escaped(why));
            }
            match std::str::from_utf8(message) {
                Ok(text) => lines.push_str(&quoted(text)),
                Err(_) if message.len() <= HEX_DISPLAY_MAX_BYTES => {
                    let hex: String = message.iter().map(|byte| format!("{byte:02x}")).collect();
                    let _ = write!(lines, "\n  > 0x{hex}");
                }
                Err(_) => {
                    let _ = write!(lines, "\n  {}", wording.hash_only);
                }
            }
        }
        if !self.note.is_empty() {
            let note = if layout == Layout::Complete { escaped_words(self.note) } else { escaped(self.note) };
            let _ = write!(lines, "\nnote of the client: {note}");
        }
        lines
    }
}

/// Prefixes each line with `>`. Adds a note if the text uses CR LF or ends with a newline, because neither is visible.
fn quoted(text: &str) -> String {
    let is_crlf = text.contains("\r\n") && !text.replace("\r\n", "").contains(['\r', '\n']);
    let end = if is_crlf { "\r\n" } else { "\n" };
    let (body, has_final_newline) = text.strip_suffix(end).map_or((text, false), |body| (body, true));
    let mut lines: String = body.split(end).map(|line| format!("\n  > {}", escaped(line))).collect();
    if is_crlf {
        lines.push_str("\n  its lines end with CR LF, as on Windows");
    }
    if has_final_newline {
        lines.push_str("\n  it ends with a newline");
    }
    lines
}

/// Escapes control and invisible characters in Rust syntax, such as `\u{202e}`. A backslash that looks like the start
/// of an escape is escaped too, so that no two texts display alike.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let would_escape = c == '\\' && text.get(at..).is_some_and(|rest| rest.starts_with("\\u{"));
        if would_escape || is_invisible(c) {
            // Writing to a string does not fail.
            let _ = write!(out, "\\u{{{:x}}}", u32::from(c));
        } else {
            out.push(c);
        }
    }
    out
}

/// Like [`escaped`], for words that follow a label. It also escapes the semicolon, which separates the parts of a
/// summary, and all white space but single spaces. Padding could make a terminal wrap the rest into a line of its own.
pub(super) fn escaped_words(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in escaped(text).chars() {
        let is_padding = c.is_whitespace() && (c != ' ' || out.ends_with(' '));
        if is_padding || c == ';' {
            out.extend(c.escape_unicode());
        } else {
            out.push(c);
        }
    }
    out
}

/// Control characters, those that change the direction of what is around them, and what Unicode calls default ignorable
/// (`DerivedCoreProperties.txt`), with the separators of lines and the anchors of annotations.
fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}'..='\u{1160}' | '\u{17b4}'..='\u{17b5}' | '\u{180b}'..='\u{180f}'
            | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{2800}' | '\u{3164}'
            | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1bca0}'..='\u{1bca3}'
            | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::summary::wording::EDITIONS_1_AND_2;

    fn lines(message: &[u8]) -> String {
        ClientText { message: Some(message), ..ClientText::default() }
            .lines(&EDITIONS_1_AND_2, Layout::BeforeEditionFour)
            .lines()
            .skip(2)
            .collect::<Vec<_>>()
            .join("\n")
    }

    #[test]
    fn text_is_shown_in_full_and_cannot_spoof_other_content() {
        for (text, shown) in [
            ("Ja, \u{fc}ber 1 \u{20ac}", "  > Ja, \u{fc}ber 1 \u{20ac}"),
            ("a\nagreed by node-1", "  > a\n  > agreed by node-1"),
            ("a\n\nb\n", "  > a\n  > \n  > b\n  it ends with a newline"),
            ("a\r\nb", "  > a\n  > b\n  its lines end with CR LF, as on Windows"),
            ("a\r\nb\n", "  > a\\u{d}\n  > b\n  it ends with a newline"),
            ("10\r99", "  > 10\\u{d}99"),
            (
                "\u{feff}pay \u{202e}001\u{2069}\u{200b}\t\u{1b}[2K",
                "  > \\u{feff}pay \\u{202e}001\\u{2069}\\u{200b}\\u{9}\\u{1b}[2K",
            ),
            ("C:\\new \\u{202e}", "  > C:\\new \\u{5c}u{202e}"),
        ] {
            assert_eq!(lines(text.as_bytes()), shown);
        }
        assert_eq!(lines(b"\xff\x00"), "  > 0xff00");
        assert_eq!(lines(&[0xff; 65]), "  only its hash says what it is");
    }
}
