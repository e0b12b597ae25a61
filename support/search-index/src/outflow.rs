//! Outflow: the amounts that signed requests pay to others, per asset and time.
//!
//! `outflow` holds running sums per quarter of an hour, for each key and (with an empty key) for each tenant. Funding a
//! deposit address is summed apart, because that money leaves the key only with a later payment. The sums outlive the
//! requests that retention deletes, for as long as a query can reach them.

use crate::amount::{Sum, is_positive};
use crate::error::ActivityError;
use crate::index::Index;
use crate::ledger::{Booking, Spend};
use crate::particulars::{Flow, Total};
use crate::search::Scope;
use crate::state::State;
use crate::totals::{DAY_MS, Sign};
use rusqlite::{Connection, OptionalExtension as _, params};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::UnixMillis;

/// The resolution of the sums. Every time zone's offset from UTC is a multiple of it.
const QUARTER_MS: u64 = 15 * 60 * 1_000;

/// The most buckets of a query: 90 days and the current one.
const BUCKETS_MAX: usize = 91;

/// The longest period of a query. The extra day allows for changes of a time zone's offset.
const SPAN_MAX_MS: u64 = (BUCKETS_MAX as u64 + 1) * DAY_MS;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Outflow {
    /// One series for each chain and asset that has any outflow or funding.
    pub series: Vec<Series>,
    /// Set if payments before this time may be missing, because archived log entries have not been indexed yet.
    pub incomplete_before: Option<u64>,
}

/// The outflow of one asset on one chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Series {
    /// The chain's CAIP-2 ID; empty for bank payments.
    pub chain: String,
    /// The asset's symbol.
    pub asset: String,
    /// The buckets that have payments or funding, oldest first.
    pub buckets: Vec<Bucket>,
}

/// The payments that were signed between two boundaries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Bucket {
    /// The first boundary, in Unix milliseconds.
    pub start: u64,
    /// The exact sum of the payments that are reported as final.
    pub confirmed: String,
    /// The exact sum of the payments that are signed or sent.
    pub unconfirmed: String,
    /// The number of payments in both sums.
    pub count: i64,
    /// The exact sum that went to the keys' own deposit addresses. It is in neither of the other sums.
    pub funding: String,
}

#[derive(Clone, Copy, Default)]
struct Sums {
    confirmed: Sum,
    unconfirmed: Sum,
    count: i64,
    funding: Sum,
}

impl Sums {
    fn read(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self { confirmed: row.get(0)?, unconfirmed: row.get(1)?, count: row.get(2)?, funding: row.get(3)? })
    }

    fn apply(self, sign: Sign, other: Self) -> Self {
        Self {
            confirmed: sign.apply(self.confirmed, other.confirmed),
            unconfirmed: sign.apply(self.unconfirmed, other.unconfirmed),
            count: self.count + sign as i64 * other.count,
            funding: sign.apply(self.funding, other.funding),
        }
    }
}

/// Adds a request to the sums, or takes it out.
pub(crate) fn count(c: &Connection, spend: &Spend, booking: Booking, sign: Sign) -> Result<(), ActivityError> {
    let Spend { time, tenant, key, chain, totals, .. } = spend;
    let time = time - time % QUARTER_MS.cast_signed();
    let mut read = c.prepare_cached(
        "SELECT confirmed, unconfirmed, count, funding FROM outflow
         WHERE (tenant, key, time, chain, asset) = (?1, ?2, ?3, ?4, ?5)",
    )?;
    let mut write = c.prepare_cached("INSERT OR REPLACE INTO outflow VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)")?;

    for Total { flow, asset, amount, count } in totals.iter().filter(|one| booking.counts() && is_positive(&one.amount))
    {
        let amount = Sum::of(std::slice::from_ref(amount))?;
        let count = (*count).into();
        let change = match (flow, booking) {
            (Flow::Funding, _) => Sums { funding: amount, ..Sums::default() },
            (_, Booking::As(State::Final)) => Sums { confirmed: amount, count, ..Sums::default() },
            _ => Sums { unconfirmed: amount, count, ..Sums::default() },
        };
        for key in ["", key.as_str()] {
            let old = read.query_one(params![tenant, key, time, chain, asset], Sums::read).optional()?;
            let Sums { confirmed, unconfirmed, count, funding } = old.unwrap_or_default().apply(sign, change);
            write.execute(params![tenant, key, time, chain, asset, confirmed, unconfirmed, count, funding])?;
        }
    }
    Ok(())
}

