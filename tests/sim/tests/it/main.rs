//! The simulator's tests, in one binary. `SIM_SEED=n` replays one schedule, and `SIM_RUNS=n` runs n of each kind.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "tests fail loudly"
)]

mod approvals;
mod byzantine;
mod denials;
mod engine_switch;
mod forgotten_votes;
mod freezes;
mod guards;
mod interrupted_checks;
mod issue_time;
mod limits;
mod malicious_leader;
mod member_refusals;
mod pairings;
mod presignatures;
mod restored;
mod retention;
mod rosters;
mod schedules;
mod shares;
mod silence;
mod two_calls;

use std::sync::LazyLock;
use tally_domain::dsse::Envelope;
use tally_domain::{NodeName, Refusal, Scheme};
use tally_sim::{Cluster, Faults, Genesis, World};

static TWO_OF_THREE: LazyLock<Genesis> = LazyLock::new(|| Genesis::new(Scheme::Ed25519, 2, 3, 1));
static THREE_OF_FIVE: LazyLock<Genesis> = LazyLock::new(|| Genesis::new(Scheme::Ed25519, 3, 5, 2));
static ECDSA: LazyLock<Genesis> = LazyLock::new(|| Genesis::new(Scheme::EcdsaSecp256k1, 2, 3, 3));
static TAPROOT: LazyLock<Genesis> = LazyLock::new(|| Genesis::new(Scheme::Taproot, 2, 3, 4));

/// A key of the legacy ECDSA engine. Generating it takes seconds, in every test that uses it.
static LEGACY_ECDSA: LazyLock<Genesis> =
    LazyLock::new(|| Genesis::from_world(World::new(3, 0, None).with_new_shares(), Scheme::EcdsaSecp256k1, 2, 3));

/// The seeds of a kind of schedule.
fn seeds(runs: u64) -> Box<dyn Iterator<Item = u64>> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    match number("SIM_SEED") {
        Some(seed) => Box::new(std::iter::once(seed)),
        None => Box::new(0..number("SIM_RUNS").unwrap_or(runs)),
    }
}

/// A cluster that makes presignatures ahead of time, as nodes do by default, if the seed is odd.
fn cluster_of(genesis: &Genesis, seed: u64, faults: Faults) -> Cluster {
    let mut cluster = Cluster::new(genesis, seed, faults);
    if seed % 2 == 1 {
        cluster.presign();
    }
    cluster
}

/// A request for the key of `genesis`.
fn request(genesis: &Genesis, id: u8) -> Envelope {
    match genesis.created.record.scheme {
        Scheme::Ed25519 | Scheme::Taproot => genesis.world.message_request(id, &format!("note {id}")),
        Scheme::EcdsaSecp256k1 => genesis.world.payout(id, u32::from(id)),
    }
}

/// Asks `leader` to sign a transaction, and runs the cluster until it is at rest.
fn pay(cluster: &mut Cluster, leader: &NodeName, id: u8) -> Result<Vec<u8>, Refusal> {
    let call = cluster.call(leader, &cluster.world.payout(id, id.into()));
    cluster.run();
    cluster.response(call).unwrap().clone()
}

/// How often an event has happened.
fn count(cluster: &Cluster, what: &str) -> u64 {
    cluster.history.counts.get(what).copied().unwrap_or(0)
}

fn assert_nobody_is_blamed(cluster: &Cluster, seed: u64) {
    let failures = &cluster.history.failures;
    assert!(failures.iter().all(|failure| failure.culprits.is_empty()), "SIM_SEED={seed}: {failures:#?}");
    assert_no_violations(cluster, seed);
}

fn assert_no_violations(cluster: &Cluster, seed: u64) {
    let violations = &cluster.history.violations;
    assert!(violations.is_empty(), "SIM_SEED={seed}:\n{}\n{:#?}", violations.join("\n"), cluster.history.failures);
}
