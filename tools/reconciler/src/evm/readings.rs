//! Stores the history of each balance: what blocks have moved, and what has been read.
//!
//! A *reading* is stored only if the balance has changed or should have changed, so unused addresses cost nothing here.

use super::agree::KEPT_BLOCKS;
use super::books::Books;
use super::flows::{Account, AccountFlow};
use super::lanes::Lane;
use super::records::Records;
use super::store::{Int, Store, address, json, number};
use alloy_primitives::{B256, U256};
use rusqlite::types::{FromSql, FromSqlError, FromSqlResult, ToSqlOutput, ValueRef};
use rusqlite::{Row, ToSql, params};
use std::collections::BTreeMap;
use tally_settlement::evm::Flow;

/// The mark that is 1 if a reading was dropped unchecked since the balances were last read.
pub(super) const READINGS_DROPPED: &str = "readings dropped";

#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub(super) account: Account,
    pub(super) block: u64,
    pub(super) hash: B256,
    pub(super) amount: U256,
}

/// The state of a reading, in the column `is_checked`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    Due = 0,
    Done = 1,
    /// A rescan may still find flows, but the known ones explain it exactly.
    AddsUp = 2,
    /// A rescan may still find the flows that explain it.
    Postponed = 3,
}

impl ToSql for Check {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok((*self as i64).into())
    }
}

impl FromSql for Check {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        let number = value.as_i64()?;
        let mut all = [Self::Due, Self::Done, Self::AddsUp, Self::Postponed].into_iter();
        all.find(|check| *check as i64 == number).ok_or(FromSqlError::OutOfRange(number))
    }
}

/// The flows of the blocks that are not final, by account and block.
pub(super) type RecentFlows = BTreeMap<(Account, u64), Flow>;

pub(super) fn read_reading(row: &Row<'_>) -> anyhow::Result<Reading> {
    Ok(Reading {
        account: Account { asset: address(row, "asset")?, address: address(row, "address")? },
        block: number(row, "block")?,
        hash: B256::new(row.get("hash")?),
        amount: U256::from_be_bytes::<32>(row.get("amount")?),
    })
}

