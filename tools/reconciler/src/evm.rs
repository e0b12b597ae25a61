//! Reconciles an EVM chain.
//!
//! Every endpoint is scanned separately, so that none can hide a signature that another shows. A block's records take
//! effect only when all endpoints show the same ones and call the block final.

mod agree;
mod balances;
mod comparison;
mod customers;
mod deposits;
mod derive;
mod flows;
mod follow;
mod heads;
mod lanes;
mod lookout;
mod nonces;
mod permits;
mod readings;
mod records;
mod requests;
mod settle;
mod sightings;
mod store;
mod tokens;
mod watch;

pub(crate) use readings::has_asset;
pub(crate) use settle::settle_unknown_again;

use crate::chain::{AddressBalance, Chain, Coverage, Pass, Scanned};
use crate::config::{ChainConfig, KeyOnChain};
use crate::model::{Doubt, Finding, FindingKind};
use crate::state;
use alloy_primitives::{Address, B256};
use anyhow::Context as _;
use heads::Source;
use lanes::Lane;
use rusqlite::Connection;
use std::cell::RefCell;
use std::collections::BTreeMap;
use store::Store;
use tally_domain::KeyName;
use tally_domain::balances::Balance;
use watch::Watch;

pub(crate) struct EvmChain {
    config: ChainConfig,
    chain_id: u64,
    sources: Vec<Source>,
    /// The highest head of the previous pass.
    previous_head: Option<u64>,
    /// `None` before the first scan, and after an error that may have left it different from the database.
    watch: Option<Watch>,
    doubts: Doubts,
    balances: balances::Snapshots,
}

/// The doubts of one pass. Only the first one of each subject is kept.
#[derive(Default)]
struct Doubts(RefCell<BTreeMap<String, String>>);

/// What the steps of a pass share.
struct Scan<'a> {
    store: Store<'a>,
    chain_id: u64,
    keys: &'a [KeyOnChain],
    sources: &'a [Source],
    watch: &'a Watch,
    doubts: &'a Doubts,
}

impl EvmChain {
    pub(crate) fn new(db: &Connection, config: ChainConfig) -> anyhow::Result<Self> {
        store::create_tables(db)?;
        Store::new(db, &config.id).upgrade()?;
        let chain_id = config.id.strip_prefix("eip155:").and_then(|id| id.parse().ok());
        Ok(Self {
            chain_id: chain_id.with_context(|| format!("`{}` is not an EVM chain such as eip155:1", config.id))?,
            sources: config.open_endpoints()?.into_iter().map(Source::new).collect(),
            config,
            previous_head: None,
            watch: None,
            doubts: Doubts::default(),
            balances: balances::Snapshots::default(),
        })
    }

    /// Brings the watched addresses up to date with the configuration and the logs, and runs one step of a pass.
    fn with_scan<T>(
        &mut self,
        pass: &Pass<'_>,
        step: impl FnOnce(&Scan<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let store = Store::new(pass.db, &self.config.id);
        let mut watch = Watch::update(self.watch.take(), store, &self.config, pass, &self.doubts)?;
        requests::read_new(store, &mut watch, pass.keys)?;
        let keys = &self.config.keys;
        store.atomically(|| customers::update(store, keys, &watch))?;
        let watch = self.watch.insert(watch);
        step(&Scan { store, chain_id: self.chain_id, keys, sources: &self.sources, watch, doubts: &self.doubts })
    }
}

impl Chain for EvmChain {
    fn id(&self) -> &str {
        &self.config.id
    }

    fn read_heads(&mut self) -> anyhow::Result<()> {
        self.doubts = Doubts::default();
        self.previous_head =
            heads::read(&mut self.sources, &self.config, self.chain_id, self.previous_head, &self.doubts);
        Ok(())
    }

    fn set_keys(&mut self, keys: Vec<KeyOnChain>) {
        self.config.keys = keys;
    }

    fn scan(&mut self, pass: &Pass<'_>) -> anyhow::Result<Scanned> {
        let blocks_left = self.with_scan(pass, |scan| scan.advance())?;
        Ok(if blocks_left == 0 { Scanned::All } else { Scanned::Part { blocks_left } })
    }

    fn settle(&mut self, pass: &Pass<'_>, has_all_logs: &dyn Fn(&KeyName) -> bool) -> anyhow::Result<()> {
        self.with_scan(pass, |scan| {
            scan.judge_tokens(has_all_logs)?;
            scan.settle_requests()?;
            scan.report_deposits(has_all_logs)
        })
    }

