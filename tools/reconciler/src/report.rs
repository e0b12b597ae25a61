//! The result of a pass: its verdict, and the report as text or JSON.

mod differences;
mod json;
mod metrics;
mod requests;
mod text;
mod unwatched;

use crate::acceptances;
use crate::bank::AccountCoverage;
use crate::chain::is_evm;
use crate::guard::View;
use crate::model::Doubt;
use crate::watcher::{ChainStatus, Progress};
use anyhow::Context as _;
use rusqlite::{Connection, Transaction, TransactionBehavior};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::Permissions;
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tally_cli_support::output::{CommandOutput, Printer, error_chain};
use tally_client::Exit;
use tally_domain::{ClusterId, KeyName};

/// After writing the report file, the follower waits this many times as long as that took. The file lists the whole
/// history, and must not take a growing share of the time.
const FILE_PAUSE_FACTOR: u32 = 10;

/// What one round knows, apart from the state file.
pub(crate) struct Report {
    pub(crate) cluster: ClusterId,
    pub(crate) is_dry_run: bool,
    pub(crate) interval: Duration,
    pub(crate) keys: BTreeSet<KeyName>,
    pub(crate) chains: Vec<ChainStatus>,
    pub(crate) accounts: Vec<AccountCoverage>,
    pub(crate) bank_doubts: Vec<Doubt>,
    pub(crate) webhook_doubts: Vec<Doubt>,
    pub(crate) view: View,
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
enum Verdict {
    Reconciled,
    Findings,
    Unknown,
}

impl Report {
    /// Whether a part has had no result yet, so that its doubts are not known.
    pub(crate) fn is_starting(&self) -> bool {
        self.view.is_catching_up || self.chains.iter().any(|chain| chain.progress == Progress::Starting)
    }

    /// The doubts that deserve an alert, which excludes those of an ordinary start.
    pub(crate) fn alerting_doubts(&self) -> Vec<Doubt> {
        let logs = self.view.doubts.iter().filter(|_| !self.view.is_catching_up).cloned();
        let chains = self.chains.iter().flat_map(|chain| chain.doubts(self.interval));
        let keys = self.incomplete_keys().filter(|_| !self.is_starting());
        let funds = self.chains.iter().flat_map(ChainStatus::doubts_about_funds);
        let others = self.bank_doubts.iter().chain(&self.webhook_doubts).cloned();
        distinct(logs.chain(keys).chain(chains).chain(funds).chain(others))
    }

    /// The parts that are still catching up.
    pub(crate) fn progress(&self) -> impl Iterator<Item = Doubt> {
        let entries: u64 = self.view.positions.iter().map(|position| position.size).sum();
        let logs = (!self.view.is_caught_up).then(|| Doubt {
            subject: "audit logs".into(),
            detail: format!("still being read; {entries} entries have been verified"),
        });
        let chains = self.chains.iter().filter_map(|chain| {
            let detail = match chain.progress {
                Progress::Starting => "starting".into(),
                Progress::CatchingUp { blocks_left } => format!("catching up; {blocks_left} blocks are left"),
                Progress::Current if chain.holdings.is_none() && is_evm(&chain.id) => {
                    let addresses =
                        chain.coverage.keys.iter().map(|key| key.configured_addresses + key.logged_addresses);
                    format!("reading the balances of {} addresses", addresses.sum::<u64>())
                }
                Progress::Current | Progress::Failed(_) => return None,
            };
            Some(Doubt { subject: format!("scan of {}", chain.id), detail })
        });
        logs.into_iter().chain(chains)
    }

    /// The lines for a follower's log, which alert nobody.
    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        let deposits = self
            .chains
            .iter()
            .flat_map(|chain| waits(chain).map(move |wait| format!("deposits on {}: {wait}", chain.id)));
        self.warnings.iter().cloned().chain(deposits)
    }

    fn incomplete_keys(&self) -> impl Iterator<Item = Doubt> {
        let doubt =
            |(key, reason): (_, &String)| Doubt { subject: format!("logs of key {key}"), detail: reason.clone() };
        self.view.incomplete.iter().map(doubt)
    }

    fn doubts(&self) -> Vec<Doubt> {
        let of_start = self.view.doubts.iter().cloned().chain(self.incomplete_keys()).chain(self.progress());
        // A short wait is ordinary, and each cause of a long one alerts by itself.
        let waiting = self.chains.iter().filter(|chain| !chain.coverage.waiting_deposits.is_empty());
        let deposits = waiting.map(|chain| Doubt {
            subject: format!("deposits on {}", chain.id),
            detail: Vec::from_iter(waits(chain)).join(", "),
        });
        distinct(self.alerting_doubts().into_iter().chain(of_start).chain(deposits))
    }

