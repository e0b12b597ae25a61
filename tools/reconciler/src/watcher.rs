//! The thread of one chain: repeats the pass, and publishes the chain's status.

use crate::balances::{self, Holdings};
use crate::bitcoin::BitcoinChain;
use crate::chain::{Chain, Coverage, Pass, Scanned, is_evm};
use crate::config::ChainConfig;
use crate::declared::Plan;
use crate::evm::EvmChain;
use crate::guard::{Guard, View};
use crate::model::Doubt;
use crate::settings::Settings;
use crate::state;
use anyhow::{Context as _, anyhow, ensure};
use parking_lot::Mutex;
use rusqlite::Connection;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};
use tally_cli_support::output::error_chain;
use tally_domain::KeyName;
use tally_reload::Live;

/// A chain that is behind its head for this long alerts, because a theft would be seen late.
const BEHIND_MAX: Duration = Duration::from_secs(300);

/// Balances are read once in this many intervals: once a minute by default.
const BALANCES_INTERVALS: u32 = 12;

/// After reading balances, the pause is at least this many times as long, so that the endpoints mostly serve the scan.
const BALANCES_PAUSE_FACTOR: u32 = 4;

pub(crate) struct Shared {
    pub(crate) guard: Mutex<Guard>,
    pub(crate) state: PathBuf,
    pub(crate) settings: Live<Settings>,
    pub(crate) follows: bool,
    /// Wakes the main thread.
    pub(crate) wake: SyncSender<()>,
}

impl Shared {
    fn interval(&self) -> Duration {
        self.settings.get().config.interval
    }

    fn chain(&self, id: &str) -> anyhow::Result<Arc<ChainConfig>> {
        Ok(self.settings.get().chains.get(id).context("the chain is not configured")?.get())
    }
}

/// The result of a chain's last pass.
#[derive(Clone)]
pub(crate) struct ChainStatus {
    pub(crate) id: String,
    pub(crate) keys: Vec<KeyName>,
    pub(crate) coverage: Coverage,
    pub(crate) progress: Progress,
    /// When the scan last reached the head or failed.
    pub(crate) updated: Instant,
    /// `None` until the balances have been read, or have failed.
    pub(crate) holdings: Option<Arc<Holdings>>,
}

/// How far a chain has got.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The first pass has not ended, or the logs are still being read.
    Starting,
    CatchingUp {
        blocks_left: u64,
    },
    Current,
    Failed(String),
}

impl Progress {
    fn after(scanned: Option<Scanned>) -> Self {
        match scanned {
            None => Self::Starting,
            Some(Scanned::All) => Self::Current,
            Some(Scanned::Heads { blocks_left } | Scanned::Part { blocks_left }) => Self::CatchingUp { blocks_left },
        }
    }
}

impl ChainStatus {
    /// The doubts that deserve an alert. A short catch-up does not.
    pub(crate) fn doubts(&self, interval: Duration) -> Vec<Doubt> {
        let detail = match &self.progress {
            _ if self.updated.elapsed() > interval + BEHIND_MAX => {
                Some("it has been behind the head for 5 minutes; unless it is catching up, check the endpoints")
            }
            Progress::Failed(error) => Some(error.as_str()),
            _ => None,
        };
        let own = detail.map(|detail| Doubt { subject: format!("scan of {}", self.id), detail: detail.into() });
        own.into_iter().chain(self.coverage.doubts.iter().cloned()).collect()
    }

    /// The doubts about funds. Unlike those of the scan, they leave the status of each request known.
    pub(crate) fn doubts_about_funds(&self) -> impl Iterator<Item = Doubt> {
        let error = self.holdings.as_ref().and_then(|holdings| holdings.error.clone()).filter(|_| is_evm(&self.id));
        let balances = error.map(|detail| Doubt { subject: format!("balances on {}", self.id), detail });
        self.coverage.plan.doubts.iter().cloned().chain(balances)
    }
}

/// One instance of a chain, with its own connection to the state file.
struct Instance {
    db: Connection,
    chain: Box<dyn Chain>,
    config: Arc<ChainConfig>,
    plan: Plan,
}

impl Instance {
    fn open(shared: &Shared, id: &str) -> anyhow::Result<Self> {
        let db = state::connect(&shared.state)?;
        let config = shared.chain(id)?;
        let chain: Box<dyn Chain> = if is_evm(id) {
            Box::new(EvmChain::new(&db, ChainConfig::clone(&config))?)
        } else {
            Box::new(BitcoinChain::new(&db, ChainConfig::clone(&config))?)
        };
        Ok(Self { db, chain, config, plan: Plan::default() })
    }

