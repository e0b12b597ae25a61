//! Supervises `hsmd`: kills a process that hangs or stops responding, and starts a new one after a delay.

mod process_state;

use super::child::Process;
use super::link::Link;
use super::{GRACE, RemoteConfig};
use crate::breaker::spread;
use crate::hsm::CONNECT_MAX;
use crate::wire::{Ask, Carried, Opening, Pulse};
pub use process_state::ProcessState;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tally_domain::dsse::VerifyingKey;
use tally_domain::ports::Pending;
use tally_domain::ports::hsm::{HsmError, HsmStatus};

/// The interval between checks for expired calls. It is short compared with any reasonable HSM deadline.
const WATCH_EVERY: Duration = Duration::from_millis(20);

/// The interval between liveness probes.
const PULSE_EVERY: Duration = Duration::from_millis(500);

/// Timeout of a liveness probe. The response does not involve the HSM, and a busy machine does not delay it this long.
const PULSE_MAX: Duration = Duration::from_secs(2);

/// Initial restart delay. It doubles with each short-lived process.
const WAIT_FIRST: Duration = Duration::from_millis(50);

/// Maximum restart delay, kept short so that an operator who repairs a module sees it recover promptly.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// A process that has run this long resets the restart delay to its initial value.
const LASTING: Duration = Duration::from_secs(30);

/// The first process reports once whether it came up.
const FIRST_ONLY: usize = 1;

/// The supervisor thread that keeps a process running, and the state that it shares with callers.
pub struct Keeper {
    process_state: Arc<ProcessState>,
    thread: Option<JoinHandle<()>>,
}

/// A process that has connected to the HSM.
struct Running {
    process: Process,
    link: Arc<Link>,
    since: Instant,
}

/// Why a process is not used any more.
enum End {
    /// The port was dropped.
    Dismissed,
    /// The process closed its socket or violated the protocol.
    Gone,
    /// The process is running but hung or unresponsive.
    Useless(&'static str),
}

/// Starts a process that does one thing and ends.
pub fn once<T: Carried>(config: &RemoteConfig, opening: Opening, time: Duration) -> Result<T, HsmError> {
    let (mut process, socket) = Process::start(config)?;
    let link = Link::over(socket)?;
    let answer = link.call("provisioning", time + GRACE, &config.hello(opening));
    match attend(&link, answer, || false) {
        Ok(done) => {
            link.say_farewell();
            process.wait(config.deadline);
            Ok(done)
        }
        Err(e) => Err(blamed(e, config, process, &link)),
    }
}

impl Keeper {
    /// Starts the first process, and the thread that supervises it and its replacements.
    pub fn start(config: RemoteConfig) -> Result<(Self, VerifyingKey), HsmError> {
        let process_state = Arc::new(ProcessState::new(&config));
        let (connected, first) = sync_channel(FIRST_ONLY);
        let kept = Arc::clone(&process_state);
        let life = move || keep(&config, &kept, &connected);
        let mut keeper = Self { process_state, thread: None };
        keeper.thread = Some(crate::pool::spawn("tally-hsmd-keeper", life)?);
        let died = |_| HsmError::Device { operation: "connecting", code: "its thread has died".into() };
        let identity = first.recv().map_err(died)??;
        Ok((keeper, identity))
    }

    /// The connection to the process that serves now.
    pub fn link(&self) -> Result<Arc<Link>, HsmError> {
        self.process_state.link()
    }

