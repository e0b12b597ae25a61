//! The leaf hashes and frontiers of the latest checkpoints.

use std::collections::VecDeque;
use std::ops::Range;
use tally_audit::merkle::Frontier;
use tally_domain::Digest;
use tally_ports::store::TreeHash;

/// Maximum cached frontiers. A proof starts at the checkpoint that the peer saw last. With 16 nodes, about 30
/// checkpoints are made between two heartbeats of one peer.
const FRONTIERS_MAX: usize = 256;

/// Maximum cached leaf hashes (1 MiB). This is more than the busiest node writes between two heartbeats of a peer.
const HASHES_MAX: usize = 1 << 15;

/// A cache of the log's tail. Every heartbeat proves that the log extends an earlier checkpoint, and would otherwise
/// reread and hash thousands of leaves.
#[derive(Default)]
pub struct LogTail {
    /// The frontiers of the latest checkpoints.
    frontiers: VecDeque<Frontier>,
    /// The hashes of the contiguous leaves that end at `size`.
    hashes: VecDeque<Digest>,
    size: u64,
}

impl LogTail {
    /// Appends leaves to `frontier`, and keeps their hashes and the new frontier. Returns the tree hashes that the
    /// leaves complete.
    pub fn append(&mut self, frontier: &mut Frontier, hashes: Vec<Digest>) -> Vec<TreeHash> {
        if frontier.size() != self.size {
            self.hashes.clear();
        }
        let mut completed = Vec::new();
        for leaf in &hashes {
            frontier.append_with(*leaf, |level, index, hash| completed.push(TreeHash { level, index, hash }));
        }
        self.size = frontier.size();
        self.hashes.extend(hashes);
        self.hashes.drain(..self.hashes.len().saturating_sub(HASHES_MAX));
        self.frontiers.push_back(frontier.clone());
        self.frontiers.drain(..self.frontiers.len().saturating_sub(FRONTIERS_MAX));
        completed
    }

    /// The frontier over exactly `size` leaves, if it is kept.
    pub fn frontier(&self, size: u64) -> Option<Frontier> {
        self.frontiers.iter().rfind(|frontier| frontier.size() == size).cloned()
    }

    /// The hashes of these leaves, if all are kept.
    pub fn hashes(&self, leaves: &Range<u64>) -> Option<Vec<Digest>> {
        let position = |leaf: u64| self.hashes.len().checked_sub(usize::try_from(self.size.checked_sub(leaf)?).ok()?);
        let from = position(leaves.start)?;
        let to = position(leaves.end)?;
        (from <= to).then(|| self.hashes.range(from..to).copied().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashes(leaves: Range<u64>) -> Vec<Digest> {
        leaves.map(|leaf| Digest::of(&leaf.to_be_bytes())).collect()
    }

    fn frontier(size: u64) -> Frontier {
        let mut frontier = Frontier::new();
        hashes(0..size).into_iter().for_each(|hash| frontier.append(hash));
        frontier
    }

    #[test]
    fn log_tail_cache_returns_exactly_the_appended_data_or_none() {
        // A node that starts with 5 leaves.
        let mut tail = LogTail::default();
        let mut last = frontier(5);
        for from in (5..45_005).step_by(150) {
            tail.append(&mut last, hashes(from..from + 150));
        }
        let size = 45_005;
        let oldest = 45_005 - HASHES_MAX as u64;
        assert_eq!(last, frontier(size));
        assert_eq!(tail.frontier(size - 300), Some(frontier(size - 300)));
        assert_eq!((tail.frontier(size - 1), tail.frontier(155)), (None, None));
        for cached in [oldest..size, oldest + 7..oldest + 9, size..size] {
            assert_eq!(tail.hashes(&cached), Some(hashes(cached)));
        }
        assert_eq!((tail.hashes(&(oldest - 1..size)), tail.hashes(&(oldest..size + 1))), (None, None));

        tail.append(&mut frontier(size + 2), hashes(size + 2..size + 3));
        assert_eq!(tail.hashes(&(size + 1..size + 3)), None, "nothing is known across a gap");
    }
}
