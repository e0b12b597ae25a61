//! Stops the node when a background task or a thread panics. A node whose backups or housekeeping have crashed must not
//! keep reporting itself as healthy, and the task may have left shared state half updated.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use std::panic::AssertUnwindSafe;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Threads that catch their own panics: a sink reconnects, and a session fails. A panic in `main` ends the process.
const RECOVERING_THREADS: [&str; 3] = ["sink", "session", "main"];

/// In a debug build, this variable names a file. The task or thread whose name is in that file panics.
const PANIC_FAILPOINT: &str = "TALLY_PANIC";

/// Short enough not to slow down a test.
const FAILPOINT_POLL: Duration = Duration::from_millis(50);

static CRASHED: OnceLock<String> = OnceLock::new();

/// A background task has panicked. The panic's message is omitted, because it may contain request data.
#[derive(Debug, thiserror::Error)]
#[error("the background task `{0}` crashed")]
pub struct TaskCrashed(pub &'static str);

/// The first task or thread that has panicked. The node is shutting down then.
pub fn crashed_task() -> Option<&'static str> {
    CRASHED.get().map(String::as_str)
}

fn stop_after_crash(name: &str) {
    let error = TaskCrashed(CRASHED.get_or_init(|| name.into()));
    super::request_stop();
    tracing::error!(%error, "stopping the node");
}

/// Logs panics, and supervises every thread of the process, including those that libraries start.
pub fn install_panic_hook() {
    std::panic::set_hook(Box::new(|info| {
        // Log only the location. The message may contain the data that was being processed.
        let place = info.location().map(ToString::to_string).unwrap_or_default();
        tracing::error!(place, "panic");
        let thread = std::thread::current();
        let name = thread.name().unwrap_or("unnamed thread");
        // On the runtime's threads a panic ends one task: either a call, which then fails, or a supervised task.
        let is_handled = name.starts_with("tokio-")
            || RECOVERING_THREADS.contains(&name)
            || tally_hsm_adapter::REPLACED_THREADS.contains(&name);
        if !is_handled {
            stop_after_crash(name);
        }
        tally_hsm_adapter::log_queue::flush();
    }));
}

/// Starts a [`supervised`] task.
pub fn spawn(name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(supervised(name, task))
}

/// Wraps a task so that its panic stops the node. The task may return when it has no more work to do.
pub fn supervised(name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> BoxFuture<'static, ()> {
    supervise(name, task.boxed()).boxed()
}

async fn supervise(name: &'static str, mut task: BoxFuture<'static, ()>) {
    let work = async move {
        while cfg!(debug_assertions) && std::env::var_os(PANIC_FAILPOINT).is_some() {
            if tokio::time::timeout(FAILPOINT_POLL, &mut task).await.is_ok() {
                return;
            }
            panic_if_set(name);
        }
        task.await;
    };
    if AssertUnwindSafe(work).catch_unwind().await.is_err() {
        stop_after_crash(name);
    }
}

/// Panics in a debug build if a test has selected this name.
pub fn panic_if_set(name: &str) {
    let selected = || std::fs::read_to_string(std::env::var_os(PANIC_FAILPOINT)?).ok();
    debug_assert!(selected().as_deref() != Some(name), "simulated panic");
}
