//! Measures the CPU time and the wait time of a CPU burst, which is one stretch of a session's computation. The wait
//! time covers the time until a thread picks the burst up, and any time during which that thread is descheduled.

use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};

/// A burst that is queued and has not started.
pub struct QueuedBurst(Instant);

/// A burst that has begun, on the thread that began it.
pub struct RunningBurst {
    queued_at: Instant,
    cpu_time_before: Duration,
}

/// How long bursts took.
#[derive(Debug, Default, Clone, Copy)]
pub struct BurstTiming {
    pub cpu_time: Duration,
    /// Time waiting for a processor.
    pub wait_time: Duration,
}

impl QueuedBurst {
    /// Marks a burst as queued now.
    pub fn new() -> Self {
        Self(Instant::now())
    }

    /// Begins the burst on this thread.
    pub fn start(self) -> RunningBurst {
        RunningBurst { queued_at: self.0, cpu_time_before: thread_cpu_time() }
    }
}

impl RunningBurst {
    pub fn finish(self) -> BurstTiming {
        let cpu_time = thread_cpu_time().saturating_sub(self.cpu_time_before);
        BurstTiming { cpu_time, wait_time: self.queued_at.elapsed().saturating_sub(cpu_time) }
    }
}

/// The processor time that this thread has used.
fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
