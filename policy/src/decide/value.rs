//! `context.value`: what an amount is worth in the currency of `prices.toml`.
//!
//! A value that is not known is omitted from the context, like a missing attestation. A permit that reads it does not
//! match, and a forbid that reads it denies.

use crate::amount::{DECIMAL_MAX, ten_thousandths, whole_units};
use crate::bundle::rules::Band;
use crate::bundle::vocabulary::VALUE;
use crate::bundle::{Asset, Bundle, VALUE_DECIMALS};
use crate::context::{Field, Term};
use tally_domain::facts::Amount;
use tally_domain::{Currency, Text, coded};

/// What an action moves, in the smallest units of an asset or a currency.
#[derive(Clone, Copy)]
pub(super) enum Quantity<'a> {
    Known {
        symbol: &'a str,
        decimals: u8,
        amount: Amount,
    },
    /// Nothing, of an asset that the bundle does not list.
    Zero,
    /// The action has no amount, or the bundle does not list its asset.
    Unknown,
}

/// What rules can observe about the value of a quantity, among others of the same asset.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ValueClass {
    Missing,
    /// The value's position among the rules' literals.
    Band(Band),
    /// The amount itself, because a rule may compare the value with another field.
    Exact([u8; 32]),
}

impl<'a> Quantity<'a> {
    pub(super) fn of_asset(asset: &'a Asset, amount: Amount) -> Self {
        Self::Known { symbol: &asset.symbol, decimals: asset.decimals, amount }
    }

    pub(super) fn of_currency(currency: Currency, amount: Amount) -> Self {
        Self::Known { symbol: currency.code(), decimals: currency.decimals(), amount }
    }

    fn value(self, bundle: &Bundle) -> Option<Amount> {
        let prices = bundle.prices()?;
        let zero = Amount::from(0);
        match self {
            Self::Known { symbol, decimals, amount } if amount != zero => prices.value(symbol, amount, decimals),
            Self::Known { .. } | Self::Zero => Some(zero),
            Self::Unknown => None,
        }
    }

    /// The record for Cedar. It saturates, so an unlimited or oversized value exceeds every bound.
    pub(super) fn record(self, bundle: &Bundle) -> Option<Field> {
        let digits = whole_units(&self.value(bundle)?, VALUE_DECIMALS);
        let amount = Term::decimal(digits.as_deref().unwrap_or(DECIMAL_MAX));
        Some((VALUE.into(), Term::record([("amount".into(), amount)])?))
    }

    pub(super) fn class(self, bundle: &Bundle) -> ValueClass {
        let Some(value) = self.value(bundle) else { return ValueClass::Missing };
        match self {
            Self::Known { amount, .. } if bundle.rules.field_uses.needs_exact_value => ValueClass::Exact(amount.0),
            _ => ValueClass::Band(
                bundle.rules.literals.band(ten_thousandths(&value, VALUE_DECIMALS).unwrap_or(i64::MAX)),
            ),
        }
    }

    /// Says why a rule found no value. Every caller sees this, so it does not name the rule.
    pub(super) fn why_missing(self) -> Text {
        match self {
            Self::Known { symbol, .. } => {
                coded!("hint.no_price", "a rule reads the value, and prices.toml has no price for {symbol}")
            }
            Self::Zero | Self::Unknown => {
                coded!("hint.no_value", "a rule reads the value, and the amount or its asset is not known")
            }
        }
    }
}
