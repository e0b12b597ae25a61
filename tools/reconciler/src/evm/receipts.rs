//! Reads receipts, also those that a node no longer finds by their hash.

use super::heads::Source;
use alloy_primitives::B256;
use anyhow::{anyhow, ensure};
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use tally_chain_rpc::evm::Quantity;
use tally_settlement::evm::{Block, Log, Receipt};

const GET_RECEIPT: &str = "eth_getTransactionReceipt";

pub(super) type Receipts = HashMap<B256, Receipt>;

/// Returns a receipt for each transaction. `wanted` has the number of a block that lists it.
pub(super) fn read(source: &Source, wanted: &BTreeMap<B256, u64>) -> anyhow::Result<Receipts> {
    let endpoint = &source.endpoint;
    let calls: Vec<_> = wanted.keys().map(|hash| (GET_RECEIPT, json!([hash.to_string()]))).collect();
    let answers = wanted.keys().zip(endpoint.batch::<Option<Receipt>>(&calls)?);
    let mut receipts: Receipts = answers.filter_map(|(hash, answer)| Some((*hash, answer.ok()??))).collect();

    for (hash, number) in wanted {
        if !receipts.contains_key(hash) {
            let found = read_unindexed(source, *hash, *number)?.into_iter().map(|one| (one.transaction, one));
            receipts.extend(found.filter(|(transaction, _)| wanted.contains_key(transaction)));
        }
    }
    Ok(receipts)
}

/// Returns the receipt of a transaction, and perhaps the others of its block.
fn read_unindexed(source: &Source, transaction: B256, block: u64) -> anyhow::Result<Vec<Receipt>> {
    let cause = match source.endpoint.call::<Option<Vec<Receipt>>>("eth_getBlockReceipts", json!([Quantity(block)])) {
        Ok(Some(all)) if all.iter().any(|one| one.transaction == transaction) => return Ok(all),
        Ok(_) => "the receipt is missing".to_owned(),
        Err(error) => error.message,
    };

    // This call waits for a backend that lags.
    let receipt = source.endpoint.call(GET_RECEIPT, json!([transaction.to_string()])).map_err(|error| {
        anyhow!(
            "{error}. eth_getBlockReceipts has failed too: {cause}. If block {block} is old, the node must index all \
             transactions, as geth does with `--history.transactions 0`"
        )
    })?;
    Ok(vec![Receipt { transaction, ..receipt }])
}

/// All logs of these transactions of a block, from their receipts.
pub(super) fn logs_of_receipts(source: &Source, block: &Block, transactions: Vec<B256>) -> anyhow::Result<Vec<Log>> {
    let mut receipts = read(source, &transactions.iter().map(|hash| (*hash, block.header.number)).collect())?;
    let mut logs = Vec::new();
    for receipt in transactions.iter().filter_map(|hash| receipts.remove(hash)) {
        if !is_misplaced(source, block, &receipt)? {
            logs.extend(receipt.logs);
        }
    }
    Ok(logs)
}

/// Whether a block lists a transaction that is in another block of the same chain. A reorganisation is an error.
pub(super) fn is_misplaced(source: &Source, block: &Block, receipt: &Receipt) -> anyhow::Result<bool> {
    if receipt.block_hash == block.header.hash {
        return Ok(false);
    }
    ensure_current(source, receipt.block, receipt.block_hash)?;
    ensure_current(source, block.header.number, block.header.hash)?;
    Ok(true)
}

pub(super) fn ensure_current(source: &Source, number: u64, hash: B256) -> anyhow::Result<()> {
    ensure!(source.header(number)?.hash == hash, changed(source));
    Ok(())
}

pub(super) fn changed(source: &Source) -> String {
    format!(
        "endpoint `{}` returned a receipt or a log that is not of its own block; this is temporary if the chain was \
         being reorganised",
        source.name()
    )
}
