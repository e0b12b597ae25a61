//! Streams the lines of a text file in constant memory. The byte-order mark determines the encoding. Lines end with LF,
//! CRLF or CR.

use super::cells::{self, PanCell, SEPARATORS, looks_like_pan};
use super::layout::Layout;
use super::names::Role;
use super::object::Object;
use super::rows::object_in_file;
use std::collections::VecDeque;
use std::io::Read;
use tally_cli_support::input::object_length;
use tally_cli_support::output::UsageError;
use tally_domain::text::NotText;
use zeroize::Zeroizing;

/// The maximum line length: enough for a card number, a subject and the text around them.
pub const LINE_MAX_BYTES: usize = 4_096;

/// A line longer than [`LINE_MAX_BYTES`] is rejected and skipped. One longer than this shows that the file is no list
/// of cards, so the rest of it is not read.
const SKIPPED_LINE_MAX_BYTES: usize = 4 * 1024 * 1024;

/// The read buffer size. The whole buffer is zeroized at the end, so a larger one would slow down small files.
const BLOCK_BYTES: usize = 8 * 1024;

/// The initial line capacity. A longer line moves to a larger buffer, and the old one is zeroized.
const LINE_USUAL_BYTES: usize = 256;

/// The maximum number of lines in one row. A quoted cell, such as an address or heading, can span lines, and so can a
/// JSON object.
const ROW_LINES_MAX: usize = 32;

/// The character encoding of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8, with or without a byte-order mark.
    Utf8,
    /// UTF-16. The flag is set for little-endian.
    Utf16(bool),
    /// UTF-32. The flag is set for little-endian.
    Utf32(bool),
}

pub struct Line {
    /// The line number, from 1.
    pub number: u64,
    /// The text without its line ending. `None` if it is longer than [`LINE_MAX_BYTES`].
    pub text: Option<Zeroizing<String>>,
}

/// A file that is being read.
pub struct Lines<R> {
    source: R,
    encoding: Option<Encoding>,
    block: Zeroizing<Vec<u8>>,
    /// The number of bytes at the start of the block that belong to an incomplete character from the previous read.
    carry_len: usize,
    text: Zeroizing<Vec<u8>>,
    text_offset: usize,
    after_carriage_return: bool,
    /// Lines that have been read ahead.
    lookahead: VecDeque<Line>,
    number: u64,
}

impl Encoding {
    pub fn name(self) -> &'static str {
        match self {
            Self::Utf8 => "UTF-8",
            Self::Utf16(_) => "UTF-16",
            Self::Utf32(_) => "UTF-32",
        }
    }

    /// Returns the encoding that the byte-order mark indicates, and the mark's length.
    fn from_bom(start: &[u8]) -> (Self, usize) {
        match start {
            // Check UTF-32 first, because its mark starts with that of UTF-16.
            [0xff, 0xfe, 0, 0, ..] => (Self::Utf32(true), 4),
            [0, 0, 0xfe, 0xff, ..] => (Self::Utf32(false), 4),
            [0xff, 0xfe, ..] => (Self::Utf16(true), 2),
            [0xfe, 0xff, ..] => (Self::Utf16(false), 2),
            [0xef, 0xbb, 0xbf, ..] => (Self::Utf8, 3),
            _ => (Self::Utf8, 0),
        }
    }
}

/// Recognizes unsupported file formats by their first bytes, and returns advice.
fn unsupported_format(start: &[u8]) -> Option<String> {
    let advice = match start {
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            "the file is a workbook of a spreadsheet program, not text: save the sheet as CSV (UTF-8)"
        }
        [0x1f, 0x8b, ..] => "the file is compressed: unpack it with gunzip",
        [b'%', b'P', b'D', b'F', ..] => "the file is a PDF: export the cards as CSV",
        // ASCII text encoded as UTF-16 without a byte-order mark.
        [0, 1..=255, 0, 1..=255, ..] | [1..=255, 0, 1..=255, 0, ..] => return Some(NotText::MissingBom.to_string()),
        _ => return None,
    };
    Some(advice.into())
}

/// Returns whether a JSON object or a quoted cell is still open. Quotes inside a cell are doubled.
fn is_unterminated(text: &str, layout: Option<&Layout>) -> bool {
    match object_in_file(text, layout) {
        Some(object) => object_length(object).is_none(),
        None => text.bytes().filter(|b| *b == b'"').count() % 2 == 1,
    }
}

