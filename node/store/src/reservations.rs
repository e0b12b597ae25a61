//! Reservations in limit buckets. Conflicts are checked inside the transaction, reading only the rows that can affect
//! the outcome.
//!
//! A bucket's budget is a range of numbered units, and a reservation takes one or more ranges of it. Ranges are indexed
//! by size class, which bounds how far before a given range an overlapping one can start.
//!
//! In the SQL, `line` is a limit bucket and a `claim` row is one reserved range. `once` is the claimant's exclusion
//! key, which identifies the one-time event that the reservation covers. `first` and `last` are the times at which the
//! reservation was first and last issued. The horizon is the span, derived from the limit's window, within which two
//! reservations count against the same budget.

mod totals;

use crate::sql::{all, column, damaged, first, run};
use rusqlite::{Connection, Row, params};
use std::collections::BTreeMap;
use tally_domain::reservation::{
    BucketLedger, Claimant, INTERVALS_MAX, Units, VotedReservation, horizon_ms, largest_reservation,
};
use tally_domain::{BucketId, BucketReservation, Digest, Interval, RequestId, Reservations, UnixMillis};
use tally_ports::store::{ReservationKey, StoreError, rules};

/// A query for the columns that [`range`] reads.
macro_rules! select_ranges {
    ($rest:literal) => {
        concat!("SELECT once, request, nth, from_unit, to_unit, first, last FROM claim ", $rest)
    };
}

/// Stores the reservations in all their buckets. If one is refused, the caller rolls back the whole write batch.
pub fn reserve(c: &Connection, claimant: &Claimant, reservations: &Reservations) -> Result<(), StoreError> {
    reservations
        .buckets()
        .iter()
        .try_for_each(|reservation| reserve_in_bucket(c, claimant, reservation, reservations.issued_at()))
}

/// Reads all reservations in a limit bucket.
pub fn bucket(c: &Connection, bucket: &BucketId) -> Result<BucketLedger, StoreError> {
    Ok(BucketLedger::new(bucket_totals(c, bucket)?.pruned_before, group_ranges(all_ranges(c, bucket)?)))
}

fn all_ranges(c: &Connection, bucket: &BucketId) -> Result<Vec<RangeRow>, StoreError> {
    all(c, select_ranges!("WHERE line = ?1"), [bucket.0.0], range)
}

fn reserve_in_bucket(
    c: &Connection,
    claimant: &Claimant,
    reservation: &BucketReservation,
    issued_at: UnixMillis,
) -> Result<(), StoreError> {
    let bucket = reservation.bucket();
    let bucket_totals = bucket_totals(c, &bucket)?;
    let existing = claimant_reservations(c, &bucket, &claimant.exclusion_key)?;
    let mut ranges = overlapping_ranges(c, claimant, reservation, bucket_totals.size_class_mask)?;
    let range_beyond_max = range_beyond_max(c, claimant, reservation, issued_at, bucket_totals.size_class_mask)?;

    // The sum matters only if another reservation lies beyond the bucket's maximum, which means that the limit was
    // lowered.
    let sum = match range_beyond_max {
        Some(_) => totals::reserved_by_others(c, reservation, claimant, issued_at, bucket_totals.reserved)?,
        None => 0,
    };
    ranges.extend(range_beyond_max);

    // This check enforces the limit. It runs in the vote's transaction, so a refusal also undoes the vote
    // (invariant 19).
    let relevant = group_ranges(ranges).into_iter().chain(existing.iter().cloned()).collect();
    let mut state = BucketLedger::partial(bucket_totals.pruned_before, relevant, sum);
    let voted = rules::check_reservation(&state, claimant, reservation, issued_at)?;

    put(c, &bucket, claimant, &voted)?;
    let BucketTotals { size_class_mask: sizes, reserved, .. } = bucket_totals.with_reservation(&existing, &voted);
    state.record(voted, reservation.window_ms());

    let pruned_before = state.pruned_before();
    let reserved = totals::prune(c, &bucket, pruned_before, reserved)?;
    put_totals(c, &bucket, BucketTotals { pruned_before, size_class_mask: sizes, reserved })
}

