//! With a guard switched off the ordinary checks of a run report a violation; with it the same seeds break nothing.

use crate::{ECDSA, TWO_OF_THREE, assert_no_violations, count, pay};
use tally_domain::Scheme;
use tally_domain::dsse::Envelope;
use tally_sim::shares::ShareChangeRun;
use tally_sim::world::Limit;
use tally_sim::{Behaviour, Cluster, Faults, Genesis, Guard, World};

/// Seeds within which a violation must be found.
const SEEDS_MAX: u64 = 100;

/// Plays each seed with and without the guard, until all `expected` violations have been reported.
fn assert_guard_needed(
    guard: Guard,
    expected: &[&str],
    genesis: &Genesis,
    faults: Faults,
    schedule: impl Fn(&mut Cluster),
) {
    let mut missing = expected.to_vec();
    for seed in 0..SEEDS_MAX {
        let [mut with, mut without] = [(); 2].map(|()| Cluster::new(genesis, seed, faults));
        without.switch_off(guard);
        schedule(&mut with);
        schedule(&mut without);
        assert_no_violations(&with, seed);
        missing.retain(|rule| !without.history.violations.iter().any(|violations| violations.starts_with(rule)));
        if missing.is_empty() {
            return println!("without {guard:?}, seed {seed}: {:#?}", without.history.violations);
        }
    }
    panic!("without {guard:?} no run reports {missing:?}");
}

/// All nodes lead requests concurrently. Then the faults stop, and the clients retry.
fn race(cluster: &mut Cluster, genesis: &Genesis, requests: u8) {
    let requests: Vec<Envelope> = (1..=requests).map(|id| genesis.world.message_request(id, "nine byte")).collect();
    for (request, leader) in requests.iter().zip(genesis.world.names.iter().cycle()) {
        cluster.call(leader, request);
    }
    cluster.run();
    cluster.settle(&requests, None);
    cluster.verify(genesis, &requests, |_| true);
}

#[test]
fn without_the_reservation_check_a_unit_is_certified_twice_and_the_limit_is_exceeded() {
    let genesis =
        Genesis::from_world(World::new(3, 0, Some(Limit { max: 18, window_ms: 60_000 })), Scheme::Ed25519, 2, 7);
    let faults = Faults { slow_write: 0.5, ..Faults::NONE };
    assert_guard_needed(Guard::ConflictCheck, &["I4:", "I5:"], &genesis, faults, |cluster| race(cluster, &genesis, 4));
}

#[test]
fn without_fsync_a_crash_leads_to_a_second_partial_and_a_second_result() {
    let faults = Faults { crash_at_write: 0.1, restart: 0.2, ..Faults::NONE };
    assert_guard_needed(Guard::Fsync, &["I2:", "I14:"], &TWO_OF_THREE, faults, |cluster| {
        race(cluster, &TWO_OF_THREE, 3)
    });
}

#[test]
fn without_the_ban_a_peer_whose_check_has_failed_gets_further_messages() {
    let [leader, malicious, _] = TWO_OF_THREE.world.names.as_slice() else { panic!("three nodes") };
    assert_guard_needed(Guard::Ban, &["S-3.15:"], &TWO_OF_THREE, Faults::NONE, |cluster| {
        cluster.corrupt(malicious);
        cluster.misbehave(Behaviour::FlipPartial);
        let requests = [1, 2].map(|id| TWO_OF_THREE.world.message_request(id, "text"));
        for request in &requests {
            cluster.call(leader, request);
            cluster.run();
        }
        assert!(cluster.journal(leader).bans().eq([malicious]));
        cluster.verify(&TWO_OF_THREE, &requests, |name| name != malicious);
    });
}

#[test]
fn without_the_single_vote_guard_an_attempt_gets_a_second_partial() {
    let faults = Faults { drop_partial: 0.7, ..Faults::NONE };
    assert_guard_needed(Guard::SingleVote, &["I2:"], &TWO_OF_THREE, faults, |cluster| race(cluster, &TWO_OF_THREE, 2));
}

#[test]
fn without_the_single_use_guard_one_nonce_gives_two_partials() {
    assert_guard_needed(Guard::SingleUse, &["I3:"], &TWO_OF_THREE, Faults::NONE, |cluster| {
        race(cluster, &TWO_OF_THREE, 2)
    });
}

