//! Presignatures that are made ahead of time. The schedules of the other files have them for every odd seed.

use crate::{ECDSA, TAPROOT, THREE_OF_FIVE, TWO_OF_THREE, assert_no_violations, count};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::dsse::Envelope;
use tally_domain::{EcdsaEngine, NodeName, Reason, Scheme};
use tally_sim::world::Limit;
use tally_sim::{Behaviour, Cluster, Faults, Genesis, Part, World};

fn with_full_pools(genesis: &Genesis, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(genesis, seed, Faults::NONE);
    cluster.presign();
    cluster
}

/// Calls the leader. Returns the request and whether it was signed.
fn submit(cluster: &mut Cluster, genesis: &Genesis, leader: &NodeName, id: u8) -> (Envelope, bool) {
    let request = match genesis.created.record.scheme {
        Scheme::Ed25519 | Scheme::Taproot => genesis.world.message_request(id, "nine byte"),
        Scheme::EcdsaSecp256k1 => genesis.world.payout(id, id.into()),
    };
    let call = cluster.call(leader, &request);
    cluster.run();
    (request, matches!(cluster.response(call), Some(Ok(_))))
}

#[test]
fn two_signers_need_one_call_and_more_signers_or_a_limit_need_only_the_online_rounds() {
    let limited =
        Genesis::from_world(World::new(3, 0, Some(Limit { max: 99, window_ms: 60_000 })), Scheme::Ed25519, 2, 7);
    let cases = [(&*TWO_OF_THREE, 1, 0), (&*ECDSA, 1, 0), (&*TAPROOT, 1, 0), (&*THREE_OF_FIVE, 0, 3), (&limited, 0, 2)];
    for (genesis, replies, members) in cases {
        let mut cluster = with_full_pools(genesis, 3);
        let leader = &genesis.world.names[0];
        let (request, signed) = submit(&mut cluster, genesis, leader, 1);
        assert!(signed && cluster.history.failures.is_empty(), "{:?}", cluster.history.failures);
        assert_eq!(
            (count(&cluster, "direct reply"), count(&cluster, "session with a presignature")),
            (replies, members)
        );
        assert_eq!(cluster.presignatures(leader).0, 2, "the one that was taken is made anew");
        cluster.verify(genesis, &[request], |_| true);
        assert!(
            cluster.verify_logs(|_| true).iter().all(|report| report.signatures == 1 && report.warnings.is_empty())
        );
        assert_no_violations(&cluster, 3);
    }
}

#[test]
fn a_restart_empties_the_pool_and_the_leader_finds_out_within_the_call() {
    for genesis in [&*TWO_OF_THREE, &*THREE_OF_FIVE] {
        let mut cluster = with_full_pools(genesis, 5);
        let (leader, others) = genesis.world.names.split_first().unwrap();
        others.iter().for_each(|name| cluster.crash(name));
        cluster.heal(None);
        assert!(others.iter().all(|name| cluster.presignatures(name) == (0, 0)));
        let (request, signed) = submit(&mut cluster, genesis, leader, 1);
        assert!(signed && count(&cluster, "presignature missing") > 0);
        cluster.verify(genesis, &[request], |_| true);
        cluster.verify_logs(|_| true);
        assert_no_violations(&cluster, 5);
    }
}

#[test]
fn a_leader_that_missed_a_result_and_voted_for_other_content_still_gives_the_result() {
    let genesis = &*TWO_OF_THREE;
    let names = &TWO_OF_THREE.world.names;
    let mut cluster = Cluster::new(genesis, 2, Faults::NONE);
    let [first, other] = ["this", "that"].map(|text| genesis.world.message_request(1, text));
    let response = |cluster: &mut Cluster, at: &NodeName, request: &Envelope| {
        let call = cluster.call(at, request);
        cluster.run();
        cluster.response(call).unwrap().clone()
    };
    cluster.crash(&names[0]);
    let signed = response(&mut cluster, &names[1], &first).unwrap();
    cluster.heal(None);
    cluster.presign();
    assert_eq!(response(&mut cluster, &names[0], &other).unwrap_err().reason, Reason::RequestIdConflict);
    assert_eq!(cluster.journal(&names[0]).all_attempts().count(), 1, "it has voted");
    assert_eq!(response(&mut cluster, &names[0], &first), Ok(signed));
    cluster.verify(genesis, &[first, other], |_| true);
    cluster.verify_logs(|_| true);
    assert_no_violations(&cluster, 2);
}

#[test]
fn leader_takes_the_presignature_with_the_nearest_peer_whichever_is_older() {
    let genesis = &*TWO_OF_THREE;
    let names = &TWO_OF_THREE.world.names;
    for (near, distant) in [(&names[1], &names[2]), (&names[2], &names[1])] {
        let mut cluster = with_full_pools(genesis, 1);
        let pool = cluster.pool_of(&names[0]);
        let take = |cluster: &Cluster, usable: &dyn Fn(&NodeName) -> bool| {
            pool.take_as_leader(&genesis.created.record, EcdsaEngine::Native, cluster.now(), usable)
        };
        // Each signature replaces one presignature, with a random peer.
        for id in 1..=u8::MAX {
            let peers = RefCell::new(BTreeSet::new());
            let note_and_skip = |peer: &NodeName| {
                peers.borrow_mut().insert(peer.clone());
                false
            };
            if take(&cluster, &note_and_skip).is_none() && peers.borrow().len() == 2 {
                break;
            }
            assert!(submit(&mut cluster, genesis, &names[0], id).1);
        }
        pool.set_distance_ranks(BTreeMap::from([(near.clone(), 0), (distant.clone(), 1)]));
        for peer in [near, distant] {
            assert_eq!(take(&cluster, &|_| true).unwrap().1, std::slice::from_ref(peer));
        }
    }
}

