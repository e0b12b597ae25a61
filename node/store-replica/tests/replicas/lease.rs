//! Tests replicas with different leases, and the report of stopped replicas.

use crate::*;
use tally_store_replica::LeaseLoss;

#[test]
fn only_the_owners_lease_counts_and_digests_do_not_renew_it() {
    let mut server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let b = Machine { lease: Duration::from_secs(60), ..Machine::new("b", &[server.port]) };
    let owner = a.become_owner();
    let follower = b.open();
    owner.end_startup();
    server.kill();
    server.run();
    append(&owner, 0..1);
    assert!(matches!(follower_state(&follower), FollowerState::CaughtUp(holder) if holder.address == "a"));
    assert_eq!(server.sql(DB, "SELECT until > now() + interval '61 s' FROM tally_owner"), "t");

    // The keeper thread renews nothing in a round that began after startup.
    eventually("a later status", || (owner.status().replicas.len() == 2).then_some(()));
    let until = server.sql(DB, "SELECT until FROM tally_owner");
    owner.replica().store.comparison().unwrap().publish_next().unwrap().unwrap();
    assert_eq!(server.sql(DB, "SELECT until FROM tally_owner"), until);

    // By its own clock, the first owner still has minutes left.
    let new = take_over(&server, &follower);
    append(&new, 1..2);
    assert_eq!(server.sql(DB, "SELECT until <= clock_timestamp() + interval '60 s' FROM tally_owner"), "t");
    assert!(commit(&owner.replica().store, vec![log_entry(99)]).is_err());
    assert!(matches!(expect_error(owner.check()), ReplicaError::LeaseLost(LeaseLoss::Replaced)));
}

#[test]
fn stopped_follower_is_reported_until_the_operator_lowers_the_number_of_replicas() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    let owner = a.become_owner();
    follower_state(&b.open());
    server.sql(DB, "UPDATE tally_replica SET seen = now() - interval '30 days' WHERE address = 'b'");
    eventually("a finding", || (findings(&owner) == [FindingKind::ReplicaDown, FindingKind::NoFailover]).then_some(()));
    drop(owner);
    let alone = Machine { replicas: std::num::NonZeroU8::new(1), ..a };
    let owner = alone.become_owner();
    eventually("it is forgotten", || (owner.status().replicas.len() == 1).then_some(()));
    assert!(findings(&owner).is_empty());
}

#[test]
fn follower_whose_files_were_deleted_does_not_take_over() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let replica = a.open();
    assert_log_entries(&replica, 0);
    std::fs::remove_file(a.dir.path().join("tally.db-wal")).unwrap();
    eventually("the store notices", || replica.store.io_state().status().are_files_lost.then_some(()));
    assert_eq!(follower_state(&replica), FollowerState::Vacant);
}
