//! The *driver* moves the outbox's payments forward, in a series of passes on a thread of its own.
//!
//! Every step of a pass starts from what is on disk, so the process can be killed at any point.

mod admit;
mod broadcast;
mod decimals;
mod fund;
mod gaps;
mod redraft;
mod replace;
mod settle;
mod sign;
pub(crate) mod sweep;
mod turns;
mod waits;

pub(crate) use admit::Plan;

use crate::chain::{Chain, Counts, Searches, View};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::outbox::Outbox;
use crate::payment::{Ending, Notice, Payment, Progress};
use crate::settings::Settings;
use crate::slot::{Pace, Signature, Slot, Version};
use alloy_primitives::Address;
use anyhow::Context as _;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_cli_support::output::{UsageError, error_chain};
use tally_client::ClientError;
use tally_domain::RequestId;
use tally_reload::Live;
use tokio::runtime::Runtime;
use tokio::sync::{oneshot, watch};

/// The most calls to the cluster that run at once. More would only queue at the nodes.
const CALLS_MAX: usize = 16;

/// The most transactions of an address that are not mined. geth keeps 64 for an account behind a missing nonce.
const UNMINED_MAX: u64 = 64;

/// A step starts no further version after this long, so that slow risk providers cannot hold up the other steps.
const STEP_TIME_MAX: Duration = Duration::from_secs(10);

/// How often a waiting process tries to become the driver.
const LOCK_POLL: Duration = Duration::from_millis(200);

/// How long a process waits for the last pass before it exits. Cutting a pass short is safe.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A slot's address and nonce.
type Key = (Address, u64);

/// Whether the driver's process also does rounds of sweeps. A command that ends by itself does not.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Duty {
    Pay,
    PayAndSweep,
}

/// A thread that drives the outbox whenever no other process does. Dropping this stops it after its current pass.
pub struct Running {
    stop: watch::Sender<()>,
    ended: oneshot::Receiver<anyhow::Result<()>>,
}

impl Running {
    /// `log` receives warnings, and each change of the problem that holds up payments.
    pub(crate) fn start(
        settings: Live<Settings>,
        duty: Duty,
        log: impl Fn(&str) + Send + 'static,
    ) -> std::io::Result<Self> {
        let (stop, stopping) = watch::channel(());
        let (end, ended) = oneshot::channel();
        let log = Arc::new(Mutex::new(log));
        let drive = move || drop(end.send(drive(&settings, duty, stopping, move |line| log.lock()(line))));
        std::thread::Builder::new().name("sender".into()).spawn(drive)?;
        Ok(Self { stop, ended })
    }

    /// Completes if the thread meets a fault that waiting cannot repair, such as a full disk.
    pub async fn failure(&mut self) -> anyhow::Error {
        let error = (&mut self.ended).await.ok().and_then(Result::err);
        error.unwrap_or_else(|| anyhow::anyhow!("the sender has stopped unexpectedly; start it again"))
    }

    pub(crate) async fn stop(self) {
        drop(self.stop);
        drop(tokio::time::timeout(STOP_TIMEOUT, self.ended).await);
    }
}

fn drive(
    settings: &Live<Settings>,
    duty: Duty,
    mut stop: watch::Receiver<()>,
    log: impl Fn(&str) + Clone + Send + 'static,
) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut is_stopped_within =
        |pause| runtime.block_on(async { tokio::time::timeout(pause, stop.changed()).await.is_ok() });
    let _lock = loop {
        match Outbox::try_lock(&settings.get().config.state)? {
            Some(lock) => break lock,
            None if is_stopped_within(LOCK_POLL) => return Ok(()),
            None => (),
        }
    };
    let mut driver = Driver::open(&settings.get(), &runtime)?;
    if let Some(warning) = runtime.block_on(driver.cluster.profile_warning()) {
        log(&warning);
    }
    // Dropping `_sweeping` stops the sweeper.
    let (_sweeping, sweeper_stop) = watch::channel(());
    if duty == Duty::PayAndSweep {
        let settings = settings.clone();
        let log = log.clone();
        std::thread::Builder::new().name("sweeper".into()).spawn(move || {
            sweep::forever(&settings, &sweeper_stop, &log).inspect_err(|error| log(&format!("cannot sweep: {error:#}")))
        })?;
    }
    let mut logged = None;
    loop {
        driver.adopt(&settings.get());
        let problem = driver.pass()?;
        settings.get().observed.record_pass(problem.is_some());
        driver.warnings.drain(..).for_each(|warning| log(&warning));
        if problem != driver.outbox.problem()? {
            driver.outbox.write("problem", |write| write.problem(problem.as_deref()))?;
        }
        if problem != logged {
            log(problem.as_deref().unwrap_or("the sender works again"));
            logged = problem;
        }
        if is_stopped_within(if driver.has_advanced { Duration::ZERO } else { driver.config.interval }) {
            return Ok(());
        }
    }
}

