//! Tests the journal on a single database that loses no commits.

use crate::*;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use tally_store::replica::{Entry, Journal, Position, ReplicationStatus, SCHEMA, Term};
use tally_store_replica::testing::Relay;
use tally_store_replica::{LeaseLoss, move_out};

#[test]
fn repeated_disconnects_during_append_lose_and_duplicate_nothing() {
    let server = Postgres::start(free_port());
    let relay = Relay::to(server.port);
    let a = Machine::first(&[relay.port]);
    let b = Machine::new("b", &[server.port]);
    let owner = a.become_owner();
    let mut rng = StdRng::seed_from_u64(21);
    for n in 0..1_000 {
        relay.break_next_append(rng.random());
        append(&owner, n..n + 1);
    }
    assert_eq!((relay.broken(), owner.appends()), (1_000, 1_000));
    assert_eq!(server.sql(DB, "SELECT count(*), max(seq) FROM tally_journal"), "1000|1000");
    let follower = b.open();
    assert!(matches!(follower_state(&follower), FollowerState::CaughtUp(holder) if holder.address == "a"));
    assert_log_entries(&follower, 1_000);
}

#[test]
fn an_owner_that_was_replaced_writes_nothing_and_confirms_nothing() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    let old = a.become_owner();
    let follower = b.open();
    old.end_startup();
    append(&old, 0..3);
    assert!(commit(&follower.store, vec![log_entry(3)]).is_err(), "a follower accepts no write batch");
    let new = take_over(&server, &follower);
    new.end_startup();
    assert!(commit(&old.replica().store, vec![log_entry(99)]).is_err());
    assert!(matches!(expect_error(old.check()), ReplicaError::LeaseLost(LeaseLoss::Replaced)));
    assert_log_entries(old.replica(), 3);
    append(&new, 3..5);
    drop(old);
    new.check().unwrap();

    // An empty write batch must fail too. The freeze check before a secret is returned again uses one.
    let third = take_over(&server, &a.open());
    assert!(commit(&new.replica().store, Vec::new()).is_err());
    assert_log_entries(third.replica(), 5);
    drop((third, new, follower));
    assert!(matches!(follow(&b.open()), Ok(PollOutcome::Owns(_))), "a released lease is free immediately");
}

#[test]
fn snapshots_allow_pruning_and_bring_any_copy_up_to_date() {
    let server = Postgres::start(free_port());
    let a = Machine { snapshot_after: 1, ..Machine::first(&[server.port]) };
    let owner = a.become_owner();
    let late = Machine::new("b", &[server.port]);
    append(&owner, 0..2);
    let behind = late.open();
    follower_state(&behind);
    // Before a snapshot, the owner waits for the verdict of every running follower.
    server.sql(DB, "DELETE FROM tally_replica WHERE address = 'b'");
    owner.end_startup();
    let mut count = 2;
    eventually("old entries go", || {
        append(&owner, count..count + 20);
        count += 20;
        (server.sql(DB, "SELECT min(seq) > 3 FROM tally_journal") == "t").then_some(())
    });
    let empty = Machine::new("c", &[server.port]);
    for replica in [behind, empty.open()] {
        // A snapshot may be replaced while it is read.
        eventually("it follows", || follow(&replica).ok());
        assert_log_entries(&replica, count);
    }
    assert_eq!(server.sql(DB, "SELECT count(*) FROM tally_snapshot"), "1");
    let plain =
        "SELECT count(*) FROM (SELECT sealed FROM tally_journal UNION ALL SELECT sealed FROM tally_piece) AS all_rows
                 WHERE position('plain leaf'::bytea IN sealed) > 0";
    assert_eq!(server.sql(DB, plain), "0");
}

#[test]
fn tampering_by_the_database_administrator_is_rejected() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let owner = a.become_owner();
    append(&owner, 0..3);
    server.sql(DB, "CREATE TABLE journal AS TABLE tally_journal; CREATE TABLE piece AS TABLE tally_piece");
    for (change, expected) in [
        ("UPDATE tally_journal SET sealed = set_byte(sealed, 9, get_byte(sealed, 9) # 1) WHERE seq = 2", "entry 2"),
        ("UPDATE tally_journal SET sealed = (SELECT sealed FROM journal WHERE seq = 1) WHERE seq = 2", "entry 2"),
        ("UPDATE tally_journal SET sealed = '' WHERE seq = 3", "entry 3"),
        ("DELETE FROM tally_journal WHERE seq = 2", "entry 2"),
        ("UPDATE tally_piece SET sealed = substr(sealed, 2)", "chunk 0 of the snapshot"),
    ] {
        server.sql(DB, change);
        let b = Machine::new("b", &[server.port]);
        assert!(
            matches!(expect_error(follow(&b.open())), ReplicaError::Damaged { what: missing } if missing == expected),
            "{change}"
        );
        let undo = "TRUNCATE tally_journal, tally_piece; INSERT INTO tally_journal TABLE journal; INSERT INTO \
             tally_piece TABLE piece";
        server.sql(DB, undo);
    }
    let b = Machine::new("b", &[server.port]);
    server.sql(DB, "UPDATE tally_owner SET listeners = 'elsewhere'");
    assert_eq!(follower_state(&b.open()), FollowerState::Vacant);
}

