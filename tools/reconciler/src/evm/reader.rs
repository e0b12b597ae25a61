//! Takes readings of one asset, a part of the addresses at a time.
//!
//! Each part is stored at once, with its own block, because a node may discard a block's state before all are read.

use super::Scan;
use super::books::{Book, Books, Opening};
use super::flows::Account;
use super::heads::Source;
use super::readings::{Reading, RecentFlows};
use super::store::{Int, Store, address};
use super::view::{View, is_refused, is_state_gone};
use alloy_primitives::{Address, U256};
use anyhow::ensure;
use rusqlite::{Row, params};
use std::collections::BTreeSet;
use tally_chain_rpc::evm::ADDRESSES_AT_ONCE;
use tally_chain_rpc::{Quorum, RpcError};
use tally_domain::{DerivationPath, KeyName};
use tally_settlement::evm::Header;

/// A token may refuse to state one address's balance. Each pass then reads this many addresses alone, drawn at random.
const ADDRESSES_ALONE: usize = 8;

/// Some endpoints answer every call for old state as if they were down. An opening is given up after this many of those.
const OPENING_ATTEMPTS: u32 = 10;

pub(super) struct Owner {
    pub(super) address: Address,
    pub(super) key: KeyName,
    pub(super) path: DerivationPath,
    /// Whether some blocks were scanned without it.
    is_late: bool,
}

pub(super) fn read_owner(row: &Row<'_>) -> anyhow::Result<Owner> {
    Ok(Owner {
        address: address(row, "address")?,
        key: KeyName::parse(row.get_ref("key")?.as_str()?)?,
        path: DerivationPath::parse(row.get_ref("path")?.as_str()?)?,
        is_late: row.get("is_late")?,
    })
}

/// Where readings come from and go to.
#[derive(Clone, Copy)]
pub(super) struct Access<'a> {
    pub(super) store: Store<'a>,
    pub(super) sources: &'a [Source],
    pub(super) quorum: Quorum,
    /// The revision of the books before the addresses were listed. Nothing is stored under a later one.
    pub(super) revision: u64,
}

pub(super) struct Reader<'a> {
    access: Access<'a>,
    asset: Address,
    recent: RecentFlows,
    pub(super) view: View<'a>,
}

impl<'a> Reader<'a> {
    /// It begins with the newest block up to `limit`.
    pub(super) fn new(access: Access<'a>, asset: Address, limit: u64) -> anyhow::Result<Self> {
        let recent = access.store.recent_flows()?;
        Ok(Self { access, asset, recent, view: View::newest(access.sources, access.quorum, limit)? })
    }

    /// Reads and stores the balances of at most [`ADDRESSES_AT_ONCE`] owners, and their openings if those are due.
    pub(super) fn read(&mut self, owners: &[&Owner]) -> anyhow::Result<Vec<U256>> {
        let addresses: Vec<_> = owners.iter().map(|owner| owner.address).collect();
        let amounts = match self.view.balances(self.asset, &addresses) {
            Err(error) if is_state_gone(&error) => {
                self.view = View::newest(self.access.sources, self.access.quorum, u64::MAX)?;
                self.view.balances(self.asset, &addresses)?
            }
            amounts => amounts?,
        };

        let books = self.access.store.books()?;
        let mut readings: Vec<_> = addresses.into_iter().zip(amounts.iter().copied()).collect();
        let mut outcome = Ok(amounts);
        for book in books.of_asset(self.asset).filter(|book| book.opening == Opening::Due) {
            let book_of = |owner: &Owner| books.of_path(self.asset, &owner.key, &owner.path)?.id;
            let scanned = owners.iter().filter(|owner| !owner.is_late && book_of(owner) == book.id);
            let addresses: Vec<_> = scanned.map(|owner| owner.address).collect();
            // A book that cannot be opened holds back only its own addresses.
            if let Err(error) = self.open(book, &addresses) {
                readings.retain(|(address, _)| !addresses.contains(address));
                outcome = Err(error.context(format!("at the starting block {}", book.flows_after)));
            }
        }

        self.put(self.view.block, readings)?;
        outcome
    }

