//! Lets the store form its group commits from the requests that the async runtime has ready.

use tally_store::{Scheduler, SqliteStore, Task};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::yield_now;

/// Connects the store to the current runtime, if that has threads of its own to run the store's tasks.
pub fn attach(store: &SqliteStore) {
    if let Ok(runtime) = Handle::try_current()
        && runtime.runtime_flavor() == RuntimeFlavor::MultiThread
    {
        store.set_scheduler(Box::new(RuntimeScheduler(runtime)));
    }
}

struct RuntimeScheduler(Handle);

impl Scheduler for RuntimeScheduler {
    fn defer(&self, task: Task) {
        self.0.spawn(async move {
            // Tokio resumes a task that yields when its worker has run out of ready tasks, or has run 61 of them, and
            // has then polled the sockets. The second yield lets the messages that this poll found be handled too.
            yield_now().await;
            yield_now().await;
            drop(task);
        });
    }

    fn spawn(&self, task: Task) {
        self.0.spawn(async move { drop(task) });
    }
}
