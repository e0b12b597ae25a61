//! Reads the chain and broadcasts to it.
//!
//! One endpoint's *view* is enough to choose fees, because a wrong one can only delay a payment. Skipping nonces needs
//! all endpoints that answer, and a final state needs a quorum; see [`witnesses`].

mod data_fee;
mod final_balance;
mod finality;
mod funded;
mod outages;
mod witnesses;

pub(crate) use final_balance::Sightings;
pub(crate) use finality::Searches;

use crate::config::Config;
use crate::fees::Market;
use crate::payment::{Call, Notice, Transfer};
use crate::refusal::is_failed_execution;
use crate::slot::{Inclusion, Slot};
use crate::text::Text;
use alloy_primitives::{Address, B256, Bytes, U256, keccak256};
use anyhow::{anyhow, bail};
use outages::Outages;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tally_chain_rpc::evm::{BalanceReader, Hex, Quantity, decimals};
use tally_chain_rpc::{Endpoint, Head, HeadError, HeadReader, Kind, Quorum, RpcError};
use tally_cli_support::output::UsageError;
use witnesses::{Absence, Witness, Witnesses};

/// An endpoint that begins to hang delays one pass by this long. A working one states its head much sooner.
const HEAD_PATIENCE: Duration = Duration::from_secs(5);

/// The selector of ERC-20's `balanceOf(address)`.
const BALANCE_OF: [u8; 4] = [0x70, 0xa0, 0x82, 0x31];

pub(crate) struct Chain {
    id: u64,
    quorum: Quorum,
    min_tip: u128,
    endpoints: Vec<Arc<Endpoint>>,
    reader: HeadReader,
    /// The last reading, in the order of the endpoints.
    heads: Mutex<Vec<Result<Head, HeadError>>>,
    outages: Outages,
}

/// The chain as the endpoint with the highest block sees it. If a call fails there, another one answers.
pub(crate) struct View<'a> {
    endpoint: &'a Endpoint,
    witnesses: Witnesses<'a>,
    pub(crate) final_block: u64,
    pub(crate) market: Market,
}

/// The transaction counts of an address.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Counts {
    pub(crate) mined: u64,
    /// Includes the transactions that follow without a gap in the endpoint's pool.
    pub(crate) pooled: u64,
}

/// An endpoint's answer to how much gas a transaction needs.
pub(crate) enum Estimate {
    Gas(u64),
    Reverts(RpcError),
    /// The error does not show whether the transaction or the endpoint is at fault.
    Unclear(RpcError),
}

#[derive(Clone, Copy, Deserialize)]
struct Header {
    number: Quantity,
    hash: Text<B256>,
}

impl Chain {
    pub(crate) fn new(config: &Config) -> Result<Self, UsageError> {
        let endpoints = Endpoint::all(&config.rpc).map_err(|error| UsageError(format!("`rpc`: {error}")))?;
        let endpoints: Vec<_> = endpoints.into_iter().map(Arc::new).collect();
        let reader = HeadReader::new(endpoints.clone(), config.chain_id, config.confirmations);
        let outages = Outages::default();
        Ok(Self {
            id: config.chain_id,
            quorum: config.quorum,
            min_tip: config.min_tip,
            endpoints,
            reader,
            heads: Mutex::default(),
            outages,
        })
    }

    /// An endpoint with a recent outage counts as silent, as long as the others are a quorum.
    pub(crate) fn read_heads(&self) {
        let heads = self.reader.read(HEAD_PATIENCE);
        let reliable = self.endpoints.iter().zip(heads.clone()).map(|(endpoint, head)| {
            head.and_then(|head| self.outages.recent(endpoint).map(HeadError::Rpc).map_or(Ok(head), Err))
        });
        let reliable: Vec<_> = reliable.collect();
        let working = reliable.iter().flatten().filter(|head| head.lag.is_none() && head.final_block.is_ok()).count();
        *self.heads.lock() = if self.quorum.is_met(working) { reliable } else { heads };
    }

    fn last_heads(&self) -> impl Iterator<Item = (&Endpoint, Result<Head, HeadError>)> {
        let heads = self.heads.lock().clone();
        self.endpoints.iter().map(Arc::as_ref).zip(heads)
    }

