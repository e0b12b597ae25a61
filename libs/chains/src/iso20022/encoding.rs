//! Decodes a payment file's bytes to text. The encoding comes from the byte-order mark or the XML declaration, and
//! defaults to UTF-8 (XML 1.0, 4.3.3 and appendix F). It is never guessed, so that the bank's parser reads the same
//! text.

use super::fault::{BadPayment, Fault, excerpt};
use std::borrow::Cow;
use tally_domain::text::{self, NotText};

/// Maximum length of an XML declaration. One with every optional part has about 60 characters.
const DECLARATION_MAX_BYTES: usize = 200;

/// The windows-1252 characters from 0x80 to 0x9F, with `\0` for unassigned bytes.
const WINDOWS_1252: [char; 32] = [
    '€', '\0', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\0', 'Ž', '\0', '\0', '‘', '’', '“', '”', '•',
    '–', '—', '˜', '™', 'š', '›', 'œ', '\0', 'ž', 'Ÿ',
];

/// Where ISO-8859-15 differs from ISO-8859-1.
const LATIN_9: [(u8, char); 8] =
    [(0xa4, '€'), (0xa6, 'Š'), (0xa8, 'š'), (0xb4, 'Ž'), (0xb8, 'ž'), (0xbc, 'Œ'), (0xbd, 'œ'), (0xbe, 'Ÿ')];

/// Encodings with one byte for each character.
#[derive(Clone, Copy)]
enum SingleByte {
    Ascii,
    Latin1,
    Latin9,
    Windows1252,
}

impl SingleByte {
    fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "us-ascii" | "ascii" => Some(Self::Ascii),
            "iso-8859-1" | "iso_8859-1" | "latin1" => Some(Self::Latin1),
            "iso-8859-15" | "iso_8859-15" | "latin-9" => Some(Self::Latin9),
            "windows-1252" | "cp1252" => Some(Self::Windows1252),
            // Other encodings of these families agree with ASCII below 0x80, so they are accepted for files that
            // contain only ASCII.
            name if name.starts_with("iso-8859-") || name.starts_with("windows-125") => Some(Self::Ascii),
            _ => None,
        }
    }

    /// ISO-8859-1 has only control characters from 0x80 to 0x9F. Some readers take them for those of windows-1252, so
    /// they are refused.
    fn character(self, byte: u8) -> Option<char> {
        match (self, byte) {
            (_, 0..=0x7f) => Some(char::from(byte)),
            (Self::Ascii, _) => None,
            (Self::Windows1252, 0x80..=0x9f) => {
                WINDOWS_1252.get(usize::from(byte - 0x80)).copied().filter(|c| *c != '\0')
            }
            (_, 0x80..=0x9f) => None,
            (Self::Latin9, _) => {
                Some(LATIN_9.into_iter().find(|(own, _)| *own == byte).map_or(char::from(byte), |(_, c)| c))
            }
            (Self::Latin1 | Self::Windows1252, _) => Some(char::from(byte)),
        }
    }
}

/// Reads the text of an ISO 20022 file, in the encoding that it declares.
///
/// # Errors
/// [`BadPayment`] if the encoding is unknown, or the bytes do not match it.
pub fn read(content: &[u8]) -> Result<Cow<'_, str>, BadPayment> {
    let has_bom =
        content.starts_with(&[0xff, 0xfe]) || content.starts_with(&[0xfe, 0xff]) || content.starts_with(&[0, 0]);
    let declared = declared(text::strip_bom(content), DECLARATION_MAX_BYTES).filter(|_| !has_bom);
    let Some(name) = declared.filter(|name| !name.eq_ignore_ascii_case("utf-8")) else {
        return text::read(content).map_err(not_text);
    };
    let Some(encoding) = SingleByte::from_name(name) else {
        // .NET does this: it declares the encoding of its own strings, and saves the file in another.
        let declared = excerpt(name);
        let is_utf8 = name.to_ascii_lowercase().starts_with("utf-") && std::str::from_utf8(content).is_ok();
        return Err(if is_utf8 { Fault::Misdeclared { declared } } else { Fault::Encoding { declared } }.at(1));
    };
    // Text in ASCII is the same in all of these encodings.
    if let Some(ascii) = std::str::from_utf8(text::strip_bom(content)).ok().filter(|text| text.is_ascii()) {
        return Ok(Cow::Borrowed(ascii));
    }
    // The file is UTF-8, but declares another encoding. Some readers would go by the declaration, and some by the
    // bytes.
    if std::str::from_utf8(content).is_ok() {
        return Err(Fault::Misdeclared { declared: excerpt(name) }.at(1));
    }
    let mut text = String::with_capacity(content.len() + content.len() / 8);
    for byte in content {
        let Some(character) = encoding.character(*byte) else {
            let line = 1 + text.matches('\n').count();
            return Err(Fault::InvalidByte { declared: excerpt(name), byte: *byte }.at(line));
        };
        text.push(character);
    }
    Ok(Cow::Owned(text))
}

/// Refuses an encoding that [`read`] overlooks because the declaration is padded. Other parsers follow it, and in an
/// encoding such as UTF-7, they find markup in what is plain text here.
pub(super) fn check_long_declaration(content: &[u8]) -> Result<(), BadPayment> {
    let content = text::strip_bom(content);
    match (declared(content, DECLARATION_MAX_BYTES), declared(content, content.len())) {
        (None, Some(name)) if !name.eq_ignore_ascii_case("utf-8") => {
            Err(Fault::Encoding { declared: excerpt(name) }.at(1))
        }
        _ => Ok(()),
    }
}

/// The encoding that the declaration names, if the declaration ends within `max_bytes`.
fn declared(content: &[u8], max_bytes: usize) -> Option<&str> {
    let head = content.get(..max_bytes.min(content.len()))?.strip_prefix(b"<?xml")?;
    let end = head.windows(2).position(|pair| pair == b"?>")?;
    let (_, value) = std::str::from_utf8(head.get(..end)?).ok()?.split_once("encoding")?;
    let value = value.trim_start().strip_prefix('=')?.trim_start();
    let quote = value.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    value.get(1..)?.split(quote).next()
}

fn not_text(e: NotText) -> BadPayment {
    match e {
        NotText::NotUtf8 { line, byte } => Fault::NotUtf8 { byte }.at(line),
        NotText::MissingBom => Fault::MissingBom.at(1),
        NotText::Broken { line, encoding } => Fault::InvalidCharacter { encoding }.at(line),
    }
}
