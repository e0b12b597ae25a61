//! Lets synchronous code wait for a disk or the node without holding up the other tasks of the async runtime.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` on the current thread. If that is a worker of the runtime, another thread takes over its tasks.
pub fn run<T>(work: impl FnOnce() -> T) -> T {
    if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}
