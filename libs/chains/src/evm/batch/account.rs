//! ERC-4337 accounts with the functions of the reference implementation, SimpleAccount. Their owner either calls them
//! directly, or signs a *user operation* that the EntryPoint contract executes.

use super::{Call, Reader, check_list, check_value};
use crate::evm::{amount, lower_hex};
use alloy_primitives::{Address, Bytes, U256, address, hex};
use alloy_sol_types::SolCall;
use tally_domain::facts::{Batch, BatchKind};

/// EntryPoint 0.8 and 0.9, which have these addresses on every chain. Earlier versions do not use typed data.
const ENTRY_POINTS: [Address; 2] =
    [address!("0x4337084D9E255Ff0702461CF8895CE9E3b5Ff108"), address!("0x433709009B8330FDa32311DF1C2AFA402eD8D009")];

alloy_sol_types::sol! {
    struct AccountCall { address target; uint256 value; bytes data; }

    function execute(address target, uint256 value, bytes data);
    function executeBatch(AccountCall[] calls);

    interface Version07 {
        function executeBatch(address[] targets, uint256[] values, bytes[] data);
    }
    interface Version06 {
        function executeBatch(address[] targets, bytes[] data);
    }
}

/// The signed fields of a `PackedUserOperation`.
pub(crate) struct UserOperation<'a> {
    pub(crate) entry_point: Address,
    pub(crate) sender: Address,
    pub(crate) init_code: &'a [u8],
    pub(crate) call_data: &'a [u8],
    /// The gas limits of verification and of the call, 16 bytes each.
    pub(crate) account_gas_limits: [u8; 32],
    pub(crate) pre_verification_gas: U256,
    /// The priority fee and the maximum fee per gas, 16 bytes each.
    pub(crate) gas_fees: [u8; 32],
    /// Empty, or the paymaster's address, its two gas limits of 16 bytes each, and its data.
    pub(crate) paymaster_and_data: &'a [u8],
}

impl UserOperation<'_> {
    pub(crate) fn batch(&self, chain: &str, nonce: u64) -> Batch {
        let mut reader = Reader::new(chain, nonce, amount(self.prefund()));
        reader.require(BatchKind::Account, self.sender);
        let result = reader.user_operation(self);
        reader.finish(result)
    }

    /// The paymaster and its gas limits.
    fn paymaster(&self) -> Option<(Address, &[u8; 32])> {
        let (paymaster, rest) = self.paymaster_and_data.split_first_chunk::<20>()?;
        Some((Address::from(*paymaster), rest.first_chunk()?))
    }

    /// The most that the EntryPoint charges for the operation (`_getRequiredPrefund`).
    fn prefund(&self) -> U256 {
        let halves = |word: &[u8; 32]| U256::from_be_bytes(*word).div_rem(U256::from(u128::MAX) + U256::ONE);
        let (verification, call) = halves(&self.account_gas_limits);
        let (paymaster, post_operation) = self.paymaster().map(|(_, limits)| halves(limits)).unwrap_or_default();
        let limits = [verification, call, paymaster, post_operation];
        let (_, fee_per_gas) = halves(&self.gas_fees);
        limits.into_iter().fold(self.pre_verification_gas, U256::saturating_add).saturating_mul(fee_per_gas)
    }
}

impl Reader<'_> {
    fn user_operation(&mut self, operation: &UserOperation<'_>) -> Result<(), String> {
        if !ENTRY_POINTS.contains(&operation.entry_point) {
            return Err(format!("{} is not EntryPoint 0.8 or 0.9", lower_hex(operation.entry_point)));
        }
        if !operation.init_code.is_empty() {
            return Err("its initCode runs other code first, so deploy the account in a separate transaction".into());
        }
        if !operation.paymaster_and_data.is_empty() {
            let (paymaster, _) = operation.paymaster().ok_or("its paymasterAndData is truncated")?;
            self.require(BatchKind::Paymaster, paymaster);
        }
        self.execute(operation.sender, operation.call_data).unwrap_or_else(|| {
            let selector = operation.call_data.get(..4).unwrap_or(operation.call_data);
            Err(format!("its callData ({}) is neither execute nor executeBatch", hex::encode_prefixed(selector)))
        })
    }

    /// Returns `None` unless the call has the selector of `execute` or `executeBatch`.
    pub(super) fn owner_call(&mut self, call: Call<'_>) -> Option<Result<(), String>> {
        self.require(BatchKind::Account, call.to);
        Some(self.execute(call.to, call.input)?.and_then(|()| check_value(call.value, U256::ZERO)))
    }

    fn execute(&mut self, account: Address, input: &[u8]) -> Option<Result<(), String>> {
        let list = match *input.first_chunk::<4>()? {
            executeCall::SELECTOR => self
                .decode(input)
                .map(|c: executeCall| vec![AccountCall { target: c.target, value: c.value, data: c.data }]),
            executeBatchCall::SELECTOR => self.decode_list(input).map(|c: executeBatchCall| c.calls),
            Version07::executeBatchCall::SELECTOR => {
                self.decode_list(input).and_then(|c: Version07::executeBatchCall| zip(c.targets, &c.values, c.data))
            }
            Version06::executeBatchCall::SELECTOR => {
                self.decode_list(input).and_then(|c: Version06::executeBatchCall| zip(c.targets, &[], c.data))
            }
            _ => return None,
        };
        self.payer = Some(account);
        Some(list.and_then(|list| self.inner_calls(&list.iter().map(AccountCall::as_call).collect::<Vec<_>>())))
    }

    fn decode_list<C: SolCall>(&mut self, input: &[u8]) -> Result<C, String> {
        check_list(input, 0, "calls")?;
        self.decode(input)
    }
}

impl AccountCall {
    fn as_call(&self) -> Call<'_> {
        Call { delegated: false, to: self.target, value: self.value, input: &self.data }
    }
}

/// Joins the lists of the older `executeBatch` functions. Without values, no call sends coins.
fn zip(targets: Vec<Address>, values: &[U256], data: Vec<Bytes>) -> Result<Vec<AccountCall>, String> {
    if data.len() != targets.len() || !(values.is_empty() || values.len() == targets.len()) {
        return Err("the lists of executeBatch differ in length".into());
    }
    let values = values.iter().copied().chain(std::iter::repeat(U256::ZERO));
    let calls = targets.into_iter().zip(values).zip(data);
    Ok(calls.map(|((target, value), data)| AccountCall { target, value, data }).collect())
}