    fn balances(&mut self, pass: &Pass<'_>, each: &mut dyn FnMut(AddressBalance)) -> anyhow::Result<Vec<Balance>> {
        self.balances.read(Store::new(pass.db, &self.config.id), &self.sources, pass.bundle, each)
    }

    fn are_balances_checked(&self, db: &Connection, block: u64) -> anyhow::Result<bool> {
        Store::new(db, &self.config.id).are_readings_checked(block)
    }

    fn coverage(&self, pass: &Pass<'_>) -> anyhow::Result<Coverage> {
        let store = Store::new(pass.db, &self.config.id);
        let mut doubts = self.doubts.list();
        let mut keys = watch::coverage(store)?;
        if let Some(past) = store.lane(Lane::Past)? {
            let first = past.agreed + 1;
            let last = past.last;
            let detail = format!("blocks {first} to {last} are being scanned again, for new addresses or tokens");
            doubts.push(Doubt { subject: format!("{} earlier blocks", self.config.id), detail });
            keys.iter_mut().for_each(|key| key.starting_block = key.starting_block.max(last));
        }
        let answered = self.sources.iter().filter(|source| source.head().is_some());
        Ok(Coverage {
            keys,
            last_block: store.newest_block()?.map(|block| (block.number, block.hash.to_string())),
            final_block: store.last_block(Lane::Tip, store::AGREED)?.map(|block| block.number),
            endpoints: answered.map(|source| source.name().to_owned()).collect(),
            doubts,
            unwatched: store.missing_openings()?,
            waiting_deposits: store.waiting_arrivals()?,
            ..Coverage::default()
        })
    }
}

impl Scan<'_> {
    /// Does a bounded part of the scan, and returns roughly how many blocks are left.
    fn advance(&self) -> anyhow::Result<u64> {
        let mut blocks_left = u64::from(self.watch.is_deriving);
        let mut common = None;
        for lane in [Lane::Tip, Lane::Past] {
            let Some(position) = self.store.lane(lane)? else { continue };
            let mut lane_left = 0;
            for source in self.sources {
                match self.follow(lane, position, source) {
                    // The pass ends here, so that nothing delays the freeze.
                    Ok(progress) if progress.has_sighting => return Ok(progress.blocks_left.max(1)),
                    Ok(progress) => lane_left = lane_left.max(progress.blocks_left),
                    Err(error) => source.fail(self.store.chain, self.doubts, &error),
                }
            }
            let agreement = self.agree(lane, position)?;
            blocks_left += lane_left.max(agreement.blocks_left);
            common = common.or(agreement.common.filter(|_| lane == Lane::Tip));
        }
        self.read_start_times()?;
        match common {
            Some(common) if blocks_left == 0 && self.store.lane(Lane::Past)?.is_none() => {
                Ok(self.check_books(common)? + self.check_nonces(common)?)
            }
            _ => Ok(blocks_left),
        }
    }

    fn is_every_endpoint_working(&self) -> bool {
        self.sources.iter().all(|source| source.head().is_some())
    }

    /// Records a finding about a watched address. `cause` identifies it among those of the address.
    fn report(
        &self,
        kind: FindingKind,
        address: Address,
        cause: &str,
        tx: Option<B256>,
        detail: String,
    ) -> anyhow::Result<()> {
        state::record_finding(self.store.db, &self.finding(kind, address, cause, tx, detail))
    }

    fn finding(&self, kind: FindingKind, address: Address, cause: &str, tx: Option<B256>, detail: String) -> Finding {
        Finding {
            kind,
            subject: format!("{} {address} {cause}", self.store.chain),
            keys: self.watch.key_of(&address).map(|key| key.name.clone()).into_iter().collect(),
            chain: self.store.chain.into(),
            transaction: tx.map(|tx| tx.to_string()).unwrap_or_default(),
            detail,
        }
    }
}

impl Doubts {
    fn add(&self, chain: &str, topic: &str, detail: String) {
        self.0.borrow_mut().entry(format!("{chain} {topic}")).or_insert(detail);
    }

    fn list(&self) -> Vec<Doubt> {
        self.0
            .borrow()
            .iter()
            .map(|(subject, detail)| Doubt { subject: subject.clone(), detail: detail.clone() })
            .collect()
    }
}
