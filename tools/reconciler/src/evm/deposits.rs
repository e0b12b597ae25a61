//! Decides which arrivals are deposits, and writes their events.
//!
//! A credit needs the transfer in a final block, a later balance that is not short, and all of our own addresses.

use super::Scan;
use super::books::{Book, Books};
use super::flows::{Account, Arrival};
use super::lanes::{Lane, read_block};
use super::records::Records;
use super::store::{Int, json};
use super::watch::COIN;
use crate::deposits::{self, Cause, Deposit, Wait};
use crate::logs;
use alloy_primitives::B256;
use rusqlite::params;
use std::collections::{BTreeMap, HashSet};
use tally_domain::{Digest, KeyName};

impl Scan<'_> {
    /// Removes the deposits that the blocks after `agreed` and up to `common` lack. The endpoints show those blocks
    /// alike, so neither a rescan nor two endpoints on different forks make a deposit come and go.
    pub(super) fn remove_deposits(&self, agreed: u64, common: u64) -> anyhow::Result<()> {
        let reported = deposits::since(self.store.db, self.store.chain, agreed + 1)?;
        let Some(last) = reported.iter().map(|one| one.block).max() else { return Ok(()) };
        let identity = |one: &Deposit| (one.id(), one.block_hash.clone(), one.units.clone());
        let shown: HashSet<_> = self.shown(agreed, last)?.iter().map(|(_, deposit)| identity(deposit)).collect();

        self.store.atomically(|| {
            for one in reported.iter().filter(|one| one.block <= common && !shown.contains(&identity(one))) {
                // New settings can hide a credited deposit from a second scan. Only another block removes it.
                let is_replaced = self.scanned_hash(one.block)?.to_string() != one.block_hash;
                if is_replaced || !deposits::is_decided(self.store.db, one)? {
                    deposits::remove(self.store.db, one)?;
                }
            }
            Ok(())
        })
    }

    /// Returns how many deposits in final blocks are held back, and why.
    pub(super) fn report_deposits(
        &self,
        has_all_logs: &dyn Fn(&KeyName) -> bool,
    ) -> anyhow::Result<BTreeMap<Wait, u64>> {
        if self.watch.is_deriving {
            return self.hold_all(Wait::Addresses);
        }
        // Complete logs name every address that has signed, including the excluded ones.
        if !self.keys.iter().all(|key| has_all_logs(&key.name)) {
            return self.hold_all(Wait::Logs);
        }

        let final_block = self.store.final_block()?;
        let mut waiting = if self.is_undisputed(final_block)? {
            let mut waiting = self.report_arrivals(final_block)?;
            self.store.atomically(|| self.report_increases(final_block))?;
            waiting.extend(self.store.unreported_increases()?.map(|count| (Wait::Increase, count)));
            waiting
        } else {
            self.hold_all(Wait::Endpoints)?
        };

        if self.keys.iter().any(|key| !key.deposits.is_empty()) {
            self.report_seen(final_block)?;
        }
        let overdue = self.overdue_deposits(final_block)?;
        if overdue > 0 {
            *waiting.entry(Wait::Endpoints).or_default() += overdue;
        }
        Ok(waiting)
    }

    /// The number of seen deposits whose blocks too few endpoints call final. Without a doubt, that passes in a moment.
    fn overdue_deposits(&self, final_block: u64) -> anyhow::Result<u64> {
        let highest = self.sources.iter().map(|source| source.final_block).max().unwrap_or_default();
        if highest <= final_block || self.doubts.list().is_empty() {
            return Ok(0);
        }
        let seen = deposits::pending(self.store.db, self.store.chain)?;
        Ok(seen.iter().filter(|one| (final_block + 1..=highest).contains(&one.block)).count() as u64)
    }

    fn hold_all(&self, wait: Wait) -> anyhow::Result<BTreeMap<Wait, u64>> {
        let arrivals = self.store.value("SELECT count(*) FROM evm_arrivals WHERE chain = ?1", &[])?;
        let count = arrivals.map_or(0, |Int(count)| count) + self.store.unreported_increases()?.unwrap_or_default();
        Ok((count > 0).then_some((wait, count)).into_iter().collect())
    }

    /// What any endpoint shows for customers in a range of blocks that are not final.
    fn shown(&self, after: u64, last: u64) -> anyhow::Result<Vec<(Arrival, Deposit)>> {
        let query = "SELECT DISTINCT number, hash, time_ms, records FROM evm_blocks
                     WHERE chain = ?1 AND lane = ?2 AND number > ?3 AND number <= ?4 AND records != '' ORDER BY number";
        let mut shown = Vec::new();
        self.store.rows(query, params![Lane::Tip, Int(after), Int(last)], |row| {
            let block = read_block(row)?;
            for arrival in json::<Records>(row, "records")?.arrivals {
                shown.extend(self.deposit(&arrival, block.number, block.hash)?.map(|deposit| (arrival, deposit)));
            }
            Ok(())
        })?;
        Ok(shown)
    }

    /// A deposit stays in the block in which it was seen until it is removed, whatever another endpoint shows.
    fn report_seen(&self, agreed: u64) -> anyhow::Result<()> {
        let mut seen: HashSet<_> =
            deposits::pending(self.store.db, self.store.chain)?.iter().map(Deposit::id).collect();
        let mut new = self.shown(agreed, u64::MAX)?;
        new.retain(|(arrival, _)| !self.is_own(arrival) && !self.is_held(arrival.account.asset));
        new.retain(|(_, deposit)| seen.insert(deposit.id()));
        self.store.atomically(|| new.iter().try_for_each(|(_, deposit)| deposits::seen(self.store.db, deposit)))
    }

    pub(super) fn judge_arrival(&self, arrival: &Arrival, block: u64, hash: B256, books: &Books) -> anyhow::Result<()> {
        let Some(deposit) = self.deposit(arrival, block, hash)? else { return self.remove_unwatched(arrival) };
        if self.is_funding(arrival, block)? {
            return Ok(());
        }

        let account = arrival.account;
        // A token that the bundle has joined with the coin has no book.
        let has_book = books.of_account(self.store, account)?.is_some_and(Book::has_customers);
        let is_new = !deposits::is_decided(self.store.db, &deposit)?;
        // A person may credit any review, so the warning of a second ID comes first.
        let cause = if is_new && (!has_book || self.may_have_other_id(account, &deposit)?) {
            Cause::PossibleRepeat
        } else if self.keys.iter().any(|key| key.name == deposit.key && block <= key.starting_block) {
            Cause::BeforeStart
        } else if self.is_own(arrival) {
            Cause::OwnTransfer
        } else if is_new && self.store.is_short(account, block..=block)? {
            Cause::AmountMismatch
        } else {
            return deposits::finalize(self.store.db, &deposit);
        };
        deposits::review(self.store.db, &deposit, cause)
    }

    /// The arrival's asset or path was removed while it waited. If that returns, a rescan finds it again.
    fn remove_unwatched(&self, arrival: &Arrival) -> anyhow::Result<()> {
        let Account { asset, address } = arrival.account;
        let mut seen = deposits::pending(self.store.db, self.store.chain)?;
        seen.retain(|one| {
            one.address == address.to_string() && one.contract == (asset != COIN).then(|| asset.to_string())
        });
        seen.iter().try_for_each(|one| deposits::remove(self.store.db, one))
    }

    /// Whether funds that a rescan has found may have been reported before: as an unexplained increase, or as a token
    /// that the bundle has since joined with the coin.
    fn may_have_other_id(&self, account: Account, deposit: &Deposit) -> anyhow::Result<bool> {
        if self.store.reviewed_up_to(account)? >= deposit.block {
            return Ok(true);
        }
        let token = self.watch.tokens.iter().find(|(_, unit)| unit.symbol == deposit.asset);
        let Some((contract, _)) = token.filter(|_| deposit.contract.is_none()) else { return Ok(false) };
        deposits::is_decided(self.store.db, &Deposit { contract: Some(contract.to_string()), ..deposit.clone() })
    }

    /// The transaction's sender counts too, because a batch contract pays in its own name.
    pub(super) fn is_own(&self, arrival: &Arrival) -> bool {
        arrival.payers.iter().chain([&arrival.origin]).any(|party| self.watch.key_of(&party.0).is_some())
    }

    /// Whether the cluster has signed the transaction for a request that named the receiving path.
    fn is_funding(&self, arrival: &Arrival, block: u64) -> anyhow::Result<bool> {
        let Some(digest) = self.store.final_digest(block, arrival.origin.0, arrival.transaction)? else {
            return Ok(false);
        };
        let receivers = self.store.owners(arrival.account.address)?;
        for (key, path) in self.store.owners(arrival.origin.0)? {
            for row in logs::signed(self.store.db, &key, &path, &Digest(digest.0))? {
                let intent = logs::request(self.store.db, row)?.intent;
                let named = intent.transaction().map(|content| content.receiving_paths().to_vec()).unwrap_or_default();
                if receivers.iter().any(|(owner, path)| *owner == key && named.contains(path)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
