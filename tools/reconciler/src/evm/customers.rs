//! Knows which addresses belong to customers, and describes what arrives there.

use super::Scan;
use super::flows::{Account, Arrival};
use super::watch::COIN;
use crate::deposits::Deposit;
use alloy_primitives::{B256, U256};

impl Scan<'_> {
    /// Describes an increase of a balance. Returns `None` unless it is a customer's, in a listed asset.
    pub(super) fn increase(&self, account: Account, units: U256, block: u64) -> anyhow::Result<Option<Deposit>> {
        let owners = self
            .store
            .owners(account.address)?
            .into_iter()
            .filter(|(name, path)| self.keys.iter().any(|key| key.name == *name && key.is_customer(path)));
        let owner = owners.min_by_key(|(name, _)| name.clone());
        Ok(owner.zip(self.watch.unit(account.asset)).map(|((key, path), unit)| Deposit {
            key,
            chain: self.store.chain.into(),
            path: path.to_string(),
            address: account.address.to_string(),
            asset: unit.symbol.clone(),
            contract: (account.asset != COIN).then(|| account.asset.to_string()),
            output: None,
            amount: unit.whole(units),
            units: units.to_string(),
            sender: None,
            transaction: None,
            block,
            block_hash: String::new(),
        }))
    }

    /// Like [`Self::increase`], with the transaction.
    pub(super) fn deposit(&self, arrival: &Arrival, block: u64, hash: B256) -> anyhow::Result<Option<Deposit>> {
        Ok(self.increase(arrival.account, arrival.units, block)?.map(|increase| Deposit {
            sender: arrival.payers.first().map(|payer| payer.0.to_string()),
            transaction: Some(arrival.transaction.to_string()),
            block_hash: hash.to_string(),
            ..increase
        }))
    }
}
