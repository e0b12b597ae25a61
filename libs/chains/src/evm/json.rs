//! Unsigned transactions in JSON, as wallets and libraries write them: the `GenericTransaction` of Ethereum's
//! execution-apis, and its variants in ethers (`Transaction.toJSON`), viem (`prepareTransactionRequest`), web3.py,
//! web3.js and alloy.

mod error;
mod members;
mod value;

pub use error::BadTransactionRequest;

use super::{AccessListItem, EvmFees, EvmFields, evm_unsigned, unsupported};
use crate::read_json;
use alloy_primitives::keccak256;
use members::{Field, Members, Object};
use serde_json::Value;
use tally_domain::facts::Amount;

/// Internal fields that viem, ethers and web3.js (`defaultTransactionBuilder`) add to the object. They are not part of
/// the transaction.
const LIBRARY_FIELDS: [&str; 5] = ["nonceManager", "ccipReadEnabled", "enableCcipRead", "networkId", "hardfork"];

/// A transaction that a client wants signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionRequest {
    /// The sender, if the JSON names one. It is not a field of the transaction.
    pub from: Option<[u8; 20]>,
    pub fields: EvmFields,
}

use BadTransactionRequest as Bad;

impl TransactionRequest {
    /// Reads a JSON object. `chain_id` is the default if the object names no chain.
    ///
    /// # Errors
    /// [`BadTransactionRequest`], listing every error.
    pub fn from_json(text: &str, chain_id: Option<u64>) -> Result<Self, BadTransactionRequest> {
        if !text.trim_start().starts_with('{') {
            return Err(read_json::<Value>(text, 0).map_or_else(Bad::Json, |_| Bad::Object));
        }
        Self::read(read_json(text, 0)?, chain_id)
    }

    /// As [`TransactionRequest::from_json`], for a value that has been read already.
    ///
    /// # Errors
    /// [`BadTransactionRequest`], listing every error.
    pub fn from_value(value: Value, chain_id: Option<u64>) -> Result<Self, BadTransactionRequest> {
        let Value::Object(members) = value else { return Err(Bad::Object) };
        Self::read(Object(members.into_iter().collect()), chain_id)
    }

    fn read(members: Object, default_chain: Option<u64>) -> Result<Self, Bad> {
        let mut tx = Members::new(members);
        if let Some(other) = tx.other_document() {
            return Err(Bad::Other(other));
        }
        for (kind, names) in unsupported::FIELDS {
            if let Some(field) = tx.take(names, |_, _| Ok(())).name() {
                return Err(Bad::Unsupported { field: field.into(), kind });
            }
        }
        // By default web3.js writes `mainnet` for any chain id, because it uses that chain's hard forks.
        let is_web3 = tx.has("hardfork");
        let is_placeholder = |name: &str, given: &Value| is_web3 && name == "chain" && given == "mainnet";
        tx.discard(|name, given| LIBRARY_FIELDS.contains(&name) || is_placeholder(name, given));
        let chain_id = match (tx.take(&["chainId", "chain"], value::chain_id), default_chain) {
            (Field::Absent, Some(default_chain)) => Some(default_chain),
            (given, _) => tx.require(given, "chainId"),
        };
        let nonce = tx.take(&["nonce"], value::uint);
        let nonce = tx.require(nonce, "nonce");
        let gas_limit = gas_limit(&mut tx);
        let fees = fees(&mut tx, chain_id);
        let input = tx.take(&["input", "data"], value::bytes).value().unwrap_or_default();
        let to = destination(&mut tx, chain_id, !input.is_empty());
        let value = tx.take(&["value"], value::wei).value().unwrap_or_default();
        let from = tx.take(&["from", "account"], |field, given| value::address(field, given, chain_id)).value();
        let hash = check_unsigned(&mut tx);
        let (Some(chain_id), Some(nonce), Some(gas_limit), Some(fees)) = (chain_id, nonce, gas_limit, fees) else {
            // At least one of these is missing or invalid, and the error is already recorded.
            return Err(tx.finish().err().unwrap_or(Bad::Object));
        };
        let fields = EvmFields { chain_id, nonce, fees, gas_limit, to, value: Amount(value.to_be_bytes()), input };
        if let Field::Present(field, hash) = hash
            && hash != keccak256(evm_unsigned(&fields)).as_slice()
        {
            tx.record_error(Bad::Hash { field });
        }
        tx.finish()?;
        Ok(Self { from, fields })
    }
}