pub(crate) struct Driver<'a> {
    config: Arc<Config>,
    chain: Arc<Chain>,
    runtime: &'a Runtime,
    cluster: Cluster,
    outbox: Outbox,
    /// The open slots, as they are on disk.
    slots: BTreeMap<Key, Slot>,
    addresses: HashMap<String, Address>,
    /// The counts that this pass has read. It leaves the slots of any other address alone.
    counts: BTreeMap<Address, Counts>,
    searches: Searches,
    /// When to read the heads although there is no work, so that a faulty endpoint is known before it is needed.
    read_heads_at: Option<Instant>,
    /// The endpoints whose fault has been logged.
    faults: BTreeMap<String, Notice>,
    /// Why this pass could not close slots that may be final.
    unsettled: HashMap<Key, Notice>,
    /// The tokens whose lack of `decimals()` has been logged.
    without_decimals: HashSet<Address>,
    /// When to try each queued payment that has had to wait.
    postponed: HashMap<i64, Instant>,
    /// For each address, a nonce that nobody seems to use, and since when.
    gaps: HashMap<Address, (u64, Instant)>,
    /// When the nodes last said whether the key is frozen, and their answer.
    freeze_check: Option<(Instant, Result<(), Notice>)>,
    /// The first problem that this pass has tolerated.
    problem: Option<String>,
    /// The warnings of this pass.
    warnings: Vec<String>,
    /// Whether this pass may have made more work possible, so that the next one starts immediately.
    has_advanced: bool,
}

impl<'a> Driver<'a> {
    pub(crate) fn open(settings: &Settings, runtime: &'a Runtime) -> anyhow::Result<Self> {
        let config = settings.config.clone();
        let outbox = Outbox::open(&config.state, &config.identity(settings.client.profile()))?;
        Ok(Self {
            slots: outbox.open_slots()?.into_iter().map(|slot| (slot.key(), slot)).collect(),
            cluster: Cluster::new(settings),
            config,
            chain: settings.chain.get(),
            runtime,
            outbox,
            addresses: HashMap::new(),
            counts: BTreeMap::new(),
            searches: Searches::new(),
            read_heads_at: None,
            faults: BTreeMap::new(),
            unsettled: HashMap::new(),
            without_decimals: HashSet::new(),
            postponed: HashMap::new(),
            gaps: HashMap::new(),
            freeze_check: None,
            problem: None,
            warnings: Vec::new(),
            has_advanced: false,
        })
    }

    /// Takes up reloaded settings. It is called between passes, so that one pass sees one set of endpoints.
    fn adopt(&mut self, settings: &Settings) {
        self.config = settings.config.clone();
        self.cluster.config = settings.config.clone();
        self.cluster.client = settings.client.clone();
        let chain = settings.chain.get();
        if !Arc::ptr_eq(&self.chain, &chain) {
            // An endpoint's name may now stand for another server.
            self.searches.clear();
            self.read_heads_at = None;
            self.chain = chain;
        }
    }

    /// Runs each step once, and returns the first problem that may pass. A step fails only with a [fatal](is_fatal)
    /// error, so that the trouble of one address or payment does not hold up the others.
    fn pass(&mut self) -> anyhow::Result<Option<String>> {
        self.has_advanced = false;
        self.counts.clear();
        self.unsettled.clear();
        self.freeze_check = None;
        let chain = self.chain.clone();
        let has_work = !self.slots.is_empty() || !self.outbox.queue()?.is_empty();
        if has_work && let Some(view) = self.tolerate(|_| chain.view())? {
            self.observe(&view)?;
            self.settle(&view)?;
            self.withdraw_cancelled()?;
            self.replace(&view)?;
            self.admit(&view)?;
            self.sign()?;
            self.fund(&view)?;
            self.repair_gaps(&view)?;
            self.broadcast(&view)?;
            self.describe()?;
            self.tolerate(|_| Ok(view.check_health()?))?;
        } else if !has_work && is_due(self.read_heads_at) {
            chain.read_heads();
            self.read_heads_at = Some(Instant::now() + self.config.slow_interval());
        }

        self.warn_of_endpoints();
        self.report()?;
        Ok(self.problem.take())
    }

