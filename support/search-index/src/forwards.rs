//! The card forwards that this node has sent, per token domain and route.
//!
//! `forward` has a row for each such request, with the token domain as its `key`. Triggers count the rows in
//! `forward_total`, so the counts cover the requests that retention has not deleted.

use crate::conditions::Conditions;
use crate::error::ActivityError;
use crate::event::IndexEvent;
use crate::index::Index;
use crate::particulars::Particulars;
use crate::search::Scope;
use rusqlite::{Connection, Row, params, params_from_iter};
use serde::Serialize;
use tally_events::Kind;

/// The number of a route's latest forwards that are listed. A search finds the others.
const LATEST_MAX: u32 = 5;

/// The number of a route's forwards in doubt that are listed. Each needs an inquiry at the processor.
const IN_DOUBT_MAX: u32 = 20;

/// The forwards of one token domain over one route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RouteForwards {
    pub tenant: String,
    pub domain: String,
    pub route: String,
    /// The number of forwards with each result.
    pub counts: Vec<ForwardCount>,
    /// The latest forwards, newest first.
    pub latest: Vec<Forward>,
    /// The latest forwards in doubt, newest first.
    pub in_doubt: Vec<Forward>,
}

/// The number of forwards with one result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ForwardCount {
    /// `answered`, `in_doubt`, or `no_response` while the log has neither.
    pub result: String,
    /// The HTTP status of an answer.
    pub status: Option<u16>,
    pub count: i64,
}

/// One forward. It names neither the card nor its token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Forward {
    /// The request's ID, in hex.
    pub id: String,
    /// The time of its result, in Unix milliseconds.
    pub time: i64,
    pub client: String,
    /// As [`ForwardCount::result`].
    pub result: String,
    /// The HTTP status of an answer.
    pub status: Option<u16>,
    /// The amount; empty if the route has none.
    pub amount: String,
    pub currency: String,
}

/// Records the result of a forward. Ignores any other event.
pub(crate) fn record(c: &Connection, seq: i64, event: &IndexEvent) -> rusqlite::Result<()> {
    let result = match event.kind {
        Kind::ForwardSent => "no_response",
        Kind::ForwardAnswered => "answered",
        Kind::ForwardInDoubt => "in_doubt",
        _ => return Ok(()),
    };
    // The start of a forward can be indexed after its result, if it was in the archive.
    if event.kind != Kind::ForwardSent {
        c.prepare_cached("DELETE FROM forward WHERE seq = ?1")?.execute([seq])?;
    }
    let sql = "INSERT INTO forward SELECT seq, request.tenant, key, subject, ?2, ?3, ?4
               FROM request JOIN detail USING (seq) WHERE seq = ?1 ON CONFLICT DO NOTHING";
    let status = event.display("status").parse::<u16>().unwrap_or(0);
    c.prepare_cached(sql)?.execute(params![seq, event.time.0.cast_signed(), result, status]).map(|_| ())
}

impl Index {
    /// Returns the forwards of each route that has any. A console user gets those of the domains in their views.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn forwards(&self, scope: &Scope) -> Result<Vec<RouteForwards>, ActivityError> {
        let mut conditions = Conditions::default();
        let visible = conditions.visibility(scope, "forward_total");
        let mut query = self.connection.prepare_cached(&format!(
            "SELECT tenant, key, route, result, nullif(status, 0), count FROM forward_total
             WHERE count > 0 AND {visible} ORDER BY tenant, key, route, result, status"
        ))?;
        let mut routes: Vec<RouteForwards> = Vec::new();
        for row in query.query_map(params_from_iter(conditions.values), |row| row.try_into())? {
            let (tenant, domain, route, result, status, count): (String, String, String, _, _, _) = row?;
            let count = ForwardCount { result, status, count };
            match routes.last_mut() {
                Some(last) if (&last.tenant, &last.domain, &last.route) == (&tenant, &domain, &route) => {
                    last.counts.push(count);
                }
                _ => {
                    let name = [tenant.as_str(), domain.as_str(), route.as_str()];
                    let latest = self.latest_forwards(name, "1", LATEST_MAX)?;
                    let in_doubt = self.latest_forwards(name, "result = 'in_doubt'", IN_DOUBT_MAX)?;
                    routes.push(RouteForwards { tenant, domain, route, counts: vec![count], latest, in_doubt });
                }
            }
        }
        Ok(routes)
    }

    fn latest_forwards(&self, route: [&str; 3], condition: &str, limit: u32) -> rusqlite::Result<Vec<Forward>> {
        let forward = |row: &Row<'_>| {
            let (id, time, client, result, status, Particulars { totals, .. }) = row.try_into()?;
            let (amount, currency) = totals.into_iter().next().map(|one| (one.amount, one.asset)).unwrap_or_default();
            Ok(Forward { id, time, client, result, status, amount, currency })
        };
        let mut query = self.connection.prepare_cached(&format!(
            "SELECT id, time, client, result, nullif(status, 0), particulars FROM forward CROSS JOIN detail USING (seq)
             WHERE forward.tenant = ?1 AND key = ?2 AND route = ?3 AND {condition} ORDER BY forward.seq DESC LIMIT {limit}"
        ))?;
        query.query_map(route, forward)?.collect()
    }
}
