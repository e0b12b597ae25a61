//! The metrics of a program's own work, as they are at one moment.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

/// Far more than our own labels give. It stops a faulty node that invents reasons.
const SERIES_MAX: usize = 1_000;

/// Longer than any reason, and than any name in a configuration.
const LABEL_MAX_CHARS: usize = 128;

const ENDPOINT_UP: Metric = Metric("tally_endpoint_up", "Whether a chain's endpoint answers");
const ENDPOINT_LAG: Metric = Metric("tally_endpoint_lag_blocks", "How far its head is behind the highest one");

type Labels = Vec<(&'static str, String)>;

/// A gauge's whole name, which is the same in every program, and its help text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Metric(pub &'static str, pub &'static str);

#[derive(Clone, Default)]
pub struct Gauges(BTreeMap<Metric, BTreeMap<Labels, f64>>);

impl Gauges {
    /// Sets one series.
    pub fn set(&mut self, metric: Metric, labels: &[(&'static str, &str)], value: f64) {
        let labels = labels.iter().map(|(name, text)| (*name, plain(text))).collect();
        self.0.entry(metric).or_default().insert(labels, value);
    }

    /// Describes a chain's endpoint. One without a lag has not answered.
    pub fn set_endpoint(&mut self, chain: &str, endpoint: &str, lag: Option<u64>) {
        let labels = [("chain", chain), ("endpoint", endpoint)];
        self.set(ENDPOINT_UP, &labels, lag.is_some().into());
        if let Some(blocks) = lag {
            self.set(ENDPOINT_LAG, &labels, blocks as f64);
        }
    }

    pub(crate) fn into_registry(self) -> Registry {
        let mut registry = Registry::default();
        for (Metric(name, help), series) in self.0 {
            let family = Family::<Labels, Gauge<f64, AtomicU64>>::default();
            for (labels, value) in series.into_iter().take(SERIES_MAX) {
                family.get_or_create(&labels).set(value);
            }
            registry.register(name, help, family);
        }
        registry
    }
}

/// The encoder escapes nothing, so a quote could forge a series.
fn plain(text: &str) -> String {
    text.chars().filter(|c| c.is_ascii_alphanumeric() || " ._-:".contains(*c)).take(LABEL_MAX_CHARS).collect()
}
