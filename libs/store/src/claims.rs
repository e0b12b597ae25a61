//! Reservations in limit buckets. Conflicts are checked inside the transaction, reading only the rows that can affect
//! the outcome.

mod held;

use crate::sql::{all, column, damaged, first, run};
use rusqlite::{Connection, Row, params};
use std::collections::BTreeMap;
use tally_domain::claim::{Claimant, INTERVALS_MAX, LineMemory, Units, Voted, horizon_ms, most};
use tally_domain::ports::store::{ClaimPlace, StoreError, rules};
use tally_domain::{Claims, Digest, Interval, LineClaim, LineId, RequestId, UnixMillis};

const COLUMNS: &str = "SELECT once, request, nth, from_unit, to_unit, first, last FROM claim";

/// Stores the reservations in all their buckets. If one is refused, the caller rolls back the whole write batch.
pub fn claim(c: &Connection, by: &Claimant, claims: &Claims) -> Result<(), StoreError> {
    claims.lines().iter().try_for_each(|claim| take(c, by, claim, claims.issued_at()))
}

/// Reads all reservations in a limit bucket.
pub fn line(c: &Connection, line: &LineId) -> Result<LineMemory, StoreError> {
    Ok(LineMemory::new(line_totals(c, line)?.forgotten, together(whole(c, line)?)))
}

fn whole(c: &Connection, line: &LineId) -> Result<Vec<Piece>, StoreError> {
    all(c, &format!("{COLUMNS} WHERE line = ?1"), [line.0.0], piece)
}

fn take(c: &Connection, by: &Claimant, claim: &LineClaim, issued_at: UnixMillis) -> Result<(), StoreError> {
    let line = claim.line();
    let line_totals = line_totals(c, &line)?;
    let own = of(c, &line, &by.once)?;
    let mut pieces = near(c, by, claim, line_totals.sizes)?;
    let beyond = beyond(c, by, claim, issued_at, line_totals.sizes)?;
    // The sum matters only if another reservation lies beyond the bucket's maximum, which means that the limit was
    // lowered.
    let sum = match beyond {
        Some(_) => held::of_others(c, claim, by, issued_at, line_totals.held)?,
        None => 0,
    };
    pieces.extend(beyond);
    let part = together(pieces).into_iter().chain(own.iter().cloned()).collect();
    let mut memory = LineMemory::part(line_totals.forgotten, part, sum);
    let voted = rules::claim(&memory, by, claim, issued_at)?;
    put(c, &line, by, &voted)?;
    let LineTotals { sizes, held, .. } = line_totals.with(&own, &voted);
    memory.keep(voted, claim.window_ms());
    let forgotten = memory.forgotten();
    let held = held::without_old(c, &line, forgotten, held)?;
    put_totals(c, &line, LineTotals { forgotten, sizes, held })?;
    run(c, "DELETE FROM claim WHERE line = ?1 AND last < ?2", params![line.0.0, forgotten.0.cast_signed()]).map(|_| ())
}

/// Stores a reservation that another node has voted for.
pub fn keep_told(c: &Connection, line: &LineId, told: &Voted) -> Result<(), StoreError> {
    let (totals, own) = (line_totals(c, line)?, of(c, line, &told.by.once)?);
    let voted = rules::told_claim(&own, told);
    put(c, line, &voted.by, &voted)?;
    put_totals(c, line, totals.with(&own, &voted))
}

/// Records that reservations before this time may be missing. The next vote on the bucket prunes any that remain.
pub fn note_forgotten(c: &Connection, line: &LineId, time: UnixMillis) -> Result<(), StoreError> {
    let totals = line_totals(c, line)?;
    put_totals(c, line, LineTotals { forgotten: totals.forgotten.max(time), ..totals })
}

