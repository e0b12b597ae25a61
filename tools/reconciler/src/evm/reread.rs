//! Reads stored blocks again.
//!
//! A node can lack the logs of a new block, and give no error. A block that was read before its endpoint called it
//! final is therefore *early*, and is not applied until it has been read again.

use super::Scan;
use super::follow::{TURN, is_chain};
use super::heads::Source;
use super::lanes::Lane;
use super::records::{Examined, Records};
use super::store::{Int, Store, optional_number};
use anyhow::{Context as _, ensure};
use rusqlite::params;
use std::ops::RangeInclusive;
use std::time::Instant;

impl Store<'_> {
    /// The range from the first to the last early block among these blocks of a source.
    pub(super) fn early_blocks(
        self,
        lane: Lane,
        source: &str,
        among: RangeInclusive<u64>,
    ) -> anyhow::Result<Option<RangeInclusive<u64>>> {
        let query = "SELECT min(number) AS low, max(number) AS high FROM evm_blocks
                     WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number BETWEEN ?4 AND ?5 AND is_early";
        let bounds = self.rows(query, params![lane, source, Int(*among.start()), Int(*among.end())], |row| {
            Ok(optional_number(row, "low")?.zip(optional_number(row, "high")?))
        });
        Ok(bounds?.pop().flatten().map(|(low, high)| low..=high))
    }

    /// Stores blocks that have just been read.
    pub(super) fn put_read(
        self,
        lane: Lane,
        source: &Source,
        blocks: &[Examined],
        records: &[Records],
    ) -> anyhow::Result<()> {
        for (Examined { block, .. }, records) in blocks.iter().zip(records) {
            let number = block.header.number;
            self.put_block(lane, source.name(), block.header.into(), records)?;
            self.run(
                "UPDATE evm_blocks SET is_early = ?5 WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number = ?4",
                params![lane, source.name(), Int(number), number > source.final_block],
            )?;
        }
        Ok(())
    }
}

impl Scan<'_> {
    /// Spends one turn on the early blocks that have become final, and returns how many are left.
    pub(super) fn reread_final(&self, lane: Lane, source: &Source, agreed: u64) -> anyhow::Result<u64> {
        let began = Instant::now();
        while let Some(early) = self.store.early_blocks(lane, source.name(), agreed + 1..=source.final_block)? {
            let (first, last) = early.into_inner();
            if began.elapsed() > TURN {
                return Ok(last - first + 1);
            }
            self.reread(lane, source, first, last)?;
        }
        Ok(0)
    }

    /// Reads one batch again, which begins at `first` and ends by `last`.
    pub(super) fn reread(&self, lane: Lane, source: &Source, first: u64, last: u64) -> anyhow::Result<()> {
        let name = source.name();
        let parent = self.store.block(lane, name, first - 1)?.context("the state file lacks a block")?;
        let blocks = self.next_batch(source, parent, last)?;
        self.record_sightings(source, &blocks)?;
        ensure!(is_chain(parent, &blocks), "endpoint `{name}` has changed its blocks after {}", parent.number);

        let records = self.records(source, &blocks)?;
        self.record_permits(source, &blocks, &records)?;
        self.store.atomically(|| self.store.put_read(lane, source, &blocks, &records))
    }
}
