//! An HSM's health: its circuit breaker, periodic checks and operation latencies.

use crate::breaker::Breaker;
use crate::fault::{Class, Fault};
use crate::pool::Priority;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tally_domain::ports::hsm::{BreakerState, HsmError, Latency, PinState};

/// The interval between checks of a healthy HSM, about as often as an operator would look at it.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// The delay before a check after a failure. It is short, so that a lasting fault opens the breaker before many
/// operations fail.
const CHECK_SOON: Duration = Duration::from_millis(100);

/// The number of failed checks before the module is reinitialized.
const TRIES_BEFORE_RESTART: u32 = 2;

/// Durations that are kept for each operation: enough for a 99th percentile.
const SAMPLES_MAX: usize = 256;

/// Timeout for generating a key pair. An HSM takes a second on average to find RSA primes, and occasionally several.
const PAIR_MAX: Duration = Duration::from_secs(15);

/// An HSM operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Sign,
    MakeKey,
    MakePair,
    Seal,
    Open,
    DestroyKey,
    MakeDataKey,
    Wrap,
    Unwrap,
    Rewrap,
    MakeKek,
    TakeKek,
    DestroyKek,
    MakeVaultKey,
    DestroyVaultKey,
    Fingerprint,
    SealRows,
    OpenRows,
    MakeRecoverable,
    RestoreKey,
    Check,
}

impl Operation {
    const ALL: [Self; 21] = [
        Self::Sign,
        Self::MakeKey,
        Self::MakePair,
        Self::Seal,
        Self::Open,
        Self::DestroyKey,
        Self::MakeDataKey,
        Self::Wrap,
        Self::Unwrap,
        Self::Rewrap,
        Self::MakeKek,
        Self::TakeKek,
        Self::DestroyKek,
        Self::MakeVaultKey,
        Self::DestroyVaultKey,
        Self::Fingerprint,
        Self::SealRows,
        Self::OpenRows,
        Self::MakeRecoverable,
        Self::RestoreKey,
        Self::Check,
    ];

    /// The operation's display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sign => "signing",
            Self::MakeKey => "making a key",
            Self::MakePair => "making a signing key",
            Self::Seal => "sealing",
            Self::Open => "opening",
            Self::DestroyKey => "destroying a key",
            Self::MakeDataKey => "making a data key",
            Self::Wrap => "wrapping",
            Self::Unwrap => "unwrapping",
            Self::Rewrap => "rewrapping",
            Self::MakeKek => "making a KEK",
            Self::TakeKek => "taking a KEK over",
            Self::DestroyKek => "destroying a KEK",
            Self::MakeVaultKey => "making a key of a token domain",
            Self::DestroyVaultKey => "destroying keys of a token domain",
            Self::Fingerprint => "making fingerprints",
            Self::SealRows => "sealing card numbers",
            Self::OpenRows => "opening card numbers",
            Self::MakeRecoverable => "making a key with a backup",
            Self::RestoreKey => "restoring a key",
            Self::Check => "a health check",
        }
    }

    /// Returns the operation's timeout, given the default `deadline`.
    pub fn time(self, deadline: Duration) -> Duration {
        match self {
            Self::MakePair | Self::MakeRecoverable | Self::RestoreKey => deadline.max(PAIR_MAX),
            _ => deadline,
        }
    }

    pub fn priority(self) -> Priority {
        match self {
            Self::Sign => Priority::Sign,
            Self::MakeKey | Self::MakePair | Self::Seal | Self::Open | Self::DestroyKey => Priority::Seal,
            Self::MakeDataKey
            | Self::Wrap
            | Self::Unwrap
            | Self::Rewrap
            | Self::Fingerprint
            | Self::SealRows
            | Self::OpenRows => Priority::Wrap,
            Self::MakeKek
            | Self::TakeKek
            | Self::DestroyKek
            | Self::MakeVaultKey
            | Self::DestroyVaultKey
            | Self::MakeRecoverable
            | Self::RestoreKey
            | Self::Check => Priority::Maintenance,
        }
    }
}

/// A check that is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Check {
    /// Begin with a new session: the breaker is open, and this check may close it.
    pub anew: bool,
    /// The module may be reinitialized if the check fails.
    pub restart: bool,
}

/// The health of one HSM.
pub struct Health {
    state: Mutex<State>,
    random: RandomState,
}

struct State {
    breaker: Breaker,
    /// Why the breaker opened.
    why: String,
    next_check: Instant,
    tries_failed: u32,
    proven: Option<Instant>,
    pin: PinState,
    samples: [Samples; Operation::ALL.len()],
}

#[derive(Default)]
struct Samples {
    micros: Vec<u64>,
    count: u64,
}

/// A health snapshot for operators.
pub struct Shown {
    pub breaker: BreakerState,
    pub pin: PinState,
    pub proven: Option<Instant>,
    pub latencies: Vec<Latency>,
}

impl Health {
    /// The initial health of a newly connected HSM.
    pub fn new(pin: PinState) -> Self {
        let now = Instant::now();
        let state = State {
            breaker: Breaker::new(),
            why: String::new(),
            next_check: now + CHECK_EVERY,
            tries_failed: 0,
            proven: Some(now),
            pin,
            samples: Default::default(),
        };
        Self { state: Mutex::new(state), random: RandomState::new() }
    }

