//! Decides how each signed request counts, and books it into every sum: the outflow, the daily totals of reports, and
//! what each payee has gained. The sums agree because this is the only place that changes them.
//!
//! `spend` has a row for each signed request that moves or allows something. It belongs to the time of its first
//! signature. Its *slot* is the nonce or coin that the transaction uses up. Only one transaction of a slot can execute,
//! so a fee increase must not count again. A request counts if it is reported as final. In a slot without such a
//! request, the last signed one counts that pays something and is not reported as failed. `booked` is the [`Booking`] under
//! which the sums have the request at present.
//!
//! The table outlives the requests that retention deletes, for as long as a query of the outflow can reach them.

use crate::amount::is_positive;
use crate::error::ActivityError;
use crate::particulars::{Particulars, Total};
use crate::state::State;
use crate::totals::Sign;
use crate::{advice, outflow, totals};
use rusqlite::types::{FromSql, FromSqlError, FromSqlResult, ValueRef};
use rusqlite::{Connection, OptionalExtension as _, params};

/// How a signed request counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Booking {
    /// Under its state: signed, sent, final or unpaid.
    As(State),
    /// Not at all, because another request of its slot counts.
    Replaced,
}

impl Booking {
    /// The name in reports.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::As(state) => state.as_str(),
            Self::Replaced => "replaced",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        if name == Self::Replaced.as_str() { Some(Self::Replaced) } else { State::parse(name).map(Self::As) }
    }

    /// Whether the request has moved its amounts, or still may.
    pub(crate) fn counts(self) -> bool {
        matches!(self, Self::As(State::Signed | State::Sent | State::Final))
    }
}

impl FromSql for Booking {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        Self::parse(value.as_str()?).ok_or(FromSqlError::InvalidType)
    }
}

/// A row of `spend`.
pub(crate) struct Spend {
    pub(crate) seq: i64,
    pub(crate) time: i64,
    pub(crate) tenant: String,
    pub(crate) key: String,
    pub(crate) groups: String,
    pub(crate) chain: String,
    /// Its payments and its funding.
    pub(crate) totals: Vec<Total>,
}

/// Updates the sums after a request has been signed, or its outcome has been reported.
pub(crate) fn update(c: &Connection, seq: i64) -> Result<(), ActivityError> {
    let sql =
        "SELECT time, tenant, key, groups, state, exclusion, particulars, booked, leaf FROM signature WHERE seq = ?1";
    type Row = (i64, String, String, String, State, Option<String>, Particulars, Option<Booking>, i64);
    let signature: Option<Row> = c.prepare_cached(sql)?.query_one([seq], |row| row.try_into()).optional()?;
    let Some((time, tenant, key, groups, state, exclusion, particulars, booked, leaf)) = signature else {
        return Ok(());
    };

    if booked.is_none() {
        c.prepare_cached("UPDATE request SET signed = ?2 WHERE seq = ?1")?.execute([seq, time])?;
        advice::remember_addresses(c, seq)?;
    }

    let Particulars { chain, mut totals, .. } = particulars;
    totals.retain(|total| total.flow.is_payment());
    let slot = match exclusion {
        Some(exclusion) => format!("{tenant} {key} {chain} {exclusion}"),
        None if c.prepare_cached("SELECT 1 FROM payment WHERE seq = ?1")?.exists([seq])? => seq.to_string(),
        None => return Ok(()),
    };
    let standing = match state {
        State::Final => "final",
        State::Unpaid => "failed",
        // A cancellation displaces a payment only when it is final, because the payment may still win.
        _ if !totals.iter().any(|total| is_positive(&total.amount)) => "empty",
        _ => "open",
    };

    let was_newest = newest_open(c, &slot)?;
    let sql = "INSERT INTO spend VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, NULL)
               ON CONFLICT DO UPDATE SET standing = ?3, state = ?10";
    let totals = serde_json::json!(totals).to_string();
    c.prepare_cached(sql)?.execute(params![
        seq,
        slot,
        standing,
        time,
        tenant,
        key,
        groups,
        chain,
        totals,
        state.as_str(),
        leaf
    ])?;

    // The slot's other open requests are replaced both before and after this change.
    let affected = [Some(seq), was_newest, newest_open(c, &slot)?];
    affected.into_iter().flatten().try_for_each(|seq| rebook(c, seq))
}

fn newest_open(c: &Connection, slot: &str) -> rusqlite::Result<Option<i64>> {
    let mut find =
        c.prepare_cached("SELECT seq FROM spend WHERE slot = ?1 AND standing = 'open' ORDER BY leaf DESC LIMIT 1")?;
    find.query_one([slot], |row| row.get(0)).optional()
}

/// Moves a request to the booking that its slot now gives it.
fn rebook(c: &Connection, seq: i64) -> Result<(), ActivityError> {
    let sql = "SELECT time, tenant, key, groups, chain, totals, state, booked, standing = 'open' AND (
                   EXISTS (SELECT 1 FROM spend WHERE slot = own.slot AND standing = 'final')
                   OR EXISTS (SELECT 1 FROM spend WHERE slot = own.slot AND standing = 'open' AND leaf > own.leaf))
               FROM spend AS own WHERE seq = ?1";
    type Row = (i64, String, String, String, String, String, State, Option<Booking>, bool);
    let (time, tenant, key, groups, chain, totals, state, old, is_replaced): Row =
        c.prepare_cached(sql)?.query_one([seq], |row| row.try_into())?;
    let new = if is_replaced { Booking::Replaced } else { Booking::As(state) };
    if old == Some(new) {
        return Ok(());
    }

    let totals = serde_json::from_str(&totals).map_err(|_| ActivityError::InvalidAmount)?;
    let spend = Spend { seq, time, tenant, key, groups, chain, totals };
    for (booking, sign) in old.map(|old| (old, Sign::Minus)).into_iter().chain([(new, Sign::Plus)]) {
        totals::count_payments(c, &spend, booking, sign)?;
        outflow::count(c, &spend, booking, sign)?;
    }
    if old.is_some_and(Booking::counts) != new.counts() {
        advice::count_gains(c, &spend, if new.counts() { Sign::Plus } else { Sign::Minus })?;
    }
    c.prepare_cached("UPDATE spend SET booked = ?2 WHERE seq = ?1")?.execute(params![seq, new.as_str()])?;
    Ok(())
}

/// Whether a request is signed but does not count, because another one of its slot does.
pub(crate) fn is_replaced(c: &Connection, seq: i64) -> rusqlite::Result<bool> {
    c.prepare_cached("SELECT 1 FROM spend WHERE seq = ?1 AND booked = 'replaced'")?.exists([seq])
}
