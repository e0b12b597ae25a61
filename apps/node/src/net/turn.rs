//! Measures the CPU time and the wait time of a CPU burst, which is one stretch of a session's computation. The wait time
//! covers the time until a thread picks the burst up, and any time during which that thread is descheduled.

use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};

/// A burst that is queued and has not started.
pub struct Turn(Instant);

/// A burst that has begun, on the thread that began it.
pub struct Running {
    asked: Instant,
    spent_before: Duration,
}

/// How long bursts took.
#[derive(Debug, Default, Clone, Copy)]
pub struct Took {
    /// Time on a processor.
    pub ran: Duration,
    /// Time waiting for a processor.
    pub waited: Duration,
}

impl Turn {
    /// Marks a burst as queued now.
    pub fn begin() -> Self {
        Self(Instant::now())
    }

    /// Begins the burst on this thread.
    pub fn runs(self) -> Running {
        Running { asked: self.0, spent_before: spent() }
    }
}

impl Running {
    /// Ends the burst.
    pub fn ends(self) -> Took {
        let ran = spent().saturating_sub(self.spent_before);
        Took { ran, waited: self.asked.elapsed().saturating_sub(ran) }
    }
}

/// The processor time that this thread has used.
fn spent() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
