//! Tests the comparison of copies, and when the owner stores a snapshot.

use crate::*;
use tally_domain::{KeyName, RequestId, UnixMillis};
use tally_ports::store::Write;
use tally_store_replica::CopyState;

const A_DAY_PASSES: &str = "UPDATE tally_snapshot SET made = made - interval '25 hours'";

/// Starts a follower, and polls until its copy has the expected state and `done` holds.
fn follow_until(replica: &Arc<Replica>, expected: CopyState, done: impl Fn() -> bool) {
    let mut follower = Follower::new(replica.clone(), Vec::new());
    eventually("the verdict on a copy", || {
        follower.poll().unwrap();
        (follower.copy_state() == expected && done()).then_some(())
    });
}

/// Changes the audit log behind the journal's back.
fn damage(replica: &Replica, sql: &str) {
    let unlock = "DROP TRIGGER log_is_never_changed; DROP TRIGGER log_is_never_cut";
    replica.store.with_writer(|c| c.execute_batch(&format!("{unlock}; {sql}"))).unwrap();
}

fn snapshot_id(server: &Postgres) -> String {
    server.sql(DB, "SELECT id FROM tally_snapshot")
}

/// Stores a share, or overwrites it.
fn put_share(owner: &Ownership, byte: u8) {
    let name = KeyName::parse("hot").unwrap();
    let request = RequestId([1; 16]);
    let write = Write::PutPendingKey { name, request, record: vec![byte], sealed_share: vec![byte], at: UnixMillis(1) };
    let pending = owner.replica().store.commit(WriteBatch { writes: vec![write], log_entries: Vec::new() });
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(pending).unwrap();
}

#[test]
fn follower_with_a_changed_missing_or_extra_row_is_reported_and_does_not_take_over() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let good = Machine::new("good", &[server.port]);
    let owner = a.become_owner();
    commit(&owner.replica().store, (0..300).map(log_entry).collect()).unwrap();
    let faults = [
        ("changed", "UPDATE log SET leaf = zeroblob(length(leaf)) WHERE idx = 200"),
        ("missing", "DELETE FROM log WHERE idx = 100"),
        ("extra", "INSERT INTO spent VALUES (zeroblob(32))"),
    ];
    let damaged = faults.map(|(name, sql)| {
        let machine = Machine::new(name, &[server.port]);
        follower_state(&machine.open());
        damage(&machine.open(), sql);
        machine
    });
    owner.end_startup();
    // Writes continue during the comparison.
    let mut follower = Follower::new(good.open(), Vec::new());
    let mut count = 300;
    eventually("an intact copy matches", || {
        append(&owner, count..count + 1);
        count += 1;
        follower.poll().unwrap();
        assert_ne!(follower.copy_state(), CopyState::Differs);
        (follower.copy_state() == CopyState::Matches).then_some(())
    });
    follow_until(&damaged[0].open(), CopyState::Differs, || findings(&owner).contains(&FindingKind::ReplicaDiverged));
    drop(owner);
    // The first has restarted since its verdict. The others were down during the comparison.
    for machine in &damaged {
        let outcome = Follower::new(machine.open(), Vec::new()).take_over();
        assert!(matches!(expect_error(outcome), ReplicaError::CopyDiffers), "{}", machine.name);
    }
    assert_log_entries(follower.take_over().unwrap().replica(), count);
}

#[test]
fn damaged_owner_does_not_replace_the_good_snapshot_and_the_operator_can_choose_a_follower() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    let owner = a.become_owner();
    let follower = b.open();
    let good_snapshot = snapshot_id(&server);
    append(&owner, 0..3);
    put_share(&owner, 1);
    server.sql(DB, A_DAY_PASSES);
    damage(owner.replica(), "UPDATE log SET leaf = x'00' WHERE idx = 1");
    follow_until(&follower, CopyState::Unchecked, || owner.status().replicas.len() == 2);
    owner.end_startup();
    follow_until(&follower, CopyState::Differs, || findings(&owner).contains(&FindingKind::ReplicaDiverged));
    // A copy that is rebuilt from the database differs too, which shows that the owner is wrong.
    let c = Machine::new("c", &[server.port]);
    let both_differ = || findings(&owner).iter().filter(|kind| **kind == FindingKind::ReplicaDiverged).count() == 2;
    follower_state(&follower);
    follow_until(&c.open(), CopyState::Differs, both_differ);
    drop(owner);
    assert_eq!(snapshot_id(&server), good_snapshot);

    assert_eq!(follower_state(&follower), FollowerState::CopyDiffers);
    std::fs::remove_file(b.dir.path().join("copy-differs")).unwrap();
    let owner = take_over(&server, &follower);
    owner.end_startup();
    assert_log_entries(&follower, 3);
    follow_until(&c.open(), CopyState::Matches, || snapshot_id(&server) != good_snapshot);
}

#[test]
fn day_old_snapshot_is_replaced_only_after_an_erasure() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    let owner = a.become_owner();
    let follower = b.open();
    let first = snapshot_id(&server);
    append(&owner, 0..3);
    server.sql(DB, A_DAY_PASSES);
    owner.end_startup();
    // Each start of a follower causes a comparison. The second shows that the owner has finished a whole round.
    (0..2).for_each(|_| follow_until(&follower, CopyState::Matches, || true));
    assert_eq!(snapshot_id(&server), first);
    drop((owner, follower));

    // The owner that overwrites a share stops before it can store a snapshot.
    let owner = b.become_owner();
    (1..3).for_each(|byte| put_share(&owner, byte));
    drop(owner);
    server.sql(DB, "DELETE FROM tally_replica");
    let owner = a.become_owner();
    owner.end_startup();
    let second = eventually("a snapshot", || Some(snapshot_id(&server)).filter(|id| *id != first));
    server.sql(DB, A_DAY_PASSES);
    server.wait_until(DB, "SELECT count(*) = 0 FROM tally_journal");
    assert_eq!(server.sql(DB, "SELECT DISTINCT snapshot FROM tally_piece"), second);
}
