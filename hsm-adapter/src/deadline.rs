//! The deadline of an operation.

use crate::fault::{Fault, FaultClass};
use parking_lot::{Condvar, MutexGuard};
use std::time::{Duration, Instant};
use tally_ports::hsm::HsmError;

#[derive(Clone, Copy)]
pub struct OpDeadline {
    /// The name of the operation, for errors.
    pub operation: &'static str,
    /// The deadline. By then the caller has received either a result or a timeout.
    pub expires_at: Instant,
}

impl OpDeadline {
    /// Sets the deadline to `timeout` from now.
    pub fn new(operation: &'static str, timeout: Duration) -> Self {
        Self { operation, expires_at: Instant::now() + timeout }
    }

    /// The fault for an operation that has no time left.
    pub fn timeout_fault(&self) -> Fault {
        Fault { class: FaultClass::Timeout, error: HsmError::Deadline { operation: self.operation, started: false } }
    }
}

/// Waits on the condition variable until it is notified or `expires_at` arrives. Returns `None` if `expires_at` had
/// already passed.
pub fn wait<'a, T>(condvar: &Condvar, mut guard: MutexGuard<'a, T>, expires_at: Instant) -> Option<MutexGuard<'a, T>> {
    let remaining = expires_at.checked_duration_since(Instant::now()).filter(|remaining| !remaining.is_zero())?;
    condvar.wait_for(&mut guard, remaining);
    Some(guard)
}
