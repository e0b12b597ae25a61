//! The native ECDSA engine: restarts cause new pairings without blame, and a failed check ends a pairing and bans the
//! peer. `guards.rs` has the renewal after a refresh.

use crate::{ECDSA, assert_no_violations, assert_nobody_is_blamed, cluster_of, count, pay, request, seeds};
use prost::Message as _;
use std::collections::BTreeSet;
use tally_domain::{NodeName, Scheme};
use tally_signer::result::SignResult;
use tally_sim::world::Limit;
use tally_sim::{Behaviour, Cluster, Faults, Genesis, Guard, Part, World};

/// The number of pairings that honest nodes have used. A pairing of two honest nodes counts twice.
fn pairings(cluster: &Cluster) -> u64 {
    count(cluster, "pairing at a node")
}

fn failures_at(cluster: &Cluster, node: &NodeName, text: &str) -> usize {
    cluster.history.failures.iter().filter(|failure| failure.node == *node && failure.error.contains(text)).count()
}

#[test]
fn concurrent_requests_after_a_restart_share_one_new_pairing() {
    let [first, second, third] = ECDSA.world.names.as_slice() else { panic!("three nodes") };
    let mut cluster = Cluster::new(&ECDSA, 1, Faults::NONE);
    let mut requests = Vec::new();
    // The third node is down throughout, so the first wave begins without any pairing.
    for (wave, restarted) in (0..).zip([third, first, second]) {
        cluster.crash(restarted);
        cluster.heal(Some(third));
        let new: Vec<_> = (1..=8).map(|id| request(&ECDSA, 8 * wave + id)).collect();
        let leaders = [first, second].into_iter().cycle();
        let calls: Vec<_> =
            new.iter().zip(leaders).map(|(request, leader)| cluster.call_now(leader, request)).collect();
        cluster.run();
        assert!(calls.iter().all(|call| matches!(cluster.response(*call), Some(Ok(_)))), "wave {wave}");
        assert!(cluster.history.failures.is_empty(), "{:#?}", cluster.history.failures);
        assert_eq!(pairings(&cluster), 2 * u64::from(wave + 1));
        requests.extend(new);
    }
    cluster.verify(&ECDSA, &requests, |_| true);
    assert_no_violations(&cluster, 1);
}

/// With three signers, a session may have a pairing with one peer while it sets up another.
#[test]
fn restarts_during_concurrent_requests_of_three_signers_blame_nobody() {
    let genesis = Genesis::new(Scheme::EcdsaSecp256k1, 3, 5, 2);
    let names = &genesis.world.names;
    let mut most_pairings = 0;
    for seed in seeds(2) {
        let mut cluster = cluster_of(&genesis, seed, Faults { crash: 0.003, restart: 0.3, ..Faults::NONE });
        let requests: Vec<_> = (1..=6).map(|id| request(&genesis, id)).collect();
        for (request, leader) in requests.iter().zip(names.iter().cycle()) {
            cluster.call_now(leader, request);
        }
        cluster.run();
        cluster.settle(&requests, None);
        cluster.verify(&genesis, &requests, |_| true);
        assert_nobody_is_blamed(&cluster, seed);
        most_pairings = most_pairings.max(pairings(&cluster));
    }
    assert!(most_pairings > 5 * 4, "no restart has replaced a pairing: {most_pairings}");
}

/// The first node leads a request, and asks the malicious second node first. Returns the cluster after the request has
/// been signed by the two honest nodes.
fn sign_despite(genesis: &Genesis, behaviour: Behaviour, is_pooled: bool) -> Cluster {
    let [first, malicious, third, ..] = genesis.world.names.as_slice() else { panic!("three signers") };
    let mut cluster = Cluster::new(genesis, 1, Faults::NONE);
    cluster.corrupt(malicious);
    if is_pooled {
        cluster.presign();
    }
    cluster.misbehave(behaviour);
    let result = pay(&mut cluster, first, 1).unwrap_or_else(|refusal| panic!("{behaviour:?}: {refusal:?}"));
    let certificate = SignResult::decode(result.as_slice()).unwrap().certificate.unwrap();
    let signers = certificate.open_signers(genesis.world.bundle.roster()).unwrap().signers;
    assert_eq!(BTreeSet::from_iter(&signers), BTreeSet::from([first, third]), "{behaviour:?}");
    cluster.verify(genesis, &[request(genesis, 1)], |name| name != malicious);
    cluster.verify_logs(|name| name != malicious);
    assert_no_violations(&cluster, 1);
    cluster
}

