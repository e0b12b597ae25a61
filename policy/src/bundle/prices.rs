//! `prices.toml`: the fixed prices by which limits and rules value amounts in one currency (docs/adr/0058).

use super::assets::Assets;
use super::limits::{exact_units, thousands_warning};
use super::parse::{self, Source};
use super::{Files, PRICES, Warnings};
use crate::error::{BundleError, Problem};
use alloy_primitives::U512;
use std::collections::BTreeMap;
use tally_domain::facts::Amount;
use tally_domain::{Currency, EditionRule, UnixMillis};
use toml::Spanned;

/// The decimals of a value. Reservations are stored in this unit, so it must never change. It is that of the common
/// stablecoins, whose micropayments therefore need no rounding.
pub(crate) const VALUE_DECIMALS: u8 = 6;

/// The decimals of a price: enough for the cheapest tokens, while 128 bits still hold a price of 10^20.
const PRICE_DECIMALS: u8 = 18;

const PRICE_FORM: &str =
    "the price of one whole unit, such as \"3_000\" or \"1.08\", greater than zero and with at most 18 decimals";

/// The price of one whole unit of an asset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Price(u128);

impl Price {
    const ONE: Self = Self(10_u128.pow(PRICE_DECIMALS as u32));

    pub(crate) fn format(self) -> String {
        Amount::from(self.0).format(PRICE_DECIMALS)
    }
}

/// The contents of `prices.toml`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prices {
    pub currency: Currency,
    /// When the admins say that they took the prices. No decision depends on it.
    pub as_of: UnixMillis,
    /// The prices by symbol, without the currency itself.
    pub(crate) listed: BTreeMap<String, Price>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct PricesToml {
    currency: Spanned<String>,
    as_of: Spanned<String>,
    #[serde(default)]
    prices: BTreeMap<String, Spanned<String>>,
}

impl Prices {
    pub(super) fn load(files: &Files, assets: &Assets, warnings: &Warnings) -> Result<Option<Self>, BundleError> {
        if !files.contains_key(PRICES) {
            return Ok(None);
        }
        if warnings.edition().lacks(EditionRule::Prices) {
            return Err(BundleError::in_file(PRICES, Problem::NeedsEditionFour { what: "this file" }));
        }
        let source = Source { file: PRICES, text: parse::text(files, PRICES)? };
        let file: PricesToml = parse::toml(PRICES, source.text)?;
        let currency = source.value(&file.currency, "currency", "an ISO 4217 code, such as `USD`", Currency::parse)?;
        let as_of = source.value(&file.as_of, "date", "a day such as \"2027-01-31\"", UnixMillis::parse_utc)?;
        let read = |text: &str| exact_units(text, PRICE_DECIMALS).filter(|units| *units > 0).map(Price);
        let mut listed = BTreeMap::new();
        for (symbol, given) in file.prices {
            if symbol == currency.code() {
                let read_one = |text: &str| read(text).filter(|price| *price == Price::ONE);
                source.value(&given, "price", "the currency itself is worth \"1\"", read_one)?;
                continue;
            }
            if !assets.has_symbol(&symbol) && Currency::parse(&symbol).is_none() {
                let known = "assets from assets.toml and ISO 4217 currencies can have a price";
                return Err(source.error(&given, Problem::UnknownName { what: "asset", name: symbol, known }));
            }
            listed.insert(symbol, source.value(&given, "price", PRICE_FORM, read)?);
            if let Some(problem) = thousands_warning(given.get_ref()) {
                warnings.warn(source.error(&given, problem));
            }
        }
        Ok(Some(Self { currency, as_of, listed }))
    }

    /// Each symbol with its price, without the currency itself.
    pub fn iter(&self) -> impl Iterator<Item = (&str, String)> {
        self.listed.iter().map(|(symbol, price)| (symbol.as_str(), price.format()))
    }

    /// Whether amounts of this asset or currency have a value.
    pub fn has(&self, symbol: &str) -> bool {
        self.price(symbol).is_some()
    }

    /// The value of an amount with [`VALUE_DECIMALS`], rounded up, or `None` if the asset has no price. An unlimited
    /// amount, and one whose value exceeds 128 bits, is worth [`Amount::MAX`].
    pub(crate) fn value(&self, symbol: &str, amount: Amount, decimals: u8) -> Option<Amount> {
        // Nothing saturates: the product has at most 384 bits, and the divisor is at most 10^89.
        let product = U512::from_be_slice(&amount.0).saturating_mul(U512::from(self.price(symbol)?.0));
        let places = decimals.saturating_add(PRICE_DECIMALS - VALUE_DECIMALS);
        let value = product.div_ceil(U512::from(10_u8).saturating_pow(U512::from(places)));
        Some(u128::try_from(value).ok().filter(|_| amount != Amount::MAX).map_or(Amount::MAX, Amount::from))
    }

    fn price(&self, symbol: &str) -> Option<Price> {
        if symbol == self.currency.code() { Some(Price::ONE) } else { self.listed.get(symbol).copied() }
    }
}
