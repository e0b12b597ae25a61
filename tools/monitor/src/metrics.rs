//! The metrics of all programs. Each label is a constant or an HTTP status, so no caller can add a series.

use crate::{Gauges, log};
use http::StatusCode;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use std::time::Duration;
use tally_domain::UnixMillis;

/// From a signature in a nearby HSM to the SDK's last retry.
const BUCKET_SECONDS: [f64; 10] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0, 45.0];

type Label = [(&'static str, &'static str); 1];

/// The values that a program reports about its current files.
pub struct Vitals {
    /// When the profile's certificate expires.
    pub client_expiry: Option<UnixMillis>,
    /// When the listener's certificate expires, if it has one.
    pub listener_expiry: Option<UnixMillis>,
    /// The number of reloads that were refused.
    pub reload_failures: u64,
    /// Whether no refused file or configuration is outstanding.
    pub is_current: bool,
}

#[derive(Clone)]
pub(crate) struct Calls {
    counts: Family<[(&'static str, String); 2], Counter>,
    durations: Family<Label, Histogram>,
}

impl Calls {
    pub(crate) fn new() -> Self {
        let histogram: fn() -> Histogram = || Histogram::new(BUCKET_SECONDS);
        Self { counts: Family::default(), durations: Family::new_with_constructor(histogram) }
    }

    pub(crate) fn count(&self, api: &'static str, status: StatusCode, duration: Duration) {
        self.counts.get_or_create(&[("api", api.into()), ("status", status.as_str().into())]).inc();
        self.durations.get_or_create(&[("api", api)]).observe(duration.as_secs_f64());
    }

    /// Returns all metrics of the program, as text.
    pub(crate) fn encode(&self, program: &str, is_ready: bool, vitals: &Vitals, gauges: Gauges) -> String {
        let expiries = Family::<Label, Gauge>::default();
        for (certificate, expiry) in [("client", vitals.client_expiry), ("listener", vitals.listener_expiry)] {
            if let Some(expiry) = expiry {
                expiries.get_or_create(&[("certificate", certificate)]).set((expiry.0 / 1_000).cast_signed());
            }
        }
        let flag = |is_set: bool| ConstGauge::new(i64::from(is_set));
        let mut all = gauges.into_registry();
        let registry = all.sub_registry_with_prefix(program.replace([' ', '-'], "_"));
        registry.register("ready", "Whether the keys can be used", flag(is_ready));
        registry.register("calls", "Answered calls", self.counts.clone());
        registry.register("call_duration_seconds", "The time to answer a call", self.durations.clone());
        registry.register("certificate_expiry_timestamp_seconds", "When a certificate in use expires", expiries);
        registry.register("reload_failures", "Refused reloads", ConstCounter::new(vitals.reload_failures));
        registry.register("reload_ok", "Whether no refused file is outstanding", flag(vitals.is_current));
        registry.register("log_lines_dropped", "Log lines that were lost", ConstCounter::new(log::dropped()));
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &all);
        text
    }
}
