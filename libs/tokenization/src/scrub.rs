//! Removes card numbers from bytes that are about to be logged. This is the last line of defence; no card number should
//! reach it.
//!
//! A card number here is 13 to 19 digits that pass the Luhn check, match a brand's range and length, and are not
//! adjacent to a letter. The digits are contiguous, or in groups of two to six separated by a space or dash of any
//! width. Groups as printed on cards may also be separated by dots, underscores or tabs. The rule on letters avoids
//! matching hexadecimal digests and IDs, and the brand ranges avoid matching timestamps.
//!
//! The search misses card numbers next to a letter, including that of an escape such as `\t`. It also misses the rare
//! 12-digit ones, which look like parts of UUIDs. In a series of groups, the first ones that complete a card number are
//! matched.

use crate::pan::{GROUP_DIGITS, is_separator};
use crate::{brand, luhn};
use tally_domain::token::Brand;
use zeroize::Zeroizing;

/// The replacement for a card number.
pub const MASK: &[u8] = b"[PAN]";

const DIGITS_MIN: usize = 13;
const DIGITS_MAX: usize = crate::pan::DIGITS_MAX as usize;

/// Digits in one of several groups: cards are printed 4-4-4-4, 4-6-5 and 4-6-4.
const GROUP_LENGTHS: std::ops::RangeInclusive<usize> = 2..=6;

/// The zeros of the digits that keyboards type: Latin, Arabic, Persian, Devanagari, Bengali, Thai, and full-width ones.
const ZEROS: [char; 7] = ['0', '\u{660}', '\u{6f0}', '\u{966}', '\u{9e6}', '\u{e50}', '\u{ff10}'];

/// Removes card numbers from a text; also returns how many there were.
pub fn scrub(text: &[u8]) -> (Vec<u8>, u64) {
    let mut search = PanScanner::new(text);
    let mut position = 0;
    for chunk in text.utf8_chunks() {
        for c in chunk.valid().chars() {
            search.read(c, position);
            position += c.len_utf8();
        }
        if !chunk.invalid().is_empty() {
            search.read(char::REPLACEMENT_CHARACTER, position);
            position += chunk.invalid().len();
        }
    }
    search.finish()
}

/// A character's role in card number detection.
pub(crate) enum CharClass {
    /// One of its digits.
    Digit(u8),
    /// A separator between digit groups. All spaces are normalized to one character, as are all dashes.
    Separator(char),
    /// A zero-width character, ignored anywhere.
    ZeroWidth,
    /// A letter. Adjacent digits are not treated as a card number.
    Letter,
    /// The end of a card number.
    Other,
}

pub(crate) fn classify(c: char) -> CharClass {
    match c {
        'a'..='z' | 'A'..='Z' => CharClass::Letter,
        '-' | '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{ff0d}' => CharClass::Separator('-'),
        '.' | '_' | '\t' => CharClass::Separator(c),
        _ => match digit(c) {
            Some(digit) => CharClass::Digit(digit),
            None if !is_separator(c) => CharClass::Other,
            None if c.is_whitespace() => CharClass::Separator(' '),
            None => CharClass::ZeroWidth,
        },
    }
}

fn digit(c: char) -> Option<u8> {
    let offset_from = |zero: char| u32::from(c).checked_sub(u32::from(zero)).and_then(|n| u8::try_from(n).ok());
    ZEROS.into_iter().filter_map(offset_from).find(|digit| *digit < 10)
}

/// Whether a separator is a space or a dash. The others also occur in amounts, addresses and IDs.
pub(crate) fn is_space_or_dash(separator: char) -> bool {
    matches!(separator, ' ' | '-')
}

/// A group of digits in the text.
struct Group {
    separator: char,
    start: usize,
    end: usize,
    digits: usize,
}

/// The state of a search through one text. It holds offsets rather than digits, so that it leaves no card number in
/// memory.
struct PanScanner<'a> {
    text: &'a [u8],
    /// The text up to `done`, without card numbers.
    out: Vec<u8>,
    copied_up_to: usize,
    masked_count: u64,
    /// Whole groups that may be the beginning of a card number.
    groups: Vec<Group>,
    /// The unfinished group.
    current_group: Option<Group>,
    /// The last separator after a group.
    separator: char,
    /// Whether the position is inside a word, or inside a number too long for a card. Digits there are passed over.
    in_word: bool,
}

