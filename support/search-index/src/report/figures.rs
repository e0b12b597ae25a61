//! Reads the figures of a report.
//!
//! Whole days come from the daily totals. Events in the parts of days at both ends of the period are added to them, and
//! events that were logged after the report's checkpoint are subtracted.

use super::Period;
use super::money::{ALL, Group, Payments};
use crate::conditions::Conditions;
use crate::error::ActivityError;
use crate::particulars::Particulars;
use crate::search::Scope;
use crate::totals::{DAY_MS, Paid, Sign};
use rusqlite::{Connection, Row, params_from_iter};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// Events that are counted together.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EventGroup {
    /// The start of their day.
    pub(super) day: i64,
    pub(super) kind: String,
    pub(super) actor: String,
    pub(super) detail: String,
}

/// Whether to read further rows.
type Visited = Result<ControlFlow<()>, ActivityError>;

/// An event that belongs to no request, such as a change of the policy.
pub(super) struct Change {
    /// The position of the event's entry in the audit log.
    pub(super) entry: i64,
    pub(super) time: i64,
    pub(super) kind: String,
    pub(super) key: Option<String>,
    pub(super) actor: String,
    pub(super) detail: String,
    /// Who asked for it, if this node has the request and the reader may see it.
    pub(super) requester: Option<String>,
}

/// The events that a report covers.
pub(super) struct Figures<'a> {
    connection: &'a Connection,
    scope: &'a Scope,
    since: i64,
    /// The start of the first whole day, and the end of the last one.
    days_since: i64,
    days_until: i64,
    until: i64,
    /// The number of log entries in the checkpoint.
    entries: i64,
}

impl<'a> Figures<'a> {
    pub(super) fn new(connection: &'a Connection, scope: &'a Scope, period: Period, entries: u64) -> Self {
        let since = period.since.0;
        let until = period.until.0;
        let days_since = since.checked_next_multiple_of(DAY_MS).unwrap_or(u64::MAX).min(until);
        let days_until = (until - until % DAY_MS).max(days_since);
        let [since, days_since, days_until, until, entries] =
            [since, days_since, days_until, until, entries].map(|n| i64::try_from(n).unwrap_or(i64::MAX));
        Self { connection, scope, since, days_since, days_until, until, entries }
    }

