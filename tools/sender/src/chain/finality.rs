//! Finds the transaction that has used a nonce in a final block.
//!
//! A missing receipt proves nothing, because an endpoint may lag or have dropped its index. Only the receipt of the
//! transaction that has the nonce settles a slot.

use super::witnesses::{Witness, agree, disagreement};
use super::{Header, View};
use crate::payment::{Call, Transfer};
use crate::slot::{Executed, Inclusion, Slot, Usage, Version};
use crate::text::Text;
use alloy_primitives::{Address, B256, Bytes, U256, b256};
use anyhow::Context as _;
use serde::Deserialize;
use serde_json::json;
use std::collections::HashMap;
use tally_chain_rpc::evm::{Hex, Quantity, count_at};
use tally_chain_rpc::{Endpoint, Quorum, RpcError};

/// The topic of `Transfer(address,address,uint256)`.
const TRANSFER: B256 = b256!("0xddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef");

/// The most whole blocks that one search reads in a pass, so that other payments keep moving.
const BLOCKS_PER_PASS: usize = 32;

/// For each slot, how far its search has got at each endpoint.
pub(crate) type Searches = HashMap<(Address, u64), HashMap<String, Bounds>>;

/// The blocks between which a nonce was used.
pub(crate) struct Bounds {
    /// The last block that is ruled out.
    searched: u64,
    /// A block whose state had the nonce as used, for an endpoint that discards a state before it is final.
    used_at: Option<Header>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Receipt {
    transaction_hash: Text<B256>,
    block_number: Quantity,
    block_hash: Text<B256>,
    status: Quantity,
    logs: Vec<Log>,
}

#[derive(Deserialize)]
struct Log {
    address: Text<Address>,
    topics: Vec<Text<B256>>,
    data: Text<Bytes>,
}

#[derive(Deserialize)]
struct Block {
    transactions: Vec<Transaction>,
}

/// The system transactions of some chains lack the optional fields.
#[derive(Deserialize)]
struct Transaction {
    hash: Text<B256>,
    from: Option<Text<Address>>,
    nonce: Option<Hex<U256>>,
    to: Option<Text<Address>>,
    value: Option<Hex<U256>>,
    input: Option<Text<Bytes>>,
}

enum Search {
    Found { transaction: Box<Transaction>, block: u64 },
    Unfinished,
    Absent,
}

impl View<'_> {
    /// Returns how the slot's nonce was used, once a quorum shows the same use as final and no endpoint shows another.
    pub(crate) fn usage(&self, slot: &Slot, searches: &mut Searches) -> anyhow::Result<Option<Usage>> {
        let subject = format!("nonce {} of {}", slot.place.nonce, slot.place.from.0);
        let mut undecided = Vec::new();
        let answers = self.witnesses.ask(|witness| {
            let bounds = searches.entry(slot.key()).or_default().entry(witness.endpoint.name().into());
            let bounds = bounds.or_insert(Bounds { searched: slot.unused_at, used_at: None });
            let usage = usage(witness.endpoint, witness.final_block, slot, bounds)?;
            undecided.extend(usage.is_none().then(|| witness.clone()));
            Ok(usage)
        });

        let quorum = match answers.iter().find_map(|(name, answer)| Some((name, answer.as_ref().ok()?))) {
            Some((name, Usage::Transaction(executed))) => {
                if let Some(other) = undecided.iter().find(|witness| denies(witness, slot, executed)) {
                    return Err(disagreement(name, other.endpoint.name(), &subject).into());
                }
                self.witnesses.quorum
            }
            // The one endpoint that is missing might have the transaction.
            Some((_, Usage::Untraced)) => Quorum::new(None, answers.len())?,
            None => self.witnesses.quorum,
        };
        Ok(agree(quorum, &subject, answers)?)
    }
}

/// Whether a witness has the transaction's block, final or not, and shows something else in it.
fn denies(witness: &Witness, slot: &Slot, executed: &Executed) -> bool {
    let block = executed.inclusion.block;
    let mut bounds = Bounds { searched: block.saturating_sub(1), used_at: None };
    let claimed = Some(Usage::Transaction(executed.clone()));
    block <= witness.head.latest.number
        && usage(witness.endpoint, block, slot, &mut bounds).is_ok_and(|shown| shown != claimed)
}

fn usage(endpoint: &Endpoint, final_block: u64, slot: &Slot, bounds: &mut Bounds) -> anyhow::Result<Option<Usage>> {
    let (from, nonce) = slot.key();
    if let Some(receipt) = own_receipt(endpoint, slot)? {
        let usage = receipt.if_final(endpoint, final_block, from, None)?;
        if usage.is_some() || receipt.block_number.0 > final_block {
            return Ok(usage);
        }
    }
    let is_use_final = match count_at(endpoint, from, final_block) {
        Ok(count) if count <= nonce => return Ok(None),
        Ok(_) => true,
        Err(error) if error.is_unavailable() => return Err(error.into()),
        // Each implementation has its own words for a state that it has discarded.
        Err(_) => {
            bounds.used_at = block_with_use(endpoint, slot, bounds.used_at)?;
            let Some(used_at) = bounds.used_at else { return Ok(None) };
            used_at.number.0 <= final_block
        }
    };
    let (transaction, block) = match search(endpoint, (from, nonce), &mut bounds.searched, final_block)? {
        Search::Found { transaction, block } => (transaction, block),
        Search::Absent if is_use_final => return Ok(Some(Usage::Untraced)),
        Search::Absent | Search::Unfinished => return Ok(None),
    };
    let receipt = receipt_in(endpoint, block, transaction.hash.0).with_context(|| {
        let name = endpoint.name();
        let hash = transaction.hash.0;
        format!("endpoint {name} has no receipt of the final transaction {hash}; wait for it, or replace it in `rpc`")
    })?;
    let is_own = slot.signed().any(|version| version.hash() == Some(transaction.hash.0));
    Ok(receipt.if_final(endpoint, final_block, from, transaction.call().filter(|_| !is_own))?)
}

