//! Checks each reading of a balance against the one before it and the flows in between.
//!
//! Ordinary nodes have discarded the state of a final block, so balances are read and checked near the head. A
//! reorganisation has the later readings checked again, which drops those of replaced blocks.

use super::Scan;
use super::books::{Book, Books, Opening};
use super::flows::Account;
use super::increases::{Origin, Surplus};
use super::lanes::Lane;
use super::readings::{Check, READINGS_DROPPED, Reading, RecentFlows, read_reading};
use super::store::{Int, Store};
use super::view::View;
use super::watch::Unit;
use crate::acceptances::Shortfall;
use crate::model::FindingKind;
use alloy_primitives::{B256, U256};
use rusqlite::params;
use std::ops::RangeInclusive;
use tally_settlement::evm::{Comparison, percent};

/// The most readings that are checked in one pass and transaction, during which other chains cannot write.
const READINGS_AT_ONCE: u64 = 2_000;

/// The blocks between a reading and the one before it.
struct Period<'a> {
    book: &'a Book,
    unit: &'a Unit,
    since: u64,
    end: Reading,
    /// The first block with a flow.
    first_flow: Option<u64>,
    comparison: Comparison,
}

impl Store<'_> {
    /// Final blocks are exempt until they are undone, because their increases have been reported.
    pub(super) fn check_books_again_after(self, block: u64) -> anyhow::Result<()> {
        let block = Int(block.max(self.final_block()?));
        let reopen = "UPDATE evm_readings SET is_checked = ?3
                      WHERE chain = ?1 AND is_checked IN (?4, ?5, ?6) AND block > ?2";
        self.run(reopen, params![block, Check::Due, Check::Done, Check::AddsUp, Check::Postponed])?;
        for table in ["differences", "evm_surpluses", "evm_short_periods"] {
            self.run(&format!("DELETE FROM {table} WHERE chain = ?1 AND block > ?2"), params![block])?;
        }
        Ok(())
    }

    /// Whether less may have arrived in one of these blocks than it shows.
    pub(super) fn is_short(self, account: Account, blocks: RangeInclusive<u64>) -> anyhow::Result<bool> {
        let query = "SELECT 1 FROM evm_short_periods
                     WHERE chain = ?1 AND asset = ?2 AND address = ?3 AND block >= ?4 AND since < ?5 LIMIT 1";
        let params =
            params![account.asset.as_slice(), account.address.as_slice(), Int(*blocks.start()), Int(*blocks.end())];
        Ok(self.value::<bool>(query, params)?.is_some())
    }

    /// Drops the readings of a block that was replaced by the one with this hash.
    fn drop_replaced(self, block: u64, hash: B256) -> anyhow::Result<()> {
        let delete = "DELETE FROM evm_readings INDEXED BY evm_readings_by_block
                      WHERE chain = ?1 AND is_checked = ?2 AND block = ?3 AND hash != ?4";
        if self.run(delete, params![Check::Due, Int(block), hash.0])? > 0 {
            self.set_mark(READINGS_DROPPED, 1)?;
            self.forget_first_reading(|book| book.first_read.is_none_or(|first| block <= first))?;
        }
        Ok(())
    }

    /// The first readings that are due, up to a block.
    fn due_readings(self, last: u64, limit: u64) -> anyhow::Result<Vec<Reading>> {
        let query = "SELECT * FROM evm_readings INDEXED BY evm_readings_by_block
                     WHERE chain = ?1 AND is_checked = ?2 AND block <= ?3 ORDER BY block LIMIT ?4";
        self.rows(query, params![Check::Due, Int(last), Int(limit)], read_reading)
    }
}