    fn witnesses(&self) -> Witnesses<'_> {
        let all = self.last_heads().map(|(endpoint, head)| {
            let witness = head.and_then(|head| Ok(Witness { endpoint, final_block: head.final_block.clone()?, head }));
            (endpoint.name(), witness)
        });
        Witnesses { quorum: self.quorum, all: all.collect(), outages: &self.outages }
    }

    pub(crate) fn view(&self) -> anyhow::Result<View<'_>> {
        self.read_heads();
        let witnesses = self.witnesses();
        let mut failure = anyhow!("`rpc` lists no endpoint");
        for error in witnesses.all.iter().filter_map(|(_, witness)| witness.as_ref().err()) {
            if let HeadError::WrongChain(name, served, _) = error {
                self.check_id(name, *served)?;
            }
            failure = error.clone().into();
        }

        let mut candidates: Vec<_> = witnesses.present().cloned().collect();
        candidates.sort_by_key(|witness| std::cmp::Reverse(witness.head.latest.number));
        for Witness { endpoint, head, final_block } in candidates {
            // An endpoint's finality can stall while its head moves on.
            let final_block = witnesses.final_block().unwrap_or(0).max(final_block).min(head.latest.number);
            match market(endpoint, &head, self.min_tip).inspect_err(|error| self.outages.note(error)) {
                Ok(market) => return Ok(View { endpoint, witnesses, final_block, market }),
                Err(error) => failure = error.into(),
            }
        }
        Err(failure)
    }

    /// How many blocks each endpoint was behind the highest head at the last reading, unless it was silent.
    pub(crate) fn lags(&self) -> BTreeMap<String, Option<u64>> {
        let witnesses = self.witnesses();
        let highest = witnesses.present().map(|witness| witness.head.latest.number).max().unwrap_or(0);
        let lags = witnesses.ask(|witness| Ok(Some(highest - witness.head.latest.number)));
        lags.into_iter().map(|(name, lag)| (name.into(), lag.ok())).collect()
    }

    /// The endpoints that failed or lagged at the last reading.
    pub(crate) fn faults(&self) -> BTreeMap<String, Notice> {
        let faults = self.witnesses().health().into_iter().filter_map(|(name, health)| match health {
            Err(Absence::Fault(notice)) => Some((name.into(), notice)),
            _ => None,
        });
        faults.collect()
    }

    /// Fails if an endpoint serves another chain, which would stop the driver. An outage is no reason to fail.
    pub(crate) fn check_endpoints(&self) -> anyhow::Result<()> {
        for endpoint in &self.endpoints {
            if let Ok(Quantity(served)) = endpoint.call_once("eth_chainId", json!([])) {
                self.check_id(endpoint.name(), served)?;
            }
        }
        Ok(())
    }

    fn check_id(&self, name: &str, served: u64) -> Result<(), UsageError> {
        if served != self.id {
            let cause = format!("endpoint {name} serves eip155:{served}, and not eip155:{}", self.id);
            return Err(UsageError(format!("{cause}; correct `rpc` or `chain` in the configuration")));
        }
        Ok(())
    }

    /// Checks that every endpoint that answers has seen `claimed` transactions of the address. One that lags is left
    /// out only if a quorum has seen them, because a false head makes all the others seem to lag.
    pub(crate) fn confirm_count(&self, from: Address, claimed: u64) -> anyhow::Result<()> {
        let counts = self.last_heads().filter_map(|(endpoint, head)| {
            let lags = head.ok()?.lag.is_some();
            Some((endpoint, lags, count(endpoint, from, "pending").ok()?))
        });
        let (confirming, lower): (Vec<_>, Vec<_>) = counts.partition(|(_, _, seen)| *seen >= claimed);

        for (endpoint, lags, seen) in lower {
            if !lags || !self.quorum.is_met(confirming.len()) {
                bail!(
                    "the endpoints disagree about the next nonce of {from}: {} says {seen}, and the one with the \
                     highest block says {claimed}; if this lasts, remove the faulty one from `rpc`",
                    endpoint.name()
                );
            }
        }
        Ok(())
    }

    /// The endpoints that served this chain at the last reading. A call to any other one might hang.
    pub(crate) fn answering_endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.last_heads().filter(|(_, head)| head.is_ok()).map(|(endpoint, _)| endpoint)
    }
}

