//! What an approval address holds for good.

use super::witnesses::{Reading, Witness};
use super::{View, count};
use crate::slot::Place;
use crate::text::Text;
use alloy_primitives::{Address, U256};
use tally_chain_rpc::evm::{BalanceReader, count_at};

impl View<'_> {
    /// The final balance. It is `None` until the address's earlier nonces and the block `funded_at` are final, because
    /// an older balance would be too high or too low.
    pub(crate) fn final_funds(
        &self,
        Place { from, nonce, .. }: &Place,
        token: Option<Text<Address>>,
        funded_at: u64,
    ) -> anyhow::Result<Option<U256>> {
        let lowest = self.witnesses.lowest(|Witness { endpoint, .. }, final_block| {
            let (used, block) = match count_at(endpoint, from.0, final_block) {
                // Some endpoints discard a state before it is final.
                Err(error) if !error.is_unavailable() => (count(endpoint, from.0, "latest")?, None),
                used => (used?, Some(final_block)),
            };
            let balance = BalanceReader::new(endpoint, token.map(|token| token.0), block)?.read(&[from.0])?.pop();
            let spendable = balance.filter(|_| used == *nonce && funded_at <= final_block);
            Ok(Reading { exact: block.and(Some(spendable)), spendable })
        })?;
        Ok(self.witnesses.explain(lowest.flatten())?)
    }
}