/// Stores a reservation that another node has voted for.
pub fn put_synced(c: &Connection, bucket: &BucketId, synced: &VotedReservation) -> Result<(), StoreError> {
    let totals = bucket_totals(c, bucket)?;
    let existing = claimant_reservations(c, bucket, &synced.claimant.exclusion_key)?;
    let voted = rules::merge_synced_reservation(&existing, synced);
    put(c, bucket, &voted.claimant, &voted)?;
    put_totals(c, bucket, totals.with_reservation(&existing, &voted))
}

/// Records that reservations before this time may be missing. The next vote on the bucket prunes any that remain.
pub fn record_pruned(c: &Connection, bucket: &BucketId, time: UnixMillis) -> Result<(), StoreError> {
    let totals = bucket_totals(c, bucket)?;
    put_totals(c, bucket, BucketTotals { pruned_before: totals.pruned_before.max(time), ..totals })
}

/// Lists the reservations of all buckets after a cursor. Reads enough ranges for the first `limit` reservations to be
/// complete.
pub fn list(
    c: &Connection,
    after: Option<ReservationKey>,
    limit: u32,
) -> Result<Vec<(BucketId, VotedReservation)>, StoreError> {
    let sql = "SELECT once, request, nth, from_unit, to_unit, first, last, line FROM claim INDEXED BY claim_by_claimant
               WHERE once >= ?1 AND (once, line, request, nth) > (?1, ?2, ?3, ?4)
               ORDER BY once, line, request, nth, from_unit LIMIT ?5 * ?6";
    // Reservations are numbered from 1, so all of them sort after the all-zero cursor.
    let (exclusion_key, bucket, request, nth) =
        after.map(|(exclusion_key, bucket, id, nth)| (exclusion_key.0, bucket.0.0, id.0, nth)).unwrap_or_default();
    let bounds = params![exclusion_key, bucket, request, nth, limit, INTERVALS_MAX as u32];
    let ranges = all(c, sql, bounds, |row| Ok((BucketId(Digest(column(row, 7)?)), range(row)?)))?;
    let mut reservations: Vec<(BucketId, VotedReservation)> = Vec::new();
    for (bucket, RangeRow { claimant, nth, interval, first, last }) in ranges {
        match reservations.last_mut().filter(|(previous_bucket, voted)| {
            (*previous_bucket, &voted.claimant, voted.sequence) == (bucket, &claimant, nth)
        }) {
            Some((_, voted)) => voted.intervals.push(interval),
            None => reservations.push((
                bucket,
                VotedReservation {
                    claimant,
                    sequence: nth,
                    intervals: vec![interval],
                    first_issued_at: first,
                    last_issued_at: last,
                },
            )),
        }
    }
    reservations.truncate(limit as usize);
    Ok(reservations)
}

fn put(c: &Connection, bucket: &BucketId, claimant: &Claimant, voted: &VotedReservation) -> Result<(), StoreError> {
    for interval in &voted.intervals {
        run(
            c,
            "INSERT INTO claim (line, size, from_unit, to_unit, once, request, nth, first, last)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)
             ON CONFLICT DO UPDATE SET first = excluded.first, last = excluded.last",
            params![
                bucket.0.0,
                size(*interval),
                interval.from().to_be_bytes(),
                interval.to().to_be_bytes(),
                claimant.exclusion_key.0,
                claimant.request.0,
                voted.sequence,
                voted.first_issued_at.0.cast_signed(),
                voted.last_issued_at.0.cast_signed(),
            ],
        )?;
    }
    Ok(())
}

/// A limit bucket's row, with totals over all its reservations.
struct BucketTotals {
    pruned_before: UnixMillis,
    size_class_mask: i64,
    reserved: Units,
}

