//! Recent activity that the health model needs, and that cannot be read back from counters and histograms.

use crate::timings::Task;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The write latency is the median of this many commits, so that one slow group of write batches does not decide it.
const COMMITS_MAX: usize = 512;

/// Fewer commits than this say too little about the disk.
const COMMITS_MIN: usize = 5;

/// Older commits are ignored, so that a warning ends on an idle node too.
const COMMIT_AGE_MAX: Duration = Duration::from_secs(5 * 60);

/// The latest commits, and each background task's latest round.
#[derive(Default)]
pub struct Recent {
    commits: Mutex<VecDeque<(Instant, Duration)>>,
    rounds: Mutex<BTreeMap<&'static str, Instant>>,
}

impl Recent {
    pub(super) fn record_commit(&self, latency: Duration) {
        let mut commits = self.commits.lock();
        if commits.len() == COMMITS_MAX {
            commits.pop_front();
        }
        commits.push_back((Instant::now(), latency));
    }

    pub(super) fn record_round(&self, task: Task) {
        self.rounds.lock().insert(task.label(), Instant::now());
    }

    /// The median latency of the recent commits, if there were enough.
    pub fn write_latency(&self, now: Instant) -> Option<Duration> {
        let if_recent = |(at, latency): &(Instant, Duration)| (now <= *at + COMMIT_AGE_MAX).then_some(*latency);
        let mut latencies: Vec<_> = self.commits.lock().iter().filter_map(if_recent).collect();
        latencies.sort_unstable();
        latencies.get(latencies.len() / 2).copied().filter(|_| latencies.len() >= COMMITS_MIN)
    }

    /// When a task last completed a round.
    pub fn last_round(&self, task: Task) -> Option<Instant> {
        self.rounds.lock().get(task.label()).copied()
    }
}
