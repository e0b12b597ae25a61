//! The balances of many EVM addresses, through Multicall3 or else in batches, and the decimals that they count in.

use crate::endpoint::Endpoint;
use crate::error::{Failure, Kind, RpcError};
use crate::numbers::{Hex, Quantity};
use alloy_primitives::{Address, Bytes, U256};
use serde_json::{Value, json};
use tally_settlement::evm::{BalanceCall, MULTICALL};

/// The addresses in one request. Through Multicall3 they take about 5 million gas; Geth allows a call 50 million.
pub const ADDRESSES_AT_ONCE: usize = 500;

/// The selector of `decimals()`.
const DECIMALS: &str = "0x313ce567";

/// How nodes say that the contract has rejected a call. Any other refusal says nothing about the contract.
const REJECTIONS: [&str; 5] = ["revert", "invalid opcode", "invalid jump", "vm execution error", "evm error"];

/// Reads one asset from one endpoint, at one block.
pub struct BalanceReader<'a> {
    endpoint: &'a Endpoint,
    call: BalanceCall,
    block: Value,
    has_multicall: bool,
}

impl<'a> BalanceReader<'a> {
    /// Without a token it reads the native coin, and without a block the newest state.
    pub fn new(endpoint: &'a Endpoint, token: Option<Address>, block: Option<u64>) -> Result<Self, RpcError> {
        let block = block.map_or_else(|| json!("latest"), |number| json!(Quantity(number)));
        let has_multicall = has_code(endpoint, MULTICALL, &block)?;
        Ok(Self { endpoint, call: BalanceCall(token), block, has_multicall })
    }

    /// Returns one balance for each of at most [`ADDRESSES_AT_ONCE`] owners.
    pub fn read(&self, owners: &[Address]) -> Result<Vec<U256>, RpcError> {
        if let Some(balances) = self.ask(owners)? {
            return Ok(balances);
        }

        // An address without code returns nothing, and nobody has a balance there.
        match self.call.0 {
            Some(token) if !has_code(self.endpoint, token, &self.block)? => Ok(vec![U256::ZERO; owners.len()]),
            _ => Err(self.endpoint.error("eth_call", Failure::new(Kind::Invalid, "something other than a balance"))),
        }
    }

    /// Returns `None` if a result is not a balance.
    fn ask(&self, owners: &[Address]) -> Result<Option<Vec<U256>>, RpcError> {
        let endpoint = self.endpoint;
        if self.has_multicall {
            let Hex::<Bytes>(result) =
                endpoint.call("eth_call", self.params((MULTICALL, self.call.aggregate(owners))))?;
            Ok(BalanceCall::read_aggregate(&result, owners.len()))
        } else if self.call.0.is_some() {
            let calls: Vec<_> =
                owners.iter().map(|owner| ("eth_call", self.params(self.call.single(*owner)))).collect();
            let results = endpoint.batch::<Hex<Bytes>>(&calls)?.into_iter();
            results.map(|result| Ok(BalanceCall::read_single(&result?.0))).collect()
        } else {
            let call = |owner: &Address| ("eth_getBalance", json!([Hex(*owner), self.block]));
            let results = endpoint.batch::<Hex<U256>>(&owners.iter().map(call).collect::<Vec<_>>())?;
            results.into_iter().map(|result| Ok(Some(result?.0))).collect()
        }
    }

    fn params(&self, (contract, data): (Address, Vec<u8>)) -> Value {
        json!([{ "to": Hex(contract), "data": Hex(data) }, self.block])
    }
}

/// Calls `decimals()` in the newest state. Returns `None` if the contract lacks it, which ERC-20 allows.
pub fn decimals(endpoint: &Endpoint, token: Address) -> Result<Option<U256>, RpcError> {
    let params = json!([{ "to": Hex(token), "data": DECIMALS }, "latest"]);
    let stated = match endpoint.call::<Hex<Bytes>>("eth_call", params) {
        Ok(Hex(result)) => BalanceCall::read_single(&result),
        Err(error) if is_rejection(&error) => return Ok(None),
        Err(error) => return Err(error),
    };

    // A fallback function returns nothing, but so does a faulty node. Only the node also fails to give a balance.
    if stated.is_none() {
        BalanceReader::new(endpoint, Some(token), None)?.read(&[token])?;
    }
    Ok(stated)
}

fn is_rejection(error: &RpcError) -> bool {
    let message = error.message.to_ascii_lowercase();
    matches!(error.kind, Kind::Refused | Kind::Unavailable) && REJECTIONS.iter().any(|words| message.contains(words))
}

fn has_code(endpoint: &Endpoint, address: Address, block: &Value) -> Result<bool, RpcError> {
    let Hex::<Bytes>(code) = endpoint.call("eth_getCode", json!([Hex(address), block]))?;
    Ok(!code.is_empty())
}
