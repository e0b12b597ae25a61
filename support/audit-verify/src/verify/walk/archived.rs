//! Checks that a segment which a node reports as archived is a part of its log.

use super::Walk;
use crate::verify::finding::Problem;
use crate::verify::machines::MachineId;
use crate::verify::state::{List, Tag};
use std::ops::Range;
use tally_audit::merkle::{BLOCK_ENTRIES, Frontier};
use tally_domain::Digest;

/// The root of each complete block of a log.
const BLOCKS: List<MachineId, Digest> = List::new(Tag::Blocks);

impl Walk<'_> {
    pub(super) fn append_leaf(&mut self, leaf_hash: Digest) {
        self.state.frontier.append_with(leaf_hash, |level, _, root| {
            if level == 1 {
                BLOCKS.push(&self.cx.db, &self.id, &root);
            }
        });
    }

    /// A segment may be reported again after a crash or a restore, so no order is required.
    pub(super) fn check_archived(&self, Range { start, end }: Range<u64>, root: Digest) -> Result<(), Problem> {
        let length = end.saturating_sub(start);
        let db = &self.cx.db;
        if length >= BLOCK_ENTRIES && length.is_power_of_two() && start.is_multiple_of(length) && end <= self.size() {
            let mut tree = Frontier::new();
            let blocks = start / BLOCK_ENTRIES..end / BLOCK_ENTRIES;
            blocks.filter_map(|block| db.require(BLOCKS.get(db, &self.id, block))).for_each(|hash| tree.append(hash));
            if tree.root() == root {
                return Ok(());
            }
        }
        Err(Problem::Archived { start, end })
    }
}
