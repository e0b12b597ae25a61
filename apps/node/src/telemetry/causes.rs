//! Logs the causes that a refusal leaves out, for the operator.
//!
//! Pass only errors that cannot quote a secret, a card number or a client's input.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, Instant};
use tally_domain::Reason;

/// A caller can repeat a failing call at will, so each kind of failure is logged only this often.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// For `map_err`: logs which kind of stored record is damaged, and returns `TAMPERED`.
pub fn tampered<E: Display>(what: &'static str) -> impl FnOnce(E) -> Reason {
    move |error| {
        log_damage(what, &error);
        Reason::Tampered
    }
}

fn log_damage(what: &'static str, error: &dyn Display) {
    if is_due(what, Instant::now()) {
        tracing::error!(what, error = error.to_string(), "stored data is damaged");
    }
}

/// Logs any other failure.
pub fn log_cause(message: &'static str, error: &dyn Display) {
    if is_due(message, Instant::now()) {
        tracing::warn!(error = error.to_string(), "{message}");
    }
}

fn is_due(kind: &'static str, now: Instant) -> bool {
    static LOGGED_AT: Mutex<BTreeMap<&str, Instant>> = Mutex::new(BTreeMap::new());
    let mut logged_at = LOGGED_AT.lock();
    let is_due = logged_at.get(kind).is_none_or(|at| now >= *at + LOG_INTERVAL);
    if is_due {
        logged_at.insert(kind, now);
    }
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_failure_is_logged_once_in_each_interval_and_hides_no_other() {
        let start = Instant::now();
        assert!(is_due("first", start));
        assert!(!is_due("first", start + LOG_INTERVAL / 2));
        assert!(is_due("second", start + LOG_INTERVAL / 2));
        assert!(is_due("first", start + LOG_INTERVAL));
    }
}
