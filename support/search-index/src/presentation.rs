//! What a report or a CSV file needs apart from the index: its language, the prices, and what the log lacks.

use crate::amount::Sum;
use crate::coverage::Coverage;
use crate::csv::day;
use crate::language::Language;
use serde::Serialize;
use std::collections::BTreeMap;
use tally_policy::Prices;

/// How figures are presented.
#[derive(Debug, Clone, Default)]
pub struct Presentation {
    /// The language of labels and remarks.
    pub language: Language,
    /// The prices of the active bundle.
    pub prices: Option<PriceList>,
    /// What the node's log lacks.
    pub coverage: Coverage,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PriceList {
    /// The code of the prices' currency.
    pub currency: String,
    /// Its decimal places, to which values are rounded up.
    pub decimals: u8,
    /// The day on which the admins took the prices, such as `2027-01-31`.
    pub date: String,
    /// The price of one whole unit of each asset, including the currency itself.
    pub listed: BTreeMap<String, String>,
}

impl From<&Prices> for PriceList {
    fn from(prices: &Prices) -> Self {
        let currency = prices.currency.code();
        let listed = prices.iter().chain([(currency, "1".into())]);
        Self {
            currency: currency.into(),
            decimals: prices.currency.decimals(),
            date: day(prices.as_of.0.cast_signed()),
            listed: listed.map(|(asset, price)| (asset.to_owned(), price)).collect(),
        }
    }
}

impl PriceList {
    /// The exact value of an amount, if its asset has a price.
    pub(crate) fn value(&self, asset: &str, amount: Sum) -> Option<Sum> {
        amount.times(self.listed.get(asset)?)
    }
}
