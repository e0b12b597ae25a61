//! Joins pages into a statement, and gives each entry an identity that it also has in an overlapping statement.

use super::entry::{BookedEntry, Booking};
use super::page::{Balance, Page};
use super::value::{Day, Money, fingerprint};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    /// Its period and balances.
    pub span: Span,
    /// Its booked entries, by date.
    pub entries: Vec<(Entry, Vec<Booking>)>,
}

/// The period and the balances of a statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub(super) id: String,
    pub(super) from: Day,
    pub(super) to: Day,
    /// Whether the bank states the period. Otherwise it comes from the dates of the balances.
    pub(super) has_period: bool,
    /// The sequence numbers of the first and the last page.
    pub(super) sequence: Option<(u64, u64)>,
    pub(super) created: String,
    pub(super) opening: Money,
    pub(super) closing: Money,
    /// The sum of the booked entries.
    pub(super) sum: i128,
}

impl Span {
    /// Whether the entries lead from the opening balance to the closing balance.
    pub fn adds_up(&self) -> bool {
        self.opening.units + self.sum == self.closing.units
    }
}

/// A change of an account's balance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Entry {
    /// The booking date.
    pub day: Day,
    /// The same in every statement that contains the entry.
    pub id: String,
    /// The account's IBAN or other name.
    pub account: String,
    /// Negative for a debit.
    pub amount: Money,
    /// The bank's reference, or empty.
    pub reference: String,
}

impl Statement {
    /// Joins the pages of one statement, given in any order. Returns `None` while a page is missing.
    pub fn assemble(pages: &[Page]) -> Option<Self> {
        let mut pages: Vec<_> = pages.iter().collect();
        pages.sort_by_key(|page| page.number);
        let first = *pages.first()?;
        let last = *pages.last()?;
        let closing = last.closing.as_ref()?;
        let mut entries: Vec<_> = pages.iter().flat_map(|page| &page.entries).collect();
        let sum: i128 = entries.iter().map(|entry| entry.amount.units).sum();
        // Without an opening balance, the statement is checked only against the one before it.
        let implied = Money { units: closing.amount.units - sum, ..closing.amount.clone() };
        let first_day = entries.iter().filter_map(|entry| entry.day).min().unwrap_or(closing.day);
        let (opening, opened) = first.opening.as_ref().map_or((implied, first_day), |b| (b.amount.clone(), b.day));
        let span = Span {
            id: first.id.clone(),
            from: first.from.unwrap_or(opened).min(closing.day),
            to: closing.day,
            has_period: first.from.is_some(),
            sequence: first.sequence.zip(last.sequence),
            created: first.created.clone(),
            opening,
            closing: closing.amount.clone(),
            sum,
        };
        // In a paginated message, an account's statement can start and end on any page. Its balances show where.
        let is_final = |balance: &Option<Balance>| balance.as_ref().is_some_and(|balance| !balance.is_interim);
        let is_balanced =
            first.counts_messages && is_final(&first.opening) && is_final(&last.closing) && span.adds_up();
        let is_consecutive = pages.iter().zip(u64::from(first.number)..).all(|(page, n)| u64::from(page.number) == n);
        if !is_consecutive || !(is_balanced || (first.number == 1 && last.is_last)) {
            return None;
        }
        entries.sort_by_key(|entry| (entry.day.unwrap_or(span.to), *entry));
        Some(Self { entries: identify(&first.account, &span, &entries), span })
    }
}

/// Names entries that are sorted by date.
///
/// Equal entries in one statement are different entries, so they are numbered. Without a reference of the bank, equal
/// entries in two statements of one day are told apart by the balance with which each statement starts that day.
fn identify(account: &str, span: &Span, entries: &[&BookedEntry]) -> Vec<(Entry, Vec<Booking>)> {
    let mut seen = BTreeMap::<String, u32>::new();
    let mut balance = span.opening.units;
    let mut start_of_day = None;
    let mut identified = Vec::with_capacity(entries.len());
    for entry in entries {
        let day = entry.day.unwrap_or(span.to);
        let start = start_of_day.filter(|(current, _)| *current == day).unwrap_or((day, balance));
        start_of_day = Some(start);
        balance += entry.amount.units;
        let content = entry.fingerprint();
        let occurrence = seen.entry(content.clone()).or_default();
        *occurrence += 1;
        let id = fingerprint(&(account, content, *occurrence, entry.reference.is_none().then_some(start)));
        let amount = entry.amount.clone();
        let reference = entry.reference.clone().unwrap_or_default();
        identified.push((Entry { day, id, account: account.into(), amount, reference }, entry.bookings.clone()));
    }
    identified
}
