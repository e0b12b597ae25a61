//! What the home node must have, according to what its clients were told. Nothing here is read from a store or a backup.

use std::collections::{BTreeMap, BTreeSet};
use tally_domain::token::CardToken;
use tally_domain::{KekNumber, PublicKey, UnixMillis};

#[derive(Clone, Default)]
pub struct Contents {
    pub domains: BTreeSet<String>,
    pub cards: Vec<Card>,
    pub keks: BTreeSet<String>,
    pub versions: Vec<Version>,
    pub hsm_keys: BTreeMap<String, PublicKey>,
}

#[derive(Debug, Clone)]
pub struct Card {
    pub domain: String,
    pub token: CardToken,
    pub number: String,
    pub is_deleted: bool,
}

/// A version of a KEK.
#[derive(Clone)]
pub struct Version {
    pub kek: String,
    pub number: KekNumber,
    /// Unlike the number, this is not used again after a restore has lost the version.
    pub serial: u64,
    pub state: State,
    pub wrapped: Vec<WrappedKey>,
}

#[derive(Clone)]
pub struct WrappedKey {
    pub blob: Vec<u8>,
    pub plaintext: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Enabled,
    Scheduled {
        at: UnixMillis,
    },
    /// The node was entitled to destroy it, so it must not unwrap.
    Due,
    /// An old disk lists it, but it may since have been rightly destroyed in the HSM.
    Unknown,
}

impl Contents {
    pub fn has(&self, name: &str) -> bool {
        self.domains.contains(name) || self.keks.contains(name) || self.hsm_keys.contains_key(name)
    }

    /// Records that the node has run until `now`.
    pub fn pass_time(&mut self, now: UnixMillis) {
        for version in &mut self.versions {
            if matches!(version.state, State::Scheduled { at } if at <= now) {
                version.state = State::Due;
            }
        }
    }

    /// Goes back to an old disk without a restore. The HSM does not go back with it.
    pub fn roll_back(&mut self, mut disk: Self) {
        let may_be_erased = |version: &&Version| matches!(version.state, State::Due | State::Unknown);
        let erased: Vec<_> = self.versions.iter().filter(may_be_erased).map(|version| version.serial).collect();
        for version in disk.versions.iter_mut().filter(|version| erased.contains(&version.serial)) {
            version.state = State::Unknown;
        }
        *self = disk;
    }
}
