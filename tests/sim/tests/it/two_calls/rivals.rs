//! From edition 4, a request that reaches several leaders reserves its budget once.

use super::{assert_invariants, hop_until_answered, run_schedules, sign, with_full_pools};
use crate::limits::{self, Faulty, LIMIT};
use crate::{count, seeds};
use std::collections::BTreeSet;
use std::sync::LazyLock;
use tally_domain::dsse::Envelope;
use tally_domain::vote::VoteBody;
use tally_domain::{Reservations, Scheme};
use tally_sim::{Cluster, Faults, Genesis, World};

static PLAIN: LazyLock<Genesis> = LazyLock::new(|| edition_four(0));
static WITNESSED: LazyLock<Genesis> = LazyLock::new(|| edition_four(2));

/// A request's charge, which is half of a leader's partition.
const UNITS: usize = 10;

fn edition_four(witnesses: u8) -> Genesis {
    Genesis::from_world(World::new(3, witnesses, Some(LIMIT)).with_newest_edition(), Scheme::Ed25519, 2, 7)
}

fn message(genesis: &Genesis, id: u8) -> Envelope {
    genesis.world.message_request(id, &"x".repeat(UNITS))
}

/// The number of units for which any signer has voted.
fn reserved_units(cluster: &Cluster, genesis: &Genesis) -> usize {
    let mut units = BTreeSet::new();
    for (_, row) in genesis.world.names.iter().flat_map(|name| cluster.journal(name).all_attempts()) {
        let reservations = row.vote_body.as_ref().and_then(|body| VoteBody::from_bytes(body).unwrap().reservations);
        for bucket in reservations.iter().flat_map(Reservations::buckets) {
            units.extend(bucket.intervals().iter().flat_map(|range| range.from()..range.to()));
        }
    }
    units.len()
}

/// Sends a request to two or three leaders, and returns the units that it reserves. The seed's bits select the case.
fn race(genesis: &Genesis, seed: u64) -> usize {
    let [has_pools, has_sole_leader, has_third_leader, is_staggered] = [1, 2, 4, 8].map(|bit| seed & bit != 0);
    let mut cluster = Cluster::new(genesis, seed, Faults::NONE);
    let names = &genesis.world.names;
    if has_pools {
        cluster.presign();
    }
    if has_sole_leader {
        sign(&mut cluster, &names[1], &message(genesis, 1)).unwrap();
    }
    let before = reserved_units(&cluster, genesis);
    let envelope = message(genesis, 2);
    let mut calls = Vec::new();
    for leader in &names[..2 + usize::from(has_third_leader)] {
        calls.push(cluster.call_now(leader, &envelope));
        if is_staggered {
            cluster.hop();
        }
    }
    cluster.run();
    assert!(calls.iter().any(|call| cluster.response(*call).unwrap().is_ok()), "SIM_SEED={seed}");
    assert_invariants(&mut cluster, genesis, &[message(genesis, 1), envelope], seed);
    reserved_units(&cluster, genesis) - before
}

#[test]
fn request_at_several_leaders_counts_once() {
    for genesis in [&PLAIN, &WITNESSED] {
        for seed in seeds(48) {
            assert_eq!(race(genesis, seed), UNITS, "SIM_SEED={seed}");
        }
    }
}

#[test]
fn request_at_several_leaders_can_count_more_often_under_edition_three() {
    assert!(seeds(16).any(|seed| race(&super::WITNESSED, seed) > UNITS));
}

#[test]
fn only_a_sole_leader_saves_the_question() {
    let mut cluster = with_full_pools(&WITNESSED, 1);
    let names = &WITNESSED.world.names;
    let steps = [(0, 0, 6), (0, 0, 4), (0, 1, 6), (0, 0, 6), (0, 0, 6), (10_000, 0, 6), (0, 0, 4)];
    for (id, (wait_ms, leader, hops)) in (1..).zip(steps) {
        cluster.skip_to(cluster.now().plus(wait_ms));
        let call = cluster.call_now(&names[leader], &WITNESSED.world.message_request(id, "x"));
        assert_eq!(hop_until_answered(&mut cluster, call).1, hops, "request {id}");
        cluster.run();
    }
}

#[test]
fn different_requests_at_all_leaders_use_the_whole_limit_without_a_session() {
    for seed in seeds(4) {
        let mut cluster = with_full_pools(&WITNESSED, seed);
        for (id, leader) in (1..=6).zip(WITNESSED.world.names[..3].iter().cycle()) {
            cluster.call_now(leader, &message(&WITNESSED, id));
        }
        cluster.run();
        assert_eq!(count(&cluster, "second call answered"), 6, "SIM_SEED={seed}");
        assert!(cluster.history.failures.is_empty(), "SIM_SEED={seed}");
    }
}

#[test]
fn limit_holds_under_edition_four_with_a_malicious_signer_and_a_restored_witness() {
    run_schedules(12, |seed, counts| limits::run_schedule(&WITNESSED, Faulty::SignerAndWitness, seed, counts));
}
