//! Decodes transactions of the Safe multisig wallet (`SafeTx`), which its owners sign as EIP-712 typed data. The inner
//! call is decoded like the call of an ordinary EVM transaction.

use super::values::Values;
use crate::evm::batch::{Call, multi_send_calls, set_payer};
use crate::evm::{amount, contract_call_facts, delegated_call, lower_hex};
use alloy_primitives::{Address, address};
use tally_domain::facts::{AssetRef, BATCH_PAYMENTS_MAX, Facts, SafeCall, SafeRefund, SafeTransaction};
use tally_domain::{Edition, EditionRule};

/// Its hash is `SAFE_TX_TYPEHASH` in Safe's contracts from version 1.0 on.
pub(super) const SAFE_TX: &str = "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 \
     baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)";

/// Safe's `MultiSend` and `MultiSendCallOnly`, which make several calls for a Safe that delegates to them: versions
/// 1.1.1 to 1.5.0 from `safe-deployments`. A contract that is not here or in the next list is not trusted.
const MULTI_SEND: [Address; 11] = [
    address!("0x8D29bE29923b68abfDD21e541b9374737B49cdAD"),
    address!("0xA238CBeb142c10Ef7Ad8442C6D1f9E89e07e7761"),
    address!("0x998739BFdAAdde7C933B942a68053933098f9EDa"),
    address!("0x0dFcccB95225ffB03c6FBB2559B530C2B7C8A912"),
    address!("0x40A2aCCbd92BCA938b02010E17A5b8929b49130D"),
    address!("0xA1dabEF33b3B82c7814B6D82A79e50F4AC44102B"),
    address!("0xf220D3b4DFb23C4ade8C88E526C1353AbAcbC38F"),
    address!("0x38869bf66a61cF6bDB996A6aE40D5853Fd43B526"),
    address!("0x9641d764fc13c8B624c04430C7356C1C7C8102e2"),
    address!("0x218543288004CD07832472D464648173c77D7eB7"),
    address!("0xA83c336B20401Af773B6219BA5027174338D1836"),
];

/// Version 1.4.1 of both contracts on zkSync. They count from edition 4, because all nodes must show the same text.
const MULTI_SEND_FROM_EDITION_FOUR: [Address; 2] =
    [address!("0x309D0B190FeCCa8e1D5D8309a16F7e3CB133E885"), address!("0x0408EF011960d02349d50286D20531229BCef773")];

/// Maximum number of calls in a batch before edition 3, because each is shown to approvers.
const CALLS_MAX: usize = 256;

/// Decodes the Safe's calls. Returns `None` if the message is not a Safe transaction.
pub(super) fn transaction(
    edition: Edition,
    chain: &str,
    safe: Option<Address>,
    encode_type: &str,
    values: Values<'_>,
) -> Option<SafeTransaction> {
    let safe = safe.filter(|_| encode_type == SAFE_TX)?;
    let call = signed_call(values)?;
    let calls_max = if edition.has(EditionRule::BatchPayouts) { BATCH_PAYMENTS_MAX } else { CALLS_MAX };
    let describe_all = |calls: &[Call<'_>]| {
        // The zero address is ambiguous: it means the Safe itself only from version 1.5 on.
        let is_clear = calls.len() <= calls_max && calls.iter().all(|call| call.to != Address::ZERO);
        is_clear.then(|| calls.iter().map(|call| describe(edition, chain, safe, *call)).collect())
    };
    let is_multi_send = call.delegated && is_official_multi_send(edition, call.to);
    let (multisend_address, calls) = match is_multi_send.then(|| multi_send_calls(call.input, describe_all)).flatten() {
        Some(calls) => (lower_hex(call.to), calls),
        None => (String::new(), vec![describe(edition, chain, safe, call)]),
    };
    Some(SafeTransaction { multisend_address, calls, refund: refund(values) })
}

/// Follows `handlePayment` in Safe's contracts, where the zero address selects the default.
fn refund(values: Values<'_>) -> Option<SafeRefund> {
    let price = values.uint("gasPrice").filter(|price| !price.is_zero())?;
    let named = |field| values.address(field).filter(|address| !address.is_zero()).map(lower_hex);
    Some(SafeRefund {
        asset: named("gasToken").map_or(AssetRef::Native, AssetRef::Contract),
        least: amount(values.uint("baseGas")?.saturating_mul(price)),
        receiver: named("refundReceiver"),
    })
}

fn is_official_multi_send(edition: Edition, contract: Address) -> bool {
    MULTI_SEND.contains(&contract)
        || (edition.has(EditionRule::ZkSyncMultiSend) && MULTI_SEND_FROM_EDITION_FOUR.contains(&contract))
}

/// The one call that a `SafeTx` message names.
pub(super) fn signed_call(values: Values<'_>) -> Option<Call<'_>> {
    Some(Call {
        delegated: !values.uint("operation")?.is_zero(),
        to: values.address("to")?,
        value: values.uint("value")?,
        input: values.bytes("data")?,
    })
}

fn describe(edition: Edition, chain: &str, safe: Address, call: Call<'_>) -> SafeCall {
    let mut effect = match call.delegated {
        true => delegated_call(chain, call.to, call.input),
        false => contract_call_facts(edition, chain, call.to, call.value, call.input),
    };
    if let Facts::Transaction(tx) = &mut effect {
        set_payer(tx, safe);
    }
    SafeCall { to: lower_hex(call.to), is_delegatecall: call.delegated, effect }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_primitives::{b256, keccak256};

    #[test]
    fn type_matches_the_safe_contracts() {
        let in_contracts = b256!("bb8310d486368db6bd6f849402fdd73ad53d316b5a4b2644ad6efe0f941286d8");
        assert_eq!(keccak256(SAFE_TX), in_contracts);
    }
}
