//! Typed data that makes a contract pay: Safe transactions and ERC-4337 user operations.

use super::domain::Domain;
use super::json::Json;
use super::safe::{SAFE_TX, signed_call};
use super::values::Values;
use crate::evm::batch::{SafeTx, UserOperation};
use tally_domain::facts::Batch;

/// Its hash is `PACKED_USEROP_TYPEHASH` in EntryPoint 0.8 and 0.9.
const USER_OPERATION: &str = "PackedUserOperation(address sender,uint256 nonce,bytes initCode,bytes callData,bytes32 \
     accountGasLimits,uint256 preVerificationGas,bytes32 gasFees,bytes paymasterAndData)";

/// Returns the name of the member that holds the call data of such a message, and the length of its text.
pub(super) fn call_data(encode_type: &str, message: &Json) -> Option<(&'static str, usize)> {
    let name = match encode_type {
        SAFE_TX => "data",
        USER_OPERATION => "callData",
        _ => return None,
    };
    let Json::Map(members) = message else { return None };
    match members.iter().find(|(key, _)| key == name)? {
        (_, Json::Text(text)) => Some((name, text.len())),
        _ => None,
    }
}

/// Reads a message as a batch. Returns `None` for other types, and without a chain ID, which a listed contract needs.
pub(super) fn batch(chain: &str, domain: &Domain, encode_type: &str, values: Values<'_>) -> Option<Batch> {
    let contract = domain.contract.filter(|_| domain.chain_id.is_some())?;
    // The upper bits of a user operation's nonce select one of several counters.
    let nonce = values.uint("nonce")?.wrapping_to();
    let (mut batch, name_and_version) = match encode_type {
        SAFE_TX => {
            let tx = SafeTx { safe: contract, call: signed_call(values)?, gas_price: values.uint("gasPrice")? };
            (tx.batch(chain, nonce), (None, None))
        }
        USER_OPERATION => {
            let operation = UserOperation {
                entry_point: contract,
                sender: values.address("sender")?,
                init_code: values.bytes("initCode")?,
                call_data: values.bytes("callData")?,
                account_gas_limits: values.word("accountGasLimits")?,
                pre_verification_gas: values.uint("preVerificationGas")?,
                gas_fees: values.word("gasFees")?,
                paymaster_and_data: values.bytes("paymasterAndData")?,
            };
            (operation.batch(chain, nonce), (Some("ERC4337"), Some("1")))
        }
        _ => return None,
    };
    if (domain.name.as_deref(), domain.version.as_deref()) != name_and_version || domain.salt.is_some() {
        batch.calls = Err("the name, version or salt of its domain is not that of a Safe or an EntryPoint".into());
    }
    Some(batch)
}
