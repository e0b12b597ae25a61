//! A closed-loop load generator: each worker makes one call after another for a fixed time.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tally_client::{Client, ClientError};
use tokio::task::JoinSet;

/// The concurrency and duration of a run.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    pub workers: usize,
    pub time: Duration,
    /// Maximum number of calls across all workers.
    pub calls: Option<u64>,
}

impl Load {
    /// Creates a load that is limited only by time, and not by a number of calls.
    pub fn new(seconds: u64, workers: u16) -> Self {
        Self { workers: workers.into(), time: Duration::from_secs(seconds), calls: None }
    }
}

/// The latencies of successful calls and the counts of failed ones.
#[derive(Debug, Default)]
pub struct Measurement {
    latencies: Vec<Duration>,
    time: Duration,
    /// Error counts by label.
    pub errors: BTreeMap<String, u64>,
}

/// Makes calls until the time or call limit is reached. Workers start at different nodes, and each call gets a unique
/// number.
pub async fn run<F, Answer>(client: &Client, load: Load, call: F) -> Measurement
where
    F: Fn(Client, u64) -> Answer + Send + Sync + 'static,
    Answer: Future<Output = Result<(), ClientError>> + Send,
{
    let call = Arc::new(call);
    let numbers = Arc::new(AtomicU64::new(0));
    let start_time = Instant::now();
    let mut workers = JoinSet::new();
    for worker in 0..load.workers {
        let client = client.rotated(worker);
        let call = Arc::clone(&call);
        let numbers = Arc::clone(&numbers);
        workers.spawn(async move {
            let mut outcome = Measurement::default();
            while start_time.elapsed() < load.time {
                let number = numbers.fetch_add(1, Ordering::Relaxed);
                if load.calls.is_some_and(|calls| number >= calls) {
                    break;
                }
                let started = Instant::now();
                match call(client.clone(), number).await {
                    Ok(()) => outcome.latencies.push(started.elapsed()),
                    Err(error) => *outcome.errors.entry(super::error_label(&error)).or_default() += 1,
                }
            }
            outcome
        });
    }
    let mut all = Measurement::default();
    for outcome in workers.join_all().await {
        all.latencies.extend(outcome.latencies);
        for (reason, count) in outcome.errors {
            *all.errors.entry(reason).or_default() += count;
        }
    }
    all.time = start_time.elapsed();
    all.latencies.sort();
    all
}

impl Measurement {
    /// Number of successful calls.
    pub fn successes(&self) -> usize {
        self.latencies.len()
    }

    /// Successful calls per second.
    pub fn rate(&self) -> f64 {
        self.successes() as f64 / self.time.as_secs_f64().max(f64::MIN_POSITIVE)
    }

    /// Returns the nearest-rank `q` quantile of the latency of successful calls, or 0 if there are none.
    pub fn quantile_ms(&self, q: f64) -> f64 {
        let rank = (q * self.successes() as f64).ceil() as usize;
        self.latencies.get(rank.saturating_sub(1)).map_or(0.0, |latency| latency.as_secs_f64() * 1_000.0)
    }

    /// Formats the count, rate, latency quantiles and errors as JSON.
    pub fn to_json(&self) -> Value {
        json!({
            "done": self.successes(), "seconds": self.time.as_secs_f64(), "rate": self.rate(),
            "p50_ms": self.quantile_ms(0.5), "p90_ms": self.quantile_ms(0.9), "p99_ms": self.quantile_ms(0.99),
            "errors": self.errors,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_nearest_ranks() {
        let latencies = (1..=100).map(Duration::from_millis).collect();
        let outcome = Measurement { latencies, time: Duration::from_secs(2), errors: BTreeMap::new() };
        assert_eq!([0.01, 0.5, 0.9, 0.99, 1.0].map(|q| outcome.quantile_ms(q).round()), [1.0, 50.0, 90.0, 99.0, 100.0]);
        assert!((outcome.rate() - 50.0).abs() < 1e-9);
        assert_eq!(Measurement::default().quantile_ms(0.5).to_bits(), 0.0_f64.to_bits());
    }
}
