//! A liveness probe that distinguishes a slow peer from a hung one. A suspended process keeps its connections open but
//! sends nothing. A peer that does not respond therefore gets a cheap health check (`grpc.health.v1`, which older
//! releases also serve).

use crate::timings::timings;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::transport::Channel;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// Wait for a response before the peer is probed. Most responses arrive within this time.
const WONDER_AFTER: Duration = Duration::from_millis(100);

/// The probe's timeout as a multiple of the peer's slowest recent response, so that an overloaded peer does not count
/// as hung.
const PATIENCE_TIMES: u32 = 3;

/// The half-life with which the recorded slowest response time decays.
const HALF_LIFE: Duration = Duration::from_secs(3);

/// How long a successful probe remains valid.
const ALIVE_FOR: Duration = Duration::from_secs(1);

/// The liveness probe of one peer, with the time and latency of its responses.
#[derive(Clone, Default)]
pub(super) struct Pulse(Arc<Mutex<Heard>>);

#[derive(Default)]
struct Heard {
    /// When the peer last answered anything.
    last: Option<Instant>,
    /// How long the peer's slowest recent answer took.
    slowest: Duration,
    /// The start time of the health check in flight. There is at most one. It is never cancelled, because a peer closes
    /// a connection with many cancelled calls.
    asked: Option<Instant>,
}

impl Pulse {
    fn lock(&self) -> MutexGuard<'_, Heard> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a response to a call that was sent at `asked`.
    pub(super) fn answered(&self, asked: Instant) {
        let (mut heard, now) = (self.lock(), Instant::now());
        heard.slowest = heard.slowest(now).max(now - asked);
        heard.last = Some(now);
    }

    /// Completes once the peer counts as hung.
    pub(super) async fn hangs(&self, channel: Channel) {
        sleep(WONDER_AFTER).await;
        loop {
            let asked = self.ask(&channel);
            let patience = self.lock().patience(Instant::now());
            sleep_until(asked + patience).await;
            let lives = self.lock().last.is_some_and(|last| last >= asked);
            if !lives {
                return;
            }
            sleep(ALIVE_FOR).await;
        }
    }

    /// Starts a health check unless one is in flight, and returns its start time.
    fn ask(&self, channel: &Channel) -> Instant {
        let mut heard = self.lock();
        if let Some(since) = heard.asked {
            return since;
        }
        let since = Instant::now();
        heard.asked = Some(since);
        let (pulse, mut health) = (self.clone(), HealthClient::new(channel.clone()));
        tokio::spawn(async move {
            let answer = health.check(HealthCheckRequest { service: String::new() }).await;
            // Any response shows that the peer is alive. A connection failure does not.
            let lives = answer.err().is_none_or(|status| std::error::Error::source(&status).is_none());
            let mut heard = pulse.lock();
            heard.asked = None;
            if lives {
                heard.last = Some(Instant::now());
            }
        });
        since
    }
}

impl Heard {
    fn slowest(&self, now: Instant) -> Duration {
        let age = self.last.map_or(Duration::ZERO, |last| now - last);
        self.slowest.mul_f64(0.5_f64.powf(age.as_secs_f64() / HALF_LIFE.as_secs_f64()))
    }

    fn patience(&self, now: Instant) -> Duration {
        (self.slowest(now) * PATIENCE_TIMES).clamp(timings().liveness_min, timings().liveness_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_grows_with_peer_latency_and_decays() {
        let now = Instant::now();
        let patience = |slowest, age| Heard { last: Some(now), slowest, asked: None }.patience(now + age);
        assert_eq!(patience(Duration::from_millis(20), Duration::ZERO), timings().liveness_min);
        assert_eq!(patience(Duration::from_secs(1), Duration::ZERO), Duration::from_secs(3));
        assert_eq!(patience(Duration::from_secs(60), Duration::ZERO), timings().liveness_max);
        assert_eq!(patience(Duration::from_secs(1), 10 * HALF_LIFE), timings().liveness_min);
    }
}
