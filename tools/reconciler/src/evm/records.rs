//! Reads what an endpoint shows about watched addresses in a range of blocks.

use super::Scan;
use super::coins::COIN_LOGGER;
use super::flows::{AccountFlow, Arrival, Flows};
use super::heads::{GET_BLOCK, Source};
use super::receipts::{self, Receipts, changed, is_misplaced, logs_of_receipts};
use super::store::{self, Int, Store};
use crate::config::CoinSource;
use crate::model::FindingKind;
use alloy_primitives::{Address, B256, U256};
use anyhow::{Context as _, ensure};
use rusqlite::params;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, HashSet};
use std::ops::RangeInclusive;
use tally_chain_rpc::Kind;
use tally_chain_rpc::evm::{self, Quantity};
use tally_settlement::evm::{Block, Deposit, Execution, Log, Shown, TOKEN_TOPICS, TokenActivity, TokenEvent, text};

/// What one block contains about watched addresses. Honest endpoints produce the same records.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Records {
    pub(super) uses: Vec<Use>,
    pub(super) tokens: Vec<TokenActivity>,
    #[serde(default)]
    pub(super) flows: Vec<AccountFlow>,
    #[serde(default)]
    pub(super) arrivals: Vec<Arrival>,
    /// Deposits that the block lists, although their receipts are of another block.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) misplaced: Vec<Deposit>,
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
        /// The first half of its signature. Release 0.3.0 has not stored it.
        #[serde(default, with = "text")]
        r: B256,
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
    deposits: Vec<Deposit>,
}

impl Examined {
    /// The transactions whose receipts are needed.
    fn transactions(&self) -> impl Iterator<Item = B256> {
        let own = self.shown.iter().filter_map(|shown| match shown {
            Shown::Transaction(signed) => Some(signed.transaction),
            _ => None,
        });
        own.chain(self.deposits.iter().map(|deposit| deposit.transaction))
    }
}

