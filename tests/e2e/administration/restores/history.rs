//! What a history of restores consists of, and the history of a seed. Everything happens to the home node.

use crate::administration::generator::pick;
use crate::administration::history::Start;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// The second loss meets whatever the first restore has left behind.
const ROUNDS: usize = 2;

/// The most steps between two copies. With more, a history would take minutes.
const STEPS_MAX: usize = 6;

/// The writes of a backup up to its manifest. After a crash at any of them, the previous backup is still the newest.
const FAILPOINTS: [&str; 4] = ["backup-page.before", "backup-page.after", "manifest.after", "backup-key.after"];

pub struct History {
    pub seed: u64,
    pub start: Start,
    pub rounds: Vec<Round>,
}

/// Some work, a loss, and its runbook.
#[derive(Debug)]
pub struct Round {
    pub steps: Vec<Step>,
    /// The loss interrupts the backup of an import at this failpoint.
    pub failpoint: Option<&'static str>,
    pub lost: Lost,
    pub backup: Backup,
}

/// The run chooses a step's key or card, from those that exist by then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    CreateDomain,
    StoreCard,
    DeleteCard,
    Import,
    CreateKek,
    Wrap,
    RotateKek,
    ScheduleDestruction,
    CancelDestruction,
    /// Schedules a destruction, and waits for it.
    Destroy,
    CreateHsmKey,
    NewRecoveryKey,
    Prune,
    /// Fills the log until the node has archived and dropped a segment.
    DropLog,
    /// Kills the node, and copies its disk and its backup directory.
    Copy,
}

#[derive(Debug, Clone, Copy)]
pub enum Lost {
    Machine,
    Disk {
        /// How many later copies of the disk are lost too.
        age: usize,
        choice: Choice,
        /// The peers accept the node before its operator chooses, so the fence no longer stops any call.
        is_accepted_first: bool,
    },
}

/// What the operator does if the backup is newer than the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    Restore,
    AcceptLoss,
}

/// The newest backup that the operator has after the loss.
#[derive(Debug, Clone, Copy)]
pub enum Backup {
    Intact,
    /// The backup directory is lost, with `age` later copies.
    Copy {
        age: usize,
    },
}

pub fn generate(seed: u64) -> History {
    let mut rng = StdRng::seed_from_u64(seed);
    let start = pick(&mut rng, &[Start::NativeEngine, Start::Newest, Start::Newest, Start::Newest]);
    History { seed, start, rounds: (0..ROUNDS).map(|_| round(&mut rng)).collect() }
}

fn round(rng: &mut StdRng) -> Round {
    let mut steps = work(rng);
    for _ in 0..rng.random_range(1..=2) {
        // Chance alone would seldom put a copy between these two.
        if rng.random_bool(0.4) {
            steps.extend([Step::ScheduleDestruction, Step::Copy, Step::CancelDestruction]);
        } else {
            steps.push(Step::Copy);
        }
        steps.extend(work(rng));
    }
    let ages = [0, 0, 1, 2, 3];
    let disk = Lost::Disk {
        age: pick(rng, &ages),
        choice: pick(rng, &[Choice::Restore, Choice::Restore, Choice::AcceptLoss]),
        is_accepted_first: rng.random_bool(0.5),
    };
    Round {
        steps,
        failpoint: rng.random_bool(0.3).then(|| pick(rng, &FAILPOINTS)),
        lost: pick(rng, &[disk, disk, Lost::Machine]),
        backup: if rng.random_bool(0.4) { Backup::Copy { age: pick(rng, &ages) } } else { Backup::Intact },
    }
}

fn work(rng: &mut StdRng) -> Vec<Step> {
    use Step::*;
    let frequent = [StoreCard, DeleteCard, DeleteCard, Import, Wrap, RotateKek, CreateDomain, CreateKek, CreateHsmKey];
    let rare = [ScheduleDestruction, CancelDestruction, Destroy, NewRecoveryKey, Prune, DropLog];
    let count = rng.random_range(1..=STEPS_MAX);
    (0..count).map(|_| if rng.random_bool(0.8) { pick(rng, &frequent) } else { pick(rng, &rare) }).collect()
}
