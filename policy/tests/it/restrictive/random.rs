//! Random choices that depend only on a seed.

use std::cell::Cell;

/// SplitMix64 (Steele, Lea, Flood 2014).
pub struct Random(Cell<u64>);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(Cell::new(seed))
    }

    pub fn below(&self, bound: usize) -> usize {
        self.0.set(self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15));
        let mut z = self.0.get();
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % bound as u64) as usize
    }

    pub fn pick<T: Clone>(&self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    pub fn percent(&self, chance: usize) -> bool {
        self.below(100) < chance
    }

    /// One of the values with this chance, and otherwise none.
    pub fn maybe<T: Clone>(&self, chance: usize, all: &[T]) -> Option<T> {
        (!all.is_empty() && self.percent(chance)).then(|| self.pick(all))
    }
}