/// Captures the journal entries of an owner of a later release, so that the test can forward them.
struct CapturingJournal(std::sync::mpsc::SyncSender<Entry>);

impl Journal for CapturingJournal {
    fn append(&mut self, entry: &Entry) -> Result<(), StoreError> {
        self.0.send(entry.clone()).map_err(|_| StoreError::Unavailable { detail: String::new() })
    }

    fn confirm(&mut self, _: Position) -> Result<(), StoreError> {
        Ok(())
    }
}

#[test]
fn older_version_follows_a_migration_and_does_not_take_over() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    let owner = a.become_owner();
    let older = b.open();
    append(&owner, 0..2);
    follower_state(&older);
    drop(owner);
    let newer = a.open();
    let (sender, entries) = std::sync::mpsc::sync_channel(9);
    let script = "ALTER TABLE log ADD COLUMN later INTEGER NOT NULL DEFAULT 7";
    newer.store.become_owner_as_later_version(Term([9; 16]), Box::new(CapturingJournal(sender)), script).unwrap();
    commit(&newer.store, vec![log_entry(2)]).unwrap();
    let entries: Vec<_> = entries.try_iter().collect();
    assert!(older.store.apply_entries(&entries[1..]).is_err(), "entries come in order");
    older.store.apply_entries(&entries).unwrap();
    assert_eq!((older.store.schema(), older.store.table_digests()), (Ok(SCHEMA + 1), newer.store.table_digests()));
    drop(older);
    assert_eq!(follower_state(&b.open()), FollowerState::TooOld);
}

#[test]
fn a_store_moves_out_and_in_again_and_never_runs_in_two_places() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    let size = |copy: &SqliteStore| Ok::<_, ReplicaError>(copy.log_size()?);
    let open_standalone = |machine: &Machine| SqliteStore::open(&machine.dir.path().join("tally.db"));
    append(&a.become_owner(), 0..4);
    assert!(open_standalone(&a).err().unwrap().to_string().contains("--store-to sqlite"));
    assert!(matches!(expect_error(move_in(&a.open(), size)), ReplicaError::MovedIn));
    assert_eq!(move_out(&b.open(), true, size).unwrap().unwrap().check_result, 4);
    assert!(open_standalone(&b).is_err(), "a dry run moves nothing");

    let proof = move_out(&b.open(), false, size).unwrap().unwrap();
    assert_eq!((proof.check_result, proof.tables), (4, open_standalone(&b).unwrap().table_digests().unwrap()));
    assert!(matches!(expect_error(follow(&a.open())), ReplicaError::MovedOut { to } if to == "b"));
    assert!(matches!(expect_error(follow(&b.open())), ReplicaError::MovedHere));
    assert!(
        matches!(expect_error(move_in(&a.open(), size)), ReplicaError::MovedOut { .. }),
        "a copy that was left behind stays out"
    );
    assert!(matches!(expect_error(move_out(&a.open(), false, size)), ReplicaError::MovedOut { .. }));
    assert_eq!(server.sql(DB, "SELECT (SELECT count(*) FROM tally_journal) + (SELECT count(*) FROM tally_piece)"), "0");

    commit(&open_standalone(&b).unwrap(), vec![log_entry(4)]).unwrap();
    assert!(move_in(&b.open(), |_| Err::<(), _>(ReplicaError::OtherKey)).is_err());
    assert_eq!(
        open_standalone(&b).unwrap().replication_status(),
        Ok(ReplicationStatus::Standalone),
        "a move that fails verification is undone"
    );
    assert!(matches!(expect_error(follow(&a.open())), ReplicaError::Moving { .. }));
    assert_eq!(move_in(&b.open(), size).unwrap().check_result, 5);
    assert_log_entries(a.become_owner().replica(), 5);

    let c = Machine::new("c", &[server.port]);
    commit(&open_standalone(&c).unwrap(), vec![log_entry(0)]).unwrap();
    assert!(
        matches!(expect_error(follow(&c.open())), ReplicaError::StandaloneStore),
        "another store is not overwritten"
    );
}
