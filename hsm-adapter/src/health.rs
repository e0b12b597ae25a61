//! An HSM's health: its circuit breaker, periodic checks and operation latencies.

use crate::breaker::Breaker;
use crate::fault::{Fault, FaultClass};
use crate::pool::Priority;
use parking_lot::Mutex;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::time::{Duration, Instant};
use tally_domain::ExactHsmScheme;
use tally_ports::hsm::{BreakerState, HomeKey, HsmError, HsmStatus, Isolation, Latency, PinState};

/// The interval between checks of a healthy HSM, about as often as an operator would look at it.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The delay before a check after a failure. It is short, so that a lasting fault opens the breaker before many
/// operations fail.
const RECHECK_DELAY: Duration = Duration::from_millis(100);

/// The number of failed checks before the module is reinitialized.
const PROBES_BEFORE_RESTART: u32 = 2;

/// The number of failed checks before the module's process is replaced. They take about 20 seconds, so a short outage
/// does not cost a new check of every key.
const PROBES_BEFORE_REPLACEMENT: u32 = 10;

/// Durations that are kept for each operation: enough for a 99th percentile.
const SAMPLES_MAX: usize = 256;

/// Timeout for generating a key pair. An HSM takes a second on average to find RSA primes, and occasionally several.
const KEY_PAIR_TIMEOUT: Duration = Duration::from_secs(15);

/// The same for RSA-4096, which takes three times as long on average, and a minute on some devices. A client waits for
/// 90 seconds.
const LARGE_KEY_PAIR_TIMEOUT: Duration = Duration::from_secs(80);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Sign,
    CreateKey,
    CreateKeyPair,
    CreateLargeKeyPair,
    Seal,
    Unseal,
    DestroyKey,
    CreateDataKey,
    Wrap,
    Unwrap,
    Rewrap,
    CreateKek,
    ImportKek,
    DestroyKek,
    CreateVaultKey,
    DestroyVaultKey,
    Fingerprint,
    SealRows,
    UnsealRows,
    CreateRecoverable,
    RestoreKey,
    ImportKey,
    ListKeys,
    HealthCheck,
}

impl Operation {
    const ALL: [Self; 24] = [
        Self::Sign,
        Self::CreateKey,
        Self::CreateKeyPair,
        Self::CreateLargeKeyPair,
        Self::Seal,
        Self::Unseal,
        Self::DestroyKey,
        Self::CreateDataKey,
        Self::Wrap,
        Self::Unwrap,
        Self::Rewrap,
        Self::CreateKek,
        Self::ImportKek,
        Self::DestroyKek,
        Self::CreateVaultKey,
        Self::DestroyVaultKey,
        Self::Fingerprint,
        Self::SealRows,
        Self::UnsealRows,
        Self::CreateRecoverable,
        Self::RestoreKey,
        Self::ImportKey,
        Self::ListKeys,
        Self::HealthCheck,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Sign => "signing",
            Self::CreateKey => "making a key",
            Self::CreateKeyPair => "making a signing key",
            Self::CreateLargeKeyPair => "making an RSA-4096 key",
            Self::Seal => "sealing",
            Self::Unseal => "opening",
            Self::DestroyKey => "destroying a key",
            Self::CreateDataKey => "making a data key",
            Self::Wrap => "wrapping",
            Self::Unwrap => "unwrapping",
            Self::Rewrap => "rewrapping",
            Self::CreateKek => "making a KEK",
            Self::ImportKek => "taking a KEK over",
            Self::DestroyKek => "destroying a KEK",
            Self::CreateVaultKey => "making a key of a token domain",
            Self::DestroyVaultKey => "destroying keys of a token domain",
            Self::Fingerprint => "making fingerprints",
            Self::SealRows => "sealing card numbers",
            Self::UnsealRows => "opening card numbers",
            Self::CreateRecoverable => "making a key with a backup",
            Self::RestoreKey => "restoring a key",
            Self::ImportKey => "importing a key",
            Self::ListKeys => "listing keys",
            Self::HealthCheck => "a health check",
        }
    }

    /// This operation, or the one with a longer timeout if the key takes long to generate.
    pub fn generating(self, key: HomeKey) -> Self {
        match key {
            HomeKey::Signing(_, ExactHsmScheme::Rsa4096 | ExactHsmScheme::Rsa4096Pkcs1) => Self::CreateLargeKeyPair,
            _ => self,
        }
    }

    /// Returns the operation's timeout, given the default `default_timeout`.
    pub fn timeout(self, default_timeout: Duration) -> Duration {
        match self {
            Self::CreateKeyPair | Self::CreateRecoverable | Self::RestoreKey | Self::ImportKey => {
                default_timeout.max(KEY_PAIR_TIMEOUT)
            }
            Self::CreateLargeKeyPair => default_timeout.max(LARGE_KEY_PAIR_TIMEOUT),
            _ => default_timeout,
        }
    }

    pub fn priority(self) -> Priority {
        match self {
            Self::Sign => Priority::Sign,
            Self::CreateKey
            | Self::CreateKeyPair
            | Self::CreateLargeKeyPair
            | Self::Seal
            | Self::Unseal
            | Self::DestroyKey => Priority::Seal,
            Self::CreateDataKey
            | Self::Wrap
            | Self::Unwrap
            | Self::Rewrap
            | Self::Fingerprint
            | Self::SealRows
            | Self::UnsealRows => Priority::Wrap,
            Self::CreateKek
            | Self::ImportKek
            | Self::DestroyKek
            | Self::CreateVaultKey
            | Self::DestroyVaultKey
            | Self::CreateRecoverable
            | Self::RestoreKey
            | Self::ImportKey
            | Self::ListKeys
            | Self::HealthCheck => Priority::Maintenance,
        }
    }
}