impl Store<'_> {
    /// The digest of a final transaction, if this watched address has signed it.
    pub(super) fn final_digest(self, block: u64, signer: Address, transaction: B256) -> anyhow::Result<Option<B256>> {
        let query = "SELECT body FROM evm_uses WHERE chain = ?1 AND source = '' AND block = ?2 AND address = ?3";
        let uses = self.rows(query, params![Int(block), signer.as_slice()], |row| store::json::<Use>(row, "body"))?;
        Ok(uses.iter().filter(|one| one.transaction == transaction).find_map(|one| match one.kind {
            UseKind::Transaction { digest, .. } => Some(digest),
            _ => None,
        }))
    }

    pub(super) fn put_use(self, source: &str, block: u64, one: &Use) -> anyhow::Result<()> {
        let (digest, is_transaction) = match one.kind {
            UseKind::Transaction { digest, .. } => (digest, true),
            UseKind::Authorization { digest } => (digest, false),
            UseKind::Unverified { .. } => (one.transaction, false),
        };
        let nonce = one.nonce.map(Int);
        let body = serde_json::to_string(one)?;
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
            let is_watched = |address: &Address| self.watch.covers(address, number);
            Ok(Examined {
                shown: block.examine(self.chain_id, is_watched),
                deposits: block.deposits(is_watched),
                block,
            })
        });
        blocks.collect()
    }

    /// Adds the receipts, logs and traces of consecutive blocks.
    pub(super) fn records(&self, source: &Source, blocks: &[Examined]) -> anyhow::Result<Vec<Records>> {
        let mut logs = self.token_logs(source, blocks)?;
        let is_in_blocks = |log: &Log| blocks.iter().any(|examined| examined.block.header.hash == log.block_hash);
        ensure!(logs.iter().all(is_in_blocks), changed(source));

        // A node can serve a block and its receipts before it has indexed the logs.
        let logged: HashSet<_> = logs.iter().map(|log| log.transaction).collect();
        let receipts = receipts::read(source, &self.needed_receipts(blocks, &logged))?;
        let late = receipts.values().flat_map(|receipt| &receipt.logs).filter(|log| !logged.contains(&log.transaction));
        logs.extend(late.cloned());

        // A log that an endpoint repeats must not count twice.
        logs.sort_by_key(|log| (log.block_hash, log.index, log.transaction));
        logs.dedup();
        blocks.iter().map(|block| self.records_of(source, block, &receipts, &logs)).collect()
    }

    fn needed_receipts(&self, blocks: &[Examined], logged: &HashSet<B256>) -> BTreeMap<B256, u64> {
        let mut needed = BTreeMap::new();
        for examined in blocks {
            let number = examined.block.header.number;
            let is_listed = |token: &Address| self.watch.tokens.contains_key(token);
            let mut unlogged = examined.block.token_deposits(is_listed, |payee| self.watch.covers(payee, number));
            unlogged.retain(|hash| !logged.contains(hash));
            needed.extend(examined.transactions().chain(unlogged).map(|hash| (hash, number)));
        }
        needed
    }

    /// Call this only for records that are agreed and final.
    pub(super) fn report_misplaced(&self, block: u64, records: &Records) -> anyhow::Result<()> {
        for &Deposit { to: address, transaction, .. } in &records.misplaced {
            let detail = format!(
                "block {block} lists a deposit to {address} whose receipt is of another block, so this entry was \
                 skipped; compare the endpoints with a block explorer"
            );
            self.report(FindingKind::UnverifiedActivity, address, &transaction.to_string(), Some(transaction), detail)?;
        }
        Ok(())
    }

    fn records_of(
        &self,
        source: &Source,
        examined: &Examined,
        receipts: &Receipts,
        logs: &[Log],
    ) -> anyhow::Result<Records> {
        let Examined { block, shown, deposits } = examined;
        let receipt = |hash: B256| receipts.get(&hash).context("a receipt was not read");
        let mut flows = Flows::new(self.watch, block);
        let mut uses = Vec::new();
        for shown in shown {
            let (signed, kind) = match shown {
                Shown::Transaction(signed) => {
                    let receipt = receipt(signed.transaction)?;
                    if is_misplaced(source, block, receipt)? {
                        // Only the entry in the receipt's block may account for the nonce.
                        let kind = UseKind::Unverified { reason: "its receipt is of another block".into() };
                        uses.push(Use { address: signed.signer, nonce: None, transaction: signed.transaction, kind });
                        continue;
                    }
                    flows.add_transaction(signed, receipt);
                    let execution = receipt.execution.clone();
                    (signed, UseKind::Transaction { digest: signed.digest, r: signed.r, execution })
                }
                Shown::Authorization(signed) => (signed, UseKind::Authorization { digest: signed.digest }),
                Shown::Unverified { address, nonce, transaction, reason } => {
                    let kind = UseKind::Unverified { reason: reason.clone() };
                    uses.push(Use { address: *address, nonce: *nonce, transaction: *transaction, kind });
                    continue;
                }
            };
            uses.push(Use { address: signed.signer, nonce: Some(signed.nonce), transaction: signed.transaction, kind });
        }

        let mut misplaced = Vec::new();
        for deposit in deposits {
            let receipt = receipt(deposit.transaction)?;
            if is_misplaced(source, block, receipt)? {
                misplaced.push(*deposit);
            } else {
                flows.add_deposit(deposit, receipt);
            }
        }
        for transfer in self.traced_transfers(source, block)? {
            flows.add_traced(transfer);
        }

        let mut tokens = Vec::new();
        for log in logs.iter().filter(|log| log.block_hash == block.header.hash) {
            if log.contract == COIN_LOGGER && self.reads_coins_from(CoinSource::Logs, block.header.number) {
                flows.add_coin_log(log);
            } else {
                self.add_log(block, log, &mut tokens);
                flows.add_log(log);
            }
        }

        // A direct `transfer` by the owner is judged by its signature, and changes no allowance.
        let is_own_transfer = |one: &TokenActivity| {
            let is_transfer = |event: &TokenEvent| matches!(event, TokenEvent::Transfer { .. });
            one.sender == one.owner && one.callee == one.token && one.events.iter().all(is_transfer)
        };
        tokens.retain(|one| !is_own_transfer(one));
        Ok(Records { uses, tokens, misplaced, arrivals: flows.arrivals(), flows: flows.finish() })
    }

    /// The logs of listed tokens and the coin, about any owner. No endpoint accepts a filter with 100,000 owners.
    fn token_logs(&self, source: &Source, blocks: &[Examined]) -> anyhow::Result<Vec<Log>> {
        let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else { return Ok(Vec::new()) };
        let coin = self.reads_coins_from(CoinSource::Logs, last.block.header.number).then_some(COIN_LOGGER);
        let tokens: Vec<_> = self.watch.tokens.keys().chain(&coin).map(|token| format!("{token:#x}")).collect();
        if tokens.is_empty() {
            return Ok(Vec::new());
        }

        let filter = json!({ "address": tokens, "topics": [TOKEN_TOPICS.map(|topic| topic.to_string())] });
        let numbers = first.block.header.number..=last.block.header.number;
        match evm::logs::<Log>(&source.endpoint, &filter, numbers) {
            // Anybody can fill one block with more logs of a token than an endpoint returns at once.
            Err(error) if error.kind == Kind::TooLarge && blocks.len() == 1 => {
                logs_of_receipts(source, &first.block, first.block.transaction_hashes()?)
            }
            Err(error) if error.kind == Kind::TooLarge => {
                let each = blocks.chunks(1).map(|block| self.token_logs(source, block));
                Ok(each.collect::<anyhow::Result<Vec<_>>>()?.concat())
            }
            logs => Ok(logs?),
        }
    }

    pub(super) fn add_log(&self, block: &Block, log: &Log, activities: &mut Vec<TokenActivity>) {
        let token = log.contract;
        let transaction = log.transaction;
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