/// Deletes what is too old for any query, given that the log has an entry from `now`.
pub(crate) fn prune(c: &Connection, now: UnixMillis) -> rusqlite::Result<()> {
    let horizon = now.0.saturating_sub(SPAN_MAX_MS).cast_signed();
    c.execute("DELETE FROM spend WHERE time < ?1 AND seq NOT IN (SELECT seq FROM request)", [horizon])?;
    c.execute("DELETE FROM outflow WHERE time < ?1", [horizon]).map(|_| ())
}

impl Index {
    /// Returns the outflow between consecutive `boundaries`, such as the midnights of the caller's time zone.
    ///
    /// A console user gets the outflow of the keys in their views. Requests that only asked their groups for approval
    /// are left out, because their sum would pass for the key's whole outflow.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn outflow(&self, scope: &Scope, boundaries: &[u64]) -> Result<Outflow, ActivityError> {
        let (since, until) = period(boundaries).ok_or(ActivityError::Filter {
            field: "boundaries",
            expected: "2 to 92 ascending times on a quarter of an hour, within 92 days",
        })?;
        let mut sums: BTreeMap<(String, String), BTreeMap<u64, Sums>> = BTreeMap::new();
        let mut query = self.connection.prepare_cached(
            "SELECT confirmed, unconfirmed, count, funding, time, chain, asset FROM outflow
             WHERE tenant = ?1 AND key = ?2 AND time >= ?3 AND time < ?4 AND (count > 0 OR length(funding) > 0)",
        )?;
        for (tenant, key) in self.outflow_sources(scope)? {
            let mut rows = query.query(params![tenant, key, since, until])?;
            while let Some(row) = rows.next()? {
                let time = row.get::<_, i64>(4)?.cast_unsigned();
                let start = boundaries.get(boundaries.partition_point(|start| *start <= time).saturating_sub(1));
                let series = sums.entry((row.get(5)?, row.get(6)?)).or_default();
                let bucket = series.entry(start.copied().unwrap_or_default()).or_default();
                *bucket = bucket.apply(Sign::Plus, Sums::read(row)?);
            }
        }
        let bucket = |(start, sums): (u64, Sums)| Bucket {
            start,
            confirmed: sums.confirmed.text(),
            unconfirmed: sums.unconfirmed.text(),
            count: sums.count,
            funding: sums.funding.text(),
        };
        let series = sums.into_iter().map(|((chain, asset), buckets)| Series {
            chain,
            asset,
            buckets: buckets.into_iter().map(bucket).collect(),
        });
        let incomplete_before =
            self.gaps()?.iter().map(|gap| gap.until.0).filter(|end| *end > since.cast_unsigned()).max();
        Ok(Outflow { series: series.collect(), incomplete_before })
    }

    /// The tenants and keys whose sums make up a scope, without overlap. An empty key stands for the whole tenant.
    fn outflow_sources(&self, scope: &Scope) -> rusqlite::Result<BTreeSet<(String, String)>> {
        let mut next_tenant = self.connection.prepare_cached("SELECT min(tenant) FROM outflow WHERE tenant > ?1")?;
        let mut sources = BTreeSet::new();
        let mut tenant = String::new();
        while let Some(next) = next_tenant.query_one([&tenant], |row| row.get::<_, Option<String>>(0))? {
            tenant = next;
            // The keys of each view of this tenant. `None` is all of them.
            let views: Vec<_> = match scope {
                Scope::All => vec![None],
                Scope::Tenant(own) => Vec::from_iter((own.as_str() == tenant).then_some(None)),
                Scope::ConsoleUser(access) => {
                    let covers = |view: &&tally_policy::View| {
                        view.tenants.as_ref().is_none_or(|all| all.iter().any(|one| one.as_str() == tenant))
                    };
                    access.views.iter().filter(covers).map(|view| view.keys.as_ref()).collect()
                }
            };
            if views.contains(&None) {
                sources.insert((tenant.clone(), String::new()));
            } else {
                sources.extend(views.into_iter().flatten().flatten().map(|key| (tenant.clone(), key.to_string())));
            }
        }
        Ok(sources)
    }
}

/// The first and the last boundary, if the boundaries are valid.
fn period(boundaries: &[u64]) -> Option<(i64, i64)> {
    let [since, .., until] = *boundaries else { return None };
    let is_valid = boundaries.len() <= BUCKETS_MAX + 1
        && boundaries.is_sorted_by(|earlier, later| earlier < later)
        && boundaries.iter().all(|time| time % QUARTER_MS == 0)
        && until - since <= SPAN_MAX_MS;
    i64::try_from(since).ok().zip(i64::try_from(until).ok()).filter(|_| is_valid)
}