impl BucketTotals {
    /// Returns the totals after adding `voted` to a claimant's existing reservations `existing`.
    fn with_reservation(self, existing: &[VotedReservation], voted: &VotedReservation) -> Self {
        let reserved =
            self.reserved.minus(largest_reservation(existing)).plus(largest_reservation(existing).max(voted.units()));
        let sizes = voted.intervals.iter().fold(self.size_class_mask, |sizes, range| sizes | 1 << size(*range));
        Self { size_class_mask: sizes, reserved, ..self }
    }
}

fn put_totals(c: &Connection, bucket: &BucketId, totals: BucketTotals) -> Result<(), StoreError> {
    let BucketTotals { pruned_before, size_class_mask: sizes, reserved } = totals;
    run(
        c,
        "INSERT INTO line (line, forgotten, sizes, held) VALUES (?1, ?2, ?3, ?4)
         ON CONFLICT DO UPDATE SET forgotten = excluded.forgotten, sizes = excluded.sizes, held = excluded.held",
        params![bucket.0.0, pruned_before.0.cast_signed(), sizes, reserved.to_bytes()],
    )
    .map(|_| ())
}

fn bucket_totals(c: &Connection, bucket: &BucketId) -> Result<BucketTotals, StoreError> {
    let stored = first(c, "SELECT forgotten, sizes, held FROM line WHERE line = ?1", [bucket.0.0], |row| {
        let reserved: Option<[u8; 24]> = column(row, 2)?;
        Ok((time(row, 0)?, column(row, 1)?, reserved.map(Units::from_bytes)))
    })?;
    let (pruned_before, sizes, reserved) = stored.unwrap_or((UnixMillis(0), 0, Some(Units::default())));
    Ok(BucketTotals {
        pruned_before,
        size_class_mask: sizes,
        reserved: reserved.map_or_else(|| totals::recompute(c, bucket), Ok)?,
    })
}

/// The size class of ranges that were written before size classes were stored. They can have any length.
const UNBOUNDED_SIZE_CLASS: u32 = 32;

/// Ranges in one size class differ in length by less than a factor of two to this power.
const BITS_PER_SIZE_CLASS: u32 = 4;

fn size(range: Interval) -> u32 {
    range.units().checked_ilog2().unwrap_or(0) / BITS_PER_SIZE_CLASS
}

/// The size classes present in a bucket, each with an upper bound on the length of its ranges.
fn sizes(sizes: i64) -> impl Iterator<Item = (u32, u128)> {
    let length_bound = |size| 1_u128.checked_shl((size + 1) * BITS_PER_SIZE_CLASS).unwrap_or(u128::MAX);
    (0..=UNBOUNDED_SIZE_CLASS).filter(move |size| sizes >> size & 1 == 1).map(move |size| (size, length_bound(size)))
}

/// Finds another request's range that counts at `at` and ends beyond the bucket's maximum. Such a range means that the
/// limit was lowered.
fn range_beyond_max(
    c: &Connection,
    claimant: &Claimant,
    reservation: &BucketReservation,
    at: UnixMillis,
    size_classes: i64,
) -> Result<Option<RangeRow>, StoreError> {
    let horizon = horizon_ms(reservation.window_ms());
    let earliest_counted = counts_from(at, horizon);
    let horizon_end = at.plus(horizon).0.cast_signed();
    let sql = select_ranges!(
        "WHERE line = ?1 AND size = ?2 AND from_unit >= ?3 AND to_unit > ?4 AND last >= ?5 AND first < ?6
         AND once <> ?7 LIMIT 1"
    );
    let bucket = reservation.bucket().0.0;
    let max = reservation.max();
    for (size, length_bound) in sizes(size_classes) {
        let from = max.saturating_sub(length_bound).to_be_bytes();
        let to = max.to_be_bytes();
        let bounds = params![bucket, size, from, to, earliest_counted, horizon_end, claimant.exclusion_key.0];
        if let Some(range) = first(c, sql, bounds, range)? {
            return Ok(Some(range));
        }
    }
    Ok(None)
}