    /// The state of the process.
    pub fn process_state(&self) -> Arc<ProcessState> {
        Arc::clone(&self.process_state)
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.process_state.dismiss();
        if self.thread.take().is_some_and(|t| t.join().is_err()) {
            tracing::error!("the supervisor thread of the PKCS#11 module's process panicked");
        }
    }
}

/// The supervisor's main loop. It starts every process itself, because a process is killed when the thread that started
/// it exits.
fn keep(config: &RemoteConfig, process_state: &ProcessState, connected: &SyncSender<Result<VerifyingKey, HsmError>>) {
    let (first, identity) = match start(config, process_state, None) {
        Ok((running, identity)) => (running, identity),
        // Tell the caller that wanted to connect; it may have given up.
        Err(refused) => return drop(connected.send(Err(refused))),
    };
    process_state.note_serving(&first.link, first.process.id());
    drop(connected.send(Ok(identity.clone())));
    let (mut running, mut short_lived) = (first, 0);
    loop {
        let lasted = running.since.elapsed() >= LASTING;
        let Some(why) = serve_out(config, process_state, running) else { return };
        short_lived = if lasted { 0 } else { short_lived };
        running = loop {
            let wait = WAIT_FIRST.saturating_mul(1 << short_lived.min(16)).min(WAIT_MAX);
            if process_state.rest(spread(wait, jitter())) {
                return;
            }
            short_lived += 1;
            process_state.note_restart();
            tracing::warn!(why, "restarting the PKCS#11 module's process");
            match start(config, process_state, Some(&identity)) {
                Ok((another, _)) => break another,
                Err(HsmError::PinRefused) => return process_state.note_pin_refused(),
                Err(e) => {
                    tracing::error!(error = %e, "the PKCS#11 module's process failed to connect");
                    process_state.note_down(e.to_string());
                }
            }
        };
        process_state.note_serving(&running.link, running.process.id());
        tracing::info!("the HSM has recovered");
    }
}

/// Supervises a process until it ends. Returns the reason for replacing it, or `None` if it should not be replaced.
fn serve_out(config: &RemoteConfig, process_state: &ProcessState, running: Running) -> Option<String> {
    let Running { mut process, link, .. } = running;
    let end = watch(&link, process_state);
    if matches!(end, End::Dismissed) {
        link.say_farewell();
        // The process finishes the operations that it has begun, and logs out.
        process.wait(config.deadline + GRACE);
        link.fail("shut down");
        return None;
    }
    // Mark it down before failing any call, so that an immediate retry does not reach this process again.
    process_state.note_down("its process is being replaced".into());
    link.end();
    let why = match end {
        End::Useless(what) => {
            process.kill();
            format!("{what}; its process was killed")
        }
        End::Gone | End::Dismissed => format!("its process has ended ({})", process.end()),
    };
    tracing::error!(why, "the PKCS#11 module has failed");
    process_state.note_down(why.clone());
    link.fail(&why);
    if link.has_refused() {
        process_state.note_pin_refused();
        return None;
    }
    Some(why)
}

/// Monitors a running process.
fn watch(link: &Arc<Link>, process_state: &ProcessState) -> End {
    let mut pulse: Option<Pending<Result<Pulse, HsmError>>> = None;
    let mut next = Instant::now() + PULSE_EVERY;
    let mut looked = Instant::now();
    loop {
        if link.rest(WATCH_EVERY) {
            return End::Gone;
        }
        // The node itself was stopped for a while, so a late answer is not the fault of the module's process.
        if looked.elapsed() > PULSE_EVERY {
            (pulse, next) = (None, Instant::now() + PULSE_EVERY);
        }
        looked = Instant::now();
        link.expire(Instant::now());
        if process_state.is_dismissed() {
            return End::Dismissed;
        }
        match pulse.as_mut().map(poll_once) {
            None if Instant::now() >= next => pulse = Some(link.call("a liveness probe", PULSE_MAX, &Ask::Pulse)),
            Some(Poll::Ready(Ok(Pulse { stuck: false, .. }))) => {
                (pulse, next) = (None, Instant::now() + PULSE_EVERY);
            }
            Some(Poll::Ready(Ok(Pulse { stuck: true, .. }))) => {
                return End::Useless("its calls into the PKCS#11 module are hung");
            }
            // The process may be too busy to accept the probe. That is not a fault, so probe again later.
            Some(Poll::Ready(Err(HsmError::Busy))) => (pulse, next) = (None, Instant::now() + PULSE_EVERY),
            Some(Poll::Ready(Err(_))) => return End::Useless("the module does not respond to liveness probes"),
            None | Some(Poll::Pending) => {}
        }
    }
}

/// Starts a process and waits until it has connected. A replacement must connect to the same HSM as before.
fn start(
    config: &RemoteConfig,
    process_state: &ProcessState,
    expected: Option<&VerifyingKey>,
) -> Result<(Running, VerifyingKey), HsmError> {
    let (process, socket) = Process::start(config)?;
    let link = Link::over(socket)?;
    let dismissed = || process_state.is_dismissed();
    let hello = link.call("connecting", CONNECT_MAX + GRACE, &config.hello(Opening::Serve(config.chosen(config.role))));
    let connected = attend(&link, hello, dismissed).and_then(|identity: VerifyingKey| {
        if expected.is_some_and(|expected| *expected != identity) {
            return Err(HsmError::Down { why: "the HSM's identity key has changed".into() });
        }
        let status: HsmStatus = attend(&link, link.call("a status request", config.deadline + GRACE, &Ask::Status), dismissed)?;
        Ok((identity, status))
    });
    match connected {
        Ok((identity, status)) => {
            process_state.note(&status);
            Ok((Running { process, link, since: Instant::now() }, identity))
        }
        Err(e) => Err(blamed(e, config, process, &link)),
    }
}

/// Stops a process that failed its task. If it had already exited without responding, the returned error reports that.
pub fn blamed(e: HsmError, config: &RemoteConfig, mut process: Process, link: &Link) -> HsmError {
    match e {
        HsmError::Device { .. } | HsmError::Down { .. } if link.rest(Duration::ZERO) && !link.has_answered() => {
            let (module, how) = (config.module.display(), process.end());
            let why = format!(
                "the PKCS#11 module `{module}` did not initialise, or did not reach its HSM: its process has \
                 ended ({how}); check its configuration, and try it with `tally hsm doctor`"
            );
            HsmError::Down { why }
        }
        other => {
            process.kill();
            other
        }
    }
}

/// Waits for a response. Fails if the process exits, the call times out, or the port is `dismissed`.
pub fn attend<T>(
    link: &Link,
    mut answer: Pending<Result<T, HsmError>>,
    dismissed: impl Fn() -> bool,
) -> Result<T, HsmError> {
    loop {
        if link.rest(WATCH_EVERY) || dismissed() {
            link.fail("the process has ended");
        }
        link.expire(Instant::now());
        if let Poll::Ready(outcome) = poll_once(&mut answer) {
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
