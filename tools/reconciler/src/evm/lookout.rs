//! Searches blocks for signatures while an endpoint does not serve the logs or receipts that a lane needs.
//!
//! Nothing is settled here. The lane reads the same blocks again when it can.

use super::Scan;
use super::agree::KEPT_BLOCKS;
use super::follow::{Progress, TURN, is_chain, last_kept};
use super::heads::{Source, Stall};
use super::lanes::{Lane, StoredBlock, read_block};
use super::records::Records;
use super::store::Int;
use anyhow::ensure;
use rusqlite::params;
use std::time::Instant;

/// A stalled lane waits this many times as long as its failed attempt took, so that the lookout has most of the time.
const STALL_FACTOR: u32 = 2;

impl Source {
    /// Notes the failure of the calls that began at `asked`.
    pub(super) fn stall(&self, lane: Lane, error: &anyhow::Error, asked: Instant) {
        let retry_at = Instant::now() + asked.elapsed() * STALL_FACTOR;
        self.stalls.borrow_mut().insert(lane, Stall { cause: format!("{error:#}"), retry_at });
        // A method that is turned off can look like an outage of the whole endpoint.
        self.endpoint.end_pause();
    }

    pub(super) fn is_stalled(&self, lane: Lane) -> bool {
        self.stalls.borrow().get(&lane).is_some_and(|stall| Instant::now() < stall.retry_at)
    }
}

impl Scan<'_> {
    /// Continues the search towards `goal` for a lane that is stalled after the block `scanned`.
    pub(super) fn look_out(
        &self,
        lane: Lane,
        source: &Source,
        scanned: StoredBlock,
        goal: u64,
    ) -> anyhow::Result<Progress> {
        let name = source.name();
        if let Some(Stall { cause, .. }) = source.stalls.borrow().get(&lane) {
            let detail = format!("{cause}. Blocks after {} are only searched for signatures", scanned.number);
            source.doubt(self.store.chain, self.doubts, detail);
        }
        let lookout = if lane == Lane::Tip { Lane::TipLookout } else { Lane::PastLookout };
        let mut last = self.resume_lookout(lookout, source, scanned, goal)?;
        let mut has_sighting = false;
        let began = Instant::now();
        while last.number < goal && !has_sighting && began.elapsed() < TURN {
            let blocks = self.next_batch(source, last, goal)?;
            if self.record_sightings(source, &blocks)? {
                return Ok(Progress { blocks_left: goal - last.number, has_sighting: true });
            }
            ensure!(is_chain(last, &blocks), "endpoint `{name}` has changed its blocks after {}", last.number);
            let asked = Instant::now();
            // Without receipts, permits are left to the lane. That must not hold up the search for transactions.
            if !source.is_stalled(lookout) {
                match self.record_permits_from_receipts(source, &blocks) {
                    Ok(is_any_new) => has_sighting = is_any_new,
                    Err(error) => source.stall(lookout, &error, asked),
                }
            }
            last = blocks.last().map_or(last, |examined| examined.block.header.into());
            self.store.put_block(lookout, name, last, &Records::default())?;
        }
        Ok(Progress { blocks_left: goal - last.number, has_sighting })
    }

    /// Returns the last searched block that the endpoint still has, and forgets those that are no longer needed.
    fn resume_lookout(
        &self,
        lookout: Lane,
        source: &Source,
        scanned: StoredBlock,
        goal: u64,
    ) -> anyhow::Result<StoredBlock> {
        let query = "SELECT number, hash, time_ms FROM evm_blocks
                     WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number > ?4 AND number <= ?5 ORDER BY number";
        let searched =
            self.store.rows(query, params![lookout, source.name(), Int(scanned.number), Int(goal)], read_block)?;
        let last = last_kept(source, &searched)?.unwrap_or(scanned);
        self.store.run(
            "DELETE FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number NOT BETWEEN ?4 - ?5 AND ?4",
            params![lookout, source.name(), Int(last.number), Int(KEPT_BLOCKS)],
        )?;
        Ok(last)
    }
}