impl<'a> PanScanner<'a> {
    fn new(text: &'a [u8]) -> Self {
        let out = Vec::with_capacity(text.len());
        Self {
            text,
            out,
            copied_up_to: 0,
            masked_count: 0,
            groups: Vec::new(),
            current_group: None,
            separator: ' ',
            in_word: false,
        }
    }

    /// Processes the character at offset `position`.
    fn read(&mut self, c: char, position: usize) {
        match classify(c) {
            CharClass::Digit(_) if self.in_word => {}
            CharClass::Digit(_) => self.digit(position, position + c.len_utf8()),
            CharClass::ZeroWidth => {}
            CharClass::Separator(separator) if self.current_group.is_some() => {
                self.end_group();
                self.separator = separator;
            }
            CharClass::Letter => {
                self.reset();
                self.in_word = true;
            }
            CharClass::Separator(_) | CharClass::Other => {
                self.end_group();
                self.reset();
                self.in_word = false;
            }
        }
    }

    /// Ends the text.
    fn finish(mut self) -> (Vec<u8>, u64) {
        self.end_group();
        self.out.extend_from_slice(self.text.get(self.copied_up_to..).unwrap_or_default());
        (self.out, self.masked_count)
    }

    fn digit(&mut self, start: usize, end: usize) {
        let group = self.current_group.get_or_insert(Group { separator: self.separator, start, end, digits: 0 });
        group.end = end;
        group.digits += 1;
        if group.digits > DIGITS_MAX {
            self.reset();
            self.in_word = true;
        }
    }

    /// Ends the current group, and checks whether it completes a card number, alone or with groups before it.
    fn end_group(&mut self) {
        let Some(group) = self.current_group.take() else { return };
        let end = group.end;
        self.groups.push(group);
        while self.groups.iter().map(|group| group.digits).sum::<usize>() > DIGITS_MAX {
            self.groups.remove(0);
        }
        let begins_card = |(position, first): &(usize, &Group)| {
            is_valid_grouping(self.groups.get(*position..).unwrap_or_default())
                && is_card(self.text.get(first.start..end).unwrap_or_default())
        };
        let start = self.groups.iter().enumerate().find(begins_card).map(|(_, first)| first.start);
        if let Some(start) = start {
            self.out.extend_from_slice(self.text.get(self.copied_up_to..start).unwrap_or_default());
            self.out.extend_from_slice(MASK);
            self.copied_up_to = end;
            self.masked_count += 1;
            self.groups.clear();
        }
    }

    fn reset(&mut self) {
        self.groups.clear();
        self.current_group = None;
    }
}

/// Whether groups may be one card number.
fn is_valid_grouping(groups: &[Group]) -> bool {
    let separators = || groups.iter().skip(1).map(|group| group.separator);
    if separators().all(is_space_or_dash) {
        return groups.len() == 1 || groups.iter().all(|group| GROUP_LENGTHS.contains(&group.digits));
    }
    separators().all(|separator| separators().next() == Some(separator)) && is_printed_layout(groups)
}

/// Whether these are groups as printed on cards: fours with a remainder, 4-6-5 or 4-6-4.
fn is_printed_layout(groups: &[Group]) -> bool {
    let sizes = || groups.iter().map(|group| group.digits);
    let in_fours = groups.split_last().is_some_and(|(last, fours)| {
        last.digits <= GROUP_DIGITS && fours.iter().all(|group| group.digits == GROUP_DIGITS)
    });
    in_fours || sizes().eq([4, 6, 5]) || sizes().eq([4, 6, 4])
}

/// Whether the digits of a text are a card number.
fn is_card(text: &[u8]) -> bool {
    // Allocated at its full size: a vector that grew would leave a copy of the digits in memory.
    let mut digits = Zeroizing::new(Vec::with_capacity(DIGITS_MAX));
    let text = std::str::from_utf8(text).unwrap_or_default();
    digits.extend(text.chars().filter_map(digit).take(DIGITS_MAX));
    digits.len() >= DIGITS_MIN
        && luhn::is_valid(digits.iter().copied())
        && brand::detect(digits.iter().copied()) != Brand::Unknown
}
