//! A small executor: it drives futures to completion, on its own thread or on the threads that wake them.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Wake, Waker};
use tally_ports::Pending;

/// The executor's queue. The number of futures bounds it: each waits in it at most once, and the node's link limits the
/// calls under way.
pub struct Tasks {
    ready: Sender<Arc<Task>>,
}

struct Task {
    future: Mutex<Option<Pending<()>>>,
    /// The executor's queue, or `None` if the thread that wakes the future polls it.
    ready: Option<Sender<Arc<Task>>>,
}

impl Tasks {
    /// Starts the executor thread, which exits once no more tasks can arrive.
    #[expect(clippy::disallowed_methods, reason = "a waker must not wait; each future is in the queue at most once")]
    pub fn start() -> std::io::Result<Self> {
        let (ready, woken) = channel::<Arc<Task>>();
        std::thread::Builder::new().name("hsmd-answers".into()).spawn(move || {
            while let Ok(task) = woken.recv() {
                task.poll();
            }
        })?;
        Ok(Self { ready })
    }

    /// Drives a future to completion. The calling thread polls it first.
    pub fn spawn(&self, future: Pending<()>) {
        Arc::new(Task { future: Mutex::new(Some(future)), ready: Some(self.ready.clone()) }).poll();
    }
}

/// Drives a future to completion on the threads that wake it, which saves a switch to another thread. The future must
/// not block, wake itself, or take a lock that such a thread may hold.
pub fn spawn_inline(future: Pending<()>) {
    Arc::new(Task { future: Mutex::new(Some(future)), ready: None }).poll();
}

impl Task {
    fn poll(self: Arc<Self>) {
        let waker = Waker::from(Arc::clone(&self));
        let mut future = self.future.lock();
        let done = future.as_mut().is_some_and(|f| f.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
        if done {
            *future = None;
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        match self.ready.clone() {
            // This fails only when the process ends.
            Some(ready) => drop(ready.send(self)),
            None => self.poll(),
        }
    }
}