    fn verdict(&self, db: &Connection) -> anyhow::Result<Verdict> {
        let has_findings = db.prepare("SELECT 1 FROM findings WHERE accepted_ms IS NULL")?.exists([])?;
        let has_unknown = acceptances::is_any_request_open(db)?;
        Ok(match (has_findings, has_unknown || !self.doubts().is_empty()) {
            (true, _) => Verdict::Findings,
            (false, true) => Verdict::Unknown,
            (false, false) => Verdict::Reconciled,
        })
    }

    /// Prints the report of a single run.
    pub(crate) fn print(&self, db: &Connection, out: Printer) -> anyhow::Result<CommandOutput> {
        let db = snapshot(db)?;
        let exit = match self.verdict(&db)? {
            Verdict::Reconciled => Exit::Done,
            Verdict::Findings => Exit::Other,
            Verdict::Unknown => Exit::Unavailable,
        };
        if !out.is_json() {
            return Ok(CommandOutput::with_exit(exit, text::render(self, &db)?, Value::Null));
        }
        let mut stdout = BufWriter::new(std::io::stdout().lock());
        let written = json::write(self, &db, &mut stdout).and_then(|()| Ok(stdout.flush()?));
        let is_closed = |error: &std::io::Error| error.kind() == std::io::ErrorKind::BrokenPipe;
        match written {
            Err(error) if !error.downcast_ref().is_some_and(is_closed) => Err(error),
            _ => Ok(CommandOutput::empty(exit)),
        }
    }
}

fn waits(chain: &ChainStatus) -> impl Iterator<Item = String> {
    let counts = chain.coverage.waiting_deposits.iter();
    counts.map(|(wait, count)| format!("{count} wait for {} ({})", wait.code(), wait.advice()))
}

/// Keeps the first doubt of each subject. The subject `key NAME` means that no log has the key, which makes every later
/// doubt about that key redundant.
fn distinct(doubts: impl Iterator<Item = Doubt>) -> Vec<Doubt> {
    let mut subjects = BTreeSet::<String>::new();
    let is_new = |Doubt { subject, .. }: &Doubt| {
        let key = subject.rfind("key ").and_then(|start| subject.get(start..));
        !key.is_some_and(|key| subjects.contains(key)) && subjects.insert(subject.clone())
    };
    doubts.filter(is_new).collect()
}

/// A consistent view of the state file that does not block its writers.
fn snapshot(db: &Connection) -> rusqlite::Result<Transaction<'_>> {
    Transaction::new_unchecked(db, TransactionBehavior::Deferred)
}

/// The file of `--report`.
pub(crate) struct ReportFile {
    path: PathBuf,
    next: Instant,
    error: Option<String>,
}

impl ReportFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, next: Instant::now(), error: None }
    }

    /// Writes the file if that is due. Returns the last error, which must not end a follower.
    pub(crate) fn update(&mut self, report: &Report, db: &Connection) -> Option<String> {
        let began = Instant::now();
        if began >= self.next {
            self.error = self.write(report, db).err().map(|error| error_chain(&error));
            self.next = Instant::now() + began.elapsed() * FILE_PAUSE_FACTOR;
        }
        self.error.clone()
    }

    /// Replaces the file atomically. A new file has mode 0600, and an existing one keeps its mode.
    pub(crate) fn write(&self, report: &Report, db: &Connection) -> anyhow::Result<()> {
        let write = || {
            let path = self.path.canonicalize().or_else(|_| std::path::absolute(&self.path))?;
            let existing = path.metadata().ok();
            anyhow::ensure!(existing.as_ref().is_none_or(|file| file.is_file()), "it is not a regular file");
            let mut file = BufWriter::new(tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?);
            json::write(report, &*snapshot(db)?, &mut file)?;
            let file = file.into_inner()?;
            file.as_file().set_permissions(existing.map_or(Permissions::from_mode(0o600), |old| old.permissions()))?;
            file.as_file().sync_all()?;
            anyhow::Ok(file.persist(&path).map(drop)?)
        };
        write().with_context(|| format!("cannot write the report to {}", self.path.display()))
    }
}

#[cfg(test)]
mod tests;
