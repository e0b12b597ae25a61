//! The state of an EVM account at an earlier block.

use crate::endpoint::Endpoint;
use crate::error::{Failure, Kind, RpcError};
use crate::numbers::{Hex, Quantity};
use alloy_primitives::{Address, U256};
use serde_json::json;

const GET_COUNT: &str = "eth_getTransactionCount";

/// Returns the transaction count of `address` after `block`. It is [`Kind::Pruned`] if the endpoint lacks that state.
///
/// For a state that it lacks, Besu gives a count of 0 and no error, but `null` as the balance. A count of 0 is therefore
/// believed only together with a balance.
pub fn count_at(endpoint: &Endpoint, address: Address, block: u64) -> Result<u64, RpcError> {
    let params = json!([Hex(address), Quantity(block)]);
    let Quantity(count) = endpoint.call(GET_COUNT, params.clone())?;
    if count == 0 && endpoint.call::<Option<Hex<U256>>>("eth_getBalance", params)?.is_none() {
        let failure = Failure::new(Kind::Pruned, format!("it has no state of block {block}"));
        return Err(endpoint.error(GET_COUNT, failure));
    }
    Ok(count)
}
