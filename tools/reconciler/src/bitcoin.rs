//! Reconciles a Bitcoin network through the JSON-RPC interface of Bitcoin Core.
//!
//! Every block is read from every endpoint, and each endpoint has its own position. One endpoint therefore cannot hide
//! a spend that another shows. A block is *agreed* once all endpoints have shown the same transactions and previous
//! outputs for it and for all earlier blocks. Only agreed blocks confirm payments. A deposit does not wait for the
//! earlier blocks: see `agree` and `rescan`.
//!
//! `watch` maintains the watched scripts, `scan` reads blocks through `node`, `sightings` cross-checks signatures that
//! are in no log, `settle` decides the requests, `deposits` reports deposits, and `balances` keeps the amounts.
//! `tables` has the schema.

mod agree;
mod balances;
mod deposits;
mod node;
mod rescan;
mod scan;
mod settle;
mod sightings;
mod tables;
mod watch;

use crate::chain::{AddressBalance, Chain, Coverage, KeyCoverage, Pass, Scanned};
use crate::config::{ChainConfig, KeyOnChain};
use crate::model::Doubt;
use anyhow::{Context as _, ensure};
use node::Node;
use rusqlite::Connection;
use std::time::Duration;
use tally_cli_support::output::UsageError;
use tally_domain::balances::Balance;
use tally_domain::{ExactNetwork, KeyName};

/// The customary depth at which a payment is final.
const DEFAULT_CONFIRMATIONS: u64 = 6;

/// Blocks are more than an hour apart every few days, and their timestamps can be an hour early.
const DEFAULT_MAX_HEAD_AGE: Duration = Duration::from_secs(3 * 3600);

/// An endpoint may be this many blocks behind another, because a new block does not reach all nodes at once.
const LAG_MAX_BLOCKS: i64 = 1;

/// How long one kind of work may delay the next look at the heads and the logs.
const STEP_TIME: Duration = Duration::from_secs(2);

pub(crate) struct BitcoinChain {
    network: ExactNetwork,
    nodes: Vec<Node>,
    keys: Vec<KeyOnChain>,
    confirmations: i64,
    max_head_age: Duration,
    /// Whether the last scan has reached the head of every endpoint that answers.
    is_caught_up: bool,
}

impl BitcoinChain {
    pub(crate) fn new(db: &Connection, config: ChainConfig) -> anyhow::Result<Self> {
        let refusal = "on Bitcoin, all endpoints must agree; remove `quorum` from this [[chain]]";
        ensure!(!config.quorum.is_met(config.endpoints.len().saturating_sub(1)), UsageError(refusal.into()));

        db.execute_batch(tables::SCHEMA)?;
        settle::reopen_duplicates(db)?;
        Ok(Self {
            network: ExactNetwork::of_chain(&config.id).with_context(|| format!("unknown network `{}`", config.id))?,
            nodes: config.open_endpoints()?.into_iter().map(Node::new).collect(),
            keys: config.keys,
            confirmations: config.confirmations.unwrap_or(DEFAULT_CONFIRMATIONS).max(1).try_into()?,
            max_head_age: config.max_head_age.unwrap_or(DEFAULT_MAX_HEAD_AGE),
            is_caught_up: false,
        })
    }

    /// The value of the column `net` in this network's rows.
    fn net(&self) -> &'static str {
        self.network.name()
    }

    /// The first block that is read: the earliest starting block.
    fn first_block(&self) -> i64 {
        self.keys.iter().map(start).min().unwrap_or(i64::MAX)
    }

    fn starting_block(&self, key: &KeyName) -> i64 {
        self.keys.iter().find(|watched| watched.name == *key).map_or(i64::MAX, start)
    }

    /// The last final block, given the last agreed one.
    fn last_final(&self, agreed: i64) -> i64 {
        agreed.saturating_sub(self.confirmations - 1)
    }

    fn highest_head(&self) -> Option<i64> {
        self.nodes.iter().filter_map(|node| node.head.as_ref().map(|head| head.height)).max()
    }

    fn lag(&self, node: &Node) -> Option<i64> {
        Some(self.highest_head()? - node.head.as_ref()?.height)
    }

    fn doubts(&self, pass: &Pass<'_>) -> anyhow::Result<Vec<Doubt>> {
        let doubt = |about: &str, detail| Doubt { subject: format!("{} {about}", self.id()), detail };
        let mut doubts = Vec::new();
        for node in &self.nodes {
            let lag = self.lag(node).unwrap_or(0);
            let lagging = (lag > LAG_MAX_BLOCKS).then(|| {
                format!("endpoint `{}` is {lag} blocks behind another; check that its node has peers", node.name())
            });
            let fault = node.fault.clone().or(lagging).or_else(|| node.rescan_fault.clone());
            doubts.extend(fault.map(|detail| doubt(node.name(), detail)));
        }
        if let Some(disputed) = self.first_disputed(pass.db)? {
            let detail = format!(
                "the endpoints show different transactions in block {disputed}. If this lasts beyond the next block, \
                 compare it with a third source and replace the endpoint that is wrong"
            );
            doubts.push(doubt("blocks", detail));
        }
        for key in &self.keys {
            let detail = if watch::wallet(pass, &key.name).is_none() {
                format!("the logs have no ECDSA or Taproot key `{}`; correct or remove its [[key]] entry", key.name)
            } else if self.highest_head().is_some_and(|highest| highest < start(key)) {
                format!("block {} does not exist yet; correct the starting block of `{}`", key.starting_block, key.name)
            } else {
                continue;
            };
            doubts.push(doubt(&format!("key {}", key.name), detail));
        }
        doubts.extend(self.disputed_transactions(pass.db)?.into_iter().map(|(id, detail)| doubt(&id, detail)));
        Ok(doubts)
    }
}

