//! The node's metrics. Counting takes a lock for nanoseconds; gauges are read when a collector asks.

mod by_labels;
pub mod hsm;
pub mod names;
pub mod recent;

use crate::timings::Task;
use by_labels::ByLabels;
use names::{Kind, Metric, TABLE};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// Most series of one metric; further ones are counted together. Label values come from fixed sets, the roster and the
/// bundle, so that only many changes of bundles can reach this.
const SERIES_MAX: usize = 2_000;

/// The value of labels beyond [`SERIES_MAX`].
const OTHER: &str = "other";

/// Histogram buckets in seconds, from the duration of one HSM signature to the longest wait of a client.
const BUCKETS: [f64; 14] = [0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.25, 0.5, 1.0, 4.0, 20.0];

type Labels = Vec<(&'static str, String)>;
type Constructor<M> = fn() -> M;

pub struct Metrics {
    registry: Registry,
    counters: HashMap<&'static str, Series<Counter>>,
    gauges: HashMap<&'static str, Series<Gauge<f64, AtomicU64>>>,
    seconds: HashMap<&'static str, Series<Histogram>>,
    stages: ByLabels<Arc<Mutex<StageTotal>>>,
    recent: recent::Recent,
}

/// Number and total time of a stage's runs so far, which cannot be read back from a histogram.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StageTotal {
    pub count: u64,
    pub time: Duration,
}

struct Series<M> {
    family: Family<Labels, M, Constructor<M>>,
    /// The same series, because a lookup in `family` allocates every label value.
    known: ByLabels<M>,
    count: AtomicUsize,
}

impl<M: Clone> Series<M> {
    fn new(make: Constructor<M>) -> Self {
        Self { family: Family::new_with_constructor(make), known: ByLabels::default(), count: AtomicUsize::new(0) }
    }

    fn with_labels(&self, metric: &Metric, values: &[&str]) -> M {
        let series = |values: &[&str]| {
            let labels = metric.labels.iter().copied().zip(values.iter().map(|v| (*v).to_owned())).collect();
            self.family.get_or_create_owned(&labels)
        };
        self.known.get(values).unwrap_or_else(|| match self.count.fetch_add(1, Ordering::Relaxed) < SERIES_MAX {
            true => self.known.insert(values, series(values)),
            false => series(&vec![OTHER; metric.labels.len()]),
        })
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        let mut counters = HashMap::new();
        let mut gauges = HashMap::new();
        let mut seconds = HashMap::new();
        for metric in TABLE {
            // The library appends a counter's `_total` suffix and the help text's full stop.
            let name = metric.name.trim_end_matches("_total");
            let help = metric.help.trim_end_matches('.');
            match metric.kind {
                Kind::Counter => {
                    let series = Series::new(Counter::default as Constructor<_>);
                    registry.register(name, help, series.family.clone());
                    counters.insert(metric.name, series);
                }
                Kind::Gauge => {
                    let series = Series::new(Gauge::default as Constructor<_>);
                    registry.register(name, help, series.family.clone());
                    gauges.insert(metric.name, series);
                }
                Kind::Seconds => {
                    let series = Series::new((|| Histogram::new(BUCKETS)) as Constructor<_>);
                    registry.register(name, help, series.family.clone());
                    seconds.insert(metric.name, series);
                }
            }
        }
        Self { registry, counters, gauges, seconds, stages: ByLabels::default(), recent: recent::Recent::default() }
    }
}

impl Metrics {
    /// Adds one to a counter.
    pub fn count(&self, metric: &Metric, labels: &[&str]) {
        self.add(metric, labels, 1);
    }

    /// Counts a completed round of a background task.
    pub fn count_round(&self, task: Task) {
        self.count(&names::BACKGROUND_ROUNDS, &[task.label()]);
        self.recent.record_round(task);
    }

    /// The latest commits and rounds of background tasks.
    pub fn recent(&self) -> &recent::Recent {
        &self.recent
    }

    /// Adds `n` to a counter. Adding 0 makes the series appear, so that a rate over it is right from the first event.
    pub fn add(&self, metric: &Metric, labels: &[&str], n: u64) {
        if let Some(series) = self.counters.get(metric.name) {
            series.with_labels(metric, labels).inc_by(n);
        }
    }

    /// Raises a counter to a total that is counted elsewhere.
    pub fn raise_to(&self, metric: &Metric, labels: &[&str], total: u64) {
        if let Some(series) = self.counters.get(metric.name) {
            series.with_labels(metric, labels).inner().fetch_max(total, Ordering::Relaxed);
        }
    }

    pub fn set(&self, metric: &Metric, labels: &[&str], value: f64) {
        if let Some(series) = self.gauges.get(metric.name) {
            series.with_labels(metric, labels).set(value);
        }
    }

    /// Adds to a gauge, or subtracts from it.
    pub fn adjust(&self, metric: &Metric, labels: &[&str], by: f64) {
        if let Some(series) = self.gauges.get(metric.name) {
            series.with_labels(metric, labels).inc_by(by);
        }
    }

    /// Adds a duration to a histogram.
    pub fn observe(&self, metric: &Metric, labels: &[&str], time: Duration) {
        if let Some(series) = self.seconds.get(metric.name) {
            series.with_labels(metric, labels).observe(time.as_secs_f64());
        }
        if metric.name == names::COMMIT_SECONDS.name {
            self.recent.record_commit(time);
        }
        if metric.name == names::STAGE_SECONDS.name {
            let total = self.stages.get(labels).unwrap_or_else(|| self.stages.insert(labels, Arc::default()));
            let mut total = total.lock();
            total.count = total.count.saturating_add(1);
            total.time = total.time.saturating_add(time);
        }
    }

    /// Number and total time of the runs of each stage, by session and stage.
    pub fn stages(&self) -> BTreeMap<(String, String), StageTotal> {
        let entry = |(labels, total): (Vec<String>, Arc<Mutex<StageTotal>>)| {
            let [session, stage] = <[String; 2]>::try_from(labels).ok()?;
            Some(((session, stage), *total.lock()))
        };
        self.stages.all().into_iter().filter_map(entry).collect()
    }

    /// All metrics as text (OpenMetrics).
    pub fn render(&self) -> String {
        let mut text = String::new();
        // Writing to a string does not fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &self.registry);
        // The library writes `{}` for an empty label set, which some parsers reject.
        text.split_inclusive('\n')
            .flat_map(|line| match line.split_once('{') {
                Some((name, rest)) => rest.strip_prefix('}').map_or([line, ""], |value| [name, value]),
                None => [line, ""],
            })
            .collect()
    }
}

#[cfg(test)]
mod tests;
