//! Transactions of Safe, a wallet contract with several owners, each of whom signs them as typed data.

use super::{Amount, AssetRef, Facts};

/// The calls that a Safe executes once enough of its owners have signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SafeTransaction {
    /// The address of Safe's batching contract (`MultiSend`), or empty for a single call.
    pub multisend_address: String,
    /// The calls in their order; never empty.
    pub calls: Vec<SafeCall>,
    /// What the Safe also pays for gas, if `gasPrice` is not zero.
    pub refund: Option<SafeRefund>,
}

/// A Safe's payment for the gas of its own transaction: `baseGas` plus the gas used, times `gasPrice`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SafeRefund {
    /// The token. For the native coin, the Safe pays no higher price than the submitting transaction does.
    pub asset: AssetRef,
    /// `baseGas` times `gasPrice`. The gas used comes on top, and only the chain knows it.
    pub least: Amount,
    /// `0x` and 40 lower-case hex digits. `None` is whoever submits the transaction.
    pub receiver: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SafeCall {
    /// The account that is called; `0x` and 40 lower-case hex digits.
    pub to: String,
    /// Whether the code of that account runs as the Safe itself (`delegatecall`). Such code can do anything with it.
    pub is_delegatecall: bool,
    /// The call's effect, decoded or opaque, expressed as a fee-less transaction from the Safe.
    pub effect: Facts,
}
