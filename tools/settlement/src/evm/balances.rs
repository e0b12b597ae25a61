//! Contract calls that read balances.

use alloy_primitives::{Address, U256, address};
use alloy_sol_types::SolCall as _;

/// Multicall3, which makes many calls in one. It has this address on every chain where it is deployed.
pub const MULTICALL: Address = address!("0xcA11bde05977b3631167028862bE2a173976CA11");

alloy_sol_types::sol! {
    struct Call { address target; bytes data; }

    function balanceOf(address owner) returns (uint256);
    function getEthBalance(address owner) returns (uint256);
    function aggregate(Call[] calls) returns (uint256 number, bytes[] results);
}

/// Reads the balances of one asset: an ERC-20 token, or with `None` the native coin.
#[derive(Debug, Clone, Copy)]
pub struct BalanceCall(pub Option<Address>);

impl BalanceCall {
    /// The contract and the call data for one owner. The native coin is read through [`MULTICALL`].
    pub fn single(self, owner: Address) -> (Address, Vec<u8>) {
        match self.0 {
            Some(token) => (token, balanceOfCall { owner }.abi_encode()),
            None => (MULTICALL, getEthBalanceCall { owner }.abi_encode()),
        }
    }

    /// The data of one call of [`MULTICALL`] for several owners.
    pub fn aggregate(self, owners: &[Address]) -> Vec<u8> {
        let calls = owners.iter().map(|owner| self.single(*owner));
        aggregateCall { calls: calls.map(|(target, data)| Call { target, data: data.into() }).collect() }.abi_encode()
    }

    /// Reads the result of a single call. An empty one is not zero, because faulty nodes give it too.
    pub fn read_single(result: &[u8]) -> Option<U256> {
        result.first_chunk::<32>().copied().map(U256::from_be_bytes)
    }

    /// Reads the result of an aggregate call. Returns `None` unless it has one balance for each owner.
    pub fn read_aggregate(result: &[u8], owners: usize) -> Option<Vec<U256>> {
        // Results can share their bytes, so a decoder that copies them could be made to use any amount of memory.
        let (_, results) = alloy_sol_types::abi::decode_sequence::<ResultTokens<'_>>(result).ok()?;
        let balances = results.0.iter().map(|result| Self::read_single(result.0)).collect::<Option<Vec<_>>>()?;
        (balances.len() == owners).then_some(balances)
    }
}

type ResultTokens<'a> = <aggregateCall as alloy_sol_types::SolCall>::ReturnToken<'a>;
