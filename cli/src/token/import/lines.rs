//! The lines of a file as people's programs save it, read as a stream: memory does not grow with the file. The encoding is what
//! the byte-order mark says; a line ends with LF, CRLF, or CR alone.

use super::cells::{SEPARATORS, is_meant_as_number};
use super::object::Object;
use super::rows::object_in;
use crate::input::object_length;
use crate::output::Usage;
use sha2::{Digest as _, Sha256};
use std::collections::VecDeque;
use std::io::Read;
use tally_domain::Digest;
use tally_domain::text::NotText;
use zeroize::Zeroizing;

/// Longest line: a card number, a subject and what is written around them.
pub const LINE_MAX_BYTES: usize = 4_096;

/// How much is read at a time. All of it is erased in the end, so that more would cost small files time.
const BLOCK_BYTES: usize = 8 * 1024;

/// What most lines fit in. A longer one moves to a larger place, and leaves no copy behind.
const LINE_USUAL_BYTES: usize = 256;

/// Most lines that one row goes over, where a cell in quotes has several (an address, or a heading), or a JSON object has a line for
/// each member.
const ROW_LINES_MAX: usize = 32;

/// How characters are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// With or without a mark.
    Utf8,
    /// Whether the low byte comes first.
    Utf16(bool),
    /// The same.
    Utf32(bool),
}

/// A line, from 1.
pub struct Line {
    /// Which.
    pub number: u64,
    /// Without its end; nothing if it is longer than [`LINE_MAX_BYTES`].
    pub text: Option<Zeroizing<String>>,
}

/// A file that is being read.
pub struct Lines<R> {
    source: R,
    encoding: Option<Encoding>,
    block: Zeroizing<Vec<u8>>,
    /// How many bytes at the block's beginning are of a character whose others come with the next one.
    kept: usize,
    text: Zeroizing<Vec<u8>>,
    at: usize,
    after_return: bool,
    /// Lines that were looked at ahead of their turn.
    waiting: VecDeque<Line>,
    number: u64,
    read: u64,
    hash: Sha256,
}

impl Encoding {
    /// For people.
    pub fn name(self) -> &'static str {
        match self {
            Self::Utf8 => "UTF-8",
            Self::Utf16(_) => "UTF-16",
            Self::Utf32(_) => "UTF-32",
        }
    }

    /// What a file's first bytes say, and how many of them say it.
    fn marked(start: &[u8]) -> (Self, usize) {
        match start {
            // The mark of UTF-32 begins as that of UTF-16 does.
            [0xff, 0xfe, 0, 0, ..] => (Self::Utf32(true), 4),
            [0, 0, 0xfe, 0xff, ..] => (Self::Utf32(false), 4),
            [0xff, 0xfe, ..] => (Self::Utf16(true), 2),
            [0xfe, 0xff, ..] => (Self::Utf16(false), 2),
            [0xef, 0xbb, 0xbf, ..] => (Self::Utf8, 3),
            _ => (Self::Utf8, 0),
        }
    }
}

/// Files of other programs that are taken for text, by their first bytes.
fn no_text(start: &[u8]) -> Option<String> {
    let said = match start {
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            "the file is a workbook of a spreadsheet program, not text: save the sheet as CSV (UTF-8)"
        }
        [0x1f, 0x8b, ..] => "the file is compressed: unpack it with gunzip",
        [b'%', b'P', b'D', b'F', ..] => "the file is a PDF: export the cards as CSV",
        // ASCII in UTF-16 without its mark.
        [0, 1..=255, 0, 1..=255, ..] | [1..=255, 0, 1..=255, 0, ..] => return Some(NotText::Unmarked.to_string()),
        _ => return None,
    };
    Some(said.into())
}

/// Whether a JSON object is not closed, or a quote is without its other one. One within text is doubled.
fn is_open(text: &str) -> bool {
    match object_in(text) {
        Some(object) => object_length(object).is_none(),
        None => text.bytes().filter(|b| *b == b'"').count() % 2 == 1,
    }
}

/// Whether lines that were put together are one row. Two quotes too many, with cards between them, make none.
fn is_row(text: &str) -> bool {
    if let Some(object) = object_in(text) {
        return serde_json::from_str::<Object>(object).is_ok();
    }
    let cells = text.split(|c| SEPARATORS.contains(&c) || matches!(c, '"' | '\n'));
    cells.filter(|cell| is_meant_as_number(cell)).count() <= 1
}

impl<R: Read> Lines<R> {
    /// Starts at the beginning of a file.
    pub fn new(source: R) -> Self {
        Self {
            source,
            encoding: None,
            block: Zeroizing::new(vec![0; BLOCK_BYTES]),
            kept: 0,
            // Two bytes of UTF-16 are three of UTF-8 at most.
            text: Zeroizing::new(Vec::with_capacity(2 * BLOCK_BYTES)),
            at: 0,
            after_return: false,
            waiting: VecDeque::new(),
            number: 0,
            read: 0,
            hash: Sha256::new(),
        }
    }

    /// How many bytes were read so far.
    pub fn read(&self) -> u64 {
        self.read
    }

    /// How many lines there were so far.
    pub fn count(&self) -> u64 {
        self.number
    }

    /// What the file's mark says; UTF-8 without one.
    pub fn encoding(&self) -> Encoding {
        self.encoding.unwrap_or(Encoding::Utf8)
    }

    /// The digest of all bytes that were read: at the end, of the file.
    pub fn digest(self) -> Digest {
        Digest(self.hash.finalize().into())
    }

