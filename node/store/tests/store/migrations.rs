//! A store from an older version is migrated to the current schema, and returns the same data as before.

use crate::helpers::*;
use rusqlite::{Connection, params};
use tally_domain::Incarnation;
use tally_domain::approval::Verdict;
use tally_domain::reservation::Claimant;
use tally_domain::{BucketId, Digest, Interval, UnixMillis};
use tally_ports::store::{Approvals as _, AttemptState, Conflict, Store as _, Write};
use tally_store::SqliteStore;

/// The migrations that make up schema 12.
const SCHEMA: [&str; 12] = [
    include_str!("../../migrations/0001_first.sql"),
    include_str!("../../migrations/0002_hsm_keys.sql"),
    include_str!("../../migrations/0003_keks.sql"),
    include_str!("../../migrations/0004_tokens.sql"),
    include_str!("../../migrations/0005_freezes.sql"),
    include_str!("../../migrations/0006_claims.sql"),
    include_str!("../../migrations/0007_approvals.sql"),
    include_str!("../../migrations/0008_bundles.sql"),
    include_str!("../../migrations/0009_line_names.sql"),
    include_str!("../../migrations/0010_domain_keys.sql"),
    include_str!("../../migrations/0011_claim_sizes.sql"),
    include_str!("../../migrations/0012_cancellations.sql"),
];

const ROWS: &str = "
    INSERT INTO attempt VALUES ('acme', ?1, 1, x'01', x'02', NULL, NULL, x'03');
    INSERT INTO attempt VALUES ('acme', ?1, 2, x'04', x'05', x'06', x'07', NULL);
    INSERT INTO attempt VALUES ('acme', ?2, 1, x'08', x'09', NULL, NULL, NULL);
    INSERT INTO attempt VALUES ('acme', ?2, 2, NULL, NULL, NULL, NULL, x'0a');
    INSERT INTO approval VALUES ('acme', ?1, 'bob', 1, x'0b', 5);
    INSERT INTO approval VALUES ('acme', ?1, 'alice', 2, x'0c', 7);
    INSERT INTO cancellation VALUES ('acme', ?2, x'0d', 9);
    INSERT INTO incarnation VALUES ('n2', 7);
    INSERT INTO peer_head VALUES ('n2', 40, zeroblob(32), 1);
    INSERT INTO checkpoint VALUES (0, 20000, 'note', x'0e');";

/// Rows in the schema from before reservations had claimants.
const RESERVATIONS: &str = "
    INSERT INTO request (tenant, request, intent_digest, client, key, action, claimed_at, updated_at)
        VALUES ('acme', ?1, zeroblob(32), 'payouts', 'hot', 1, 1, 1);
    INSERT INTO request (tenant, request, intent_digest, client, key, action, claimed_at, updated_at)
        VALUES ('acme', ?2, zeroblob(32), 'payouts', 'hot', 1, 1, 1);
    INSERT INTO line VALUES (zeroblob(32), 0, 4294967296, NULL);
    INSERT INTO claim VALUES (zeroblob(32), 32, zeroblob(16), x'00000000000000000000000000000005', 'acme', ?1, 1, 1000000, 1000000);
    INSERT INTO claim VALUES (zeroblob(32), 32, zeroblob(16), x'00000000000000000000000000000007', 'acme', ?1, 2, 1000000, 1000000);
    INSERT INTO claim VALUES (zeroblob(32), 32, x'00000000000000000000000000000008', x'00000000000000000000000000000009', 'globex', ?1, 1, 1000000, 1000000);";

#[test]
fn migrated_reservations_conflict_with_all_requests_and_their_ids_stay_bound() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.db");
    let file = Connection::open(&path).unwrap();
    SCHEMA.iter().for_each(|script| file.execute_batch(script).unwrap());
    file.execute_batch(include_str!("../../migrations/0013_rows_in_order.sql")).unwrap();
    file.execute_batch("PRAGMA application_id = 0x746c6c79; PRAGMA user_version = 13").unwrap();
    insert(&file, RESERVATIONS);
    drop(file);

    let s = SqliteStore::open(&path).unwrap();
    let memory = s.bucket(&BucketId(Digest([0; 32]))).unwrap();
    let same = Claimant::of_intent(&tenant(), request(1), &Digest([0; 32]));
    let at = UnixMillis(1_000_000);
    assert_eq!(
        (memory.len(), memory.reserved_by_others(&same, at, 60_000)),
        (3, 8),
        "each request counts with its largest reservation"
    );
    assert_eq!(memory.conflicts(Interval::new(0, 10).unwrap(), &same, at, 60_000).count(), 3);
    for n in [1, 2] {
        assert_commits(&s, Write::FreeId { tenant: tenant(), request: request(n) });
        assert!(s.request(&tenant(), &request(n)).unwrap().is_some(), "a migrated request may have been voted for");
        assert_commits(&s, refuse(n, "VALIDITY_TOO_LONG"));
        assert_conflicts(&s, Write::ReserveId(id_reservation(n, b"shorter")), Conflict::RequestDigest);
    }
}