/// Returns whether joined lines form one row. Two stray quotes with several cards between them do not.
fn is_row(text: &str, layout: Option<&Layout>) -> bool {
    if let Some(object) = object_in_file(text, layout) {
        return serde_json::from_str::<Object>(object).is_ok();
    }
    let is_boundary = |c: char| SEPARATORS.contains(&c) || matches!(c, '"' | '\n');
    match layout.filter(|layout| layout.vendor.is_some() || layout.index_of(Role::TransactionId).is_some()) {
        // A transaction ID looks like a card number, so only the cells that span lines are searched.
        Some(layout) => {
            let has_card =
                |cell: &str| cell.split(is_boundary).any(|part| matches!(cells::number(part), PanCell::Card(_)));
            // A quote in the middle of a cell, as in `27" screen`, opens nothing.
            let mut spanning = layout.split(text).into_iter().filter(|cell| cell.contains('\n'));
            spanning.all(|cell| cell.trim_start().starts_with('"') && !has_card(cell))
        }
        None => text.split(is_boundary).filter(|cell| looks_like_pan(cell)).count() <= 1,
    }
}

impl<R: Read> Lines<R> {
    /// Starts at the beginning of a file.
    pub fn new(source: R) -> Self {
        Self {
            source,
            encoding: None,
            block: Zeroizing::new(vec![0; BLOCK_BYTES]),
            carry_len: 0,
            // Two bytes of UTF-16 are three of UTF-8 at most.
            text: Zeroizing::new(Vec::with_capacity(2 * BLOCK_BYTES)),
            text_offset: 0,
            after_carriage_return: false,
            lookahead: VecDeque::new(),
            number: 0,
        }
    }

    /// How many lines there were so far.
    pub fn count(&self) -> u64 {
        self.number
    }

    /// Returns the encoding that the byte-order mark indicates, or UTF-8 if there is none.
    pub fn encoding(&self) -> Encoding {
        self.encoding.unwrap_or(Encoding::Utf8)
    }

    /// Returns the first few thousand bytes of the text, as UTF-8. It must be called before any other read.
    ///
    /// # Errors
    /// As [`Lines::next`].
    pub fn start(&mut self) -> anyhow::Result<&[u8]> {
        self.fill()?;
        Ok(&self.text)
    }

    /// Returns the next byte of the text as UTF-8, for a file that is not read by lines.
    ///
    /// # Errors
    /// As [`Lines::next`].
    pub fn next_byte(&mut self) -> anyhow::Result<Option<u8>> {
        while self.text_offset >= self.text.len() {
            if !self.fill()? {
                return Ok(None);
            }
        }
        let byte = self.text.get(self.text_offset).copied();
        self.text_offset += 1;
        self.number += u64::from(byte == Some(b'\n'));
        Ok(byte)
    }

    /// Returns the next line, joined with any continuation lines of a quoted cell (RFC 4180, section 2, rule 6) or a
    /// JSON object. Returns `None` at the end. `layout` describes the file's table, if that is known.
    ///
    /// # Errors
    /// [`UsageError`] if the file is not text, or an I/O error.
    pub fn next(&mut self, layout: Option<&Layout>) -> anyhow::Result<Option<Line>> {
        let is_unterminated = |text: &str| is_unterminated(text, layout);
        let Some(first) = self.peek(0)? else { return Ok(None) };
        let Some(text) = first.text.as_deref().filter(|text| is_unterminated(text)) else {
            return Ok(self.lookahead.pop_front());
        };
        let mut row = Zeroizing::new(String::with_capacity(LINE_MAX_BYTES));
        row.push_str(text);
        let number = first.number;
        for lookahead_index in 1..ROW_LINES_MAX {
            let Some(text) = self.peek(lookahead_index)?.and_then(|line| line.text.as_deref()) else { break };
            if row.len() + text.len() >= LINE_MAX_BYTES {
                break;
            }
            row.push('\n');
            row.push_str(text);
            if !is_unterminated(&row) {
                if !is_row(&row, layout) {
                    break;
                }
                self.lookahead.drain(..=lookahead_index);
                return Ok(Some(Line { number, text: Some(row) }));
            }
        }
        Ok(self.lookahead.pop_front())
    }

    /// Peeks at the line `lookahead_index` positions ahead, reading it if necessary.
    fn peek(&mut self, lookahead_index: usize) -> anyhow::Result<Option<&Line>> {
        while self.lookahead.len() <= lookahead_index {
            let Some(line) = self.read_line()? else { return Ok(None) };
            self.lookahead.push_back(line);
        }
        Ok(self.lookahead.get(lookahead_index))
    }

