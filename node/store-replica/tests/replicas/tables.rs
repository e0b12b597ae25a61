//! Tests the owner's row while an old database snapshot keeps all its versions.

use crate::*;
use tally_store_replica::Status;

/// Leaves 25,000 versions of the row on more than 1,000 pages, like that many appends.
const CHURN: &str = "DO $$ DECLARE place tid := (SELECT ctid FROM tally_owner); BEGIN
    SET LOCAL enable_seqscan = off;
    FOR n IN 1..25000 LOOP
        UPDATE tally_owner SET head = head + 1, listeners = repeat('x', 250)::bytea
        WHERE ctid = place RETURNING ctid INTO place;
    END LOOP;
    UPDATE tally_owner SET head = head - 25000;
END $$";

const PAGES: &str = "pg_relation_size('tally_owner') / 8192";

/// How often the pages of `tally_owner` were accessed. Sessions publish their counts when they end.
fn page_accesses(server: &Postgres) -> u64 {
    server.wait_until(DB, "SELECT count(*) = 1 FROM pg_stat_activity WHERE backend_type = 'client backend'");
    let sql = "SELECT heap_blks_hit + heap_blks_read FROM pg_statio_user_tables WHERE relname = 'tally_owner'";
    server.sql(DB, sql).parse().unwrap()
}

#[test]
fn old_snapshot_does_not_slow_appends_and_the_table_shrinks_afterwards() {
    let mut server = Postgres::start(free_port());
    server.kill();
    server.configure("autovacuum = off\nmax_prepared_transactions = 1");
    server.run();
    let a = Machine::first(&[server.port]);
    let b = Machine::new("b", &[server.port]);
    // This keeps old row versions like a running `pg_dump`, but without a session.
    server.sql(DB, "BEGIN; SELECT txid_current() FROM tally_owner; PREPARE TRANSACTION 'old'");
    server.sql(DB, CHURN);
    assert_eq!(server.sql(DB, &format!("SELECT {PAGES} > 1000")), "t");

    let scans = || server.sql(DB, "SELECT seq_scan FROM pg_stat_user_tables WHERE relname = 'tally_owner'");
    let before = page_accesses(&server);
    let scans_before = scans();
    let owner = a.become_owner();
    append(&owner, 0..300);
    follower_state(&b.open());
    eventually("the size is known", || (owner.status().table_bytes > 8 << 20).then_some(()));
    drop(owner);
    let per_append = (page_accesses(&server) - before) / 300;
    assert!(per_append < 25, "{per_append} page accesses for each append");
    assert_eq!(scans(), scans_before);

    server.sql(DB, "ROLLBACK PREPARED 'old'");
    let owner = b.become_owner();
    owner.end_startup();
    server.wait_until(DB, &format!("SELECT {PAGES} < 10"));
    append(&owner, 300..301);
}

#[test]
fn owner_row_stays_single_when_its_key_changes_or_wraps_around() {
    let server = Postgres::start(free_port());
    let a = Machine::first(&[server.port]);
    server.sql(DB, "UPDATE tally_owner SET one = 2147483647");
    append(&a.become_owner(), 0..70);
    let racing_move = "INSERT INTO tally_owner VALUES (1, 1, 'n', '', 'moving', '', '', '', now(), '', 0, '', 0)";
    server.sql(DB, racing_move);
    assert_eq!(server.sql(DB, "SELECT one BETWEEN 3 AND 1000, head FROM tally_owner"), "t|70");
}

#[test]
fn old_snapshots_and_large_tables_are_warnings() {
    let subjects = |minutes: u64, mib: u64| {
        let oldest_snapshot = Duration::from_secs(minutes * 60);
        let found = Status { oldest_snapshot, table_bytes: mib << 20, ..Status::default() }.findings("node-1", "a");
        assert!(found.iter().all(|finding| !finding.is_critical()));
        found.into_iter().map(|finding| finding.subject).collect::<Vec<_>>()
    };
    assert!(subjects(59, 63).is_empty());
    assert_eq!(subjects(60, 64), ["old snapshot", "table size"]);
}