    /// The next line, with those that a cell in quotes (RFC 4180, section 2, rule 6) or a JSON object goes on in; nothing at the end.
    ///
    /// # Errors
    /// [`Usage`] if the file is no text; errors of the disk.
    pub fn next(&mut self) -> anyhow::Result<Option<Line>> {
        let Some(first) = self.ahead(0)? else { return Ok(None) };
        let Some(text) = first.text.as_deref().filter(|text| is_open(text)) else {
            return Ok(self.waiting.pop_front());
        };
        let mut row = Zeroizing::new(String::with_capacity(LINE_MAX_BYTES));
        row.push_str(text);
        let number = first.number;
        for at in 1..ROW_LINES_MAX {
            let Some(text) = self.ahead(at)?.and_then(|line| line.text.as_deref()) else { break };
            if row.len() + text.len() >= LINE_MAX_BYTES {
                break;
            }
            row.push('\n');
            row.push_str(text);
            if !is_open(&row) {
                if !is_row(&row) {
                    break;
                }
                self.waiting.drain(..=at);
                return Ok(Some(Line { number, text: Some(row) }));
            }
        }
        Ok(self.waiting.pop_front())
    }

    /// A line that waits, read if it is not there yet.
    fn ahead(&mut self, at: usize) -> anyhow::Result<Option<&Line>> {
        while self.waiting.len() <= at {
            let Some(line) = self.read_line()? else { return Ok(None) };
            self.waiting.push_back(line);
        }
        Ok(self.waiting.get(at))
    }

    fn read_line(&mut self) -> anyhow::Result<Option<Line>> {
        let mut line = Zeroizing::new(Vec::with_capacity(LINE_USUAL_BYTES));
        let (mut begun, mut long) = (false, false);
        loop {
            if self.at >= self.text.len() && !self.fill()? {
                return Ok(begun.then(|| self.line(&line, long)));
            }
            let rest = self.text.get(self.at..).unwrap_or_default();
            if std::mem::take(&mut self.after_return) && rest.first() == Some(&b'\n') {
                self.at += 1;
                continue;
            }
            begun = true;
            let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let piece = rest.get(..end.unwrap_or(rest.len())).unwrap_or_default();
            long |= line.len() + piece.len() > LINE_MAX_BYTES;
            if !long {
                if line.len() + piece.len() > line.capacity() {
                    let mut larger = Zeroizing::new(Vec::with_capacity(LINE_MAX_BYTES));
                    larger.extend_from_slice(&line);
                    line = larger;
                }
                line.extend_from_slice(piece);
            }
            self.at += piece.len();
            if end.is_some() {
                self.after_return = self.text.get(self.at) == Some(&b'\r');
                self.at += 1;
                return Ok(Some(self.line(&line, long)));
            }
        }
    }

    fn line(&mut self, bytes: &[u8], long: bool) -> Line {
        self.number += 1;
        // Invalid UTF-8 is marked, and matters only in a column that is read.
        let text = (!long).then(|| Zeroizing::new(String::from_utf8_lossy(bytes).into_owned()));
        Line { number: self.number, text }
    }

    /// Reads the next block as UTF-8; whether there was one.
    fn fill(&mut self) -> anyhow::Result<bool> {
        let mut got = self.kept;
        while let Some(free) = self.block.get_mut(got..).filter(|free| !free.is_empty()) {
            match self.source.read(free) {
                Ok(0) => break,
                Ok(n) => got += n,
                Err(e) if e.kind() == std::io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e.into()),
            }
        }
        let (new, last) = (got - self.kept, got < BLOCK_BYTES);
        self.hash.update(self.block.get(self.kept..got).unwrap_or_default());
        self.read += new as u64;
        let block = self.block.get(..got).unwrap_or_default();
        let (encoding, mark) = match self.encoding {
            Some(encoding) => (encoding, 0),
            None => {
                if let Some(why) = no_text(block) {
                    return Err(Usage(why).into());
                }
                Encoding::marked(block)
            }
        };
        self.encoding = Some(encoding);
        self.at = 0;
        self.text.clear();
        let bytes = block.get(mark..).unwrap_or_default();
        let used = match encoding {
            Encoding::Utf8 => {
                self.text.extend_from_slice(bytes);
                bytes.len()
            }
            Encoding::Utf16(low_first) => utf16(bytes, low_first, last, &mut self.text),
            Encoding::Utf32(low_first) => utf32(bytes, low_first, &mut self.text),
        };
        self.kept = bytes.len() - used;
        self.block.copy_within(mark + used..got, 0);
        if last && self.kept > 0 {
            self.kept = 0;
            push(char::REPLACEMENT_CHARACTER, &mut self.text);
        }
        Ok(new > 0 || !self.text.is_empty())
    }
}

/// Adds whole characters to a text; how many bytes they had.
fn utf16(bytes: &[u8], low_first: bool, last: bool, text: &mut Vec<u8>) -> usize {
    let unit = |pair: &[u8; 2]| if low_first { u16::from_le_bytes(*pair) } else { u16::from_be_bytes(*pair) };
    let mut pairs = bytes.as_chunks::<2>().0;
    // The first half of a character waits for its other half.
    if let Some((half, before)) = pairs.split_last()
        && !last
        && matches!(unit(half), 0xd800..=0xdbff)
    {
        pairs = before;
    }
    for character in char::decode_utf16(pairs.iter().map(unit)) {
        push(character.unwrap_or(char::REPLACEMENT_CHARACTER), text);
    }
    2 * pairs.len()
}

fn utf32(bytes: &[u8], low_first: bool, text: &mut Vec<u8>) -> usize {
    let all = bytes.as_chunks::<4>().0;
    for one in all {
        let number = if low_first { u32::from_le_bytes(*one) } else { u32::from_be_bytes(*one) };
        push(char::from_u32(number).unwrap_or(char::REPLACEMENT_CHARACTER), text);
    }
    4 * all.len()
}

fn push(character: char, text: &mut Vec<u8>) {
    text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
}
