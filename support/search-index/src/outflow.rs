//! Outflow: the amounts that signed requests pay to others, per asset and time.
//!
//! `outflow` holds running sums per quarter of an hour, for each key and (with an empty key) for each tenant. A payment
//! belongs to the time of its signature.
//!
//! `spend` has a row for each signed request. Its *slot* is the nonce or coin that the transaction uses up. Only one
//! transaction of a slot can execute, so a fee increase must not count again. A request counts if it is reported as
//! final. In a slot without such a request, the newest one counts that pays something and is not reported as failed.
//!
//! Both tables outlive the requests that retention deletes, for as long as a query can reach them.

use crate::amount::Sum;
use crate::error::ActivityError;
use crate::index::Index;
use crate::particulars::{Flow, Particulars, Total};
use crate::search::Scope;
use crate::state::State;
use crate::totals::DAY_MS;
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

/// The outflow in a period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Outflow {
    /// One series for each chain and asset that has any outflow.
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
    /// The buckets that have payments, oldest first.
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
}

#[derive(Clone, Copy, Default)]
struct Sums {
    confirmed: Sum,
    unconfirmed: Sum,
    count: i64,
}

impl Sums {
    fn read(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self { confirmed: row.get(0)?, unconfirmed: row.get(1)?, count: row.get(2)? })
    }

    fn plus(self, other: Self) -> Self {
        let confirmed = self.confirmed.plus(other.confirmed);
        let unconfirmed = self.unconfirmed.plus(other.unconfirmed);
        Self { confirmed, unconfirmed, count: self.count + other.count }
    }

    fn minus(self, other: Self) -> Self {
        let confirmed = self.confirmed.minus(other.confirmed);
        Self { confirmed, unconfirmed: self.unconfirmed.minus(other.unconfirmed), count: self.count - other.count }
    }
}

/// A request that counts towards the sums.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Counted {
    seq: i64,
    is_confirmed: bool,
}

/// Updates the sums after a request has been signed, or its outcome has been reported.
pub(crate) fn update(c: &Connection, seq: i64, state: State, time: UnixMillis) -> Result<(), ActivityError> {
    let sql = "SELECT request.tenant, key, exclusion, particulars FROM request JOIN detail USING (seq) WHERE seq = ?1";
    let (tenant, key, exclusion, Particulars { chain, mut totals, .. }): (String, String, Option<String>, _) =
        c.prepare_cached(sql)?.query_one([seq], |row| row.try_into())?;
    totals.retain(|total| total.flow == Flow::Out && total.amount.contains(|digit| ('1'..='9').contains(&digit)));
    let slot = match exclusion {
        Some(exclusion) => format!("{tenant} {key} {chain} {exclusion}"),
        None if totals.is_empty() => return Ok(()),
        None => seq.to_string(),
    };
    let standing = match state {
        State::Final => "final",
        State::Unpaid => "failed",
        // A cancellation displaces a payment only when it is final, because the payment may still win.
        _ if totals.is_empty() => "empty",
        _ => "open",
    };
    let before = counted(c, &slot, seq)?;
    let sql = "INSERT INTO spend VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8) ON CONFLICT DO UPDATE SET standing = ?3";
    let time = (time.0 - time.0 % QUARTER_MS).cast_signed();
    let totals = serde_json::json!(totals).to_string();
    c.prepare_cached(sql)?.execute(params![seq, slot, standing, time, tenant, key, chain, totals])?;
    let after = counted(c, &slot, seq)?;
    if before != after {
        before.into_iter().try_for_each(|request| adjust(c, request, Sums::minus))?;
        after.into_iter().try_for_each(|request| adjust(c, request, Sums::plus))?;
    }
    Ok(())
}

/// The request of a slot that counts, among those that a change of request `seq` can affect.
fn counted(c: &Connection, slot: &str, seq: i64) -> rusqlite::Result<Option<Counted>> {
    let sql = "SELECT EXISTS (SELECT 1 FROM spend WHERE seq = ?2 AND standing = 'final'),
                      EXISTS (SELECT 1 FROM spend WHERE slot = ?1 AND standing = 'final'),
                      (SELECT max(seq) FROM spend WHERE slot = ?1 AND standing = 'open')";
    let (is_final, slot_has_final, newest_open): (bool, bool, Option<i64>) =
        c.prepare_cached(sql)?.query_one(params![slot, seq], |row| row.try_into())?;
    let seq = if slot_has_final { is_final.then_some(seq) } else { newest_open };
    Ok(seq.map(|seq| Counted { seq, is_confirmed: is_final }))
}

/// Whether a request is signed but does not count, because another one of its slot does.
pub(crate) fn is_replaced(c: &Connection, seq: i64) -> rusqlite::Result<bool> {
    let mut find = c.prepare_cached("SELECT slot FROM spend WHERE seq = ?1 AND standing = 'open'")?;
    let Some(slot) = find.query_one([seq], |row| row.get::<_, String>(0)).optional()? else { return Ok(false) };
    Ok(counted(c, &slot, seq)?.is_none_or(|request| request.seq != seq))
}

fn adjust(c: &Connection, request: Counted, operation: fn(Sums, Sums) -> Sums) -> Result<(), ActivityError> {
    let mut find = c.prepare_cached("SELECT time, tenant, key, chain, totals FROM spend WHERE seq = ?1")?;
    let (time, tenant, key, chain, totals): (i64, String, String, String, String) =
        find.query_one([request.seq], |row| row.try_into())?;
    let mut read = c.prepare_cached(
        "SELECT confirmed, unconfirmed, count FROM outflow WHERE (tenant, key, time, chain, asset) = (?1, ?2, ?3, ?4, ?5)",
    )?;
    let mut write = c.prepare_cached("INSERT OR REPLACE INTO outflow VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)")?;
    let totals: Vec<Total> = serde_json::from_str(&totals).map_err(|_| ActivityError::InvalidAmount)?;
    for Total { asset, amount, count, .. } in totals {
        let mut change = Sums { count: count.into(), ..Sums::default() };
        if request.is_confirmed { &mut change.confirmed } else { &mut change.unconfirmed }.add(&amount)?;
        for key in ["", key.as_str()] {
            let old = read.query_one(params![tenant, key, time, chain, asset], Sums::read).optional()?;
            let Sums { confirmed, unconfirmed, count } = operation(old.unwrap_or_default(), change);
            write.execute(params![tenant, key, time, chain, asset, confirmed, unconfirmed, count])?;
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
            "SELECT confirmed, unconfirmed, count, time, chain, asset FROM outflow
             WHERE tenant = ?1 AND key = ?2 AND time >= ?3 AND time < ?4 AND count > 0",
        )?;
        for (tenant, key) in self.outflow_sources(scope)? {
            let mut rows = query.query(params![tenant, key, since, until])?;
            while let Some(row) = rows.next()? {
                let time = row.get::<_, i64>(3)?.cast_unsigned();
                let start = boundaries.get(boundaries.partition_point(|start| *start <= time).saturating_sub(1));
                let series = sums.entry((row.get(4)?, row.get(5)?)).or_default();
                let bucket = series.entry(start.copied().unwrap_or_default()).or_default();
                *bucket = bucket.plus(Sums::read(row)?);
            }
        }
        let bucket = |(start, sums): (u64, Sums)| Bucket {
            start,
            confirmed: sums.confirmed.text(),
            unconfirmed: sums.unconfirmed.text(),
            count: sums.count,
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