/// Offers a transaction to an endpoint. It succeeds if the endpoint has the transaction afterwards.
pub(crate) fn submit(endpoint: &Endpoint, raw: &Bytes) -> Result<(), RpcError> {
    // Each implementation has its own words for a transaction that it already has.
    let has_it = || {
        let found = endpoint.call_once("eth_getTransactionByHash", json!([Text(keccak256(raw))]));
        matches!(found, Ok(Some(IgnoredAny)))
    };
    match endpoint.call_once::<IgnoredAny>("eth_sendRawTransaction", json!([Text(raw)])) {
        Err(error) if !has_it() => Err(error),
        _ => Ok(()),
    }
}

fn market(endpoint: &Endpoint, head: &Head, min_tip: u128) -> Result<Market, RpcError> {
    let price = |method| endpoint.call::<Hex<u128>>(method, json!([])).map(|Hex(price)| price);
    let Some(base) = head.base_fee else { return Ok(Market::Legacy { price: price("eth_gasPrice")?.max(min_tip) }) };
    let tip = match price("eth_maxPriorityFeePerGas") {
        Err(error) if !error.is_unavailable() => price("eth_gasPrice")?.saturating_sub(base),
        tip => tip?,
    };
    Ok(Market::Eip1559 { base, tip: tip.max(min_tip) })
}

fn count(endpoint: &Endpoint, from: Address, tag: &str) -> Result<u64, RpcError> {
    endpoint.call("eth_getTransactionCount", json!([Text(from), tag])).map(|Quantity(count)| count)
}

/// Calls a function that returns a number. An address without code returns nothing.
fn read_number(endpoint: &Endpoint, contract: Address, data: &[u8]) -> Result<Option<U256>, RpcError> {
    let call = json!({ "to": Text(contract), "data": Hex(data.to_vec()) });
    let Text::<Bytes>(word) = endpoint.call("eth_call", json!([call, "latest"]))?;
    Ok(word.first_chunk::<32>().map(|word| U256::from_be_bytes(*word)))
}

