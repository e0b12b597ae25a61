//! Runs the turns of background sessions at a lower priority than signatures.

use std::time::Duration;

/// Maximum time for which a session runs at low priority. On a persistently busy machine, it would otherwise exceed its
/// peers' silence timeout.
pub(super) const LOW_PRIORITY_MAX: Duration = Duration::from_secs(10);

/// Niceness added for a low-priority turn, which then gets a third of the CPU time of each signing thread (sched(7)).
/// With a tenth, a change of shares on a busy machine misses its deadline.
const NICE_INCREMENT: i32 = 5;

/// Runs `work` at low priority on a new thread. On Linux, niceness is per thread and cannot be lowered again
/// (setpriority(2)).
pub(super) fn at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> std::thread::Result<T> {
    let work = || {
        // Where that is refused, the work runs at the usual priority.
        let _ = rustix::process::nice(NICE_INCREMENT);
        work()
    };
    std::thread::scope(|scope| match std::thread::Builder::new().name("session".into()).spawn_scoped(scope, work) {
        Ok(thread) => thread.join(),
        Err(error) => Err(Box::new(error) as _),
    })
}
