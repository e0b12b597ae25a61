//! Tests replicas across failovers of the PostgreSQL database.

use crate::*;
use tally_replica::Loss;

#[test]
fn commits_missing_on_a_promoted_standby_are_restored_from_the_longest_copy() {
    let mut primary = Postgres::start(free_port());
    let mut standby = primary.standby(free_port());
    let ports = [primary.port, standby.port];
    let (a, short, long) = (Machine::first(&ports), Machine::new("short", &ports), Machine::new("long", &ports));
    let (owner, short, long) = (a.own(), (short.open(), short), (long.open(), long));
    append(&owner, 0..4);
    following(&short.0);
    standby.until(DB, "SELECT count(*) = 1 FROM pg_class WHERE relname = 'tally_owner'");
    standby.until(DB, "SELECT count(*) = 1 FROM tally_owner WHERE head = 4");
    standby.kill();
    append(&owner, 4..7);
    following(&long.0);
    primary.kill();
    standby.run();
    standby.promote();

    assert!(commit(&owner.replica().store, vec![leaf(7)]).is_err());
    assert!(matches!(fault(owner.check()), ReplicaError::Lost(Loss::CommitsLost | Loss::Expired)));
    drop(owner);
    standby.sql(
        DB,
        "DELETE FROM tally_replica WHERE address = 'a'; UPDATE tally_owner SET server = 'the old one', until = now()",
    );
    assert_eq!(following(&short.0), Following::Vacant, "no takeover before every live replica could report");
    assert_eq!(standby.sql(DB, "SELECT until > now() FROM tally_owner"), "t");
    following(&long.0);
    expire(&standby);
    assert_eq!(following(&short.0), Following::Shorter("long".into()));

    let healer = take(&standby, &long.0);
    append(&healer, 7..9);
    let empty = Machine::new("new", &ports);
    for replica in [short.0, a.open(), empty.open()] {
        following(&replica);
        assert_has(&replica, 9);
    }
}

#[test]
fn copy_that_diverged_from_the_journal_is_rejected_and_preserved() {
    let server = Postgres::start(free_port());
    let (a, b) = (Machine::first(&[server.port]), Machine::new("b", &[server.port]));
    let (owner, other) = (a.own(), b.open());
    append(&owner, 0..2);
    following(&other);
    append(&owner, 2..4);
    drop(owner);
    server
        .sql(DB, "DELETE FROM tally_journal WHERE seq > 2; UPDATE tally_owner SET head = 2; DELETE FROM tally_replica");
    let new = take(&server, &other);
    for n in 0..3 {
        // The new history is first shorter than the lost one, then equally long, then longer.
        commit(&new.replica().store, vec![leaf(100 + n)]).unwrap();
        assert!(matches!(fault(follow(&a.open())), ReplicaError::TwoHistories { seq: 4 }));
    }
    assert_has(&a.open(), 4);
}

#[test]
fn no_commit_is_confirmed_with_the_sync_standby_unreachable_even_if_the_wait_is_cancelled() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let owner = a.own();
    append(&owner, 0..1);
    server.set("synchronous_standby_names", "away");
    let waits = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    // The server's processes learn of the setting one by one.
    server.until(DB, &format!("SELECT count(*) > 0 {waits}"));
    std::thread::scope(|scope| {
        let step = scope.spawn(|| commit(&owner.replica().store, vec![leaf(1)]));
        let cancel = || server.sql(DB, &format!("SELECT pg_cancel_backend(pid) {waits}"));
        eventually("the entry is at the primary alone", || {
            cancel();
            (server.sql(DB, "SELECT head FROM tally_owner") == "2").then_some(())
        });
        (0..5).for_each(|_| drop(cancel()));
        assert!(!step.is_finished());
        assert_has(owner.replica(), 1);
        server.set("synchronous_standby_names", "");
        assert_eq!(step.join().unwrap(), Ok(1));
    });
    assert_eq!(server.sql(DB, "SELECT count(*) FROM tally_journal"), "2");
}
