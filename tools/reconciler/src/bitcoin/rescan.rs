//! Keeps the scan of earlier blocks, for a new address or endpoint, from holding back the deposits in new blocks.

use super::node::{Head, Node};
use super::{BitcoinChain, start};
use crate::chain::{Chain as _, Pass};
use crate::deposits;
use crate::model::{Finding, FindingKind};
use crate::state::{mark, record_finding, select, set_mark};
use rusqlite::{Connection, params};
use std::collections::BTreeSet;

impl BitcoinChain {
    /// The block from which an endpoint is followed to its head. Unread blocks below it are left to the rescan.
    pub(super) fn next_new(&self, db: &Connection, node: &Node, head: &Head) -> anyhow::Result<i64> {
        let after_top = self.top(db, node, i64::MAX)?.map_or(0, |(top, _)| top + 1);
        let joining = mark(db, &self.joining_mark())?.unwrap_or(0);
        Ok(self.next(db, node)?.max(after_top).max(joining).max(head.first_kept))
    }

    fn joining_mark(&self) -> String {
        format!("{} joining", self.net())
    }

    /// Lets new endpoints join at the last final block.
    pub(super) fn update_joining(&self, db: &Connection, has_same_endpoints: bool) -> anyhow::Result<()> {
        // A state file of 0.4.0 has no tip, and may be in the middle of a rescan.
        let highest = "SELECT coalesce(max(height), 0) FROM bitcoin_blocks WHERE net = ?";
        let joining = match mark(db, &self.joining_mark())? {
            Some(_) if has_same_endpoints => return Ok(()),
            Some(old) => old.max(self.last_final(self.tip(db)?)),
            None => self.last_final(db.query_row(highest, [self.net()], |row| row.get(0))?),
        };
        set_mark(db, &self.joining_mark(), joining)
    }

    /// Reads earlier blocks for a bounded time, beginning with those in which deposits wait.
    pub(super) fn rescan(&self, pass: &Pass<'_>, node: &Node, head: &Head) -> anyhow::Result<()> {
        let db = pass.db;
        let left = self.next(db, node)?..self.next_new(db, node, head)?.min(head.height + 1);
        if left.is_empty() {
            return Ok(());
        }

        // The newest come first, because a pruned node fails at the older ones.
        let awaited = self.awaited_blocks(db, node)?;
        self.scan_heights(pass, node, head, awaited.range(left.clone()).rev().copied())?;
        self.scan_heights(pass, node, head, left)
    }

    /// The blocks of undecided deposits that an endpoint has not shown since the last script was added.
    fn awaited_blocks(&self, db: &Connection, node: &Node) -> anyhow::Result<BTreeSet<i64>> {
        let mut is_read = db.prepare_cached(
            "SELECT 1 FROM bitcoin_blocks WHERE net = ?1 AND height = ?2 AND endpoint = ?3 AND NOT EXISTS (
                 SELECT 1 FROM bitcoin_outputs WHERE net = ?1 AND height = ?2 AND endpoint = ?3 AND is_own IS NULL)",
        )?;
        let stored = select(db, "SELECT data FROM bitcoin_outputs WHERE net = ?", [self.net()], deposits::read)?;
        let mut heights = BTreeSet::new();
        for deposit in stored.into_iter().chain(deposits::pending(db, self.id())?) {
            let height = deposit.block.cast_signed();
            let is_open = self.counts_in(&deposit, deposit.block)? && !deposits::is_decided(db, &deposit)?;
            if is_open && !is_read.exists(params![self.net(), height, node.name()])? {
                heights.insert(height);
            }
        }
        Ok(heights)
    }

    /// Raises a finding if a starting block has moved past unscanned blocks. It compares the configuration with the
    /// stored keys and endpoints, so it must run before they are updated.
    pub(super) fn report_skipped_blocks(&self, db: &Connection) -> anyhow::Result<()> {
        let query = "SELECT coalesce(min(next), 0) FROM bitcoin_endpoints WHERE net = ?";
        let next: i64 = db.query_row(query, [self.net()], |row| row.get(0))?;
        let scanned = self.agreed(db)?.min(next - 1);
        for key in &self.keys {
            let Some(old_start) = self.stored_start_of_deposits(db, &key.name)? else { continue };
            let covered = scanned.max(old_start);
            if start(key) <= covered {
                continue;
            }

            let blocks = format!("blocks {} to {}", covered + 1, key.starting_block);
            let detail = format!(
                "the starting block was moved past {blocks} before their scan had finished at every endpoint, so \
                 deposits in them may have no event; move it back, or look for such deposits by hand"
            );
            let kind = FindingKind::UncertainDeposits;
            let chain = self.id().to_owned();
            let subject = format!("{chain} {} {blocks}", key.name);
            let keys = vec![key.name.clone()];
            record_finding(db, &Finding { kind, subject, keys, chain, transaction: String::new(), detail })?;
        }
        Ok(())
    }
}