/// The earliest last-issue time with which a reservation still counts at `at`.
fn counts_from(at: UnixMillis, horizon: u64) -> i64 {
    at.0.checked_sub(horizon).map_or(0, |cutoff| cutoff.saturating_add(1)).cast_signed()
}

/// Returns every range of other claimants that overlaps the reservation.
fn overlapping_ranges(
    c: &Connection,
    claimant: &Claimant,
    reservation: &BucketReservation,
    size_classes: i64,
) -> Result<Vec<RangeRow>, StoreError> {
    let sql = select_ranges!("WHERE line = ?1 AND size = ?2 AND from_unit >= ?3 AND from_unit < ?4 AND to_unit > ?5");
    let mut ranges = Vec::new();
    for interval in reservation.intervals() {
        let from = interval.from().to_be_bytes();
        let to = interval.to().to_be_bytes();
        for (size, length_bound) in sizes(size_classes) {
            let from_unit = interval.from().saturating_sub(length_bound).to_be_bytes();
            let found = all(c, sql, params![reservation.bucket().0.0, size, from_unit, to, from], range)?;
            ranges.extend(found.into_iter().filter(|p| !p.claimant.is_same(claimant)));
        }
    }
    Ok(ranges)
}

/// Reads one claimant's reservations. The query names its index, because SQLite would otherwise use the primary key and
/// scan the whole bucket.
fn claimant_reservations(
    c: &Connection,
    bucket: &BucketId,
    exclusion_key: &Digest,
) -> Result<Vec<VotedReservation>, StoreError> {
    let sql = select_ranges!("INDEXED BY claim_by_claimant WHERE once = ?1 AND line = ?2");
    Ok(group_ranges(all(c, sql, params![exclusion_key.0, bucket.0.0], range)?))
}

/// One row, which is one reserved range.
struct RangeRow {
    claimant: Claimant,
    nth: u32,
    interval: Interval,
    first: UnixMillis,
    last: UnixMillis,
}

fn range(row: &Row<'_>) -> Result<RangeRow, StoreError> {
    let from = u128::from_be_bytes(column(row, 3)?);
    let to = u128::from_be_bytes(column(row, 4)?);
    Ok(RangeRow {
        claimant: claimant(row)?,
        nth: column(row, 2)?,
        interval: Interval::new(from, to).ok_or_else(|| damaged("table claim: an empty range"))?,
        first: time(row, 5)?,
        last: time(row, 6)?,
    })
}

/// The claimant of a row, from its first two columns.
fn claimant(row: &Row<'_>) -> Result<Claimant, StoreError> {
    Ok(Claimant { exclusion_key: Digest(column(row, 0)?), request: RequestId(column(row, 1)?) })
}

/// Groups ranges by reservation, in ascending order. Removes duplicates, because a long range may have been found
/// twice.
fn group_ranges(mut ranges: Vec<RangeRow>) -> Vec<VotedReservation> {
    ranges.sort_by_key(|p| p.interval);
    let mut reservations: BTreeMap<(Claimant, u32), VotedReservation> = BTreeMap::new();
    for RangeRow { claimant, nth, interval, first, last } in ranges {
        let empty = || VotedReservation {
            claimant: claimant.clone(),
            sequence: nth,
            intervals: Vec::new(),
            first_issued_at: first,
            last_issued_at: last,
        };
        let voted = reservations.entry((claimant.clone(), nth)).or_insert_with(empty);
        if voted.intervals.last() != Some(&interval) {
            voted.intervals.push(interval);
        }
    }
    reservations.into_values().collect()
}

fn time(row: &Row<'_>, index: usize) -> Result<UnixMillis, StoreError> {
    Ok(UnixMillis(column::<i64>(row, index)?.cast_unsigned()))
}
