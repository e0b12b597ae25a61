//! The sender's probes and metrics. docs/reference/payment-metrics.md describes them.

use crate::config::NATIVE_DECIMALS;
use crate::outbox::{Outbox, Unpaid};
use crate::sender::Sender;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tally_cli_support::clock::now;
use tally_monitor::{Gauges, Metric, Monitor, Vitals, check_cluster};
use tokio::net::TcpListener;

const PAYMENTS: Metric = Metric("tally_send_payments", "Payments and steps of sweeps that are not paid");
const OLDEST: Metric = Metric("tally_send_oldest_payment_seconds", "The age of the oldest one that is not final");
const UNSWEPT: Metric = Metric("tally_send_unswept_addresses", "Deposit addresses whose balance stays");
const GAS_TANK: Metric = Metric("tally_send_gas_tank_coins", "The native coin at the address that pays for gas");
const PROBLEM: Metric = Metric("tally_send_problem", "Whether a problem has held up the last pass");
const LAST_PASS: Metric = Metric("tally_send_last_pass_timestamp_seconds", "When the last pass ended");

/// What the driver and the sweeper have last seen, so that a scrape calls no endpoint.
#[derive(Default)]
pub(crate) struct Observed {
    gauges: Mutex<Gauges>,
    unswept_by_reason: Mutex<BTreeMap<String, u64>>,
}

impl Observed {
    pub(crate) fn record_pass(&self, has_problem: bool) {
        let mut gauges = self.gauges.lock();
        gauges.set(PROBLEM, &[], has_problem.into());
        gauges.set(LAST_PASS, &[], (now().0 / 1_000) as f64);
    }

    pub(crate) fn record_gas_tank(&self, wei: u128) {
        self.gauges.lock().set(GAS_TANK, &[], wei as f64 / 10_f64.powi(NATIVE_DECIMALS.into()));
    }

    pub(crate) fn record_sweeps(&self, unswept_by_reason: BTreeMap<String, u64>) {
        *self.unswept_by_reason.lock() = unswept_by_reason;
    }
}

impl Sender {
    /// The metrics of payments, sweeps and endpoints.
    pub async fn gauges(&self) -> Gauges {
        let unpaid = self.with_outbox(Outbox::unpaid).await;
        let settings = self.settings.get();
        let mut gauges = settings.observed.gauges.lock().clone();
        if unpaid.is_err() {
            gauges.set(PROBLEM, &[], 1.0);
        }

        for Unpaid { kind, state, reason, count, open_since_ms } in unpaid.unwrap_or_default() {
            let labels = [("kind", kind.as_str()), ("state", state.as_str()), ("reason", reason.as_str())];
            gauges.set(PAYMENTS, &labels, count.into());
            if let Some(since) = open_since_ms {
                gauges.set(OLDEST, &labels, (now().minus(since.cast_unsigned()).0 / 1_000) as f64);
            }
        }
        for (reason, count) in settings.observed.unswept_by_reason.lock().iter() {
            gauges.set(UNSWEPT, &[("reason", reason.as_str())], *count as f64);
        }
        for (endpoint, lag) in settings.chain.get().lags() {
            gauges.set_endpoint(&settings.config.chain(), &endpoint, lag);
        }
        gauges
    }

    /// Never completes.
    pub(crate) async fn serve_probes(&self, listener: Option<TcpListener>) {
        let Some(listener) = listener else { return std::future::pending().await };
        let monitor = &Monitor::new("tally send");
        let respond = |probe| async move {
            let (client, key) = self.signer();
            let vitals = Vitals {
                client_expiry: client.certificate_expiry(),
                listener_expiry: None,
                reload_failures: self.reloads.failures(),
                is_current: self.reloads.is_current(),
            };
            monitor.respond(probe, Box::pin(check_cluster(&client, &[key], &[])), vitals, self.gauges()).await
        };
        tally_monitor::serve(listener, respond).await;
    }
}
