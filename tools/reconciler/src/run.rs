//! The main thread: starts the chains, and repeats everything that is not urgent.

use crate::alerts::{self, Courier, one_line};
use crate::balances::Summaries;
use crate::bank;
use crate::chain::is_evm;
use crate::deposits::Deliveries;
use crate::freeze;
use crate::guard::View;
use crate::model::Doubt;
use crate::monitor;
use crate::outcomes::Outcomes;
use crate::report::{Report, ReportFile};
use crate::settings::Settings;
use crate::state::{self, StateFile};
use crate::tenants::Retry;
use crate::watcher::{self, ChainStatus, Progress, Shared};
use anyhow::bail;
use parking_lot::Mutex;
use rusqlite::Connection;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::{Duration, Instant};
use tally_cli_support::output::{CommandOutput, Printer, UsageError, error_chain};
use tally_client::Exit;
use tally_domain::{ClusterId, Digest, EditionRule, KeyName, UnixMillis};
use tally_monitor::Gauges;
use tally_reload::{Live, Reloader, Status};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// How often the progress of a catch-up is printed.
const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

#[derive(Clone)]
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
    /// The settings of the current round.
    settings: Arc<Settings>,
    cluster: ClusterId,
    db: Connection,
    shared: Arc<Shared>,
    chains: Vec<Arc<Mutex<ChainStatus>>>,
    courier: Courier,
    deliveries: Deliveries,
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
pub(crate) fn run(
    options: Options,
    reloader: Reloader,
    signals: &Signals,
    runtime: &Handle,
) -> anyhow::Result<CommandOutput> {
    let live = Live::new(Settings::load(&options.config, runtime)?);
    let settings = live.get();
    let config = &settings.config;
    let cluster = settings.auditor.profile().cluster.clone();
    let scratch = options.is_dry_run.then(tempfile::tempdir).transpose()?;
    let state =
        StateFile::open(&scratch.as_ref().map_or(config.state.clone(), |dir| dir.path().join("state")), &cluster)?;
    let db = state::connect(&state.path)?;

    // A dry run may share its configuration with the follower.
    let address = config.monitor_listen.filter(|_| options.follows && !options.is_dry_run);
    let listener = runtime.block_on(tally_monitor::bind(address, |line| options.out.note(line))).map_err(UsageError)?;
    let gauges = Live::new(Gauges::default());

    let shared = Arc::new(Shared {
        guard: Mutex::new(settings.open_guard(&state.path, options.is_dry_run)?),
        state: state.path.clone(),
        settings: live,
        follows: options.follows,
        wake: signals.wake.clone(),
    });
    options.statements.iter().try_for_each(|path| bank::import(&db, path))?;
    let mut run = Run {
        courier: courier(&options, &settings),
        deliveries: Deliveries::default(),
        outcomes: Outcomes::new(&settings.tenants),
        summaries: Summaries::default(),
        permissions: Permissions::default(),
        chains: Vec::new(),
        shared: shared.clone(),
        options: options.clone(),
        settings,
        cluster,
        db,
    };
    // No chain may freeze before all have accepted their configuration.
    let guard = shared.guard.lock();
    match run.settings.config.chains.iter().map(|chain| watcher::start(&shared, &chain.id)).collect() {
        Ok(chains) => run.chains = chains,
        Err(error) => {
            std::mem::forget(guard);
            return Err(error);
        }
    }
    drop(guard);
    let result = std::thread::scope(|scope| {
        let (_running, stopped) = oneshot::channel();
        scope.spawn(|| runtime.block_on(keep_current(&shared, &options, reloader, listener, &gauges, stopped)));
        run.repeat(signals, address.and(Some(&gauges)))
    });
    // The chains' threads end with the process, which loses nothing. Keeping the lock lets a freeze finish first, and
    // keeps them away from the runtime while it shuts down.
    std::mem::forget(shared.guard.lock());
    result
}

/// Takes up changed files and configurations, and answers probes. It waits for the guard's lock, so it needs a thread.
async fn keep_current(
    shared: &Shared,
    options: &Options,
    reloader: Reloader,
    listener: Option<TcpListener>,
    gauges: &Live<Gauges>,
    stopped: oneshot::Receiver<()>,
) {
    let reconfigure = async || {
        let settings = shared.settings.get().successor(&options.config).await?;
        // The guard changes first, so that no chain scans for a key whose logs are not followed.
        let mut guard = shared.guard.lock();
        *guard = settings.open_guard(&shared.state, options.is_dry_run)?;
        shared.settings.set(settings);
        shared.wake.try_send(()).unwrap_or_default();
        Ok(())
    };
    let log = |line: &str| options.out.note(&one_line(line));
    let reloads = Status::default();
    tokio::select! {
        _ = stopped => (),
        () = monitor::serve(listener, &shared.settings, gauges, reloads.clone()) => (),
        never = reloader.run(reloads, || shared.settings.get().parts(), reconfigure, log) => match never {},
    }
}

fn courier(options: &Options, settings: &Settings) -> Courier {
    let on_alert = if options.is_dry_run { Vec::new() } else { settings.config.on_alert.clone() };
    Courier::new(options.follows.then_some(options.out), on_alert, settings.tenants.runtime.clone())
}

