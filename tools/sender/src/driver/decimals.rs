//! Compares a token's `decimals()` with the bundle. A difference would multiply or divide every amount.

use super::Driver;
use crate::assets::Asset;
use crate::chain::View;
use crate::payment::{Notice, Payment, parse_amount};
use crate::text::Text;
use alloy_primitives::{Address, U256};

pub(super) const DECIMALS_MISMATCH: &str = "DECIMALS_MISMATCH";

impl Driver<'_> {
    pub(super) fn asset_mismatch(&mut self, view: &View, asset: &Asset) -> anyhow::Result<Option<Notice>> {
        let decimals = self.decimals(view, asset.token)?;
        let other = decimals.filter(|decimals| *decimals != U256::from(asset.decimals));
        Ok(other.map(|decimals| mismatch(&asset.symbol, decimals)))
    }

    /// A payment keeps the units that it got when it was added, so a corrected bundle must not release it.
    pub(super) fn payment_mismatch(&mut self, view: &View, payment: &Payment) -> anyhow::Result<Option<Notice>> {
        let Some(decimals) = self.decimals(view, payment.transfer.token)? else { return Ok(None) };
        let units = parse_amount(&payment.terms.amount, decimals.saturating_to());
        Ok((units != Ok(payment.transfer.units)).then(|| mismatch(&payment.terms.asset, decimals)))
    }

    fn decimals(&mut self, view: &View, token: Option<Text<Address>>) -> anyhow::Result<Option<U256>> {
        let Some(Text(token)) = token else { return Ok(None) };
        let decimals = view.decimals(token)?;
        if decimals.is_none() && self.without_decimals.insert(token) {
            self.warnings.push(format!("token {token} has no `decimals()`, so assets.toml cannot be checked"));
        }
        Ok(decimals)
    }
}

fn mismatch(symbol: &str, decimals: U256) -> Notice {
    let detail = format!(
        "The contract of {symbol} has {decimals} decimals, and the bundle gave another number. Correct assets.toml. \
         Then cancel the payments that wait for this reason, and pay under new IDs."
    );
    Notice::new(DECIMALS_MISMATCH, detail)
}
