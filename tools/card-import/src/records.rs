//! The records of a file: its lines, or the cards of Stripe's JSON layout as rows of a table.

use super::cells::PanCell;
use super::layout::Layout;
use super::lines::{Encoding, Line, Lines};
use super::origin::Origin;
use super::rows::{Card, ParsedLine, RowParser};
use super::stripe::{self, JsonRows};
use std::io::Read;

/// A file that is being read.
pub struct Records<R> {
    lines: Lines<R>,
    json: Option<JsonRows>,
    /// The number of the previous record.
    previous: u64,
}

impl<R: Read> Records<R> {
    /// Starts at the beginning of a file.
    ///
    /// # Errors
    /// As [`Lines::next`].
    pub fn new(source: R) -> anyhow::Result<Self> {
        let mut lines = Lines::new(source);
        let json = if stripe::is_json(lines.start()?) { Some(JsonRows::new(&mut lines)?) } else { None };
        Ok(Self { lines, json, previous: 0 })
    }

    /// Returns the next record, or `None` at the end. `layout` describes the file's table, if that is known.
    ///
    /// # Errors
    /// As [`Lines::next`] and [`JsonRows::next`].
    pub fn next(&mut self, layout: Option<&Layout>) -> anyhow::Result<Option<Line>> {
        if let Some(json) = &mut self.json {
            return json.next(&mut self.lines);
        }
        // Both passes must join lines in the same way, and the first does not know the layout above the table.
        let line = self.lines.next(layout.filter(|layout| self.previous >= layout.found_in_line))?;
        self.previous = line.as_ref().map_or(self.previous, |line| line.number);
        Ok(line)
    }

    /// Returns the next valid card, or `None` at the end.
    pub fn next_card(&mut self, parser: &RowParser) -> anyhow::Result<Option<(Origin, Card)>> {
        while let Some(Line { number, text }) = self.next(parser.layout.as_ref())? {
            let text = text.as_ref().map(|text| text.as_str());
            if let ParsedLine::Card(card @ Card { number: PanCell::Card(_), .. }) = parser.line(number, text)? {
                return Ok(Some((Origin::new(parser, number, text), card)));
            }
        }
        Ok(None)
    }

    /// The highest record number so far.
    pub fn count(&self) -> u64 {
        self.json.as_ref().map_or(self.lines.count(), JsonRows::count)
    }

    pub fn encoding(&self) -> Encoding {
        self.lines.encoding()
    }

    /// Whether the file has Stripe's JSON layout.
    pub fn is_stripe_json(&self) -> bool {
        self.json.is_some()
    }
}
