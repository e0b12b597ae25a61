//! What a history of disputes consists of, and how a seed makes one. Nodes and requests are given by their index.

use crate::administration::generator::pick;
use crate::administration::history::SIGNERS;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeSet;
use tally_domain::Edition;

/// The last edition under which a bundle has few version numbers for its successors.
pub const OLD_EDITION: u32 = 4;

/// Enough for one dispute to meet what another has left behind.
const DISPUTES: usize = 3;

/// The requests that are rejected or cancelled. One more is left alone, and must be signed in the end.
const STOPPED_REQUESTS: usize = 3;

/// Each edition's largest step between two versions, and some ordinary slips.
const MISTYPED_STEPS: [u64; 7] = [2, 9, 15, 16, 17, 1_001, 1_000_000];

/// Half of the runs are longer than the old edition's largest step.
const VETO_RUNS: [usize; 4] = [2, 9, 17, 20];

#[derive(Debug)]
pub struct History {
    pub seed: u64,
    pub nodes: usize,
    pub edition: u32,
    /// For each request that is pending from the start, how many of its two approvals it has.
    pub approvals: Vec<usize>,
    pub steps: Vec<Step>,
}

#[derive(Debug, Clone)]
pub enum Step {
    /// Proposes a permissive bundle, which stays pending.
    Propose {
        via: usize,
    },
    /// The same with a version that is this far above the active one.
    Mistype {
        via: usize,
        step: u64,
    },
    /// These nodes get one permissive bundle, and the others get another with the same version.
    Twins {
        side: BTreeSet<usize>,
    },
    /// Proposes and vetoes this many bundles in turn.
    VetoRun(usize),
    /// Vetoes all pending bundles, and lets their time locks end.
    Veto,
    Renew,
    /// The admins revoke a client while these nodes are down, and its thief vetoes each of their bundles.
    Theft {
        revocation: Revocation,
        down: BTreeSet<usize>,
    },
    /// The admins replace their key files with passkeys.
    AdoptPasskeys,
    LockOut(Lockout),
    ChangeRule(Rule),
    Reject {
        request: usize,
        approver: &'static str,
    },
    Cancel {
        request: usize,
    },
}

/// The forms that `stolen-keys.md` advises.
#[derive(Debug, Clone, Copy)]
pub enum Revocation {
    /// One bundle forbids the client its other actions, and a second deletes it.
    ForbidThenDelete,
    /// The first bundle also takes it out of the auditors.
    ForbidAuditorThenDelete,
    Delete,
    RemoveTlsKeys,
}

/// A draft under which too few admins could sign with their passkeys.
#[derive(Debug, Clone, Copy)]
pub enum Lockout {
    RemoveConsoleNode,
    MistypeConsoleNode,
    DemotePasskeys,
}

/// What the policy says about the pending requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    Original,
    Forbidden,
    OtherApprovers,
    NoApprovals,
}

type Dispute = fn(&mut StdRng, usize) -> Vec<Step>;

const KINDS: [Dispute; 4] = [vetoes, twins, theft, lockouts];

pub fn generate(seed: u64) -> History {
    let mut rng = StdRng::seed_from_u64(seed);
    let nodes = pick(&mut rng, &[SIGNERS, SIGNERS + 2]);
    let edition = pick(&mut rng, &[OLD_EDITION, Edition::NEWEST.number()]);
    let approvals = (0..=STOPPED_REQUESTS).map(|_| rng.random_range(0..=2)).collect();

    // A violation can end a history, so consecutive seeds begin with each kind of dispute in turn.
    let first = KINDS[usize::try_from(seed).unwrap() % KINDS.len()];
    let mut steps = first(&mut rng, nodes);
    for _ in 1..DISPUTES {
        let dispute = pick(&mut rng, &KINDS);
        steps.extend(dispute(&mut rng, nodes));
    }

    let mut insertions: Vec<_> = (0..STOPPED_REQUESTS).map(|request| stop_request(&mut rng, request)).collect();
    insertions.push(vec![Step::Propose { via: rng.random_range(0..nodes) }]);
    for inserted in insertions {
        let later = steps.split_off(rng.random_range(0..=steps.len()));
        steps.extend(inserted);
        steps.extend(later);
    }
    History { seed, nodes, edition, approvals, steps }
}

fn vetoes(rng: &mut StdRng, nodes: usize) -> Vec<Step> {
    let mut steps = Vec::new();
    for _ in 0..rng.random_range(0..=2) {
        steps.push(Step::Mistype { via: rng.random_range(0..nodes), step: pick(rng, &MISTYPED_STEPS) });
    }
    steps.extend([Step::VetoRun(pick(rng, &VETO_RUNS)), Step::Renew]);
    steps
}

fn twins(rng: &mut StdRng, nodes: usize) -> Vec<Step> {
    let count = rng.random_range(1..nodes);
    vec![Step::Twins { side: some_nodes(rng, nodes, count) }, Step::Veto]
}

/// So many nodes are down that the others cannot activate a bundle, and so the thief wins every race.
fn theft(rng: &mut StdRng, nodes: usize) -> Vec<Step> {
    use Revocation::*;
    let revocation = pick(rng, &[ForbidThenDelete, ForbidThenDelete, ForbidAuditorThenDelete, Delete, RemoveTlsKeys]);
    vec![Step::Theft { revocation, down: some_nodes(rng, nodes, nodes / 2) }]
}

fn lockouts(rng: &mut StdRng, nodes: usize) -> Vec<Step> {
    let mut choices = vec![Lockout::MistypeConsoleNode, Lockout::DemotePasskeys];
    // The keys need all signers, so only a witness can be removed.
    choices.extend((nodes > SIGNERS).then_some(Lockout::RemoveConsoleNode));
    vec![Step::AdoptPasskeys, Step::LockOut(pick(rng, &choices)), Step::LockOut(pick(rng, &choices))]
}

fn stop_request(rng: &mut StdRng, request: usize) -> Vec<Step> {
    let rule = pick(rng, &[Rule::Original, Rule::Forbidden, Rule::Forbidden, Rule::OtherApprovers, Rule::NoApprovals]);
    let stop = if rng.random_bool(0.7) {
        Step::Reject { request, approver: pick(rng, &super::requests::ASKED) }
    } else {
        Step::Cancel { request }
    };
    vec![Step::ChangeRule(rule), stop]
}

fn some_nodes(rng: &mut StdRng, nodes: usize, count: usize) -> BTreeSet<usize> {
    let mut chosen = BTreeSet::new();
    while chosen.len() < count {
        chosen.insert(rng.random_range(0..nodes));
    }
    chosen
}