impl Store<'_> {
    /// Stores the flows of a final block. A rescan can only add to them, because it may lack the block's traces.
    pub(super) fn put_flows(self, block: u64, flows: &[AccountFlow]) -> anyhow::Result<()> {
        for (account, flow) in flows {
            let known = self.flows_between(*account, block.saturating_sub(1), block, &RecentFlows::new())?;
            let body = serde_json::to_string(&known.into_values().fold(*flow, Flow::at_least))?;
            let row = params![account.asset.as_slice(), account.address.as_slice(), Int(block), body];
            self.run("INSERT OR REPLACE INTO evm_flows VALUES (?1, ?2, ?3, ?4, ?5)", row)?;
        }
        Ok(())
    }

    /// The flows that any endpoint shows in blocks that are not final. All show the same ones up to the common block.
    pub(super) fn recent_flows(self) -> anyhow::Result<RecentFlows> {
        let query =
            "SELECT number, records FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND number > ?3 AND records != ''";
        let blocks = self.rows(query, params![Lane::Tip, Int(self.final_block()?)], |row| {
            let block = number(row, "number")?;
            Ok(json::<Records>(row, "records")?.flows.into_iter().map(move |(account, flow)| ((account, block), flow)))
        })?;
        Ok(blocks.into_iter().flatten().collect())
    }

    pub(super) fn final_block(self) -> anyhow::Result<u64> {
        Ok(self.lane(Lane::Tip)?.map_or(0, |tip| tip.agreed))
    }

    /// An account's flows by block. `after` must not exceed `last`.
    pub(super) fn flows_between(
        self,
        account: Account,
        after: u64,
        last: u64,
        recent: &RecentFlows,
    ) -> anyhow::Result<BTreeMap<u64, Flow>> {
        let query = "SELECT block, body FROM evm_flows
                     WHERE chain = ?1 AND asset = ?2 AND address = ?3 AND block > ?4 AND block <= ?5";
        let params = params![account.asset.as_slice(), account.address.as_slice(), Int(after), Int(last)];
        let stored = self.rows(query, params, |row| Ok((number(row, "block")?, json(row, "body")?)))?;
        let recent = recent.range((account, after + 1)..(account, last + 1)).map(|((_, block), flow)| (*block, *flow));
        Ok(recent.chain(stored).collect())
    }

    /// Stores a reading, unless it says nothing new.
    pub(super) fn put_reading(self, reading: Reading, books: &Books, recent: &RecentFlows) -> anyhow::Result<()> {
        let Reading { account, block, hash, amount } = reading;
        let last = self.reading_before(account, block + 1)?;
        let since = last.map_or(0, |last| last.block);
        // A deposit can vanish before it is final, which leaves the balance as it was.
        let has_moved = !self.flows_between(account, since, block, recent)?.is_empty();
        let is_unchanged = !has_moved && amount == last.map_or(U256::ZERO, |last| last.amount);
        if is_unchanged && amount.is_zero() {
            return Ok(());
        }

        let Some(book) = books.of_account(self, account)?.filter(|book| book.flows_after <= block) else {
            return Ok(());
        };
        // Dividing a period that has been checked would report its increase again.
        if (is_unchanged && book.flows_after <= since) || self.is_checked_from(account, block + 1)? {
            return Ok(());
        }

        let amount = amount.to_be_bytes::<32>();
        let row = params![account.asset.as_slice(), account.address.as_slice(), Int(block), hash.0, amount, Check::Due];
        self.run("INSERT OR REPLACE INTO evm_readings VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)", row).map(drop)
    }

    pub(super) fn reading_before(self, account: Account, block: u64) -> anyhow::Result<Option<Reading>> {
        let query = "SELECT * FROM evm_readings WHERE chain = ?1 AND asset = ?2 AND address = ?3 AND block < ?4
                     ORDER BY block DESC LIMIT 1";
        let params = params![account.asset.as_slice(), account.address.as_slice(), Int(block)];
        Ok(self.rows(query, params, read_reading)?.pop())
    }

    /// Whether a reading of this block or a later one has been checked.
    pub(super) fn is_checked_from(self, account: Account, block: u64) -> anyhow::Result<bool> {
        // The plus sign keeps SQLite from the index of all checked readings.
        let query = "SELECT 1 FROM evm_readings
                     WHERE chain = ?1 AND asset = ?2 AND address = ?3 AND block >= ?4 AND +is_checked = ?5 LIMIT 1";
        let params = params![account.asset.as_slice(), account.address.as_slice(), Int(block), Check::Done];
        Ok(self.value::<bool>(query, params)?.is_some())
    }

    pub(super) fn are_readings_checked(self, up_to: u64) -> anyhow::Result<bool> {
        let query = "SELECT 1 FROM evm_readings WHERE chain = ?1 AND is_checked = ?2 AND block <= ?3 LIMIT 1";
        let due = self.value::<bool>(query, params![Check::Due, Int(up_to)])?;
        Ok(due.is_none() && self.mark(READINGS_DROPPED)? != Some(1))
    }

    /// Applies a statement without a condition to an account's rows whose block has this relation to `block`.
    pub(super) fn change_account(
        self,
        statement: &str,
        account: Account,
        relation: &str,
        block: u64,
    ) -> anyhow::Result<()> {
        let statement = format!("{statement} WHERE chain = ?1 AND asset = ?2 AND address = ?3 AND block {relation} ?4");
        self.run(&statement, params![account.asset.as_slice(), account.address.as_slice(), Int(block)]).map(drop)
    }

    /// Deletes the history that no reorganisation can need any more.
    pub(super) fn prune_account(self, account: Account, finished: u64) -> anyhow::Result<()> {
        let Some(kept) = self.reading_before(account, finished.saturating_sub(KEPT_BLOCKS))? else { return Ok(()) };
        self.change_account("DELETE FROM evm_readings", account, "<", kept.block)?;
        self.change_account("DELETE FROM evm_flows", account, "<=", kept.block)
    }
}