/// A block by which the slot's nonce was used: `known`, unless a reorganisation has replaced it, or else the newest.
fn block_with_use(endpoint: &Endpoint, slot: &Slot, known: Option<Header>) -> Result<Option<Header>, RpcError> {
    if let Some(known) = known {
        let present: Option<Header> = endpoint.call("eth_getBlockByNumber", json!([known.number, false]))?;
        if present.is_some_and(|present| present.hash == known.hash) {
            return Ok(Some(known));
        }
    }
    let head: Header = endpoint.call("eth_getBlockByNumber", json!(["latest", false]))?;
    Ok((count_at(endpoint, slot.place.from.0, head.number.0)? > slot.place.nonce).then_some(head))
}

/// Looks for a transaction in the blocks after `searched`, up to `last`.
fn search(endpoint: &Endpoint, key: (Address, u64), searched: &mut u64, last: u64) -> Result<Search, RpcError> {
    let (from, nonce) = key;
    // Counts narrow the range as far as the endpoint has kept old states.
    let mut used_at = last;
    while used_at.saturating_sub(*searched) > 1 {
        let middle = searched.midpoint(used_at);
        match count_at(endpoint, from, middle) {
            Ok(count) if count > nonce => used_at = middle,
            Ok(_) => *searched = middle,
            Err(error) if error.is_unavailable() => return Err(error),
            Err(_) => break,
        }
    }
    let is_wanted = |transaction: &Transaction| {
        transaction.from == Some(Text(from)) && transaction.nonce.as_ref().is_some_and(|n| n.0 == U256::from(nonce))
    };
    for number in (searched.saturating_add(1)..=used_at).take(BLOCKS_PER_PASS) {
        let block: Block = endpoint.call("eth_getBlockByNumber", json!([Quantity(number), true]))?;
        if let Some(transaction) = block.transactions.into_iter().find(is_wanted) {
            return Ok(Search::Found { transaction: Box::new(transaction), block: number });
        }
        *searched = number;
    }
    Ok(if *searched >= used_at { Search::Absent } else { Search::Unfinished })
}

/// The receipt of any signed version, because an older one may have been mined.
pub(super) fn own_receipt(endpoint: &Endpoint, slot: &Slot) -> Result<Option<Receipt>, RpcError> {
    indexed_receipt(endpoint, &slot.signed().filter_map(Version::hash).collect::<Vec<_>>())
}

/// Only an outage is an error, because geth refuses every unknown hash while it builds its index.
fn indexed_receipt(endpoint: &Endpoint, hashes: &[B256]) -> Result<Option<Receipt>, RpcError> {
    let calls: Vec<_> = hashes.iter().map(|hash| ("eth_getTransactionReceipt", json!([Text(*hash)]))).collect();
    let mut receipts = endpoint.batch::<Option<Receipt>>(&calls)?.into_iter().flatten().flatten();
    Ok(receipts.find(|receipt| hashes.contains(&receipt.transaction_hash.0)))
}

/// A block keeps its receipts after its transactions have left the endpoint's index.
fn receipt_in(endpoint: &Endpoint, block: u64, hash: B256) -> anyhow::Result<Receipt> {
    if let Some(receipt) = indexed_receipt(endpoint, &[hash])? {
        return Ok(receipt);
    }
    let receipts: Vec<Receipt> = endpoint.call("eth_getBlockReceipts", json!([Quantity(block)]))?;
    receipts.into_iter().find(|receipt| receipt.transaction_hash.0 == hash).context("its block's receipts lack it")
}

impl Receipt {
    pub(super) fn inclusion(&self) -> Inclusion {
        Inclusion { hash: self.transaction_hash, block: self.block_number.0 }
    }

    fn if_final(
        &self,
        endpoint: &Endpoint,
        final_block: u64,
        from: Address,
        call: Option<Call>,
    ) -> Result<Option<Usage>, RpcError> {
        if self.block_number.0 > final_block {
            return Ok(None);
        }
        // An endpoint may still serve the receipt from a block that a reorganisation has replaced.
        let block: Header = endpoint.call("eth_getBlockByNumber", json!([self.block_number, false]))?;
        let transfers = self.logs.iter().filter_map(|log| log.transfer_from(from)).collect();
        let has_succeeded = self.status.0 == 1;
        let emitters = self.logs.iter().map(|log| log.address.0).collect();
        let executed = Executed { inclusion: self.inclusion(), call, has_succeeded, transfers, emitters };
        Ok((block.hash == self.block_hash).then_some(Usage::Transaction(executed)))
    }
}

impl Log {
    fn transfer_from(&self, sender: Address) -> Option<Transfer> {
        let &[Text(topic), Text(from), Text(to)] = self.topics.as_slice() else { return None };
        let units = U256::try_from_be_slice(&self.data.0)?.saturating_to();
        let transfer = Transfer { token: Some(self.address), units, to: Text(Address::from_word(to)) };
        (topic == TRANSFER && from == sender.into_word()).then_some(transfer)
    }
}

impl Transaction {
    fn call(&self) -> Option<Call> {
        let value = u128::try_from(self.value.as_ref()?.0).ok()?;
        Some(Call { to: self.to?.0, value, input: self.input.as_ref()?.0.to_vec() })
    }
}
