//! Follows the chain as each endpoint shows it, through reorganisations of any depth.

use super::Scan;
use super::heads::{Source, Stall};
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

/// A failed turn that the tip can do without is repeated after this many times its length, so that a hang costs little.
const RETRY_FACTOR: u32 = 10;

/// The result of all turns in a lane.
#[derive(Default)]
pub(super) struct LaneProgress {
    pub(super) blocks_left: u64,
    pub(super) has_sighting: bool,
    /// The last block that enough endpoints have shown, and up to which none has shown anything else.
    pub(super) common: Option<u64>,
}

/// The result of one endpoint's turn.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) blocks_left: u64,
    /// Whether it has shown a new signature that is not in the logs.
    pub(super) has_sighting: bool,
}

impl Scan<'_> {
    /// Gives each endpoint a turn, and applies what they agree on.
    pub(super) fn advance_lane(&self, lane: Lane) -> anyhow::Result<LaneProgress> {
        let Some(position) = self.store.lane(lane)? else { return Ok(LaneProgress::default()) };
        let mut backlog = 0;
        let mut current = 0;
        for source in self.sources {
            let Some(progress) = self.attempt(lane, source, || self.follow(lane, position, source)) else { continue };
            // The pass ends here, so that nothing delays the freeze.
            if progress.has_sighting {
                return Ok(LaneProgress { blocks_left: progress.blocks_left.max(1), has_sighting: true, common: None });
            }
            let last = self.store.last_block(lane, source.name())?.map_or(0, |block| block.number);
            current += usize::from(progress.blocks_left == 0 && !self.is_behind(last));
            backlog = progress.blocks_left.max(backlog);
        }

        // The lane does not wait for the slowest endpoints if the quorum can do without them.
        let backlog = if self.quorum.is_met(current) { 0 } else { backlog };
        let agreed = self.agree(lane, position)?;
        Ok(LaneProgress { blocks_left: agreed.blocks_left.max(backlog), ..agreed })
    }

    /// Does a lane's work at an endpoint that answers. A failure in the past lane does not affect the tip.
    pub(super) fn attempt<T>(&self, lane: Lane, source: &Source, work: impl Fn() -> anyhow::Result<T>) -> Option<T> {
        source.head()?;
        let began = Instant::now();
        let is_working = |other: &&Source| other.head().is_some() && !other.failures.borrow().contains_key(&lane);
        let others = self.sources.iter().filter(is_working).filter(|other| other.name() != source.name()).count();
        let may_rest = lane == Lane::Past || self.quorum.is_met(others);
        let resting = source.failures.borrow_mut().remove(&lane).filter(|last| may_rest && began < last.retry_at);
        let failure = match resting {
            Some(failure) => failure,
            None => match work() {
                Ok(result) => return Some(result),
                Err(error) => Stall { cause: format!("{error:#}"), retry_at: began + began.elapsed() * RETRY_FACTOR },
            },
        };

        source.doubt(self.store.chain, self.doubts, failure.cause.clone());
        source.failures.borrow_mut().insert(lane, failure);
        match lane {
            Lane::Past => source.endpoint.end_pause(),
            _ => source.fail(),
        }
        None
    }

    fn follow(&self, lane: Lane, position: Position, source: &Source) -> anyhow::Result<Progress> {
        let Some(head) = source.head() else { return Ok(Progress::default()) };
        let name = source.name();
        let goal = if lane == Lane::Past { source.final_block.min(position.last) } else { head.number };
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
            self.store.atomically(|| self.store.put_read(lane, source, &blocks, &records))?;
            last = blocks.last().map_or(last, |examined| examined.block.header.into());
            if began.elapsed() > TURN {
                break;
            }
        }

        let early = if progress.has_sighting { 0 } else { self.reread_final(lane, source, position.agreed)? };
        Ok(Progress { blocks_left: goal.saturating_sub(last.number) + early, ..progress })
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
            (None, Some(block)) => {
                // One that has stopped on a short fork is behind, although its head may be after the agreed block.
                ensure!(
                    source.final_block >= agreed || (head.number >= agreed && !self.is_behind(head.number)),
                    "endpoint `{name}` lags: it has not finalized block {agreed}; check its node"
                );
                if source.header(agreed)?.hash != block.hash {
                    return self.rewind(lane, source, agreed);
                }
                self.continue_after(lane, source, block)?
            }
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
