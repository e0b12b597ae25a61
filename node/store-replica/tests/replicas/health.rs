//! Tests that the owner's findings say whether a follower could take over, and what would change.

use crate::*;
use std::sync::atomic::Ordering;
use tally_store_replica::Status;

fn set_recovery_key(replica: &Replica, key: &str) {
    replica.fingerprints.lock().insert("recovery.key", replica.key.fingerprint("recovery.key", key));
}

#[test]
fn missing_unready_and_differing_followers_are_reported() {
    let server = Postgres::start(free_port());
    let a = Machine { replicas: std::num::NonZeroU8::new(2), ..Machine::first(&[server.port]) };
    let b = Machine::new("b", &[server.port]);
    let owner = a.become_owner();
    let expect = |kinds: &[FindingKind]| eventually("the findings", || (findings(&owner) == kinds).then_some(()));
    expect(&[FindingKind::ReplicaDown]);

    let follower = b.open();
    follower.is_failing.store(true, Ordering::Relaxed);
    follower_state(&follower);
    expect(&[FindingKind::ReplicaDown, FindingKind::NoFailover]);

    follower.is_failing.store(false, Ordering::Relaxed);
    set_recovery_key(&follower, "retired");
    set_recovery_key(owner.replica(), "current");
    follower_state(&follower);
    expect(&[FindingKind::ReplicaDiverged]);
    assert!(owner.status().findings("node-1", "a")[0].message.ends_with("would change `recovery.key`"));
    let row = server.sql(DB, "SELECT version FROM tally_replica WHERE address = 'b'");
    assert!(!row.contains("retired"));
    assert_eq!(row.split_once(", copy ").unwrap().1, "unchecked", "as an owner of 0.4.0 reads it");

    set_recovery_key(&follower, "current");
    follower_state(&follower);
    expect(&[]);
}

#[test]
fn status_is_read_without_the_statistics_views() {
    let server = Postgres::start(free_port());
    server.sql(DB, "CREATE ROLE plain LOGIN; GRANT ALL ON SCHEMA public TO plain");
    server.sql(DB, "REVOKE SELECT ON pg_stat_activity FROM PUBLIC");
    let a = Machine { url: url(&[server.port], DB).replace("tally@", "plain@"), ..Machine::new("a", &[]) };
    move_in(&a.open(), |_| Ok::<_, ReplicaError>(())).unwrap();
    let owner = a.become_owner();
    eventually("a status", || (owner.status().table_bytes > 0).then_some(()));
    assert!(findings(&owner).is_empty());
}

#[test]
fn unreadable_status_is_critical() {
    let status = Status { read_error: Some("denied".into()), ..Status::default() };
    assert!(status.findings("node-1", "a")[0].is_critical());
}
