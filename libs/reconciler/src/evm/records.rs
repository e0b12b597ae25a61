//! Reads what an endpoint shows about watched addresses in a range of blocks.

use super::Scan;
use super::heads::{GET_BLOCK, Source};
use super::store::{Int, Store};
use alloy_primitives::{Address, B256, U256};
use anyhow::{Context as _, ensure};
use rusqlite::params;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::ops::RangeInclusive;
use tally_chain_rpc::Kind;
use tally_chain_rpc::evm::{self, Quantity};
use tally_settlement::evm::{Block, Execution, Log, Receipt, Shown, TOKEN_TOPICS, TokenActivity, TokenEvent, text};

/// What one block contains about watched addresses. Honest endpoints produce the same records.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Records {
    pub(super) uses: Vec<Use>,
    pub(super) tokens: Vec<TokenActivity>,
}

/// A transaction or an authorization of a watched address.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Use {
    #[serde(with = "text")]
    pub(super) address: Address,
    pub(super) nonce: Option<u64>,
    #[serde(with = "text")]
    pub(super) transaction: B256,
    pub(super) kind: UseKind,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum UseKind {
    Transaction {
        #[serde(with = "text")]
        digest: B256,
        execution: Execution,
    },
    Authorization {
        #[serde(with = "text")]
        digest: B256,
    },
    Unverified {
        reason: String,
    },
}

/// A block, and the uses of watched addresses in it.
pub(super) struct Examined {
    pub(super) block: Block,
    pub(super) shown: Vec<Shown>,
}

impl Store<'_> {
    pub(super) fn put_use(self, source: &str, block: u64, one: &Use) -> anyhow::Result<()> {
        let (digest, is_transaction) = match one.kind {
            UseKind::Transaction { digest, .. } => (digest, true),
            UseKind::Authorization { digest } => (digest, false),
            UseKind::Unverified { .. } => (one.transaction, false),
        };
        let (nonce, body) = (one.nonce.map(Int), serde_json::to_string(one)?);
        self.run(
            "INSERT OR IGNORE INTO evm_uses VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)",
            params![source, Int(block), one.address.as_slice(), digest.0, nonce, is_transaction, body],
        )?;
        Ok(())
    }
}

