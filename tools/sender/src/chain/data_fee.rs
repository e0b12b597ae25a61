//! The *data fee*, which some rollups take from the sender's balance in addition to the gas.

use super::{View, read_number};
use crate::refusal::is_failed_execution;
use crate::slot::Draft;
use alloy_primitives::{Address, B256, U256, address, keccak256};
use serde_json::json;
use tally_chain_rpc::evm::Hex;
use tally_chain_rpc::{Kind, RpcError};

/// The contracts that quote the fee. Chains without such a fee have no code at these addresses.
const OP_STACK_ORACLE: Address = address!("0x420000000000000000000000000000000000000F");
const SCROLL_ORACLE: Address = address!("0x5300000000000000000000000000000000000002");

/// The fee follows Ethereum's prices until the transaction is mined. Like the base fee, it is allowed to double.
const MARGIN_FACTOR: u128 = 2;

const WORD_BYTES: usize = 32;

impl View<'_> {
    /// Returns the draft with a reserve for its data fee.
    pub(crate) fn with_data_fee(&self, draft: Draft, chain_id: u64, nonce: u64) -> Result<Draft, RpcError> {
        let transaction = bytes_argument(&draft.unsigned(chain_id, nonce));
        let fee = match self.quote(OP_STACK_ORACLE, "getL1Fee(bytes)", &transaction)? {
            Some(fee) => {
                let operator_fee =
                    self.quote(OP_STACK_ORACLE, "getOperatorFee(uint256)", word(draft.gas).as_slice())?;
                fee.saturating_add(operator_fee.unwrap_or(0))
            }
            None => self.quote(SCROLL_ORACLE, "getL1Fee(bytes)", &transaction)?.unwrap_or(0),
        };
        Ok(Draft { data_fee: fee.saturating_mul(MARGIN_FACTOR), ..draft })
    }

    /// Returns `None` if the chain lacks the contract or the function.
    fn quote(&self, oracle: Address, function: &str, arguments: &[u8]) -> Result<Option<u128>, RpcError> {
        let data: Vec<u8> = keccak256(function).iter().take(4).chain(arguments).copied().collect();
        match self.read(|endpoint| read_number(endpoint, oracle, &data)) {
            Err(error) if error.kind == Kind::Refused && (is_failed_execution(&error) || !self.has_code(oracle)?) => {
                Ok(None)
            }
            fee => Ok(fee?.map(|fee| fee.saturating_to())),
        }
    }

    pub(crate) fn has_code(&self, contract: Address) -> Result<bool, RpcError> {
        let Hex::<Vec<u8>>(code) =
            self.read(|endpoint| endpoint.call("eth_getCode", json!([Hex(contract), "latest"])))?;
        Ok(!code.is_empty())
    }
}

/// Encodes a function's only argument, of type `bytes`: its offset, its length, and its padded content.
fn bytes_argument(bytes: &[u8]) -> Vec<u8> {
    let mut encoded = [word(WORD_BYTES as u64).as_slice(), word(bytes.len() as u64).as_slice(), bytes].concat();
    encoded.resize(encoded.len().next_multiple_of(WORD_BYTES), 0);
    encoded
}

fn word(number: u64) -> B256 {
    U256::from(number).into()
}