impl Scan<'_> {
    /// `common` is the last block that the endpoints have shown alike. Returns 1 if work remains, and otherwise 0.
    pub(super) fn check_books(&self, common: u64) -> anyhow::Result<u64> {
        let due = self.store.due_readings(common, READINGS_AT_ONCE)?;
        if due.is_empty() {
            return Ok(0);
        }

        let recent = self.store.recent_flows()?;
        for readings in due.chunk_by(|one, next| one.block == next.block) {
            let Some(&Reading { block, .. }) = readings.first() else { continue };
            let hash = self.scanned_hash(block)?;
            let is_in_order = self.store.atomically(|| {
                self.store.drop_replaced(block, hash)?;
                // The other thread may have stored an earlier reading meanwhile.
                let readings = self.store.due_readings(block, READINGS_AT_ONCE)?;
                if readings.iter().any(|reading| reading.block < block) {
                    return Ok(false);
                }
                let books = self.store.books()?;
                readings.into_iter().try_for_each(|reading| self.check_reading(reading, &books, &recent))?;
                Ok(true)
            })?;
            if !is_in_order {
                return Ok(1);
            }
        }
        Ok(u64::from(due.len() as u64 == READINGS_AT_ONCE))
    }

    pub(super) fn scanned_hash(&self, block: u64) -> anyhow::Result<B256> {
        let query = "SELECT hash FROM evm_blocks INDEXED BY evm_blocks_by_number
                     WHERE chain = ?1 AND lane = ?2 AND number = ?3 AND (source = '' OR number > ?4) LIMIT 1";
        match self.store.value(query, params![Lane::Tip, Int(block), Int(self.store.final_block()?)])? {
            Some(hash) => Ok(B256::new(hash)),
            // Only a block that has long been final is not stored.
            None => Ok(View::at(self.sources, self.quorum, block)?.block.hash),
        }
    }

    fn check_reading(&self, reading: Reading, books: &Books, recent: &RecentFlows) -> anyhow::Result<()> {
        let Reading { account, block, .. } = reading;
        let book = books.of_account(self.store, account)?.filter(|book| book.start <= block);
        let Some((book, unit)) = book.zip(self.watch.unit(account.asset)) else {
            return self.store.change_account("DELETE FROM evm_readings", account, "=", block);
        };

        let period = self.period(reading, book, unit, recent)?;
        // The key's own book gains addresses without being begun again, so any rescan may add to it.
        let has_all_flows = (book.has_customers() && book.is_scanned) || self.store.lane(Lane::Past)?.is_none();
        let check = if has_all_flows {
            self.record_surplus(&period)?;
            self.record_shortfall(&period)?;
            self.store.prune_account(account, self.store.final_block()?.min(block))?;
            Check::Done
        } else if period.comparison.missing.is_zero() && period.comparison.surplus.is_zero() {
            Check::AddsUp
        } else {
            Check::Postponed
        };
        self.store.change_account(&format!("UPDATE evm_readings SET is_checked = {}", check as u8), account, "=", block)
    }

    fn period<'a>(
        &self,
        end: Reading,
        book: &'a Book,
        unit: &'a Unit,
        recent: &RecentFlows,
    ) -> anyhow::Result<Period<'a>> {
        // A balance from before skipped blocks says nothing about the blocks after them.
        let earliest = if end.block > book.flows_after { book.flows_after } else { book.start };
        let previous = self.store.reading_before(end.account, end.block)?.filter(|one| one.block >= earliest);
        let since = previous.map_or(earliest, |previous| previous.block);
        let opening = previous.map_or(U256::ZERO, |previous| previous.amount);

        let flows = self.store.flows_between(end.account, since, end.block, recent)?;
        let first_flow = flows.keys().next().copied();
        let comparison = Comparison::new(opening, flows.into_values(), end.amount);
        Ok(Period { book, unit, since, end, first_flow, comparison })
    }

    fn record_surplus(&self, period: &Period<'_>) -> anyhow::Result<()> {
        let Period { book, since, end: Reading { account, block, .. }, .. } = *period;
        let units = period.comparison.surplus;
        if units.is_zero() || block == book.start {
            return Ok(());
        }

        let origin = period.origin();
        if origin != Origin::MaybeOpening {
            self.list_difference(period, "+", units)?;
        }
        if book.has_customers() {
            self.store.put_surplus(&Surplus { account, since, block, units, origin })?;
        }
        Ok(())
    }

    fn record_shortfall(&self, period: &Period<'_>) -> anyhow::Result<()> {
        let Period { book, unit, since, end: Reading { account, block, amount, .. }, .. } = *period;
        let Account { asset, address } = account;
        let Comparison { missing, peak, .. } = period.comparison;
        if missing.is_zero() || block <= book.flows_after {
            return Ok(());
        }

        if book.has_customers() {
            let row = params![asset.as_slice(), address.as_slice(), Int(block), Int(since)];
            self.store.run("INSERT OR REPLACE INTO evm_short_periods VALUES (?1, ?2, ?3, ?4, ?5)", row)?;
        }
        let shortfall = Shortfall { chain: self.store.chain, asset: &unit.symbol, percent: percent(missing, peak) };
        if shortfall.acceptance(self.store.db)?.is_some() {
            return self.list_difference(period, "-", missing);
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

    fn list_difference(&self, period: &Period<'_>, sign: &str, amount: U256) -> anyhow::Result<()> {
        let Period { book, unit, end, .. } = period;
        let address = end.account.address.to_string();
        let row = params![address, unit.symbol, sign, book.key.as_str(), Int(end.block), unit.whole(amount)];
        self.store.run("INSERT OR REPLACE INTO differences VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)", row).map(drop)
    }
}

impl Period<'_> {
    fn origin(&self) -> Origin {
        // The first reading has not seen funds that had already left again.
        let first_sign = self.first_flow.unwrap_or(self.end.block);
        let is_opening_missing = matches!(self.book.opening, Opening::Missing { .. });
        if self.book.first_read.is_some_and(|first_read| first_read < first_sign) {
            Origin::New
        } else if is_opening_missing && self.since == self.book.flows_after {
            Origin::MaybeOpening
        } else {
            Origin::MaybeReported
        }
    }
}
