//! The state of the module's process: callers get its connection from here, and operators its status.

use super::super::RemoteConfig;
use super::super::link::Link;
use crate::pair::unreached;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tally_domain::ports::hsm::{BreakerState, HsmError, HsmStatus, Isolation, PinState};

/// The state of the process, shared between the supervisor and callers.
pub struct ProcessState {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    availability: Availability,
    /// The last status that the process reported.
    last: HsmStatus,
    restarts: u32,
    dismissed: bool,
}

/// Whether a process serves.
enum Availability {
    /// A process serves.
    Serving { link: Arc<Link>, process: u32 },
    /// No process serves.
    Down {
        /// The reason for the outage.
        why: String,
        /// Whether another is being started.
        trying: bool,
    },
    /// No further process will be started, because the HSM rejected the PIN and each new process would retry it.
    Refused,
}

impl ProcessState {
    pub fn new(config: &RemoteConfig) -> Self {
        let serial = config.token_serial.as_deref();
        let last = unreached(&config.module, &config.token_label, serial, Isolation::Process);
        let availability = Availability::Down { why: "its process is being started".into(), trying: true };
        let state = State { availability, last, restarts: 0, dismissed: false };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// The connection to the process that serves now.
    pub fn link(&self) -> Result<Arc<Link>, HsmError> {
        match &self.state().availability {
            Availability::Serving { link, .. } => Ok(Arc::clone(link)),
            Availability::Down { why, .. } => Err(HsmError::Down { why: why.clone() }),
            Availability::Refused => Err(HsmError::PinRefused),
        }
    }

    /// Notes that a process serves.
    pub fn note_serving(&self, link: &Arc<Link>, process: u32) {
        self.state().availability = Availability::Serving { link: Arc::clone(link), process };
    }

    /// Notes that no process serves, and why.
    pub fn note_down(&self, why: String) {
        self.state().availability = Availability::Down { why, trying: false };
    }

    /// Notes that another process is about to be started.
    pub fn note_restart(&self) {
        let mut state = self.state();
        state.restarts = state.restarts.saturating_add(1);
        if let Availability::Down { trying, .. } = &mut state.availability {
            *trying = true;
        }
    }

    /// Records that the HSM rejected the PIN, so that no further process is started.
    pub fn note_pin_refused(&self) {
        tracing::error!("the HSM refused the PIN; it will not be retried");
        self.state().availability = Availability::Refused;
    }

    /// Requests shutdown, and wakes the supervisor.
    pub fn dismiss(&self) {
        self.state().dismissed = true;
        self.changed.notify_all();
    }

    /// Whether shutdown was requested.
    pub fn is_dismissed(&self) -> bool {
        self.state().dismissed
    }

    /// Waits for `time`, or until shutdown is requested. Returns whether shutdown was requested.
    pub fn rest(&self, time: Duration) -> bool {
        let waited = self.changed.wait_timeout_while(self.state(), time, |state| !state.dismissed);
        waited.unwrap_or_else(PoisonError::into_inner).0.dismissed
    }

    /// Stores the status that a process has reported.
    pub fn note(&self, status: &HsmStatus) {
        self.state().last = status.clone();
    }

    /// The status for an operator: as the process has just reported it, or else as last known.
    pub fn show(&self, reported: Result<HsmStatus, HsmError>) -> HsmStatus {
        let mut state = self.state();
        let shown = match reported {
            Ok(status) => {
                state.last = status.clone();
                status
            }
            Err(fault) => {
                let breaker = match state.availability {
                    Availability::Serving { .. } => state.last.breaker,
                    Availability::Down { trying: true, .. } => BreakerState::HalfOpen,
                    Availability::Down { trying: false, .. } | Availability::Refused => BreakerState::Open,
                };
                let pin = if matches!(state.availability, Availability::Refused) {
                    PinState::Refused
                } else {
                    state.last.pin
                };
                let unknown = HsmStatus { sessions: 0, hung: 0, queued: 0, proven_ms_ago: None, ..state.last.clone() };
                HsmStatus { breaker, pin, fault: Some(fault), latencies: Vec::new(), ..unknown }
            }
        };
        let process = if let Availability::Serving { process, .. } = state.availability { Some(process) } else { None };
        HsmStatus { isolation: Isolation::Process, process, restarts: state.restarts, ..shown }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
