//! Decides which endpoints count towards the quorum.
//!
//! A *witness* answers in this pass, and has the last agreed block. An endpoint that is silent or behind is left out,
//! but what it has shown of a block that it called final still contradicts the others.

use super::Scan;
use super::heads::{Source, TIP_BLOCKS};
use super::lanes::Lane;
use super::store::AGREED;

#[derive(Default)]
pub(super) struct Standing<'a> {
    pub(super) witnesses: Vec<&'a Source>,
    /// These have replaced the last agreed block.
    pub(super) forked: Vec<&'a Source>,
}

impl Scan<'_> {
    pub(super) fn standing(&self, lane: Lane, number: u64) -> anyhow::Result<Standing<'_>> {
        let agreed = self.store.block(lane, AGREED, number)?;
        let mut standing = Standing::default();
        for source in self.sources {
            let Some(own) = self.store.block_up_to(lane, source.name(), number)? else { continue };
            if own.number != number || agreed.is_some_and(|agreed| agreed.hash != own.hash) {
                standing.forked.push(source);
            } else if source.head().is_some() {
                standing.witnesses.push(source);
            }
        }
        Ok(standing)
    }

    /// Whether enough endpoints still have the last agreed block, and none has dropped it while its arrivals waited.
    pub(super) fn is_undisputed(&self, number: u64) -> anyhow::Result<bool> {
        let Standing { witnesses, forked } = self.standing(Lane::Tip, number)?;
        Ok(forked.is_empty() && self.quorum.is_met(witnesses.len()))
    }

    /// Whether enough endpoints are well ahead of this head.
    pub(super) fn is_behind(&self, head: u64) -> bool {
        let heads = self.sources.iter().filter_map(Source::head).map(|head| head.number);
        self.quorum.reached(heads) > Some(head + TIP_BLOCKS)
    }

    /// An endpoint may stop on a short fork, or before it has its newest logs, and then cannot correct that. Forgets
    /// the blocks from `number` on of those that have stopped before it was final, and returns whether there were any.
    pub(super) fn forget_stopped(&self, lane: Lane, number: u64) -> anyhow::Result<bool> {
        let has_stopped = |source: &&Source| {
            source.head().is_none_or(|head| head.number < number + TIP_BLOCKS && self.is_behind(head.number))
        };
        let (stopped, others): (Vec<_>, Vec<_>) = self.sources.iter().partition(has_stopped);
        if !self.quorum.is_met(others.len()) {
            return Ok(false);
        }

        let mut has_forgotten = false;
        for source in stopped {
            let is_early = self.store.early_blocks(lane, source.name(), number..=number)?.is_some();
            if is_early || self.store.has_unshared_trace(source.name(), number)? {
                has_forgotten |= self.store.atomically(|| {
                    self.store.check_books_again_after(number - 1)?;
                    self.store.delete_after(lane, source.name(), number - 1)
                })?;
            }
        }
        Ok(has_forgotten)
    }

    /// Asks `sources`, which must be enough for the quorum. Fails if too few of them answer.
    pub(super) fn ask_each<T>(
        &self,
        sources: &[&Source],
        ask: impl Fn(&Source) -> anyhow::Result<T>,
    ) -> anyhow::Result<Vec<T>> {
        let mut answers = Vec::new();
        for (&source, unasked) in sources.iter().zip((0..sources.len()).rev()) {
            match ask(source) {
                Ok(answer) => answers.push(answer),
                Err(error) if !self.quorum.is_met(answers.len() + unasked) => return Err(error),
                Err(error) => source.doubt(self.store.chain, self.doubts, format!("{error:#}")),
            }
        }
        Ok(answers)
    }
}
