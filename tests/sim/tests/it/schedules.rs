//! Honest nodes under seeded schedules with crashes, lost and repeated packets, partitions and races. `SIM_SEED=n`
//! replays one schedule, and `SIM_RUNS=n` runs n of each kind.

use crate::{ECDSA, LEGACY_ECDSA, TAPROOT, THREE_OF_FIVE, TWO_OF_THREE, assert_no_violations, request, seeds};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use tally_domain::key::KeyState;
use tally_domain::vote::VoteBody;
use tally_domain::{Attempt, NodeName, Reason, RequestId, Scheme, Tenant};
use tally_signer::admit;
use tally_signer::release::sign_inputs;
use tally_sim::world::{NIGHT, World};
use tally_sim::{Cluster, Faults, Genesis};

/// S-3.11: the entropy that re-randomises a presignature must not be known before the digest, or signatures can be
/// forged (RUSTSEC-2025-0127). The runs differ only in the digest, not in randomness, so entropy that was fixed in
/// advance would be equal in both.
#[test]
fn rerandomisation_entropy_is_fixed_only_after_the_digest() {
    let genesis = &*TWO_OF_THREE;
    let first = &genesis.world.names[0];
    let signed = |text: &str| {
        let mut cluster = Cluster::new(genesis, 7, Faults::NONE);
        let request = genesis.world.message_request(1, text);
        cluster.call(first, &request);
        cluster.run();
        let (_, row) = cluster.journal(first).all_attempts().next().unwrap();
        let vote = VoteBody::from_bytes(row.vote_body.as_deref().unwrap()).unwrap();
        let verified = admit::verify_intent(&genesis.world.bundle, request).unwrap();
        let subject = admit::decode_sign_request(verified, Some((&genesis.created.record, KeyState::Active))).unwrap();
        (vote.digest, sign_inputs(&subject, &vote.session, &vote.nonce_binding)[0].entropy)
    };
    let one = signed("pay one");
    let other = signed("pay two");
    assert_eq!(one, signed("pay one"), "all else is not the same");
    assert!(one.0 != other.0 && one.1 != other.1);
}

fn any_node(genesis: &Genesis, rng: &mut StdRng) -> NodeName {
    let names = &genesis.world.names;
    names[rng.random_range(0..names.len())].clone()
}

/// Honest clocks differ, and a rule of the bundle looks at them.
fn around_nightfall(cluster: &mut Cluster, rng: &mut StdRng) {
    cluster.skip_to(NIGHT.minus(rng.random_range(0..1_500)));
    for name in cluster.world.names.clone() {
        cluster.set_clock_ahead(&name, rng.random_range(0..1_000));
    }
}

/// Runs one schedule. Each request is sent to one or more nodes under faults, and then the cluster is healed.
fn run_schedule(genesis: &Genesis, seed: u64, requests: u8) -> Cluster {
    let mut rng = StdRng::seed_from_u64(seed ^ 0x5eed);
    let mut cluster = crate::cluster_of(genesis, seed, Faults::random(&mut rng));
    if seed % 5 == 1 {
        around_nightfall(&mut cluster, &mut rng);
    }
    let envelopes: Vec<_> = (1..=requests).map(|id| request(genesis, id)).collect();
    for envelope in &envelopes {
        for _ in 0..rng.random_range(1..4) {
            cluster.call(&any_node(genesis, &mut rng), envelope);
        }
    }
    // A client that signs two intents under one request ID may get no result, but both must never be signed.
    let twins = match genesis.created.record.scheme {
        Scheme::Ed25519 | Scheme::Taproot => {
            [genesis.world.message_request(99, "this"), genesis.world.message_request(99, "that")]
        }
        Scheme::EcdsaSecp256k1 => [genesis.world.payout(99, 1), genesis.world.payout(99, 2)],
    };
    for twin in twins.iter().filter(|_| seed.is_multiple_of(4)) {
        cluster.call(&any_node(genesis, &mut rng), twin);
    }
    cluster.run();
    let all: Vec<_> = envelopes.iter().chain(&twins).cloned().collect();
    cluster.verify(genesis, &all, |_| true);
    assert_no_violations(&cluster, seed);
    if seed.is_multiple_of(3) {
        let down = any_node(genesis, &mut rng);
        cluster.settle(&envelopes, Some(&down));
        cluster.verify(genesis, &all, |_| true);
        assert_no_violations(&cluster, seed);
    }
    cluster.settle(&envelopes, None);
    cluster.verify(genesis, &all, |_| true);
    cluster.verify_logs(|_| true);
    assert_no_violations(&cluster, seed);
    cluster
}

fn run_schedules(genesis: &Genesis, runs: u64, requests: u8) {
    let mut counts = BTreeMap::new();
    for seed in seeds(runs) {
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            run_schedule(genesis, seed, requests).history.counts
        }));
        match outcome {
            Ok(of_run) => of_run.into_iter().for_each(|(what, n)| *counts.entry(what).or_insert(0) += n),
            Err(panic) => {
                println!("SIM_SEED={seed}");
                std::panic::resume_unwind(panic);
            }
        }
    }
    println!("{counts:?}");
}

#[test]
fn ed25519_by_two_of_three_survives_every_schedule() {
    run_schedules(&TWO_OF_THREE, 250, 3);
}

#[test]
fn ed25519_by_three_of_five_survives_every_schedule() {
    run_schedules(&THREE_OF_FIVE, 80, 3);
}

