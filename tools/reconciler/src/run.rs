//! The main thread: starts the chains, and repeats everything that is not urgent.

use crate::alerts::{self, Courier, one_line};
use crate::balances::Summaries;
use crate::chain::is_evm;
use crate::config::Config;
use crate::freeze::{self, Freezer};
use crate::guard::{Guard, View};
use crate::logs::Logs;
use crate::model::Doubt;
use crate::outcomes::Outcomes;
use crate::report::{Report, ReportFile};
use crate::state::{self, StateFile};
use crate::tenants::{Retry, Tenants};
use crate::watcher::{self, ChainStatus, Progress, Shared};
use crate::{bank, triggers};
use anyhow::bail;
use parking_lot::Mutex;
use rusqlite::Connection;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;
use tally_cli_support::output::{CommandOutput, Printer, error_chain};
use tally_cli_support::profile;
use tally_client::Exit;
use tally_domain::{ClusterId, Digest, Edition, KeyName, UnixMillis};
use tokio::runtime::Handle;

/// How often the progress of a catch-up is printed.
const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

/// What the user has asked for.
pub(crate) struct Options {
    pub(crate) config: PathBuf,
    pub(crate) follows: bool,
    pub(crate) is_dry_run: bool,
    pub(crate) statements: Vec<PathBuf>,
    pub(crate) report: Option<PathBuf>,
    pub(crate) out: Printer,
}

/// The means by which other threads reach the main thread.
pub(crate) struct Signals {
    pub(crate) is_stopping: Arc<AtomicBool>,
    pub(crate) wake: SyncSender<()>,
    pub(crate) woken: Receiver<()>,
}

struct Run {
    options: Options,
    config: Config,
    cluster: ClusterId,
    db: Connection,
    shared: Arc<Shared>,
    tenants: Tenants,
    chains: Vec<Arc<Mutex<ChainStatus>>>,
    courier: Courier,
    outcomes: Outcomes,
    summaries: Summaries,
    permissions: Permissions,
}

/// Whether the keys may be frozen. It is checked again when the bundle or the number of known keys changes.
#[derive(Default)]
struct Permissions {
    checked: Option<(Digest, usize)>,
    retry: Retry,
    warnings: Vec<String>,
}

/// Reconciles once, or until `signals` says to stop.
pub(crate) fn run(options: Options, signals: &Signals, runtime: &Handle) -> anyhow::Result<CommandOutput> {
    let mut config = Config::load(&options.config)?;
    let auditor = profile::client(&config.auditor)?;
    let cluster = auditor.profile().cluster.clone();
    let tenants = Tenants::load(&config.profiles, &cluster, runtime.clone())?;
    let scratch = options.is_dry_run.then(tempfile::tempdir).transpose()?;
    let state =
        StateFile::open(&scratch.as_ref().map_or(config.state.clone(), |dir| dir.path().join("state")), &cluster)?;
    let db = state::connect(&state.path)?;
    let guard_db = state::connect(&state.path)?;
    let watched: Vec<_> = config.keys.iter().cloned().collect();
    let logs = Logs::open(&guard_db, auditor, runtime.clone(), &config.bundle, &watched)?;
    options.statements.iter().try_for_each(|path| bank::import(&db, path))?;
    // A dry run shows what the trigger would have done in the past.
    let armed_since =
        triggers::arm_denials(&db, config.triggers.denials, if options.is_dry_run { UnixMillis(0) } else { now() })?;
    let freezer = Freezer::new(tenants.clone(), options.is_dry_run);
    let shared = Arc::new(Shared {
        guard: Mutex::new(Guard::new(guard_db, logs, config.triggers, freezer, watched, armed_since)),
        state: state.path.clone(),
        interval: config.interval,
        follows: options.follows,
        wake: signals.wake.clone(),
    });
    let on_alert = if options.is_dry_run { Vec::new() } else { config.on_alert.clone() };
    let chains = std::mem::take(&mut config.chains).into_iter().zip(std::mem::take(&mut config.chains_for_balances));
    let mut run = Run {
        courier: Courier::new(options.follows.then_some(options.out), on_alert, runtime.clone()),
        outcomes: Outcomes::new(&tenants),
        summaries: Summaries::default(),
        permissions: Permissions::default(),
        chains: Vec::new(),
        shared: shared.clone(),
        options,
        config,
        cluster,
        db,
        tenants,
    };
    // No chain may freeze before all have accepted their configuration.
    let guard = shared.guard.lock();
    match chains.map(|(chain, copy)| watcher::start(&shared, chain, copy)).collect() {
        Ok(chains) => run.chains = chains,
        Err(error) => {
            std::mem::forget(guard);
            return Err(error);
        }
    }
    drop(guard);
    let result = run.repeat(signals);
    // The chains' threads end with the process, which loses nothing. Keeping the lock lets a freeze finish first, and
    // keeps them away from the runtime while it shuts down.
    std::mem::forget(shared.guard.lock());
    result
}

