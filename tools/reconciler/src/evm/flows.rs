//! Adds up what a block moves into and out of each watched balance, whoever has caused it.

use super::watch::{COIN, Watch};
use alloy_primitives::{Address, B256, U256};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_settlement::evm::{Block, Deposit, Execution, Flow, InnerTransfer, Log, Receipt, Signed, TokenEvent, text};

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

/// What one transaction has added to an account, less what it has taken from it.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Arrival {
    #[serde(with = "text")]
    pub(super) transaction: B256,
    pub(super) account: Account,
    #[serde(with = "text")]
    pub(super) units: U256,
    pub(super) payers: Vec<Party>,
    /// The sender of the transaction.
    pub(super) origin: Party,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Party(#[serde(with = "text")] pub(super) Address);

/// What one transaction does to one account.
#[derive(Default)]
struct Change {
    flow: Flow,
    payers: Vec<Party>,
    /// The transaction's own value, until a log has shown it.
    unlogged: Option<U256>,
}

pub(super) struct Flows<'a> {
    watch: &'a Watch,
    block: &'a Block,
    changes: BTreeMap<(B256, Account), Change>,
}

impl<'a> Flows<'a> {
    pub(super) fn new(watch: &'a Watch, block: &'a Block) -> Self {
        Self { watch, block, changes: BTreeMap::new() }
    }

    pub(super) fn add_transaction(&mut self, signed: &Signed, receipt: &Receipt) {
        let Some(change) = self.change(signed.transaction, COIN, signed.signer) else { return };
        change.flow.lose(receipt.fee);
        if receipt.execution != Execution::Reverted {
            change.flow.lose(signed.value);
            change.unlogged = Some(signed.value);
        }
    }

    pub(super) fn add_deposit(&mut self, deposit: &Deposit, receipt: &Receipt) {
        let (from, _) = self.block.parties(deposit.transaction);
        if receipt.execution != Execution::Reverted
            && let Some(change) = self.change(deposit.transaction, COIN, deposit.to)
        {
            change.flow.gain(deposit.value);
            change.payers.push(Party(from));
            change.unlogged = (from != deposit.to).then_some(deposit.value);
        }
    }

    /// Call this after the transactions and deposits have been added.
    pub(super) fn add_log(&mut self, log: &Log) {
        let Some((from, TokenEvent::Transfer { to, amount })) = log.token_event() else { return };
        let Some(token) = self.watch.tokens.get(&log.contract).filter(|_| from != to && !amount.is_zero()) else {
            return;
        };
        // A token with the coin's symbol is its ERC-20 interface. It may log plain transfers too, which count once.
        let coin = self.watch.coin.as_ref().filter(|coin| coin.symbol == token.symbol);
        let asset = coin.map_or(log.contract, |_| COIN);
        let decimals = coin.unwrap_or(token).decimals;
        let units = rescale(amount, token.decimals, decimals);
        let is_own_value = |value| rescale(value, decimals, token.decimals) == amount;
        self.add_transfer(asset, InnerTransfer { transaction: log.transaction, from, to, value: units }, is_own_value);
    }

    /// Does the same for a log of EIP-7708.
    pub(super) fn add_coin_log(&mut self, log: &Log) {
        let Some((from, TokenEvent::Transfer { to, amount })) = log.token_event() else { return };
        let transfer = InnerTransfer { transaction: log.transaction, from, to, value: amount };
        self.add_transfer(COIN, transfer, |value| value == amount);
    }

    pub(super) fn add_traced(&mut self, transfer: InnerTransfer) {
        self.add_transfer(COIN, transfer, |_| false);
    }

    fn add_transfer(&mut self, asset: Address, transfer: InnerTransfer, is_own_value: impl Fn(U256) -> bool) {
        let InnerTransfer { transaction, from, to, value } = transfer;
        if let Some(change) = self.change(transaction, asset, from)
            && change.unlogged.take_if(|own| is_own_value(*own)).is_none()
        {
            change.flow.lose(value);
        }
        if let Some(change) = self.change(transaction, asset, to)
            && change.unlogged.take_if(|own| is_own_value(*own)).is_none()
        {
            change.flow.gain(value);
            change.payers.push(Party(from));
        }
    }

    pub(super) fn arrivals(&self) -> Vec<Arrival> {
        let gains = self.changes.iter().filter(|(_, change)| !change.flow.net_gain().is_zero());
        let arrivals = gains.map(|(&(transaction, account), change)| {
            let origin = Party(self.block.parties(transaction).0);
            Arrival { transaction, account, units: change.flow.net_gain(), payers: change.payers.clone(), origin }
        });
        arrivals.collect()
    }

    pub(super) fn finish(self) -> Vec<AccountFlow> {
        let mut sums = BTreeMap::<Account, Flow>::new();
        for ((_, account), change) in self.changes {
            sums.entry(account).or_default().include(change.flow);
        }
        sums.into_iter().collect()
    }

    fn change(&mut self, transaction: B256, asset: Address, address: Address) -> Option<&mut Change> {
        let is_watched = self.watch.covers(&address, self.block.header.number);
        is_watched.then(|| self.changes.entry((transaction, Account { asset, address })).or_default())
    }
}

/// Converts an amount to another number of decimals, rounding down.
fn rescale(amount: U256, from: u8, to: u8) -> U256 {
    let scale = U256::from(10).saturating_pow(U256::from(from.abs_diff(to)));
    if from < to { amount.saturating_mul(scale) } else { amount / scale }
}
