//! Receipts and the logs of ERC-20 tokens.

use super::json::{self, Malformed, bytes, number, text};
use super::tokens::TokenEvent;
use alloy_primitives::{Address, B256, Bytes, U256};
use alloy_sol_types::SolEvent as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;

mod events {
    alloy_sol_types::sol! {
        event Transfer(address indexed from, address indexed to, uint256 amount);
        event Approval(address indexed owner, address indexed spender, uint256 amount);
        // EIP-3009.
        event AuthorizationUsed(address indexed owner, bytes32 indexed nonce);
        // A Safe can report a failed call with this event instead of reverting.
        event ExecutionFailure(bytes32 transaction, uint256 payment);
    }
}

/// The first topic of a `Transfer` log.
pub const TRANSFER_TOPIC: B256 = events::Transfer::SIGNATURE_HASH;

/// The first topics of the logs that [`Log::token_event`] reads.
pub const TOKEN_TOPICS: [B256; 3] =
    [TRANSFER_TOPIC, events::Approval::SIGNATURE_HASH, events::AuthorizationUsed::SIGNATURE_HASH];

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub struct Log {
    pub contract: Address,
    pub block_hash: B256,
    pub transaction: B256,
    /// Its position in the block.
    pub index: u32,
    topics: Vec<B256>,
    data: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub struct Receipt {
    /// The stated hash of its transaction, or zero.
    pub transaction: B256,
    pub block: u64,
    pub block_hash: B256,
    /// What the transaction did.
    pub execution: Execution,
    /// Everything that its sender was charged for it, in wei.
    pub fee: U256,
    pub logs: Vec<Log>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Execution {
    Reverted,
    /// It called a Safe, which reported that its own call had failed.
    SafeCallFailed,
    /// It succeeded, but the contract that it called logged nothing, and no other logged a `Transfer`.
    Silent,
    /// It succeeded, with these `Transfer` logs.
    Succeeded(Vec<Transfer>),
}

/// A payment of an ERC-20 token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    #[serde(with = "text")]
    pub token: Address,
    /// The payee.
    #[serde(with = "text")]
    pub to: Address,
    /// The amount, in the token's smallest unit.
    #[serde(with = "text")]
    pub amount: U256,
}

impl TryFrom<Value> for Log {
    type Error = Malformed;

    fn try_from(log: Value) -> Result<Self, Malformed> {
        Self::read(&log)
    }
}

impl Log {
    fn read(log: &Value) -> Result<Self, Malformed> {
        Ok(Self {
            contract: bytes(log, "address")?,
            block_hash: bytes(log, "blockHash")?,
            transaction: bytes(log, "transactionHash")?,
            index: number(log, "logIndex")?,
            topics: json::list(log, "topics", json::parse)?,
            data: bytes(log, "data")?,
        })
    }

    /// Reads a log of an ERC-20 token, and returns it with the owner of the tokens. Logs of NFTs have a fourth topic.
    pub fn token_event(&self) -> Option<(Address, TokenEvent)> {
        let [name, owner, other] = *self.topics.as_slice() else { return None };
        let amount = self.data.first_chunk::<32>().copied().map(U256::from_be_bytes);
        let event = match name {
            TRANSFER_TOPIC => TokenEvent::Transfer { to: Address::from_word(other), amount: amount? },
            events::Approval::SIGNATURE_HASH => {
                TokenEvent::Approval { spender: Address::from_word(other), amount: amount? }
            }
            events::AuthorizationUsed::SIGNATURE_HASH => TokenEvent::AuthorizationUsed { nonce: other },
            _ => return None,
        };
        Some((Address::from_word(owner), event))
    }
}

impl TryFrom<Value> for Receipt {
    type Error = Malformed;

    fn try_from(receipt: Value) -> Result<Self, Malformed> {
        // Without its logs, a successful payment would look like one that the token refused.
        let logs = receipt.get("logs").and_then(Value::as_array).ok_or(Malformed("logs"))?;
        let logs = logs.iter().map(Log::read).collect::<Result<Vec<_>, _>>()?;
        let callee = bytes(&receipt, "to").ok();
        let is_safe_failure = |log: &Log| {
            Some(log.contract) == callee && log.topics.first() == Some(&events::ExecutionFailure::SIGNATURE_HASH)
        };
        let transfer = |log: &Log| match log.token_event()? {
            (_, TokenEvent::Transfer { to, amount }) => Some(Transfer { token: log.contract, to, amount }),
            _ => None,
        };
        // Some tokens log a transfer in a form of their own.
        let may_be_payment = |log: &Log| {
            callee.is_none_or(|callee| callee == log.contract) || log.topics.first() == Some(&TRANSFER_TOPIC)
        };
        let execution = match number::<u8>(&receipt, "status")? {
            0 => Execution::Reverted,
            1 if logs.iter().any(is_safe_failure) => Execution::SafeCallFailed,
            1 if !logs.iter().any(may_be_payment) => Execution::Silent,
            1 => Execution::Succeeded(logs.iter().filter_map(transfer).collect()),
            _ => return Err(Malformed("status")),
        };
        Ok(Self {
            transaction: bytes(&receipt, "transactionHash").unwrap_or_default(),
            block: number(&receipt, "blockNumber")?,
            block_hash: bytes(&receipt, "blockHash")?,
            execution,
            fee: fee(&receipt),
            logs,
        })
    }
}

/// A part that the receipt does not state counts as zero, and then shows as a shortfall of the balance.
fn fee(receipt: &Value) -> U256 {
    let part = |name| number::<U256>(receipt, name).unwrap_or_default();
    let gas = part("gasUsed").saturating_mul(part("effectiveGasPrice"));
    let blobs = part("blobGasUsed").saturating_mul(part("blobGasPrice"));
    // The OP Stack's upgrade Jovian has changed the unit of the operator's scalar, and has added this member.
    let scaled = part("gasUsed").saturating_mul(part("operatorFeeScalar"));
    let operator = match json::has(receipt, "daFootprintGasScalar") {
        true => scaled.saturating_mul(U256::from(100)),
        false => scaled / U256::from(1_000_000),
    };
    [blobs, part("l1Fee"), operator, part("operatorFeeConstant")].into_iter().fold(gas, U256::saturating_add)
}
