//! The total units reserved in a limit bucket, counting each claimant's largest reservation. The sum is maintained
//! incrementally, so that no write needs to read the whole bucket.

use super::{near_from, of, together, whole as pieces};
use crate::sql::{all, column};
use rusqlite::{Connection, Params, params};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::claim::{Claimant, Units, Voted, horizon_ms, most};
use tally_domain::ports::store::StoreError;
use tally_domain::{Digest, LineClaim, LineId, UnixMillis};

/// Computes the sum with one scan of the whole bucket.
pub fn whole(c: &Connection, line: &LineId) -> Result<Units, StoreError> {
    let mut requests: BTreeMap<Digest, u128> = BTreeMap::new();
    for voted in together(pieces(c, line)?) {
        let units = voted.units();
        let most = requests.entry(voted.by.once).or_default();
        *most = units.max(*most);
    }
    Ok(requests.into_values().fold(Units::default(), Units::and))
}

/// Returns the units of claimants other than `by` that count at `at`. Starts from `all`, the sum over all claimants and
/// times.
pub fn of_others(
    c: &Connection,
    claim: &LineClaim,
    by: &Claimant,
    at: UnixMillis,
    all: Units,
) -> Result<u128, StoreError> {
    let (line, horizon) = (claim.line(), horizon_ms(claim.window_ms()));
    let sql = "SELECT once FROM claim WHERE line = ?1 AND last < ?2
               UNION SELECT once FROM claim WHERE line = ?1 AND last >= ?3 AND first >= ?3";
    let bounds = params![line.0.0, near_from(at, horizon), at.plus(horizon).0.cast_signed()];
    let mut apart = requests(c, sql, bounds)?;
    apart.remove(&by.once);
    let others = all.less(most(&of(c, &line, &by.once)?));
    let near = |voted: &Voted| voted.is_near(at, horizon);
    Ok(only(c, &line, apart, near, others)?.saturated())
}

/// Returns the sum without the reservations that were last issued before `forgotten`.
pub fn without_old(c: &Connection, line: &LineId, forgotten: UnixMillis, all: Units) -> Result<Units, StoreError> {
    let sql = "SELECT DISTINCT once FROM claim WHERE line = ?1 AND last < ?2";
    let old = requests(c, sql, params![line.0.0, forgotten.0.cast_signed()])?;
    only(c, line, old, |voted| voted.last >= forgotten, all)
}

/// Adjusts the sum so that, for these claimants, it includes only the reservations that `counts` accepts.
fn only(
    c: &Connection,
    line: &LineId,
    requests: BTreeSet<Digest>,
    counts: impl Fn(&Voted) -> bool,
    mut sum: Units,
) -> Result<Units, StoreError> {
    for request in requests {
        let claims = of(c, line, &request)?;
        sum = sum.less(most(&claims)).and(most(claims.iter().filter(|voted| counts(voted))));
    }
    Ok(sum)
}

fn requests(c: &Connection, sql: &str, bounds: impl Params) -> Result<BTreeSet<Digest>, StoreError> {
    Ok(all(c, sql, bounds, |row| Ok(Digest(column(row, 0)?)))?.into_iter().collect())
}