/// Reads the gas limit, and refuses only 0. How much a transaction needs at least depends on the chain, and changes
/// (EIP-2780).
fn gas_limit(tx: &mut Members) -> Option<u64> {
    let gas = tx.take(&["gasLimit", "gas"], value::uint);
    if let Field::Present(field, 0) = &gas {
        tx.record_error(Bad::Gas { field: field.clone() });
    }
    tx.require(gas, "gasLimit")
}

/// Reads the destination. Without one, the transaction creates a contract and must have code. Otherwise the coins would
/// be lost, and Ethereum clients reject such a transaction too.
fn destination(tx: &mut Members, chain_id: Option<u64>, has_code: bool) -> Option<[u8; 20]> {
    let is_empty = |given: &Value| given.as_str().is_some_and(|text| text.is_empty() || text == "0x");
    let read = |field: &str, given: &Value| {
        if is_empty(given) { Ok(None) } else { value::address(field, given, chain_id).map(Some) }
    };
    let to = tx.take(&["to"], read);
    if !has_code && matches!(to, Field::Absent | Field::Present(_, None)) {
        tx.record_missing("`to`".into());
    }
    to.value().flatten()
}

/// Refuses a transaction that is signed already. Returns its hash if it has one.
fn check_unsigned(tx: &mut Members) -> Field<Vec<u8>> {
    // `v` and `yParity` say nothing by themselves: in an unsigned transaction `v` is the chain's id (EIP-155).
    for name in ["sig", "signature", "r", "s"] {
        if let Field::Present(field, false) = tx.take(&[name], |_, given| Ok(value::is_placeholder(given))) {
            tx.record_error(Bad::Signed { field });
        }
    }
    ["v", "yParity"].iter().for_each(|name| drop(tx.take(&[name], |_, _| Ok(()))));
    tx.take(&["hash"], value::bytes)
}

/// Reads the fee fields. The transaction type comes from `type` if it is set, and is otherwise inferred from the fields
/// present.
fn fees(tx: &mut Members, chain_id: Option<u64>) -> Option<EvmFees> {
    let kind = tx.take(&["type"], value::kind);
    let list = tx.take(&["accessList"], |field, given| value::access_list(field, given, chain_id));
    let price = tx.take(&["gasPrice"], value::uint::<u128>);
    let tip = tx.take(&["maxPriorityFeePerGas"], value::uint::<u128>);
    let fee = tx.take(&["maxFeePerGas"], value::uint::<u128>);
    let kind = match (kind, price.is_absent(), tip.is_absent() && fee.is_absent()) {
        (Field::Invalid, ..) => return None,
        (Field::Present(_, kind), ..) => kind,
        (Field::Absent, true, true) => {
            tx.record_missing("the fees (`maxFeePerGas` and `maxPriorityFeePerGas`, or `gasPrice`)".into());
            return None;
        }
        (Field::Absent, _, false) => 2,
        (Field::Absent, false, true) => u64::from(!list.is_absent()),
    };
    let has_entries = |list: &Vec<AccessListItem>| !list.is_empty();
    let conflicting = match kind {
        2 => [price.name(), None, None],
        1 => [tip.name(), fee.name(), None],
        _ => [
            tip.name(),
            fee.name(),
            list.name().filter(|_| matches!(&list, Field::Present(_, list) if has_entries(list))),
        ],
    };
    if let Some(field) = conflicting.into_iter().flatten().next() {
        tx.record_error(Bad::Fees { field: field.into() });
        return None;
    }
    let access_list = list.value().unwrap_or_default();
    if kind != 2 {
        let gas_price = tx.require(price, "gasPrice")?;
        return Some(if kind == 0 {
            EvmFees::Legacy { gas_price }
        } else {
            EvmFees::AccessList { gas_price, access_list }
        });
    }
    let fee = tx.require(fee, "maxFeePerGas");
    let tip = tx.require(tip, "maxPriorityFeePerGas");
    let max_fee_per_gas = fee?;
    let max_priority_fee_per_gas = tip?;
    if max_priority_fee_per_gas > max_fee_per_gas {
        tx.record_error(Bad::Tip);
    }
    Some(EvmFees::FeeMarket { max_priority_fee_per_gas, max_fee_per_gas, access_list })
}

#[cfg(test)]
mod tests;
