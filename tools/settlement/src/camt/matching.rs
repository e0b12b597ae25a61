//! Matches the bookings of one key against its orders. Where several readings remain, it says so and picks none.

use super::account::{self, Creditors};
use super::entry::{Booking, Direction};
use super::order::Order;
use super::statement::Entry;
use super::value::{Day, Money};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What the bookings of one key show about one order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub(super) debits: u32,
    pub(super) returns: u32,
    /// A debit has the order's amount, but nothing else identifies it.
    pub(super) is_maybe_debited: bool,
    /// A booking concerns this order or another one, or a credit may be its return.
    pub(super) is_ambiguous: bool,
    /// The date and the bank's reference of the latest booking.
    pub(super) latest: Option<(Day, String)>,
    /// The account and the currency of a statement that has a debit.
    pub(super) debited_account: Option<(String, String)>,
}

impl Tally {
    fn count_debit(&mut self, entry: &Entry) {
        self.debits += 1;
        self.debited_account = Some((entry.account.clone(), entry.amount.currency.clone()));
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Matched<'a> {
    /// One for each order.
    pub tallies: Vec<Tally>,
    /// The entries that a person must look at, with their direction and a description.
    pub alerts: Vec<(&'a Entry, Direction, String)>,
}

/// An order, with its file's number and the day on which that file was first signed.
type Signed = (i64, Day, Order);

type Booked = (Entry, Booking);

/// Matches all bookings of a key against all of its orders. Each order comes with a number that identifies its file,
/// and the day on which the file was first signed.
pub fn match_bookings<'a>(orders: &[(i64, Day, Order)], bookings: &'a [(Entry, Booking)]) -> Matched<'a> {
    let mut matcher = Matcher::new(orders);
    // Bookings that look alike have the same candidates, so a file of equal transfers is searched only once.
    let mut alike = BTreeMap::<_, Vec<&Booked>>::new();
    for booked in bookings {
        alike.entry((booked.0.day, &booked.0.account, &booked.1)).or_default().push(booked);
    }
    let mut groups = BTreeMap::<_, Vec<&Booked>>::new();
    for mut same in alike.into_values() {
        same.sort();
        if let Some((direction, candidates)) = matcher.classify(&same) {
            groups.entry((direction, candidates.len(), candidates)).or_default().extend(same);
        }
    }
    // Bookings with fewer candidates come first, because they can rule out candidates of the others.
    for ((direction, _, candidates), group) in groups {
        if direction == Direction::Debit {
            matcher.assign_debits(candidates, group);
        } else {
            matcher.assign_returns(&candidates, &group);
        }
    }
    matcher.finish()
}

struct Matcher<'a, 'o> {
    orders: &'o [Signed],
    by_amount: BTreeMap<&'o Money, BTreeMap<&'o str, Vec<usize>>>,
    /// Debits that are fewer than their candidates, with those candidates.
    unassigned: Vec<(Vec<usize>, Vec<&'a Booked>)>,
    result: Matched<'a>,
}

impl<'a, 'o> Matcher<'a, 'o> {
    fn new(orders: &'o [Signed]) -> Self {
        let mut by_amount = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
        for (index, (_, _, order)) in orders.iter().enumerate() {
            by_amount.entry(&order.amount).or_default().entry(order.creditor.as_str()).or_default().push(index);
        }
        let result = Matched { tallies: vec![Tally::default(); orders.len()], alerts: Vec::new() };
        Self { orders, by_amount, unassigned: Vec::new(), result }
    }

