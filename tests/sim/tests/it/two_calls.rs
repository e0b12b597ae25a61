//! Direct signing under a velocity limit, which takes two calls from edition 3 on (`docs/adr/0045`).

mod budget;
mod malicious;
mod rivals;

use crate::limits::{Faulty, LIMIT};
use crate::{TWO_OF_THREE, assert_no_violations, count, freezes, limits, request, seeds};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tally_domain::dsse::Envelope;
use tally_domain::{NodeName, Reason, Refusal, Scheme};
use tally_sim::world::Limit;
use tally_sim::{Cluster, Faults, Genesis, Guard, World};

/// A limit that no test reaches.
const AMPLE: Limit = Limit { max: 600, window_ms: 60_000 };

/// Three signers and two witnesses. Each signer's partition of the limit has 20 units.
static WITNESSED: LazyLock<Genesis> = LazyLock::new(|| edition_three(2, LIMIT, Scheme::Ed25519));
static ECDSA: LazyLock<Genesis> = LazyLock::new(|| edition_three(2, AMPLE, Scheme::EcdsaSecp256k1));

fn edition_three(witnesses: u8, limit: Limit, scheme: Scheme) -> Genesis {
    Genesis::from_world(World::new(3, witnesses, Some(limit)).with_native_engine(), scheme, 2, 7)
}

fn with_full_pools(genesis: &Genesis, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(genesis, seed, Faults::NONE);
    cluster.presign();
    cluster
}

/// Calls a node, and runs the cluster until it is at rest.
fn sign(cluster: &mut Cluster, at: &NodeName, envelope: &Envelope) -> Result<Vec<u8>, Refusal> {
    let call = cluster.call(at, envelope);
    cluster.run();
    cluster.response(call).unwrap().clone()
}

/// Moves packets until a call is answered. Returns the result and the number of hops between nodes.
fn hop_until_answered(cluster: &mut Cluster, call: u64) -> (Vec<u8>, u32) {
    for hops in 1..10 {
        cluster.hop();
        if let Some(response) = cluster.response(call) {
            return (response.clone().unwrap(), hops);
        }
    }
    panic!("the call is not answered");
}

fn assert_invariants(cluster: &mut Cluster, genesis: &Genesis, requests: &[Envelope], seed: u64) {
    cluster.verify(genesis, requests, |_| true);
    cluster.verify_logs(|_| true);
    assert_no_violations(cluster, seed);
}

#[test]
fn a_limit_takes_two_round_trips_under_edition_three_and_three_under_edition_two() {
    let edition_two = Genesis::from_world(World::new(3, 2, Some(LIMIT)).with_new_shares(), Scheme::Ed25519, 2, 7);
    let no_witness = edition_three(0, LIMIT, Scheme::Taproot);
    for (genesis, expected) in [(&*WITNESSED, (4, 1)), (&*ECDSA, (4, 1)), (&no_witness, (4, 1)), (&edition_two, (6, 0))]
    {
        let mut cluster = with_full_pools(genesis, 1);
        let names = &genesis.world.names;
        let envelope = request(genesis, 1);
        let call = cluster.call_now(&names[0], &envelope);
        let (result, hops) = hop_until_answered(&mut cluster, call);
        assert_eq!((hops, count(&cluster, "second call answered")), expected);
        let holders = |cluster: &Cluster| {
            names.iter().filter(|name| cluster.journal(name).results().any(|(_, stored)| stored == result)).count()
        };
        assert_eq!(holders(&cluster), 2, "both signers have the result when the client gets it");
        cluster.run();
        assert_eq!(holders(&cluster), names.len());
        assert!(cluster.history.failures.is_empty() && count(&cluster, "partition check") == 0);
        assert_invariants(&mut cluster, genesis, &[envelope], 1);
    }
}