#[test]
fn failed_check_bans_its_sender_and_the_others_sign() {
    // Under a limit, a presignature from the pool is opened in a session instead of in one call. The witness
    // completes the limit's quorum without the malicious node.
    let world = World::new(3, 1, Some(Limit { max: 1_000, window_ms: 60_000 })).with_native_engine();
    let limited = Genesis::from_world(world, Scheme::EcdsaSecp256k1, 2, 3);
    let cases = [
        (&*ECDSA, Behaviour::Corrupt(Part::Extension), false, "Ecdsa(Extension)"),
        (&*ECDSA, Behaviour::Corrupt(Part::Product), false, "Ecdsa(Multiplication)"),
        (&*ECDSA, Behaviour::Corrupt(Part::Opening), false, "Ecdsa(NonceCommitment)"),
        (&*ECDSA, Behaviour::Corrupt(Part::Opening), true, "Ecdsa(NonceCommitment)"),
        (&limited, Behaviour::Corrupt(Part::Opening), true, "Ecdsa(NonceCommitment)"),
        (&*ECDSA, Behaviour::FlipPartial, true, "Partial"),
    ];
    for (genesis, behaviour, is_pooled, check) in cases {
        let cluster = sign_despite(genesis, behaviour, is_pooled);
        let names = &genesis.world.names;
        let failures = &cluster.history.failures;
        let names_check = |detail: &String| detail.contains(check);
        assert!(failures.iter().any(|f| f.refusal.metadata.get("detail").is_some_and(names_check)), "{failures:#?}");
        assert!(cluster.journal(&names[0]).bans().eq([&names[1]]), "{behaviour:?}");
        assert_eq!(count(&cluster, "opening of a hidden nonce point") > 0, is_pooled, "{behaviour:?}");
    }
}

/// The two nodes then compute different IDs for the pairing, which proves no cheating.
#[test]
fn corrupt_setup_blames_nobody_and_the_others_sign() {
    let cluster = sign_despite(&ECDSA, Behaviour::Corrupt(Part::Setup), false);
    assert!(cluster.history.failures.iter().any(|failure| failure.error.contains("Ecdsa(PairingId)")));
    assert_nobody_is_blamed(&cluster, 1);
}

/// A cluster in which the first node can sign only with the malicious second one.
fn with_only_a_malicious_peer(seed: u64, faults: Faults) -> Cluster {
    let mut cluster = Cluster::new(&ECDSA, seed, faults);
    cluster.heal(Some(&ECDSA.world.names[2]));
    cluster.corrupt(&ECDSA.world.names[1]);
    cluster
}

/// The ban is switched off in the tests below, so messages to the banned peer are the only violations to expect.
fn assert_only_the_ban_is_violated(cluster: &Cluster) {
    let violations = &cluster.history.violations;
    assert!(violations.iter().all(|violation| violation.starts_with("S-3.15")), "{violations:#?}");
}

#[test]
fn one_of_many_concurrent_extensions_is_checked_even_if_the_ban_does_not_end_their_sessions() {
    let first = &ECDSA.world.names[0];
    let mut refused = 0;
    for seed in 0..2 {
        let mut cluster = with_only_a_malicious_peer(seed, Faults { lax_bans: true, ..Faults::NONE });
        pay(&mut cluster, first, 1).unwrap();
        cluster.misbehave(Behaviour::Corrupt(Part::Extension));
        (2..=9).for_each(|id| _ = cluster.call_now(first, &request(&ECDSA, id)));
        cluster.run();
        let checked = failures_at(&cluster, first, "Ecdsa(Extension)") as u64;
        assert!((1..=pairings(&cluster)).contains(&checked), "seed {seed}: {checked} checks");
        assert_only_the_ban_is_violated(&cluster);
        refused += failures_at(&cluster, first, "Ecdsa(PairingAlive)");
    }
    assert!(refused > 0, "no session was open when its pairing was destroyed");
}

#[test]
fn every_failed_check_ends_the_pairing_even_without_a_ban() {
    let first = &ECDSA.world.names[0];
    let mut cluster = with_only_a_malicious_peer(1, Faults::NONE);
    cluster.switch_off(Guard::Ban);
    pay(&mut cluster, first, 1).unwrap();
    let cases = [(Part::Extension, false), (Part::Product, false), (Part::Opening, false), (Part::Opening, true)];
    for (nth, (part, is_pooled)) in (1..).zip(cases) {
        if is_pooled {
            cluster.presign();
        }
        assert_eq!(pairings(&cluster), u64::from(nth));
        cluster.misbehave(Behaviour::Corrupt(part));
        pay(&mut cluster, first, 2 * nth).unwrap_err();
        cluster.misbehave(Behaviour::Watch);
        cluster.heal(Some(&ECDSA.world.names[2]));
        pay(&mut cluster, first, 2 * nth + 1).unwrap();
        assert_eq!(pairings(&cluster), u64::from(nth) + 1, "{part:?}");
    }
    assert_only_the_ban_is_violated(&cluster);
}