    /// Opens the chain again if its settings were reloaded. Its progress is in the state file.
    fn follow_settings(&mut self, shared: &Shared) -> anyhow::Result<()> {
        let config = shared.chain(&self.config.id)?;
        // An endpoint's file may have become invalid again. The reloader reports that, and the old one stays in use.
        if !Arc::ptr_eq(&config, &self.config) && config.open_endpoints().is_ok() {
            *self = Self::open(shared, &config.id)?;
        }
        Ok(())
    }

    /// Watches the paths that the newest bundle declares.
    fn follow_bundle(&mut self, view: &View) -> anyhow::Result<()> {
        let bundle = pass(&self.db, view)?.bundle;
        let declared = |key: &_| bundle.declared_paths(key);
        let is_deposit = |key: &_, path: &_| bundle.is_deposit_path(key, path);
        self.plan = Plan::new(self.chain.id(), &self.config.keys, &view.keys, declared, is_deposit)?;
        self.chain.set_keys(self.plan.keys.clone());
        Ok(())
    }
}

/// The handle through which a chain's threads publish their results.
#[derive(Clone)]
struct Watcher {
    shared: Arc<Shared>,
    status: Arc<Mutex<ChainStatus>>,
}

/// Starts the thread of a chain, and returns once it has accepted its configuration. Without `--follow`, the thread
/// ends when it has read the balances.
pub(crate) fn start(shared: &Arc<Shared>, id: &str) -> anyhow::Result<Arc<Mutex<ChainStatus>>> {
    let config = shared.chain(id)?;
    let status = Arc::new(Mutex::new(ChainStatus {
        id: id.into(),
        keys: config.keys.iter().map(|key| key.name.clone()).collect(),
        coverage: Coverage::default(),
        progress: Progress::Starting,
        updated: Instant::now(),
        holdings: None,
    }));
    let watcher = Watcher { shared: shared.clone(), status: status.clone() };
    let (opened, result) = std::sync::mpsc::sync_channel(1);
    std::thread::Builder::new().name(id.into()).spawn(move || match Instance::open(&watcher.shared, &config.id) {
        Ok(instance) => {
            drop(opened.send(Ok(())));
            watcher.watch(instance);
        }
        Err(error) => drop(opened.send(Err(error))),
    })?;
    result.recv()?.with_context(|| format!("chain {id}"))?;
    Ok(status)
}

impl Watcher {
    fn watch(self, mut instance: Instance) {
        let view = self.catch_up(&mut instance);
        let (read, received) = std::sync::mpsc::sync_channel(1);
        let second = self.clone();
        std::thread::spawn(move || second.watch_balances(view, &read));
        // New balances are published after a pass has checked them, so that no report shows a loss without its finding.
        if self.shared.follows {
            loop {
                let is_rescanning = matches!(self.status.lock().progress, Progress::CatchingUp { .. });
                let pause = if is_rescanning { Duration::ZERO } else { self.shared.interval() };
                let holdings = received.recv_timeout(pause);
                self.catch_up(&mut instance);
                if let Ok(holdings) = holdings {
                    self.publish(|status| status.holdings = Some(Arc::new(holdings)));
                }
            }
        }
        let Ok(mut holdings) = received.recv() else { return };
        if let Err(error) = self.check_balances(&mut instance, &holdings) {
            holdings.error.get_or_insert(error_chain(&error));
        }
        self.publish(|status| status.holdings = Some(Arc::new(holdings)));
    }

    /// Has the balances of a single run checked, for which there is no later pass.
    fn check_balances(&self, instance: &mut Instance, holdings: &Holdings) -> anyhow::Result<()> {
        if !instance.chain.are_balances_checked(&instance.db, u64::MAX)? {
            self.catch_up(instance);
        }
        let block = holdings.totals.iter().map(|total| total.block).max().unwrap_or_default();
        let is_checked = instance.chain.are_balances_checked(&instance.db, block)?;
        ensure!(is_checked, "they are not checked, because the scan lacks their block {block}; run the command again");
        Ok(())
    }

