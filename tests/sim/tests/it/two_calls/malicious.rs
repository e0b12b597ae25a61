//! A malicious leader or member in the two calls.

use super::{ECDSA, WITNESSED, sign};
use crate::{assert_no_violations, count, request};
use tally_domain::{Attempt, NodeName, RequestId, Tenant};
use tally_sim::Behaviour::*;
use tally_sim::ForwardedVotes::*;
use tally_sim::{Behaviour, Cluster, Faults, Genesis, Part};

/// The second node is malicious, and the first one makes its presignatures with it. The leader signs request 1
/// correctly, and then request 2 with the attack. Returns the cluster, and whether request 2 was signed.
fn attack(genesis: &Genesis, leader: usize, behaviour: Behaviour) -> (Cluster, bool) {
    let leader = &genesis.world.names[leader];
    let malicious = &genesis.world.names[1];
    let mut cluster = Cluster::new(genesis, 1, Faults::NONE);
    cluster.corrupt(malicious);
    cluster.presign();
    let requests = [1, 2].map(|id| request(genesis, id));
    sign(&mut cluster, leader, &requests[0]).unwrap();
    cluster.history.counts.clear();
    cluster.misbehave(behaviour);
    let is_signed = sign(&mut cluster, leader, &requests[1]).is_ok();
    let honest = |name: &NodeName| name != malicious;
    let failures = cluster.history.failures.iter().filter(|failed| honest(&failed.node));
    assert!(failures.flat_map(|failed| &failed.culprits).all(|name| name == malicious), "{behaviour:?}");
    cluster.verify(genesis, &requests, honest);
    cluster.verify_logs(honest);
    assert_no_violations(&cluster, 1);
    (cluster, is_signed)
}

/// Whether an honest signer has released a partial signature in the attacked attempt.
fn honest_node_has_released(cluster: &Cluster) -> bool {
    let key = (Tenant::parse("acme").unwrap(), RequestId([2; 16]));
    [0, 2].iter().any(|i| cluster.journal(&cluster.world.names[*i]).released(&key, Attempt(1)).is_some())
}

#[test]
fn invalid_second_call_gets_no_partial() {
    let votes = [TooFew, Repeated, OfAnotherRequest, OwnInsteadOfVoter, OwnReplaced].map(Forward);
    let behaviours = votes.into_iter().chain([FlipPartial, ReplayedPartial, ReplayedSecondCall]);
    for (genesis, behaviour) in behaviours.map(|behaviour| (&*WITNESSED, behaviour)).chain([(&*ECDSA, FlipPartial)]) {
        let (cluster, _) = attack(genesis, 1, behaviour);
        assert_eq!(count(&cluster, "second call refused"), 1, "{behaviour:?}");
        assert!(!honest_node_has_released(&cluster), "{behaviour:?}");
    }
}

#[test]
fn repeated_second_call_is_answered_once() {
    let (cluster, _) = attack(&WITNESSED, 1, Twice);
    assert_eq!((count(&cluster, "second call answered"), count(&cluster, "second call refused")), (1, 1));
}

#[test]
fn invalid_vote_or_opening_in_the_first_call_gets_no_partial() {
    let behaviours = [WrongSeed, VoteDigest, VoteNonce, VoteAttempt, VoteSigners, VoteForgedBoot];
    let cases = behaviours.map(|behaviour| (&*WITNESSED, behaviour));
    for (genesis, behaviour) in cases.into_iter().chain([(&*ECDSA, Corrupt(Part::Opening))]) {
        for leader in [0, 1] {
            let (cluster, is_signed) = attack(genesis, leader, behaviour);
            assert!(!honest_node_has_released(&cluster), "{behaviour:?}");
            assert!(is_signed || leader == 1, "{behaviour:?}: an honest leader signs with the third node");
        }
    }
}

#[test]
fn client_gets_the_result_although_the_member_answers_with_an_invalid_partial() {
    for genesis in [&*WITNESSED, &*ECDSA] {
        let (cluster, is_signed) = attack(genesis, 0, FlipPartial);
        assert!(is_signed && count(&cluster, "second call") == 1 && count(&cluster, "adopted result") == 1);
    }
}

#[test]
fn invalid_frost_partial_bans_its_sender_in_either_role() {
    let names = &WITNESSED.world.names;
    for leader in [0, 1] {
        let (cluster, _) = attack(&WITNESSED, leader, FlipPartial);
        assert!([0, 2].iter().any(|i| cluster.journal(&names[*i]).bans().eq([&names[1]])), "leader {leader}");
    }
}