    /// Returns the orders that alike bookings certainly refer to, or records why there are none.
    fn classify(&mut self, same: &[&'a Booked]) -> Option<(Direction, Vec<usize>)> {
        let (entry, booking) = *same.first()?;
        let candidates = self.candidates(entry, booking);
        let has_id = booking.end_to_end_id.is_some() || booking.block_id.is_some();
        let is_identified = !candidates.is_empty()
            && (has_id || self.all(&candidates, |o| names_file(booking, o) || names_creditor(booking, o)));
        match booking.direction {
            Direction::Debit if is_identified => {}
            Direction::Debit if candidates.is_empty() => self.alert(same, &self.mismatch(entry, booking)),
            Direction::Debit => {
                self.update(&candidates, |tally| tally.is_maybe_debited = true);
                self.alert(same, "has the amount of a signed transfer, but no ID that confirms it");
            }
            Direction::Return => {
                self.alert(same, "has come back to the account");
                // Banks deduct charges from a return without listing them, so one with another amount may be ours.
                if candidates.is_empty() && has_id {
                    let possible = self.filter(0..self.orders.len(), |signed| is_possible(entry, signed));
                    self.update(&possible, |tally| tally.is_ambiguous = true);
                }
            }
            Direction::Credit => {}
        }
        if is_identified && booking.direction != Direction::Credit {
            return Some((booking.direction, candidates));
        }
        // A credit with our ID and amount may be a return that the bank has not marked, or somebody's payment to us.
        if booking.direction != Direction::Debit {
            self.update(&candidates, |tally| tally.is_ambiguous = true);
        }
        None
    }

    /// The orders that fit a booking, sorted.
    fn candidates(&self, entry: &Entry, booking: &Booking) -> Vec<usize> {
        let with_amount = || booking.amounts.iter().filter_map(|amount| self.by_amount.get(amount));
        let fits = |signed: &Signed| is_possible(entry, signed) && other_creditor(booking, &signed.2).is_none();
        let with_creditor = with_amount().filter_map(|orders| orders.get(booking.creditor.as_deref()?));
        let mut found = self.filter(with_creditor.flatten().copied(), fits);
        if found.is_empty() {
            found = self.filter(with_amount().flat_map(BTreeMap::values).flatten().copied(), fits);
        }
        // These only narrow the choice, because some banks replace the IDs of the file and the block with their own.
        for names in [names_creditor, names_block, names_file] {
            let named = self.filter(found.iter().copied(), |(_, _, order)| names(booking, order));
            if !named.is_empty() {
                found = named;
            }
        }
        found.sort_unstable();
        found.dedup();
        found
    }

    /// Says why a debit has no candidate.
    fn mismatch(&self, entry: &Entry, booking: &Booking) -> String {
        let with_amount = booking.amounts.iter().filter_map(|amount| self.by_amount.get(amount));
        let nearest = with_amount.flat_map(BTreeMap::values).flatten().next().and_then(|i| self.orders.get(*i));
        match nearest {
            _ if self.orders.is_empty() || (booking.end_to_end_id.is_none() && booking.block_id.is_none()) => {
                "is in no signed payment file".into()
            }
            None => "has the ID of a signed payment, but another amount or currency".into(),
            Some((_, _, order)) if !account::may_match(&entry.account, &order.debtor) => {
                "has the ID and amount of a payment that was signed for another account".into()
            }
            Some((_, _, order)) => match other_creditor(booking, order) {
                Some(iban) => {
                    format!("has the ID and amount of a signed payment, but went to another creditor account: {iban}")
                }
                None => "has the ID and amount of a signed payment, but was booked before that was signed".into(),
            },
        }
    }

    fn assign_debits(&mut self, candidates: Vec<usize>, mut debits: Vec<&'a Booked>) {
        if let [only] = candidates[..] {
            debits.iter().for_each(|(entry, _)| self.record(only, entry, |tally| tally.count_debit(entry)));
            return;
        }
        let is_within = |(others, _): &mut (Vec<usize>, _)| others.iter().all(|i| candidates.binary_search(i).is_ok());
        debits.extend(self.unassigned.extract_if(.., is_within).flat_map(|(_, earlier)| earlier));
        debits.sort();
        let is_open = |index: &usize| self.result.tallies.get(*index).is_some_and(|tally| tally.debits == 0);
        let open: Vec<_> = candidates.iter().copied().filter(is_open).collect();
        let surplus = debits.split_off(open.len().min(debits.len()));
        self.alert(&surplus, "was booked more often than it was signed");
        if debits.len() == open.len() && self.are_interchangeable(&candidates) {
            for (index, (entry, _)) in open.into_iter().zip(debits) {
                self.record(index, entry, |tally| tally.count_debit(entry));
            }
        } else {
            self.unassigned.push((open, debits));
        }
    }

    fn assign_returns(&mut self, candidates: &[usize], returns: &[&'a Booked]) {
        if candidates.len() == 1 || (returns.len() == candidates.len() && self.are_interchangeable(candidates)) {
            for (index, (entry, _)) in candidates.iter().cycle().zip(returns) {
                self.record(*index, entry, |tally| tally.returns += 1);
            }
        } else {
            self.update(candidates, |tally| tally.is_ambiguous = true);
        }
    }

    fn finish(mut self) -> Matched<'a> {
        for (candidates, _) in std::mem::take(&mut self.unassigned) {
            self.update(&candidates, |tally| tally.is_ambiguous = true);
        }
        self.result
    }

    /// Whether one booking for each order is the only reading that matters: all are in one file, which a bank executes
    /// once, or all pay the same creditors.
    fn are_interchangeable(&self, candidates: &[usize]) -> bool {
        let mut orders = candidates.iter().filter_map(|index| self.orders.get(*index));
        let Some((file, _, first)) = orders.next() else { return true };
        orders.clone().all(|(other, ..)| other == file) || orders.all(|(_, _, order)| order.creditor == first.creditor)
    }

    fn filter(&self, indices: impl Iterator<Item = usize>, keep: impl Fn(&Signed) -> bool) -> Vec<usize> {
        indices.filter(|index| self.orders.get(*index).is_some_and(&keep)).collect()
    }

    fn all(&self, indices: &[usize], holds: impl Fn(&Order) -> bool) -> bool {
        indices.iter().filter_map(|index| self.orders.get(*index)).all(|(_, _, order)| holds(order))
    }

    fn update(&mut self, indices: &[usize], change: impl Fn(&mut Tally)) {
        for index in indices {
            self.result.tallies.get_mut(*index).into_iter().for_each(&change);
        }
    }

    fn record(&mut self, index: usize, entry: &Entry, count: impl Fn(&mut Tally)) {
        self.update(&[index], |tally| {
            count(tally);
            tally.latest = tally.latest.take().max(Some((entry.day, entry.reference.clone())));
        });
    }

    fn alert(&mut self, bookings: &[&'a Booked], what: &str) {
        for (entry, booking) in bookings.iter().copied() {
            self.result.alerts.push((entry, booking.direction, format!("{} {what}", describe(entry, booking))));
        }
    }
}

/// Whether the entry is on the order's account, and not older than the signature. Payers reuse IDs, so an older entry
/// belongs to another payment. One day is allowed for the bank's time zone.
fn is_possible(entry: &Entry, (_, signed, order): &Signed) -> bool {
    entry.day.next() >= *signed && account::may_match(&entry.account, &order.debtor)
}

/// An IBAN that a debit has paid against the order.
fn other_creditor<'a>(booking: &'a Booking, order: &Order) -> Option<&'a str> {
    // A single transaction pays the whole amount to its creditor, which leaves nothing for the others of a block.
    let fits = if booking.creditor.is_some() { Creditors::are_only } else { Creditors::include };
    booking.paid_ibans().find(|iban| !fits(&order.creditors, iban))
}

fn names_creditor(booking: &Booking, order: &Order) -> bool {
    booking.creditor.as_ref().is_some_and(|creditor| account::may_match(creditor, &order.creditor))
}

fn names_block(booking: &Booking, order: &Order) -> bool {
    booking.block_id.is_some() && booking.block_id == order.block_id
}

fn names_file(booking: &Booking, order: &Order) -> bool {
    booking.message_id.is_some() && booking.message_id == order.message_id
}

fn describe(entry: &Entry, booking: &Booking) -> String {
    let kind = if booking.direction == Direction::Debit { "debit" } else { "return" };
    let amount = booking.amounts.first().unwrap_or(&entry.amount);
    let mut text = format!("account {}, {}: a {kind} of {amount}", entry.account, entry.day);
    let fields = [
        ("EndToEndId", &booking.end_to_end_id),
        ("PmtInfId", &booking.block_id),
        ("creditor account", &booking.creditor),
        ("reason", &booking.reason),
    ];
    let fields: Vec<_> =
        fields.iter().filter_map(|(name, value)| Some(format!("{name} `{}`", value.as_ref()?))).collect();
    if !fields.is_empty() {
        text += &format!(" ({})", fields.join(", "));
    }
    text
}
