//! Tests replicas across failovers of the PostgreSQL database.

use crate::*;
use tally_store_replica::LeaseLoss;

#[test]
fn commits_missing_on_a_promoted_standby_are_restored_from_the_longest_copy() {
    let mut primary = Postgres::start(free_port());
    let mut standby = primary.standby(free_port());
    let ports = [primary.port, standby.port];
    let a = Machine::first(&ports);
    let short = Machine::new("short", &ports);
    let long = Machine::new("long", &ports);
    let owner = a.become_owner();
    let short = (short.open(), short);
    let long = (long.open(), long);
    append(&owner, 0..4);
    follower_state(&short.0);
    standby.wait_until(DB, "SELECT count(*) = 1 FROM pg_class WHERE relname = 'tally_owner'");
    standby.wait_until(DB, "SELECT count(*) = 1 FROM tally_owner WHERE head = 4");
    standby.kill();
    append(&owner, 4..7);
    follower_state(&long.0);
    primary.kill();
    standby.run();
    standby.promote();

    assert!(commit(&owner.replica().store, vec![log_entry(7)]).is_err());
    assert!(matches!(
        expect_error(owner.check()),
        ReplicaError::LeaseLost(LeaseLoss::CommitsLost | LeaseLoss::Expired)
    ));
    drop(owner);
    standby.sql(
        DB,
        "DELETE FROM tally_replica WHERE address = 'a'; UPDATE tally_owner SET server = 'the old one', until = now()",
    );
    assert_eq!(follower_state(&short.0), FollowerState::Vacant, "no takeover before every live replica could report");
    assert_eq!(standby.sql(DB, "SELECT until > now() FROM tally_owner"), "t");
    follower_state(&long.0);
    expire(&standby);
    assert_eq!(follower_state(&short.0), FollowerState::OtherReplicaAhead("long".into()));

    let new_owner = take_over(&standby, &long.0);
    append(&new_owner, 7..9);
    let empty = Machine::new("new", &ports);
    for replica in [short.0, a.open(), empty.open()] {
        follower_state(&replica);
        assert_log_entries(&replica, 9);
    }
}

#[test]
fn copy_that_diverged_from_the_journal_is_rejected_and_preserved() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    let owner = a.become_owner();
    let other = b.open();
    append(&owner, 0..2);
    follower_state(&other);
    append(&owner, 2..4);
    drop(owner);
    server
        .sql(DB, "DELETE FROM tally_journal WHERE seq > 2; UPDATE tally_owner SET head = 2; DELETE FROM tally_replica");
    let new = take_over(&server, &other);
    for n in 0..3 {
        // The new history is first shorter than the lost one, then equally long, then longer.
        commit(&new.replica().store, vec![log_entry(100 + n)]).unwrap();
        assert!(matches!(expect_error(follow(&a.open())), ReplicaError::Diverged { seq: 4 }));
    }
    assert_log_entries(&a.open(), 4);
}

#[test]
fn no_commit_is_confirmed_with_the_sync_standby_unreachable_even_if_the_wait_is_cancelled() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let owner = a.become_owner();
    append(&owner, 0..1);
    server.set("synchronous_standby_names", "away");
    let waits = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    // The server's processes learn of the setting one by one.
    server.wait_until(DB, &format!("SELECT count(*) > 0 {waits}"));
    std::thread::scope(|scope| {
        let pending_commit = scope.spawn(|| commit(&owner.replica().store, vec![log_entry(1)]));
        let cancel = || server.sql(DB, &format!("SELECT pg_cancel_backend(pid) {waits}"));
        eventually("the entry is at the primary alone", || {
            cancel();
            (server.sql(DB, "SELECT head FROM tally_owner") == "2").then_some(())
        });
        (0..5).for_each(|_| drop(cancel()));
        assert!(!pending_commit.is_finished());
        assert_log_entries(owner.replica(), 1);
        server.set("synchronous_standby_names", "");
        assert_eq!(pending_commit.join().unwrap(), Ok(1));
    });
    assert_eq!(server.sql(DB, "SELECT count(*) FROM tally_journal"), "2");
}