/// A check that is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HealthCheck {
    /// Begin with a new session: the breaker is open, and this check may close it.
    pub new_session: bool,
    /// The module may be reinitialized if the check fails.
    pub restart: bool,
}

/// The response to a liveness probe, which does not involve the HSM.
#[derive(Clone, Copy, serde::Serialize, serde::Deserialize)]
pub struct Liveness {
    /// Whether so many workers hang in a call into the module that the process should be replaced.
    pub stuck: bool,
    /// Whether the circuit breaker stays open. Some modules work after an outage only once they are loaded again.
    pub stays_down: bool,
    /// Whether the HSM has rejected the PIN, which a new process would try again.
    pub pin_refused: bool,
}

pub struct Health {
    state: Mutex<State>,
    random: RandomState,
}

struct State {
    breaker: Breaker,
    /// Why the breaker opened.
    down_reason: String,
    next_check: Instant,
    failed_probes: u32,
    last_success: Option<Instant>,
    pin: PinState,
    samples: [Samples; Operation::ALL.len()],
}

#[derive(Default)]
struct Samples {
    micros: Vec<u64>,
    count: u64,
}

pub struct HealthSnapshot {
    pub breaker: BreakerState,
    pub pin: PinState,
    pub last_success: Option<Instant>,
    pub latencies: Vec<Latency>,
}

impl Health {
    /// The initial health of a newly connected HSM.
    pub fn new(pin: PinState) -> Self {
        let now = Instant::now();
        let state = State {
            breaker: Breaker::new(),
            down_reason: String::new(),
            next_check: now + CHECK_INTERVAL,
            failed_probes: 0,
            last_success: Some(now),
            pin,
            samples: Default::default(),
        };
        Self { state: Mutex::new(state), random: RandomState::new() }
    }

    /// Fails while the breaker is open.
    pub fn ensure_available(&self) -> Result<(), HsmError> {
        let state = self.state.lock();
        match state.breaker {
            Breaker::Closed { .. } => Ok(()),
            Breaker::Open { .. } | Breaker::HalfOpen { .. } => {
                Err(HsmError::Down { detail: state.down_reason.clone() })
            }
        }
    }

    /// Records how an operation ended.
    pub fn record<T>(&self, operation: Operation, elapsed: Duration, outcome: &Result<T, Fault>) {
        match outcome {
            Ok(_) => {
                let mut state = self.state.lock();
                state.breaker.record_success();
                if let Some(samples) = state.samples.get_mut(operation as usize) {
                    samples.add(elapsed);
                }
            }
            Err(fault) if fault.class == FaultClass::Device => self.record_failure(fault.error.to_string()),
            Err(_) => {}
        }
    }

    /// Records an HSM failure: an error or a timeout.
    pub fn record_failure(&self, why: String) {
        let now = Instant::now();
        let jitter = self.jitter();
        let mut state = self.state.lock();
        state.next_check = state.next_check.min(now + RECHECK_DELAY);
        if state.breaker.record_failure(now, jitter) {
            tracing::error!(why, "the HSM is down; retrying in the background");
            state.down_reason = why;
            state.failed_probes = 0;
        }
    }

    /// Returns the health check that is due now, if any. If it is a probe of an open breaker, no other probe starts
    /// until it ends or `timeout` passes.
    pub fn due_check(&self, timeout: Duration) -> Option<HealthCheck> {
        let now = Instant::now();
        let mut state = self.state.lock();
        if state.breaker.begin_probe(now, timeout) {
            return Some(HealthCheck { new_session: true, restart: state.failed_probes >= PROBES_BEFORE_RESTART });
        }
        let closed = matches!(state.breaker, Breaker::Closed { .. });
        if !closed || now < state.next_check {
            return None;
        }
        state.next_check = now + CHECK_INTERVAL;
        Some(HealthCheck { new_session: false, restart: false })
    }

