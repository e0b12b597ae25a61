//! Sanitises caller-supplied text for error messages.

use std::fmt::Write as _;

/// Longest part of a wrong value that an error repeats: an address and a little more.
const EXCERPT_MAX_CHARS: usize = 64;

/// Truncates the text, and escapes characters that a terminal would hide or interpret.
pub fn excerpt(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars().take(EXCERPT_MAX_CHARS) {
        match c {
            ' ' | '!'..='~' => out.push(c),
            c if c.is_alphanumeric() => out.push(c),
            c => {
                // Writing to a string does not fail.
                let _ = write!(out, "\\u{{{:x}}}", u32::from(c));
            }
        }
    }
    if text.chars().nth(EXCERPT_MAX_CHARS).is_some() {
        out.push('…');
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invisible_characters_are_escaped_and_long_text_is_truncated() {
        assert_eq!(excerpt("0x1\u{200b}\u{202e}\n é"), "0x1\\u{200b}\\u{202e}\\u{a} é");
        assert_eq!(excerpt(&"a".repeat(65)), format!("{}…", "a".repeat(64)));
        assert_eq!(excerpt(&"a".repeat(64)), "a".repeat(64));
    }
}