#[test]
fn expired_presignature_is_not_used() {
    let genesis = &*TWO_OF_THREE;
    let leader = &TWO_OF_THREE.world.names[0];
    let mut cluster = with_full_pools(genesis, 1);
    cluster.skip_to(cluster.now().plus(20_000));
    assert!(submit(&mut cluster, genesis, leader, 1).1);
    assert_eq!((count(&cluster, "direct reply"), count(&cluster, "session with a presignature")), (0, 0));
    assert_eq!(cluster.presignatures(leader).0, 1, "expired demand no longer counts");
}

/// The malicious node is in every signer set that the first node presigns with. In half of the runs it leads.
#[test]
fn malicious_node_cannot_get_a_chosen_signature_or_reuse_a_presignature() {
    use Behaviour::*;
    let attacks = [WrongSeed, SamePresignature, FlipPartial, VoteDigest, VoteNonce, VoteAttempt, VoteForgedBoot];
    for genesis in [&*TWO_OF_THREE, &*THREE_OF_FIVE, &*ECDSA] {
        let attacks =
            if genesis.created.record.scheme == Scheme::EcdsaSecp256k1 { &attacks[..3] } else { &attacks[..] };
        for (attack, leads) in attacks.iter().flat_map(|attack| [(*attack, false), (*attack, true)]) {
            let first = &genesis.world.names[0];
            let malicious = &genesis.world.names[1];
            let mut cluster = Cluster::new(genesis, 1, Faults::NONE);
            cluster.corrupt(malicious);
            cluster.presign();
            cluster.misbehave(attack);
            let outcomes = [1, 2].map(|id| submit(&mut cluster, genesis, if leads { malicious } else { first }, id));
            // With three signers, the leader may only see another member abort, and so pick the malicious node again.
            let must_succeed = !leads && genesis.created.record.threshold.t() == 2;
            assert!(
                !must_succeed || outcomes.iter().all(|(_, signed)| *signed),
                "{attack:?}: {:#?}",
                cluster.history.failures
            );
            let noticed = cluster.history.failures.len() as u64 + count(&cluster, "presignature missing");
            // These cases have no effect: direct signing never sends the leader's partial, and a member proposes
            // nothing.
            let is_idle = (attack, leads) == (SamePresignature, false) || (attack, leads) == (FlipPartial, true);
            assert!(is_idle || noticed > 0, "{attack:?} is not noticed");
            let honest = |name: &NodeName| name != malicious;
            let blamed = cluster.history.failures.iter().filter(|failed| honest(&failed.node));
            assert!(blamed.flat_map(|failed| &failed.culprits).all(|name| name == malicious), "{attack:?}");
            cluster.verify(genesis, &outcomes.map(|(request, _)| request), honest);
            cluster.verify_logs(honest);
            assert_no_violations(&cluster, 1);
        }
    }
}

#[test]
fn s_3_15_failed_check_during_refill_bans_the_peer_and_discards_its_presignatures() {
    let first = &ECDSA.world.names[0];
    let malicious = &ECDSA.world.names[1];
    let mut cluster = Cluster::new(&ECDSA, 1, Faults::NONE);
    cluster.corrupt(malicious);
    cluster.presign();
    cluster.misbehave(Behaviour::Corrupt(Part::Extension));
    // The signature uses up a presignature, and the refill fails.
    let requests = [1, 2, 3].map(|id| submit(&mut cluster, &ECDSA, first, id));
    assert!(requests.iter().all(|(_, signed)| *signed));
    assert!(cluster.journal(first).bans().eq([malicious]));
    assert_eq!(cluster.journal(malicious).all_attempts().count(), 1, "the second presignature with it is not used");
    assert_no_violations(&cluster, 1);
}

#[test]
fn s_3_15_ban_for_an_invalid_single_call_partial_is_stored_despite_an_initial_disk_error() {
    let genesis = &*TWO_OF_THREE;
    let mut banned = 0;
    let first = &genesis.world.names[0];
    let malicious = &genesis.world.names[1];
    for seed in 0..24 {
        let mut cluster = Cluster::new(genesis, seed, Faults::NONE);
        cluster.corrupt(malicious);
        cluster.presign();
        cluster.misbehave(Behaviour::FlipPartial);
        cluster.set_faults(Faults { storage: 0.3, ..Faults::NONE });
        submit(&mut cluster, genesis, first, 1);
        cluster.set_faults(Faults::NONE);
        cluster.run();
        if cluster.history.failures.iter().any(|failed| failed.node == *first && failed.culprits.contains(malicious)) {
            assert!(cluster.journal(first).bans().eq([malicious]), "seed {seed}");
            banned += 1;
        }
    }
    assert!(banned >= 8, "only {banned} runs came to the partial");
}