    /// Returns whether only a new process may help. If so, no probe is running, and the next is postponed, so that the
    /// process is not killed with a refusal of the PIN that it has not reported.
    pub fn give_up_if_down(&self) -> bool {
        let mut state = self.state.lock();
        let stays_down = state.failed_probes >= PROBES_BEFORE_REPLACEMENT;
        let (true, Breaker::Open { until, .. }) = (stays_down, &mut state.breaker) else { return false };
        *until = Instant::now() + CHECK_INTERVAL;
        true
    }

    /// Records how a check ended: with the state of the PIN, or with a fault.
    pub fn record_check(&self, outcome: &Result<PinState, Fault>) {
        let now = Instant::now();
        let jitter = self.jitter();
        let mut state = self.state.lock();
        match outcome {
            Ok(pin) => {
                if *pin != PinState::Good && *pin != state.pin {
                    tracing::warn!(pin = %pin, "the HSM reports a PIN warning");
                }
                state.pin = *pin;
                state.last_success = Some(now);
                state.failed_probes = 0;
                if !matches!(state.breaker, Breaker::Closed { .. }) {
                    tracing::info!("the HSM has recovered");
                    state.breaker.record_probe(true, now, jitter);
                }
            }
            Err(fault) => {
                state.failed_probes += 1;
                state.breaker.record_probe(false, now, jitter);
                if !matches!(state.breaker, Breaker::Closed { .. }) {
                    state.down_reason = fault.error.to_string();
                }
            }
        }
    }

    pub fn snapshot(&self) -> HealthSnapshot {
        let state = self.state.lock();
        let latencies = Operation::ALL.iter().zip(&state.samples).filter_map(|(o, s)| s.latency(o.name()));
        HealthSnapshot {
            breaker: state.breaker.state(),
            pin: state.pin,
            last_success: state.last_success,
            latencies: latencies.collect(),
        }
    }

    /// A random number from 0 to 1. Not a secret.
    fn jitter(&self) -> f64 {
        f64::from(self.random.hash_one(Instant::now()) as u32) / f64::from(u32::MAX)
    }
}

impl Samples {
    fn add(&mut self, elapsed: Duration) {
        let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        let index = usize::try_from(self.count % SAMPLES_MAX as u64).unwrap_or(0);
        self.count += 1;
        match self.micros.get_mut(index) {
            Some(oldest) => *oldest = micros,
            None => self.micros.push(micros),
        }
    }

    fn latency(&self, operation: &'static str) -> Option<Latency> {
        let mut sorted = self.micros.clone();
        sorted.sort_unstable();
        let percentile =
            |percent: usize| sorted.get((sorted.len() * percent / 100).min(sorted.len().checked_sub(1)?)).copied();
        Some(Latency { operation, count: self.count, p50_us: percentile(50)?, p99_us: percentile(99)? })
    }
}

/// The status of an HSM that was never reached.
pub fn unreachable_status(module: &Path, label: &str, serial: Option<&str>, isolation: Isolation) -> HsmStatus {
    HsmStatus {
        module: module.display().to_string(),
        model: String::new(),
        label: label.into(),
        serial: serial.unwrap_or_default().into(),
        hardware: String::new(),
        firmware: String::new(),
        cryptoki: String::new(),
        isolation,
        process: None,
        restarts: 0,
        capabilities: String::new(),
        sessions: 0,
        hung_workers: 0,
        queued: 0,
        breaker: BreakerState::Open,
        pin: PinState::Good,
        fault: None,
        last_signed_ms_ago: None,
        latencies: Vec::new(),
        standby: None,
        warnings: Vec::new(),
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
        let latency = samples.latency("x").unwrap();
        assert_eq!(latency, Latency { operation: "x", count: 1_000, p50_us: 872, p99_us: 997 });
    }

    #[test]
    fn priority_order_is_signing_then_wrapping_then_kek_management() {
        let order =
            [Operation::Sign, Operation::Seal, Operation::Wrap, Operation::CreateKek].map(|o| o.priority() as u8);
        assert!(order.is_sorted_by(|a, b| a < b), "{order:?}");
        let same = [Operation::Unwrap, Operation::Rewrap, Operation::CreateDataKey].map(|o| o.priority() as u8);
        assert_eq!(same, [Operation::Wrap.priority() as u8; 3]);
    }

    #[test]
    fn only_device_faults_mark_the_hsm_as_down() {
        let health = Health::new(PinState::Good);
        let fault = |class| Err::<(), _>(Fault { class, error: HsmError::Integrity });
        for class in [
            FaultClass::Input,
            FaultClass::Session,
            FaultClass::Refused,
            FaultClass::Timeout,
            FaultClass::Auth,
            FaultClass::Unknown,
        ] {
            (0..10).for_each(|_| health.record(Operation::Unseal, Duration::ZERO, &fault(class)));
            assert!(health.ensure_available().is_ok(), "{class:?}");
        }
        (0..3).for_each(|_| health.record(Operation::Unseal, Duration::ZERO, &fault(FaultClass::Device)));
        assert!(matches!(health.ensure_available(), Err(HsmError::Down { .. })));
    }
}
