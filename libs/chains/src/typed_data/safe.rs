//! Decodes transactions of the Safe multisig wallet (`SafeTx`), which its owners sign as EIP-712 typed data. The inner
//! call is decoded like the call of an ordinary EVM transaction.

use super::values::Values;
use crate::evm::{contract_call_facts, delegated_call, lower_hex};
use alloy_primitives::{Address, U256, address};
use alloy_sol_types::SolCall as _;
use tally_domain::Edition;
use tally_domain::facts::{Facts, SafeCall, SafeTransaction};

/// Its hash is `SAFE_TX_TYPEHASH` in Safe's contracts from version 1.0 on.
const SAFE_TX: &str = "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 \
     baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)";

/// Safe's `MultiSend` and `MultiSendCallOnly`, which make several calls for a Safe that delegates to them: versions
/// 1.1.1 to
/// 1.5.0 at every address that `safe-deployments` names. A contract at any other address is not trusted.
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

/// Maximum number of calls in a batch, because each is shown to approvers.
const CALLS_MAX: usize = 256;

alloy_sol_types::sol! {
    function multiSend(bytes transactions);
}

/// One call, as Safe's contracts are given it.
struct Call<'a> {
    delegated: bool,
    to: Address,
    value: U256,
    input: &'a [u8],
}

/// Decodes the Safe's calls. Returns `None` if the message is not a Safe transaction.
pub(super) fn transaction(
    edition: Edition,
    chain: &str,
    safe: Option<Address>,
    encode_type: &str,
    values: Values<'_>,
) -> Option<SafeTransaction> {
    let safe = safe.filter(|_| encode_type == SAFE_TX)?;
    let call = Call {
        delegated: !values.uint("operation")?.is_zero(),
        to: values.address("to")?,
        value: values.uint("value")?,
        input: values.bytes("data")?,
    };
    let batch =
        if call.delegated && MULTI_SEND.contains(&call.to) { multiSendCall::abi_decode(call.input).ok() } else { None };
    let batch = batch.filter(|batch| batch.abi_encode() == call.input);
    let (batch_contract, calls) = match batch.as_ref().and_then(|batch| unpack_calls(&batch.transactions)) {
        Some(calls) => (lower_hex(call.to), calls),
        None => (String::new(), vec![call]),
    };
    Some(SafeTransaction {
        multisend_address: batch_contract,
        calls: calls.iter().map(|call| call.read(edition, chain, safe)).collect(),
    })
}

/// The calls of a batch: for each a byte for the operation, the address, the value, the length of the data, and the
/// data.
fn unpack_calls(mut rest: &[u8]) -> Option<Vec<Call<'_>>> {
    let mut calls = Vec::new();
    while let Some((operation, after)) = rest.split_first() {
        let (to, after) = after.split_first_chunk::<20>()?;
        let (value, after) = after.split_first_chunk::<32>()?;
        let (length, after) = after.split_first_chunk::<32>()?;
        let length = u64::try_from(U256::from_be_bytes(*length)).ok()?;
        let (input, after) = after.split_at_checked(usize::try_from(length).ok()?)?;
        let to = Address::from(*to);
        // The zero address is ambiguous: it means the Safe itself only from version 1.5 on.
        if to == Address::ZERO || calls.len() == CALLS_MAX {
            return None;
        }
        calls.push(Call { delegated: *operation != 0, to, value: U256::from_be_bytes(*value), input });
        rest = after;
    }
    (!calls.is_empty()).then_some(calls)
}

impl Call<'_> {
    fn read(&self, edition: Edition, chain: &str, safe: Address) -> SafeCall {
        let mut effect = match self.delegated {
            true => delegated_call(chain, self.to, self.input),
            false => contract_call_facts(edition, chain, self.to, self.value, self.input),
        };
        if let Facts::Transaction(tx) = &mut effect {
            let payers = tx.movements.iter_mut().map(|movement| &mut movement.from);
            let owners = tx.allowances.iter_mut().map(|allowance| &mut allowance.owner);
            // An empty account would mean the signing key's own, but here the Safe is the sender.
            payers.chain(owners).filter(|account| account.is_empty()).for_each(|account| *account = lower_hex(safe));
        }
        SafeCall { to: lower_hex(self.to), is_delegatecall: self.delegated, effect }
    }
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
