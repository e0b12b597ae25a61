//! Tells a slow peer from one that hangs. A peer that does not answer gets a health check, which costs it nothing
//! (`grpc.health.v1`, which older releases answer too). A process that is stopped keeps its connections open, and says
//! nothing on them.

use crate::timings::timings;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::transport::Channel;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// How long to wait for an answer before the peer is asked for a sign of life: most answers come within this.
const WONDER_AFTER: Duration = Duration::from_millis(100);

/// How many times its slowest recent answer a peer is waited for, so that an overloaded peer is not given up.
const PATIENCE_TIMES: u32 = 3;

/// How fast a slow answer is forgotten: it counts half after this.
const HALF_LIFE: Duration = Duration::from_secs(3);

/// How long a sign of life holds.
const ALIVE_FOR: Duration = Duration::from_secs(1);

/// When and how fast a peer has answered.
#[derive(Clone, Default)]
pub(super) struct Pulse(Arc<Mutex<Heard>>);

#[derive(Default)]
struct Heard {
    /// When the peer last answered anything.
    last: Option<Instant>,
    /// How long the peer's slowest recent answer took.
    slowest: Duration,
    /// Since when a health check is open. There is one at a time, and it is never cancelled: a peer closes a connection
    /// on which many calls are.
    asked: Option<Instant>,
}

impl Pulse {
    fn lock(&self) -> MutexGuard<'_, Heard> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes an answer to something that was asked at `asked`.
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

    /// Starts a health check unless one is open, and returns since when it is.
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
            // Any answer is a sign of life; a failed connection is none.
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
    fn who_answers_slowly_is_waited_for_longer_and_that_is_forgotten() {
        let now = Instant::now();
        let patience = |slowest, age| Heard { last: Some(now), slowest, asked: None }.patience(now + age);
        assert_eq!(patience(Duration::from_millis(20), Duration::ZERO), timings().liveness_min);
        assert_eq!(patience(Duration::from_secs(1), Duration::ZERO), Duration::from_secs(3));
        assert_eq!(patience(Duration::from_secs(60), Duration::ZERO), timings().liveness_max);
        assert_eq!(patience(Duration::from_secs(1), 10 * HALF_LIFE), timings().liveness_min);
    }
}
