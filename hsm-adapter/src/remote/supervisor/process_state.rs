//! The state of the module's process: callers get its connection from here, and operators its status.
//!
//! The process is `hsmd`, the child process that loads the HSM vendor's PKCS#11 library (the module).

use super::super::RemoteConfig;
use super::super::link::Link;
use crate::health::unreachable_status;
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::time::Duration;
use tally_ports::hsm::{BreakerState, HsmError, HsmStatus, Isolation, PinState};

/// The state of the process, shared between the supervisor and callers.
pub struct ProcessState {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    availability: Availability,
    /// The last status that the process reported.
    last_status: HsmStatus,
    restarts: u32,
    shutdown_requested: bool,
}

/// Whether a process serves.
enum Availability {
    Serving {
        link: Arc<Link>,
        process: u32,
    },
    /// No process serves.
    Down {
        /// The reason for the outage.
        why: String,
        /// Whether another is being started.
        restarting: bool,
    },
    /// No further process will be started, because the HSM rejected the PIN and each new process would retry it.
    PinRefused,
}

impl ProcessState {
    pub fn new(config: &RemoteConfig) -> Self {
        let serial = config.token_serial.as_deref();
        let last_status = unreachable_status(&config.module, &config.token_label, serial, Isolation::Process);
        let availability = Availability::Down { why: "its process is being started".into(), restarting: true };
        let state = State { availability, last_status, restarts: 0, shutdown_requested: false };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// The connection to the process that serves now.
    pub fn link(&self) -> Result<Arc<Link>, HsmError> {
        match &self.state.lock().availability {
            Availability::Serving { link, .. } => Ok(Arc::clone(link)),
            Availability::Down { why, .. } => Err(HsmError::Down { detail: why.clone() }),
            Availability::PinRefused => Err(HsmError::PinRefused),
        }
    }

    pub fn set_serving(&self, link: &Arc<Link>, process: u32) {
        self.state.lock().availability = Availability::Serving { link: Arc::clone(link), process };
    }

    /// Notes that no process serves, and why.
    pub fn set_down(&self, why: String) {
        self.state.lock().availability = Availability::Down { why, restarting: false };
    }

    /// Notes that another process is about to be started.
    pub fn record_restart(&self) {
        let mut state = self.state.lock();
        state.restarts = state.restarts.saturating_add(1);
        if let Availability::Down { restarting, .. } = &mut state.availability {
            *restarting = true;
        }
    }

    /// Records that the HSM rejected the PIN, so that no further process is started.
    pub fn set_pin_refused(&self) {
        tracing::error!("the HSM refused the PIN; it will not be retried");
        self.state.lock().availability = Availability::PinRefused;
    }

    /// Whether the last status said that the PIN was rejected. On an idle HSM, no operation's error shows it.
    pub fn has_reported_refused_pin(&self) -> bool {
        self.state.lock().last_status.pin == PinState::Refused
    }

    /// Requests shutdown, and wakes the supervisor.
    pub fn request_shutdown(&self) {
        self.state.lock().shutdown_requested = true;
        self.changed.notify_all();
    }

    pub fn is_shutdown_requested(&self) -> bool {
        self.state.lock().shutdown_requested
    }

    /// Waits for `timeout`, or until shutdown is requested. Returns whether shutdown was requested.
    pub fn wait_for_shutdown(&self, timeout: Duration) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| !state.shutdown_requested, timeout);
        state.shutdown_requested
    }

    /// Stores the status that a process has reported.
    pub fn record_status(&self, status: &HsmStatus) {
        self.state.lock().last_status = status.clone();
    }

    /// The status for an operator: as the process has just reported it, or else as last known.
    pub fn status(&self, reported: Result<HsmStatus, HsmError>) -> HsmStatus {
        let mut state = self.state.lock();
        let current = match reported {
            Ok(status) => {
                state.last_status = status.clone();
                status
            }
            Err(fault) => {
                let breaker = match state.availability {
                    Availability::Serving { .. } => state.last_status.breaker,
                    Availability::Down { restarting: true, .. } => BreakerState::HalfOpen,
                    Availability::Down { restarting: false, .. } | Availability::PinRefused => BreakerState::Open,
                };
                let pin = if matches!(state.availability, Availability::PinRefused) {
                    PinState::Refused
                } else {
                    state.last_status.pin
                };
                let stale_status = HsmStatus {
                    sessions: 0,
                    hung_workers: 0,
                    queued: 0,
                    last_signed_ms_ago: None,
                    ..state.last_status.clone()
                };
                HsmStatus { breaker, pin, fault: Some(fault), latencies: Vec::new(), ..stale_status }
            }
        };
        let process = if let Availability::Serving { process, .. } = state.availability { Some(process) } else { None };
        HsmStatus { isolation: Isolation::Process, process, restarts: state.restarts, ..current }
    }
}
