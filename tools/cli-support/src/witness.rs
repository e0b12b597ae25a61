//! The part of `tally audit` that concerns log witnesses and time stamps (docs/operate/log-witnesses.md).
//!
//! It runs after the logs have been verified by themselves, and asks whether outsiders saw the same logs. The operators
//! choose which evidence an export contains, so missing and old evidence are findings too.

mod evidence;
mod fetch;
mod judge;
mod render;
mod scan;
#[cfg(test)]
mod tests;

pub use fetch::{fetch, origins};

use crate::output::{CommandOutput, UsageError};
use crate::{clock, input};
use evidence::Supplied;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use tally_audit_verify::witness::{POLICY_MAX_BYTES, WitnessPolicy};
use tally_domain::dsse::VerifyingKey;
use tally_domain::{Digest, NodeName, UnixMillis};

/// How old a quorum's cosignatures may be by default. It covers a sink's longest interval, and the time for an export.
const AGE_MAX_MS: u64 = 60 * 60 * 1_000;

/// The options of `tally audit verify` for outside evidence.
#[derive(Debug, Default, clap::Args)]
pub struct WitnessArgs {
    /// Require that log witnesses have cosigned each log, as this C2SP tlog-policy file specifies.
    ///
    /// The file lists the logs that `tally audit origin` prints, the log witnesses that you trust, and their quorum.
    #[arg(long, value_name = "FILE")]
    witness_policy: Option<PathBuf>,
    /// Accept cosignatures from this time on: a time in UTC, such as 2026-12-01T08:00:00Z, or an age, such as 2d.
    ///
    /// Entries after that time may have been rewritten or removed. By default, cosignatures must be at most one hour
    /// old, and must cover all entries that existed when the export began.
    #[arg(long, value_name = "TIME", requires = "witness_policy", value_parser = time_or_age)]
    witnessed_since: Option<UnixMillis>,
    /// Check that the logs agree with a public checkpoint or a proof that you have obtained elsewhere.
    ///
    /// PATH is such a file, or a directory of them. You can repeat this option.
    #[arg(long, value_name = "PATH")]
    checkpoint: Vec<PathBuf>,
}

fn time_or_age(text: &str) -> Result<UnixMillis, &'static str> {
    let ago = || input::span(text).ok().map(|ms| clock::now().minus(ms));
    UnixMillis::parse_utc(text).or_else(ago).ok_or("expected a time such as 2026-12-01T08:00:00Z, or an age such as 2d")
}

pub fn read_policy(path: &Path) -> anyhow::Result<WitnessPolicy> {
    let policy = WitnessPolicy::parse(&input::file(path, POLICY_MAX_BYTES as u64)?);
    Ok(policy.map_err(|error| UsageError(format!("{}: {error}", path.display())))?)
}

/// An exported log that has passed verification.
pub struct VerifiedLog {
    pub dir: PathBuf,
    pub node: NodeName,
    /// The identity key of its machine, from the roster.
    pub identity: VerifyingKey,
    /// Whether that machine has left the cluster.
    pub is_former_machine: bool,
    /// The number of entries.
    pub size: u64,
    /// Their Merkle root.
    pub root: Digest,
    /// Its `restore-accepted` entries, in order.
    pub restores: Vec<Restore>,
}

/// An accepted restore in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restore {
    /// The index of the `restore-accepted` entry.
    pub entry_index: u64,
    /// The index of the first entry after those of the restored copy.
    pub resumes_at: u64,
}

/// What the auditor requires of the logs.
pub struct WitnessCheck {
    policy: WitnessPolicy,
    supplied: Vec<Supplied>,
    /// The start of the audit, by the auditor's clock. The times in a log are the operators' own statements.
    now: UnixMillis,
    /// The value of `--witnessed-since`.
    since: Option<UnixMillis>,
}

impl WitnessArgs {
    /// Reads the auditor's files, or returns `None` if no option is set. Call it before the logs are verified, which
    /// can take hours.
    pub fn prepare(&self) -> anyhow::Result<Option<WitnessCheck>> {
        let policy = match &self.witness_policy {
            Some(path) => read_policy(path)?,
            None if self.checkpoint.is_empty() => return Ok(None),
            None => WitnessPolicy::parse(b"quorum none")?,
        };
        let supplied = evidence::read_supplied(&self.checkpoint)?;
        Ok(Some(WitnessCheck { policy, supplied, now: clock::now(), since: self.witnessed_since }))
    }
}

impl WitnessCheck {
    /// Checks the logs, and returns a description of their evidence, or the findings.
    pub fn run(&self, logs: &[VerifiedLog]) -> anyhow::Result<Result<CommandOutput, Vec<String>>> {
        let (verdicts, findings) = self.judge(logs)?;
        let is_exported = |key: &VerifyingKey| logs.iter().any(|log| log.identity == *key);
        let absent = self.policy.logs().iter().filter(|listed| !is_exported(listed.public_key()));
        let absent: Vec<_> = absent.map(|listed| listed.name()).collect();
        Ok(if findings.is_empty() { Ok(render::verdicts(&verdicts, &absent)) } else { Err(findings) })
    }

    fn judge<'a>(&self, logs: &'a [VerifiedLog]) -> anyhow::Result<(Vec<judge::Verdict<'a>>, Vec<String>)> {
        let verdicts = std::thread::scope(|scope| {
            let threads: Vec<_> = logs.iter().map(|log| scope.spawn(move || judge::log(self, log))).collect();
            let results = threads.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
            results.collect::<anyhow::Result<Vec<_>>>()
        })?;
        let unmatched = self.supplied.iter().filter(|supplied| !logs.iter().any(|log| supplied.is_of(log)));
        let unmatched = unmatched.map(|Supplied { path, origin, .. }| {
            format!("{} belongs to the log {origin}, which is not in the export", path.display())
        });
        let findings = verdicts.iter().flat_map(render::findings).chain(unmatched).collect();
        Ok((verdicts, findings))
    }

    /// The time up to which each log must be witnessed.
    fn since(&self) -> UnixMillis {
        self.since.unwrap_or(self.now.minus(AGE_MAX_MS))
    }
}
