//! Machines are replaced, join and leave under faults, while limits and request IDs stay exactly enforced.

mod counterexamples;
mod sync_sources;

use crate::{assert_no_violations, seeds};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tally_domain::dsse::Envelope;
use tally_domain::reservation::horizon_ms;
use tally_domain::{Reason, Scheme};
use tally_sim::world::{Limit, node_name as n};
use tally_sim::{Behaviour, Cluster, Faults, Genesis, World};

const WINDOW_MS: u64 = 60_000;

/// A 2-of-3 key under a velocity limit of `max` bytes.
fn limited(witnesses: u8, max: u128) -> Genesis {
    Genesis::from_world(World::new(3, witnesses, Some(Limit { max, window_ms: WINDOW_MS })), Scheme::Ed25519, 2, 7)
}

/// Only these nodes are up from now on.
fn run_only(cluster: &mut Cluster, up: &[u8]) {
    cluster.heal(None);
    let names = cluster.world.names.clone();
    names.iter().filter(|name| !up.iter().any(|i| n(*i) == **name)).for_each(|name| cluster.crash(name));
}

/// Asks the first of these nodes, while all others are down.
pub fn submit(cluster: &mut Cluster, up: &[u8], request: &Envelope) -> Result<Vec<u8>, Reason> {
    run_only(cluster, up);
    let call = cluster.call(&n(up[0]), request);
    cluster.run();
    cluster.response(call).cloned().unwrap_or(Err(Reason::Deadline.into())).map_err(|refusal| refusal.reason)
}

/// Every node changes to the newest bundle that lists it.
pub fn activate(cluster: &mut Cluster) {
    for name in cluster.world.names.clone() {
        while cluster.activate_next(&name) {}
    }
}

/// Replaces a node with a new machine, which syncs state from all others.
fn replace(cluster: &mut Cluster, node: u8) {
    cluster.assign_machine(&n(node)).unwrap();
    finish_sync(cluster, node);
}

pub fn finish_sync(cluster: &mut Cluster, node: u8) {
    cluster.set_faults(Faults::NONE);
    cluster.heal(None);
    activate(cluster);
    // The first round may have begun among the faults.
    assert!(cluster.sync_state(&n(node)) || cluster.sync_state(&n(node)), "node-{node} does not finish state sync");
}

/// Makes the first node malicious. It votes for every reservation and stores none, so it reports none in state sync.
fn with_malicious_node(genesis: &Genesis, seed: u64) -> Cluster {
    let mut cluster = crate::cluster_of(genesis, seed, Faults::NONE);
    cluster.corrupt(&n(1));
    cluster.misbehave(Behaviour::VoteForAll);
    cluster
}

#[derive(Clone, Copy)]
enum Change {
    Assign(u8),
    Remove(u8),
}

/// Sends three new requests and repeats some earlier ones, each to a random signer.
fn send_requests(cluster: &mut Cluster, requests: &mut Vec<Envelope>, rng: &mut StdRng) {
    cluster.set_faults(Faults::random(rng));
    for _ in 0..3 {
        let id = u8::try_from(requests.len() + 1).unwrap();
        requests.push(cluster.world.message_request(id, &"x".repeat(rng.random_range(6..20))));
        for request in [requests.last().unwrap(), &requests[rng.random_range(0..requests.len())]] {
            cluster.call(&n(rng.random_range(1..=3)), request);
        }
    }
    cluster.run();
}

/// Makes the changes one after the other, each in the middle of requests and faults. The disk of `restored` goes back
/// to its first state before each.
fn run_schedule(genesis: &Genesis, changes: &[Change], restored: Option<u8>) {
    let mut releases = 0;
    let mut pages = 0;
    for seed in seeds(8) {
        println!("SIM_SEED={seed}");
        let mut cluster = with_malicious_node(genesis, seed);
        let mut rng = StdRng::seed_from_u64(!seed);
        let mut requests = Vec::new();
        cluster.enable_catch_up();
        send_requests(&mut cluster, &mut requests, &mut rng);
        for change in changes {
            restored.into_iter().for_each(|i| cluster.restore(&n(i), genesis.journals[&n(i)].clone()));
            match *change {
                Change::Assign(i) => cluster.assign_machine(&n(i)).unwrap(),
                Change::Remove(i) => cluster.remove_node(&n(i)).unwrap(),
            }
            send_requests(&mut cluster, &mut requests, &mut rng);
            let (Change::Assign(i) | Change::Remove(i)) = *change;
            finish_sync(&mut cluster, i);
            if i <= 3 {
                cluster.install_share(&n(i), genesis);
            }
            send_requests(&mut cluster, &mut requests, &mut rng);
        }
        // Once all reservations have expired, the bucket is free and the new roster can sign.
        cluster.set_faults(Faults::NONE);
        cluster.skip_to(cluster.now().plus(horizon_ms(WINDOW_MS)));
        requests.push(genesis.world.message_request(200, "at last"));
        submit(&mut cluster, &[3, 1, 2, 4, 5, 6], requests.last().unwrap()).unwrap();
        cluster.verify(genesis, &requests, |name| *name != n(1) && restored.is_none_or(|i| *name != n(i)));
        assert_no_violations(&cluster, seed);
        releases += cluster.history.counts["limited release"] - 1;
        pages += cluster.history.counts.get("page with reservations").unwrap_or(&0);
    }
    assert!(releases > 0 && pages > 0, "{releases} releases, {pages} pages");
}

#[test]
fn i4_i5_both_honest_signers_of_three_are_replaced_in_turn() {
    run_schedule(&limited(0, 70), &[Change::Assign(3), Change::Assign(2)], None);
}

#[test]
fn i4_i5_witnesses_join_and_leave_around_a_replacement() {
    run_schedule(&limited(0, 100), &[Change::Assign(4), Change::Assign(5), Change::Remove(4), Change::Assign(3)], None);
}

#[test]
fn i4_i5_five_nodes_replace_two_despite_a_malicious_node_and_a_restored_disk() {
    run_schedule(&limited(2, 70), &[Change::Assign(3), Change::Assign(4)], Some(5));
}

#[test]
fn i4_i5_five_nodes_replace_a_signer_despite_a_malicious_node_and_a_restored_signer() {
    run_schedule(&limited(2, 70), &[Change::Assign(3)], Some(2));
}