    /// Notes that every address has been read, at the block `first` or later.
    pub(super) fn finish(&self, first: u64) -> anyhow::Result<()> {
        let store = self.access.store;
        self.with_books(|books| {
            let is_finished =
                |book: &Book| book.asset == self.asset && book.first_read.is_none() && book.flows_after <= first;
            for book in books.0.into_iter().filter(is_finished) {
                // The scan may have read some addresses first, at a later block.
                let query = "SELECT max(block) FROM evm_readings WHERE chain = ?1 AND asset = ?2";
                let newest = store.value(query, params![self.asset.as_slice()])?.map_or(0, |Int(block)| block);
                let first_read = Some(newest.max(self.view.block.number));
                let opening = if book.opening == Opening::Due { Opening::Read } else { book.opening };
                store.put_book(&Book { first_read, opening, failed_openings: 0, ..book })?;
            }
            Ok(())
        })
    }

    fn open(&self, book: &Book, addresses: &[Address]) -> anyhow::Result<()> {
        if addresses.is_empty() || book.flows_after > self.view.block.number {
            return Ok(());
        }

        let read = |view: View<'_>| {
            let amounts = view.balances(self.asset, addresses)?;
            self.put(view.block, addresses.iter().copied().zip(amounts))
        };
        let error = match self.view.earlier(book.flows_after).and_then(read) {
            Err(error) if error.is::<RpcError>() => error,
            result => return result,
        };

        // The endpoints have just served a recent block, so they are not down.
        self.access.sources.iter().for_each(|source| source.endpoint.end_pause());
        let failed_openings = book.failed_openings + 1;
        let is_missing = is_state_gone(&error) || failed_openings >= OPENING_ATTEMPTS;
        let opening = if is_missing { Opening::Missing { cause: format!("{error:#}") } } else { Opening::Due };
        self.with_books(|books| {
            let due = books.0.into_iter().find(|current| current.id == book.id && current.opening == Opening::Due);
            due.map_or(Ok(()), |due| self.access.store.put_book(&Book { opening, failed_openings, ..due }))
        })?;
        if is_missing { Ok(()) } else { Err(error) }
    }

    fn put(&self, block: Header, amounts: impl IntoIterator<Item = (Address, U256)>) -> anyhow::Result<()> {
        self.with_books(|books| {
            for (address, amount) in amounts {
                let account = Account { asset: self.asset, address };
                let reading = Reading { account, block: block.number, hash: block.hash, amount };
                self.access.store.put_reading(reading, &books, &self.recent)?;
            }
            Ok(())
        })
    }

    fn with_books(&self, change: impl FnOnce(Books) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let Access { store, revision, .. } = self.access;
        store.atomically(|| {
            ensure!(store.books_revision()? == revision, "the watched addresses have changed meanwhile");
            change(store.books()?)
        })
    }
}

impl Scan<'_> {
    /// Reads the balances that final deposits wait for, so that no credit waits for a reading of all addresses.
    pub(super) fn read_awaited_balances(&self) -> anyhow::Result<()> {
        let heads = self.sources.iter().filter_map(Source::head).map(|head| head.number);
        let Some(head) = self.quorum.reached(heads) else { return Ok(()) };
        let books = self.store.books()?;
        let assets: BTreeSet<_> = books.0.iter().map(|book| (book.asset, &book.symbol)).collect();
        for (asset, symbol) in assets {
            // One broken token must not hold back the others.
            if let Err(error) = self.read_awaited(asset, head) {
                self.doubts.add(self.store.chain, &format!("balances of {symbol}"), format!("{error:#}"));
            }
        }
        Ok(())
    }

    fn read_awaited(&self, asset: Address, head: u64) -> anyhow::Result<()> {
        let query = "SELECT address, key, path, is_late FROM evm_addresses WHERE chain = ?1 AND address IN (
                         SELECT address FROM evm_arrivals a WHERE chain = ?1 AND asset = ?2 AND NOT EXISTS (
                             SELECT 1 FROM evm_readings
                             WHERE chain = ?1 AND asset = ?2 AND address = a.address AND block >= a.block))
                     ORDER BY random() LIMIT ?3";
        let owners = self.store.rows(query, params![asset.as_slice(), Int(ADDRESSES_AT_ONCE as u64)], read_owner)?;
        let owners: Vec<_> = owners.iter().collect();
        if owners.is_empty() {
            return Ok(());
        }

        let revision = self.store.books_revision()?;
        let access = Access { store: self.store, sources: self.sources, quorum: self.quorum, revision };
        let mut reader = Reader::new(access, asset, head)?;
        match reader.read(&owners) {
            Err(error) if is_refused(&error) && owners.len() > 1 => {
                let alone: Vec<_> = owners.chunks(1).take(ADDRESSES_ALONE).map(|owner| reader.read(owner)).collect();
                alone.into_iter().try_for_each(|result| result.map(drop))
            }
            result => result.map(drop),
        }
    }
}
