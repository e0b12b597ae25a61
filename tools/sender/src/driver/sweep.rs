//! The *sweeper* reads the deposit addresses in *rounds*, and adds gas payments and sweeps to the outbox.
//!
//! It runs beside the driver's passes, and is only a caller of the outbox, so a long round delays no payment. Each step
//! follows from the chain and the outbox, so it can be killed at any point, and two sweepers take turns.

mod plan;
mod report;
mod scope;

use super::admit::NEW_ID_ADVICE;
use super::{Driver, UNMINED_MAX, is_due, waiting_notice};
use crate::assets::active_bundle;
use crate::chain::Sightings;
use crate::outbox::Outbox;
use crate::payment::{Kind, Notice, Payment, State, Terms};
use crate::settings::Settings;
use alloy_primitives::U256;
use plan::Planner;
use report::{Report, STEP_DELAYED};
use scope::{Deposit, Scope};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Instant;
use tally_chain_rpc::evm::ADDRESSES_AT_ONCE;
use tally_reload::Live;
use tokio::runtime::Runtime;
use tokio::sync::watch;

/// The most steps on their way into a block. Each costs every pass two calls, and gas must leave nonces for withdrawals.
const PENDING_MAX: usize = UNMINED_MAX as usize / 2;

/// The most sweeps that are stuck, or mined and not final. It is more than Ethereum mines of them before the first is
/// final, and bounds the memory and the work after finality has stalled.
const WAITING_MAX: usize = 4_096;

/// How many steps are in progress.
#[derive(PartialEq)]
enum Load {
    Idle,
    Busy,
    /// Some addresses may not have had their turn.
    Full,
}

struct Sweeper<'a> {
    /// It does not hold the lock, and only plans.
    driver: Driver<'a>,
    stop: &'a watch::Receiver<()>,
    sightings: Sightings,
    /// The round's unfinished addresses, each with the ID of its last step.
    jobs: Vec<(Deposit, Option<String>)>,
    report: Report,
}

/// Does one round, until it is over or `stop` closes. Some process must drive the outbox meanwhile.
pub(crate) fn once(settings: &Settings, is_dry_run: bool, stop: &watch::Receiver<()>) -> anyhow::Result<Report> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut sweeper = Sweeper::open(settings, &runtime, stop)?;
    sweeper.report.is_dry_run = is_dry_run;
    let scope = Scope::load(&sweeper.driver)?;
    sweeper.whole_round(&scope)?;
    if !sweeper.sightings.is_empty() {
        while !sweeper.driver.chain.are_final(&sweeper.sightings)? && sweeper.pause() {}
        sweeper.report.steps.retain(|_| !is_dry_run);
        sweeper.whole_round(&scope)?;
    }
    sweeper.report.is_cut_short = !sweeper.is_running();
    Ok(sweeper.report)
}

/// Does rounds whenever the configuration has `[sweep]`, until `stop` closes.
pub(super) fn forever(settings: &Live<Settings>, stop: &watch::Receiver<()>, log: impl Fn(&str)) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut sweeper = Sweeper::open(&settings.get(), &runtime, stop)?;
    let mut cached: Option<Scope> = None;
    let mut warned = HashSet::new();
    while sweeper.pause() {
        sweeper.driver.adopt(&settings.get());
        let config = sweeper.driver.config.clone();
        let Some(sweep) = &config.sweep else {
            settings.get().observed.record_sweeps(Default::default());
            continue;
        };
        let is_current = || Arc::ptr_eq(&config, &settings.get().config);
        let started = Instant::now();
        let warned_before = std::mem::take(&mut warned);
        let mut warn = |subject: String, line: String| {
            if warned.insert(subject.clone()) && !warned_before.contains(&subject) {
                log(&line);
            }
        };
        let mut round = || {
            let digest = runtime.block_on(active_bundle(&sweeper.driver.cluster.client))?;
            let kept = cached.take().filter(|scope| scope.digest == digest && Arc::ptr_eq(&scope.config, &config));
            let scope = cached.insert(kept.map_or_else(|| Scope::load(&sweeper.driver), Ok)?);
            sweeper.scan(scope)?;

            let mut read_tank_at = None;
            while sweeper.pause() && is_current() {
                // One long round can empty the tank.
                if is_due(read_tank_at) {
                    read_tank_at = Some(Instant::now() + config.slow_interval());
                    if let Some(wei) = sweeper.gas_tank() {
                        settings.get().observed.record_gas_tank(wei);
                    }
                }

                let load = sweeper.advance(scope)?;
                sweeper.report.steps.clear();
                sweeper.report.warnings().into_iter().for_each(|(subject, line)| warn(subject, line));
                settings.get().observed.record_sweeps(sweeper.report.addresses_by_reason());
                // Every address has had its turn. The next round takes over those that are in progress.
                if load != Load::Full && started.elapsed() >= sweep.every {
                    break;
                }
            }
            anyhow::Ok(())
        };
        if let Err(error) = round() {
            settings.get().observed.record_sweeps([("ROUND_FAILED".to_owned(), 1)].into());
            warn(format!("{error:#}"), format!("nothing is swept: {error:#}"));
            while started.elapsed() < sweep.every && is_current() && sweeper.pause() {}
        }
    }
    Ok(())
}