    /// The number of events in each group. No number is zero.
    pub(super) fn events(&self) -> Result<BTreeMap<EventGroup, i64>, ActivityError> {
        let mut counts = BTreeMap::new();
        let mut add = |sign: Sign, row: &Row<'_>| -> Visited {
            let (day, kind, actor, detail, count): (_, _, _, _, i64) = row.try_into()?;
            *counts.entry(EventGroup { day, kind, actor, detail }).or_default() += sign as i64 * count;
            Ok(ControlFlow::Continue(()))
        };
        for level in self.fewest_totals() {
            let select = "time, kind, who, detail, sum(count) FROM event_total";
            self.read_totals(select, level, "GROUP BY 1, 2, 3, 4", |row| add(Sign::Plus, row))?;
        }
        for (sign, condition) in self.corrections() {
            let select = format!("time / {DAY_MS} * {DAY_MS}, kind, who, detail, count(*) FROM counted_event");
            self.read_rows(&select, &condition, "GROUP BY 1, 2, 3, 4", |row| add(sign, row))?;
        }
        counts.retain(|_, count| *count > 0);
        Ok(counts)
    }

    /// The payments of each key. Returns `None` as soon as they make more than `rows_max` rows.
    pub(super) fn payments_by_key(&self, rows_max: usize) -> Result<Option<Payments>, ActivityError> {
        let mut payments = self.sum_payments(&[Level::Keys], "key", rows_max)?;
        let is_complete = payments.len() <= rows_max;
        payments.retain(|_, paid| paid.count > 0);
        Ok(is_complete.then_some(payments))
    }

    /// The payments of each tenant, with [`ALL`] as the key.
    pub(super) fn payments_by_tenant(&self) -> Result<Payments, ActivityError> {
        let mut payments = self.sum_payments(&self.fewest_totals(), &format!("'{ALL}'"), usize::MAX)?;
        payments.retain(|_, paid| paid.count > 0);
        Ok(payments)
    }

    /// `key` is the SQL expression of the key by which to group. Each query stops once there are over `rows_max` rows.
    fn sum_payments(&self, levels: &[Level], key: &str, rows_max: usize) -> Result<Payments, ActivityError> {
        let mut payments = Payments::new();
        let flow = |payments: &Payments| {
            if payments.len() > rows_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        for level in levels {
            let select = format!("count, amount, tenant, {key}, asset, state, flow FROM payment_total");
            self.read_totals(&select, *level, "AND count > 0", |row| {
                let [tenant, key, asset, state] = [row.get(2)?, row.get(3)?, row.get(4)?, row.get(5)?];
                payments
                    .entry(Group { tenant, key, asset, state, flow: row.get(6)? })
                    .or_default()
                    .apply(Sign::Plus, Paid::read(row)?);
                Ok(flow(&payments))
            })?;
        }
        for (sign, condition) in self.corrections() {
            self.read_rows(&format!("tenant, {key}, booked, particulars FROM signature"), &condition, "", |row| {
                let Particulars { totals, .. } = row.get(3)?;
                for total in totals.iter().filter(|total| total.flow.is_payment()) {
                    let [tenant, key, state] = [row.get(0)?, row.get(1)?, row.get(2)?];
                    let group = Group { tenant, key, asset: total.asset.clone(), state, flow: total.flow };
                    payments.entry(group).or_default().apply(sign, Paid::of(total)?);
                }
                Ok(flow(&payments))
            })?;
        }
        Ok(payments)
    }

    /// Calls `visit` with each change, oldest first.
    pub(super) fn changes(&self, mut visit: impl FnMut(Change)) -> Result<(), ActivityError> {
        let Self { since, until, entries, .. } = self;
        let mut conditions = Conditions::default();
        let visible = conditions.visibility(self.scope, "event");
        let sees_requester = conditions.visibility(self.scope, "requester");
        let sql = format!(
            "SELECT leaf, time, kind, key, who, detail,
                    (SELECT who FROM requester WHERE requester.leaf = event.leaf AND {sees_requester})
             FROM event INDEXED BY event_without_request
             WHERE seq IS NULL AND time >= {since} AND time < {until} AND leaf < {entries}
             AND ({visible} OR key IS NULL AND tenant IS NULL) ORDER BY time, rowid"
        );
        self.read(&sql, &conditions, |row| {
            let (entry, time, kind, key, actor, detail, requester) = row.try_into()?;
            visit(Change { entry, time, kind, key, actor, detail, requester });
            Ok(ControlFlow::Continue(()))
        })
    }

    /// The totals that together count each visible request once, in as few rows as possible.
    fn fewest_totals(&self) -> Vec<Level> {
        match self.scope {
            Scope::ConsoleUser(access) if access.views.iter().any(|view| view.keys.is_some()) => {
                vec![Level::Tenants, Level::NamedKeys]
            }
            _ => vec![Level::Tenants],
        }
    }

    /// The conditions on the single events that correct the totals. The `+` keeps SQLite from using the time index.
    fn corrections(&self) -> [(Sign, String); 3] {
        let Self { since, days_since, days_until, until, entries, .. } = self;
        [
            (Sign::Plus, format!("time >= {since} AND time < {days_since}")),
            (Sign::Plus, format!("time >= {days_until} AND time < {until}")),
            (Sign::Minus, format!("leaf >= {entries} AND +time >= {since} AND +time < {until}")),
        ]
    }

    fn read_totals(
        &self,
        select: &str,
        level: Level,
        tail: &str,
        visit: impl FnMut(&Row<'_>) -> Visited,
    ) -> Result<(), ActivityError> {
        let Self { days_since, days_until, .. } = self;
        let mut conditions = Conditions::default();
        let visible = conditions.visibility(self.scope, "request");
        let level = match level {
            Level::Tenants => "per_key = 0".to_owned(),
            Level::Keys => "per_key = 1".to_owned(),
            Level::NamedKeys => {
                format!("per_key = 1 AND NOT {}", conditions.visibility_as(self.scope, "request", "''"))
            }
        };
        let condition = format!("time >= {days_since} AND time < {days_until} AND {visible} AND {level}");
        self.read(&format!("SELECT {select} AS request WHERE {condition} {tail}"), &conditions, visit)
    }

    fn read_rows(
        &self,
        select: &str,
        condition: &str,
        tail: &str,
        visit: impl FnMut(&Row<'_>) -> Visited,
    ) -> Result<(), ActivityError> {
        let mut conditions = Conditions::default();
        let visible = conditions.visibility(self.scope, "request");
        self.read(&format!("SELECT {select} AS request WHERE {condition} AND {visible} {tail}"), &conditions, visit)
    }

    fn read(
        &self,
        sql: &str,
        conditions: &Conditions,
        mut visit: impl FnMut(&Row<'_>) -> Visited,
    ) -> Result<(), ActivityError> {
        let mut query = self.connection.prepare(sql)?;
        let mut rows = query.query(params_from_iter(&conditions.values))?;
        while let Some(row) = rows.next()? {
            if visit(row)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// A part of the daily totals.
#[derive(Clone, Copy)]
enum Level {
    /// The totals of tenants.
    Tenants,
    /// The totals of keys.
    Keys,
    /// The totals of those keys that a console user sees only because a view names them.
    NamedKeys,
}