    /// Fails while the breaker is open.
    pub fn admit(&self) -> Result<(), HsmError> {
        let state = self.state();
        match state.breaker {
            Breaker::Closed { .. } => Ok(()),
            Breaker::Open { .. } | Breaker::HalfOpen { .. } => Err(HsmError::Down { why: state.why.clone() }),
        }
    }

    /// Records how an operation ended.
    pub fn note<T>(&self, operation: Operation, took: Duration, outcome: &Result<T, Fault>) {
        match outcome {
            Ok(_) => {
                let mut state = self.state();
                state.breaker.worked();
                if let Some(samples) = state.samples.get_mut(operation as usize) {
                    samples.add(took);
                }
            }
            Err(fault) if fault.class == Class::Device => self.failed(fault.error.to_string()),
            Err(_) => {}
        }
    }

    /// Records an HSM failure: an error or a timeout.
    pub fn failed(&self, why: String) {
        let (now, jitter) = (Instant::now(), self.jitter());
        let mut state = self.state();
        state.next_check = state.next_check.min(now + CHECK_SOON);
        if state.breaker.failed(now, jitter) {
            tracing::error!(why, "the HSM is down; retrying in the background");
            (state.why, state.tries_failed) = (why, 0);
        }
    }

    /// Returns the check that is due now, if any. `within` is its timeout.
    pub fn due(&self, within: Duration) -> Option<Check> {
        let now = Instant::now();
        let mut state = self.state();
        if state.breaker.begin_try(now, within) {
            return Some(Check { anew: true, restart: state.tries_failed >= TRIES_BEFORE_RESTART });
        }
        let closed = matches!(state.breaker, Breaker::Closed { .. });
        if !closed || now < state.next_check {
            return None;
        }
        state.next_check = now + CHECK_EVERY;
        Some(Check { anew: false, restart: false })
    }

    /// Records how a check ended: with the state of the PIN, or with a fault.
    pub fn checked(&self, outcome: &Result<PinState, Fault>) {
        let (now, jitter) = (Instant::now(), self.jitter());
        let mut state = self.state();
        match outcome {
            Ok(pin) => {
                if *pin != PinState::Good && *pin != state.pin {
                    tracing::warn!(pin = %pin, "the HSM reports a PIN warning");
                }
                (state.pin, state.proven, state.tries_failed) = (*pin, Some(now), 0);
                if !matches!(state.breaker, Breaker::Closed { .. }) {
                    tracing::info!("the HSM has recovered");
                    state.breaker.tried(true, now, jitter);
                }
            }
            Err(fault) => {
                state.tries_failed += 1;
                state.breaker.tried(false, now, jitter);
                if !matches!(state.breaker, Breaker::Closed { .. }) {
                    state.why = fault.error.to_string();
                }
            }
        }
    }

    /// Returns a health snapshot for the operator.
    pub fn show(&self) -> Shown {
        let state = self.state();
        let latencies = Operation::ALL.iter().zip(&state.samples).filter_map(|(o, s)| s.latency(o.name()));
        Shown { breaker: state.breaker.state(), pin: state.pin, proven: state.proven, latencies: latencies.collect() }
    }

    /// A random number from 0 to 1. Not a secret.
    fn jitter(&self) -> f64 {
        f64::from(self.random.hash_one(Instant::now()) as u32) / f64::from(u32::MAX)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Samples {
    fn add(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let place = usize::try_from(self.count % SAMPLES_MAX as u64).unwrap_or(0);
        self.count += 1;
        match self.micros.get_mut(place) {
            Some(oldest) => *oldest = micros,
            None => self.micros.push(micros),
        }
    }

    fn latency(&self, operation: &'static str) -> Option<Latency> {
        let mut sorted = self.micros.clone();
        sorted.sort_unstable();
        let at = |percent: usize| sorted.get((sorted.len() * percent / 100).min(sorted.len().checked_sub(1)?)).copied();
        Some(Latency { operation, count: self.count, p50_us: at(50)?, p99_us: at(99)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_of_the_most_recent_samples() {
        let mut samples = Samples::default();
        assert_eq!(samples.latency("x"), None);
        (0..1_000).for_each(|n| samples.add(Duration::from_micros(n)));
        let shown = samples.latency("x").unwrap();
        assert_eq!(shown, Latency { operation: "x", count: 1_000, p50_us: 872, p99_us: 997 });
    }

    #[test]
    fn priority_order_is_signing_then_wrapping_then_kek_management() {
        let order = [Operation::Sign, Operation::Seal, Operation::Wrap, Operation::MakeKek].map(|o| o.priority() as u8);
        assert!(order.is_sorted_by(|a, b| a < b), "{order:?}");
        let same = [Operation::Unwrap, Operation::Rewrap, Operation::MakeDataKey].map(|o| o.priority() as u8);
        assert_eq!(same, [Operation::Wrap.priority() as u8; 3]);
    }

    #[test]
    fn only_device_faults_mark_the_hsm_as_down() {
        let health = Health::new(PinState::Good);
        let fault = |class| Err::<(), _>(Fault { class, error: HsmError::Integrity });
        for class in [Class::Input, Class::Session, Class::Refused, Class::Late, Class::Auth, Class::Unknown] {
            (0..10).for_each(|_| health.note(Operation::Open, Duration::ZERO, &fault(class)));
            assert!(health.admit().is_ok(), "{class:?}");
        }
        (0..3).for_each(|_| health.note(Operation::Open, Duration::ZERO, &fault(Class::Device)));
        assert!(matches!(health.admit(), Err(HsmError::Down { .. })));
    }
}
