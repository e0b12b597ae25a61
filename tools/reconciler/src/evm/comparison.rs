//! Checks each reading of a balance against the one before it and the flows in between.
//!
//! Ordinary nodes have discarded the state of a final block, so balances are read and checked near the head. A
//! reorganisation has the later readings checked again, which drops those of replaced blocks.

use super::Scan;
use super::agree::KEPT_BLOCKS;
use super::flows::Account;
use super::heads::Source;
use super::lanes::Lane;
use super::readings::READINGS_DROPPED;
use super::records::Records;
use super::store::{AGREED, Int, Store, address, json, number};
use super::watch::{COIN, Key, Unit};
use crate::acceptances::Shortfall;
use crate::model::FindingKind;
use alloy_primitives::{B256, U256};
use rusqlite::{Row, params};
use std::collections::BTreeMap;
use tally_settlement::evm::{Comparison, Flow, percent};

/// The most readings that are checked in one pass and transaction, during which other chains cannot write.
const READINGS_AT_ONCE: u64 = 2_000;

struct Reading {
    account: Account,
    block: u64,
    hash: B256,
    amount: U256,
}

/// The flows of the blocks that are not final, by account and block.
type RecentFlows = BTreeMap<(Account, u64), Flow>;

fn read_reading(row: &Row<'_>) -> anyhow::Result<Reading> {
    Ok(Reading {
        account: Account { asset: address(row, "asset")?, address: address(row, "address")? },
        block: number(row, "block")?,
        hash: B256::new(row.get("hash")?),
        amount: U256::from_be_bytes::<32>(row.get("amount")?),
    })
}

impl Store<'_> {
    pub(super) fn check_books_again_after(self, block: u64) -> anyhow::Result<()> {
        let reopen = "UPDATE evm_readings SET is_checked = 0 WHERE chain = ?1 AND is_checked = 1 AND block > ?2";
        if self.run(reopen, params![Int(block)])? > 0 {
            for table in ["differences", "evm_increases", "evm_short_periods"] {
                self.run(&format!("DELETE FROM {table} WHERE chain = ?1 AND block > ?2"), params![Int(block)])?;
            }
        }
        Ok(())
    }

    /// Whether a token may have moved less in this block than it has logged.
    pub(super) fn is_short(self, account: Account, block: u64) -> anyhow::Result<bool> {
        let query = "SELECT 1 FROM evm_short_periods
                     WHERE chain = ?1 AND asset = ?2 AND address = ?3 AND block >= ?4 AND since < ?4 LIMIT 1";
        let params = params![account.asset.as_slice(), account.address.as_slice(), Int(block)];
        Ok(self.value::<bool>(query, params)?.is_some())
    }

    /// The flows that any endpoint shows in blocks that are not final. All show the same ones up to the common block.
    pub(super) fn recent_flows(self) -> anyhow::Result<RecentFlows> {
        let final_block = self.lane(Lane::Tip)?.map_or(0, |tip| tip.agreed);
        let query =
            "SELECT number, records FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND number > ?3 AND records != ''";
        let blocks = self.rows(query, params![Lane::Tip, Int(final_block)], |row| {
            let block = number(row, "number")?;
            Ok(json::<Records>(row, "records")?.flows.into_iter().map(move |(account, flow)| ((account, block), flow)))
        })?;
        Ok(blocks.into_iter().flatten().collect())
    }

    fn reading_before(self, account: Account, block: u64) -> anyhow::Result<Option<Reading>> {
        let query = "SELECT * FROM evm_readings WHERE chain = ?1 AND asset = ?2 AND address = ?3 AND block < ?4
                     ORDER BY block DESC LIMIT 1";
        let params = params![account.asset.as_slice(), account.address.as_slice(), Int(block)];
        Ok(self.rows(query, params, read_reading)?.pop())
    }

    /// Applies a statement without a condition to an account's rows whose block has this relation to `block`.
    fn change_account(self, statement: &str, account: Account, relation: &str, block: u64) -> anyhow::Result<()> {
        let statement = format!("{statement} WHERE chain = ?1 AND asset = ?2 AND address = ?3 AND block {relation} ?4");
        self.run(&statement, params![account.asset.as_slice(), account.address.as_slice(), Int(block)]).map(drop)
    }

    /// Deletes the history that no reorganisation can need any more.
    fn prune_account(self, account: Account, finished: u64) -> anyhow::Result<()> {
        let Some(kept) = self.reading_before(account, finished.saturating_sub(KEPT_BLOCKS))? else { return Ok(()) };
        self.change_account("DELETE FROM evm_readings", account, "<", kept.block)?;
        self.change_account("DELETE FROM evm_flows", account, "<=", kept.block)
    }
}

