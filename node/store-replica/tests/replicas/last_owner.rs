//! Tests the search for the last owner after a restore or a change of server.

use crate::*;
use tally_store_replica::{Answer, TakeoverWait};

/// Gives the owner's table a new OID, as restoring a dump does.
const RESTORE: &str = "CREATE TABLE fresh (LIKE tally_owner INCLUDING ALL); INSERT INTO fresh TABLE tally_owner;
                       DROP TABLE tally_owner; ALTER TABLE fresh RENAME TO tally_owner";

const NEW_SERVER: &str = "UPDATE tally_owner SET server = '1' || server";

/// Returns the last owner and its follower. Both have reported and stopped.
fn stopped_pair(server: &Postgres) -> (Machine, Machine) {
    let a = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    let owner = a.become_owner();
    append(&owner, 0..2);
    follower_state(&b.open());
    drop(owner);
    (a, b)
}

/// Changes the database, lets `machine` notice, and skips the ten seconds.
fn change(server: &Postgres, sql: &str, machine: &Machine) {
    server.sql(DB, sql);
    assert_eq!(follower_state(&machine.open()), FollowerState::Vacant);
    expire(server);
}

fn hearing(machine: &Machine, answer: Answer) -> Arc<Replica> {
    let mut replica = Arc::into_inner(machine.open()).unwrap();
    replica.settings.ask = Some(Box::new(move |_, others| {
        assert_eq!(others, ["a"]);
        Ok(vec![answer])
    }));
    Arc::new(replica)
}

#[test]
fn restored_dump_waits_for_every_replica_to_report_or_be_deleted() {
    let server = Postgres::start(free_port());
    let (a, b) = stopped_pair(&server);
    for sql in [RESTORE, NEW_SERVER] {
        change(&server, sql, &b);
        assert_eq!(follower_state(&b.open()), FollowerState::Waits(TakeoverWait::Unreported("a".into())));
    }
    assert!(matches!(expect_error(Follower::new(b.open(), Vec::new()).take_over()), ReplicaError::Waits(_)));
    drop(a.become_owner());

    // The dump's holder waits too, because the other replica may have taken over after the dump.
    change(&server, RESTORE, &a);
    assert_eq!(follower_state(&a.open()), FollowerState::Waits(TakeoverWait::Unreported("b".into())));
    server.sql(DB, "DELETE FROM tally_replica WHERE address = 'b'");
    append(&a.become_owner(), 2..3);
}

#[test]
fn new_server_waits_for_a_last_owner_that_serves_or_is_ahead() {
    let server = Postgres::start(free_port());
    let (_a, b) = stopped_pair(&server);
    change(&server, NEW_SERVER, &b);
    assert_eq!(follower_state(&hearing(&b, Answer::Serves)), FollowerState::Waits(TakeoverWait::Serves("a".into())));
    for answer in [Answer::HasEntries(99), Answer::Silent] {
        assert_eq!(follower_state(&hearing(&b, answer)), FollowerState::OtherReplicaAhead("a".into()));
    }

    server.sql(DB, "DELETE FROM tally_replica WHERE address = 'a'");
    append(&take_over(&server, &hearing(&b, Answer::Silent)), 2..3);
}
