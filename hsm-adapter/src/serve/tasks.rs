//! A small executor: one thread that drives futures to completion.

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
    ready: Sender<Arc<Task>>,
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
        Arc::new(Task { future: Mutex::new(Some(future)), ready: self.ready.clone() }).poll();
    }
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
    /// Only puts the task into the queue: the caller may hold locks.
    fn wake(self: Arc<Self>) {
        let ready = self.ready.clone();
        // This fails only when the process ends.
        drop(ready.send(self));
    }
}
