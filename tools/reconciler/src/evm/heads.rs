//! The endpoints of a chain, and their heads.

pub(super) use tally_chain_rpc::TIP_BLOCKS;

use super::Doubts;
use super::lanes::Lane;
use crate::config::ChainConfig;
use alloy_primitives::Address;
use anyhow::ensure;
use serde_json::json;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_chain_rpc::evm::{self, Quantity};
use tally_chain_rpc::{Endpoint, Head, HeadReader, RpcError};
use tally_cli_support::clock::now;
use tally_settlement::evm::Header;

/// The default age at which a head is stale. Ethereum makes 25 blocks in this time.
const HEAD_AGE_MAX: Duration = Duration::from_secs(300);

pub(super) const GET_BLOCK: &str = "eth_getBlockByNumber";

/// How long a pass waits for a head. An endpoint that hangs must not delay what the others show.
const PATIENCE: Duration = Duration::from_secs(10);

/// One endpoint, with what it has said in this pass.
pub(super) struct Source {
    pub(super) endpoint: Arc<Endpoint>,
    head: Cell<Option<Header>>,
    /// The highest block that it calls final, or zero.
    pub(super) final_block: u64,
    /// The number of blocks to ask for in the next batch.
    pub(super) batch_blocks: Cell<u64>,
    /// The last failure of each lane to get logs or receipts.
    pub(super) stalls: RefCell<HashMap<Lane, Stall>>,
    /// The last failure that has ended its turn in each lane.
    pub(super) failures: RefCell<HashMap<Lane, Stall>>,
}

/// Why a lane cannot advance at an endpoint.
pub(super) struct Stall {
    pub(super) cause: String,
    pub(super) retry_at: Instant,
}

impl Source {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint: Arc::new(endpoint),
            head: Cell::new(None),
            final_block: 0,
            batch_blocks: Cell::new(1),
            stalls: RefCell::default(),
            failures: RefCell::default(),
        }
    }

    pub(super) fn name(&self) -> &str {
        self.endpoint.name()
    }

    /// `None` if the endpoint has failed in this pass.
    pub(super) fn head(&self) -> Option<Header> {
        self.head.get()
    }

    pub(super) fn doubt(&self, chain: &str, doubts: &Doubts, detail: String) {
        doubts.add(chain, &format!("endpoint {}", self.name()), detail);
    }

    /// Leaves the endpoint out of the rest of this pass.
    pub(super) fn fail(&self) {
        self.head.set(None);
    }

    pub(super) fn header(&self, number: u64) -> anyhow::Result<Header> {
        let header: Header = self.endpoint.call(GET_BLOCK, json!([Quantity(number), false]))?;
        self.check_number(&header, number).map(|()| header)
    }

    pub(super) fn check_number(&self, header: &Header, asked: u64) -> anyhow::Result<()> {
        let name = self.name();
        let given = header.number;
        ensure!(
            given == asked,
            "endpoint `{name}` returned block {given} instead of block {asked}; check the endpoint"
        );
        Ok(())
    }

    /// The number of nonces that an address had used at the end of a block.
    pub(super) fn count(&self, address: Address, block: u64) -> Result<u64, RpcError> {
        evm::count_at(&self.endpoint, address, block)
    }
}

/// Reads the head and the final block of every endpoint.
pub(super) fn read(reader: &HeadReader, sources: &mut [Source], config: &ChainConfig, doubts: &Doubts) {
    for (source, head) in sources.iter_mut().zip(reader.read(PATIENCE)) {
        source.head.set(head.as_ref().ok().map(|head| head.latest));
        source.final_block = head.clone().and_then(|head| head.final_block).unwrap_or_default();

        let name = source.name();
        let detail = match head {
            Err(error) | Ok(Head { final_block: Err(error), .. }) => error.to_string(),
            Ok(Head { lag: Some(lag), .. }) => lag,
            Ok(Head { latest, .. }) if is_stale(latest, config) => format!(
                "endpoint `{name}` has a stale head: block {} is {} s old; check its node, or raise `max_head_age` if \
                 the chain makes blocks that rarely",
                latest.number,
                age(latest).as_secs()
            ),
            Ok(_) => continue,
        };
        source.doubt(&config.id, doubts, detail);
    }
}

pub(super) fn is_stale(head: Header, config: &ChainConfig) -> bool {
    age(head) > config.max_head_age.unwrap_or(HEAD_AGE_MAX)
}

fn age(block: Header) -> Duration {
    Duration::from_millis(now().0.saturating_sub(block.time.0))
}

/// How many blocks each endpoint is behind the highest head. It is `None` for one that has failed in this pass.
pub(super) fn lags(sources: &[Source]) -> BTreeMap<String, Option<u64>> {
    let highest = sources.iter().filter_map(Source::head).map(|head| head.number).max().unwrap_or_default();
    sources.iter().map(|source| (source.name().into(), source.head().map(|head| highest - head.number))).collect()
}
