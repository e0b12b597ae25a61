//! Early votes must not waste budget. The limit has 60 units, and a message takes one unit for each byte.

use super::{WITNESSED, assert_invariants, sign, with_full_pools};
use crate::{count, seeds};
use tally_domain::Reason;
use tally_domain::dsse::Envelope;
use tally_sim::{Cluster, Faults, Guard};

/// Groups of concurrent requests, each request with the index of its leader and its units. They add up to the limit.
type Demand = &'static [&'static [(usize, usize)]];

const OWN_PARTITIONS: Demand = &[&[(0, 10), (0, 10), (1, 10), (1, 10), (2, 10), (2, 10)]];
/// The first leader's partition is full, so it competes with the second leader for that leader's partition.
const OVERFLOW: Demand = &[&[(0, 20), (2, 20)], &[(0, 10), (1, 10)]];
const LARGER_THAN_A_PARTITION: Demand = &[&[(0, 30), (1, 20), (2, 10)]];

fn message(id: u8, units: usize) -> Envelope {
    WITNESSED.world.message_request(id, &"x".repeat(units))
}

/// Returns whether all requests were signed. A client retries once after `CONTENTION`.
fn signs_all(cluster: &mut Cluster, demand: Demand, seed: u64) -> bool {
    let names = &WITNESSED.world.names;
    let mut ids = 1..;
    let mut envelopes = Vec::new();
    let mut is_signed = true;
    for group in demand {
        let requests: Vec<_> =
            group.iter().zip(&mut ids).map(|((leader, units), id)| (&names[*leader], message(id, *units))).collect();
        let calls: Vec<_> = requests.iter().map(|(leader, envelope)| cluster.call_now(leader, envelope)).collect();
        cluster.run();
        for ((leader, envelope), call) in requests.into_iter().zip(calls) {
            is_signed &= match cluster.response(call).unwrap() {
                Err(refusal) if refusal.reason == Reason::Contention => sign(cluster, leader, &envelope).is_ok(),
                response => response.is_ok(),
            };
            envelopes.push(envelope);
        }
    }
    assert_invariants(cluster, &WITNESSED, &envelopes, seed);
    is_signed
}

#[test]
fn leaders_that_stay_in_their_partitions_use_the_whole_limit_without_a_session() {
    for seed in seeds(4) {
        let mut cluster = with_full_pools(&WITNESSED, seed);
        assert!(signs_all(&mut cluster, OWN_PARTITIONS, seed), "SIM_SEED={seed}");
        assert_eq!(count(&cluster, "second call answered"), 6, "SIM_SEED={seed}");
        let one_more = sign(&mut cluster, &WITNESSED.world.names[0], &message(99, 1));
        assert_eq!(one_more.unwrap_err().reason, Reason::VelocityLimit);
    }
}

#[test]
fn leaders_that_need_other_partitions_use_the_whole_limit() {
    for demand in [OVERFLOW, LARGER_THAN_A_PARTITION] {
        let mut collisions = 0;
        let mut lost = Vec::new();
        for seed in seeds(16) {
            let mut cluster = with_full_pools(&WITNESSED, seed);
            if !signs_all(&mut cluster, demand, seed) {
                lost.push(seed);
            }
            collisions += count(&cluster, "early vote in the way");
        }
        assert!(lost.is_empty() && collisions > 0, "{demand:?}: {collisions} collisions, budget lost in {lost:?}");
    }
}

#[test]
fn without_the_partition_check_budget_is_lost_but_the_limit_holds() {
    for demand in [OVERFLOW, LARGER_THAN_A_PARTITION] {
        let loses_budget = |seed| {
            let mut cluster = with_full_pools(&WITNESSED, seed);
            cluster.switch_off(Guard::PartitionCheck);
            !signs_all(&mut cluster, demand, seed)
        };
        assert!(seeds(256).any(loses_budget), "{demand:?}");
    }
}

/// The leader learns of the reservations only from refusals, which can take more attempts than one try has.
#[test]
fn leader_finds_the_last_budget_among_reservations_that_only_other_nodes_have() {
    let names = &WITNESSED.world.names;
    for seed in seeds(16) {
        let mut cluster = Cluster::new(&WITNESSED, seed, Faults::NONE);
        for (id, (leader, holders)) in (1..).zip([(0, &names[3..]), (1, &names[1..2]), (2, &names[2..3])]) {
            let others = names.iter().filter(|name| !holders.contains(name));
            let copies: Vec<_> = others.map(|name| (name, cluster.copy_disk(name))).collect();
            sign(&mut cluster, &names[leader], &message(id, 15)).unwrap();
            copies.into_iter().for_each(|(name, copy)| cluster.restore(name, copy));
        }
        if seed % 2 == 1 {
            cluster.presign();
        }
        let response = sign(&mut cluster, &names[0], &message(9, 15));
        assert!(response.is_ok(), "SIM_SEED={seed}: {response:?}");
    }
}

#[test]
fn leader_whose_clock_runs_ahead_reserves_nothing() {
    let mut cluster = with_full_pools(&WITNESSED, 1);
    let leader = &WITNESSED.world.names[0];
    cluster.set_clock_ahead(leader, 6_000);
    assert_eq!(cluster.presignatures(leader).0, 2);
    assert_eq!(sign(&mut cluster, leader, &message(99, 5)).unwrap_err().reason, Reason::ClockSkew);
    assert_eq!((count(&cluster, "direct offer"), count(&cluster, "vote request")), (0, 0));
    assert_eq!(cluster.journal(leader).all_attempts().count(), 0);
}
