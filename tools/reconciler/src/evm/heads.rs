//! The endpoints of a chain, and their heads.

use super::Doubts;
use super::lanes::Lane;
use crate::config::ChainConfig;
use alloy_primitives::Address;
use anyhow::{anyhow, bail, ensure};
use serde_json::json;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};
use tally_chain_rpc::evm::{self, Quantity};
use tally_chain_rpc::{Endpoint, RpcError};
use tally_cli_support::clock::now;
use tally_settlement::evm::Header;

/// The default age at which a head is stale. Ethereum makes 25 blocks in this time.
const HEAD_AGE_MAX: Duration = Duration::from_secs(300);

/// Honest endpoints differ by up to this many blocks at the tip, while a new block or a short fork spreads.
pub(super) const TIP_BLOCKS: u64 = 5;

/// The most by which one endpoint's final block may be older than another's. Finality advances in steps of several
/// minutes on Ethereum and its rollups.
const FINALITY_LAG_MAX_MS: u64 = 30 * 60 * 1000;

pub(super) const GET_BLOCK: &str = "eth_getBlockByNumber";

/// How long a pass waits for the head of one of several endpoints, and for one that failed in the previous pass. An
/// endpoint that hangs must not delay what the others show. Its answer is used in a later pass.
const PATIENCE: Duration = Duration::from_secs(10);
const PATIENCE_AFTER_FAILURE: Duration = Duration::from_millis(200);

/// One endpoint, with what it has said in this pass.
pub(super) struct Source {
    pub(super) endpoint: Arc<Endpoint>,
    head: Cell<Option<Header>>,
    /// The highest block that it calls final, or zero.
    pub(super) final_block: u64,
    /// Whether that block is the one with the tag `finalized`, and not a configured distance from the head.
    pub(super) is_final_by_tag: bool,
    /// The number of blocks to ask for in the next batch.
    pub(super) batch_blocks: Cell<u64>,
    /// The last failure of each lane to get logs or receipts.
    pub(super) stalls: RefCell<HashMap<Lane, Stall>>,
    /// The question for its head, until it is answered.
    asked: Option<Receiver<anyhow::Result<Heads>>>,
    /// Why its head could not be read the last time.
    failure: Option<String>,
}

/// Why a lane cannot advance at an endpoint that does serve blocks.
pub(super) struct Stall {
    pub(super) cause: String,
    pub(super) retry_at: Instant,
}

/// An endpoint's head, and its block with the tag `finalized` if the configuration relies on that.
struct Heads {
    latest: Header,
    finalized: Option<Result<Header, RpcError>>,
}

impl Source {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        let endpoint = Arc::new(endpoint);
        let head = Cell::new(None);
        let batch_blocks = Cell::new(1);
        Self {
            endpoint,
            head,
            final_block: 0,
            is_final_by_tag: false,
            batch_blocks,
            stalls: RefCell::default(),
            asked: None,
            failure: None,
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
    pub(super) fn fail(&self, chain: &str, doubts: &Doubts, error: &anyhow::Error) {
        self.head.set(None);
        self.doubt(chain, doubts, format!("{error:#}"));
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

    fn ask(&mut self, chain_id: u64, wants_finalized: bool) {
        self.asked.get_or_insert_with(|| {
            let endpoint = Arc::clone(&self.endpoint);
            let (answer, asked) = sync_channel(1);
            std::thread::spawn(move || answer.send(read_heads(&endpoint, chain_id, wants_finalized)).is_ok());
            asked
        });
    }

    /// Waits for the answer, and returns the block with the tag `finalized`. An endpoint that lacks this tag keeps its
    /// head, because it can still show a theft.
    fn receive(&mut self, patience: Duration, confirmations: Option<u64>) -> anyhow::Result<Option<Header>> {
        self.head.set(None);
        self.final_block = 0;
        self.is_final_by_tag = confirmations.is_none();
        let Some(answer) = self.asked.as_ref().and_then(|asked| asked.recv_timeout(patience).ok()) else {
            let silent = format!("endpoint `{}` does not answer in time; check its node", self.name());
            bail!("{}", self.failure.get_or_insert(silent));
        };
        self.asked = None;
        self.failure = answer.as_ref().err().map(|error| format!("{error:#}"));
        let Heads { latest, finalized } = answer?;
        self.head.set(Some(latest));
        let finalized = finalized.transpose().map_err(|error| match error.is_unavailable() {
            true => anyhow!("{error}"),
            false => anyhow!("{error}; if the chain has no `finalized` block, set `confirmations`"),
        })?;
        self.final_block = match finalized {
            Some(header) => header.number.min(latest.number),
            None => (latest.number + 1).saturating_sub(confirmations.unwrap_or_default().max(1)),
        };
        Ok(finalized)
    }
}

fn read_heads(endpoint: &Endpoint, chain_id: u64, wants_finalized: bool) -> anyhow::Result<Heads> {
    let name = endpoint.name();
    let Quantity(served) = endpoint.call("eth_chainId", json!([]))?;
    ensure!(served == chain_id, "endpoint `{name}` serves eip155:{served}, not eip155:{chain_id}; correct its URL");
    let tagged = |tag: &str| endpoint.call(GET_BLOCK, json!([tag, false]));
    Ok(Heads { latest: tagged("latest")?, finalized: wants_finalized.then(|| tagged("finalized")) })
}

/// Reads the head and the final block of every endpoint, and returns the highest head.
pub(super) fn read(
    sources: &mut [Source],
    config: &ChainConfig,
    chain_id: u64,
    previous_head: Option<u64>,
    doubts: &Doubts,
) -> Option<u64> {
    // The endpoints are asked at the same moment, so that their heads can be compared.
    let began = Instant::now();
    let is_alone = sources.len() == 1;
    sources.iter_mut().for_each(|source| source.ask(chain_id, config.confirmations.is_none()));
    let finalized = sources.iter_mut().map(|source| {
        let patience = if source.failure.is_some() { PATIENCE_AFTER_FAILURE } else { PATIENCE };
        let patience = if is_alone { Duration::MAX } else { patience.saturating_sub(began.elapsed()) };
        source.receive(patience, config.confirmations)
    });
    let finalized: Vec<_> = finalized.collect();
    let highest = sources.iter().filter_map(Source::head).map(|head| head.number).max();
    // On a fast chain, a healthy endpoint can be many blocks behind. It is not behind the previous pass.
    let expected = highest.into_iter().chain(previous_head).min().unwrap_or_default();
    let newest_final = finalized.iter().flatten().flatten().map(|header| header.time).max();
    for (source, finalized) in sources.iter().zip(finalized) {
        let name = source.name();
        let doubt = |detail| source.doubt(&config.id, doubts, detail);
        match finalized {
            Err(error) => doubt(format!("{error:#}")),
            Ok(Some(own)) if Some(own.time.plus(FINALITY_LAG_MAX_MS)) < newest_final => doubt(format!(
                "endpoint `{name}` lags: its finalized block {} is much older than another endpoint's; check its node",
                own.number
            )),
            Ok(_) => {}
        }
        let Some(Header { number, time, .. }) = source.head() else { continue };
        let age = Duration::from_millis(now().0.saturating_sub(time.0));
        if number + TIP_BLOCKS < expected {
            doubt(format!("endpoint `{name}` lags: its head is block {number}, but another has block {expected}"));
        } else if age > config.max_head_age.unwrap_or(HEAD_AGE_MAX) {
            doubt(format!(
                "endpoint `{name}` has a stale head: block {number} is {} s old; check its node, or raise \
                 `max_head_age` if the chain makes blocks that rarely",
                age.as_secs()
            ));
        }
    }
    highest
}
