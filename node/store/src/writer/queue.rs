//! The queue of the writer thread, which decides when a group commit begins.
//!
//! A transaction costs several times as much as one more write batch in it. Under load, the writer is therefore woken
//! only when the callers' [`Scheduler`] has run the other work that is ready. It never waits for work that has not
//! arrived.

use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Maximum number of queued write batches. A longer queue means that the disk is far behind, and it is better to fail
/// early.
const QUEUE_MAX: usize = 1024;

/// Maximum number of write batches per transaction. This amortizes the fsync while bounding how many batches one
/// failure affects.
const GROUP_MAX: usize = 256;

/// The longest that a free writer leaves a batch in the queue, even if the scheduler is overloaded or blocked.
const DEFERRAL_MAX: Duration = Duration::from_millis(10);

/// After this many consecutive groups of one batch, the writer is woken immediately again. A single caller has nobody
/// to share a commit with, and must not wait behind background work.
const LONE_GROUPS_MAX: u32 = 8;

/// How often an idle writer probes its disk, so that a fault or a recovery shows before the next request.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

pub const WRITER_DIED: &str = "the writing thread has died; restart the node";

/// The async runtime of the store's callers. Neither method may block.
pub trait Scheduler: Send + Sync {
    /// Drops `task` after the work that is ready now has run.
    fn defer(&self, task: Task);

    /// Drops `task` on a thread of the runtime, as soon as possible.
    fn spawn(&self, task: Task);
}

/// A short piece of the store's work. It runs when it is dropped, so a runtime that shuts down cannot lose it.
pub struct Task(Option<Box<dyn FnOnce() + Send>>);

impl Task {
    pub(super) fn new(work: impl FnOnce() + Send + 'static) -> Self {
        Self(Some(Box::new(work)))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if let Some(work) = self.0.take() {
            work();
        }
    }
}

/// What the writer thread does next.
pub enum Next {
    Write,
    Probe,
    Stop,
}

pub struct Queue<Job> {
    state: Mutex<State<Job>>,
    changed: Condvar,
    pub scheduler: OnceLock<Box<dyn Scheduler>>,
}

struct State<Job> {
    jobs: VecDeque<Job>,
    /// There are jobs, and the writer should take them now.
    is_due: bool,
    /// How many more groups may be deferred. It is zero whenever the writer sleeps longer than [`DEFERRAL_MAX`].
    deferrals_left: u32,
    is_closed: bool,
}

impl<Job: Send + 'static> Queue<Job> {
    pub fn new() -> Arc<Self> {
        let state = State { jobs: VecDeque::new(), is_due: false, deferrals_left: 0, is_closed: false };
        Arc::new(Self { state: Mutex::new(state), changed: Condvar::new(), scheduler: OnceLock::new() })
    }

    /// Appends a job, or says why it cannot.
    pub fn push(self: &Arc<Self>, job: Job) -> Result<(), &'static str> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(WRITER_DIED);
        }
        if state.jobs.len() >= QUEUE_MAX {
            return Err("too many write batches are waiting for the disk; retry later");
        }
        state.jobs.push_back(job);
        let queued = state.jobs.len();
        let may_defer = state.deferrals_left > 0;
        drop(state);
        match self.scheduler.get().filter(|_| may_defer && queued < GROUP_MAX) {
            Some(scheduler) if queued == 1 => {
                let queue = self.clone();
                scheduler.defer(Task::new(move || queue.wake()));
            }
            // The first job of this group has arranged the wake-up.
            Some(_) => {}
            None => self.wake(),
        }
        Ok(())
    }

    fn wake(&self) {
        let mut state = self.state.lock();
        if !state.jobs.is_empty() {
            state.is_due = true;
            drop(state);
            self.changed.notify_one();
        }
    }

    /// Blocks the writer thread until it has something to do.
    pub fn wait(&self) -> Next {
        let mut state = self.state.lock();
        if state.deferrals_left > 0 {
            self.changed.wait_while_for(&mut state, |state| !state.is_due && !state.is_closed, DEFERRAL_MAX);
        }
        if state.jobs.is_empty() {
            state.deferrals_left = 0;
            self.changed.wait_while_for(&mut state, |state| state.jobs.is_empty() && !state.is_closed, PROBE_INTERVAL);
        }
        match (state.jobs.is_empty(), state.is_closed) {
            (false, _) => Next::Write,
            (true, false) => Next::Probe,
            (true, true) => Next::Stop,
        }
    }

    /// Removes the jobs of the next group, oldest first.
    pub fn take_group(&self) -> Vec<Job> {
        let mut state = self.state.lock();
        let count = state.jobs.len().min(GROUP_MAX);
        state.is_due = state.jobs.len() > count;
        state.deferrals_left = if count > 1 { LONE_GROUPS_MAX } else { state.deferrals_left.saturating_sub(1) };
        state.jobs.drain(..count).collect()
    }

    /// Refuses further jobs. The writer stops when it has taken the queued ones.
    pub fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_one();
    }
}
