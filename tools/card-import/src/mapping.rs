//! Reads the output file of an earlier import, which a spreadsheet may have sorted and saved in another format.

use super::cells::{self, SEPARATORS};
use super::lines::{Line, Lines};
use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use tally_domain::token::CardToken;
use tally_tokenization::Pan;

/// Returns the token of each input line. Errors repeat no cell, because the file may be a list of cards by mistake.
pub fn read(file: impl std::io::Read, input_lines: u64) -> anyhow::Result<BTreeMap<u64, CardToken>> {
    let mut tokens = BTreeMap::new();
    let mut rows = Lines::new(file);
    while let Some(Line { number, text }) = rows.next(None)? {
        let text = text.unwrap_or_default();
        let Some(separator) = text.chars().find(|c| SEPARATORS.contains(c)) else { continue };
        let mut row = text.split(separator).map(|cell| cells::text(cell).unwrap_or_default());
        // This skips headings. The check reports every card that is left without a row.
        let Ok(line) = row.next().unwrap_or_default().parse::<u64>() else { continue };
        ensure!(line <= input_lines, "row {number} names no line of the imported file");

        let cell = row.next().filter(|cell| Pan::parse(cell.as_bytes()).is_err());
        let token = cell.and_then(|cell| CardToken::parse(cell).ok());
        let token = token.with_context(|| format!("row {number} has no token, or a spreadsheet has rounded it"))?;
        ensure!(tokens.insert(line, token).is_none(), "row {number} names line {line} again");
    }
    ensure!(!tokens.is_empty(), "no row begins with a line number and a token");
    Ok(tokens)
}
