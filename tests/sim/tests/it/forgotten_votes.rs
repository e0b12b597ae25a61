//! An attack that makes a voter forget its vote. A compromised leader and a colluding client use two intents under one
//! request ID. The schedule is fixed, and reproduces a known fault.

use tally_domain::dsse::Envelope;
use tally_domain::{NodeName, Reason, Refusal, Scheme};
use tally_sim::world::Limit;
use tally_sim::{Attack, Cluster, Faults, Genesis, World};

const FIRST: &str = "nine byte";
const SECOND: &str = "nine else";

/// Three signers and a witness, two of three sign, three of four vote.
fn genesis(max: u128) -> Genesis {
    Genesis::from_world(World::new(3, 1, Some(Limit { max, window_ms: 60_000 })), Scheme::Ed25519, 2, 7)
}

/// Runs the schedule. Returns the cluster and the response to the second intent.
fn run_schedule(genesis: &Genesis, votes_are_forgotten: bool) -> (Cluster, Result<Vec<u8>, Refusal>) {
    let [m, a, b, w] = [0, 1, 2, 3].map(|i: usize| genesis.world.names[i].clone());
    let first = genesis.world.message_request(2, FIRST);
    let second = genesis.world.message_request(2, SECOND);
    let mut cluster = Cluster::new(genesis, 1, Faults::NONE);
    if votes_are_forgotten {
        cluster.forget_votes();
    }
    let disk = cluster.copy_disk(&m);

    // M leads the first intent with A, and B casts the third vote. M withholds its partial signature, so only M has the
    // signature.
    cluster.corrupt_leader(&m, vec![first.clone(), second.clone()]);
    cluster.crash(&w);
    cluster.set_attack(Some(Attack::PartialWithheld));
    submit(&mut cluster, &m, &first).expect("the first signature");
    assert!(cluster.journal(&b).attempts(&key(&first)).is_empty(), "B voted outside the session");

    // B leads the first intent while A is unreachable, and M replies that the ID belongs to another intent.
    cluster.restore(&m, disk);
    cluster.set_attack(None);
    cluster.crash(&a);
    cluster.crash(&b);
    let alone = submit(&mut cluster, &m, &second).unwrap_err();
    assert_eq!(alone.reason, Reason::Signers);
    cluster.heal(Some(&a));
    assert_eq!(submit(&mut cluster, &b, &first).unwrap_err().reason, Reason::RequestIdConflict);

    // M leads the second intent with B, and has the witness's vote.
    let response = submit(&mut cluster, &m, &second);
    (cluster, response)
}

fn key(envelope: &Envelope) -> (tally_domain::Tenant, tally_domain::RequestId) {
    let intent = tally_domain::Intent::read_unverified(envelope).unwrap();
    (intent.tenant, intent.request_id)
}

fn submit(cluster: &mut Cluster, at: &NodeName, envelope: &Envelope) -> Result<Vec<u8>, Refusal> {
    let call = cluster.call(at, envelope);
    cluster.run();
    cluster.response(call).expect("an answer").clone()
}

/// Returns the violations found in the disks and audit logs of all nodes except M.
fn violations(mut cluster: Cluster, genesis: &Genesis) -> String {
    let honest = |name: &NodeName| *name != genesis.world.names[0];
    let requests = [genesis.world.message_request(2, FIRST), genesis.world.message_request(2, SECOND)];
    cluster.verify(genesis, &requests, honest);
    cluster.verify_logs(honest);
    cluster.history.violations.join("\n")
}

#[test]
fn one_request_id_gets_one_signature() {
    let genesis = genesis(18);
    let (cluster, response) = run_schedule(&genesis, false);
    assert_eq!(response.unwrap_err().reason, Reason::RequestIdConflict);
    assert_eq!(violations(cluster, &genesis), "");
}

#[test]
fn the_checks_find_two_signatures_when_votes_are_forgotten() {
    let genesis = genesis(18);
    let (cluster, response) = run_schedule(&genesis, true);
    response.unwrap();
    let violations = violations(cluster, &genesis);
    assert!(violations.contains("is certified for two digests"), "{violations}");
}

/// Another intent's reserved ranges conflict even under the same request ID.
#[test]
fn a_limit_is_not_spent_twice_even_when_votes_are_forgotten() {
    let genesis = genesis(9);
    let (cluster, response) = run_schedule(&genesis, true);
    assert!(matches!(response.unwrap_err().reason, Reason::VelocityLimit | Reason::Contention));
    assert_eq!(violations(cluster, &genesis), "");
}
