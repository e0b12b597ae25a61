//! A leader asks the other holders before it denies a request, because it may have missed the signature.

use crate::{THREE_OF_FIVE, TWO_OF_THREE, assert_no_violations, cluster_of, request, seeds};
use tally_domain::dsse::Envelope;
use tally_domain::{Intent, NodeName, Reason, Refusal};
use tally_sim::{Cluster, Faults, Genesis};

fn call(cluster: &mut Cluster, leader: &NodeName, envelope: &Envelope) -> Result<Vec<u8>, Refusal> {
    let call = cluster.call(leader, envelope);
    cluster.run();
    cluster.response(call).unwrap().clone()
}

/// Has a request denied as expired, and returns the denial's warning.
fn warning(cluster: &mut Cluster, leader: &NodeName, envelope: &Envelope) -> Option<String> {
    let mut denial = call(cluster, leader, envelope).unwrap_err();
    assert_eq!(denial.reason, Reason::Expired);
    denial.metadata.remove(Refusal::MAY_BE_SIGNED_KEY)
}

/// Signs request 1 while the first node is down, and lets all requests expire.
fn missed(genesis: &Genesis, seed: u64) -> (Cluster, Vec<u8>) {
    let mut cluster = cluster_of(genesis, seed, Faults::NONE);
    cluster.heal(Some(&genesis.world.names[0]));
    let result = call(&mut cluster, &genesis.world.names[1], &request(genesis, 1)).unwrap();
    cluster.heal(None);
    cluster.skip_to(Intent::read_unverified(&request(genesis, 1)).unwrap().expires_at.plus(60_000));
    (cluster, result)
}

#[test]
fn node_that_missed_a_signature_returns_it_and_changes_nothing_at_the_holders() {
    for genesis in [&*TWO_OF_THREE, &*THREE_OF_FIVE] {
        for seed in seeds(4) {
            let (mut cluster, result) = missed(genesis, seed);
            let (leader, peers) = genesis.world.names.split_first().unwrap();
            let log_sizes = |c: &Cluster| peers.iter().map(|peer| c.journal(peer).entries().len()).collect::<Vec<_>>();
            cluster.crash(&peers[0]);
            let before = log_sizes(&cluster);
            assert_eq!(call(&mut cluster, leader, &request(genesis, 1)), Ok(result));
            assert_eq!(cluster.journal(leader).results().count(), cluster.journal(&peers[1]).results().count());
            assert_eq!(warning(&mut cluster, leader, &request(genesis, 2)), None);
            assert_eq!(log_sizes(&cluster), before);
            cluster.heal(None);
            cluster.verify_logs(|_| true);
            assert_no_violations(&cluster, seed);
        }
    }
}

#[test]
fn denial_names_the_silent_holders_and_a_later_retry_gets_the_signature() {
    let (mut cluster, result) = missed(&THREE_OF_FIVE, 0);
    let names = &THREE_OF_FIVE.world.names;
    names[2..].iter().for_each(|name| cluster.crash(name));
    assert!(warning(&mut cluster, &names[0], &request(&THREE_OF_FIVE, 2)).unwrap().contains("node-3,node-4,node-5"));
    cluster.crash(&names[1]);
    assert!(warning(&mut cluster, &names[0], &request(&THREE_OF_FIVE, 1)).is_some());
    cluster.heal(None);
    assert_eq!(call(&mut cluster, &names[0], &request(&THREE_OF_FIVE, 1)), Ok(result));
}

#[test]
fn another_intent_with_the_same_id_gets_a_warning_and_does_not_hide_the_signature() {
    let (mut cluster, result) = missed(&TWO_OF_THREE, 0);
    let leader = &TWO_OF_THREE.world.names[0];
    assert!(warning(&mut cluster, leader, &TWO_OF_THREE.world.message_request(1, "another")).is_some());
    assert_eq!(call(&mut cluster, leader, &request(&TWO_OF_THREE, 1)), Ok(result));
}

#[test]
fn denial_has_a_warning_if_a_holder_has_an_unfinished_attempt() {
    let names = &TWO_OF_THREE.world.names;
    let envelope = request(&TWO_OF_THREE, 1);
    let intent = Intent::read_unverified(&envelope).unwrap();
    let mut warnings = 0;
    for hops in 0..12 {
        let mut cluster = Cluster::new(&TWO_OF_THREE, 0, Faults::NONE);
        cluster.call_now(&names[1], &envelope);
        (0..hops).for_each(|_| cluster.hop());
        drop(cluster.delay_packets());
        names.iter().for_each(|name| cluster.crash(name));
        cluster.heal(Some(&names[1]));
        cluster.skip_to(intent.expires_at.plus(60_000));
        let key = (intent.tenant.clone(), intent.request_id);
        if [&names[0], &names[2]].iter().all(|name| cluster.journal(name).attempts(&key).is_empty()) {
            continue;
        }
        for leader in [&names[0], &names[2]] {
            if let Err(denial) = call(&mut cluster, leader, &envelope) {
                assert!(denial.metadata.contains_key(Refusal::MAY_BE_SIGNED_KEY), "{hops} hops: {denial:?}");
                warnings += 1;
            }
        }
    }
    assert!(warnings > 0);
}
