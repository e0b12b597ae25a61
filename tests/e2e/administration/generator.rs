//! Makes the history of a seed. It stays within the faults that the trust model tolerates.

use super::history::*;
use super::site::{DOMAIN, KEK};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeSet;
use tally_domain::Scheme;

/// Enough for unfinished work to pile up, and few enough to read the history of a failure.
pub const EPISODES: usize = 8;

/// Few names, so that commands meet on one key, and repeat a creation that has failed. The first three exist from the
/// start, and clients use the first two.
const KEYS: [&str; 5] = ["hot", "fast", "spare", "made", "imported"];

/// Within and beyond the tolerance of votes on limits, beyond an intent's validity, and beyond a bundle's.
const CLOCK_STEPS_S: [i64; 9] = [0, 0, -3, 3, -20, 20, -3_600, 3_600, 40 * 86_400];

/// A history concentrates on one subject or mixes both. An even mix alone would seldom put related commands together.
const POLICY_SHARES: [f64; 3] = [0.2, 0.5, 0.9];

/// Few histories concentrate on freezes, because a freeze refuses most other commands on keys.
const FREEZE_SHARES: [f64; 3] = [0.1, 0.1, 0.7];

/// The probabilities that a command freezes or unfreezes, and that any other is about the policy.
#[derive(Clone, Copy)]
struct Shares {
    freeze: f64,
    policy: f64,
}

/// The first `episodes` episodes of a seed's history.
pub fn generate(seed: u64, episodes: usize) -> History {
    let mut rng = StdRng::seed_from_u64(seed);
    let nodes = pick(&mut rng, &[SIGNERS, SIGNERS + 2]);
    let start = pick(&mut rng, &[Start::LegacyEngine, Start::NativeEngine, Start::Newest, Start::Newest]);
    // The legacy engine's presignatures would take most of the processor time.
    let has_presignatures = start != Start::LegacyEngine && rng.random_bool(0.3);
    let loss = pick(&mut rng, &[None, Some(LossKind::Machine), Some(LossKind::Disk)]).map(|kind| {
        let episode = rng.random_range(1..EPISODES);
        Loss { kind, node: rng.random_range(0..nodes), copied_before: rng.random_range(0..episode), episode }
    });
    let shares = Shares { freeze: pick(&mut rng, &FREEZE_SHARES), policy: pick(&mut rng, &POLICY_SHARES) };
    let mut history = History { seed, nodes, start, has_presignatures, loss, episodes: Vec::new() };
    for _ in 0..episodes {
        let episode = episode(&mut rng, &history, shares);
        history.episodes.push(episode);
    }
    history
}

pub fn pick<T: Clone>(rng: &mut StdRng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())].clone()
}

fn episode(rng: &mut StdRng, history: &History, shares: Shares) -> Episode {
    let down = down(rng, history, shares);
    let up: Vec<_> = (0..history.nodes).filter(|node| !down.contains(node)).collect();
    let mut commands = Vec::new();
    for _ in 0..rng.random_range(1..=3) {
        commands.push(if rng.random_bool(shares.freeze) {
            Command { via: pick(rng, &up), operation: freeze_operation(rng) }
        } else if rng.random_bool(shares.policy) {
            Command { via: pick(rng, &up), operation: policy_operation(rng, history.start) }
        } else {
            Command { via: pick(rng, &up) % SIGNERS, operation: key_operation(rng, history) }
        });
    }
    let faults = (0..rng.random_range(0..=2)).map(|_| fault(rng, &up, &commands)).collect();
    Episode { down, commands, faults }
}

/// Most commands on keys are refused at once if a node is down, so those histories have fewer outages.
fn down(rng: &mut StdRng, history: &History, shares: Shares) -> BTreeSet<usize> {
    let before = history.episodes.last().map(|episode| episode.down.clone()).unwrap_or_default();
    if before.is_empty() {
        let count = if rng.random_bool(shares.freeze.max(shares.policy / 2.0)) {
            rng.random_range(1..history.nodes)
        } else {
            0
        };
        return (0..count).map(|_| rng.random_range(0..history.nodes)).collect();
    }
    // If the two sides take turns, neither hears of the other, as in a partition.
    let other_side = (0..history.nodes).filter(|node| !before.contains(node)).collect();
    let mut last_commands = history.episodes.last().into_iter().flat_map(|episode| &episode.commands);
    if last_commands.any(|command| matches!(command.operation, Operation::Freeze(_))) {
        return other_side;
    }
    pick(rng, &[before, other_side, BTreeSet::new(), BTreeSet::new()])
}

