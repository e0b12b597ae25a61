//! Makes the transactions of different payments differ, even if they have the same nonce, payee and amount.
//!
//! Two outboxes on one address would otherwise build the same transaction. An HSM that signs deterministically would
//! give both the same hash, and each would take the one transfer for its own.

use crate::fees::Fees;
use crate::payment::Terms;
use tally_domain::digest::TaggedHash;

/// Unused gas is free, but a higher limit lowers the price that `max_fee` allows. This is 4 % of the smallest limit.
const GAS_VALUES: u64 = 1_024;

/// Small additions to the gas limit and the prices, which follow from the payment ID. A filler has none.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Mark {
    pub(crate) gas: u64,
    max: u16,
    tip: u16,
}

impl Mark {
    pub(crate) fn of(terms: &Terms) -> Self {
        let [a, b, c, d, e, f, ..] = TaggedHash::new("tally/v1/send-mark").field(terms.id.as_bytes()).finish().0;
        Self {
            gas: u64::from(u16::from_be_bytes([a, b])) % GAS_VALUES,
            max: u16::from_be_bytes([c, d]),
            tip: u16::from_be_bytes([e, f]),
        }
    }

    pub(crate) fn apply(self, fees: Fees, cap: u128) -> Fees {
        // On a chain with free gas, the address may have no coin to pay with.
        if fees.max == 0 {
            return fees;
        }
        let max = fees.max.saturating_add(self.max.into());
        Fees { max, tip: fees.tip.map(|tip| tip.saturating_add(self.tip.into())) }.capped(cap)
    }
}
