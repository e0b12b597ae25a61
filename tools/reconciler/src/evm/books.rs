//! Records how much is known about the history of each watched balance.
//!
//! A *book* covers one asset at some addresses of one key. The customers' paths that one change has added get a book of
//! their own, so the change leaves all other customers alone. One more book covers the key's other addresses.

use super::flows::Account;
use super::store::{self, Int, Store, json, number};
use crate::config::PathRange;
use crate::model::Unwatched;
use alloy_primitives::Address;
use rusqlite::{Connection, params};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_domain::{DerivationPath, KeyName};
use tally_settlement::evm::text;

/// The mark that counts the changes after which a reading of balances must begin again.
const REVISION: &str = "books revision";

#[derive(Serialize, Deserialize)]
pub(super) struct Book {
    /// `None` until it is stored.
    #[serde(skip)]
    pub(super) id: Option<u64>,
    pub(super) key: KeyName,
    #[serde(with = "text")]
    pub(super) asset: Address,
    pub(super) symbol: String,
    /// `None` for the addresses that are not customers'.
    pub(super) customers: Option<Vec<PathRange>>,
    /// The starting block when the book was begun. What an address held then is not an increase.
    pub(super) start: u64,
    /// The flows after this block are scanned. It is later than `start` if a new starting block has skipped some.
    pub(super) flows_after: u64,
    /// False while the rescan for this book runs.
    pub(super) is_scanned: bool,
    pub(super) opening: Opening,
    pub(super) failed_openings: u32,
    /// The block by which this state file had read every balance once. Another file may have reported earlier increases.
    pub(super) first_read: Option<u64>,
}

/// The balances at the block `flows_after`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Opening {
    Due,
    Read,
    /// They count as zero, which can hide a loss but no increase.
    Missing {
        cause: String,
    },
}

/// The books of a chain, with the customers' first.
pub(super) struct Books(pub(super) Vec<Book>);

impl Book {
    pub(super) fn new(key: &KeyName, asset: Address, symbol: &str, start: u64) -> Self {
        Self {
            id: None,
            key: key.clone(),
            asset,
            symbol: symbol.into(),
            customers: None,
            start,
            flows_after: start,
            is_scanned: false,
            opening: Opening::Due,
            failed_openings: 0,
            first_read: None,
        }
    }

    pub(super) fn has_customers(&self) -> bool {
        self.customers.is_some()
    }

    fn covers(&self, key: &KeyName, path: &DerivationPath) -> bool {
        let has_path = |ranges: &Vec<PathRange>| ranges.iter().any(|range| range.contains(path));
        self.key == *key && self.customers.as_ref().is_none_or(has_path)
    }
}

impl Books {
    pub(super) fn of_asset(&self, asset: Address) -> impl Iterator<Item = &Book> {
        self.0.iter().filter(move |book| book.asset == asset)
    }

    pub(super) fn of_path(&self, asset: Address, key: &KeyName, path: &DerivationPath) -> Option<&Book> {
        self.of_asset(asset).find(|book| book.covers(key, path))
    }

    pub(super) fn of_account(&self, store: Store<'_>, account: Account) -> anyhow::Result<Option<&Book>> {
        let owners = store.owners(account.address)?;
        Ok(self.of_asset(account.asset).find(|book| owners.iter().any(|(key, path)| book.covers(key, path))))
    }

    /// The keys whose balances at the starting block are not known.
    pub(super) fn missing_openings(&self, chain: &str) -> Vec<Unwatched> {
        let mut latest = BTreeMap::new();
        for book in &self.0 {
            if let (Opening::Missing { cause }, Some(block)) = (&book.opening, book.first_read) {
                let known = latest.entry(&book.key).or_insert((block, cause));
                *known = (block, cause).max(*known);
            }
        }

        let describe = |(key, (block, cause))| Unwatched {
            subject: format!("{chain} opening balances of key {key}"),
            detail: format!("a decrease before block {block} may have gone unnoticed ({cause})"),
        };
        latest.into_iter().map(describe).collect()
    }
}

/// Whether the asset with this symbol is watched. The file may not have been upgraded yet.
pub(crate) fn has_asset(db: &Connection, chain: &str, symbol: &str) -> anyhow::Result<bool> {
    store::create_tables(db)?;
    let is_opened = db.prepare("SELECT 1 FROM evm_openings WHERE chain = ? AND symbol = ?")?.exists([chain, symbol])?;
    Ok(is_opened || Store::new(db, chain).books()?.0.iter().any(|book| book.symbol == symbol))
}

impl Store<'_> {
    pub(super) fn books(self) -> anyhow::Result<Books> {
        let mut books = self.rows("SELECT id, body FROM evm_books WHERE chain = ?1 ORDER BY id", &[], |row| {
            Ok(Book { id: Some(number(row, "id")?), ..json(row, "body")? })
        })?;
        books.sort_by_key(|book| (!book.has_customers(), book.start));
        Ok(Books(books))
    }

    pub(super) fn books_revision(self) -> anyhow::Result<u64> {
        Ok(self.mark(REVISION)?.unwrap_or_default())
    }

    /// Stores the progress of a book that was read in this transaction.
    pub(super) fn put_book(self, book: &Book) -> anyhow::Result<()> {
        let row = params![book.id.map(Int), book.key.as_str(), book.asset.as_slice(), serde_json::to_string(book)?];
        self.run("INSERT OR REPLACE INTO evm_books VALUES (?1, ?2, ?3, ?4, ?5)", row).map(drop)
    }

    /// Like [`Self::put_book`], and has all balances read anew.
    pub(super) fn revise_book(self, book: &Book) -> anyhow::Result<()> {
        self.set_mark(REVISION, self.books_revision()? + 1)?;
        self.put_book(book)
    }

    pub(super) fn remove_book(self, book: &Book) -> anyhow::Result<()> {
        self.run("DELETE FROM evm_books WHERE chain = ?1 AND id = ?2", params![book.id.map(Int)]).map(drop)
    }

    /// Has the first reading of these customers' books repeated, because it cannot be relied on.
    pub(super) fn forget_first_reading(self, is_affected: impl Fn(&Book) -> bool) -> anyhow::Result<()> {
        let mut affected = self.books()?.0.into_iter().filter(|book| book.has_customers() && is_affected(book));
        affected.try_for_each(|book| self.revise_book(&Book { first_read: None, ..book }))
    }
}
