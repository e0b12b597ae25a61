//! Compares the blocks of the endpoints, and applies those that enough of them call final and none contradicts.

use super::Scan;
use super::follow::LaneProgress;
use super::heads::{Source, TIP_BLOCKS};
use super::lanes::{Lane, Position, StoredBlock, read_block};
use super::records::{Records, UseKind};
use super::store::{AGREED, Int, json};
use super::witnesses::Standing;
use crate::model::FindingKind;
use anyhow::Context as _;
use rusqlite::params;

/// The most blocks that are applied in one transaction. It bounds the memory after an endpoint's outage.
const APPLIED_BLOCKS_MAX: u64 = 4_096;

/// The hashes of this many recent final blocks are kept, and of one in this many older ones. A reorganisation of final
/// blocks is therefore undone exactly if it is short, and with up to this many blocks too many otherwise.
pub(super) const KEPT_BLOCKS: u64 = 1_024;

/// The longest that a block may wait to be called final. Ethereum needs 15 minutes, and the large rollups under an hour.
const FINALITY_WAIT_MAX_HOURS: u64 = 2;

/// The first block that differs between the endpoints.
struct Difference {
    number: u64,
    is_other_block: bool,
}

impl Scan<'_> {
    pub(super) fn agree(&self, lane: Lane, position: Position) -> anyhow::Result<LaneProgress> {
        let Standing { witnesses, forked } = self.standing(lane, position.agreed)?;
        if forked.len() == self.sources.len() {
            self.store.atomically(|| self.undo(lane, position))?;
            return Ok(LaneProgress { blocks_left: 1, ..LaneProgress::default() });
        }
        for source in &forked {
            let name = source.name();
            let number = position.agreed;
            let detail =
                format!("endpoint `{name}` disagrees: it no longer has the final block {number}; check its node");
            source.doubt(self.store.chain, self.doubts, detail);
        }
        if !forked.is_empty() || !self.quorum.is_met(witnesses.len()) {
            return Ok(LaneProgress::default());
        }

        let scanned = witnesses.iter().map(|source| self.store.block_up_to(lane, source.name(), position.last));
        let scanned = scanned.collect::<anyhow::Result<Vec<_>>>()?;
        let scanned = self.quorum.reached(scanned.iter().flatten().map(|block| block.number)).unwrap_or_default();
        let finalized = self.quorum.reached(witnesses.iter().map(|source| source.final_block)).unwrap_or_default();
        let Some((common, is_resolved)) = self.compare(lane, position.agreed, scanned, finalized)? else {
            return self.agree(lane, position);
        };
        if lane == Lane::Tip {
            self.remove_deposits(position.agreed, common)?;
            self.check_finality(&witnesses, finalized.max(position.agreed) + 1, common)?;
        }

        let confirmed = witnesses.iter().map(|source| self.last_confirmed(lane, source, position.agreed));
        let confirmed = confirmed.collect::<anyhow::Result<Vec<_>>>()?;
        let goal = self.quorum.reached(&confirmed).map_or(0, |last| common.min(*last));
        let next = goal.min(position.agreed + APPLIED_BLOCKS_MAX);
        let witness = witnesses.iter().zip(confirmed).find(|(_, last)| *last >= next);
        if let Some((witness, _)) = witness.filter(|_| next > position.agreed) {
            self.store.atomically(|| self.apply(lane, witness.name(), position, next))?;
        }
        let blocks_left = goal - next + u64::from(is_resolved);
        Ok(LaneProgress { blocks_left, has_sighting: false, common: Some(common) })
    }

    /// The block up to which an endpoint's blocks were final when they were read.
    fn last_confirmed(&self, lane: Lane, source: &Source, agreed: u64) -> anyhow::Result<u64> {
        let last = self.store.block_up_to(lane, source.name(), source.final_block)?.map_or(0, |block| block.number);
        let early = self.store.early_blocks(lane, source.name(), agreed + 1..=last)?;
        Ok(early.map_or(last, |early| early.start() - 1))
    }

    /// Nothing is judged or settled from block `waiting` on. The times are those that the endpoints have shown alike,
    /// because one endpoint can state any time for its own final block.
    fn check_finality(&self, witnesses: &[&Source], waiting: u64, common: u64) -> anyhow::Result<()> {
        let sources = witnesses.iter().filter(|source| source.head().is_some_and(|head| head.number >= common));
        let slowest = sources.min_by_key(|source| source.final_block);
        let is_waiting = self.config.confirmations.is_none() && waiting < common;
        let Some(source) = slowest.filter(|_| is_waiting) else { return Ok(()) };
        let name = source.name();
        let time = |number| anyhow::Ok(self.store.block(Lane::Tip, name, number)?.map(|block| block.time));
        if time(waiting)?
            .zip(time(common)?)
            .is_some_and(|(old, new)| old.plus(FINALITY_WAIT_MAX_HOURS * 3_600_000) < new)
        {
            let detail = format!(
                "endpoint `{name}` has not finalized block {waiting} for over {FINALITY_WAIT_MAX_HOURS} hours, so \
                 later token logs and payments are not judged; check its node, or set `confirmations` if the chain \
                 finalizes that slowly"
            );
            self.doubts.add(self.store.chain, "finality", detail);
        }
        Ok(())
    }

    /// Returns the last block before a difference, and whether the next one has just become the same. Returns
    /// `None` if an endpoint has been left out, so that the comparison must begin again.
    fn compare(&self, lane: Lane, agreed: u64, scanned: u64, finalized: u64) -> anyhow::Result<Option<(u64, bool)>> {
        let Some(Difference { number, is_other_block }) = self.first_difference(lane, agreed, scanned)? else {
            return Ok(Some((scanned, false)));
        };
        if is_other_block && number > finalized && scanned - number < TIP_BLOCKS {
            return Ok(Some((number - 1, false)));
        }

        // A wrong answer must not block the scan for ever.
        for source in self.sources {
            if self.store.block(lane, source.name(), number)?.is_some() {
                self.attempt(lane, source, || self.reread(lane, source, number, number));
            }
        }
        if self.forget_stopped(lane, number)? {
            return Ok(None);
        }

        let is_resolved = self.first_difference(lane, number - 1, number)?.is_none();
        if !is_resolved {
            let names: Vec<_> = self.sources.iter().map(|source| format!("`{}`", source.name())).collect();
            let what = if is_other_block { "its hash" } else { "what it contains for the watched addresses" };
            let detail = format!(
                "the endpoints {} disagree about block {number}, in {what}; compare them with a block explorer, and \
                 replace the one that is wrong",
                names.join(", ")
            );
            self.doubts.add(self.store.chain, "endpoints disagree", detail);
        }
        Ok(Some((number - 1, is_resolved)))
    }

    fn first_difference(&self, lane: Lane, after: u64, last: u64) -> anyhow::Result<Option<Difference>> {
        let query = "SELECT number, min(hash) != max(hash) AS is_other FROM evm_blocks
                     WHERE chain = ?1 AND lane = ?2 AND number > ?3 AND number <= ?4 GROUP BY number
                     HAVING is_other OR min(records) != max(records) OR min(time_ms) != max(time_ms)
                     ORDER BY number LIMIT 1";
        let found = self.store.rows(query, params![lane, Int(after), Int(last)], |row| {
            Ok(Difference { number: row.get::<_, Int>(0)?.0, is_other_block: row.get(1)? })
        });
        Ok(found?.pop())
    }

    /// Makes the blocks up to `next` final.
    fn apply(&self, lane: Lane, witness: &str, position: Position, next: u64) -> anyhow::Result<()> {
        let range = params![lane, witness, Int(position.agreed), Int(next)];
        let query = "SELECT * FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND source = ?3
                     AND number > ?4 AND number <= ?5 AND records != '' ORDER BY number";
        for (block, records) in self.store.rows(query, range, |row| Ok((read_block(row)?, json(row, "records")?)))? {
            self.apply_records(block, &records)?;
        }
        self.store.run(
            "INSERT OR REPLACE INTO evm_blocks SELECT chain, lane, '', number, hash, time_ms, '', FALSE FROM evm_blocks
             WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number >= ?4 AND number <= ?5",
            range,
        )?;
        self.store.run(
            "DELETE FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND source = ''
             AND number >= ?3 - ?5 AND number < ?4 - ?5 AND number % ?5 != 0",
            params![lane, Int(position.agreed), Int(next), Int(KEPT_BLOCKS)],
        )?;
        for source in self.sources {
            let blocks = "DELETE FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number < ?4";
            self.store.run(blocks, params![lane, source.name(), Int(next)])?;
            let uses = "DELETE FROM evm_uses WHERE chain = ?1 AND source = ?2 AND block <= ?3";
            self.store.run(uses, params![source.name(), Int(next)])?;
        }
        self.store.set_lane(lane, Position { agreed: next, ..position })
    }

    fn apply_records(&self, block: StoredBlock, records: &Records) -> anyhow::Result<()> {
        for one in &records.uses {
            self.store.put_use(AGREED, block.number, one)?;
            self.store.ask_for_nonce_check(one.address)?;
            if let UseKind::Unverified { reason } = &one.kind {
                let address = one.address;
                let number = block.number;
                let tx = one.transaction;
                let detail = format!("block {number} has a transaction from {address}, but {reason}");
                self.report(FindingKind::UnverifiedActivity, address, &tx.to_string(), Some(tx), detail)?;
            }
        }
        self.report_misplaced(block.number, records)?;
        self.store.put_flows(block.number, &records.flows)?;
        records.arrivals.iter().try_for_each(|arrival| self.queue_arrival(block, arrival))?;
        records.tokens.iter().zip(0..).try_for_each(|(activity, position)| self.add_activity(block, position, activity))
    }

    /// Every endpoint has dropped a block that was final. Goes back to the first block that one of them has kept.
    fn undo(&self, lane: Lane, position: Position) -> anyhow::Result<()> {
        let query = "SELECT number, hash, time_ms FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND source != ''
                     ORDER BY number LIMIT 1";
        let kept = self.store.rows(query, params![lane], read_block)?.pop().context("the state file has no block")?;
        self.store.forget_all_after(lane, kept.number)?;
        self.store.run("DELETE FROM evm_blocks WHERE chain = ?1 AND lane = ?2 AND source != ''", params![lane])?;
        self.store.put_block(lane, AGREED, kept, &Records::default())?;
        self.store.set_lane(lane, Position { agreed: kept.number, ..position })?;
        if lane == Lane::Tip {
            self.store.check_books_again_after(kept.number)?;
            self.store.undo_nonce_checks_after(kept.number)?;
            self.store.undo_activity_after(kept.number)?;
            self.store.run("DELETE FROM evm_flows WHERE chain = ?1 AND block > ?2", params![Int(kept.number)])?;
            self.store.run("DELETE FROM evm_arrivals WHERE chain = ?1 AND block > ?2", params![Int(kept.number)])?;
            if let Some(past) = self.store.lane(Lane::Past)? {
                self.store.set_lane(Lane::Past, Position { last: past.last.min(kept.number), ..past })?;
            }
        }
        Ok(())
    }
}