#[test]
fn taproot_by_two_of_three_survives_every_schedule() {
    run_schedules(&TAPROOT, 40, 3);
}

#[test]
fn several_signatures_under_one_request_survive_every_schedule() {
    run_schedules(&Genesis::from_world(World::with_digest_lists(3), Scheme::Taproot, 2, 1), 24, 2);
}

#[test]
fn ecdsa_by_two_of_three_survives_every_schedule() {
    // Fewer seeds, because every restart costs new pairings.
    run_schedules(&ECDSA, 6, 2);
}

#[test]
fn legacy_ecdsa_by_two_of_three_survives_every_schedule() {
    run_schedules(&LEGACY_ECDSA, 10, 2);
}

#[test]
fn without_faults_every_call_is_answered_with_one_attempt_for_each_request() {
    for genesis in [&*TWO_OF_THREE, &*THREE_OF_FIVE, &*ECDSA, &*TAPROOT] {
        let t = u64::from(genesis.created.record.threshold.t());
        let mut cluster = Cluster::new(genesis, 7, Faults::NONE);
        let envelopes = [request(genesis, 1), request(genesis, 2)];
        let calls = envelopes.each_ref().map(|e| cluster.call(&genesis.world.names[0], e));
        cluster.run();
        for call in calls {
            assert!(matches!(cluster.response(call), Some(Ok(_))), "{:?}", cluster.response(call));
        }
        // Each member sends its vote and its partial to each of the others, once.
        assert_eq!(cluster.history.counts["vote"], 2 * t * (t - 1));
        assert_eq!(cluster.history.counts["partial"], 2 * t * (t - 1));
        assert!(cluster.history.failures.is_empty());
        cluster.verify(genesis, &envelopes, |_| true);
        let reports = cluster.verify_logs(|_| true);
        assert_no_violations(&cluster, 7);
        assert!(reports.iter().all(|r| r.signatures == 2 && r.keys == 1 && r.warnings.is_empty()));
        assert_eq!(reports.iter().map(|r| r.releases).sum::<u64>(), 2 * t);
    }
}

#[test]
fn members_that_match_different_rules_due_to_clock_skew_do_not_sign_together() {
    let genesis = &*TWO_OF_THREE;
    let mut cluster = Cluster::new(genesis, 3, Faults::NONE);
    cluster.skip_to(NIGHT.minus(400));
    for name in &genesis.world.names[1..] {
        cluster.set_clock_ahead(name, 900);
    }
    let note = request(genesis, 1);
    let call = cluster.call(&genesis.world.names[0], &note);
    cluster.run();
    let refusal = cluster.response(call).unwrap().as_ref().unwrap_err();
    assert_eq!((refusal.reason, &*refusal.metadata["round"]), (Reason::SessionAborted, "hello"));
    assert!(cluster.history.failures.iter().all(|f| f.culprits.is_empty()));
    cluster.skip_to(NIGHT);
    cluster.settle(std::slice::from_ref(&note), None);
    cluster.verify(genesis, &[note], |_| true);
    assert_no_violations(&cluster, 3);
}

/// Two leaders, unaware of each other, use one attempt number for two signer sets. Node 1 votes with node 3, which
/// crashes before voting. Node 3 then signs with node 2, and both partials are lost. Node 1's abandonment must not end
/// their attempt.
#[test]
fn vote_of_a_failed_attempt_does_not_block_the_request() {
    let genesis = &*TWO_OF_THREE;
    let [one, two, three] = genesis.world.names.as_slice() else { panic!("three nodes") };
    let key = (Tenant::parse("acme").unwrap(), RequestId([1; 16]));
    let note = request(genesis, 1);
    let mut met = 0;
    for seed in 0..2_000 {
        let mut cluster = Cluster::new(genesis, seed, Faults { crash_at_write: 0.2, ..Faults::NONE });
        cluster.heal(Some(two));
        cluster.call(one, &note);
        cluster.run();
        let rows = |cluster: &Cluster, name| cluster.journal(name).attempts(&key);
        if rows(&cluster, one).is_empty() || !rows(&cluster, three).is_empty() {
            continue;
        }
        cluster.set_faults(Faults { drop: 0.15, drop_partial: 1.0, ..Faults::NONE });
        cluster.heal(Some(one));
        cluster.call(two, &note);
        cluster.run();
        let hangs = |name| {
            let released = cluster.journal(name).released(&key, Attempt(1)).is_some();
            released && cluster.journal(name).results().all(|(request, _)| *request != key)
        };
        if ![two, three].into_iter().all(hangs) {
            continue;
        }
        met += 1;
        cluster.settle(std::slice::from_ref(&note), None);
        cluster.verify(genesis, std::slice::from_ref(&note), |_| true);
        cluster.verify_logs(|_| true);
        assert_no_violations(&cluster, seed);
        if met == 3 {
            return;
        }
    }
    panic!("too few schedules came so far");
}

#[test]
fn the_same_seed_gives_the_same_history_and_the_same_bytes() {
    for scheme in [Scheme::Ed25519, Scheme::EcdsaSecp256k1] {
        let outcome = || {
            let genesis = Genesis::new(scheme, 2, 3, 1);
            let cluster = run_schedule(&genesis, 5, 2);
            let logs: Vec<_> =
                genesis.world.names.iter().map(|name| cluster.journal(name).entries().to_vec()).collect();
            (cluster.history.transcript().unwrap(), cluster.history.counts, logs)
        };
        assert!(outcome() == outcome(), "{scheme}");
    }
}
