//! Shows the progress of `tally audit verify` on standard error.

use std::io::{IsTerminal as _, Write as _};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tally_auditor::{Observer, Phase};
use tally_domain::time::format_duration;

/// How often a terminal's progress line is renewed.
const TERMINAL_INTERVAL: Duration = Duration::from_millis(250);

/// How often a line is added if standard error is a file, as under cron. An audit can run for hours.
const FILE_INTERVAL: Duration = Duration::from_secs(30);

const MIB: u64 = 1024 * 1024;

pub(super) struct AuditProgress {
    is_terminal: bool,
    pass: Mutex<Pass>,
}

struct Pass {
    phase: Phase,
    total_bytes: u64,
    done_bytes: u64,
    started_at: Instant,
    shown_at: Instant,
}

impl Pass {
    fn new(phase: Phase, total_bytes: u64) -> Self {
        Self { phase, total_bytes, done_bytes: 0, started_at: Instant::now(), shown_at: Instant::now() }
    }

    fn line(&self, elapsed: Duration) -> String {
        let label = match self.phase {
            Phase::Hashing => "hashing the logs",
            Phase::FindingBundles => "finding bundles",
            Phase::VerifyingBundles => "verifying bundles",
            Phase::Verifying => "verifying entries",
        };
        let fraction = (self.done_bytes.max(1) as f64 / self.total_bytes.max(1) as f64).min(1.0);
        let left_s = (elapsed.as_secs_f64() * (1.0 - fraction) / fraction).ceil().max(1.0) as u64;
        let total = self.total_bytes.div_ceil(MIB);
        let left = format_duration(left_s.saturating_mul(1_000));
        format!("{label}: {:.0} % of {total} MiB, about {left} left", fraction * 100.0)
    }
}

impl AuditProgress {
    pub(super) fn new() -> Self {
        Self { is_terminal: std::io::stderr().is_terminal(), pass: Mutex::new(Pass::new(Phase::Hashing, 0)) }
    }

    /// Removes the progress line from a terminal.
    pub(super) fn clear(&self) {
        if self.is_terminal {
            drop(write!(std::io::stderr(), "\r\x1b[K"));
        }
    }

    fn pass(&self) -> MutexGuard<'_, Pass> {
        self.pass.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Observer for AuditProgress {
    fn begin(&self, phase: Phase, total_bytes: u64) {
        *self.pass() = Pass::new(phase, total_bytes);
    }

    fn advance(&self, bytes: u64) {
        let mut pass = self.pass();
        pass.done_bytes += bytes;
        let (interval, end) = if self.is_terminal { (TERMINAL_INTERVAL, "") } else { (FILE_INTERVAL, "\n") };
        if pass.shown_at.elapsed() >= interval {
            pass.shown_at = Instant::now();
            self.clear();
            drop(write!(std::io::stderr(), "{}{end}", pass.line(pass.started_at.elapsed())));
        }
    }

    fn note(&self, text: &str) {
        self.clear();
        drop(writeln!(std::io::stderr(), "note: {text}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_has_the_share_that_is_done_and_the_time_left() {
        let pass = Pass { done_bytes: 25 * MIB, ..Pass::new(Phase::Verifying, 100 * MIB) };
        let expected = format!("verifying entries: 25 % of 100 MiB, about {} left", format_duration(30_000));
        assert_eq!(pass.line(Duration::from_secs(10)), expected);
    }
}
