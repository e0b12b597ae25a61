//! Runs the offline audit over exported logs of any length, in bounded memory.
//!
//! Does: reads the files, verifies the chain of bundles in them, feeds [`tally_audit_verify::verify::Verifier`] from a pool of
//! threads, and keeps its state in an SQLite file from which a later run resumes. Does not: check entries itself,
//! contact nodes, or print.

mod catalog;
mod chain;
mod database;
mod error;
mod log_file;
mod pipeline;
mod run;

pub use chain::TrustedBundle;
pub use error::AuditError;
pub use log_file::{LogFile, ScannedLogs, scan};
pub use run::{Audit, Outcome};

/// Receives news about a running audit, from any thread.
pub trait Observer: Sync {
    /// A pass over `total_bytes` of the logs begins.
    fn begin(&self, _phase: Phase, _total_bytes: u64) {}

    /// The current pass has finished this many more bytes.
    fn advance(&self, _bytes: u64) {}

    /// Something about the state file that the auditor should know. It is not part of the result.
    fn note(&self, _text: &str) {}
}

/// Ignores all news.
impl Observer for () {}

/// The passes of an audit, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Hashing all entries.
    Hashing,
    /// Finding the bundles in the new entries.
    FindingBundles,
    VerifyingBundles,
    /// Verifying the new entries.
    Verifying,
}

/// The number of threads for hashing or verifying. More would only wait for the one thread that updates the state.
const THREADS_MAX: usize = 16;

fn thread_count() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().min(THREADS_MAX))
}
