//! A liveness probe that distinguishes a slow peer from a hung one. A suspended process keeps its connections open but
//! sends nothing. A peer that does not respond therefore gets a cheap health check (`grpc.health.v1`, which older
//! software versions also serve).

use crate::timings::timings;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::transport::Channel;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// Wait for a response before the peer is probed. Most responses arrive within this time.
const PROBE_AFTER: Duration = Duration::from_millis(100);

/// The probe's timeout as a multiple of the peer's slowest recent response, so that an overloaded peer does not count
/// as hung.
const TIMEOUT_FACTOR: u32 = 3;

/// The half-life with which the recorded slowest response time decays.
const HALF_LIFE: Duration = Duration::from_secs(3);

/// How long a successful probe remains valid.
const ALIVE_FOR: Duration = Duration::from_secs(1);

/// The liveness probe of one peer, with the time and latency of its responses.
#[derive(Clone, Default)]
pub(super) struct LivenessProbe(Arc<Mutex<ProbeState>>);

#[derive(Default)]
struct ProbeState {
    /// When the peer last answered anything.
    last_response: Option<Instant>,
    /// How long the peer's slowest recent answer took.
    slowest: Duration,
    /// The start time of the health check in flight. There is at most one. It is never cancelled, because a peer closes
    /// a connection with many cancelled calls.
    probe_sent_at: Option<Instant>,
}

impl LivenessProbe {
    fn lock(&self) -> MutexGuard<'_, ProbeState> {
        self.0.lock()
    }

    /// Records a response to a call that was sent at `sent_at`.
    pub(super) fn record_response(&self, sent_at: Instant) {
        let mut state = self.lock();
        let now = Instant::now();
        state.slowest = state.slowest(now).max(now - sent_at);
        state.last_response = Some(now);
    }

    /// Completes once the peer counts as hung.
    pub(super) async fn wait_until_hung(&self, channel: &Channel) {
        sleep(PROBE_AFTER).await;
        loop {
            let sent_at = self.send_probe(channel);
            let timeout = self.lock().timeout(Instant::now());
            sleep_until(sent_at + timeout).await;
            let is_alive = self.lock().last_response.is_some_and(|last| last >= sent_at);
            if !is_alive {
                return;
            }
            sleep(ALIVE_FOR).await;
        }
    }

    /// Starts a health check unless one is in flight, and returns its start time.
    fn send_probe(&self, channel: &Channel) -> Instant {
        let mut state = self.lock();
        if let Some(since) = state.probe_sent_at {
            return since;
        }
        let since = Instant::now();
        state.probe_sent_at = Some(since);
        let probe = self.clone();
        let mut health = HealthClient::new(channel.clone());
        tokio::spawn(async move {
            let response = health.check(HealthCheckRequest { service: String::new() }).await;
            // Any response shows that the peer is alive. A connection failure does not.
            let is_alive = response.err().is_none_or(|status| std::error::Error::source(&status).is_none());
            let mut state = probe.lock();
            state.probe_sent_at = None;
            if is_alive {
                state.last_response = Some(Instant::now());
            }
        });
        since
    }
}

impl ProbeState {
    fn slowest(&self, now: Instant) -> Duration {
        let age = self.last_response.map_or(Duration::ZERO, |last| now - last);
        self.slowest.mul_f64(0.5_f64.powf(age.as_secs_f64() / HALF_LIFE.as_secs_f64()))
    }

    fn timeout(&self, now: Instant) -> Duration {
        (self.slowest(now) * TIMEOUT_FACTOR).clamp(timings().liveness_min, timings().liveness_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_grows_with_peer_latency_and_decays() {
        let now = Instant::now();
        let timeout =
            |slowest, age| ProbeState { last_response: Some(now), slowest, probe_sent_at: None }.timeout(now + age);
        assert_eq!(timeout(Duration::from_millis(20), Duration::ZERO), timings().liveness_min);
        assert_eq!(timeout(Duration::from_secs(1), Duration::ZERO), Duration::from_secs(3));
        assert_eq!(timeout(Duration::from_secs(60), Duration::ZERO), timings().liveness_max);
        assert_eq!(timeout(Duration::from_secs(1), 10 * HALF_LIFE), timings().liveness_min);
    }
}
