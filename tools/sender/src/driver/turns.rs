//! Chooses the addresses that a pass looks after. Thousands of sweeps may be open, and each costs calls to the chain,
//! so they take turns. `path` and the approval paths never wait for one.

use super::{Driver, UNMINED_MAX};
use crate::chain::View;
use crate::slot::Slot;
use alloy_primitives::Address;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

/// A pass that settles or signs anything is followed by another at once, so a short turn lowers no rate.
const TURNS_MAX: usize = 16;

/// Only a reorganisation changes a resting slot. At the latest, it is noticed when the block should be final.
const RESTING_TURNS_MAX: usize = 4;

/// Each stage has its own queue, so that a long one does not delay the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Moving,
    Stuck,
    /// Mined in a block that is not final.
    Resting,
    Settling,
}

impl Stage {
    fn of(slot: &Slot, final_block: u64) -> Self {
        match slot.mined {
            Some(mined) if mined.block > final_block => Self::Resting,
            Some(_) => Self::Settling,
            None if slot.pace.is_held_up() => Self::Stuck,
            None => Self::Moving,
        }
    }

    fn turns(self) -> usize {
        match self {
            Self::Moving => UNMINED_MAX as usize,
            Self::Stuck | Self::Settling => TURNS_MAX,
            Self::Resting => RESTING_TURNS_MAX,
        }
    }
}

impl Driver<'_> {
    pub(super) fn take_turns(&mut self, view: &View) -> BTreeSet<Address> {
        let mut addresses = BTreeSet::new();
        let mut queues: BTreeMap<Stage, Vec<&mut Slot>> = BTreeMap::new();
        for slot in self.slots.values_mut() {
            let stage = Stage::of(slot, view.final_block);
            let has_rested = slot.pace.last_turn.is_none_or(|last| last.elapsed() >= self.config.slow_interval());
            if self.config.names(&slot.place.path) {
                addresses.insert(slot.place.from.0);
            } else if stage != Stage::Resting || has_rested {
                queues.entry(stage).or_default().push(slot);
            }
        }

        for (stage, mut queue) in queues {
            queue.sort_by_key(|slot| slot.pace.last_turn);
            for slot in queue.into_iter().take(stage.turns()) {
                slot.pace.last_turn = Some(Instant::now());
                addresses.insert(slot.place.from.0);
            }
        }
        addresses
    }
}