impl Scan<'_> {
    /// Reads whole blocks.
    pub(super) fn examine(&self, source: &Source, numbers: RangeInclusive<u64>) -> anyhow::Result<Vec<Examined>> {
        let calls: Vec<_> = numbers.clone().map(|number| (GET_BLOCK, json!([Quantity(number), true]))).collect();
        let blocks = source.endpoint.batch::<Block>(&calls)?.into_iter().zip(numbers).map(|(block, number)| {
            let block = block?;
            source.check_number(&block.header, number)?;
            let shown = block.examine(self.chain_id, |address| self.watch.covers(address, number));
            Ok(Examined { block, shown })
        });
        blocks.collect()
    }

    /// Adds the receipts and the token logs of consecutive blocks.
    pub(super) fn records(&self, source: &Source, blocks: &[Examined]) -> anyhow::Result<Vec<Records>> {
        let changed = || changed(source);
        let calls = blocks.iter().flat_map(|block| &block.shown).filter_map(|shown| match shown {
            Shown::Transaction(signed) => Some(("eth_getTransactionReceipt", json!([signed.transaction.to_string()]))),
            _ => None,
        });
        let mut receipts = source.endpoint.batch::<Receipt>(&calls.collect::<Vec<_>>())?.into_iter();
        let mut all = Vec::new();
        for Examined { block, shown } in blocks {
            let uses = shown.iter().map(|shown| {
                let (signed, kind) = match shown {
                    Shown::Transaction(signed) => {
                        let Receipt { block_hash, execution, .. } = receipts.next().with_context(changed)??;
                        ensure!(block_hash == block.header.hash, changed());
                        (signed, UseKind::Transaction { digest: signed.digest, execution })
                    }
                    Shown::Authorization(signed) => (signed, UseKind::Authorization { digest: signed.digest }),
                    Shown::Unverified { address, nonce, transaction, reason } => {
                        let kind = UseKind::Unverified { reason: reason.clone() };
                        return Ok(Use { address: *address, nonce: *nonce, transaction: *transaction, kind });
                    }
                };
                Ok(Use { address: signed.signer, nonce: Some(signed.nonce), transaction: signed.transaction, kind })
            });
            all.push(Records { uses: uses.collect::<anyhow::Result<_>>()?, tokens: Vec::new() });
        }
        for log in self.token_logs(source, blocks)? {
            let found = blocks.iter().zip(&mut all).find(|(examined, _)| examined.block.header.hash == log.block_hash);
            let (Examined { block, .. }, records) = found.with_context(changed)?;
            self.add_log(block, &log, &mut records.tokens);
        }
        // A direct `transfer` by the owner is judged by its signature, and changes no allowance.
        let is_own_transfer = |one: &TokenActivity| {
            let is_transfer = |event: &TokenEvent| matches!(event, TokenEvent::Transfer { .. });
            one.sender == one.owner && one.callee == one.token && one.events.iter().all(is_transfer)
        };
        all.iter_mut().for_each(|records| records.tokens.retain(|one| !is_own_transfer(one)));
        Ok(all)
    }

    /// The logs of listed tokens, about any owner. No endpoint accepts a filter with 100,000 owners.
    fn token_logs(&self, source: &Source, blocks: &[Examined]) -> anyhow::Result<Vec<Log>> {
        let (Some(first), Some(last), false) = (blocks.first(), blocks.last(), self.watch.tokens.is_empty()) else {
            return Ok(Vec::new());
        };
        let tokens: Vec<_> = self.watch.tokens.keys().map(|token| format!("{token:#x}")).collect();
        let filter = json!({ "address": tokens, "topics": [TOKEN_TOPICS.map(|topic| topic.to_string())] });
        let numbers = first.block.header.number..=last.block.header.number;
        let mut logs = match evm::logs::<Log>(&source.endpoint, &filter, numbers) {
            // Anybody can fill one block with more logs of a token than an endpoint returns at once.
            Err(error) if error.kind == Kind::TooLarge && blocks.len() == 1 => logs_of_receipts(source, &first.block)?,
            Err(error) if error.kind == Kind::TooLarge => {
                let each = blocks.chunks(1).map(|block| self.token_logs(source, block));
                each.collect::<anyhow::Result<Vec<_>>>()?.concat()
            }
            logs => logs?,
        };
        logs.sort_by_key(|log| log.index);
        Ok(logs)
    }

    fn add_log(&self, block: &Block, log: &Log, activities: &mut Vec<TokenActivity>) {
        let (token, transaction) = (log.contract, log.transaction);
        let Some((owner, event)) = log.token_event() else { return };
        // Anybody can cause a transfer of zero from any address.
        let is_empty = matches!(event, TokenEvent::Transfer { amount, .. } if amount == U256::ZERO);
        if is_empty || !self.watch.covers(&owner, block.header.number) || !self.watch.tokens.contains_key(&token) {
            return;
        }
        let mut of_transaction = activities.iter_mut().rev().take_while(|one| one.transaction == transaction);
        match of_transaction.find(|one| (one.token, one.owner) == (token, owner)) {
            Some(activity) => activity.events.push(event),
            None => {
                let (sender, callee) = block.parties(transaction);
                activities.push(TokenActivity { token, owner, transaction, sender, callee, events: vec![event] });
            }
        }
    }
}

/// All logs of a block, from the receipts of its transactions.
fn logs_of_receipts(source: &Source, block: &Block) -> anyhow::Result<Vec<Log>> {
    #[derive(Deserialize)]
    struct Logs {
        #[serde(rename = "blockHash", with = "text")]
        block_hash: B256,
        logs: Vec<Log>,
    }
    let call = |hash: B256| ("eth_getTransactionReceipt", json!([hash.to_string()]));
    let calls: Vec<_> = block.transaction_hashes()?.into_iter().map(call).collect();
    let mut all = Vec::new();
    for receipt in source.endpoint.batch::<Logs>(&calls)? {
        let Logs { block_hash, logs } = receipt?;
        ensure!(block_hash == block.header.hash, changed(source));
        all.extend(logs);
    }
    Ok(all)
}

fn changed(source: &Source) -> String {
    format!(
        "endpoint `{}` returned a receipt or a log that is not of its own block; this is temporary if the chain was \
         being reorganised",
        source.name()
    )
}
