//! Continues the scan of a state file that an earlier release has written.

use super::books::{Book, Opening};
use super::copies::IDENTITY;
use super::flows::Account;
use super::increases::{Origin, Surplus};
use super::lanes::Lane;
use super::store::{Int, Store, json, number};
use super::watch::COIN;
use crate::config::{INDEX_MAX, PathRange};
use crate::declared::intersect;
use crate::deposits::Deposit;
use alloy_primitives::Address;
use rusqlite::{Row, params};
use tally_domain::KeyName;

/// The mark with the last block that release 0.3.0 has made final. It has not recorded what blocks move.
const FLOWS_AFTER: &str = "flows after";

impl Store<'_> {
    pub(super) fn upgrade(self) -> anyhow::Result<()> {
        self.atomically(|| {
            if !self.db.prepare("SELECT 1 FROM pragma_table_info('evm_blocks') WHERE name = 'is_early'")?.exists([])? {
                self.db.execute_batch("ALTER TABLE evm_blocks ADD COLUMN is_early INTEGER NOT NULL DEFAULT 1")?;
            }
            if self.mark(FLOWS_AFTER)?.is_none() {
                self.add_flows()?;
            }
            if self.mark(IDENTITY)?.is_none() {
                self.convert_openings()?;
            }
            self.notice_restore()
        })
    }

    /// For release 0.3.0: its unfinished blocks are read again, and requests that share a transaction are settled again.
    fn add_flows(self) -> anyhow::Result<()> {
        let finished = self.lane(Lane::Past)?.or(self.lane(Lane::Tip)?).map_or(0, |lane| lane.agreed);
        self.rescan_after(finished)?;
        self.run(
            "UPDATE evm_requests SET is_due = 1 WHERE chain = ?1 AND (address, digest) IN (
                 SELECT address, digest FROM evm_requests WHERE chain = ?1 GROUP BY 1, 2 HAVING count(*) > 1)",
            &[],
        )?;
        self.set_mark(FLOWS_AFTER, finished)
    }

    /// For release 0.4.0: its openings become books, and its waiting increases keep their IDs.
    fn convert_openings(self) -> anyhow::Result<()> {
        let tokens: String = self.value("SELECT tokens FROM evm_chains WHERE chain = ?1", &[])?.unwrap_or_default();
        let query = "SELECT k.key, settings, start, paths, has_coin, block, cause FROM evm_keys k
                     LEFT JOIN evm_customers USING (chain, key)
                     LEFT JOIN evm_openings o ON o.chain = ?1 AND o.key = k.key AND asset = ?2 WHERE k.chain = ?1";
        for asset in tokens.split_whitespace().map(str::parse::<Address>).chain([Ok(COIN)]) {
            let asset = asset?;
            self.rows(query, params![asset.as_slice()], |row| self.convert_opening(asset, row))?;
        }

        let books = self.books()?;
        let take = "DELETE FROM evm_increases WHERE chain = ?1 RETURNING body";
        for Deposit { contract, address, units, block, .. } in self.rows(take, &[], |row| json(row, "body"))? {
            let account = Account { asset: contract.map_or(Ok(COIN), |text| text.parse())?, address: address.parse()? };
            let since = self.reading_before(account, block)?.map_or(0, |previous| previous.block);
            let first_read = books.of_account(self, account)?.and_then(|book| book.first_read);
            let origin =
                if first_read.is_some_and(|first| first < block) { Origin::New } else { Origin::MaybeReported };
            self.put_surplus(&Surplus { account, since, block, units: units.parse()?, origin })?;
        }

        self.run("DELETE FROM evm_openings WHERE chain = ?1", &[])?;
        self.run("DELETE FROM evm_customers WHERE chain = ?1", &[]).map(drop)
    }

    fn convert_opening(self, asset: Address, row: &Row<'_>) -> anyhow::Result<()> {
        let key = KeyName::parse(row.get_ref("key")?.as_str()?)?;
        let mut book = Book::new(&key, asset, "", number(row, "start")?);
        book.is_scanned = self.lane(Lane::Past)?.is_none();

        // That release has read all addresses at one block, so any reading after the start shows a complete one.
        let opened_at: Option<Int> = row.get("block")?;
        let query =
            "SELECT min(block) FROM evm_readings WHERE chain = ?1 AND asset = ?2 AND block > ?3 AND block >= ?4";
        book.first_read = self.value(query, params![asset.as_slice(), Int(book.start), opened_at])?.map(|Int(at)| at);
        book.opening = match row.get("cause")? {
            Some(cause) => Opening::Missing { cause },
            None if opened_at.is_some() => Opening::Read,
            None if self.mark(FLOWS_AFTER)? > Some(book.start) => {
                Opening::Missing { cause: "release 0.3.0 has scanned the earlier blocks".into() }
            }
            None => Opening::Due,
        };
        self.put_book(&book)?;

        // Paths that are still being derived get a book of their own.
        let customers = intersect(&ranges(row, "paths")?, &ranges(row, "settings")?);
        if !customers.is_empty() && (asset != COIN || row.get("has_coin")?) {
            self.put_book(&Book { customers: Some(customers), ..book })?;
        }
        Ok(())
    }
}

/// The paths among the words of a column.
fn ranges(row: &Row<'_>, column: &str) -> anyhow::Result<Vec<PathRange>> {
    let text = row.get::<_, Option<String>>(column)?.unwrap_or_default();
    let paths: Vec<_> = text.split_whitespace().filter(|word| word.starts_with('m')).map(String::from).collect();
    PathRange::from_patterns(&paths, INDEX_MAX)
}
