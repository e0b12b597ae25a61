//! Adds up what a block moves into and out of each watched balance, whoever has caused it.

use super::store::{Int, Store};
use super::watch::{COIN, Watch};
use alloy_primitives::{Address, U256};
use rusqlite::params;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_settlement::evm::{Deposit, Execution, Flow, Log, Receipt, Signed, TokenEvent, text};

/// One asset at one address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Account {
    /// A token's contract, or [`COIN`].
    #[serde(with = "text")]
    pub(super) asset: Address,
    #[serde(with = "text")]
    pub(super) address: Address,
}

pub(super) type AccountFlow = (Account, Flow);

/// The flows of one block.
pub(super) struct Flows<'a> {
    watch: &'a Watch,
    block: u64,
    sums: BTreeMap<Account, Flow>,
}

impl<'a> Flows<'a> {
    pub(super) fn new(watch: &'a Watch, block: u64) -> Self {
        Self { watch, block, sums: BTreeMap::new() }
    }

    pub(super) fn add_transaction(&mut self, signed: &Signed, receipt: &Receipt) {
        self.add(COIN, signed.signer, Flow::lose, receipt.fee);
        if receipt.execution != Execution::Reverted {
            self.add(COIN, signed.signer, Flow::lose, signed.value);
        }
    }

    pub(super) fn add_deposit(&mut self, deposit: &Deposit, receipt: &Receipt) {
        if receipt.execution != Execution::Reverted {
            self.add(COIN, deposit.to, Flow::gain, deposit.value);
        }
    }

    pub(super) fn add_log(&mut self, log: &Log) {
        let Some((from, TokenEvent::Transfer { to, amount })) = log.token_event() else { return };
        let Some(token) = self.watch.tokens.get(&log.contract) else { return };
        if let Some(coin) = self.watch.coin.as_ref().filter(|coin| coin.symbol == token.symbol) {
            // This is the coin's ERC-20 interface. It may log plain deposits too, so a gain could count twice.
            let scale = U256::from(10).saturating_pow(U256::from(coin.decimals.saturating_sub(token.decimals)));
            self.add(COIN, from, Flow::lose, amount.saturating_mul(scale));
        } else {
            self.add(log.contract, from, Flow::lose, amount);
            self.add(log.contract, to, Flow::gain, amount);
        }
    }

    pub(super) fn finish(self) -> Vec<AccountFlow> {
        self.sums.into_iter().collect()
    }

    fn add(&mut self, asset: Address, address: Address, change: fn(&mut Flow, U256), amount: U256) {
        if !amount.is_zero() && self.watch.covers(&address, self.block) {
            change(self.sums.entry(Account { asset, address }).or_default(), amount);
        }
    }
}

impl Store<'_> {
    /// Stores the flows of a final block.
    pub(super) fn put_flows(self, block: u64, flows: &[AccountFlow]) -> anyhow::Result<()> {
        for (Account { asset, address }, flow) in flows {
            let row = params![asset.as_slice(), address.as_slice(), Int(block), serde_json::to_string(flow)?];
            self.run("INSERT OR REPLACE INTO evm_flows VALUES (?1, ?2, ?3, ?4, ?5)", row)?;
        }
        Ok(())
    }
}
