//! Chooses gas limits and fees. Prices are in wei for a unit of gas.

use crate::payment::Transfer;
use serde::{Deserialize, Serialize};

/// The gas of a transaction that runs no code.
pub(crate) const PLAIN_GAS: u64 = 21_000;

/// A token transfer costs 17,100 more if the payee's balance has fallen to zero since the estimate.
const EMPTY_BALANCE_GAS: u64 = 20_000;

/// What a new token balance costs under EIP-8037, rounded up.
pub(crate) const NEW_BALANCE_GAS: u64 = 110_000;

/// The highest gas limit of a payment. A transaction that no pool accepts would hold up all later nonces, and EIP-7825
/// caps one at 16,777,216. This leaves room for rollups such as Arbitrum, which count their data fee as gas.
pub(crate) const GAS_MAX: u64 = 10_000_000;

/// The current prices.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Market {
    Eip1559 { base: u128, tip: u128 },
    Legacy { price: u128 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fees {
    pub(crate) max: u128,
    /// `None` in a legacy transaction, which pays all of `max`.
    pub(crate) tip: Option<u128>,
}

/// The lowest price that an endpoint has named in a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Floor {
    pub(crate) wei: u128,
    pub(crate) part: Part,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Base,
    Tip,
    Total,
}

impl Market {
    /// A floor beyond the cap is ignored, so that one endpoint cannot stop the raises that another would accept.
    pub(crate) fn with_floor(self, Floor { wei, part }: Floor, cap: u128) -> Self {
        let market = match (self, part) {
            (Self::Legacy { price }, _) => Self::Legacy { price: price.max(wei) },
            (Self::Eip1559 { base, tip }, Part::Base) => Self::Eip1559 { base: base.max(wei), tip },
            (Self::Eip1559 { base, tip }, Part::Tip) => Self::Eip1559 { base, tip: tip.max(wei) },
            (Self::Eip1559 { base, tip }, Part::Total) => {
                Self::Eip1559 { base, tip: tip.max(wei.saturating_sub(base)) }
            }
        };
        if market.accepts(market.offer(cap)) { market } else { self }
    }

    /// The usual offer, which stays valid while the base fee doubles.
    pub(crate) fn offer(self, cap: u128) -> Fees {
        match self {
            Self::Eip1559 { base, tip } => Fees { max: base.saturating_mul(2).saturating_add(tip), tip: Some(tip) },
            Self::Legacy { price } => Fees { max: price, tip: None },
        }
        .capped(cap)
    }

    /// The offer of a transaction that cannot be replaced, because approvers sign its fees.
    pub(crate) fn generous_offer(self, cap: u128) -> Fees {
        match self {
            Self::Eip1559 { tip, .. } => Fees { max: cap, tip: Some(tip.saturating_mul(2)) },
            Self::Legacy { price } => Fees { max: price.saturating_mul(2), tip: None },
        }
        .capped(cap)
    }

    /// The offer that replaces an earlier one in the endpoints' pools, unless it would exceed the cap.
    pub(crate) fn replacement(self, earlier: Fees, cap: u128) -> Option<Fees> {
        let max = raised(earlier.max);
        let tip = raised(earlier.tip.unwrap_or(earlier.max));
        let usual = self.offer(cap);
        (max <= cap).then(|| Fees { max: usual.max.max(max), tip: usual.tip.map(|usual| usual.max(tip)) })
    }

    /// A replacement that also raises the price that is paid, which is the base fee plus the tip. Besu requires that.
    pub(crate) fn steep_replacement(self, earlier: Fees, cap: u128) -> Option<Fees> {
        let usual = self.replacement(earlier, cap)?;
        let Self::Eip1559 { base, .. } = self else { return Some(usual) };
        let paid = earlier.tip.map_or(earlier.max, |tip| earlier.max.min(base.saturating_add(tip)));
        Some(Fees { tip: usual.tip.map(|tip| tip.max(raised(paid).saturating_sub(base))), ..usual })
    }

    /// Whether these fees pay the current price in full. Some chains, such as Polygon, refuse a lower tip.
    pub(crate) fn accepts(self, fees: Fees) -> bool {
        match self {
            Self::Eip1559 { base, tip } => {
                fees.max >= base.saturating_add(tip) && fees.tip.is_none_or(|own| own >= tip)
            }
            Self::Legacy { price } => fees.max >= price,
        }
    }
}

impl Fees {
    pub(crate) fn capped(self, cap: u128) -> Self {
        let max = self.max.min(cap);
        Self { max, tip: self.tip.map(|tip| tip.min(max)) }
    }
}

/// geth replaces a transaction if both fields are higher, and at least 110 % rounded down. This rounds up.
fn raised(price: u128) -> u128 {
    price.saturating_add(price.div_ceil(10).max(1))
}

/// The highest price at which `gas` costs no more than `max_fee`.
pub(crate) fn price_cap(max_fee: u128, gas: u64) -> u128 {
    max_fee / u128::from(gas.max(1))
}

/// Adds a margin to an estimate. Even a plain payment gets one, so that a filler, which needs less gas, can outbid it
/// within `max_fee`.
pub(crate) fn gas_limit(transfer: &Transfer, estimate: u64) -> u64 {
    if transfer.units == 0 && estimate <= PLAIN_GAS {
        return PLAIN_GAS;
    }
    estimate.saturating_add(estimate / 4).saturating_add(if transfer.token.is_some() { EMPTY_BALANCE_GAS } else { 0 })
}

/// The limit of a transaction that may wait for approvers. It lets the variable part of the estimate double, because
/// Arbitrum charges its data fee as gas, at the prices of the moment of execution.
pub(crate) fn generous_gas_limit(transfer: &Transfer, estimate: u64) -> u64 {
    gas_limit(transfer, estimate).saturating_add(estimate.saturating_sub(PLAIN_GAS))
}