/// Lists the reservations of all buckets after a cursor. Reads enough ranges for the first `limit` reservations to be
/// complete.
pub fn list(c: &Connection, after: Option<ClaimPlace>, limit: u32) -> Result<Vec<(LineId, Voted)>, StoreError> {
    let sql = "SELECT once, request, nth, from_unit, to_unit, first, last, line FROM claim INDEXED BY claim_by_claimant
               WHERE once >= ?1 AND (once, line, request, nth) > (?1, ?2, ?3, ?4)
               ORDER BY once, line, request, nth, from_unit LIMIT ?5 * ?6";
    // Reservations are numbered from 1, so all of them sort after the all-zero cursor.
    let (once, line, request, nth) =
        after.map(|(once, line, id, nth)| (once.0, line.0.0, id.0, nth)).unwrap_or_default();
    let bounds = params![once, line, request, nth, limit, INTERVALS_MAX as u32];
    let pieces = all(c, sql, bounds, |row| Ok((LineId(Digest(column(row, 7)?)), piece(row)?)))?;
    let mut claims: Vec<(LineId, Voted)> = Vec::new();
    for (line, Piece { by, nth, interval, first, last }) in pieces {
        match claims.last_mut().filter(|(of, voted)| (*of, &voted.by, voted.nth) == (line, &by, nth)) {
            Some((_, voted)) => voted.intervals.push(interval),
            None => claims.push((line, Voted { by, nth, intervals: vec![interval], first, last })),
        }
    }
    claims.truncate(limit as usize);
    Ok(claims)
}

fn put(c: &Connection, line: &LineId, by: &Claimant, voted: &Voted) -> Result<(), StoreError> {
    for interval in &voted.intervals {
        run(
            c,
            "INSERT INTO claim (line, size, from_unit, to_unit, once, request, nth, first, last)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)
             ON CONFLICT DO UPDATE SET first = excluded.first, last = excluded.last",
            params![
                line.0.0,
                size(*interval),
                interval.from().to_be_bytes(),
                interval.to().to_be_bytes(),
                by.once.0,
                by.request.0,
                voted.nth,
                voted.first.0.cast_signed(),
                voted.last.0.cast_signed(),
            ],
        )?;
    }
    Ok(())
}

/// A limit bucket's row, with totals over all its reservations.
struct LineTotals {
    forgotten: UnixMillis,
    sizes: i64,
    held: Units,
}

impl LineTotals {
    /// Returns the totals after adding `voted` to a claimant's existing reservations `own`.
    fn with(self, own: &[Voted], voted: &Voted) -> Self {
        let held = self.held.less(most(own)).and(most(own).max(voted.units()));
        let sizes = voted.intervals.iter().fold(self.sizes, |sizes, piece| sizes | 1 << size(*piece));
        Self { sizes, held, ..self }
    }
}

fn put_totals(c: &Connection, line: &LineId, totals: LineTotals) -> Result<(), StoreError> {
    let LineTotals { forgotten, sizes, held } = totals;
    run(
        c,
        "INSERT INTO line (line, forgotten, sizes, held) VALUES (?1, ?2, ?3, ?4)
         ON CONFLICT DO UPDATE SET forgotten = excluded.forgotten, sizes = excluded.sizes, held = excluded.held",
        params![line.0.0, forgotten.0.cast_signed(), sizes, held.to_bytes()],
    )
    .map(|_| ())
}

fn line_totals(c: &Connection, line: &LineId) -> Result<LineTotals, StoreError> {
    let known = first(c, "SELECT forgotten, sizes, held FROM line WHERE line = ?1", [line.0.0], |row| {
        let held: Option<[u8; 24]> = column(row, 2)?;
        Ok((time(row, 0)?, column(row, 1)?, held.map(Units::from_bytes)))
    })?;
    let (forgotten, sizes, held) = known.unwrap_or((UnixMillis(0), 0, Some(Units::default())));
    Ok(LineTotals { forgotten, sizes, held: held.map_or_else(|| held::whole(c, line), Ok)? })
}

/// The size class of ranges that were written before size classes were stored. They can have any length.
const ANY_SIZE: u32 = 32;

/// Ranges in one size class differ in length by less than a factor of two to this power.
const BITS_PER_SIZE: u32 = 4;

fn size(piece: Interval) -> u32 {
    piece.units().checked_ilog2().unwrap_or(0) / BITS_PER_SIZE
}

/// The size classes present in a bucket, each with an upper bound on the length of its ranges.
fn sizes(sizes: i64) -> impl Iterator<Item = (u32, u128)> {
    let longer = |size| 1_u128.checked_shl((size + 1) * BITS_PER_SIZE).unwrap_or(u128::MAX);
    (0..=ANY_SIZE).filter(move |size| sizes >> size & 1 == 1).map(move |size| (size, longer(size)))
}