/// A note is no news if only a number in it has changed, as that of a lagging endpoint does with each block.
fn without_numbers(note: &str) -> String {
    note.split(' ').filter(|word| word.contains(char::is_alphabetic)).collect()
}

impl Run {
    /// Takes up reloaded settings. Alerts and outcomes that are still to be sent are in the state file.
    fn follow_settings(&mut self) {
        let settings = self.shared.settings.get();
        if !Arc::ptr_eq(&settings, &self.settings) {
            self.courier = courier(&self.options, &settings);
            self.outcomes = Outcomes::new(&settings.tenants);
            self.permissions = Permissions::default();
            self.settings = settings;
        }
    }

    fn repeat(&mut self, signals: &Signals, gauges: Option<&Live<Gauges>>) -> anyhow::Result<CommandOutput> {
        let out = self.options.out;
        let follows = self.options.follows;
        let mut file = self.options.report.clone().map(ReportFile::new);
        let mut printed_notes = Vec::new();
        let mut printed_progress = Instant::now();
        while !signals.is_stopping.load(Ordering::Relaxed) {
            self.follow_settings();
            let (mut report, has_more) = self.round()?;
            if let Some(gauges) = gauges {
                gauges.set(report.gauges(&self.deliveries, &self.db)?);
            }
            if follows {
                report.warnings.extend(file.as_mut().and_then(|file| file.update(&report, &self.db)));
                let new = report.notes().filter(|note| !printed_notes.contains(&without_numbers(note)));
                new.for_each(|note| out.note(&one_line(&note)));
                printed_notes = report.notes().map(|note| without_numbers(&note)).collect();
            } else if !has_more
                && self.deliveries.are_idle()
                && report.chains.iter().all(|chain| chain.holdings.is_some())
            {
                file.iter().try_for_each(|file| file.write(&report, &self.db))?;
                return report.print(&self.db, out);
            }
            if printed_progress.elapsed() >= PROGRESS_PERIOD {
                report.progress().for_each(|Doubt { subject, detail }| out.note(&format!("{subject}: {detail}")));
                printed_progress = Instant::now();
            }
            if !has_more {
                signals.woken.recv_timeout(self.settings.config.interval).unwrap_or_default();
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
        let webhook_doubts =
            if self.options.is_dry_run { Vec::new() } else { self.deliveries.advance(&self.db, &self.shared)? };
        let recent = Instant::now().checked_sub(self.settings.config.interval).unwrap_or_else(Instant::now);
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
            interval: self.settings.config.interval,
            keys: self.settings.config.keys.clone(),
            warnings: Vec::new(),
            chains,
            accounts,
            bank_doubts,
            webhook_doubts,
            view,
        };
        alerts::track_doubts(&self.db, &report.alerting_doubts(), !report.is_starting())?;
        let mut has_more = self.courier.deliver(&self.db)? | !report.view.is_caught_up;
        let takes_outcomes =
            report.view.bundle.as_ref().is_some_and(|bundle| bundle.edition().has(EditionRule::ReportedOutcomes));
        if takes_outcomes && !self.options.is_dry_run {
            has_more |= self.outcomes.send(&self.db)?;
        }
        if !self.options.is_dry_run {
            report.warnings = self.summaries.send(&self.settings.tenants, &report.view, &report.chains);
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
        self.settings
            .config
            .keys
            .iter()
            .map(|key| (key.clone(), starts.get(key).copied().unwrap_or(UnixMillis(0))))
            .collect()
    }

    fn check_permissions(&mut self, view: &View) {
        let Permissions { checked, retry, warnings } = &mut self.permissions;
        let current = view.bundle.as_ref().map(|bundle| (bundle.digest(), view.keys.len()));
        if self.settings.config.triggers.can_freeze() && !view.is_catching_up && *checked != current && retry.is_due() {
            match freeze::check_permissions(&self.settings.tenants, &view.keys) {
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
            if let Err(error) = self.settings.tenants.client(&key.tenant) {
                warnings.push(format!("key {} cannot be frozen, and its outcomes are not reported: {error}", key.name));
            }
        }
        for ChainStatus { id, coverage, progress, holdings, .. } in &report.chains {
            warnings.extend(coverage.warnings.iter().cloned());
            if let ([only], Progress::Current) = (coverage.endpoints.as_slice(), progress) {
                warnings
                    .push(format!("the result for {id} depends on one endpoint ({only}), which could hide a theft"));
            }
            let error = holdings.as_ref().and_then(|holdings| holdings.error.as_ref()).filter(|_| !is_evm(id));
            warnings.extend(error.map(|error| format!("the balances on {id} are unknown: {error}")));
        }
        if report.view.bundle.as_ref().is_some_and(|bundle| bundle.edition().lacks(EditionRule::ReportedOutcomes)) {
            warnings.push("outcomes are not sent to the cluster, because that requires bundle edition 2".into());
        }
        warnings.extend(self.outcomes.warnings().chain(self.courier.error.clone()));
        warnings
    }
}
