//! Standard error behind a bounded queue, for `hsmd` and `tallyd`. One thread writes the lines. If their reader stalls
//! or their disk is full, lines are dropped and counted, and the program continues.

use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::VecDeque;
use std::io::Write;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

/// Maximum size of the queued lines. About 5,000 lines fit, which covers a restart of the log collector.
const QUEUE_MAX_BYTES: usize = 1024 * 1024;

/// Longest wait for queued lines. A reader that is working accepts a full queue in less time.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

const THREAD_NAME: &str = "tally-log";

/// `None` if the thread could not be started.
static STDERR: LazyLock<Option<Arc<Queue>>> = LazyLock::new(|| Queue::start(std::io::stderr()).ok());

/// The lines that this process could not log.
#[derive(Debug, Clone, Copy)]
pub struct Dropped {
    /// Their number since the process started.
    pub lines: u64,
    pub last_at: Instant,
}

/// A writer to standard error that never fails. Each `write` takes whole lines.
#[derive(Debug, Default)]
pub struct QueuedStderr;

impl Write for QueuedStderr {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        match &*STDERR {
            Some(queue) => queue.push(line),
            None => drop(std::io::stderr().write_all(line)),
        }
        // Tests read a node's log as soon as it has responded, or after a failpoint has killed it.
        if cfg!(debug_assertions) {
            flush();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Waits until the lines logged so far are written, unless standard error is blocked. Call this before exiting.
pub fn flush() {
    if let Some(queue) = STDERR.as_ref().filter(|_| std::thread::current().name() != Some(THREAD_NAME)) {
        queue.flush();
    }
}

/// Returns the lines dropped so far, if any.
pub fn dropped() -> Option<Dropped> {
    STDERR.as_ref()?.state.lock().dropped
}

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The number of lines that have entered the queue, and the number whose write has ended.
    queued: u64,
    finished: u64,
    writing_since: Option<Instant>,
    dropped: Option<Dropped>,
}

impl State {
    fn dropped_lines(&self) -> u64 {
        self.dropped.map_or(0, |dropped| dropped.lines)
    }

    fn count_dropped_line(&mut self) {
        self.dropped = Some(Dropped { lines: self.dropped_lines() + 1, last_at: Instant::now() });
    }
}

impl Queue {
    fn start(out: impl Write + Send + 'static) -> std::io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let shared = queue.clone();
        std::thread::Builder::new().name(THREAD_NAME.into()).spawn(move || shared.write_to(out))?;
        Ok(queue)
    }

    fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        if state.bytes + line.len() > QUEUE_MAX_BYTES {
            return state.count_dropped_line();
        }
        state.lines.push_back(line.to_vec());
        state.bytes += line.len();
        state.queued += 1;
        self.changed.notify_all();
    }

    fn flush(&self) {
        let mut state = self.state.lock();
        let target = state.queued;
        let deadline = state.writing_since.unwrap_or_else(Instant::now) + FLUSH_TIMEOUT;
        self.changed.wait_while_until(&mut state, |state| state.finished < target, deadline);
    }

    fn write_to(&self, mut out: impl Write) {
        let mut state = self.state.lock();
        let mut reported = 0;
        loop {
            let Some(line) = state.lines.pop_front() else {
                self.changed.wait(&mut state);
                continue;
            };
            state.writing_since = Some(Instant::now());
            let written = MutexGuard::unlocked(&mut state, || out.write_all(&line));
            state.writing_since = None;
            state.bytes -= line.len();
            state.finished += 1;
            self.changed.notify_all();
            if written.is_err() {
                state.count_dropped_line();
            } else if state.lines.is_empty() && state.dropped_lines() > reported {
                let lines = state.dropped_lines() - reported;
                reported += lines;
                MutexGuard::unlocked(&mut state, || {
                    tracing::warn!(lines, "log lines were dropped, because standard error was blocked or failed");
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead as _, BufReader};

    #[test]
    fn a_stalled_reader_loses_only_the_lines_that_do_not_fit_and_they_are_counted() {
        let (reader, writer) = std::io::pipe().unwrap();
        let queue = Queue::start(writer).unwrap();
        (0..4_000).for_each(|n| queue.push(format!("{n:01023}\n").as_bytes()));
        let kept = 4_000 - usize::try_from(queue.state.lock().dropped_lines()).unwrap();
        assert!((1_024..4_000).contains(&kept), "{kept}");
        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        assert!(lines.by_ref().take(kept).collect::<Vec<_>>().is_sorted());
        queue.push(b"next\n");
        assert_eq!(lines.next().unwrap(), "next");
    }
}