impl<'a> Sweeper<'a> {
    fn open(settings: &Settings, runtime: &'a Runtime, stop: &'a watch::Receiver<()>) -> anyhow::Result<Self> {
        let mut driver = Driver::open(settings, runtime)?;
        // They would become stale. The lock's holder counts their funds when it admits a step.
        driver.slots.clear();
        Ok(Self { driver, stop, sightings: Sightings::new(), jobs: Vec::new(), report: Report::default() })
    }

    fn is_running(&self) -> bool {
        self.stop.has_changed().is_ok()
    }

    /// Returns whether to continue.
    fn pause(&self) -> bool {
        sleep(self.driver.config.interval);
        self.is_running()
    }

    /// The coin that pays for gas. It is only a metric, and the round's own calls report a failure.
    fn gas_tank(&mut self) -> Option<u128> {
        let tank = self.driver.address(&self.driver.config.path.clone()).ok()?;
        let wei = self.driver.chain.view().ok()?.balance(tank, None).ok()??;
        Some(wei.saturating_to())
    }

    fn whole_round(&mut self, scope: &Scope) -> anyhow::Result<()> {
        self.scan(scope)?;
        while self.advance(scope)? != Load::Idle && !self.report.is_dry_run && self.pause() {}
        Ok(())
    }

    /// Finds the addresses that have reached a threshold. One endpoint is enough, because all confirm each step.
    fn scan(&mut self, scope: &Scope) -> anyhow::Result<()> {
        self.jobs.clear();
        self.report.obstacles.clear();
        self.report.addresses = scope.deposits.len();
        let chain = self.driver.chain.clone();
        let view = chain.view()?;
        let mut found = HashSet::new();
        for (asset, threshold) in &scope.thresholds {
            // With wrong decimals the threshold means nothing. The planner repeats the check, and gives the reason.
            let is_mismatched = matches!(self.driver.asset_mismatch(&view, asset), Ok(Some(_)));
            let threshold = U256::from(if is_mismatched { 1 } else { *threshold });
            for part in scope.deposits.chunks(ADDRESSES_AT_ONCE).take_while(|_| self.stop.has_changed().is_ok()) {
                let owners: Vec<_> = part.iter().map(|deposit| deposit.address).collect();
                // One broken token or failed call must not hide the other balances.
                let balances = view.balances(&owners, asset.token).unwrap_or_else(|error| {
                    let detail = format!("Cannot read {} at {} addresses from here: {error}", asset.symbol, part.len());
                    self.report.obstacles.extend(part.first().cloned().zip(Some(Notice::new("RPC_FAILED", detail))));
                    Vec::new()
                });
                let reached = owners.iter().zip(balances).filter(|(_, units)| *units >= threshold);
                found.extend(reached.map(|(owner, _)| *owner));
            }
            view.resume();
        }
        let deposits = scope.deposits.iter().filter(|deposit| found.contains(&deposit.address));
        self.jobs.extend(deposits.map(|deposit| (deposit.clone(), None)));
        Ok(())
    }

