//! Decides where the coins that contracts send are read from.

use super::Scan;
use super::watch::Watch;
use crate::config::CoinSource;
use alloy_primitives::{Address, address};

/// Under EIP-7708, every transfer of the coin has a `Transfer` log of this address.
pub(super) const COIN_LOGGER: Address = address!("0xfffffffffffffffffffffffffffffffffffffffe");

/// The contract in the coin's `also`.
pub(super) fn coin_interface(watch: &Watch) -> Option<Address> {
    let coin = watch.coin.as_ref()?;
    watch.tokens.iter().find_map(|(token, unit)| (unit.symbol == coin.symbol).then_some(*token))
}

impl Scan<'_> {
    pub(super) fn reads_coins_from(&self, source: CoinSource, block: u64) -> bool {
        let is_set = self.config.coin_transfers.is_some_and(|set| set.source == source && block >= set.first_block);
        is_set && coin_interface(self.watch).is_none()
    }

    /// The refusal is a doubt, because a new bundle can bring `also` at any time, and the watch for theft must go on.
    pub(super) fn check_coin_transfers(&self) {
        if self.config.coin_transfers.is_some() && coin_interface(self.watch).is_some() {
            let detail = "`coin_transfers` is refused, because the coin has `also` in assets.toml, and a transfer \
                          would count twice; remove `coin_transfers` and `coin_transfers_from`";
            self.doubts.add(self.store.chain, "coin_transfers", detail.into());
        }
    }
}
