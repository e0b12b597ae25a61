//! Text files as common programs save them: UTF-8 with or without a byte-order mark, and UTF-16 and UTF-32 with one.
//!
//! Other encodings have no byte-order mark, and a wrong guess would silently change the text. They are rejected, with
//! the position of the first invalid character.

use std::borrow::Cow;

/// Why bytes cannot be read as text without guessing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    /// The file uses a legacy code page, or is not text.
    #[error("line {line} has the byte 0x{byte:02X}, which is not UTF-8: save the file as UTF-8")]
    NotUtf8 {
        /// The line, from 1.
        line: usize,
        /// The first invalid byte.
        byte: u8,
    },
    /// UTF-16 without a byte-order mark: every other byte is zero, and nothing says which byte of a pair comes first.
    #[error("the file is UTF-16 without a byte-order mark: save it as UTF-8")]
    MissingBom,
    /// A character is cut off or invalid.
    #[error("line {line} has a character that is not valid {encoding}: save the file as UTF-8")]
    Broken {
        /// The line, from 1.
        line: usize,
        /// The encoding that the file's byte-order mark names.
        encoding: &'static str,
    },
}

/// The text of a file, without its byte-order mark.
///
/// # Errors
/// [`NotText`] if the encoding has no mark, or the bytes do not match the mark.
pub fn read(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    // UTF-32 is checked first, because its byte-order mark starts with that of UTF-16.
    if let Some(rest) = bytes.strip_prefix(&[0xff, 0xfe, 0, 0]) {
        return decode_utf32(rest, "UTF-32", u32::from_le_bytes, char::from_u32).map(Cow::Owned);
    }
    if let Some(rest) = bytes.strip_prefix(&[0, 0, 0xfe, 0xff]) {
        return decode_utf32(rest, "UTF-32", u32::from_be_bytes, char::from_u32).map(Cow::Owned);
    }
    if let Some(rest) = bytes.strip_prefix(&[0xff, 0xfe]) {
        return decode_utf16(rest, u16::from_le_bytes).map(Cow::Owned);
    }
    if let Some(rest) = bytes.strip_prefix(&[0xfe, 0xff]) {
        return decode_utf16(rest, u16::from_be_bytes).map(Cow::Owned);
    }
    let rest = strip_bom(bytes);
    match std::str::from_utf8(rest) {
        Ok(_) if is_utf16_without_bom(rest) => Err(NotText::MissingBom),
        Ok(text) => Ok(Cow::Borrowed(text)),
        Err(_) if is_utf16_without_bom(rest) => Err(NotText::MissingBom),
        Err(e) => {
            let (before, from) = rest.split_at_checked(e.valid_up_to()).unwrap_or((rest, &[]));
            Err(NotText::NotUtf8 { line: line(before), byte: from.first().copied().unwrap_or_default() })
        }
    }
}

/// Strips a UTF-8 byte-order mark. Use it to parse content that is also signed or hashed exactly as received.
pub fn strip_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

/// Explains a TOML error at `byte` if its line has a character that is invisible or only looks like a space or quote.
/// Web pages and word processors insert these. The message has the line and column, and does not quote the file.
pub fn describe_lookalike(text: &str, byte: usize) -> Option<String> {
    let number = line(text.as_bytes().get(..byte)?);
    let setting = text.trim_start_matches('\u{feff}').lines().nth(number - 1)?.split('#').next()?;
    setting.chars().zip(1..).find_map(|(character, column): (char, usize)| {
        let (name, advice) = match character {
            '\u{a0}' | '\u{202f}' => ("a no-break space", "write a plain space"),
            '\u{2018}'..='\u{201f}' => ("a typographic quote", "write a plain quote"),
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}' => {
                ("an invisible character", "delete it")
            }
            other if other.is_whitespace() && !other.is_ascii() => ("a non-ASCII space", "write a plain space"),
            _ => return None,
        };
        Some(format!("line {number}, column {column}: there is {name} (U+{:04X}) here; {advice}", u32::from(character)))
    })
}

/// Detects UTF-16 without a mark. Text that people write has no zeros, but ASCII in UTF-16 has one in each pair.
fn is_utf16_without_bom(bytes: &[u8]) -> bool {
    let (pairs, _) = bytes.as_chunks::<2>();
    let has_zero_in_each_pair = |select_bytes: fn(&[u8; 2]) -> (u8, u8)| {
        pairs.iter().map(select_bytes).all(|(zero, other)| zero == 0 && other != 0)
    };
    !pairs.is_empty() && (has_zero_in_each_pair(|[a, b]| (*a, *b)) || has_zero_in_each_pair(|[a, b]| (*b, *a)))
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    let invalid_char_error = |text: &str| NotText::Broken { line: line(text.as_bytes()), encoding: "UTF-16" };
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(character.map_err(|_| invalid_char_error(&text))?);
    }
    if rest.is_empty() { Ok(text) } else { Err(invalid_char_error(&text)) }
}

fn decode_utf32(
    bytes: &[u8],
    encoding: &'static str,
    unit: fn([u8; 4]) -> u32,
    character: fn(u32) -> Option<char>,
) -> Result<String, NotText> {
    let (code_units, rest) = bytes.as_chunks::<4>();
    let mut text = String::with_capacity(code_units.len());
    for code_unit in code_units {
        let invalid_char_error = || NotText::Broken { line: line(text.as_bytes()), encoding };
        let character = character(unit(*code_unit)).ok_or_else(invalid_char_error)?;
        text.push(character);
    }
    if rest.is_empty() { Ok(text) } else { Err(NotText::Broken { line: line(text.as_bytes()), encoding }) }
}

fn line(before: &[u8]) -> usize {
    before.iter().filter(|b| **b == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "Müller\n4111;🙂";

    fn as_utf16(mark: &[u8], unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        mark.iter().copied().chain(TEXT.encode_utf16().flat_map(unit)).collect()
    }

    fn as_utf32(mark: &[u8], unit: fn(u32) -> [u8; 4]) -> Vec<u8> {
        mark.iter().copied().chain(TEXT.chars().flat_map(|c| unit(u32::from(c)))).collect()
    }

    #[test]
    fn marked_encodings_give_the_same_text() {
        for bytes in [
            TEXT.as_bytes().to_vec(),
            [&[0xef, 0xbb, 0xbf], TEXT.as_bytes()].concat(),
            as_utf16(&[0xff, 0xfe], u16::to_le_bytes),
            as_utf16(&[0xfe, 0xff], u16::to_be_bytes),
            as_utf32(&[0xff, 0xfe, 0, 0], u32::to_le_bytes),
            as_utf32(&[0, 0, 0xfe, 0xff], u32::to_be_bytes),
        ] {
            assert_eq!(read(&bytes).as_deref(), Ok(TEXT));
        }
        assert_eq!(read(b"").as_deref(), Ok(""));
    }

    #[test]
    fn unmarked_encoding_is_rejected_with_the_position() {
        assert_eq!(read(b"a\nM\xfcller"), Err(NotText::NotUtf8 { line: 2, byte: 0xfc }));
        assert_eq!(read(b"a\0b\0"), Err(NotText::MissingBom));
        assert_eq!(read(b"\0a\0b"), Err(NotText::MissingBom));
        assert_eq!(read(b"\xff\xfea\0\n\0b"), Err(NotText::Broken { line: 2, encoding: "UTF-16" }));
        assert_eq!(read(b"\xff\xfe\0\xd8"), Err(NotText::Broken { line: 1, encoding: "UTF-16" }));
    }
}
