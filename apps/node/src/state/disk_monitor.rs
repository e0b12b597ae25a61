//! Watches the age of the store's unfinished reads and writes, and publishes it as a [`DiskState`]. The monitor never
//! cancels an operation: a slow write still commits, and the task that waits for it continues.

use crate::net::stall::{Delay, DiskState};
use crate::timings::timings;
use crate::{blocking, lifecycle};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::Refusal;
use tally_store::io_state::IoState;
use tokio::runtime::Handle;
use tokio::sync::watch;

/// How often a slow operation is checked. It bounds how long callers are turned away after the disk has recovered.
const POLL: Duration = Duration::from_millis(10);

/// The number of consecutive checks that must find a stall before the disk counts as hung. After the whole process was
/// suspended, an operation looks old but finishes immediately.
const CONFIRMATIONS: u32 = 25;

/// The age from which a status request waits for an operation. A healthy disk rarely takes this long.
const SETTLE_FROM: Duration = Duration::from_millis(20);

/// Longest wait of a status request. Clients allow it five seconds.
const SETTLE_MAX: Duration = Duration::from_secs(3);

const THREAD_NAME: &str = "tally-disk";

/// The facts about the data disk that the health model uses.
#[derive(Debug, Clone, Default)]
pub struct DiskStatus {
    /// The age of the oldest unfinished read or write on the local disk.
    pub oldest_operation: Option<Duration>,
    /// The age of the unfinished append to the replicas' journal.
    pub journal_wait: Option<Duration>,
    /// Whether the oldest operation has taken too long for a working disk.
    pub is_unresponsive: bool,
    /// Whether the node refuses the calls that would wait for the disk.
    pub is_hung: bool,
    /// Why the store cannot write.
    pub write_error: Option<String>,
    /// Whether the store's files were deleted, moved or replaced.
    pub is_data_dir_lost: bool,
}

/// The monitor of one store. All its methods use only memory.
pub struct DiskMonitor {
    io: Arc<IoState>,
    state: watch::Sender<DiskState>,
}

impl DiskMonitor {
    pub fn new(io: Arc<IoState>) -> Arc<Self> {
        // A read that hangs then blocks one of the runtime's workers, and the reads behind it block none.
        io.set_wait_hook(|wait| blocking::run(wait));
        Arc::new(Self { io, state: watch::Sender::default() })
    }

    pub fn status(&self) -> DiskStatus {
        let io = self.io.status();
        let delay = self.state.borrow().writes;
        let oldest_operation = io.read.max(io.write);
        DiskStatus {
            oldest_operation,
            journal_wait: io.journal,
            is_unresponsive: oldest_operation >= Some(timings().disk_unresponsive),
            is_hung: delay == Delay::Hung,
            write_error: io.write_error.or_else(simulated_write_error),
            is_data_dir_lost: io.are_files_lost,
        }
    }

    /// Waits until a slow operation has either finished or become unresponsive. A status is then accurate even if the
    /// disk has only just begun to hang.
    pub async fn settle(&self) {
        let start = Instant::now();
        let is_undecided =
            |age: Duration| (SETTLE_FROM.max(start.elapsed())..timings().disk_unresponsive).contains(&age);
        while start.elapsed() < SETTLE_MAX && self.status().oldest_operation.is_some_and(is_undecided) {
            tokio::time::sleep(POLL).await;
        }
    }

    pub fn subscribe(&self) -> watch::Receiver<DiskState> {
        self.state.subscribe()
    }

    /// Completes once the disk counts as hung, with the error for callers.
    pub async fn wait_until_hung(&self) -> Refusal {
        // Waiting cannot fail while `self` holds the sender.
        drop(self.subscribe().wait_for(|state| state.writes == Delay::Hung).await);
        Delay::Hung.refusal()
    }

    /// Starts the monitor's thread, which runs until the process exits.
    pub fn start(self: &Arc<Self>) -> std::io::Result<()> {
        let monitor = self.clone();
        let runtime = Handle::current();
        std::thread::Builder::new().name(THREAD_NAME.into()).spawn(move || monitor.run(&runtime)).map(drop)
    }

    fn run(&self, runtime: &Handle) {
        let mut stalled_checks = 0_u32;
        let mut is_reported = false;
        loop {
            lifecycle::panic_if_set(THREAD_NAME);
            let io = self.io.status();
            let delay = |age: Option<Duration>| match age.unwrap_or_default() {
                age if age >= timings().disk_hung && stalled_checks >= CONFIRMATIONS => Delay::Hung,
                age if age >= timings().disk_stalled => Delay::Stalled,
                _ => Delay::Normal,
            };
            let local = io.read.max(io.write);
            // Calls without an alternative wait through a failover of PostgreSQL. The lease limits that wait.
            let writes = delay(local).max(delay(io.journal).min(Delay::Stalled));
            let state = DiskState { reads: delay(io.read), writes };
            self.state.send_if_modified(|old| std::mem::replace(old, state) != state);
            stalled_checks = if writes == Delay::Normal { 0 } else { stalled_checks.saturating_add(1) };
            if state.reads != Delay::Normal {
                // The blocked worker may be the one that polled the network. A new task wakes another worker.
                drop(runtime.spawn(std::future::ready(())));
            }
            let is_unresponsive = local >= Some(timings().disk_unresponsive);
            match (std::mem::replace(&mut is_reported, is_unresponsive), is_unresponsive) {
                (false, true) => tracing::error!(
                    operation = if io.read > io.write { "read" } else { "write" },
                    "the data disk does not respond; requests go to other nodes until it does"
                ),
                (true, false) => tracing::info!("the data disk responds again"),
                _ => {}
            }
            let oldest = local.max(io.journal).unwrap_or_default();
            std::thread::sleep(timings().disk_stalled.saturating_sub(oldest).max(POLL));
        }
    }
}

/// In a debug build, reports the failpoint that simulates a full disk for all write batches.
fn simulated_write_error() -> Option<String> {
    let file = std::env::var_os("TALLY_DISK_FULL").filter(|_| cfg!(debug_assertions))?;
    std::fs::read_to_string(file).ok()?.contains('*').then(|| "full: simulated at a failpoint".into())
}
