//! Carries the books over changes of the configuration and of the bundle. The callers hold a transaction.

use super::books::{Book, Opening};
use super::flows::Account;
use super::lanes::Lane;
use super::readings::Check;
use super::store::{Store, address};
use super::watch::Unit;
use crate::config::KeyOnChain;
use crate::declared::{intersect, subtract};
use crate::model::{Finding, FindingKind};
use crate::{deposits, state};
use alloy_primitives::Address;
use rusqlite::params;
use std::collections::BTreeMap;

impl Store<'_> {
    /// Takes from the books what is no longer watched, or no longer a customer's. If it returns, it gets a new book.
    pub(super) fn trim_books(self, keys: &[KeyOnChain], assets: &BTreeMap<Address, Unit>) -> anyhow::Result<()> {
        for book in self.books()?.0 {
            let Some((key, unit)) = keys.iter().find(|key| key.name == book.key).zip(assets.get(&book.asset)) else {
                self.remove_book(&book)?;
                continue;
            };

            let customers = book.customers.as_ref().map(|ranges| intersect(ranges, &key.deposits));
            if customers.as_ref().is_some_and(Vec::is_empty) {
                self.remove_book(&book)?;
            } else if customers != book.customers || unit.symbol != book.symbol {
                self.put_book(&Book { customers, symbol: unit.symbol.clone(), ..book })?;
            }
        }
        Ok(())
    }

    /// Begins the books that a key lacks. All of its addresses must have been derived.
    pub(super) fn add_books(self, key: &KeyOnChain, assets: &BTreeMap<Address, Unit>) -> anyhow::Result<()> {
        let books = self.books()?;
        for (asset, unit) in assets {
            let existing = || books.of_asset(*asset).filter(|book| book.key == key.name);
            let new = || Book::new(&key.name, *asset, &unit.symbol, key.starting_block);
            if existing().all(Book::has_customers) {
                self.begin_book(&new())?;
            }

            let covered: Vec<_> = existing().filter_map(|book| book.customers.clone()).flatten().collect();
            let added = subtract(&key.deposits, &covered);
            if !added.is_empty() {
                self.begin_book(&Book { customers: Some(added), ..new() })?;
            }
        }
        Ok(())
    }

    /// Earlier readings are dropped, because the flows between them may be missing, or their increases unreported.
    fn begin_book(self, book: &Book) -> anyhow::Result<()> {
        self.revise_book(book)?;
        for account in self.accounts_with_readings(book)? {
            self.change_account("DELETE FROM evm_readings", account, ">=", 0)?;
            self.change_account("DELETE FROM evm_surpluses", account, ">", book.start)?;
        }
        self.rescan_after(book.start)
    }

    /// Has the opening balances of a key's new addresses read. New customers' paths get a new book instead.
    pub(super) fn reopen_own_books(self, key: &KeyOnChain) -> anyhow::Result<()> {
        let mut own = self.books()?.0.into_iter().filter(|book| book.key == key.name && !book.has_customers());
        own.try_for_each(|book| self.revise_book(&Book { opening: Opening::Due, first_read: None, ..book }))
    }

    /// Takes up a key's new starting block, before the lanes do. A book that is removed here is begun again.
    pub(super) fn move_start(self, key: &KeyOnChain) -> anyhow::Result<()> {
        let start = key.starting_block;
        let final_block = self.final_block()?;
        let rescanned = self.lane(Lane::Past)?.map_or(final_block, |past| past.agreed);
        for book in self.books()?.0.into_iter().filter(|book| book.key == key.name) {
            let scanned = book.flows_after.max(if book.is_scanned { final_block } else { rescanned });
            if !book.has_customers() || start < book.flows_after {
                self.remove_book(&book)?;
            } else if start > scanned {
                self.report_skipped(key, scanned, final_block)?;
                self.skip_blocks(book, scanned, start)?;
            }
        }
        Ok(())
    }

    /// The balances at `start` then show what has arrived in the skipped blocks, and is still there.
    fn skip_blocks(self, book: Book, scanned: u64, start: u64) -> anyhow::Result<()> {
        for account in self.accounts_with_readings(&book)? {
            self.change_account("DELETE FROM evm_readings", account, ">", scanned)?;
            self.change_account("DELETE FROM evm_surpluses", account, ">", scanned)?;
        }

        // If the earlier starting block was never opened, it was most likely a mistake.
        let first_start =
            if book.opening == Opening::Due && book.start == book.flows_after { start } else { book.start };
        let reopened = Book { start: first_start, flows_after: start, opening: Opening::Due, first_read: None, ..book };
        self.revise_book(&reopened)
    }

    fn report_skipped(self, key: &KeyOnChain, scanned: u64, final_block: u64) -> anyhow::Result<()> {
        let KeyOnChain { name, starting_block, .. } = key;
        for seen in deposits::pending(self.db, self.chain)? {
            if seen.key == *name && (final_block + 1..=*starting_block).contains(&seen.block) {
                deposits::remove(self.db, &seen)?;
            }
        }

        let finding = Finding {
            kind: FindingKind::UncertainDeposits,
            subject: format!("{} {name} skipped {scanned} {starting_block}", self.chain),
            keys: vec![name.clone()],
            chain: self.chain.into(),
            transaction: String::new(),
            detail: format!(
                "the starting block was moved to {starting_block}, but the scan had only finished block {scanned}, so \
                 deposits in between may have no event; move it back, or look them up in a block explorer"
            ),
        };
        state::record_finding(self.db, &finding)
    }

    /// Once no rescan is left, has the readings checked that have waited for it.
    pub(super) fn finish_rescan(self) -> anyhow::Result<()> {
        if self.lane(Lane::Past)?.is_some() {
            return Ok(());
        }

        for book in self.books()?.0.into_iter().filter(|book| !book.is_scanned) {
            self.revise_book(&Book { is_scanned: true, ..book })?;
        }
        let reopen = "UPDATE evm_readings SET is_checked = ?2 WHERE chain = ?1 AND is_checked IN (?3, ?4)";
        self.run(reopen, params![Check::Due, Check::AddsUp, Check::Postponed]).map(drop)
    }

    fn accounts_with_readings(self, book: &Book) -> anyhow::Result<Vec<Account>> {
        let books = self.books()?;
        let query = "SELECT DISTINCT address FROM evm_readings WHERE chain = ?1 AND asset = ?2";
        let accounts = self.rows(query, params![book.asset.as_slice()], |row| {
            let account = Account { asset: book.asset, address: address(row, "address")? };
            let found = books.of_account(self, account)?;
            // An address without a book may be one of this key's that the logs will name again.
            let is_in_book = found.is_none_or(|found| found.key == book.key && found.customers == book.customers);
            Ok(is_in_book.then_some(account))
        })?;
        Ok(accounts.into_iter().flatten().collect())
    }
}