    /// Takes the next step at each address that is ready for one.
    fn advance(&mut self, scope: &Scope) -> anyhow::Result<Load> {
        // A step that another sweeper adds meanwhile would look like missing gas.
        let lock = if self.report.is_dry_run { None } else { Outbox::try_lock_sweeps(&scope.config.state)? };
        if lock.is_none() && !self.report.is_dry_run {
            return Ok(Load::Full);
        }
        let open = self.driver.outbox.open_steps()?;
        let busy: HashMap<_, _> = open.iter().filter_map(|step| Some((deposit_path(&step.terms)?, step))).collect();
        self.report.obstacles.retain(|(_, notice)| notice.reason != STEP_DELAYED);
        for (deposit, _) in &self.jobs {
            let notice = busy.get(&deposit.path).copied().and_then(delay);
            self.report.obstacles.extend(notice.map(|notice| (deposit.clone(), notice)));
        }
        let pending = open.iter().filter(|step| step.progress.state != State::Mined && !is_stuck_sweep(step)).count();
        let mut room = PENDING_MAX.saturating_sub(pending).min(WAITING_MAX.saturating_sub(open.len() - pending));
        self.report.awaiting_turn = 0;
        for (deposit, last) in std::mem::take(&mut self.jobs) {
            if (room == 0 && !self.report.is_dry_run) || busy.contains_key(&deposit.path) || !self.is_running() {
                self.report.awaiting_turn += u64::from(!busy.contains_key(&deposit.path));
                self.jobs.push((deposit, last));
            } else if let Some(id) = self.step(scope, &deposit, last)? {
                room -= 1;
                self.jobs.push((deposit, Some(id)));
            }
        }
        Ok(match room {
            0 => Load::Full,
            _ if open.is_empty() && self.jobs.is_empty() => Load::Idle,
            _ => Load::Busy,
        })
    }

    /// Adds the address's next step, and returns its ID. Without one, the address is done for this round.
    fn step(&mut self, scope: &Scope, deposit: &Deposit, last: Option<String>) -> anyhow::Result<Option<String>> {
        let last = last.map_or(Ok(None), |id| self.driver.outbox.find(&id))?;
        let mut planner = Planner {
            driver: &mut self.driver,
            scope,
            sightings: &mut self.sightings,
            steps: vec![],
            obstacles: vec![],
        };
        let obstacle = match last.filter(|last| last.progress.state == State::Refused) {
            Some(refused) => refused.progress.notice,
            None => planner.address(deposit).err().map(waiting_notice).transpose()?,
        };
        let mut steps = planner.steps.into_iter();
        if !self.report.is_dry_run
            && let Some(step) = steps.next()
        {
            self.driver.outbox.write("sweep", |write| write.add_again(&step.payment.terms, &step.payment.transfer))?;
            let id = step.payment.terms.id.clone();
            self.report.steps.push(step);
            return Ok(Some(id));
        }
        self.report.steps.extend(steps);
        for Notice { reason, detail } in planner.obstacles.into_iter().chain(obstacle) {
            self.report.obstacles.push((deposit.clone(), Notice { reason, detail: detail.replace(NEW_ID_ADVICE, "") }));
        }
        Ok(None)
    }
}

/// Such a sweep may stay for days, and must hold up only its own address.
fn is_stuck_sweep(Payment { terms, progress, .. }: &Payment) -> bool {
    terms.kind == Kind::Sweep && progress.state == State::Sent && progress.notice.is_some()
}

fn delay(Payment { terms, progress, .. }: &Payment) -> Option<Notice> {
    let cause = progress.notice.as_ref()?;
    Some(Notice::new(STEP_DELAYED, format!("{} waits with {}: {cause}", terms.id, cause.reason)))
}

fn deposit_path(step: &Terms) -> Option<&String> {
    if step.kind == Kind::Gas { step.to_path.as_ref() } else { step.from_path.as_ref() }
}
