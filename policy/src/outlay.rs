//! The native coin that content sends and may pay in fees. Rules for opaque content and approvers see the same amounts.

use crate::bundle::Bundle;
use crate::transfers::Transfers;
use tally_domain::facts::{Amount, AssetRef, Facts};

/// Amounts in the native coin's smallest unit. An amount that the content does not state is `None`, never zero.
#[derive(Clone, Copy, Default)]
pub(crate) struct Outlay {
    /// The coin that the transaction itself sends. The code that it runs may move more.
    pub(crate) value: Option<Amount>,
    /// The most that it can cost in fees.
    pub(crate) fee: Option<Amount>,
}

impl Outlay {
    pub(crate) fn of(bundle: &Bundle, key: &str, facts: &Facts) -> Self {
        match facts {
            Facts::Opaque(opaque) => Self { value: opaque.value, fee: Some(opaque.fee_max) },
            Facts::Transaction(tx) => {
                let coins = tx.movements.iter().filter(|movement| movement.asset == AssetRef::Native);
                let value = coins.fold(Amount::default(), |sum, movement| sum.saturating_add(movement.amount));
                Self { value: Some(value), fee: Some(tx.fee_max) }
            }
            Facts::Spend(spend) => Self { value: None, fee: Some(Transfers::of_spend(bundle, key, spend).fee) },
            // Only a user operation states its fee. A Safe's batch has zero there, but the Safe may refund any amount.
            Facts::TypedData(typed) => {
                let fee = typed.batch.as_ref().map(|batch| batch.fee_max);
                Self { value: None, fee: fee.filter(|fee| *fee != Amount::default()) }
            }
            _ => Self::default(),
        }
    }
}