    /// Does a part of a step. If it meets a problem that may pass, this notes the problem and returns `None`.
    fn tolerate<T>(&mut self, work: impl FnOnce(&mut Self) -> anyhow::Result<T>) -> anyhow::Result<Option<T>> {
        match work(self) {
            Err(error) if !is_fatal(&error) => {
                self.problem.get_or_insert_with(|| error_chain(&error));
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    fn counts(&mut self, view: &View, from: Address) -> anyhow::Result<Counts> {
        let counts = self.counts.get(&from).map_or_else(|| view.counts(from), |counts| Ok(*counts))?;
        self.counts.insert(from, counts);
        Ok(counts)
    }

    /// The slots whose nonce is in no block, in the order of their nonces.
    fn unmined(&self) -> impl Iterator<Item = &Slot> {
        self.observed().filter(|slot| !self.is_mined(slot))
    }

    /// The slots of the addresses whose counts this pass has read.
    fn observed(&self) -> impl Iterator<Item = &Slot> {
        self.slots.values().filter(|slot| self.counts.contains_key(&slot.place.from.0))
    }

    fn is_mined(&self, slot: &Slot) -> bool {
        self.counts.get(&slot.place.from.0).is_some_and(|counts| slot.place.nonce < counts.mined)
    }

    /// Stores a slot together with the payment that changes with it.
    fn save(&mut self, failpoint: &str, slot: Slot, mut payment: Option<Payment>) -> anyhow::Result<()> {
        if let Some(payment) = &mut payment {
            let before = payment.progress.clone();
            slot.describe(payment);
            self.warnings.extend(waits::new_wait(&before, payment));
        }
        self.outbox.write(failpoint, |write| {
            payment.iter().try_for_each(|payment| write.payment(payment))?;
            write.slot(&slot)
        })?;
        self.slots.insert(slot.key(), slot);
        Ok(())
    }

    fn withdraw(&mut self, slot: Slot, ending: Ending) -> anyhow::Result<()> {
        self.disown(slot, |progress| progress.ending = Some(ending))
    }

    /// Stops trying to land the slot's owner, which keeps the nonce until the slot is settled. Unless `change` gives
    /// it an ending, it is then queued again.
    fn disown(&mut self, mut slot: Slot, change: impl FnOnce(&mut Progress)) -> anyhow::Result<()> {
        let mut payment = self.outbox.payment(slot.owner.take().context("the slot has no payment")?)?;
        change(&mut payment.progress);
        slot.pace = Pace::default();
        self.has_advanced = true;
        self.abandon(slot, Some(payment))
    }

    /// Stops asking for the signature of the slot's open version.
    fn abandon(&mut self, mut slot: Slot, payment: Option<Payment>) -> anyhow::Result<()> {
        let request = slot.open_version().map(Version::request_id);
        slot.set_signature(Signature::Abandoned);
        self.save("abandon", slot, payment)?;
        self.cancel_request(request);
        Ok(())
    }

    /// Takes a request off the approvers' list. Safety does not depend on it, so a failure is ignored.
    fn cancel_request(&self, request: Option<RequestId>) {
        if let Some(request) = request {
            drop(self.runtime.block_on(self.cluster.client.cancel_request(request)));
        }
    }

    fn withdraw_cancelled(&mut self) -> anyhow::Result<()> {
        for payment in self.outbox.cancelled()? {
            let slot = self.unmined().find(|slot| slot.owner == Some(payment.row)).cloned();
            slot.map_or(Ok(()), |slot| self.withdraw(slot, Ending::CANCELLED))?;
        }
        Ok(())
    }
}

/// Whether waiting cannot repair the error.
fn is_fatal(error: &anyhow::Error) -> bool {
    error.is::<rusqlite::Error>() || error.is::<UsageError>()
}

/// Turns an error that may pass into the reason why one payment waits.
fn waiting_notice(error: anyhow::Error) -> anyhow::Result<Notice> {
    if is_fatal(&error) {
        return Err(error);
    }
    // The SDK's sentence about silent nodes assumes that a request was sent.
    if let Some(refused) = error.downcast_ref::<ClientError>().and_then(ClientError::refused)
        && let Some((silent, detail)) = refused.metadata.get("silent").zip(refused.metadata.get("detail"))
    {
        return Ok(Notice::new("NODES_UNAVAILABLE", format!("The sender waits for {silent}: {detail}")));
    }
    let reason = if error.is::<ClientError>() { "NODES_UNAVAILABLE" } else { "RPC_FAILED" };
    Ok(error.downcast().unwrap_or_else(|error| Notice::new(reason, error_chain(&error))))
}

fn is_due(time: Option<Instant>) -> bool {
    time.is_none_or(|time| time <= Instant::now())
}
