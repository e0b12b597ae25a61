//! Supervises `hsmd`: kills a process that hangs, stops responding or has lost its HSM, and starts a new one.

mod process_state;

use super::child::Process;
use super::link::Link;
use super::{RESPONSE_GRACE, RemoteConfig};
use crate::hsm::CONNECT_TIMEOUT;
use crate::module::is_pin_refusal;
use crate::wire::{Liveness, ProcessTask, Request, WireResult};
pub use process_state::ProcessState;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tally_domain::backoff::{ExponentialBackoff, with_jitter};
use tally_domain::dsse::VerifyingKey;
use tally_ports::Pending;
use tally_ports::hsm::{HsmError, HsmStatus};

/// The interval between checks for expired calls. It is short compared with any reasonable HSM deadline.
const WATCH_INTERVAL: Duration = Duration::from_millis(20);

/// The interval between liveness probes.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(500);

/// Timeout of a liveness probe. The response does not involve the HSM, and a busy machine does not delay it this long.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(2);

/// The restart delay, which doubles with each short-lived process. The maximum is short, so that an operator who
/// repairs a module sees it recover promptly.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff { initial: Duration::from_millis(50), max: Duration::from_secs(10) };

/// A process that has run this long resets the restart delay to its initial value.
const STABLE_UPTIME: Duration = Duration::from_secs(30);

/// The capacity of the startup channel. It carries one message: whether the first process connected to the HSM.
const STARTUP_CHANNEL_CAPACITY: usize = 1;

/// The supervisor thread that keeps a process running, and the state that it shares with callers.
pub struct Supervisor {
    process_state: Arc<ProcessState>,
    thread: Option<JoinHandle<()>>,
}

/// A process that has connected to the HSM.
struct RunningProcess {
    process: Process,
    link: Arc<Link>,
    started_at: Instant,
}

/// Why a process is not used any more.
enum StopReason {
    /// The `RemoteHsm` was dropped.
    ShutDown,
    /// The process closed its socket or violated the protocol.
    Disconnected,
    /// The process is running but hung, unresponsive or without its HSM.
    Unresponsive(&'static str),
}

/// Starts an `hsmd` process that performs `task` and exits, and returns the task's result.
pub fn run_once<T: WireResult>(config: &RemoteConfig, task: ProcessTask, timeout: Duration) -> Result<T, HsmError> {
    let (mut process, socket) = Process::start(config)?;
    let link = Link::new(socket)?;
    let response = link.call("provisioning", timeout + RESPONSE_GRACE, &config.hello(task));
    match await_response(&link, response, || false) {
        Ok(done) => {
            link.shutdown_write();
            process.wait(config.deadline);
            Ok(done)
        }
        Err(e) => Err(stop_and_explain(e, config, process, &link)),
    }
}

impl Supervisor {
    /// Starts the first process, and the thread that supervises it and its replacements.
    pub fn start(config: RemoteConfig) -> Result<(Self, VerifyingKey), HsmError> {
        let process_state = Arc::new(ProcessState::new(&config));
        let (connected, first) = sync_channel(STARTUP_CHANNEL_CAPACITY);
        let thread_state = Arc::clone(&process_state);
        let main_loop = move || supervise(&config, &thread_state, &connected);
        let mut supervisor = Self { process_state, thread: None };
        supervisor.thread = Some(crate::pool::spawn("tally-hsmd-keeper", main_loop)?);
        let died = |_| HsmError::Device { operation: "connecting", code: "its thread has died".into() };
        let identity = first.recv().map_err(died)??;
        Ok((supervisor, identity))
    }

    /// The connection to the process that serves now.
    pub fn link(&self) -> Result<Arc<Link>, HsmError> {
        self.process_state.link()
    }

