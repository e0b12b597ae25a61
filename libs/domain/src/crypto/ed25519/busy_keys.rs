//! Decides which keys have a table of multiples.
//!
//! A *use* of a key is the verification of a valid signature that was not remembered. Uses are counted in periods of a
//! fixed number of uses. A key gets a table when it is used often within one period, and loses it after a period in
//! which it was rarely used. A new key never displaces a busy one.

use super::table::Table;
use curve25519_dalek::EdwardsPoint;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most tables, 20 MiB in all: enough for the boot keys of a cluster and its busiest clients and wallets.
pub(super) const TABLES_MAX: usize = 32;

/// The uses in one period. It also bounds the number of keys that are counted.
pub(super) const PERIOD_USES: u32 = 16_384;

/// The uses in one period that earn a table. Building one costs about as much as 25 verifications, so keys that come
/// and go add at most a tenth to the cost of their signatures. Not decoding R saves about as much.
pub(super) const USES_TO_BUILD: u32 = 256;

/// The uses in one period that keep a table. It is well below [`USES_TO_BUILD`], so that a key with a varying load does
/// not have its table rebuilt.
pub(super) const USES_TO_KEEP: u32 = 32;

#[derive(Default)]
pub(super) struct BusyKeys(Mutex<State>);

#[derive(Default)]
struct State {
    tables: BTreeMap<[u8; 32], Arc<Table>>,
    uses_by_key: BTreeMap<[u8; 32], u32>,
    uses: u32,
}

impl BusyKeys {
    pub(super) fn table(&self, key: &[u8; 32]) -> Option<Arc<Table>> {
        self.0.lock().tables.get(key).cloned()
    }

    /// Counts a use of `key`, which encodes `point`, and builds its table if that is due.
    pub(super) fn count_use(&self, key: &[u8; 32], point: EdwardsPoint) {
        if !self.0.lock().count_use(key) {
            return;
        }

        // The lock is not held, so that other threads keep verifying.
        let table = Arc::new(Table::new(point));

        // Other threads may have added tables meanwhile.
        let mut state = self.0.lock();
        if state.tables.len() < TABLES_MAX {
            state.tables.insert(*key, table);
        }
    }
}

impl State {
    /// Returns whether the key is due a table. That happens at most once for a key in each period.
    fn count_use(&mut self, key: &[u8; 32]) -> bool {
        if self.uses == PERIOD_USES {
            let uses_by_key = std::mem::take(&mut self.uses_by_key);
            self.tables.retain(|key, _| uses_by_key.get(key).is_some_and(|uses| *uses >= USES_TO_KEEP));
            self.uses = 0;
        }

        self.uses += 1;
        let uses = self.uses_by_key.entry(*key).or_default();
        *uses += 1;

        *uses == USES_TO_BUILD && self.tables.len() < TABLES_MAX && !self.tables.contains_key(key)
    }
}
