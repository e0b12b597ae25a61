//! A node is restored from an older copy of its disk, keeps writing, and then meets peers that saw its later state.

use crate::TWO_OF_THREE;
use tally_domain::NodeName;
use tally_sim::{Cluster, Faults};

/// Schedules of each kind: in every second one the leader asks the restored node first.
const RUNS: u64 = 12;

fn names() -> [&'static NodeName; 3] {
    let [unreachable, restored, third] = TWO_OF_THREE.world.names.as_slice() else { panic!("three nodes") };
    [unreachable, restored, third]
}

fn signs(cluster: &mut Cluster, at: &NodeName, id: u8, text: &str) -> bool {
    let call = cluster.call(at, &TWO_OF_THREE.world.message_request(id, text));
    cluster.run();
    matches!(cluster.response(call), Some(Ok(_)))
}

/// Whether one request ID gets signed for two digests (I1), which a node that has lost its vote makes possible.
fn signed_twice(mut cluster: Cluster) -> bool {
    let third = names()[2];
    signs(&mut cluster, third, 99, "that");
    cluster.verify(&TWO_OF_THREE, &[], |_| true);
    cluster.history.violations.iter().any(|violations| violations.starts_with("I1: "))
}

/// The third node is down from before the disk copy. The first two sign. The first then goes down and the second is
/// restored. With the third, it grows its log beyond the length that the first remembers. Then the first returns.
fn outgrown(seed: u64, checks: bool) -> Cluster {
    let [unreachable, restored, third] = names();
    let mut cluster = Cluster::new(&TWO_OF_THREE, seed, Faults::NONE);
    cluster.heal(Some(third));
    let copy = cluster.copy_disk(restored);
    assert!(signs(&mut cluster, unreachable, 99, "this"));
    if checks {
        cluster.enable_heartbeats();
    }
    let known = cluster.journal(restored).entries().len();
    cluster.heal(Some(unreachable));
    cluster.restore(restored, copy);
    for id in 1..9 {
        assert!(signs(&mut cluster, third, id, "more"));
    }
    assert!(cluster.journal(restored).entries().len() > known);
    cluster.heal(None);
    if checks {
        cluster.enable_heartbeats();
    }
    cluster
}

/// Log heads are exchanged only periodically. The second node votes after its heartbeat, and its disk loses just those
/// writes.
fn lost_second(seed: u64, checks: bool) -> Cluster {
    let [first, restored, third] = names();
    let mut cluster = Cluster::new(&TWO_OF_THREE, seed, Faults::NONE);
    cluster.heal(Some(third));
    if checks {
        cluster.enable_heartbeats();
    }
    let copy = cluster.copy_disk(restored);
    assert!(signs(&mut cluster, first, 99, "this"));
    cluster.restore(restored, copy);
    cluster.heal(None);
    if checks {
        cluster.enable_heartbeats();
    }
    cluster
}

#[test]
fn restored_node_of_any_log_length_stops_on_meeting_a_peer_that_saw_later_state() {
    for schedule in [outgrown, lost_second] {
        for seed in 0..RUNS {
            let cluster = schedule(seed, true);
            assert!(!cluster.may_take_part(names()[1]), "SIM_SEED={seed}");
            assert!(cluster.may_take_part(names()[0]) && cluster.may_take_part(names()[2]), "SIM_SEED={seed}");
            assert!(!signed_twice(cluster), "SIM_SEED={seed}");
        }
    }
}

#[test]
fn without_rollback_evidence_at_peers_one_request_is_signed_twice() {
    for schedule in [outgrown, lost_second] {
        assert!((0..RUNS).any(|seed| signed_twice(schedule(seed, false))));
    }
}