impl Scan<'_> {
    /// `common` is the last block that all endpoints have shown alike. Returns 1 if work remains, and otherwise 0.
    pub(super) fn check_books(&self, common: u64) -> anyhow::Result<u64> {
        let query = "SELECT * FROM evm_readings INDEXED BY evm_readings_by_block
                     WHERE chain = ?1 AND is_checked = 0 AND block <= ?2 ORDER BY block LIMIT ?3";
        let due = self.store.rows(query, params![Int(common), Int(READINGS_AT_ONCE)], read_reading)?;
        let Some(source) = self.sources.first().filter(|_| !due.is_empty()) else { return Ok(0) };
        let final_block = self.store.lane(Lane::Tip)?.map_or(0, |tip| tip.agreed);
        let recent = self.store.recent_flows()?;
        for readings in due.chunk_by(|one, next| one.block == next.block) {
            let Some(&Reading { block, .. }) = readings.first() else { continue };
            let hash = self.scanned_hash(source, block)?;
            self.store.atomically(|| {
                if readings.iter().any(|reading| reading.hash != hash) {
                    self.store.set_mark(READINGS_DROPPED, 1)?;
                }
                for reading @ &Reading { account, .. } in readings {
                    let key = self.watch.key_of(&account.address).filter(|key| key.start <= block);
                    if let Some((key, unit)) = key.zip(self.watch.unit(account.asset)).filter(|_| reading.hash == hash)
                    {
                        self.check_reading(reading, key, unit, &recent)?;
                        self.store.change_account("UPDATE evm_readings SET is_checked = 1", account, "=", block)?;
                        self.store.prune_account(account, final_block.min(block))?;
                    } else {
                        self.store.change_account("DELETE FROM evm_readings", account, "=", block)?;
                    }
                }
                Ok(())
            })?;
        }
        Ok(u64::from(due.len() as u64 == READINGS_AT_ONCE))
    }

    fn scanned_hash(&self, source: &Source, block: u64) -> anyhow::Result<B256> {
        match self.store.block(Lane::Tip, source.name(), block)?.or(self.store.block(Lane::Tip, AGREED, block)?) {
            Some(stored) => Ok(stored.hash),
            // Only a block that has long been final is not stored.
            None => Ok(source.header(block)?.hash),
        }
    }

    fn check_reading(&self, reading: &Reading, key: &Key, unit: &Unit, recent: &RecentFlows) -> anyhow::Result<()> {
        let Reading { account, block, amount, .. } = *reading;
        let Account { asset, address } = account;
        let previous = self.store.reading_before(account, block)?.filter(|previous| previous.block >= key.start);
        let since = previous.as_ref().map_or(key.start, |previous| previous.block);
        let opening = previous.as_ref().map_or(U256::ZERO, |previous| previous.amount);
        let flows = self.flows_between(account, since, block, recent)?;
        let has_logs = asset != COIN && !flows.is_empty();
        let Comparison { missing, surplus, peak } = Comparison::new(opening, flows, amount);
        let list = |sign: &str, amount: U256| {
            let row =
                params![address.to_string(), unit.symbol, sign, key.name.as_str(), Int(block), unit.whole(amount)];
            self.store.run("INSERT OR REPLACE INTO differences VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)", row).map(drop)
        };
        // What an address holds at the opening is not an increase.
        let opened = "SELECT block < ?4 FROM evm_openings WHERE chain = ?1 AND key = ?2 AND asset = ?3";
        if !surplus.is_zero()
            && self.store.value(opened, params![key.name.as_str(), asset.as_slice(), Int(block)])? == Some(true)
        {
            list("+", surplus)?;
            if let Some(increase) = self.increase(account, surplus, block)? {
                let row = params![Int(block), serde_json::to_string(&increase)?];
                self.store.run("INSERT INTO evm_increases VALUES (?1, ?2, ?3)", row)?;
            }
        }
        if missing.is_zero() {
            return Ok(());
        }
        if has_logs {
            let row = params![asset.as_slice(), address.as_slice(), Int(block), Int(since)];
            self.store.run("INSERT OR REPLACE INTO evm_short_periods VALUES (?1, ?2, ?3, ?4, ?5)", row)?;
        }
        let shortfall = Shortfall { chain: self.store.chain, asset: &unit.symbol, percent: percent(missing, peak) };
        if shortfall.acceptance(self.store.db)?.is_some() {
            return list("-", missing);
        }
        let detail = format!(
            "{address} holds {} at block {block}, which is {} ({} %) less than the transactions and logs after block \
             {since} explain; look the address up in a block explorer",
            unit.text(amount),
            unit.text(missing),
            shortfall.percent
        );
        let cause = format!("{asset} {since} {missing}");
        shortfall.report(self.store.db, &self.finding(FindingKind::BalanceShortfall, address, &cause, None, detail))
    }

    fn flows_between(
        &self,
        account: Account,
        after: u64,
        last: u64,
        recent: &RecentFlows,
    ) -> anyhow::Result<Vec<Flow>> {
        let query = "SELECT body FROM evm_flows
                     WHERE chain = ?1 AND asset = ?2 AND address = ?3 AND block > ?4 AND block <= ?5 ORDER BY block";
        let params = params![account.asset.as_slice(), account.address.as_slice(), Int(after), Int(last)];
        let mut flows: Vec<Flow> = self.store.rows(query, params, |row| json(row, "body"))?;
        flows.extend(recent.range((account, after + 1)..(account, last + 1)).map(|(_, flow)| *flow));
        Ok(flows)
    }
}