/// Finds another request's range that counts at `at` and ends beyond the bucket's maximum. Such a range means that the
/// limit was lowered.
fn beyond(
    c: &Connection,
    by: &Claimant,
    claim: &LineClaim,
    at: UnixMillis,
    known: i64,
) -> Result<Option<Piece>, StoreError> {
    let horizon = horizon_ms(claim.window_ms());
    let (early, late) = (near_from(at, horizon), at.plus(horizon).0.cast_signed());
    let sql = format!(
        "{COLUMNS} WHERE line = ?1 AND size = ?2 AND from_unit >= ?3 AND to_unit > ?4 AND last >= ?5 AND first < ?6
         AND once <> ?7 LIMIT 1"
    );
    let (line, max) = (claim.line().0.0, claim.max());
    for (size, longer) in sizes(known) {
        let (from, to) = (max.saturating_sub(longer).to_be_bytes(), max.to_be_bytes());
        let bounds = params![line, size, from, to, early, late, by.once.0];
        if let Some(piece) = first(c, &sql, bounds, piece)? {
            return Ok(Some(piece));
        }
    }
    Ok(None)
}

/// The earliest last-issue time with which a reservation still counts at `at`.
fn near_from(at: UnixMillis, horizon: u64) -> i64 {
    at.0.checked_sub(horizon).map_or(0, |apart| apart.saturating_add(1)).cast_signed()
}

/// Returns every range of other claimants that overlaps the reservation.
fn near(c: &Connection, by: &Claimant, claim: &LineClaim, known: i64) -> Result<Vec<Piece>, StoreError> {
    let sql =
        format!("{COLUMNS} WHERE line = ?1 AND size = ?2 AND from_unit >= ?3 AND from_unit < ?4 AND to_unit > ?5");
    let mut pieces = Vec::new();
    for interval in claim.intervals() {
        let (from, to) = (interval.from().to_be_bytes(), interval.to().to_be_bytes());
        for (size, longer) in sizes(known) {
            let from_unit = interval.from().saturating_sub(longer).to_be_bytes();
            let found = all(c, &sql, params![claim.line().0.0, size, from_unit, to, from], piece)?;
            pieces.extend(found.into_iter().filter(|p| !p.by.is_same(by)));
        }
    }
    Ok(pieces)
}

/// Reads one claimant's reservations. The query names its index, because SQLite would otherwise use the primary key and
/// scan the whole bucket.
fn of(c: &Connection, line: &LineId, once: &Digest) -> Result<Vec<Voted>, StoreError> {
    let sql = format!("{COLUMNS} INDEXED BY claim_by_claimant WHERE once = ?1 AND line = ?2");
    Ok(together(all(c, &sql, params![once.0, line.0.0], piece)?))
}

/// One row, which is one reserved range.
struct Piece {
    by: Claimant,
    nth: u32,
    interval: Interval,
    first: UnixMillis,
    last: UnixMillis,
}

fn piece(row: &Row<'_>) -> Result<Piece, StoreError> {
    let (from, to) = (u128::from_be_bytes(column(row, 3)?), u128::from_be_bytes(column(row, 4)?));
    Ok(Piece {
        by: claimant(row)?,
        nth: column(row, 2)?,
        interval: Interval::new(from, to).ok_or_else(|| damaged("table claim: an empty range"))?,
        first: time(row, 5)?,
        last: time(row, 6)?,
    })
}

/// The claimant of a row, from its first two columns.
fn claimant(row: &Row<'_>) -> Result<Claimant, StoreError> {
    Ok(Claimant { once: Digest(column(row, 0)?), request: RequestId(column(row, 1)?) })
}

/// Groups ranges by reservation, in ascending order. Removes duplicates, because a long range may have been found
/// twice.
fn together(mut pieces: Vec<Piece>) -> Vec<Voted> {
    pieces.sort_by_key(|p| p.interval);
    let mut claims: BTreeMap<(Claimant, u32), Voted> = BTreeMap::new();
    for Piece { by, nth, interval, first, last } in pieces {
        let empty = || Voted { by: by.clone(), nth, intervals: Vec::new(), first, last };
        let voted = claims.entry((by.clone(), nth)).or_insert_with(empty);
        if voted.intervals.last() != Some(&interval) {
            voted.intervals.push(interval);
        }
    }
    claims.into_values().collect()
}

fn time(row: &Row<'_>, index: usize) -> Result<UnixMillis, StoreError> {
    Ok(UnixMillis(column::<i64>(row, index)?.cast_unsigned()))
}
