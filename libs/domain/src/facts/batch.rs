//! Batches: EVM calls and typed data that make a contract pay on the key's behalf.
//!
//! A selector does not say what a contract does. Decoders therefore only state what the content *would* pay, and which
//! contracts that reading depends on. The policy uses it only if the bundle lists each of them for that purpose.

use super::{Amount, TransactionFacts};

/// Maximum number of payments and allowances in a batch. Each is evaluated and shown to approvers. This many token
/// transfers to new holders also come close to the gas that one transaction may use (EIP-7825).
pub const BATCH_PAYMENTS_MAX: usize = 500;

/// The purpose for which a bundle lists a contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BatchKind {
    /// A contract with the functions of Disperse.
    Disperse,
    /// Safe's `MultiSend` or `MultiSendCallOnly`.
    MultiSend,
    Safe,
    /// An ERC-4337 account with `execute` and `executeBatch`.
    Account,
    /// An ERC-4337 paymaster that takes nothing from the account.
    Paymaster,
}

impl BatchKind {
    pub const ALL: [Self; 5] = [Self::Disperse, Self::MultiSend, Self::Safe, Self::Account, Self::Paymaster];

    /// The name in `contracts.toml`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Disperse => "disperse",
            Self::MultiSend => "multisend",
            Self::Safe => "safe",
            Self::Account => "erc4337-account",
            Self::Paymaster => "erc4337-paymaster",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchContract {
    /// What the contract must be.
    pub kind: BatchKind,
    /// `0x` and 40 lower-case hex digits.
    pub address: String,
}

/// The effects that content has if its contracts are what they appear to be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The contracts that the bundle must list, the outermost first. Never empty.
    pub contracts: Vec<BatchContract>,
    /// The inner calls in order, or why the whole batch is opaque. Never an empty list. Each call has its own method,
    /// and the `fee_max` of the whole batch.
    pub calls: Result<Vec<TransactionFacts>, String>,
    /// The most that the batch can cost in fees, in the chain's native smallest unit.
    pub fee_max: Amount,
}
