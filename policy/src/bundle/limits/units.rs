//! Keeps a limit's accounting unit from one bundle to the next (docs/adr/0053-limits-keep-their-unit.md).
//!
//! Nodes store reservations as plain numbers. If a chain with other decimals changed the unit, they would misread all
//! earlier ones. From edition 4, a bundle's header therefore has the decimals of each limit that counts in an inherited
//! unit.

use super::{Cap, Limit};
use crate::bundle::{Bundle, LIMITS};
use crate::error::{BundleError, Problem};
use std::collections::BTreeMap;
use tally_domain::{Edition, EditionRule, LimitId};

/// The limits whose unit is not the one that `assets.toml` gives, with the decimals that they count in.
pub type LimitDecimals = BTreeMap<LimitId, u8>;

impl Cap {
    /// The same budget in another unit, rounded down. `None` if it then overflows or is zero.
    fn with_decimals(self, wanted: u8) -> Option<Self> {
        let Self::Amount { units, decimals } = self else { return None };
        let factor = 10_u128.checked_pow(wanted.abs_diff(decimals).into())?;
        let units = if wanted > decimals { units.checked_mul(factor)? } else { units / factor };
        (units > 0).then_some(Self::Amount { units, decimals: wanted })
    }

    /// The decimals of an amount's unit.
    pub(crate) fn decimals(self) -> Option<u8> {
        match self {
            Self::Amount { decimals, .. } => Some(decimals),
            Self::Count(_) => None,
        }
    }
}

impl Bundle {
    /// One limit's budget in the unit that it has in `previous`, if it inherits that unit.
    pub(crate) fn inherited_cap(&self, limit: &Limit, previous: &Self) -> Option<Cap> {
        let is_same = |other: &&Limit| {
            other.id == limit.id
                && other.scope.asset == limit.scope.asset
                && other.scope.currency == limit.scope.currency
        };
        let earlier =
            previous.limits.iter().find(is_same).filter(|_| self.edition().has(EditionRule::InheritedUnits))?;
        limit.cap.with_decimals(earlier.cap.decimals()?)
    }

    /// The decimals that this bundle inherits from `previous`, where they differ from its own.
    pub(crate) fn inherited_decimals(&self, previous: &Self) -> LimitDecimals {
        let inherited = |limit: &Limit| {
            let cap = self.inherited_cap(limit, previous).filter(|cap| *cap != limit.cap)?;
            Some((limit.id.clone(), cap.decimals()?))
        };
        self.limits.iter().filter_map(inherited).collect()
    }

    /// Makes a draft count in the units that it would have as the successor of `previous`.
    #[must_use]
    pub fn with_units_of(mut self, previous: &Self) -> Self {
        let cap = |limit| self.inherited_cap(limit, previous).unwrap_or(limit.cap);
        let caps: Vec<_> = self.limits.iter().map(cap).collect();
        self.limits.iter_mut().zip(caps).for_each(|(limit, cap)| limit.cap = cap);
        self
    }

    /// Checks that the header gives the limits exactly the units that they inherit.
    pub(crate) fn check_units_follow(&self, previous: &Self) -> Result<(), BundleError> {
        let follows = |limit: &Limit| match self.inherited_cap(limit, previous) {
            Some(cap) => cap == limit.cap,
            None => !self.header().limit_decimals.contains_key(&limit.id),
        };
        if self.limits.iter().all(follows) { Ok(()) } else { Err(wrong_header()) }
    }
}

/// Converts the limits to the units of a signed header.
pub(crate) fn apply_decimals(
    limits: &mut [Limit],
    header: &LimitDecimals,
    edition: Edition,
) -> Result<(), BundleError> {
    for (id, decimals) in header {
        let limit = limits.iter_mut().find(|limit| limit.id == *id && edition.has(EditionRule::InheritedUnits));
        let limit = limit.filter(|limit| limit.scope.currency.is_none()).ok_or_else(wrong_header)?;
        limit.cap = limit.cap.with_decimals(*decimals).filter(|cap| *cap != limit.cap).ok_or_else(wrong_header)?;
    }
    Ok(())
}

fn wrong_header() -> BundleError {
    BundleError::in_file(LIMITS, Problem::HeaderDiffers { what: "unit of a limit" })
}