impl Run {
    fn repeat(&mut self, signals: &Signals) -> anyhow::Result<CommandOutput> {
        let out = self.options.out;
        let follows = self.options.follows;
        let mut file = self.options.report.clone().map(ReportFile::new);
        let mut printed_warnings = Vec::new();
        let mut printed_progress = Instant::now();
        while !signals.is_stopping.load(Ordering::Relaxed) {
            let (mut report, has_more) = self.round()?;
            if follows {
                report.warnings.extend(file.as_mut().and_then(|file| file.update(&report, &self.db)));
                let new = report.warnings.iter().filter(|warning| !printed_warnings.contains(*warning));
                new.for_each(|warning| out.note(&one_line(warning)));
                printed_warnings.clone_from(&report.warnings);
            } else if !has_more && report.chains.iter().all(|chain| chain.holdings.is_some()) {
                file.iter().try_for_each(|file| file.write(&report, &self.db))?;
                return report.print(&self.db, out);
            }
            if printed_progress.elapsed() >= PROGRESS_PERIOD {
                report.progress().for_each(|Doubt { subject, detail }| out.note(&format!("{subject}: {detail}")));
                printed_progress = Instant::now();
            }
            if !has_more {
                signals.woken.recv_timeout(self.config.interval).unwrap_or_default();
            }
        }
        self.courier.deliver(&self.db)?;
        if !follows {
            bail!("interrupted before the result was known; run the command again");
        }
        Ok(CommandOutput::empty(Exit::Done))
    }

    /// Does one round of work. Returns the report, and whether work remains.
    fn round(&mut self) -> anyhow::Result<(Report, bool)> {
        // The statuses come first. Everything read afterwards then includes the findings of the blocks that they cover.
        let chains: Vec<_> = self.chains.iter().map(|status| status.lock().clone()).collect();
        let recent = Instant::now().checked_sub(self.config.interval).unwrap_or_else(Instant::now);
        let view = self.shared.guard.lock().refresh(recent, &self.starts(&chains))?;
        let bank = bank::settle(&self.db, view.incomplete.is_empty()).and_then(|()| bank::coverage(&self.db));
        self.shared.guard.lock().act()?;
        let (accounts, bank_doubts) = match bank {
            Ok(coverage) => (coverage.accounts, coverage.doubts),
            Err(error) => (Vec::new(), vec![Doubt { subject: "bank statements".into(), detail: error_chain(&error) }]),
        };
        let mut report = Report {
            cluster: self.cluster.clone(),
            is_dry_run: self.options.is_dry_run,
            interval: self.config.interval,
            keys: self.config.keys.clone(),
            warnings: Vec::new(),
            chains,
            accounts,
            bank_doubts,
            view,
        };
        alerts::track_doubts(&self.db, &report.alerting_doubts(), !report.is_starting())?;
        let mut has_more = self.courier.deliver(&self.db)? | !report.view.is_caught_up;
        let takes_outcomes = report.view.bundle.as_ref().is_some_and(|bundle| bundle.edition() >= Edition::Two);
        if takes_outcomes && !self.options.is_dry_run {
            has_more |= self.outcomes.send(&self.db)?;
        }
        if !self.options.is_dry_run {
            report.warnings = self.summaries.send(&self.tenants, &report.view, &report.chains);
        }
        self.check_permissions(&report.view);
        report.warnings.extend(self.warnings(&report));
        Ok((report, has_more))
    }

    /// For each key, the time of its earliest starting block. A key that is on no chain needs all of its logs.
    fn starts(&self, chains: &[ChainStatus]) -> BTreeMap<KeyName, UnixMillis> {
        let mut starts = BTreeMap::new();
        for key in chains.iter().flat_map(|chain| &chain.coverage.keys) {
            let start = starts.entry(key.key.clone()).or_insert(key.start_time);
            *start = key.start_time.min(*start);
        }
        self.config.keys.iter().map(|key| (key.clone(), starts.get(key).copied().unwrap_or(UnixMillis(0)))).collect()
    }

    fn check_permissions(&mut self, view: &View) {
        let Permissions { checked, retry, warnings } = &mut self.permissions;
        let current = view.bundle.as_ref().map(|bundle| (bundle.digest(), view.keys.len()));
        if self.config.triggers.can_freeze() && !view.is_catching_up && *checked != current && retry.is_due() {
            match freeze::check_permissions(&self.tenants, &view.keys) {
                Ok(found) => (*checked, *warnings) = (current, found),
                Err(error) => {
                    retry.record_failure();
                    *warnings = vec![format!("cannot check that the keys may be frozen: {error}")];
                }
            }
        }
    }

    fn warnings(&self, report: &Report) -> Vec<String> {
        let mut warnings = self.permissions.warnings.clone();
        for key in &report.view.keys {
            if let Err(error) = self.tenants.client(&key.tenant) {
                warnings.push(format!("key {} cannot be frozen, and its outcomes are not reported: {error}", key.name));
            }
        }
        for ChainStatus { id, coverage, progress, holdings, .. } in &report.chains {
            if let ([only], Progress::Current) = (coverage.endpoints.as_slice(), progress) {
                warnings
                    .push(format!("the result for {id} depends on one endpoint ({only}), which could hide a theft"));
            }
            let error = holdings.as_ref().and_then(|holdings| holdings.error.as_ref()).filter(|_| !is_evm(id));
            warnings.extend(error.map(|error| format!("the balances on {id} are unknown: {error}")));
        }
        if report.view.bundle.as_ref().is_some_and(|bundle| bundle.edition() < Edition::Two) {
            warnings.push("outcomes are not sent to the cluster, because that requires bundle edition 2".into());
        }
        warnings.extend(self.outcomes.warnings().chain(self.courier.error.clone()));
        warnings
    }
}