    /// Runs passes until the chain is current, or one fails. A follower does not wait for a rescan. Returns the last view
    /// of the logs.
    fn catch_up(&self, instance: &mut Instance) -> Option<View> {
        loop {
            let mut view = None;
            let result = without_panic(|| self.pass(instance, &mut view));
            let coverage = view.as_ref().map(|view| without_panic(|| coverage(instance, view))).transpose();
            let follows_heads = self.shared.follows && matches!(result, Ok(Some(Scanned::Heads { .. })));
            let (progress, coverage) = match (result, coverage) {
                (Ok(scanned), Ok(coverage)) => (Progress::after(scanned), coverage),
                (Err(error), Ok(coverage)) => (Progress::Failed(error_chain(&error)), coverage),
                (Err(error), Err(_)) | (Ok(_), Err(error)) => (Progress::Failed(error_chain(&error)), None),
            };
            let is_done = follows_heads || matches!(progress, Progress::Current | Progress::Failed(_));
            self.publish(|status| {
                status.progress = progress;
                status.keys = instance.config.keys.iter().map(|key| key.name.clone()).collect();
                if is_done {
                    status.updated = Instant::now();
                }
                if let Some(coverage) = coverage {
                    status.coverage = coverage;
                }
            });
            if is_done {
                return view;
            }
        }
    }

    /// Returns `None` while the logs are still being read.
    fn pass(&self, instance: &mut Instance, view: &mut Option<View>) -> anyhow::Result<Option<Scanned>> {
        instance.follow_settings(&self.shared)?;
        let heads = instance.chain.read_heads();
        let view = view.insert(self.read_logs(&Coverage::default())?);
        instance.follow_bundle(view)?;
        heads?;
        if view.is_catching_up {
            return Ok(None);
        }
        let scanned = instance.chain.scan(&pass(&instance.db, view)?);
        // A scan that failed may still have recorded sightings, so they are judged first.
        *view = self.read_logs(&coverage(instance, view).unwrap_or_default())?;
        let scanned = scanned?;
        let keys = coverage(instance, view)?.keys;
        let has_all_logs = |key: &KeyName| keys.iter().any(|k| k.key == *key) && !view.incomplete.contains_key(key);
        instance.chain.settle(&pass(&instance.db, view)?, &has_all_logs)?;
        self.shared.guard.lock().act()?;
        Ok(Some(scanned))
    }

    /// Returns a view from a read of the logs that began after this call.
    fn read_logs(&self, coverage: &Coverage) -> anyhow::Result<View> {
        let starts = coverage.keys.iter().map(|key| (key.key.clone(), key.start_time)).collect();
        let called = Instant::now();
        self.shared.guard.lock().refresh(called, &starts)
    }

    fn watch_balances(&self, mut view: Option<View>, results: &SyncSender<Holdings>) {
        let mut opened: Option<Instance> = None;
        loop {
            let began = Instant::now();
            let status = self.status.lock().clone();
            let read = without_panic(|| {
                let instance = opened.take().map_or_else(|| Instance::open(&self.shared, &status.id), Ok)?;
                let instance = opened.insert(instance);
                instance.follow_settings(&self.shared)?;
                let view = view.as_ref().context("the logs could not be read")?;
                instance.follow_bundle(view)?;
                balances::read(instance.chain.as_mut(), &pass(&instance.db, view)?, &self.shared.state)
            });
            let bundle = view.as_ref().and_then(|view| view.bundle.as_deref());
            let holdings = read.unwrap_or_else(|error| Holdings::unknown(&status, bundle, &error));
            let intervals = if holdings.error.is_some() && is_evm(&status.id) { 1 } else { BALANCES_INTERVALS };
            if results.send(holdings).is_err() || !self.shared.follows {
                return;
            }
            std::thread::sleep((self.shared.interval() * intervals).max(began.elapsed() * BALANCES_PAUSE_FACTOR));
            view = without_panic(|| self.shared.guard.lock().refresh(began, &BTreeMap::new())).ok();
        }
    }

    fn publish(&self, change: impl FnOnce(&mut ChainStatus)) {
        change(&mut self.status.lock());
        // If the channel is full, the main thread is about to wake anyway.
        self.shared.wake.try_send(()).unwrap_or_default();
    }
}

fn pass<'a>(db: &'a Connection, view: &'a View) -> anyhow::Result<Pass<'a>> {
    let bundle = view.bundle.as_deref().context("no policy bundle has been read from the logs; check the nodes")?;
    Ok(Pass { db, keys: &view.keys, bundle })
}

fn coverage(instance: &Instance, view: &View) -> anyhow::Result<Coverage> {
    Ok(Coverage { plan: instance.plan.clone(), ..instance.chain.coverage(&pass(&instance.db, view)?)? })
}

/// Turns a panic into an error. A chain's data is untrusted, and a thread that died would leave its chain unwatched.
pub(crate) fn without_panic<T>(work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(anyhow!("internal error; report it as a bug")))
}
