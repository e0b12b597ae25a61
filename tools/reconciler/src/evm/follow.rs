//! Follows the chain as one endpoint shows it, through reorganisations of any depth.

use super::Scan;
use super::heads::Source;
use super::lanes::{Lane, Position, StoredBlock, read_block};
use super::records::{Examined, Records};
use super::store::{AGREED, Int};
use anyhow::ensure;
use rusqlite::params;
use std::time::{Duration, Instant};
use tally_settlement::evm::Header;

/// An endpoint gets no further batch after this time, so that the other endpoints and the judge have their turn.
pub(super) const TURN: Duration = Duration::from_secs(2);

/// The most blocks in one batch, and the number of transactions that a batch aims at. Both bound the memory.
const BATCH_BLOCKS_MAX: u64 = 32;
const BATCH_TRANSACTIONS: u64 = 2_000;

/// The result of one endpoint's turn.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) blocks_left: u64,
    /// Whether it has shown a new signature that is not in the logs.
    pub(super) has_sighting: bool,
}

impl Scan<'_> {
    pub(super) fn follow(&self, lane: Lane, position: Position, source: &Source) -> anyhow::Result<Progress> {
        let Some(head) = source.head() else { return Ok(Progress::default()) };
        let name = source.name();
        let goal = head.number.min(position.last);
        let began = Instant::now();
        let mut last = self.resume(lane, position, source, head)?;
        let mut progress = Progress::default();
        let mut has_rewound = false;
        while last.number < goal && !progress.has_sighting {
            if source.is_stalled(lane) {
                return self.look_out(lane, source, last, goal);
            }
            let blocks = self.next_batch(source, last, goal)?;
            progress.has_sighting = self.record_sightings(source, &blocks)?;
            // The freeze must not wait for logs. The next pass reads these blocks again.
            if progress.has_sighting {
                break;
            }
            let headers = || blocks.iter().map(|examined| examined.block.header);
            if !is_chain(last, &blocks) {
                ensure!(
                    !has_rewound,
                    "endpoint `{name}` returned blocks after {} that do not form a chain",
                    last.number
                );
                last = self.rewind(lane, source, goal)?;
                has_rewound = true;
                continue;
            }
            let asked = Instant::now();
            let records = self.records(source, &blocks).and_then(|records| {
                progress.has_sighting = self.record_permits(source, &blocks, &records)?;
                Ok(records)
            });
            let records = match records {
                Ok(records) => records,
                Err(error) => {
                    source.stall(lane, &error, asked);
                    return self.look_out(lane, source, last, goal);
                }
            };
            self.store.atomically(|| {
                headers()
                    .zip(&records)
                    .try_for_each(|(header, one)| self.store.put_block(lane, name, header.into(), one))
            })?;
            last = headers().next_back().map_or(last, StoredBlock::from);
            if began.elapsed() > TURN {
                break;
            }
        }
        Ok(Progress { blocks_left: goal.saturating_sub(last.number), ..progress })
    }

    /// Reads some blocks after `last`, and adapts the size of the next batch to theirs.
    pub(super) fn next_batch(&self, source: &Source, last: StoredBlock, goal: u64) -> anyhow::Result<Vec<Examined>> {
        let blocks = self.examine(source, last.number + 1..=goal.min(last.number + source.batch_blocks.get()))?;
        let largest = blocks.iter().map(|examined| examined.block.transaction_count() as u64).max();
        let fitting = BATCH_TRANSACTIONS / largest.unwrap_or_default().max(1);
        source.batch_blocks.set(fitting.min(2 * source.batch_blocks.get()).clamp(1, BATCH_BLOCKS_MAX));
        Ok(blocks)
    }

    /// Returns the block after which the scan of an endpoint continues.
    fn resume(&self, lane: Lane, position: Position, source: &Source, head: Header) -> anyhow::Result<StoredBlock> {
        let name = source.name();
        let agreed = position.agreed;
        let last = match (self.store.last_block(lane, name)?, self.store.block(lane, AGREED, agreed)?) {
            (Some(last), _) => last,
            (None, Some(block)) => self.continue_after(lane, source, block)?,
            (None, None) => {
                ensure!(
                    head.number >= agreed,
                    "endpoint `{name}` has its head at block {}, before the starting block {agreed}; wait for its \
                     node, or correct `starting_block`",
                    head.number
                );
                self.continue_after(lane, source, source.header(agreed)?.into())?
            }
        };
        // A longer chain is checked by the parent of its next block. The past lane has only final blocks.
        if head.number > last.number || head.hash == last.hash || lane == Lane::Past {
            return Ok(last);
        }
        self.rewind(lane, source, head.number)
    }

    /// Finds the highest stored block, up to `limit`, that the endpoint still has, and forgets the later ones.
    fn rewind(&self, lane: Lane, source: &Source, limit: u64) -> anyhow::Result<StoredBlock> {
        let own = "SELECT number, hash, time_ms FROM evm_blocks
                   WHERE chain = ?1 AND lane = ?2 AND source = ?3 AND number <= ?4 ORDER BY number";
        let own = self.store.rows(own, params![lane, source.name(), Int(limit)], read_block)?;
        let agreed = "SELECT number, hash, time_ms FROM evm_blocks
                      WHERE chain = ?1 AND lane = ?2 AND source = '' AND number < ?3 ORDER BY number";
        let below = own.first().map_or(limit + 1, |block| block.number);
        let agreed = self.store.rows(agreed, params![lane, Int(below)], read_block)?;
        if let Some(block) = last_kept(source, &own)? {
            return self
                .store
                .atomically(|| self.store.forget_after(lane, source.name(), block.number).map(|()| block));
        }
        let kept = last_kept(source, &agreed)?;
        // Without a different block, the endpoint is only behind. That must not undo what is final.
        let has_forked = !own.is_empty() || kept.map(|block| block.number) != agreed.last().map(|block| block.number);
        ensure!(
            has_forked && limit >= self.watch.start(),
            "endpoint `{}` lags: its head is block {limit}, before a block that was already final; check its node",
            source.name()
        );
        let block = match kept {
            Some(block) => block,
            None => source.header(self.watch.start())?.into(),
        };
        self.continue_after(lane, source, block)
    }

    fn continue_after(&self, lane: Lane, source: &Source, block: StoredBlock) -> anyhow::Result<StoredBlock> {
        self.store.atomically(|| {
            self.store.forget_after(lane, source.name(), block.number)?;
            self.store.put_block(lane, source.name(), block, &Records::default()).map(|()| block)
        })
    }
}

/// Whether each block is the child of the one before it.
pub(super) fn is_chain(first: StoredBlock, blocks: &[Examined]) -> bool {
    let headers = || blocks.iter().map(|examined| examined.block.header);
    let parents = std::iter::once(first.hash).chain(headers().map(|header| header.hash));
    headers().zip(parents).all(|(header, parent)| header.parent == parent)
}

/// Returns the last of these ascending blocks that the endpoint still has. It then also has all earlier ones.
pub(super) fn last_kept(source: &Source, mut blocks: &[StoredBlock]) -> anyhow::Result<Option<StoredBlock>> {
    let mut kept = None;
    while let Some((earlier, [middle, later @ ..])) = blocks.split_at_checked(blocks.len() / 2) {
        if source.header(middle.number)?.hash == middle.hash {
            kept = Some(*middle);
            blocks = later;
        } else {
            blocks = earlier;
        }
    }
    Ok(kept)
}