impl View<'_> {
    /// The endpoints that keep up and have had no recent outage, beginning with the highest block.
    fn readers(&self) -> Vec<&Endpoint> {
        let mut current: Vec<_> = self.witnesses.present().filter(|witness| witness.head.lag.is_none()).collect();
        current.retain(|witness| self.witnesses.outages.recent(witness.endpoint).is_none());
        current.sort_by_key(|witness| std::cmp::Reverse(witness.head.latest.number));
        current.iter().map(|witness| witness.endpoint).collect()
    }

    fn read<T>(&self, call: impl Fn(&Endpoint) -> Result<T, RpcError>) -> Result<T, RpcError> {
        let ask = |endpoint: &Endpoint| call(endpoint).inspect_err(|error| self.witnesses.outages.note(error));
        let mut readers = self.readers().into_iter();
        let mut answer = ask(readers.next().unwrap_or(self.endpoint));
        for endpoint in readers {
            // A refusal says more about the call than a fault of the next endpoint.
            answer =
                answer.or_else(|old| ask(endpoint).map_err(|new| if old.kind == Kind::Refused { old } else { new }));
        }
        answer
    }

    /// Call this before the work on each payment or address. The endpoint has answered in this pass, so a call that has
    /// since looked like an outage may have failed for its own content.
    pub(crate) fn resume(&self) {
        self.readers().first().copied().unwrap_or(self.endpoint).allow_probe();
    }

    /// Fails if too few endpoints answer and keep up for new blocks to become final.
    pub(crate) fn check_health(&self) -> Result<(), Notice> {
        witnesses::agree(self.witnesses.quorum, "their heads", self.witnesses.health()).map(drop)
    }

    /// A number from any endpoint counts, unless another one contradicts it.
    pub(crate) fn decimals(&self, token: Address) -> anyhow::Result<Option<U256>> {
        let ask = |endpoint: &Endpoint| decimals(endpoint, token).inspect_err(|e| self.witnesses.outages.note(e));
        let mut stated = self.readers().into_iter().filter_map(|reader| Some((reader.name(), ask(reader).ok()??)));
        let Some((name, number)) = stated.next() else { return Ok(self.read(ask)?) };
        match stated.find(|(_, other)| *other != number) {
            Some((other, _)) => Err(witnesses::disagreement(name, other, "a token's decimals").into()),
            None => Ok(Some(number)),
        }
    }

    pub(crate) fn counts(&self, from: Address) -> Result<Counts, RpcError> {
        let mined = self.read(|endpoint| count(endpoint, from, "latest"))?;
        Ok(Counts { mined, pooled: self.read(|endpoint| count(endpoint, from, "pending"))?.max(mined) })
    }

    /// The balance in the native coin or in a token. Returns `None` if the token's contract does not exist.
    pub(crate) fn balance(&self, from: Address, token: Option<Text<Address>>) -> Result<Option<U256>, RpcError> {
        let Some(token) = token else {
            let Hex::<U256>(wei) = self.read(|reader| reader.call("eth_getBalance", json!([Text(from), "latest"])))?;
            return Ok(Some(wei));
        };
        let data = [BALANCE_OF.as_slice(), from.into_word().as_slice()].concat();
        self.read(|endpoint| match read_number(endpoint, token.0, &data)? {
            None if self.has_code(token.0)? => Err(RpcError {
                endpoint: endpoint.name().into(),
                method: "eth_call".into(),
                kind: Kind::Invalid,
                code: None,
                message: "no balance, although the token has code".into(),
            }),
            balance => Ok(balance),
        })
    }

    pub(crate) fn balances(&self, owners: &[Address], token: Option<Text<Address>>) -> Result<Vec<U256>, RpcError> {
        self.read(|endpoint| BalanceReader::new(endpoint, token.map(|token| token.0), None)?.read(owners))
    }

    /// Some tokens refuse a transfer without reverting, which an estimate does not show. Others return nothing at all.
    pub(crate) fn returns_false(&self, from: Address, transfer: &Transfer) -> Result<bool, RpcError> {
        let Some(token) = transfer.token else { return Ok(false) };
        let call = json!({ "from": Text(from), "to": token, "data": Hex(transfer.call().input) });
        let Text::<Bytes>(result) = self.read(|endpoint| endpoint.call("eth_call", json!([call, "latest"])))?;
        Ok(result.starts_with(B256::ZERO.as_slice()))
    }

    pub(crate) fn estimate(&self, from: Address, transfer: &Transfer) -> Result<Estimate, RpcError> {
        let Call { to, value, input } = transfer.call();
        let call = json!({ "from": Text(from), "to": Text(to), "value": Hex(value), "data": Hex(input) });
        let estimate = self.read(|endpoint| match endpoint.call("eth_estimateGas", json!([call])) {
            Ok(Quantity(gas)) => Ok(Estimate::Gas(gas)),
            Err(error) if error.kind == Kind::Refused && is_failed_execution(&error) => Ok(Estimate::Reverts(error)),
            Err(error) => Err(error),
        });
        estimate.or_else(|error| if error.kind == Kind::Refused { Ok(Estimate::Unclear(error)) } else { Err(error) })
    }

    /// The block that has one of the slot's signed versions now.
    pub(crate) fn inclusion(&self, slot: &Slot) -> Result<Option<Inclusion>, RpcError> {
        let ask = |endpoint: &Endpoint| {
            finality::own_receipt(endpoint, slot).inspect_err(|error| self.witnesses.outages.note(error))
        };
        // An endpoint that refuses the call, or builds its index, gives neither a receipt nor an error.
        let elsewhere = || self.readers().into_iter().skip(1).find_map(|reader| ask(reader).ok().flatten());
        Ok(self.read(ask)?.or_else(elsewhere).map(|receipt| receipt.inclusion()))
    }
}
