//! Reads balances at one block from the endpoints that have it.

use super::heads::{Source, TIP_BLOCKS};
use super::watch::COIN;
use alloy_primitives::{Address, U256};
use anyhow::{anyhow, bail, ensure};
use serde_json::json;
use tally_chain_rpc::evm::{BalanceReader, Quantity};
use tally_chain_rpc::{Kind, NoAgreement, Quorum, RpcError};
use tally_settlement::evm::Header;

/// A block on which the endpoints agree.
pub(super) struct View<'a> {
    pub(super) block: Header,
    /// The endpoints that have reached it.
    sources: Vec<&'a Source>,
    quorum: Quorum,
}

impl<'a> View<'a> {
    /// A block that the endpoints had when their heads were read.
    pub(super) fn at(sources: &'a [Source], quorum: Quorum, number: u64) -> anyhow::Result<Self> {
        let has_block = |source: &&Source| source.head().is_some_and(|head| head.number >= number);
        Self::of(sources.iter().filter(has_block).collect(), quorum, number).map_err(|error| explain(error, number))
    }

    /// The newest block up to `limit`. The heads are read again, because nodes soon discard the state of a block.
    pub(super) fn newest(sources: &'a [Source], quorum: Quorum, limit: u64) -> anyhow::Result<Self> {
        let mut heads = Vec::new();
        let mut failures = Vec::new();
        for source in sources {
            match source.head().map(|_| source.endpoint.call("eth_blockNumber", json!([]))) {
                Some(Ok(Quantity(head))) => heads.push((source, head.min(limit))),
                Some(Err(error)) => failures.push(error.to_string()),
                None => failures.push(format!("endpoint `{}` is not available", source.name())),
            }
        }
        let Some(newest) = quorum.reached(heads.iter().map(|(_, head)| *head)) else { bail!(failures.join("; ")) };

        for number in (newest.saturating_sub(TIP_BLOCKS)..=newest).rev() {
            let reached = heads.iter().filter(|(_, head)| *head >= number).map(|(source, _)| *source);
            match Self::of(reached.collect(), quorum, number) {
                Err(NoAgreement::Contradiction(..)) => {}
                view => return view.map_err(|error| explain(error, number)),
            }
        }
        bail!("the endpoints disagree about the blocks up to {newest}")
    }

    fn of(sources: Vec<&'a Source>, quorum: Quorum, number: u64) -> Result<Self, NoAgreement<anyhow::Error>> {
        let block = quorum.agree(sources.iter().map(|source| (source.name(), source.header(number))))?;
        Ok(Self { block, sources, quorum })
    }

    /// An earlier block at the same endpoints.
    pub(super) fn earlier(&self, number: u64) -> anyhow::Result<Self> {
        Self::of(self.sources.clone(), self.quorum, number).map_err(|error| explain(error, number))
    }

    /// One balance for each address. They must fit in one request.
    pub(super) fn balances(&self, asset: Address, addresses: &[Address]) -> anyhow::Result<Vec<U256>> {
        let number = self.block.number;
        let token = (asset != COIN).then_some(asset);
        self.agree(|source| {
            let amounts = BalanceReader::new(&source.endpoint, token, Some(number))?.read(addresses)?;
            ensure!(source.header(number)? == self.block, "block {number} was replaced while they were read");
            Ok(amounts)
        })
    }

    pub(super) fn agree<T: PartialEq>(&self, mut ask: impl FnMut(&Source) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let answers = self.sources.iter().map(|source| (source.name(), ask(source)));
        self.quorum.agree(answers).map_err(|error| explain(error, self.block.number))
    }
}

/// Whether an endpoint works, but does not serve this block's state. Each implementation has its own words for that.
pub(super) fn is_state_gone(error: &anyhow::Error) -> bool {
    error.downcast_ref::<RpcError>().is_some_and(|error| !error.is_unavailable())
}

/// Whether a contract may have reverted the call.
pub(super) fn is_refused(error: &anyhow::Error) -> bool {
    error.downcast_ref::<RpcError>().is_some_and(|error| error.kind == Kind::Refused)
}

/// Of several errors, it keeps one that waiting would not cure.
fn explain(error: NoAgreement<anyhow::Error>, block: u64) -> anyhow::Error {
    match error {
        NoAgreement::Contradiction(one, other) => {
            anyhow!("the endpoints disagree at block {block}: `{one}` and `{other}`")
        }
        NoAgreement::TooFew(errors) => {
            let lasting = errors.into_iter().max_by_key(is_state_gone);
            lasting.unwrap_or_else(|| anyhow!("too few endpoints have block {block}"))
        }
    }
}
