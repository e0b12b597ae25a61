//! Describes what a contract wallet pays for gas, which typed data has only as raw numbers. Approvers sign this text, so
//! its wording can change only with a new bundle edition.

use super::{amount_text, payee_suffix, sanitize};
use crate::bundle::{Bundle, Payer};
use tally_domain::facts::{Amount, AssetRef, Facts, SafeRefund, TypedDataFacts};

/// The refund of a Safe transaction.
pub(super) fn refund(bundle: &Bundle, payer: Payer<'_>, typed: &TypedDataFacts) -> Option<String> {
    let SafeRefund { asset, least, receiver } = typed.safe.as_deref()?.refund.as_ref()?;
    let amount = amount_text(bundle, &typed.chain, asset, *least);
    let condition = if *asset == AssetRef::Native { ", if the submitter pays the full gasPrice," } else { "" };
    let receiver = match receiver {
        Some(address) => format!("{}{}", sanitize(address), payee_suffix(bundle, payer, address)),
        None => "whoever submits it".into(),
    };
    Some(format!("ALSO PAYS A GAS REFUND of at least {amount}{condition} to {receiver}"))
}

/// The fee of a user operation that the bundle does not let nodes read as a batch. The text of a batch has its fee.
pub(super) fn operation_fee(bundle: &Bundle, facts: &Facts) -> Option<String> {
    let Facts::TypedData(typed) = facts else { return None };
    let fee = typed.batch.as_deref()?.fee_max;
    let is_missing = fee != Amount::default() && bundle.contracts.batches.read(facts).is_none();
    is_missing.then(|| format!("fee at most {}", amount_text(bundle, &typed.chain, &AssetRef::Native, fee)))
}
