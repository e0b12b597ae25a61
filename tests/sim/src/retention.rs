//! Nodes archive and drop their logs, and shrink requests, one write at a time between all other events. The retention
//! period is zero, so a request shrinks while its intent is still valid and its messages are still in flight.

use crate::cluster::{Cluster, Interruption};
use crate::guards::Guard;
use rand::RngExt as _;
use tally_audit::event::EventBody;
use tally_audit::merkle::{leaf_hash, root};
use tally_domain::key::KeyRecord;
use tally_domain::{NodeName, UnixMillis};
use tally_ports::store::{ArchiveWrite, Cutoff, SegmentRow, ShrinkPass, Write, WriteBatch};
use tally_signer::tombstones::KeyPage;

/// The probabilities, per event, that a node takes a step, and that its archive fails or comes back.
const STEP_PROBABILITY: f64 = 0.3;
const OUTAGE_PROBABILITY: f64 = 0.02;

/// Entries in one drop, few enough that a crash can fall between two drops of a segment.
const DROP_ENTRIES: u64 = 4;

/// Tombstones per page, few enough that a run needs several pages.
const PAGE_ROWS: u32 = 2;

fn batch(write: ArchiveWrite) -> WriteBatch {
    WriteBatch { writes: vec![Write::Archive(write)], log_entries: Vec::new() }
}

impl Cluster {
    /// From now on, nodes apply retention at random moments, and their archives are sometimes unavailable.
    pub fn enable_retention(&mut self) {
        self.retention_enabled = true;
    }

    /// Makes a node's archive available or unavailable.
    pub fn set_archive_available(&mut self, node: &NodeName, is_available: bool) {
        self.archive_outages.retain(|other| other != node);
        self.archive_outages.extend((!is_available).then(|| node.clone()));
    }

    /// Lets every running node archive, shrink and drop all that it can.
    pub fn apply_retention(&mut self) {
        for node in self.world.names.clone() {
            while matches!(self.retention_step(&node), Ok(true)) {}
        }
    }

    /// Copies a key's tombstones from a former holder, as after a reshare.
    pub fn copy_tombstones(&mut self, key: &KeyRecord, from: &NodeName, to: &NodeName) {
        let mut page = KeyPage::default();
        loop {
            page = KeyPage::read(&self.journal(from).as_store(), key, &page.next, PAGE_ROWS).expect("an own cursor");
            let writes = page.writes(key).expect("an honest page");
            self.write(to, WriteBatch { writes, log_entries: Vec::new() }).expect("a tombstone never conflicts");
            if page.next.is_empty() {
                return;
            }
        }
    }

    /// Whether a node can read an entry of its log, from its store or from its archive.
    pub(crate) fn can_read(&self, node: &NodeName, entry: u64) -> bool {
        entry >= self.journal(node).archive_marks().first_stored || !self.archive_outages.contains(node)
    }

    pub(crate) fn maybe_apply_retention(&mut self, node: &NodeName) {
        // A malicious node keeps everything, to use it against those that have forgotten.
        if !self.retention_enabled || self.is_malicious(node) {
            return;
        }
        if self.rng.random_bool(OUTAGE_PROBABILITY) {
            self.set_archive_available(node, self.archive_outages.contains(node));
        }
        if self.rng.random_bool(STEP_PROBABILITY) {
            // After a crash or a full disk, the next step starts from what is on the disk.
            let _ = self.retention_step(node);
        }
    }

    /// Takes the next step, and returns whether there was one.
    fn retention_step(&mut self, node: &NodeName) -> Result<bool, Interruption> {
        if !self.is_up(node) || self.archive_outages.contains(node) {
            return Ok(false);
        }
        let journal = self.journal(node);
        let now = self.clock(node);
        let marks = journal.archive_marks();
        let size = journal.entries().len() as u64;
        let store = journal.as_store();
        let mut pass = ShrinkPass::new(Cutoff { before_entry: marks.archived, now });
        let mut batches = std::iter::from_fn(|| pass.next_batch(&store).expect("rows"));
        if let Some(mut shrink) = batches.find(|batch| !batch.writes.is_empty()) {
            // However fast the clock is, this must leave the tombstones of signatures alone.
            shrink.writes.push(Write::Archive(ArchiveWrite::Expire { now: UnixMillis(u64::MAX), period_ms: 0 }));
            self.commit(node, shrink)?;
            self.history.count("shrink");
            if self.disabled_guard == Some(Guard::Tombstone) {
                self.nodes.get_mut(node).expect("a node").journal.forget_tombstones();
            }
        } else if marks.first_stored < marks.archived {
            let before = marks.archived.min(marks.first_stored + DROP_ENTRIES);
            self.commit(node, batch(ArchiveWrite::Drop { before, announced_by: marks.archived }))?;
            self.history.count("drop");
        } else if size > marks.archived + 1 {
            let new = journal.entries().iter().skip(usize::try_from(marks.archived).expect("a short log"));
            let entries = marks.archived..size;
            let root = root(&new.map(|entry| leaf_hash(entry)).collect::<Vec<_>>());
            let mut mark = batch(ArchiveWrite::Mark(SegmentRow { entries: entries.clone(), root, newest_at: now }));
            mark.log_entries.push(self.running_node(node).boot.log_entry(now, EventBody::Archived { entries, root }));
            self.commit(node, mark)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}
