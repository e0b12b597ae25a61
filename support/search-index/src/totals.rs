//! Daily totals of events and payments, from which reports are made. They are updated with each event, and they outlive
//! the requests that retention deletes.
//!
//! The views `counted_event` and `signature` define what is counted. A request's payments belong to the day of its first
//! signature, under the request's current state. The totals keep the tenant, key and approver groups, because these
//! decide who may see a request. They keep no free text, which would make each row unique.
//!
//! Everything is counted twice: for its key (`per_key` is 1), and for its tenant (`per_key` is 0, and the key is empty).
//! A report for a whole tenant thus reads a few rows per day, however many keys the tenant has.

use crate::amount::Sum;
use crate::error::ActivityError;
use crate::particulars::{Flow, Particulars};
use rusqlite::{Connection, OptionalExtension as _, params};

/// The length of a day. The `time` of a total is the start of its day in UTC.
pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Whether rows are added to a total or taken out of it.
#[derive(Clone, Copy)]
pub(crate) enum Sign {
    Plus = 1,
    Minus = -1,
}

/// The events to count.
#[derive(Clone, Copy)]
pub(crate) enum Events {
    /// The event with this row ID.
    One(i64),
    /// All events of the request with this sequence number.
    OfRequest(i64),
}

impl Events {
    fn column_and_value(self) -> (&'static str, i64) {
        match self {
            Self::One(id) => ("id", id),
            Self::OfRequest(seq) => ("seq", seq),
        }
    }
}

/// A number of payments in one asset, and their sum.
#[derive(Clone, Copy, Default)]
pub(crate) struct Paid {
    pub(crate) count: i64,
    pub(crate) amount: Sum,
}

impl Paid {
    /// A request's payments to others, by asset.
    pub(crate) fn by_asset(particulars: Particulars) -> Result<Vec<(String, Self)>, ActivityError> {
        let mut all = Vec::new();
        for total in particulars.totals.into_iter().filter(|total| total.flow == Flow::Out) {
            all.push((total.asset, Self { count: total.count.into(), amount: Sum::of(&[total.amount])? }));
        }
        Ok(all)
    }

    /// Reads the first two columns of a row.
    pub(crate) fn read(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self { count: row.get(0)?, amount: row.get(1)? })
    }

    pub(crate) fn apply(&mut self, sign: Sign, other: Self) {
        self.count += sign as i64 * other.count;
        self.amount = match sign {
            Sign::Plus => self.amount.plus(other.amount),
            Sign::Minus => self.amount.minus(other.amount),
        };
    }
}

/// Counts a request's events and payments. A change of a request takes it out of the totals, and adds it again.
pub(crate) fn count_request(c: &Connection, seq: i64, sign: Sign) -> Result<(), ActivityError> {
    count_events(c, Events::OfRequest(seq), sign)?;
    count_payments(c, Events::OfRequest(seq), sign)
}

pub(crate) fn count_events(c: &Connection, events: Events, sign: Sign) -> rusqlite::Result<()> {
    let (column, value) = events.column_and_value();
    let mut add = c.prepare_cached(&format!(
        "INSERT INTO event_total
         SELECT ?2, time / {DAY_MS} * {DAY_MS}, tenant, iif(?2, key, ''), groups, kind, who, detail, ?3
         FROM counted_event WHERE {column} = ?1 ON CONFLICT DO UPDATE SET count = count + ?3"
    ))?;
    [false, true].into_iter().try_for_each(|per_key| add.execute(params![value, per_key, sign as i64]).map(|_| ()))
}

/// Counts the payments of a request, if its first signature is among `events`.
pub(crate) fn count_payments(c: &Connection, events: Events, sign: Sign) -> Result<(), ActivityError> {
    let (column, value) = events.column_and_value();
    let mut find = c.prepare_cached(&format!(
        "SELECT time / {DAY_MS} * {DAY_MS}, tenant, key, groups, state, particulars FROM signature WHERE {column} = ?1"
    ))?;
    let signature: Option<(i64, String, String, String, String, Particulars)> =
        find.query_one([value], |row| row.try_into()).optional()?;
    let Some((day, tenant, key, groups, state, particulars)) = signature else { return Ok(()) };
    let mut read = c.prepare_cached(
        "SELECT count, amount FROM payment_total
         WHERE (per_key, time, tenant, key, groups, asset, state) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)",
    )?;
    let mut write =
        c.prepare_cached("INSERT OR REPLACE INTO payment_total VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)")?;
    for (asset, paid) in Paid::by_asset(particulars)? {
        for (per_key, key) in [(false, ""), (true, key.as_str())] {
            let old = read.query_one(params![per_key, day, tenant, key, groups, asset, state], Paid::read);
            let mut total = old.optional()?.unwrap_or_default();
            total.apply(sign, paid);
            write.execute(params![per_key, day, tenant, key, groups, asset, state, total.count, total.amount])?;
        }
    }
    Ok(())
}
