//! With the legacy ECDSA engine, a node makes no presignature with a peer whose checks were interrupted too often, in
//! any role.

use crate::{ECDSA, LEGACY_ECDSA, assert_no_violations, pay};
use tally_domain::Reason;
use tally_ports::store::INTERRUPTIONS_MAX;
use tally_sim::{Cluster, Faults, Genesis};

/// A cluster whose first node has counted `times` interruptions for the second.
fn interrupted(genesis: &Genesis, times: u32, seed: u64) -> Cluster {
    let names = &genesis.world.names;
    let key = &genesis.created.record.name;
    let mut cluster = Cluster::new(genesis, seed, Faults::NONE);
    (0..times).for_each(|_| cluster.count_interruption(&names[0], key, &names[1]));
    cluster
}

#[test]
fn s_3_16_two_nodes_sign_together_below_the_bound_and_not_at_it() {
    let names = &LEGACY_ECDSA.world.names;
    for times in [INTERRUPTIONS_MAX - 1, INTERRUPTIONS_MAX] {
        let mut cluster = interrupted(&LEGACY_ECDSA, times, 1);
        cluster.heal(Some(&names[2]));
        for (id, leader) in [(1, &names[0]), (2, &names[1])] {
            let outcome = pay(&mut cluster, leader, id);
            assert_eq!(outcome.is_ok(), times < INTERRUPTIONS_MAX, "{times} times, led by {leader}: {outcome:?}");
            if let Err(refusal) = outcome {
                assert_eq!(refusal.reason, Reason::Signers);
                assert!(refusal.metadata["detail"].contains("tally key refresh"), "{refusal:?}");
            }
        }
        cluster.presign();
        for name in &names[..2] {
            assert_eq!(cluster.presignatures(name) == (0, 0), times == INTERRUPTIONS_MAX, "{times} times, {name}");
        }
        assert_eq!(cluster.journal(&names[0]).bans().count(), 0);
        assert_no_violations(&cluster, 1);
    }
}

#[test]
fn s_3_16_key_signs_with_the_third_node_under_any_leader() {
    let names = &LEGACY_ECDSA.world.names;
    for seed in 0..4 {
        let mut cluster = interrupted(&LEGACY_ECDSA, INTERRUPTIONS_MAX, seed);
        pay(&mut cluster, &names[0], 1).unwrap();
        pay(&mut cluster, &names[1], 2).unwrap();
        let votes: Vec<_> = names.iter().map(|name| cluster.journal(name).all_attempts().count()).collect();
        assert_eq!(votes, [1, 1, 2], "seed {seed}");
        assert_no_violations(&cluster, seed);
    }
}

#[test]
fn native_engine_signs_with_a_peer_whose_checks_were_interrupted() {
    let names = &ECDSA.world.names;
    let mut cluster = interrupted(&ECDSA, INTERRUPTIONS_MAX, 1);
    cluster.heal(Some(&names[2]));
    pay(&mut cluster, &names[0], 1).unwrap();
    pay(&mut cluster, &names[1], 2).unwrap();
    assert_no_violations(&cluster, 1);
}