/// Runs schedules whose seeds are odd, so that they have presignatures. Some second calls must succeed, and some fail.
fn run_schedules(runs: u64, schedule: impl Fn(u64, &mut BTreeMap<&'static str, u64>)) {
    let mut counts = BTreeMap::new();
    seeds(2 * runs).filter(|seed| seed % 2 == 1).for_each(|seed| schedule(seed, &mut counts));
    println!("{counts:?}");
    assert!(0 < counts["second call answered"] && counts["second call answered"] < counts["direct offer"]);
}

#[test]
fn limit_holds_and_retries_complete_under_faults() {
    run_schedules(12, |seed, counts| limits::run_schedule(&WITNESSED, Faulty::Nobody, seed, counts));
}

#[test]
fn limit_holds_with_a_malicious_signer_and_a_restored_witness() {
    run_schedules(8, |seed, counts| limits::run_schedule(&WITNESSED, Faulty::SignerAndWitness, seed, counts));
}

#[test]
fn node_that_knows_of_a_freeze_releases_nothing_in_either_call() {
    let genesis = edition_three(0, AMPLE, Scheme::Ed25519);
    run_schedules(24, |seed, counts| freezes::run_schedule(&genesis, seed, counts));
}

type Interference<'a> = dyn Fn(&mut Cluster, &NodeName) + 'a;

/// Each case changes the member's state while the second call is in flight.
#[test]
fn member_gives_no_partial_after_a_promise_a_restart_or_a_long_wait() {
    let genesis = &*WITNESSED;
    let leader = &WITNESSED.world.names[0];
    let envelope = request(genesis, 1);
    // A member that is asked to lead the request first abandons the attempt in which it has voted.
    let promise = |cluster: &mut Cluster, member: &NodeName| drop(sign(cluster, member, &envelope));
    let restart = |cluster: &mut Cluster, member: &NodeName| cluster.restore(member, cluster.copy_disk(member));
    let wait = |cluster: &mut Cluster, _: &NodeName| cluster.skip_to(cluster.now().plus(10_000));
    let cases: [&Interference<'_>; 3] = [&promise, &restart, &wait];
    for meanwhile in cases {
        let mut cluster = with_full_pools(genesis, 1);
        cluster.call_now(leader, &envelope);
        (0..2).for_each(|_| cluster.hop());
        let second_call = cluster.delay_packets();
        let has_voted = |name: &&NodeName| cluster.journal(name).all_attempts().count() > 0;
        let member = genesis.world.names[1..].iter().find(has_voted).unwrap();
        meanwhile(&mut cluster, member);
        cluster.deliver_delayed(second_call);
        assert_eq!((count(&cluster, "second call refused"), count(&cluster, "second call answered")), (1, 0));
        cluster.settle(std::slice::from_ref(&envelope), None);
        assert!(sign(&mut cluster, leader, &envelope).is_ok());
        assert_invariants(&mut cluster, genesis, std::slice::from_ref(&envelope), 1);
    }
}

/// The leader answers its client, and is then restored from a copy that has its vote but not its result. Returns
/// whether a retry gets the same result. The packets that are in flight at the answer make `further_hops` hops.
fn result_survives_a_restore(mut cluster: Cluster, genesis: &Genesis, further_hops: u32, heartbeats: bool) -> bool {
    let signers = &genesis.world.names[..3];
    let envelope = request(genesis, 1);
    let exchange_heartbeats = |cluster: &mut Cluster| heartbeats.then(|| cluster.enable_heartbeats());
    exchange_heartbeats(&mut cluster);
    let call = cluster.call_now(&signers[0], &envelope);
    let after_vote = cluster.copy_disk(&signers[0]);
    let (first, _) = hop_until_answered(&mut cluster, call);
    (0..further_hops).for_each(|_| cluster.hop());
    drop(cluster.delay_packets());
    cluster.restore(&signers[0], after_vote);
    exchange_heartbeats(&mut cluster);
    let second = sign(&mut cluster, &signers[0], &envelope).or_else(|refusal| {
        assert!(heartbeats && refusal.reason == Reason::Recovering, "{refusal:?}");
        sign(&mut cluster, &signers[1], &envelope)
    });
    second.unwrap() == first
}

/// Shows why a leader that signs in one call waits until the member has the result. Without the wait, not even the log
/// positions in heartbeats reveal the restore. In two calls, the member has the result before the leader.
#[test]
fn restored_leader_signs_again_only_if_it_answered_before_the_member_had_the_result() {
    for heartbeats in [false, true] {
        let mut without_wait = with_full_pools(&TWO_OF_THREE, 1);
        without_wait.switch_off(Guard::ResultDelivery);
        assert!(!result_survives_a_restore(without_wait, &TWO_OF_THREE, 0, heartbeats));
        assert!(result_survives_a_restore(with_full_pools(&TWO_OF_THREE, 1), &TWO_OF_THREE, 1, heartbeats));
        assert!(result_survives_a_restore(with_full_pools(&WITNESSED, 1), &WITNESSED, 0, heartbeats));
    }
}
