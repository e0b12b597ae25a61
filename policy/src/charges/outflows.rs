//! What a request gives to other parties, as limits see it. The risk provider compares this with the key's history.

use super::activities::{Outflow, activities};
use crate::bundle::actions::{CONSOLIDATE, FEE};
use crate::bundle::{Bundle, VALUE_DECIMALS};
use crate::request::DecisionRequest;
use tally_domain::facts::Amount;
use tally_domain::token::CardAmount;
use tally_domain::{Currency, UnixMillis};

/// A payment, or an allowance to a spender.
pub struct Outgoing<'a> {
    /// The address or account. For opaque content it is the contract, or empty.
    pub to: &'a str,
    /// The asset's symbol or the currency's code, if it is known.
    pub asset: Option<&'a str>,
    /// The exact decimal amount, if it is known.
    pub amount: Option<String>,
}

/// Lists all that a signing request may move, apart from change, consolidations and fees.
pub fn outflows<'a>(bundle: &'a Bundle, request: &DecisionRequest<'a>) -> Vec<Outgoing<'a>> {
    let leaving = activities(bundle, request).into_iter().filter(|one| ![CONSOLIDATE, FEE].contains(&one.action));
    let each = leaving.filter_map(|activity| match activity.outflow {
        Outflow::Asset { symbol, decimals, amount, to } => {
            Some(Outgoing { to, asset: Some(symbol), amount: Some(amount.format(decimals)) })
        }
        Outflow::Nothing | Outflow::Fee { .. } => None,
        Outflow::Unknown { to } => Some(Outgoing { to, asset: None, amount: None }),
        _ => Some(Outgoing { to: "", asset: None, amount: None }),
    });
    each.collect()
}

/// What a request moves, at the prices of `prices.toml`.
pub struct Worth {
    /// The sum, rounded up to the currency's smallest unit.
    pub amount: String,
    pub currency: Currency,
    /// When the admins took the prices.
    pub as_of: UnixMillis,
    /// Whether the request moves more, whose amount or price is not known.
    pub is_partial: bool,
}

/// The value of a request's payments, allowances and card charge. `None` if none of them has one.
pub fn worth(bundle: &Bundle, request: &DecisionRequest<'_>) -> Option<Worth> {
    let prices = bundle.prices()?;
    let mut known = None::<u128>;
    let mut is_partial = false;
    for activity in activities(bundle, request).into_iter().filter(|one| ![CONSOLIDATE, FEE].contains(&one.action)) {
        let value = match activity.outflow {
            Outflow::Asset { symbol, decimals, amount, .. } => prices.value(symbol, amount, decimals),
            Outflow::CardCharge(CardAmount { currency, minor_units, .. }) => {
                prices.value(currency.code(), u128::from(minor_units).into(), currency.decimals())
            }
            Outflow::Unknown { .. } => None,
            Outflow::Nothing | Outflow::Cards(_) | Outflow::Fee { .. } | Outflow::UnlistedFee => continue,
        };
        match value.and_then(|value| value.to_u128()?.checked_add(known.unwrap_or(0))) {
            Some(sum) => known = Some(sum),
            None => is_partial = true,
        }
    }

    let currency = prices.currency;
    let unit = 10_u128.pow(VALUE_DECIMALS.saturating_sub(currency.decimals()).into());
    let amount = currency.format_amount(&Amount::from(known?.div_ceil(unit)));
    Some(Worth { amount, currency, as_of: prices.as_of, is_partial })
}
