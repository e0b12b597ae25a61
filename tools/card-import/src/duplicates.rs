//! Finds the cards that a file has on several lines for one subject, and merges their details.
//!
//! A node keeps the details of the first copy that it gets. Every copy is therefore sent with the merged details, and
//! the result does not depend on where an import resumes.

use super::cells::PanCell;
use super::records::Records;
use super::rows::{Card, RowParser};
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::io::Read;
use tally_tokenization::card::CardDetails;

/// The cards of the first pass. Keyed hashes keep their numbers out of memory.
#[derive(Default)]
pub struct SeenCards {
    key: RandomState,
    all: HashSet<u64>,
    pub repeated: HashSet<u64>,
}

impl SeenCards {
    pub fn add(&mut self, card: &Card) {
        self.repeated.extend(hash(&self.key, card).filter(|hash| !self.all.insert(*hash)));
    }
}

fn hash(key: &RandomState, card: &Card) -> Option<u64> {
    let PanCell::Card(pan) = &card.number else { return None };
    Some(key.hash_one((pan.expose(), &card.subject)))
}

/// A card that is on several lines.
#[derive(Default, serde::Serialize)]
pub struct Duplicate {
    /// The line with the latest expiry date comes first. Among equal dates, the earlier line does.
    pub lines: Vec<u64>,
    #[serde(skip)]
    is_ambiguous: bool,
    #[serde(skip)]
    latest: CardDetails,
    /// The latest copy's details, with its gaps filled from the others.
    #[serde(skip)]
    details: CardDetails,
}

impl Duplicate {
    fn merge(mut copies: Vec<(u64, CardDetails)>) -> Self {
        // As `2030-04`, dates sort like their text.
        copies.sort_by(|(_, a), (_, b)| b.expiry.cmp(&a.expiry));

        let mut merged = Self::default();
        for (line, copy) in copies {
            merged.details = fill_gaps(merged.details, &copy);
            if merged.lines.is_empty() {
                merged.latest = copy;
            } else if copy.expiry == merged.latest.expiry {
                merged.is_ambiguous |= texts(&copy) != texts(&merged.latest);
            }
            merged.lines.push(line);
        }
        merged
    }
}

fn texts(details: &CardDetails) -> [Option<&String>; 3] {
    [&details.holder, &details.transaction_id, &details.transaction_link_id].map(Option::as_deref)
}

fn fill_gaps(mut details: CardDetails, other: &CardDetails) -> CardDetails {
    details.expiry = details.expiry.or_else(|| other.expiry.clone());
    details.holder = details.holder.or_else(|| other.holder.clone());
    // Both IDs must name the same payment.
    if details.transaction_id.is_none() && details.transaction_link_id.is_none() {
        details.transaction_id.clone_from(&other.transaction_id);
        details.transaction_link_id.clone_from(&other.transaction_link_id);
    }
    details
}

/// All such cards of a file.
#[derive(Default)]
pub struct Duplicates {
    pub cards: Vec<Duplicate>,
    index_by_line: HashMap<u64, usize>,
}

impl Duplicates {
    pub fn find(mut records: Records<impl Read>, parser: &RowParser, seen: &SeenCards) -> anyhow::Result<Self> {
        // Among millions of cards, two could share one hash of 64 bits.
        let second_key = RandomState::new();
        let mut copies: HashMap<_, Vec<_>> = HashMap::new();
        while let Some((origin, card)) = records.next_card(parser)? {
            if let Some(first_hash) = hash(&seen.key, &card).filter(|hash| seen.repeated.contains(hash)) {
                copies.entry((first_hash, hash(&second_key, &card))).or_default().push((origin.line, card.details));
            }
        }

        let mut cards: Vec<_> = copies.into_values().filter(|copies| copies.len() > 1).map(Duplicate::merge).collect();
        cards.sort_by(|a, b| a.lines.cmp(&b.lines));
        let lines = cards.iter().enumerate().flat_map(|(index, card)| card.lines.iter().map(move |n| (*n, index)));
        let index_by_line = lines.collect();
        Ok(Self { cards, index_by_line })
    }

    fn get(&self, line: u64) -> Option<&Duplicate> {
        self.cards.get(*self.index_by_line.get(&line)?)
    }

    /// Whether the copies with the latest date differ, so that nothing says which is the newer one.
    pub fn is_ambiguous(&self, line: u64) -> bool {
        self.get(line).is_some_and(|card| card.is_ambiguous)
    }

    /// Gives the card of a line its latest copy's details. An older copy's must not replace stored ones.
    pub fn latest(&self, line: u64, card: Card) -> Card {
        let Some(duplicate) = self.get(line) else { return card };
        Card { details: fill_gaps(CardDetails::new(), &duplicate.latest), ..card }
    }

    /// Gives the card of a line the merged details, if it has copies.
    pub fn merged(&self, line: u64, card: Card) -> Card {
        let Some(duplicate) = self.get(line) else { return card };
        Card { details: fill_gaps(CardDetails::new(), &duplicate.details), ..card }
    }
}
