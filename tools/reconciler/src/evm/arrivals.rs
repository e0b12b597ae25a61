//! Queues the arrivals of final blocks until a later balance has been checked, and says what each one waits for.

use super::Scan;
use super::flows::{Account, Arrival};
use super::lanes::{Lane, StoredBlock};
use super::readings::Check;
use super::store::{Int, address, json, number};
use crate::deposits::{self, Wait};
use alloy_primitives::{Address, B256};
use rusqlite::{Row, params};
use std::collections::BTreeMap;

/// The number of arrivals in one transaction, during which other chains cannot write.
const ARRIVALS_AT_ONCE: usize = 200;

/// The queued arrivals, with the state of the next reading, and the end of a short period that they are in.
const QUEUE: &str = "
    SELECT rowid, asset, block,
        (SELECT is_checked FROM evm_readings WHERE chain = ?1 AND asset = a.asset AND address = a.address
            AND block >= a.block ORDER BY block LIMIT 1) AS next_check,
        (SELECT min(block) FROM evm_short_periods WHERE chain = ?1 AND asset = a.asset AND address = a.address
            AND block >= a.block AND since < a.block) AS short_at,
        EXISTS (SELECT 1 FROM evm_addresses JOIN evm_keys USING (chain, key) JOIN evm_books USING (chain, key)
            WHERE chain = ?1 AND address = a.address AND asset = a.asset AND start < a.block) AS is_watched
    FROM evm_arrivals a WHERE chain = ?1 ORDER BY block";

impl Scan<'_> {
    pub(super) fn queue_arrival(&self, block: StoredBlock, arrival: &Arrival) -> anyhow::Result<()> {
        let Some(deposit) = self.deposit(arrival, block.number, block.hash)? else { return Ok(()) };
        let account @ Account { asset, address } = arrival.account;
        let body = serde_json::to_string(arrival)?;
        let row = params![Int(block.number), block.hash.0, asset.as_slice(), address.as_slice(), body];
        let is_new = self.store.run("INSERT OR IGNORE INTO evm_arrivals VALUES (?1, ?2, ?3, ?4, ?5, ?6)", row)? > 0;

        // If only a rescan shows it, the balance was checked without it. It is then part of an increase, or untrue.
        let is_rescanned = is_new && block.number <= self.store.final_block()?;
        if is_rescanned
            && !self.is_own(arrival)
            && !deposits::is_decided(self.store.db, &deposit)?
            && self.store.is_checked_from(account, block.number)?
            && self.store.books()?.of_account(self.store, account)?.is_some_and(|book| book.is_scanned)
        {
            self.store.set_reviewed_up_to(account, block.number)?;
        }
        Ok(())
    }

    /// Writes the events of the arrivals that need not wait, and counts the others.
    pub(super) fn report_arrivals(&self, final_block: u64) -> anyhow::Result<BTreeMap<Wait, u64>> {
        let rescanned = self.store.lane(Lane::Past)?.map_or(u64::MAX, |past| past.last);
        let mut waiting = BTreeMap::new();
        let mut ready = Vec::<i64>::new();
        self.store.rows(QUEUE, &[], |row| {
            match self.wait(row, final_block, rescanned)? {
                Some(wait) => *waiting.entry(wait).or_default() += 1,
                None => ready.push(row.get("rowid")?),
            }
            Ok(())
        })?;

        let books = self.store.books()?;
        let report = |id: &i64| {
            let query = "SELECT * FROM evm_arrivals WHERE chain = ?1 AND rowid = ?2";
            self.store.rows(query, params![id], |row| {
                self.judge_arrival(&json(row, "body")?, number(row, "block")?, B256::new(row.get("hash")?), &books)
            })?;
            self.store.run("DELETE FROM evm_arrivals WHERE chain = ?1 AND rowid = ?2", params![id]).map(drop)
        };
        for part in ready.chunks(ARRIVALS_AT_ONCE) {
            self.store.atomically(|| self.store.count_report().and_then(|()| part.iter().try_for_each(report)))?;
        }
        Ok(waiting)
    }

    /// Whether a listed asset gives no events, because their amounts may be wrong.
    pub(super) fn is_held(&self, asset: Address) -> bool {
        self.watch.unit(asset).is_some() && self.decimals.holds(self.watch, asset)
    }

    /// `rescanned` is the last block of the running rescan.
    fn wait(&self, row: &Row<'_>, final_block: u64, rescanned: u64) -> anyhow::Result<Option<Wait>> {
        if self.is_held(address(row, "asset")?) {
            return Ok(Some(Wait::Decimals));
        }
        // No reading will come for an asset, an address or a block that is no longer watched.
        if !row.get::<_, bool>("is_watched")? {
            return Ok(None);
        }
        // A short balance may yet be explained by late logs, or be replaced.
        if row.get::<_, Option<Int>>("short_at")?.is_some_and(|Int(block)| block > final_block) {
            return Ok(Some(Wait::Balance));
        }

        Ok(match row.get("next_check")? {
            Some(Check::Done) => None,
            Some(Check::AddsUp) if number(row, "block")? > rescanned => None,
            Some(Check::AddsUp | Check::Postponed) => Some(Wait::Rescan),
            Some(Check::Due) | None => Some(Wait::Balance),
        })
    }
}