fn policy_operation(rng: &mut StdRng, start: Start) -> Operation {
    let change = match rng.random_range(0..16) {
        0..4 => return Operation::Veto,
        4..6 => Change::Permissive,
        6 => Change::ShortLived,
        7 => Change::Renewal,
        8 => Change::ScheduledRenewal,
        9..11 if start == Start::LegacyEngine => Change::NativeEngine,
        11..13 if start != Start::Newest => Change::NewestEdition,
        _ => Change::Restrictive,
    };
    Operation::Propose { change, skipped_versions: rng.random_range(0..3) }
}

fn freeze_operation(rng: &mut StdRng) -> Operation {
    match rng.random_range(0..10) {
        0..4 => Operation::Unfreeze,
        4..6 => Operation::Freeze(None),
        6..8 => Operation::Freeze(Some(pick(rng, &[KEK, DOMAIN]))),
        _ => Operation::Freeze(Some(pick(rng, &KEYS))),
    }
}

fn key_operation(rng: &mut StdRng, history: &History) -> Operation {
    let lost = history.loss.map(|loss| loss.node);
    let known_keys = if rng.random_bool(0.6) { &KEYS[..3] } else { &KEYS };
    let key = pick(rng, known_keys);
    let scheme = match history.start {
        // The legacy engine needs seconds of processor time for each key.
        Start::LegacyEngine => Scheme::Ed25519,
        Start::NativeEngine | Start::Newest => pick(rng, &[Scheme::Ed25519, Scheme::EcdsaSecp256k1]),
    };
    match rng.random_range(0..13) {
        0..2 => Operation::Create("made", scheme),
        2..4 => Operation::Import("imported", scheme),
        4..7 => Operation::Refresh(key),
        7..10 => {
            let mut choices =
                vec![(2, vec![0, 1, 2]), (3, vec![0, 1, 2]), (2, vec![0, 1]), (2, vec![0, 2]), (2, vec![1, 2])];
            // A key must keep t shares after the loss.
            choices.retain(|(t, holders)| holders.iter().filter(|node| Some(**node) != lost).count() >= *t as usize);
            let (t, holders) = pick(rng, &choices);
            Operation::Reshare { key, t, holders }
        }
        10 => Operation::Retire(pick(rng, &KEYS[2..])),
        // A card that is newer than the last backup or disk copy is lost with its home node.
        11 if lost != Some(HOME) => Operation::StoreCard,
        _ => Operation::WrapKey,
    }
}

fn fault(rng: &mut StdRng, up: &[usize], commands: &[Command]) -> Fault {
    let node = pick(rng, up);
    let after_ms = rng.random_range(0..400);
    match rng.random_range(0..6) {
        0 => Fault::Kill { node, after_ms },
        1 => Fault::Pause { node, after_ms, for_ms: pick(rng, &[300, 1_500, 6_000]) },
        2 => Fault::StepClock { node, seconds: pick(rng, &CLOCK_STEPS_S) },
        _ => {
            let failpoints = failpoints(&pick(rng, commands).operation);
            Fault::KillAt { node, failpoint: pick(rng, failpoints) }
        }
    }
}

/// The writes that an operation causes. The simplest operations also get those of the clients' signatures.
fn failpoints(operation: &Operation) -> &'static [&'static str] {
    match operation {
        Operation::Propose { .. } => &[
            "bundle-seen.after",
            "bundle-ready.after",
            "bundle-vote.before",
            "bundle-vote.after",
            "bundle-active.before",
            "bundle-active.after",
        ],
        Operation::Create(..) | Operation::Import(..) => {
            &["share.before", "share.after", "share-kept.after", "complete.before"]
        }
        Operation::Refresh(_) | Operation::Reshare { .. } => &[
            "epoch-prepare.after",
            "epoch-vote.before",
            "epoch-vote.after",
            "epoch-switch.before",
            "epoch-switch.after",
        ],
        Operation::Veto => &["bundle-veto.before", "bundle-veto.after"],
        Operation::Retire(_) => &["key-end.before", "key-end.after"],
        Operation::Freeze(_) => &["freeze.before", "freeze.after"],
        Operation::Unfreeze => &["lift.before", "lift.after"],
        Operation::StoreCard | Operation::WrapKey => &["keep.after", "wrap.after", "vote.after", "release.after"],
    }
}
