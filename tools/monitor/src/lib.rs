//! Probes, metrics and the log of clients that run as services, such as the agent and the collector.
//!
//! Does: answers `/healthz`, `/readyz` and `/metrics`, asks the nodes whether keys can be used, and writes a log that
//! never waits for its reader.
//!
//! Does not: send an intent, or authenticate a caller. No response names a key, a client or a node.

mod gauges;
mod listener;
pub mod log;
mod metrics;
mod readiness;

pub use gauges::{Gauges, Metric};
pub use listener::{bind, serve, serve_calls};
pub use metrics::Vitals;
pub use readiness::{Fault, Unready, check_cluster};

use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Method, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// How long a verdict is reused. It bounds the load that anonymous callers can put on the nodes.
const VERDICT_LIFETIME: Duration = Duration::from_secs(2);

/// The media type of plain text.
pub const TEXT: &str = "text/plain; charset=utf-8";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub type Response = http::Response<http_body_util::Full<hyper::body::Bytes>>;

/// A call of a monitoring system.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Probe {
    /// Whether the program answers. It asks no node, because a restart would not repair one.
    Liveness,
    /// Whether the program's keys can be used.
    Readiness,
    /// The metrics, for Prometheus.
    Metrics,
}

impl Probe {
    /// Returns `None` for any other call.
    pub fn of(method: &Method, path: &str) -> Option<Self> {
        match path {
            _ if method != Method::GET && method != Method::HEAD => None,
            "/healthz" => Some(Self::Liveness),
            "/readyz" => Some(Self::Readiness),
            "/metrics" => Some(Self::Metrics),
            _ => None,
        }
    }
}

/// A program's counters and its last readiness check. Clones share them.
#[derive(Clone)]
pub struct Monitor {
    program: &'static str,
    calls: metrics::Calls,
    last_check: Arc<Mutex<Check>>,
}

struct Check {
    verdict: Result<(), Fault>,
    expires_at: Instant,
    /// The earliest start of the next check.
    next_at: Instant,
}

impl Monitor {
    /// The program's name begins its log lines and, with underscores, the names of its metrics.
    pub fn new(program: &'static str) -> Self {
        let expired = Check { verdict: Ok(()), expires_at: Instant::now(), next_at: Instant::now() };
        Self { program, calls: metrics::Calls::new(), last_check: Arc::new(Mutex::new(expired)) }
    }

    /// Counts a call that the program has answered.
    pub fn count(&self, api: &'static str, status: StatusCode, duration: Duration) {
        self.calls.count(api, status, duration);
    }

    /// Runs `check`, unless there is a recent verdict. Logs each change, with the details that callers do not get.
    ///
    /// # Errors
    /// The reason why the program is not ready.
    pub async fn readiness(&self, check: impl Future<Output = Result<(), Fault>>) -> Result<(), Unready> {
        let mut last = self.last_check.lock().await;
        if last.expires_at <= Instant::now() {
            // A caller that hangs up cancels its check, which must not let the next one start sooner.
            sleep_until(last.next_at).await;
            last.next_at = Instant::now() + VERDICT_LIFETIME;
            let verdict = check.await;
            match &verdict {
                _ if verdict == last.verdict => (),
                Ok(()) => log::line(self.program, "ready again"),
                Err(Fault { reason, detail }) => {
                    log::line(self.program, format_args!("not ready: {}: {detail}", reason.as_str()));
                }
            }
            last.verdict = verdict;
            last.expires_at = Instant::now() + VERDICT_LIFETIME;
        }
        last.verdict.as_ref().copied().map_err(|fault| fault.reason)
    }

    /// Answers a probe. `check` is used as in [`Self::readiness`]. Only a call for the metrics awaits `gauges`.
    pub async fn respond(
        &self,
        probe: Probe,
        check: impl Future<Output = Result<(), Fault>>,
        vitals: Vitals,
        gauges: impl Future<Output = Gauges>,
    ) -> Response {
        if probe == Probe::Liveness {
            return response(StatusCode::OK, TEXT, "alive\n".into());
        }
        match (probe, self.readiness(check).await) {
            (Probe::Metrics, verdict) => {
                let text = self.calls.encode(self.program, verdict.is_ok(), &vitals, gauges.await);
                response(StatusCode::OK, OPEN_METRICS, text.into())
            }
            (_, Ok(())) => response(StatusCode::OK, TEXT, "ready\n".into()),
            (_, Err(reason)) => {
                response(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{}\n", reason.as_str()).into())
            }
        }
    }
}

/// Builds a response that no cache may store.
pub fn response(status: StatusCode, media_type: &'static str, body: hyper::body::Bytes) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
