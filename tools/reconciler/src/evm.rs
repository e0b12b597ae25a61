//! Reconciles an EVM chain.
//!
//! Every endpoint is scanned separately, so that none can hide a signature that another shows. A block's records take
//! effect only when a quorum of endpoints shows the same ones and calls the block final, and none contradicts.

mod agree;
mod arrivals;
mod balances;
mod books;
mod changes;
mod coins;
mod comparison;
mod copies;
mod customers;
mod decimals;
mod deposits;
mod derive;
mod flows;
mod follow;
mod heads;
mod increases;
mod lanes;
mod lookout;
mod nonces;
mod permits;
mod reader;
mod readings;
mod receipts;
mod records;
mod requests;
mod reread;
mod settle;
mod sightings;
mod store;
mod tokens;
mod traces;
mod upgrade;
mod view;
mod watch;
mod witnesses;

pub(crate) use books::has_asset;
pub(crate) use settle::settle_unknown_again;

use crate::chain::{AddressBalance, Chain, Coverage, Pass, Scanned};
use crate::config::{ChainConfig, KeyOnChain};
use crate::deposits::Wait;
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
use tally_chain_rpc::{HeadReader, Quorum};
use tally_domain::KeyName;
use tally_domain::balances::Balance;
use watch::Watch;

pub(crate) struct EvmChain {
    config: ChainConfig,
    chain_id: u64,
    sources: Vec<Source>,
    heads: HeadReader,
    /// `None` before the first scan, and after an error that may have left it different from the database.
    watch: Option<Watch>,
    doubts: Doubts,
    balances: balances::Snapshots,
    decimals: decimals::Decimals,
    waiting_deposits: BTreeMap<Wait, u64>,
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
    quorum: Quorum,
    config: &'a ChainConfig,
    decimals: &'a decimals::Decimals,
}

impl EvmChain {
    pub(crate) fn new(db: &Connection, config: ChainConfig) -> anyhow::Result<Self> {
        store::create_tables(db)?;
        Store::new(db, &config.id).upgrade()?;
        let chain_id = config.id.strip_prefix("eip155:").and_then(|id| id.parse().ok());
        let chain_id = chain_id.with_context(|| format!("`{}` is not an EVM chain such as eip155:1", config.id))?;
        let sources: Vec<_> = config.open_endpoints()?.into_iter().map(Source::new).collect();
        let endpoints = sources.iter().map(|source| source.endpoint.clone());
        Ok(Self {
            chain_id,
            heads: HeadReader::new(endpoints, chain_id, config.confirmations),
            sources,
            config,
            watch: None,
            doubts: Doubts::default(),
            balances: balances::Snapshots::default(),
            decimals: decimals::Decimals::default(),
            waiting_deposits: BTreeMap::new(),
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
        step(&Scan {
            store,
            chain_id: self.chain_id,
            keys: &self.config.keys,
            sources: &self.sources,
            watch: self.watch.insert(watch),
            doubts: &self.doubts,
            quorum: self.config.quorum,
            config: &self.config,
            decimals: &self.decimals,
        })
    }
}

impl Chain for EvmChain {
    fn id(&self) -> &str {
        &self.config.id
    }

    fn read_heads(&mut self) -> anyhow::Result<()> {
        self.doubts = Doubts::default();
        heads::read(&self.heads, &mut self.sources, &self.config, &self.doubts);
        Ok(())
    }

    fn set_keys(&mut self, keys: Vec<KeyOnChain>) {
        self.config.keys = keys;
    }

    fn scan(&mut self, pass: &Pass<'_>) -> anyhow::Result<Scanned> {
        self.with_scan(pass, |scan| scan.advance())
    }

    fn settle(&mut self, pass: &Pass<'_>, has_all_logs: &dyn Fn(&KeyName) -> bool) -> anyhow::Result<()> {
        self.waiting_deposits = self.with_scan(pass, |scan| {
            scan.judge_tokens(has_all_logs)?;
            scan.settle_requests()?;
            scan.report_deposits(has_all_logs)
        })?;
        Ok(())
    }

    fn balances(&mut self, pass: &Pass<'_>, each: &mut dyn FnMut(AddressBalance)) -> anyhow::Result<Vec<Balance>> {
        self.balances.read(Store::new(pass.db, &self.config.id), &self.sources, &self.config, pass.bundle, each)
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
            unwatched: store.books()?.missing_openings(store.chain),
            warnings: [self.decimals.warnings(), store.trace_warnings()?].concat(),
            lags: heads::lags(&self.sources),
            waiting_deposits: self.waiting_deposits.clone(),
            ..Coverage::default()
        })
    }
}

impl Scan<'_> {
    /// Does a bounded part of the scan.
    fn advance(&self) -> anyhow::Result<Scanned> {
        self.store.forget_finished_traces()?;

        // A sighting ends the pass, so that nothing delays the freeze.
        let tip = self.advance_lane(Lane::Tip)?;
        if tip.has_sighting {
            return Ok(Scanned::Part { blocks_left: tip.blocks_left.max(1) });
        }
        let past = self.advance_lane(Lane::Past)?;
        if past.has_sighting {
            return Ok(Scanned::Part { blocks_left: past.blocks_left.max(1) });
        }

        self.store.atomically(|| self.store.finish_rescan())?;
        self.read_start_times()?;
        self.check_decimals();
        self.check_coin_transfers();

        let mut left = tip.blocks_left + u64::from(self.watch.is_deriving);
        if let Some(common) = tip.common.filter(|_| left == 0) {
            self.read_awaited_balances()?;
            left += self.check_books(common)?;
            if self.store.lane(Lane::Past)?.is_none() {
                left += self.check_nonces(common)?;
            }
        }

        Ok(match (left, past.blocks_left) {
            (0, 0) => Scanned::All,
            (0, blocks_left) => Scanned::Heads { blocks_left },
            _ => Scanned::Part { blocks_left: left + past.blocks_left },
        })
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
