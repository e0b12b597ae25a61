//! Reads the heads and the final blocks of an EVM chain's endpoints, and finds those that lag.
//!
//! All are asked at the same moment, so that their heads can be compared. One that hangs does not delay the others: its
//! answer is used in a later reading.

use crate::endpoint::Endpoint;
use crate::error::RpcError;
use crate::numbers::{Hex, Quantity};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};
use tally_settlement::evm::Header;

/// Honest endpoints differ by up to this many blocks at the tip, while a new block or a short fork spreads.
pub const TIP_BLOCKS: u64 = 5;

/// The most by which one endpoint's final block may be older than another's. Finality advances in steps of several
/// minutes on Ethereum and its rollups.
const FINALITY_LAG_MAX_MS: u64 = 30 * 60 * 1000;

/// The wait for an endpoint that failed the last time, and will probably fail again.
const PATIENCE_AFTER_FAILURE: Duration = Duration::from_millis(200);

/// Reads heads. It remembers open questions, so keep it for as long as the program runs.
pub struct HeadReader {
    chain_id: u64,
    confirmations: Option<u64>,
    questions: Mutex<Vec<Question>>,
    previous_highest: Mutex<Option<u64>>,
}

/// What one endpoint says about the end of the chain.
#[derive(Debug, Clone)]
pub struct Head {
    /// Its newest block.
    pub latest: Header,
    /// That block's base fee, on a chain with EIP-1559.
    pub base_fee: Option<u128>,
    /// The highest block that it calls final. An endpoint without one can still show a theft.
    pub final_block: Result<u64, HeadError>,
    /// Says how it is behind the other endpoints, if that is more than usual.
    pub lag: Option<String>,
    finalized: Option<Header>,
}

/// Why an endpoint has no head or no final block.
#[derive(Debug, Clone, thiserror::Error)]
pub enum HeadError {
    /// The endpoint's name, the chain that it serves, and the configured chain.
    #[error("endpoint `{0}` serves eip155:{1}, not eip155:{2}; correct its URL")]
    WrongChain(String, u64, u64),
    /// The endpoint with this name has not answered yet.
    #[error("endpoint `{0}` does not answer in time; check its node")]
    Silent(String),
    /// It does not know the tag `finalized`.
    #[error("{0}; if the chain has no `finalized` block, set `confirmations`")]
    NoFinalized(RpcError),
    /// Any other failure of a call.
    #[error(transparent)]
    Rpc(#[from] RpcError),
}

struct Question {
    endpoint: Arc<Endpoint>,
    open: Option<Receiver<Result<Head, HeadError>>>,
    last_failure: Option<HeadError>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Tagged {
    #[serde(flatten)]
    header: Header,
    base_fee_per_gas: Option<Hex<u128>>,
}

impl HeadReader {
    /// Without `confirmations`, the final block is the one with the tag `finalized`.
    pub fn new(endpoints: impl IntoIterator<Item = Arc<Endpoint>>, chain_id: u64, confirmations: Option<u64>) -> Self {
        let questions = endpoints.into_iter().map(|endpoint| Question { endpoint, open: None, last_failure: None });
        Self { chain_id, confirmations, questions: Mutex::new(questions.collect()), previous_highest: Mutex::default() }
    }

    /// Returns the heads in the order of the endpoints. It waits no longer than `patience`, unless there is only one.
    pub fn read(&self, patience: Duration) -> Vec<Result<Head, HeadError>> {
        let mut questions = self.questions.lock();
        let began = Instant::now();
        let is_alone = questions.len() == 1;
        let Self { chain_id, confirmations, .. } = *self;
        for question in questions.iter_mut().filter(|question| question.open.is_none()) {
            let endpoint = Arc::clone(&question.endpoint);
            let (answer, open) = sync_channel(1);
            std::thread::spawn(move || answer.send(read_head(&endpoint, chain_id, confirmations)).is_ok());
            question.open = Some(open);
        }

        let heads = questions.iter_mut().map(|question| {
            let patience = if question.last_failure.is_some() { PATIENCE_AFTER_FAILURE } else { patience };
            question.receive(if is_alone { Duration::MAX } else { patience.saturating_sub(began.elapsed()) })
        });
        let mut heads: Vec<_> = heads.collect();

        // On a fast chain, a healthy endpoint can be many blocks behind. It is not behind the previous reading.
        let highest = heads.iter().flatten().map(|head| head.latest.number).max();
        let previous = std::mem::replace(&mut *self.previous_highest.lock(), highest);
        let expected = highest.into_iter().chain(previous).min().unwrap_or_default();
        let newest_final = heads.iter().flatten().filter_map(|head| head.finalized).max_by_key(|header| header.time);
        for (question, head) in questions.iter().zip(&mut heads) {
            let Ok(head) = head else { continue };
            head.lag = lag(question.endpoint.name(), head, expected, newest_final);
        }
        heads
    }
}

impl Question {
    fn receive(&mut self, patience: Duration) -> Result<Head, HeadError> {
        let Some(answer) = self.open.as_ref().and_then(|open| open.recv_timeout(patience).ok()) else {
            let silent = HeadError::Silent(self.endpoint.name().into());
            return Err(self.last_failure.get_or_insert(silent).clone());
        };
        self.open = None;
        self.last_failure = answer.as_ref().err().cloned();
        answer
    }
}

fn read_head(endpoint: &Endpoint, chain_id: u64, confirmations: Option<u64>) -> Result<Head, HeadError> {
    let Quantity(served) = endpoint.call("eth_chainId", json!([]))?;
    if served != chain_id {
        return Err(HeadError::WrongChain(endpoint.name().into(), served, chain_id));
    }

    let tagged = |tag: &str| endpoint.call::<Tagged>("eth_getBlockByNumber", json!([tag, false]));
    let Tagged { header: latest, base_fee_per_gas } = tagged("latest")?;
    let (final_block, finalized) = match confirmations {
        Some(confirmations) => (Ok(latest.number.saturating_sub(confirmations.saturating_sub(1))), None),
        None => match tagged("finalized") {
            Ok(Tagged { header, .. }) => (Ok(header.number.min(latest.number)), Some(header)),
            Err(error) if error.is_unavailable() => (Err(error.into()), None),
            Err(error) => (Err(HeadError::NoFinalized(error)), None),
        },
    };
    Ok(Head { latest, base_fee: base_fee_per_gas.map(|Hex(fee)| fee), final_block, lag: None, finalized })
}

fn lag(name: &str, head: &Head, expected: u64, newest_final: Option<Header>) -> Option<String> {
    let number = head.latest.number;
    match head.finalized.zip(newest_final) {
        Some((own, newest)) if own.time.plus(FINALITY_LAG_MAX_MS) < newest.time => Some(format!(
            "endpoint `{name}` lags: its finalized block {} is much older than another endpoint's; check its node",
            own.number
        )),
        _ if number + TIP_BLOCKS < expected => {
            Some(format!("endpoint `{name}` lags: its head is block {number}, but another has block {expected}"))
        }
        _ => None,
    }
}