fn start(key: &KeyOnChain) -> i64 {
    key.starting_block.try_into().unwrap_or(i64::MAX)
}

impl Chain for BitcoinChain {
    fn id(&self) -> &str {
        self.network.chain()
    }

    fn read_heads(&mut self) -> anyhow::Result<()> {
        let network = self.network;
        let max_age = self.max_head_age;
        std::thread::scope(|scope| {
            for node in &mut self.nodes {
                scope.spawn(move || node.read_head(network, max_age));
            }
        });
        Ok(())
    }

    fn set_keys(&mut self, keys: Vec<KeyOnChain>) {
        self.keys = keys;
    }

    fn scan(&mut self, pass: &Pass<'_>) -> anyhow::Result<Scanned> {
        self.is_caught_up = false;
        let is_watching = self.update_watched(pass)?;
        if is_watching {
            self.scan_blocks(pass)?;
            self.check_signatures(pass.db)?;
        }
        let scanned = self.progress(pass.db, is_watching)?;
        self.is_caught_up = scanned == Scanned::All;
        Ok(scanned)
    }

    // No finding of this chain rests on a missing log entry; the judge of sightings decides those.
    fn settle(&mut self, pass: &Pass<'_>, has_all_logs: &dyn Fn(&KeyName) -> bool) -> anyhow::Result<()> {
        // During a catch-up, a final payment would be reported as pending first.
        if self.is_caught_up {
            self.settle_requests(pass.db)?;
        }
        self.report_deposits(pass, has_all_logs)
    }

    fn balances(&mut self, pass: &Pass<'_>, each: &mut dyn FnMut(AddressBalance)) -> anyhow::Result<Vec<Balance>> {
        self.read_balances(pass, each)
    }

    fn coverage(&self, pass: &Pass<'_>) -> anyhow::Result<Coverage> {
        let db = pass.db;
        let agreed = self.agreed(pass.db)?;
        // A key that is not set up yet has had no block scanned.
        let mut keys = Vec::new();
        for key in &self.keys {
            if let Some((configured_addresses, logged_addresses)) = self.address_counts(db, key)? {
                let starting_block = key.starting_block;
                let start_time = self.start_time(db, &key.name)?;
                let key = key.name.clone();
                keys.push(KeyCoverage { key, starting_block, start_time, configured_addresses, logged_addresses });
            }
        }
        let last = self.nodes.iter().try_fold(agreed, |last, node| anyhow::Ok(last.min(self.next(db, node)? - 1)))?;
        let last_block = self.agreed_block(db, last)?.map(|block| (last.cast_unsigned(), block.hash));
        let last_final = Some(self.last_final(agreed).min(last)).filter(|height| *height >= self.first_block());
        let endpoints = self.nodes.iter().filter(|node| node.head.is_some()).map(|node| node.name().into()).collect();
        let final_block = last_final.map(i64::cast_unsigned);
        let doubts = self.doubts(pass)?;
        let waiting_deposits = self.waiting_deposits(db)?;
        let lags = self.nodes.iter().map(|node| (node.name().into(), self.lag(node).map(i64::cast_unsigned))).collect();
        Ok(Coverage { keys, last_block, final_block, endpoints, doubts, lags, waiting_deposits, ..Coverage::default() })
    }
}