    fn read_line(&mut self) -> anyhow::Result<Option<Line>> {
        let mut line = Zeroizing::new(Vec::with_capacity(LINE_USUAL_BYTES));
        let mut has_content = false;
        let mut too_long = false;
        let mut length = 0;
        loop {
            if self.text_offset >= self.text.len() && !self.fill()? {
                return Ok(has_content.then(|| self.line(&line, too_long)));
            }
            let rest = self.text.get(self.text_offset..).unwrap_or_default();
            if std::mem::take(&mut self.after_carriage_return) && rest.first() == Some(&b'\n') {
                self.text_offset += 1;
                continue;
            }
            has_content = true;
            let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let chunk = rest.get(..end.unwrap_or(rest.len())).unwrap_or_default();
            length += chunk.len();
            if length > SKIPPED_LINE_MAX_BYTES {
                let number = self.number + 1;
                let advice = "the file must be CSV or NDJSON, with one card on each line";
                let message = format!("line {number} is longer than {SKIPPED_LINE_MAX_BYTES} bytes: {advice}");
                return Err(UsageError(message).into());
            }
            too_long = length > LINE_MAX_BYTES;
            if !too_long {
                if line.len() + chunk.len() > line.capacity() {
                    let mut larger = Zeroizing::new(Vec::with_capacity(LINE_MAX_BYTES));
                    larger.extend_from_slice(&line);
                    line = larger;
                }
                line.extend_from_slice(chunk);
            }
            self.text_offset += chunk.len();
            if end.is_some() {
                self.after_carriage_return = self.text.get(self.text_offset) == Some(&b'\r');
                self.text_offset += 1;
                return Ok(Some(self.line(&line, too_long)));
            }
        }
    }

    fn line(&mut self, bytes: &[u8], too_long: bool) -> Line {
        self.number += 1;
        // Invalid UTF-8 becomes U+FFFD, which matters only in a column that is imported.
        let text = (!too_long).then(|| Zeroizing::new(String::from_utf8_lossy(bytes).into_owned()));
        Line { number: self.number, text }
    }

    /// Reads the next block and converts it to UTF-8. Returns false at the end of the file.
    fn fill(&mut self) -> anyhow::Result<bool> {
        let mut filled_len = self.carry_len;
        while let Some(free) = self.block.get_mut(filled_len..).filter(|free| !free.is_empty()) {
            match self.source.read(free) {
                Ok(0) => break,
                Ok(n) => filled_len += n,
                Err(e) if e.kind() == std::io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e.into()),
            }
        }
        let new = filled_len - self.carry_len;
        let is_last_block = filled_len < BLOCK_BYTES;
        let block = self.block.get(..filled_len).unwrap_or_default();
        let (encoding, bom_len) = match self.encoding {
            Some(encoding) => (encoding, 0),
            None => {
                if let Some(why) = unsupported_format(block) {
                    return Err(UsageError(why).into());
                }
                Encoding::from_bom(block)
            }
        };
        self.encoding = Some(encoding);
        self.text_offset = 0;
        self.text.clear();
        let bytes = block.get(bom_len..).unwrap_or_default();
        let used = match encoding {
            Encoding::Utf8 => {
                self.text.extend_from_slice(bytes);
                bytes.len()
            }
            Encoding::Utf16(little_endian) => utf16(bytes, little_endian, is_last_block, &mut self.text),
            Encoding::Utf32(little_endian) => utf32(bytes, little_endian, &mut self.text),
        };
        self.carry_len = bytes.len() - used;
        self.block.copy_within(bom_len + used..filled_len, 0);
        if is_last_block && self.carry_len > 0 {
            self.carry_len = 0;
            push(char::REPLACEMENT_CHARACTER, &mut self.text);
        }
        Ok(new > 0 || !self.text.is_empty())
    }
}

/// Appends the complete characters to `text`, and returns the number of input bytes consumed.
fn utf16(bytes: &[u8], little_endian: bool, is_last_block: bool, text: &mut Vec<u8>) -> usize {
    let unit = |pair: &[u8; 2]| if little_endian { u16::from_le_bytes(*pair) } else { u16::from_be_bytes(*pair) };
    let mut pairs = bytes.as_chunks::<2>().0;
    // Hold back a high surrogate until the next block.
    if let Some((last_unit, before)) = pairs.split_last()
        && !is_last_block
        && matches!(unit(last_unit), 0xd800..=0xdbff)
    {
        pairs = before;
    }
    for character in char::decode_utf16(pairs.iter().map(unit)) {
        push(character.unwrap_or(char::REPLACEMENT_CHARACTER), text);
    }
    2 * pairs.len()
}

fn utf32(bytes: &[u8], little_endian: bool, text: &mut Vec<u8>) -> usize {
    let all = bytes.as_chunks::<4>().0;
    for code_unit in all {
        let number = if little_endian { u32::from_le_bytes(*code_unit) } else { u32::from_be_bytes(*code_unit) };
        push(char::from_u32(number).unwrap_or(char::REPLACEMENT_CHARACTER), text);
    }
    4 * all.len()
}

fn push(character: char, text: &mut Vec<u8>) {
    text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
}
