//! Daily totals of events and payments, from which reports are made. They are updated with each event, and they outlive
//! the requests that retention deletes.
//!
//! The view `counted_event` defines which events are counted, and `ledger.rs` how payments are. The totals keep the tenant, key and approver groups, because these
//! decide who may see a request. They keep no free text, which would make each row unique.
//!
//! Everything is counted twice: for its key (`per_key` is 1), and for its tenant (`per_key` is 0, and the key is empty).
//! A report for a whole tenant thus reads a few rows per day, however many keys the tenant has.

use crate::amount::Sum;
use crate::error::ActivityError;
use crate::ledger::{Booking, Spend};
use crate::particulars::Total;
use rusqlite::{Connection, OptionalExtension as _, params};

/// The length of a day. The `time` of a total is the start of its day in UTC.
pub const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Whether rows are added to a total or taken out of it.
#[derive(Clone, Copy)]
pub(crate) enum Sign {
    Plus = 1,
    Minus = -1,
}

impl Sign {
    pub(crate) fn apply(self, sum: Sum, change: Sum) -> Sum {
        match self {
            Self::Plus => sum.plus(change),
            Self::Minus => sum.minus(change),
        }
    }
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
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Paid {
    pub(crate) count: i64,
    pub(crate) amount: Sum,
}

impl Paid {
    pub(crate) fn of(total: &Total) -> Result<Self, ActivityError> {
        Ok(Self { count: total.count.into(), amount: Sum::of(std::slice::from_ref(&total.amount))? })
    }

    /// Reads the first two columns of a row.
    pub(crate) fn read(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self { count: row.get(0)?, amount: row.get(1)? })
    }

    pub(crate) fn apply(&mut self, sign: Sign, other: Self) {
        self.count += sign as i64 * other.count;
        self.amount = sign.apply(self.amount, other.amount);
    }
}

/// Adds events to the totals, or takes them out. A change of a request's groups takes its events out, and adds them again.
pub(crate) fn count_events(c: &Connection, events: Events, sign: Sign) -> rusqlite::Result<()> {
    let (column, value) = events.column_and_value();
    let mut add = c.prepare_cached(&format!(
        "INSERT INTO event_total
         SELECT ?2, time / {DAY_MS} * {DAY_MS}, tenant, iif(?2, key, ''), groups, kind, who, detail, ?3
         FROM counted_event WHERE {column} = ?1 ON CONFLICT DO UPDATE SET count = count + ?3"
    ))?;
    [false, true].into_iter().try_for_each(|per_key| add.execute(params![value, per_key, sign as i64]).map(|_| ()))
}

/// Adds a request's payments and funding to the totals, or takes them out.
pub(crate) fn count_payments(c: &Connection, spend: &Spend, booking: Booking, sign: Sign) -> Result<(), ActivityError> {
    let Spend { time, tenant, key, groups, totals, .. } = spend;
    let day = time - time % DAY_MS.cast_signed();
    let state = booking.as_str();
    let mut read = c.prepare_cached(
        "SELECT count, amount FROM payment_total
         WHERE (per_key, time, tenant, key, groups, flow, asset, state) = (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)",
    )?;
    let mut write =
        c.prepare_cached("INSERT OR REPLACE INTO payment_total VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)")?;

    for total in totals {
        let flow = total.flow.as_str();
        let asset = &total.asset;
        let paid = Paid::of(total)?;
        for (per_key, key) in [(false, ""), (true, key.as_str())] {
            let old = read.query_one(params![per_key, day, tenant, key, groups, flow, asset, state], Paid::read);
            let mut new = old.optional()?.unwrap_or_default();
            new.apply(sign, paid);
            write.execute(params![per_key, day, tenant, key, groups, flow, asset, state, new.count, new.amount])?;
        }
    }
    Ok(())
}
