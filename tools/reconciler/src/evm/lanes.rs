//! The progress of a scan, and the stored blocks.
//!
//! A *lane* is a range of blocks that every endpoint is asked for. The tip lane follows the head. The past lane exists
//! while final blocks are scanned again, so that a new address does not interrupt the watch over the others. Each
//! has a *lookout*, which searches the blocks ahead of it for signatures while it waits for logs or receipts.

use super::records::Records;
use super::store::{AGREED, Int, Store, number};
use alloy_primitives::B256;
use rusqlite::types::ToSqlOutput;
use rusqlite::{Row, ToSql, params};
use tally_domain::UnixMillis;
use tally_settlement::evm::Header;

/// The `last` block of the tip lane.
const NO_END: u64 = i64::MAX.cast_unsigned();

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Lane {
    Tip = 0,
    Past = 1,
    TipLookout = 2,
    PastLookout = 3,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Position {
    /// Blocks up to this one are finished.
    pub(super) agreed: u64,
    pub(super) last: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct StoredBlock {
    pub(super) number: u64,
    pub(super) hash: B256,
    pub(super) time: UnixMillis,
}

impl ToSql for Lane {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok((*self as i64).into())
    }
}

impl From<Header> for StoredBlock {
    fn from(Header { number, hash, time, .. }: Header) -> Self {
        Self { number, hash, time }
    }
}

pub(super) fn read_block(row: &Row<'_>) -> anyhow::Result<StoredBlock> {
    let time = UnixMillis(number(row, "time_ms")?);
    Ok(StoredBlock { number: number(row, "number")?, hash: B256::new(row.get("hash")?), time })
}

impl Store<'_> {
    pub(super) fn lane(self, lane: Lane) -> anyhow::Result<Option<Position>> {
        let read = |row: &Row<'_>| Ok(Position { agreed: number(row, "agreed")?, last: number(row, "last")? });
        Ok(self.rows("SELECT * FROM evm_lanes WHERE chain = ?1 AND lane = ?2", params![lane], read)?.pop())
    }

    /// Moves a lane. One that has reached its last block is removed.
    pub(super) fn set_lane(self, lane: Lane, Position { agreed, last }: Position) -> anyhow::Result<()> {
        if agreed < last {
            self.run(
                "INSERT OR REPLACE INTO evm_lanes VALUES (?1, ?2, ?3, ?4)",
                params![lane, Int(agreed), Int(last)],
            )?;
        } else {
            self.run("DELETE FROM evm_lanes WHERE chain = ?1 AND lane = ?2", params![lane])?;
            self.run("DELETE FROM evm_blocks WHERE chain = ?1 AND lane = ?2", params![lane])?;
        }
        Ok(())
    }

    /// Moves a lane, and forgets its blocks.
    fn restart_lane(self, lane: Lane, position: Position) -> anyhow::Result<()> {
        self.run("DELETE FROM evm_blocks WHERE chain = ?1 AND lane = ?2", params![lane])?;
        if lane == Lane::Tip {
            self.run("DELETE FROM evm_uses WHERE chain = ?1 AND source != ''", &[])?;
        }
        self.set_lane(lane, position)
    }

    /// Makes the scan begin after `start`, the earliest starting block, unless it has already passed that block.
    pub(super) fn begin_after(self, start: u64) -> anyhow::Result<()> {
        let has_begun = self.last_block(Lane::Tip, AGREED)?.is_some();
        if self.lane(Lane::Tip)?.is_none_or(|tip| tip.agreed < start || (tip.agreed > start && !has_begun)) {
            self.restart_lane(Lane::Tip, Position { agreed: start, last: NO_END })?;
        }
        match self.lane(Lane::Past)? {
            Some(past) if past.agreed < start => self.restart_lane(Lane::Past, Position { agreed: start, ..past }),
            _ => Ok(()),
        }
    }

    /// Has the blocks after `block` scanned again, because more is watched than before.
    pub(super) fn rescan_after(self, block: u64) -> anyhow::Result<()> {
        let Some(tip) = self.lane(Lane::Tip)? else { return Ok(()) };
        self.forget_all_after(Lane::Tip, block.max(tip.agreed))?;
        self.forget_all_after(Lane::TipLookout, block)?;
        self.forget_all_after(Lane::PastLookout, block)?;
        if block < tip.agreed && self.last_block(Lane::Tip, AGREED)?.is_some() {
            let agreed = self.lane(Lane::Past)?.map_or(block, |past| past.agreed.min(block));
            self.restart_lane(Lane::Past, Position { agreed, last: tip.agreed })?;
        }
        Ok(())
    }

    /// The highest block of a source, at or below `number`.
    pub(super) fn block_up_to(self, lane: Lane, source: &str, number: u64) -> anyhow::Result<Option<StoredBlock>> {
        let query = "SELECT number, hash, time_ms FROM evm_blocks
                     WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number <= ?4 ORDER BY number DESC LIMIT 1";
        Ok(self.rows(query, params![lane, source, Int(number)], read_block)?.pop())
    }

    pub(super) fn block(self, lane: Lane, source: &str, number: u64) -> anyhow::Result<Option<StoredBlock>> {
        Ok(self.block_up_to(lane, source, number)?.filter(|block| block.number == number))
    }

    pub(super) fn last_block(self, lane: Lane, source: &str) -> anyhow::Result<Option<StoredBlock>> {
        self.block_up_to(lane, source, NO_END)
    }

    /// The highest block that any endpoint has shown.
    pub(super) fn newest_block(self) -> anyhow::Result<Option<StoredBlock>> {
        let query = "SELECT number, hash, time_ms FROM evm_blocks WHERE chain = ?1 AND lane = 0
                     ORDER BY number DESC LIMIT 1";
        Ok(self.rows(query, &[], read_block)?.pop())
    }

    /// Stores or replaces a block of a source, as an early one.
    pub(super) fn put_block(
        self,
        lane: Lane,
        source: &str,
        block: StoredBlock,
        records: &Records,
    ) -> anyhow::Result<()> {
        let text = if *records == Records::default() { String::new() } else { serde_json::to_string(records)? };
        let query =
            "SELECT records != ?5 FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number = ?4";
        if self.block(lane, source, block.number)?.is_some_and(|old| old.hash != block.hash) {
            self.forget_after(lane, source, block.number.saturating_sub(1))?;
        } else if lane == Lane::Tip
            && self.value::<bool>(query, params![lane, source, Int(block.number), text])? == Some(true)
        {
            self.check_books_again_after(block.number.saturating_sub(1))?;
        }

        self.run(
            "INSERT OR REPLACE INTO evm_blocks VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, TRUE)",
            params![lane, source, Int(block.number), block.hash.0, Int(block.time.0), text],
        )?;
        if lane == Lane::Tip && source != AGREED {
            let stale = "DELETE FROM evm_uses WHERE chain = ?1 AND source = ?2 AND block = ?3";
            self.run(stale, params![source, Int(block.number)])?;
            records.uses.iter().try_for_each(|one| self.put_use(source, block.number, one))?;
        }
        Ok(())
    }

    /// Deletes what a source has shown after a block, and returns whether there was anything.
    pub(super) fn delete_after(self, lane: Lane, source: &str, block: u64) -> anyhow::Result<bool> {
        if lane == Lane::Tip {
            let uses = "DELETE FROM evm_uses WHERE chain = ?1 AND source = ?2 AND block > ?3";
            self.run(uses, params![source, Int(block)])?;
        }
        let blocks = "DELETE FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number > ?4";
        Ok(self.run(blocks, params![lane, source, Int(block)])? > 0)
    }

    /// Forgets what a source has shown after a block, and the checks that may rest on it.
    pub(super) fn forget_after(self, lane: Lane, source: &str, block: u64) -> anyhow::Result<()> {
        if self.delete_after(lane, source, block)? && lane == Lane::Tip {
            self.check_books_again_after(block)?;
            self.run(
                "UPDATE evm_addresses SET sample = NULL, is_due = 1
                 WHERE chain = ?1 AND sample IS NOT NULL AND sampled_at > ?2",
                params![Int(block)],
            )?;
        }
        Ok(())
    }

    /// Forgets what every source has shown after a block.
    pub(super) fn forget_all_after(self, lane: Lane, block: u64) -> anyhow::Result<()> {
        let query = "SELECT DISTINCT source FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND number > ?3";
        let sources = self.rows(query, params![lane, Int(block)], |row| Ok(row.get::<_, String>(0)?))?;
        sources.iter().try_for_each(|source| self.forget_after(lane, source, block))
    }
}