fn insert(file: &Connection, rows: &str) {
    for row in rows.split_terminator(';') {
        let mut statement = file.prepare(row).unwrap();
        let ids = [request(1).0, request(2).0];
        for index in 1..=statement.parameter_count() {
            // `?2` alone has two parameters, too.
            statement.raw_bind_parameter(index, ids[index - 1]).unwrap();
        }
        statement.raw_execute().unwrap();
    }
}

#[test]
fn votes_and_signed_messages_survive_migration() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.db");
    let file = Connection::open(&path).unwrap();
    SCHEMA.iter().for_each(|script| file.execute_batch(script).unwrap());
    file.execute_batch("PRAGMA application_id = 0x746c6c79; PRAGMA user_version = 12").unwrap();
    insert(&file, ROWS);
    drop(file);

    let s = SqliteStore::open(&path).unwrap();
    let attempts = |n| -> Vec<_> {
        let rows = s.attempts(&tenant(), &request(n)).unwrap();
        rows.into_iter().map(|row| (row.attempt.0, row.vote_body, row.state)).collect()
    };
    let released = AttemptState::Released { partial: vec![6], certificate: vec![7] };
    assert_eq!(attempts(1), [(1, Some(vec![2]), AttemptState::Abandoned(vec![3])), (2, Some(vec![5]), released)]);
    let voted = AttemptState::Voted(vec![8]);
    let abandoned = AttemptState::Abandoned(vec![10]);
    assert_eq!(attempts(2), [(1, Some(vec![9]), voted), (2, None, abandoned)]);
    let verdicts = s.approvals(&tenant(), &request(1)).unwrap();
    let verdicts: Vec<_> =
        verdicts.iter().map(|a| (a.approver.as_str(), a.verdict, a.envelope.as_slice(), a.at.0)).collect();
    assert_eq!(verdicts, [("alice", Verdict::Reject, &[12_u8][..], 7), ("bob", Verdict::Approve, &[11], 5)]);
    assert_eq!(s.cancellation(&tenant(), &request(2)).unwrap().map(|c| (c.envelope, c.at.0)), Some((vec![13], 9)));
    // Peer log heads and fences are preserved, and a frontier is available right after the migration.
    let head = s.peer_head(&node("n2")).unwrap().unwrap();
    assert_eq!((head.size, head.fenced, s.peer_incarnation(&node("n2")).unwrap()), (40, true, Some(Incarnation(7))));
    assert_eq!((s.peer_state(&node("n2")).unwrap(), s.frontier_at_or_before(20_000).unwrap()), (None, Some(vec![14])));
    drop(s);

    // The schema itself enforces uniqueness, for any writer.
    let file = Connection::open(&path).unwrap();
    for twice in [
        "INSERT INTO attempt (tenant, request, attempt, abandoned) VALUES ('acme', ?1, 2, x'00')",
        "INSERT INTO approval (tenant, request, person, verdict, envelope, updated_at) VALUES ('acme', ?1, 'bob', 1, \
         x'', 1)",
        "INSERT INTO cancellation (tenant, request, envelope, updated_at) VALUES ('acme', ?1, x'', 1)",
    ] {
        let id = request(if twice.contains("cancellation") { 2 } else { 1 }).0;
        let error = file.execute(twice, params![id]).unwrap_err();
        assert!(error.to_string().starts_with("UNIQUE"), "{error}");
    }
    drop(file);
    let s = SqliteStore::open(&path).unwrap();
    assert_conflicts(&s, release(2, b"partial"), Conflict::Cancelled);
}
