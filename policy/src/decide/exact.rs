//! The exact integer fields that rules see for a movement and its transaction. Cedar's `decimal` has only four places,
//! which is a resolution of 10,000 satoshis.
//!
//! A *movement* is one transfer of one asset to one payee. Amounts here are in the asset's smallest units. `durable`
//! means that a Solana transaction uses a durable nonce, and so does not expire.

use super::{Fields, text};
use crate::bundle::vocabulary::EXACT_FIELDS;
use cedar_policy::RestrictedExpression;
use tally_domain::facts::Amount;

/// Facts about the whole transaction that contains a movement.
pub(super) struct ExactFields<'a> {
    /// The total of the movement's asset that goes to other parties.
    pub(super) total: Amount,
    pub(super) fee: Amount,
    pub(super) fee_rate: u64,
    /// The total of the movement's asset that goes to the key's own addresses.
    pub(super) change: Amount,
    pub(super) inputs: usize,
    pub(super) payees: usize,
    pub(super) lock_time: u32,
    pub(super) memos: &'a [String],
    pub(super) durable: bool,
}

impl ExactFields<'_> {
    /// Builds the facts for an EVM chain, which has no UTXOs, memos or lock times.
    pub(super) fn for_evm(amounts: impl Iterator<Item = Amount>, payees: usize, fee: Amount) -> Self {
        let total = amounts.map(|amount| u128::from(units(&amount).unsigned_abs())).sum::<u128>().into();
        Self { total, fee, fee_rate: 0, change: 0.into(), inputs: 0, payees, lock_time: 0, memos: &[], durable: false }
    }

    /// The fields for a movement of this amount, in the order of [`EXACT_FIELDS`].
    pub(super) fn fields(&self, amount: &Amount) -> Fields {
        let long = RestrictedExpression::new_long;
        let count = |n: usize| long(n.try_into().unwrap_or(i64::MAX));
        let values = [
            long(units(amount)),
            long(units(&self.total)),
            long(units(&self.fee)),
            long(self.fee_rate.try_into().unwrap_or(i64::MAX)),
            long(units(&self.change)),
            count(self.inputs),
            count(self.payees),
            long(self.lock_time.into()),
            text(&self.memos.join("\n")),
            RestrictedExpression::new_bool(self.durable),
        ];
        EXACT_FIELDS.into_iter().map(String::from).zip(values).collect()
    }
}

/// Converts an amount to a `Long`. It saturates, so an oversized amount exceeds every bound.
fn units(amount: &Amount) -> i64 {
    amount.to_u128().and_then(|units| i64::try_from(units).ok()).unwrap_or(i64::MAX)
}
