//! The total units reserved in a limit bucket, counting each claimant's largest reservation. The sum is maintained
//! incrementally, so that no write needs to read the whole bucket.
//!
//! In the SQL, `line` is a limit bucket and a `claim` row is one reserved range. `once` is the claimant's exclusion
//! key, which identifies the one-time event that the reservation covers. `first` and `last` are the times at which the
//! reservation was first and last issued. The horizon is the span, derived from the limit's window, within which two
//! reservations count against the same budget.

use super::{all_ranges, claimant_reservations, counts_from, group_ranges};
use crate::sql::{all, column, run};
use rusqlite::{Connection, Params, params};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::reservation::{Claimant, Units, VotedReservation, horizon_ms, largest_reservation};
use tally_domain::{BucketId, BucketReservation, Digest, UnixMillis};
use tally_ports::store::StoreError;

/// Computes the sum with one scan of the whole bucket.
pub fn recompute(c: &Connection, bucket: &BucketId) -> Result<Units, StoreError> {
    let mut largest_by_claimant: BTreeMap<Digest, u128> = BTreeMap::new();
    for voted in group_ranges(all_ranges(c, bucket)?) {
        let units = voted.units();
        let largest = largest_by_claimant.entry(voted.claimant.exclusion_key).or_default();
        *largest = units.max(*largest);
    }
    Ok(largest_by_claimant.into_values().fold(Units::default(), Units::plus))
}

/// Returns the units of claimants other than `claimant` that count at `at`. Starts from `total`, the sum over all
/// claimants and times.
pub fn reserved_by_others(
    c: &Connection,
    reservation: &BucketReservation,
    claimant: &Claimant,
    at: UnixMillis,
    total: Units,
) -> Result<u128, StoreError> {
    let bucket = reservation.bucket();
    let horizon = horizon_ms(reservation.window_ms());
    let sql = "SELECT once FROM claim WHERE line = ?1 AND last < ?2
               UNION SELECT once FROM claim WHERE line = ?1 AND last >= ?3 AND first >= ?3";
    let bounds = params![bucket.0.0, counts_from(at, horizon), at.plus(horizon).0.cast_signed()];
    let mut outside_window = exclusion_keys(c, sql, bounds)?;
    outside_window.remove(&claimant.exclusion_key);
    let others = total.minus(largest_reservation(&claimant_reservations(c, &bucket, &claimant.exclusion_key)?));
    let in_window = |voted: &VotedReservation| voted.is_within_horizon(at, horizon);
    Ok(count_only(c, &bucket, outside_window, in_window, others)?.saturated())
}

/// Deletes the reservations that were last issued before `pruned_before`, and returns the sum without them.
pub fn prune(c: &Connection, bucket: &BucketId, pruned_before: UnixMillis, total: Units) -> Result<Units, StoreError> {
    let bounds = params![bucket.0.0, pruned_before.0.cast_signed()];
    let pruned_claimants = exclusion_keys(c, "SELECT once FROM claim WHERE line = ?1 AND last < ?2", bounds)?;
    if pruned_claimants.is_empty() {
        return Ok(total);
    }
    let total = count_only(c, bucket, pruned_claimants, |voted| voted.last_issued_at >= pruned_before, total)?;
    run(c, "DELETE FROM claim WHERE line = ?1 AND last < ?2", bounds).map(|_| total)
}

/// Adjusts the sum so that, for these claimants, it includes only the reservations that `counts` accepts.
fn count_only(
    c: &Connection,
    bucket: &BucketId,
    exclusion_keys: BTreeSet<Digest>,
    counts: impl Fn(&VotedReservation) -> bool,
    mut sum: Units,
) -> Result<Units, StoreError> {
    for exclusion_key in exclusion_keys {
        let reservations = claimant_reservations(c, bucket, &exclusion_key)?;
        sum = sum
            .minus(largest_reservation(&reservations))
            .plus(largest_reservation(reservations.iter().filter(|voted| counts(voted))));
    }
    Ok(sum)
}

fn exclusion_keys(c: &Connection, sql: &str, bounds: impl Params) -> Result<BTreeSet<Digest>, StoreError> {
    Ok(all(c, sql, bounds, |row| Ok(Digest(column(row, 0)?)))?.into_iter().collect())
}
