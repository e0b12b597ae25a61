//! Safe, a wallet contract with several owners, and MultiSend, through which a Safe makes several calls.

use super::{Call, Reader, check_count, check_target, check_value, in_call, sum};
use crate::evm::call::decode_canonical;
use alloy_primitives::{Address, U256};
use alloy_sol_types::SolCall as _;
use tally_domain::facts::{Amount, AssetRef, Batch, BatchKind};

alloy_sol_types::sol! {
    function multiSend(bytes transactions);
    function execTransaction(
        address to, uint256 value, bytes data, uint8 operation, uint256 safeTxGas, uint256 baseGas, uint256 gasPrice,
        address gasToken, address refundReceiver, bytes signatures
    );
}

/// The parts of a Safe transaction that determine its effect.
#[derive(Clone, Copy)]
pub(crate) struct SafeTx<'a> {
    pub(crate) safe: Address,
    pub(crate) call: Call<'a>,
    /// Unless this is zero, the Safe pays a refund for gas, in any token and to any address.
    pub(crate) gas_price: U256,
}

impl SafeTx<'_> {
    /// Reads the transaction as an owner signs it. Whoever submits it pays the fee.
    pub(crate) fn batch(self, chain: &str, nonce: u64) -> Batch {
        let mut reader = Reader::new(chain, nonce, Amount::default());
        // The Safe runs the code of MultiSend, so that code alone determines the calls.
        if !self.is_multi_send() {
            reader.require(BatchKind::Safe, self.safe);
        }
        let result = reader.safe_transaction(self);
        reader.finish(result)
    }

    fn is_multi_send(self) -> bool {
        self.call.delegated && self.call.input.starts_with(&multiSendCall::SELECTOR)
    }
}

impl Reader<'_> {
    /// Returns `None` unless the call submits a transaction to a Safe.
    pub(super) fn exec_transaction(&mut self, call: Call<'_>) -> Option<Result<(), String>> {
        call.input.starts_with(&execTransactionCall::SELECTOR).then(|| {
            self.require(BatchKind::Safe, call.to);
            check_value(call.value, U256::ZERO)?;
            let tx: execTransactionCall = self.decode(call.input)?;
            let inner = Call { delegated: tx.operation != 0, to: tx.to, value: tx.value, input: &tx.data };
            self.safe_transaction(SafeTx { safe: call.to, call: inner, gas_price: tx.gasPrice })
        })
    }

    fn safe_transaction(&mut self, tx: SafeTx<'_>) -> Result<(), String> {
        self.payer = Some(tx.safe);
        if tx.is_multi_send() {
            self.require(BatchKind::MultiSend, tx.call.to);
        }
        if !tx.gas_price.is_zero() {
            return Err("its gasPrice is not 0, so the Safe also pays a gas refund of an unknown amount".into());
        }
        if !tx.is_multi_send() {
            return self.inner_calls(&[tx.call]);
        }
        // A Safe ignores the value of a delegatecall, but the owners' wallets display it.
        check_value(tx.call.value, U256::ZERO)?;
        let list: multiSendCall = self.decode(tx.call.input)?;
        self.inner_calls(&unpack(&list.transactions)?)
    }

    /// Returns `None` unless this is an ordinary call of MultiSend. The inner calls then come from MultiSend and not
    /// from the payer, so they can only pass on the coins that were sent.
    pub(super) fn direct_multi_send(&mut self, call: Call<'_>) -> Option<Result<(), String>> {
        call.input.starts_with(&multiSendCall::SELECTOR).then(|| {
            self.require(BatchKind::MultiSend, call.to);
            let list: multiSendCall = self.decode(call.input)?;
            let calls = unpack(&list.transactions)?;
            check_count(calls.len(), "calls")?;
            for (inner, number) in calls.iter().zip(1..) {
                check_coin_payment(*inner, call.to).map_err(in_call(number, inner))?;
            }
            check_value(call.value, sum(calls.iter().map(|inner| inner.value))?)?;
            self.pay(&AssetRef::Native, calls.iter().map(|inner| (inner.to, inner.value)));
            Ok(())
        })
    }
}

fn check_coin_payment(call: Call<'_>, multi_send: Address) -> Result<(), String> {
    check_target(call, Some(multi_send))?;
    if !call.input.is_empty() {
        return Err("it has call data, but without a delegatecall MultiSend can only pass on coins".into());
    }
    Ok(())
}

/// Passes the calls of a canonically encoded `multiSend` to `read`.
pub(crate) fn multi_send_calls<T>(input: &[u8], read: impl FnOnce(&[Call<'_>]) -> Option<T>) -> Option<T> {
    read(&unpack(&decode_canonical::<multiSendCall>(input)?.transactions).ok()?)
}

/// Splits the argument of `multiSend`. The list is never empty, and the calls cannot share bytes.
fn unpack(mut rest: &[u8]) -> Result<Vec<Call<'_>>, String> {
    let mut calls = Vec::new();
    while !rest.is_empty() {
        let (call, after) = split_call(rest).ok_or_else(|| format!("call {} is truncated", calls.len() + 1))?;
        calls.push(call);
        rest = after;
    }
    if calls.is_empty() { Err("it makes no call".into()) } else { Ok(calls) }
}

/// A call is a byte for the operation, the address, the value, the length of the data, and the data.
fn split_call(bytes: &[u8]) -> Option<(Call<'_>, &[u8])> {
    let (operation, rest) = bytes.split_first()?;
    let (to, rest) = rest.split_first_chunk::<20>()?;
    let (value, rest) = rest.split_first_chunk::<32>()?;
    let (length, rest) = rest.split_first_chunk::<32>()?;
    let (input, rest) = rest.split_at_checked(U256::from_be_bytes(*length).saturating_to())?;
    Some((Call { delegated: *operation != 0, to: Address::from(*to), value: U256::from_be_bytes(*value), input }, rest))
}
