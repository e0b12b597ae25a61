//! Blocks, and what they show about watched addresses.

use super::json::{Malformed, bytes, number, text};
use super::permits::CallData;
use super::signature::{self, STANDARD_TYPE_MAX, Signed};
use alloy_primitives::{Address, B256, Bytes, U256};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::HashSet;
use tally_domain::UnixMillis;

/// The highest block number and timestamp that is accepted. It leaves room for all arithmetic on them.
const NUMBER_MAX: u64 = 1 << 48;

/// The selector of `transfer(address,uint256)`.
const TRANSFER_SELECTOR: [u8; 4] = [0xa9, 0x05, 0x9c, 0xbb];

/// A block's position, as an endpoint states it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub struct Header {
    pub number: u64,
    pub hash: B256,
    /// The hash of the block before it.
    pub parent: B256,
    /// The block's timestamp.
    pub time: UnixMillis,
}

/// A block with whole transactions. They are read only when needed, so that an unknown type cannot stop a scan.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "Value")]
pub struct Block {
    /// The block's position.
    pub header: Header,
    transactions: Vec<Value>,
}

/// One use of a watched address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shown {
    /// A transaction that the address has signed.
    Transaction(Signed),
    /// An EIP-7702 authorization that the address has signed. It can be in anybody's transaction, and the chain may
    /// have skipped it.
    Authorization(Signed),
    /// A transaction that is said to be from the address, without a signature that proves it for this chain.
    Unverified {
        /// The stated sender.
        address: Address,
        /// The stated nonce.
        nonce: Option<u64>,
        /// The stated hash.
        transaction: B256,
        /// Why it is not verified.
        reason: String,
    },
}

/// A transaction that sends native coins to a watched address, unless it reverts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deposit {
    /// The stated hash.
    #[serde(with = "text")]
    pub transaction: B256,
    #[serde(with = "text")]
    pub to: Address,
    /// The amount, in wei.
    #[serde(with = "text")]
    pub value: U256,
}

impl TryFrom<Value> for Header {
    type Error = Malformed;

    fn try_from(block: Value) -> Result<Self, Malformed> {
        let bounded = |name| number(&block, name).ok().filter(|n: &u64| *n <= NUMBER_MAX).ok_or(Malformed(name));
        Ok(Self {
            number: bounded("number")?,
            hash: bytes(&block, "hash")?,
            parent: bytes(&block, "parentHash")?,
            time: UnixMillis(bounded("timestamp")? * 1000),
        })
    }
}

impl TryFrom<Value> for Block {
    type Error = Malformed;

    fn try_from(mut block: Value) -> Result<Self, Malformed> {
        match block.get_mut("transactions").map(Value::take) {
            // A list of hashes would hide every transaction.
            Some(Value::Array(mut transactions)) if transactions.iter().all(Value::is_object) => {
                // A transaction that an endpoint repeats must not count twice.
                let mut seen = HashSet::new();
                transactions.retain(|tx| bytes::<B256>(tx, "hash").ok().is_none_or(|hash| seen.insert(hash)));
                Ok(Self { header: block.try_into()?, transactions })
            }
            _ => Err(Malformed("transactions")),
        }
    }
}

impl Block {
    /// The stated hashes of its transactions.
    pub fn transaction_hashes(&self) -> Result<Vec<B256>, Malformed> {
        self.transactions.iter().map(|tx| bytes(tx, "hash")).collect()
    }

    pub fn transaction_count(&self) -> usize {
        self.transactions.len()
    }

    /// Returns the uses of watched addresses, in their order.
    ///
    /// A transaction's signer is recovered only if its stated sender is watched. An endpoint that states a wrong
    /// sender therefore hides the transaction, as it could by omitting it.
    pub fn examine(&self, chain_id: u64, is_watched: impl Fn(&Address) -> bool) -> Vec<Shown> {
        let is_for_chain = |signed: &Signed| signed.chain_id.is_none_or(|id| id == U256::from(chain_id));
        let mut shown = Vec::new();
        for tx in &self.transactions {
            let hash = || bytes(tx, "hash").unwrap_or_default();
            if let Some(address) = bytes(tx, "from").ok().filter(&is_watched) {
                let nonce = number(tx, "nonce").ok();
                let unverified = |reason| Shown::Unverified { address, nonce, transaction: hash(), reason };
                shown.push(match signature::transaction(tx) {
                    Ok(signed) if !is_watched(&signed.signer) => unverified("its signature is by another key".into()),
                    Ok(signed) if !is_for_chain(&signed) => unverified("it is signed for another chain".into()),
                    Ok(signed) => Shown::Transaction(signed),
                    Err(reason) => unverified(reason.to_string()),
                });
            }
            let items = tx.get("authorizationList").and_then(Value::as_array).into_iter().flatten();
            let signed = items.filter_map(|item| signature::authorization(item, hash()));
            shown.extend(signed.filter(|one| is_watched(&one.signer) && is_for_chain(one)).map(Shown::Authorization));
        }
        shown
    }

    /// The transactions of a standard type that send native coins to a watched address.
    pub fn deposits(&self, is_watched: impl Fn(&Address) -> bool) -> Vec<Deposit> {
        let deposit = |tx: &Value| {
            let to = bytes(tx, "to").ok().filter(&is_watched)?;
            let value = number::<U256>(tx, "value").ok().filter(|value| !value.is_zero())?;
            let is_standard = number::<u64>(tx, "type").unwrap_or_default() <= STANDARD_TYPE_MAX;
            is_standard.then_some(Deposit { transaction: bytes(tx, "hash").ok()?, to, value })
        };
        self.transactions.iter().filter_map(deposit).collect()
    }

    /// The transactions that call `transfer` of a listed token, with a watched address as the payee.
    pub fn token_deposits(
        &self,
        is_listed: impl Fn(&Address) -> bool,
        is_watched: impl Fn(&Address) -> bool,
    ) -> Vec<B256> {
        let deposit = |tx: &Value| {
            bytes::<Address>(tx, "to").ok().filter(&is_listed)?;
            let input: Bytes = bytes(tx, "input").ok()?;
            let payee = B256::new(*input.strip_prefix(&TRANSFER_SELECTOR)?.first_chunk::<32>()?);
            bytes::<B256>(tx, "hash").ok().filter(|_| is_watched(&Address::from_word(payee)))
        };
        self.transactions.iter().filter_map(deposit).collect()
    }

    /// The stated hash and the data of each transaction.
    pub fn calls(&self) -> impl Iterator<Item = (B256, CallData)> {
        self.transactions.iter().filter_map(|tx| Some((bytes(tx, "hash").ok()?, CallData(bytes(tx, "input").ok()?))))
    }

    /// The stated sender and recipient of a transaction. Either is the zero address if it is not known.
    pub fn parties(&self, transaction: B256) -> (Address, Address) {
        let tx = self.transactions.iter().find(|tx| bytes(tx, "hash") == Ok(transaction));
        let party = |name| tx.and_then(|tx| bytes(tx, name).ok()).unwrap_or_default();
        (party("from"), party("to"))
    }
}