#[test]
fn without_tombstones_an_id_gets_a_second_digest_and_a_second_result() {
    assert_guard_needed(Guard::Tombstone, &["I1:", "I14:"], &TWO_OF_THREE, Faults::NONE, |cluster| {
        let requests = ["this", "that"].map(|text| TWO_OF_THREE.world.message_request(1, text));
        for request in &requests {
            cluster.apply_retention();
            cluster.call(&TWO_OF_THREE.world.names[0], request);
            cluster.run();
        }
        cluster.verify(&TWO_OF_THREE, &requests, |_| true);
    });
}

/// Signs six notes at one leader, whose pool is filled in between.
fn sign_sequentially(cluster: &mut Cluster) {
    cluster.presign();
    let requests = [1, 2, 3, 4, 5, 6].map(|id| TWO_OF_THREE.world.message_request(id, &format!("note {id}")));
    for request in &requests {
        cluster.call(&TWO_OF_THREE.world.names[0], request);
        cluster.run();
    }
    cluster.verify(&TWO_OF_THREE, &requests, |_| true);
}

#[test]
fn without_the_single_use_guard_one_presignature_gives_two_partials() {
    assert_guard_needed(
        Guard::SingleUseOfPresignature,
        &["I3:", "I16:"],
        &TWO_OF_THREE,
        Faults::NONE,
        sign_sequentially,
    );
}

#[test]
fn without_the_single_use_guards_an_ecdsa_nonce_point_is_opened_for_two_requests() {
    let [leader, _, third] = ECDSA.world.names.as_slice() else { panic!("three nodes") };
    assert_guard_needed(Guard::SingleUseOfPresignature, &["I16:"], &ECDSA, Faults::NONE, |cluster| {
        cluster.heal(Some(third));
        cluster.presign();
        (1..=6).for_each(|id| drop(pay(cluster, leader, id)));
    });
}

/// The native engine hashes the session ID into its nonces.
#[test]
fn repeated_randomness_alone_does_not_repeat_an_ecdsa_nonce_point() {
    let [leader, _, third] = ECDSA.world.names.as_slice() else { panic!("three nodes") };
    let mut cluster = Cluster::new(&ECDSA, 0, Faults::NONE);
    cluster.switch_off(Guard::SingleUse);
    cluster.heal(Some(third));
    for id in 1..=6 {
        pay(&mut cluster, leader, id).unwrap();
    }
    let violations = &cluster.history.violations;
    assert!(!violations.iter().any(|violation| violation.starts_with("I16:")), "{violations:?}");
}

#[test]
fn without_volatile_pairings_a_node_uses_a_pairing_from_before_its_restart() {
    let [leader, member, third] = ECDSA.world.names.as_slice() else { panic!("three nodes") };
    assert_guard_needed(Guard::VolatilePairings, &["I17:"], &ECDSA, Faults::NONE, |cluster| {
        for id in [1, 2] {
            cluster.crash(member);
            cluster.heal(Some(third));
            pay(cluster, leader, id).unwrap();
        }
    });
}

#[test]
fn without_renewal_new_shares_sign_under_a_pairing_from_before_the_refresh() {
    let world = World::new(2, 1, None).with_native_engine().with_new_shares();
    let genesis = Genesis::from_world(world, Scheme::EcdsaSecp256k1, 2, 1);
    let leader = &genesis.world.names[0];
    assert_guard_needed(Guard::RenewedPairings, &["I17:"], &genesis, Faults::NONE, |cluster| {
        cluster.presign();
        ShareChangeRun::refresh(&genesis, cluster);
        pay(cluster, leader, 1).unwrap();
        assert_eq!(count(cluster, "direct reply"), 0, "the presignatures of the old shares are not used");
        cluster.verify(&genesis, &[genesis.world.payout(1, 1)], |_| true);
    });
}

#[test]
fn stored_state_alone_prevents_a_second_vote_with_one_presignature() {
    let mut refused = 0;
    for seed in 0..10 {
        let mut cluster = Cluster::new(&TWO_OF_THREE, seed, Faults::NONE);
        cluster.switch_off(Guard::TakenFromPool);
        sign_sequentially(&mut cluster);
        // A session opens its presignature before it votes, so only the pool can prevent a second opening.
        let violations: Vec<_> = cluster.history.violations.iter().filter(|what| !what.starts_with("I16:")).collect();
        assert!(
            violations.iter().all(|what| what.ends_with("the presignature was already used for a vote")),
            "{violations:?}"
        );
        refused += violations.len();
    }
    assert!(refused > 0);
}
