//! Freezes under faults. A node that knows of a freeze releases nothing, and work resumes after a majority lifts it.
//! `SIM_SEED=n` replays one schedule, and `SIM_RUNS=n` runs n schedules.

use crate::{THREE_OF_FIVE, TWO_OF_THREE, assert_no_violations, seeds};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::{FreezeName, KeyName, NodeName, Reason, Scope};
use tally_sim::world::{HOT, NOTES};
use tally_sim::{Cluster, Faults, Genesis};

fn key(name: &str) -> Scope {
    Scope::Key(KeyName::parse(name).unwrap())
}

/// Lifts all freezes, scope by scope, each with the votes of a random majority.
fn unfreeze_all(cluster: &mut Cluster, rng: &mut StdRng, freezes: &[(FreezeName, Scope)]) {
    let names = cluster.world.names.clone();
    let scopes: BTreeSet<&Scope> = freezes.iter().map(|(_, scope)| scope).collect();
    for (id, scope) in (150..).zip(scopes) {
        let lifts = freezes.iter().filter(|(_, s)| s == scope).map(|(name, _)| name.clone()).collect();
        let envelope = cluster.world.unfreeze(id, scope, lifts);
        let mut by = names.clone();
        while by.len() > cluster.world.bundle.roster().majority() {
            by.swap_remove(rng.random_range(0..by.len()));
        }
        cluster.lift(&by, &envelope);
    }
}

/// Delivers requests and freezes to random nodes at random times. Then stops the faults, gossips all freezes and lifts
/// them.
pub fn run_schedule(genesis: &Genesis, seed: u64, counts: &mut BTreeMap<&'static str, u64>) {
    let mut rng = StdRng::seed_from_u64(seed ^ 0xf1ee);
    let mut cluster = crate::cluster_of(genesis, seed, Faults::random(&mut rng));
    let names = genesis.world.names.clone();
    let any = |rng: &mut StdRng| names[rng.random_range(0..names.len())].clone();
    let requests: Vec<_> = (1..=3).map(|id| genesis.world.message_request(id, &format!("note {id}"))).collect();
    for envelope in &requests {
        for _ in 0..rng.random_range(1..4) {
            let at = any(&mut rng);
            cluster.call(&at, envelope);
        }
    }
    for id in 100..100 + rng.random_range(1..4) {
        let scope = [Scope::All, key(NOTES), key(HOT)][rng.random_range(0..3)].clone();
        let at = any(&mut rng);
        cluster.freeze(&at, &genesis.world.freeze(id, &scope));
    }
    cluster.run();
    cluster.verify(genesis, &requests, |_| true);
    assert_no_violations(&cluster, seed);

    let freezes = cluster.sync_freezes();
    let stopped = freezes.iter().any(|(_, scope)| scope.covers(&KeyName::parse(NOTES).unwrap()));
    for (envelope, at) in requests.iter().zip(names.iter().cycle()) {
        let call = cluster.call(at, envelope);
        cluster.run();
        match cluster.response(call).unwrap() {
            Ok(_) => {}
            Err(refusal) => assert_eq!((refusal.reason, stopped), (Reason::Frozen, true), "SIM_SEED={seed}"),
        }
    }
    *counts.entry("stopped").or_default() += u64::from(stopped);
    unfreeze_all(&mut cluster, &mut rng, &freezes);
    for name in &names {
        assert_eq!(cluster.journal(name).freezes().in_force().count(), 0, "SIM_SEED={seed}: {name}");
    }
    cluster.settle(&requests, None);
    cluster.verify(genesis, &requests, |_| true);
    cluster.verify_logs(|_| true);
    assert_no_violations(&cluster, seed);
    for (what, n) in &cluster.history.counts {
        *counts.entry(what).or_default() += n;
    }
}

fn run_schedules(genesis: &Genesis, runs: u64) {
    let mut counts = BTreeMap::new();
    for seed in seeds(runs) {
        run_schedule(genesis, seed, &mut counts);
    }
    println!("{counts:?}");
    if std::env::var("SIM_SEED").is_err() {
        assert!(counts["freeze"] > runs && counts["stopped"] > runs / 3, "{counts:?}");
    }
}

#[test]
fn s_2_16_two_of_three_release_nothing_after_receiving_a_freeze() {
    run_schedules(&TWO_OF_THREE, 120);
}

#[test]
fn s_2_16_three_of_five_release_nothing_after_receiving_a_freeze() {
    run_schedules(&THREE_OF_FIVE, 40);
}

/// Whenever a freeze arrives during signing, the node that imposed it releases nothing afterwards. Some schedules place
/// the freeze between its vote and its release.
#[test]
fn freeze_during_signing_stops_any_further_release() {
    let genesis = &*TWO_OF_THREE;
    let [one, two, three] = genesis.world.names.as_slice() else { panic!("three nodes") };
    let note = genesis.world.message_request(1, "late");
    let mut between = 0;
    for seed in 0..400 {
        let mut cluster = Cluster::new(genesis, seed, Faults::NONE);
        cluster.heal(Some(three));
        let call = cluster.call(one, &note);
        cluster.freeze(two, &genesis.world.freeze(100, &Scope::All));
        cluster.run();
        assert_no_violations(&cluster, seed);
        let attempts: Vec<_> = cluster.journal(two).all_attempts().collect();
        let released = cluster.history.counts.get("partial").copied().unwrap_or_default();
        let voted = attempts.iter().any(|(_, row)| row.vote_body.is_some());
        let stopped_between = voted && released < 2;
        between += u32::from(stopped_between);
        match cluster.response(call).unwrap() {
            Ok(_) => assert_eq!(released, 2, "SIM_SEED={seed}"),
            Err(refusal) => {
                assert!(matches!(refusal.reason, Reason::Frozen | Reason::InDoubt), "SIM_SEED={seed}: {refusal:?}");
            }
        }
        if !stopped_between {
            continue;
        }
        let freezes = cluster.sync_freezes();
        unfreeze_all(&mut cluster, &mut StdRng::seed_from_u64(seed), &freezes);
        cluster.settle(std::slice::from_ref(&note), None);
        cluster.verify(genesis, std::slice::from_ref(&note), |_| true);
        cluster.verify_logs(|_| true);
        assert_no_violations(&cluster, seed);
    }
    assert!(between > 5, "{between}");
}

#[test]
fn one_node_of_three_cannot_unfreeze() {
    let genesis = &*TWO_OF_THREE;
    let mut cluster = Cluster::new(genesis, 5, Faults::NONE);
    let names: Vec<NodeName> = genesis.world.names.clone();
    cluster.freeze(&names[0], &genesis.world.freeze(100, &Scope::All));
    let freezes = cluster.sync_freezes();
    let lifts = freezes.iter().map(|(name, _)| name.clone()).collect();
    let envelope = genesis.world.unfreeze(101, &Scope::All, lifts);
    let certificate: UnfreezeCertificate = cluster.lift(&names[..1], &envelope);
    assert!(certificate.verify(genesis.world.bundle.roster()).is_err());
    for name in &names {
        assert_eq!(cluster.journal(name).freezes().in_force().count(), 1, "{name}");
    }
    cluster.verify_logs(|_| true);
    assert_no_violations(&cluster, 5);
}
