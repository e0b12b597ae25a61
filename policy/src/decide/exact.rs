//! The exact integer fields that rules see for a movement and its transaction. Cedar's `decimal` has only four places,
//! which is a resolution of 10,000 satoshis.
//!
//! A *movement* is one transfer of one asset to one payee. Amounts here are in the asset's smallest units. `durable`
//! means that a Solana transaction uses a durable nonce, and so does not expire.

use super::{Fields, text};
use crate::bundle::Bundle;
use crate::bundle::vocabulary::EXACT_FIELDS;
use crate::context::Term;
use crate::transfers::{Flow, Transfer, Transfers};
use std::collections::BTreeMap;
use tally_domain::facts::{Amount, SpendFacts, SpendTerms};

/// Facts about the whole transaction that contains a movement.
#[derive(Default)]
pub(super) struct ExactFields<'a> {
    /// The total of each flow and contract. The native coin has no contract.
    totals: BTreeMap<(Flow, Option<&'a str>), Amount>,
    fee: Amount,
    rent: u128,
    fee_rate: u64,
    inputs: usize,
    payees: usize,
    lock_time: u32,
    memo: String,
    durable: bool,
}

impl<'a> ExactFields<'a> {
    /// Builds the facts for EVM calls, which have no UTXOs, memos or lock times. An NFT counts as one, not as its ID.
    pub(super) fn for_calls(bundle: &Bundle, transfers: &Transfers<'a>) -> Self {
        let counted = |one: &Transfer<'_>| bundle.assets.resolve(transfers.chain, one.asset, one.amount);
        Self::new(transfers, |one| counted(one).map(|counted| counted.amount).unwrap_or_default())
    }

    pub(super) fn for_authorization(transfers: &Transfers<'a>) -> Self {
        Self::new(transfers, |one| one.amount)
    }

    pub(super) fn for_spend(spend: &SpendFacts, transfers: &Transfers<'a>) -> Self {
        let (inputs, lock_time) = match &spend.terms {
            SpendTerms::Bitcoin { inputs, lock_time, .. } => (inputs.len(), *lock_time),
            SpendTerms::Solana { .. } | SpendTerms::Tron { .. } => (0, 0),
        };
        let fee_rate = spend.fee_rate;
        let memo = spend.memos.join("\n");
        let durable = spend.nonce().is_some();
        Self { fee_rate, inputs, lock_time, memo, durable, ..Self::new(transfers, |one| one.amount) }
    }

    fn new(transfers: &Transfers<'a>, amount: impl Fn(&Transfer<'_>) -> Amount) -> Self {
        let mut totals = BTreeMap::<_, Amount>::new();
        for one in &transfers.list {
            let total = totals.entry((one.flow, one.asset.contract())).or_default();
            *total = total.saturating_add(amount(one));
        }
        let fee = transfers.fee;
        let rent = transfers.rent;
        let payees = transfers.decided().count();
        Self { totals, fee, rent, payees, ..Self::default() }
    }

    /// The fields for a movement of this amount: those of [`EXACT_FIELDS`] in their order, and the fee without rent.
    pub(super) fn fields(&self, movement: &Transfer<'_>, amount: &Amount) -> Fields {
        let long = Term::long;
        let count = |n: usize| long(n.try_into().unwrap_or(i64::MAX));
        let total = |flow| self.totals.get(&(flow, movement.asset.contract())).copied().unwrap_or_default();
        let values = [
            long(units(amount)),
            long(units(&total(movement.flow))),
            long(units(&self.fee)),
            long(self.fee_rate.try_into().unwrap_or(i64::MAX)),
            long(units(&total(Flow::Change).saturating_add(total(Flow::Consolidation)))),
            count(self.inputs),
            count(self.payees),
            long(self.lock_time.into()),
            text(&self.memo),
            Term::bool(self.durable),
        ];
        let network_fee = self.fee.to_u128().map_or(self.fee, |fee| fee.saturating_sub(self.rent).into());
        let fields = EXACT_FIELDS.into_iter().zip(values).chain([("network_fee_units", long(units(&network_fee)))]);
        fields.map(|(name, value)| (name.into(), value)).collect()
    }
}

/// Converts an amount to a `Long`. It saturates, so an oversized amount exceeds every bound.
pub(super) fn units(amount: &Amount) -> i64 {
    amount.to_u128().and_then(|units| i64::try_from(units).ok()).unwrap_or(i64::MAX)
}
