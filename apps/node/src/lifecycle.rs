//! The process's signals and its shutdown. Requests to stop or reload are remembered, so that a task that starts later
//! still sees them.

mod supervisor;

pub use supervisor::install_panic_hook;
pub(crate) use supervisor::{TaskCrashed, crashed_task, panic_if_set, spawn, supervised};

use anyhow::Context as _;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, watch};

/// Longest shutdown of a node that has not begun to serve. It has no open checks or calls to wait for.
const STARTUP_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest shutdown, whatever is blocked. The systemd unit kills the process after 60 seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(55);

static STOP: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);
static RELOAD: Notify = Notify::const_new();
static HAS_SERVED: AtomicBool = AtomicBool::new(false);

/// Handles SIGTERM, SIGINT and SIGHUP from now on. Call this once, before anything that can take time: by default,
/// SIGHUP terminates a process. The handlers have their own thread, so they work even if the node's runtime is blocked.
///
/// # Errors
/// An error message for the operator.
pub fn install_signal_handlers() -> anyhow::Result<()> {
    start_signal_thread().context("cannot install the signal handlers")
}

fn start_signal_thread() -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (mut hangup, mut terminate, mut interrupt) = {
        let _runtime = runtime.enter();
        (signal(SignalKind::hangup())?, signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?)
    };
    let until_stop = async move {
        loop {
            tokio::select! {
                _ = hangup.recv() => RELOAD.notify_one(),
                _ = terminate.recv() => request_stop(),
                _ = interrupt.recv() => request_stop(),
                () = stop_requested() => return,
            }
        }
    };
    let work = move || {
        runtime.block_on(until_stop);
        enforce_stop_timeout();
    };
    std::thread::Builder::new().name("tally-signals".into()).spawn(work).map(drop)
}

fn enforce_stop_timeout() {
    std::thread::sleep(STARTUP_STOP_TIMEOUT);
    if !HAS_SERVED.load(Ordering::Relaxed) && crashed_task().is_none() {
        tracing::warn!("stopped before the startup had finished");
        exit(0);
    }
    std::thread::sleep(STOP_TIMEOUT.saturating_sub(STARTUP_STOP_TIMEOUT));
    abandon_shutdown("it has timed out");
}

/// Exits with a failure, without waiting for any thread. The store treats this like a crash, and loses nothing.
pub(crate) fn abandon_shutdown(why: &str) -> ! {
    tracing::error!(why, "the shutdown cannot finish; exiting now");
    exit(1)
}

fn exit(code: i32) -> ! {
    tally_hsm_adapter::log_queue::flush();
    std::process::exit(code)
}

/// Notes that the node accepts calls, so that a shutdown gets its full time.
pub(crate) fn note_serving() {
    HAS_SERVED.store(true, Ordering::Relaxed);
}

/// Begins a shutdown, as SIGTERM does.
pub(crate) fn request_stop() {
    STOP.send_replace(true);
}

/// Completes once a shutdown has begun.
pub(crate) async fn stop_requested() {
    // Waiting cannot fail, because the sender is static.
    drop(STOP.subscribe().wait_for(|stop| *stop).await);
}

/// Completes if a shutdown is waiting for a slow startup, in time to clean up before the process exits.
pub(crate) async fn startup_abandoned() {
    stop_requested().await;
    tokio::time::sleep(STARTUP_STOP_TIMEOUT / 2).await;
    if HAS_SERVED.load(Ordering::Relaxed) {
        std::future::pending::<()>().await;
    }
}

/// Completes at the next SIGHUP, or immediately if one has not been handled yet.
pub(crate) async fn reload_requested() {
    RELOAD.notified().await;
}