    pub fn process_state(&self) -> Arc<ProcessState> {
        Arc::clone(&self.process_state)
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.process_state.request_shutdown();
        if self.thread.take().is_some_and(|t| t.join().is_err()) {
            tracing::error!("the supervisor thread of the PKCS#11 module's process panicked");
        }
    }
}

/// The supervisor's main loop. It starts every process itself, because a process is killed when the thread that started
/// it exits.
fn supervise(
    config: &RemoteConfig,
    process_state: &ProcessState,
    connected: &SyncSender<Result<VerifyingKey, HsmError>>,
) {
    let (first, identity) = match start(config, process_state, None) {
        Ok((running, identity)) => (running, identity),
        // Tell the caller that wanted to connect; it may have given up.
        Err(refused) => return drop(connected.send(Err(refused))),
    };
    process_state.set_serving(&first.link, first.process.id());
    drop(connected.send(Ok(identity.clone())));
    let mut running = first;
    let mut short_lived_processes = 0;
    loop {
        let started_at = running.started_at;
        let run = || run_until_stopped(config, process_state, running);
        let Some(reason) = reset_backoff_if_stable(&mut short_lived_processes, started_at + STABLE_UPTIME, run) else {
            return;
        };
        running = loop {
            let wait = BACKOFF.delay(short_lived_processes);
            if process_state.wait_for_shutdown(with_jitter(wait, jitter())) {
                return;
            }
            short_lived_processes += 1;
            process_state.record_restart();
            tracing::warn!(why = reason, "restarting the PKCS#11 module's process");
            match start(config, process_state, Some(&identity)) {
                Ok((replacement, _)) => break replacement,
                Err(e) => {
                    tracing::error!(error = %e, "the PKCS#11 module's process failed to connect");
                    if is_pin_refusal(&e) {
                        return process_state.set_pin_refused();
                    }
                    process_state.set_down(e.to_string());
                }
            }
        };
        process_state.set_serving(&running.link, running.process.id());
        tracing::info!("the HSM has recovered");
    }
}

/// Calls `run`, and resets the count of short-lived processes if it lasts until `stable_at`.
fn reset_backoff_if_stable<T>(short_lived_processes: &mut u32, stable_at: Instant, run: impl FnOnce() -> T) -> T {
    let outcome = run();
    if Instant::now() >= stable_at {
        *short_lived_processes = 0;
    }
    outcome
}

/// Supervises a process until it ends. Returns the reason for replacing it, or `None` if it should not be replaced.
fn run_until_stopped(config: &RemoteConfig, process_state: &ProcessState, running: RunningProcess) -> Option<String> {
    let RunningProcess { mut process, link, .. } = running;
    let stop_reason = watch(&link, process_state);
    if matches!(stop_reason, StopReason::ShutDown) {
        link.shutdown_write();
        // The process finishes the operations that it has begun, and logs out.
        process.wait(config.deadline + RESPONSE_GRACE);
        link.fail("shut down");
        return None;
    }
    // Mark it down before failing any call, so that an immediate retry does not reach this process again.
    process_state.set_down("its process is being replaced".into());
    link.close();
    let reason = match stop_reason {
        StopReason::Unresponsive(detail) => {
            process.kill();
            format!("{detail}; its process was killed")
        }
        StopReason::Disconnected | StopReason::ShutDown => {
            format!("its process has ended ({})", process.wait_or_kill())
        }
    };
    tracing::error!(why = reason, "the PKCS#11 module has failed");
    process_state.set_down(reason.clone());
    link.fail(&reason);
    if link.is_pin_refused() || process_state.has_reported_refused_pin() {
        process_state.set_pin_refused();
        return None;
    }
    Some(reason)
}

/// Monitors a running process.
fn watch(link: &Arc<Link>, process_state: &ProcessState) -> StopReason {
    let mut probe: Option<Pending<Result<Liveness, HsmError>>> = None;
    let mut next_probe_at = Instant::now() + LIVENESS_INTERVAL;
    let mut last_poll = Instant::now();
    loop {
        if link.wait_for_close(WATCH_INTERVAL) {
            return StopReason::Disconnected;
        }
        // The node itself was stopped for a while, so a late answer is not the fault of the module's process.
        if last_poll.elapsed() > LIVENESS_INTERVAL {
            probe = None;
            next_probe_at = Instant::now() + LIVENESS_INTERVAL;
        }
        last_poll = Instant::now();
        link.expire(Instant::now());
        if process_state.is_shutdown_requested() {
            return StopReason::ShutDown;
        }
        match probe.as_mut().map(poll_once) {
            None if Instant::now() >= next_probe_at => {
                probe = Some(link.call("a liveness probe", LIVENESS_TIMEOUT, &Request::Liveness))
            }
            Some(Poll::Ready(Ok(liveness))) => {
                if liveness.pin_refused {
                    link.set_pin_refused();
                }
                if liveness.stuck {
                    return StopReason::Unresponsive("its calls into the PKCS#11 module are hung");
                }
                if liveness.stays_down {
                    return StopReason::Unresponsive("the module keeps failing to use the HSM");
                }
                probe = None;
                next_probe_at = Instant::now() + LIVENESS_INTERVAL;
            }
            // The process may be too busy to accept the probe. That is not a fault, so probe again later.
            Some(Poll::Ready(Err(HsmError::Busy))) => {
                (probe, next_probe_at) = (None, Instant::now() + LIVENESS_INTERVAL)
            }
            Some(Poll::Ready(Err(_))) => {
                return StopReason::Unresponsive("the module does not respond to liveness probes");
            }
            None | Some(Poll::Pending) => {}
        }
    }
}

/// Starts a process and waits until it has connected. A replacement must connect to the same HSM as before.
fn start(
    config: &RemoteConfig,
    process_state: &ProcessState,
    expected: Option<&VerifyingKey>,
) -> Result<(RunningProcess, VerifyingKey), HsmError> {
    let (process, socket) = Process::start(config)?;
    let link = Link::new(socket)?;
    let is_shut_down = || process_state.is_shutdown_requested();
    let hello = link.call(
        "connecting",
        CONNECT_TIMEOUT + RESPONSE_GRACE,
        &config.hello(ProcessTask::Serve(config.settings(config.role))),
    );
    let connected = await_response(&link, hello, is_shut_down).and_then(|identity: VerifyingKey| {
        if expected.is_some_and(|expected| *expected != identity) {
            return Err(HsmError::Down { detail: "the HSM's identity key has changed".into() });
        }
        let status: HsmStatus = await_response(
            &link,
            link.call("a status request", config.deadline + RESPONSE_GRACE, &Request::Status),
            is_shut_down,
        )?;
        Ok((identity, status))
    });
    match connected {
        Ok((identity, status)) => {
            process_state.record_status(&status);
            Ok((RunningProcess { process, link, started_at: Instant::now() }, identity))
        }
        Err(e) => Err(stop_and_explain(e, config, process, &link)),
    }
}

/// Stops a process that failed its task. If it had already exited without responding, the returned error reports that.
pub fn stop_and_explain(e: HsmError, config: &RemoteConfig, mut process: Process, link: &Link) -> HsmError {
    match e {
        HsmError::Device { .. } | HsmError::Down { .. }
            if link.wait_for_close(Duration::ZERO) && !link.has_responded() =>
        {
            let module = config.module.display();
            let exit_status = process.wait_or_kill();
            let reason = format!(
                "the PKCS#11 module `{module}` did not initialise, or did not reach its HSM: its process has \
                 ended ({exit_status}); check its configuration, and try it with `tally hsm doctor`"
            );
            HsmError::Down { detail: reason }
        }
        other => {
            process.kill();
            other
        }
    }
}

/// Waits for a response. Fails if the process exits, the call times out, or `is_shut_down` returns true.
pub fn await_response<T>(
    link: &Link,
    mut response: Pending<Result<T, HsmError>>,
    is_shut_down: impl Fn() -> bool,
) -> Result<T, HsmError> {
    loop {
        if link.wait_for_close(WATCH_INTERVAL) || is_shut_down() {
            link.fail("the process has ended");
        }
        link.expire(Instant::now());
        if let Poll::Ready(outcome) = poll_once(&mut response) {
            return outcome;
        }
    }
}

fn poll_once<T>(pending: &mut Pending<T>) -> Poll<T> {
    pending.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

/// A random number from 0 to 1. Not a secret.
fn jitter() -> f64 {
    f64::from(RandomState::new().hash_one(Instant::now()) as u32) / f64::from(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_resets_only_after_a_process_has_run_long_enough() {
        let mut short_lived_processes = 8;
        let uptime = Duration::from_millis(20);
        reset_backoff_if_stable(&mut short_lived_processes, Instant::now() + STABLE_UPTIME, || ());
        assert_eq!(short_lived_processes, 8);
        reset_backoff_if_stable(&mut short_lived_processes, Instant::now() + uptime, || std::thread::sleep(uptime));
        assert_eq!(short_lived_processes, 0);
    }
}
