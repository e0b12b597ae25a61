//! A cluster switches from the legacy ECDSA engine to the native one while it signs. Each node activates the bundle at
//! its own pace, and begins with a full pool.

use crate::{LEGACY_ECDSA, assert_nobody_is_blamed, count, pay, request, seeds};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tally_sim::shares::ShareChangeRun;
use tally_sim::{Cluster, Faults};

/// One test, because generating the key takes longer than either part.
#[test]
fn engine_switch_loses_no_request_and_blames_nobody() {
    switch_node_by_node();
    seeds(3).for_each(switch_under_faults);
}

fn before_the_switch(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(&LEGACY_ECDSA, seed, Faults::NONE);
    cluster.presign();
    cluster.publish_native_engine();
    cluster
}

/// Does not verify the audit logs, because a simulated node activates a bundle without a log entry.
fn verify(cluster: &mut Cluster, requests: u8, seed: u64) {
    let requests: Vec<_> = (1..=requests).map(|id| request(&LEGACY_ECDSA, id)).collect();
    cluster.settle(&requests, None);
    cluster.verify(&LEGACY_ECDSA, &requests, |_| true);
    assert_nobody_is_blamed(cluster, seed);
}

fn switch_node_by_node() {
    let [first, second, third] = LEGACY_ECDSA.world.names.as_slice() else { panic!("three nodes") };
    let mut cluster = before_the_switch(0);
    assert!(cluster.activate_next(first));
    pay(&mut cluster, first, 1).unwrap_err();
    assert_eq!(cluster.presignatures(first), (0, 0), "the legacy engine's presignatures are dropped");
    pay(&mut cluster, second, 2).unwrap();
    assert_eq!(count(&cluster, "pairing at a node"), 0, "the two other nodes still use the legacy engine");

    assert!(cluster.activate_next(second));
    let direct_replies = count(&cluster, "direct reply");
    pay(&mut cluster, second, 3).unwrap();
    assert_eq!(count(&cluster, "direct reply"), direct_replies, "the legacy engine's presignatures are not used");
    assert_eq!(count(&cluster, "pairing at a node"), 2);
    pay(&mut cluster, third, 4).unwrap_err();

    assert!(cluster.activate_next(third));
    verify(&mut cluster, 4, 0);
    cluster.presign();
    let openings = count(&cluster, "opening of a hidden nonce point");
    pay(&mut cluster, third, 5).unwrap();
    assert_eq!(count(&cluster, "opening of a hidden nonce point"), openings + 2);

    // A refresh replaces the legacy engine's shares. The first byte of a stored share is its version.
    let version = |cluster: &Cluster| cluster.journal(first).keys().next().unwrap().1.share[0];
    assert_eq!(version(&cluster), 1);
    ShareChangeRun::refresh(&LEGACY_ECDSA, &mut cluster);
    assert_eq!(version(&cluster), 2);
    verify(&mut cluster, 6, 0);
}

/// Lost partial signatures leave attempts of the legacy engine unfinished, to be completed after the switch.
fn switch_under_faults(seed: u64) {
    let names = &LEGACY_ECDSA.world.names;
    let mut rng = StdRng::seed_from_u64(seed);
    let mut cluster = before_the_switch(seed);
    cluster.set_faults(Faults { drop: 0.02, drop_partial: 0.4, slow_write: 0.3, ..Faults::NONE });
    let mut any_node = || &names[rng.random_range(0..names.len())];
    (1..=2).for_each(|id| _ = cluster.call(any_node(), &request(&LEGACY_ECDSA, id)));
    cluster.run();
    cluster.enable_catch_up();
    (3..=5).for_each(|id| _ = cluster.call_now(any_node(), &request(&LEGACY_ECDSA, id)));
    (6..=8).for_each(|id| _ = cluster.call(any_node(), &request(&LEGACY_ECDSA, id)));
    cluster.run();
    names.iter().for_each(|name| _ = cluster.activate_next(name));
    verify(&mut cluster, 9, seed);
    assert!(count(&cluster, "pairing at a node") > 0, "SIM_SEED={seed}");
}
