//! The bank's charges that may be part of a booked amount.

use super::BadStatement;
use super::value::{self, Money, has_code};
use super::xml::Element;

/// The sums of some charges, in the units of [`Money`].
#[derive(Clone, Copy, Default)]
pub(super) struct Charges {
    /// The debited charges less the credited ones.
    pub(super) net: i128,
    /// All charges, without their signs.
    pub(super) gross: i128,
}

impl Charges {
    /// Reads those of an entry or a transaction that are in the account's currency.
    pub(super) fn read(parent: &Element, currency: &str) -> Result<Self, BadStatement> {
        let mut sum = Self::default();
        for charges in parent.all("Chrgs") {
            // Version 02 repeats `Chrgs`. Later versions have one, with records or only a total.
            let records: Vec<_> =
                if charges.at("Rcrd").is_some() { charges.all("Rcrd").collect() } else { vec![charges] };
            for record in records {
                let amount =
                    record.at("Amt").or_else(|| record.at("TtlChrgsAndTaxAmt")).map(Money::read).transpose()?;
                if value::flag(record, "ChrgInclInd")? != Some(false) {
                    let gross = amount.filter(|amount| amount.currency == currency).map_or(0, |amount| amount.units);
                    let net = if has_code(record, "CdtDbtInd", "CRDT") { -gross } else { gross };
                    sum = sum.plus(Self { net, gross });
                }
            }
        }
        Ok(sum)
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self { net: self.net + other.net, gross: self.gross + other.gross }
    }
}
