//! Lets synchronous code wait for a disk without holding up the other tasks of the async runtime.

use parking_lot::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Waits up to this long are not worth moving a worker's tasks to another thread.
const SHORT_WAIT: Duration = Duration::from_millis(2);

/// Runs `work` on the current thread. If that is a worker of the runtime, another thread takes over its tasks.
pub fn run<T>(work: impl FnOnce() -> T) -> T {
    if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Takes a lock whose holder may be reading from the store.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.try_lock_for(SHORT_WAIT).unwrap_or_else(|| run(|| mutex.lock()))
}
