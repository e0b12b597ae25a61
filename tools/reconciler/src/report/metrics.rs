//! The report of a follower as metrics. docs/reference/payment-metrics.md describes them.

use super::{Report, Verdict};
use crate::deposits::Deliveries;
use crate::state;
use crate::watcher::ChainStatus;
use rusqlite::Connection;
use tally_cli_support::clock::now;
use tally_monitor::{Gauges, Metric};

const VERDICT: Metric = Metric("tally_reconcile_verdict", "1 for the current verdict");
const DOUBTS: Metric = Metric("tally_reconcile_doubts", "Doubts that deserve an alert");
const LAST_PASS: Metric = Metric("tally_reconcile_last_pass_timestamp_seconds", "When these metrics were made");
const WAITING: Metric = Metric("tally_reconcile_deposits_waiting", "Deposits in final blocks that are held back");
const SEEN: Metric = Metric("tally_reconcile_deposits_seen", "Deposits that are seen and not final");
const REVIEWS: Metric = Metric("tally_reconcile_reviews", "All reviews in the state file");

impl Report {
    pub(crate) fn gauges(&self, deliveries: &Deliveries, db: &Connection) -> anyhow::Result<Gauges> {
        let verdict = match self.verdict(db)? {
            Verdict::Reconciled => "reconciled",
            Verdict::Findings => "findings",
            Verdict::Unknown => "unknown",
        };
        let mut gauges = deliveries.backlogs.clone();
        gauges.set(VERDICT, &[("verdict", verdict)], 1.0);
        gauges.set(DOUBTS, &[], self.alerting_doubts().len() as f64);
        gauges.set(LAST_PASS, &[], (now().0 / 1_000) as f64);

        for ChainStatus { id, coverage, .. } in &self.chains {
            let query = "SELECT count(*) FROM deposits WHERE chain = ? AND is_final = 0";
            gauges.set(SEEN, &[("chain", id.as_str())], db.query_row(query, [id], |row| row.get(0))?);
            for (wait, count) in &coverage.waiting_deposits {
                gauges.set(WAITING, &[("chain", id.as_str()), ("reason", wait.code())], *count as f64);
            }
            coverage.lags.iter().for_each(|(endpoint, lag)| gauges.set_endpoint(id, endpoint, *lag));
        }

        let query = "SELECT body ->> '$.data.cause', count(*) FROM deposit_events WHERE instr(id, 'review') GROUP BY 1";
        for (cause, count) in state::select::<(String, f64)>(db, query, [], |row| Ok(row.try_into()?))? {
            gauges.set(REVIEWS, &[("cause", cause.as_str())], count);
        }
        Ok(gauges)
    }
}
