//! The stores that each release has written lose nothing in the migration, the compaction or the downgrade.

use crate::contract::retention::apply_retention;
use crate::helpers::{assert_commits, wait};
use parking_lot::Mutex;
use rusqlite::types::Value;
use rusqlite::{Connection, Row};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tally_audit::{Event, EventBody};
use tally_domain::{Action, ActionKind, Intent, RequestId, Tenant, UnixMillis};
use tally_ports::store::{
    Approvals as _, ArchiveStore as _, ArchiveWrite, AttemptState, Outbox as _, Store as _, StoreError, Write,
};
use tally_store::replica::{Entry, Journal, Position, SCHEMA, Term};
use tally_store::{Options, PREVIOUS_RELEASE, SqliteStore};
use tempfile::TempDir;

const VERSIONS: &str = include_str!("../../../../tests/compat/versions");

/// The releases that did not pack values. Their cells are what the store must return, and they need a compaction.
const UNPACKED_RELEASES: [&str; 2] = ["0.1.0", "0.2.0"];

/// The stores of a recorded cluster.
struct Recorded(TempDir);

impl Recorded {
    fn unpack(version: &str) -> Self {
        Self::unpack_recording(version, "folder")
    }

    fn unpack_recording(version: &str, name: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let archive = tally_checkout::path(format!("tests/compat/{version}/{name}.tar.gz"));
        let tar = Command::new("tar").arg("-xzf").arg(archive).args(["--no-same-owner", "-C"]).arg(dir.path()).status();
        assert!(tar.unwrap().success());
        Self(dir)
    }

    fn original(&self, node: u8) -> Connection {
        Connection::open(self.0.path().join(format!("node-{node}/data/tally.db"))).unwrap()
    }

    fn copy(&self, node: u8, name: &str) -> PathBuf {
        let path = self.0.path().join(format!("{name}-{node}.db"));
        self.original(node).backup("main", &path, None::<fn(_)>).unwrap();
        path
    }
}

fn rows<T>(c: &Connection, sql: &str, mut read: impl FnMut(&Row<'_>) -> T) -> Vec<T> {
    c.prepare(sql).unwrap().query_map([], |row| Ok(read(row))).unwrap().map(Result::unwrap).collect()
}

fn open_replica(path: &Path) -> SqliteStore {
    SqliteStore::open_with(path, &Options { replica: true, ..Options::default() }).unwrap()
}

fn compact(s: &SqliteStore) {
    assert_eq!(s.compaction_progress().unwrap().unwrap().percent(), 0);
    while s.compaction_progress().unwrap().is_some() {
        wait(s.compact_next()).unwrap();
    }
}

fn id(row: &Row<'_>) -> (Tenant, RequestId) {
    (Tenant::parse(&row.get_unwrap::<_, String>("tenant")).unwrap(), RequestId(row.get_unwrap("request")))
}

/// Compares what the store returns with the cells that the release has written.
fn assert_reads_as(s: &SqliteStore, original: &Connection) {
    let cell = |row: &Row<'_>, name: &str| row.get_unwrap::<_, Option<Vec<u8>>>(name);
    rows(original, "SELECT * FROM request", |row| {
        let (tenant, request) = id(row);
        assert_eq!(s.result(&tenant, &request).unwrap(), cell(row, "result"));
        let position = s.request(&tenant, &request).unwrap().unwrap().position;
        assert_eq!(position.cast_signed(), row.get_unwrap::<_, i64>("seq"));
    });
    rows(original, "SELECT * FROM attempt", |row| {
        let (tenant, request) = id(row);
        let number = row.get_unwrap::<_, u32>("attempt");
        let read = s.attempts(&tenant, &request).unwrap().into_iter().find(|a| a.attempt.0 == number).unwrap();
        let state = match (cell(row, "abandoned"), cell(row, "partial").zip(cell(row, "certificate"))) {
            (Some(message), _) => AttemptState::Abandoned(message),
            (None, Some((partial, certificate))) => AttemptState::Released { partial, certificate },
            (None, None) => AttemptState::Voted(cell(row, "statement").unwrap()),
        };
        assert_eq!((read.vote_body, read.state), (cell(row, "body"), state));
    });
    rows(original, "SELECT * FROM approval", |row| {
        let (tenant, request) = id(row);
        let envelope = cell(row, "envelope").unwrap();
        assert!(s.approvals(&tenant, &request).unwrap().iter().any(|read| read.envelope == envelope));
    });
    let entries = rows(original, "SELECT leaf FROM log ORDER BY idx", |row| cell(row, "leaf").unwrap());
    assert_eq!(s.log_entries(0, u32::MAX).unwrap(), entries);
}

fn assert_signatures_know_their_entries(s: &SqliteStore) {
    let body = |index| Event::from_entry(&s.log_entries(index, 1).unwrap()[0]).unwrap().body;
    for index in 0..s.log_size().unwrap() {
        let EventBody::Completed { tenant, request_id: id, .. } = body(index) else { continue };
        let completed = body(s.result_entry(&tenant, &id).unwrap().unwrap());
        assert!(matches!(completed, EventBody::Completed { request_id, .. } if request_id == id));
        let first = s.origin(&tenant, &id).unwrap().unwrap().first_entry.unwrap();
        assert!(matches!(body(first), EventBody::IntentReceived { .. }));
    }
}

fn assert_same_cells(path: &Path, original: &Connection) {
    let file = Connection::open(path).unwrap();
    for table in ["request", "attempt", "approval", "log"] {
        let columns = rows(original, &format!("PRAGMA table_info({table})"), |row| row.get_unwrap::<_, String>("name"));
        let sql = format!("SELECT {} FROM {table} ORDER BY rowid", columns.join(", "));
        let read = |row: &Row<'_>| (0..columns.len()).map(|i| row.get_unwrap(i)).collect::<Vec<Value>>();
        assert!(rows(&file, &sql, read) == rows(original, &sql, read), "{table}");
    }
}

/// The bytes of all votes, certificates and approvals, and of the results of signatures.
fn record_bytes(c: &Connection) -> f64 {
    let sql = "SELECT (SELECT TOTAL(length(statement)) + TOTAL(length(certificate)) FROM attempt)
                    + (SELECT TOTAL(length(envelope)) FROM approval)
                    + (SELECT TOTAL(length(result)) FROM request WHERE action = ?1)";
    c.query_row(sql, [tally_domain::Action::Sign.number()], |row| row.get(0)).unwrap()
}

#[test]
fn released_stores_read_back_byte_for_byte_after_each_conversion() {
    for version in UNPACKED_RELEASES {
        let recorded = Recorded::unpack(version);
        for node in 1..=3 {
            let original = recorded.original(node);
            let path = recorded.copy(node, "migrated");
            open_replica(&path).make_standalone().unwrap();
            let s = SqliteStore::open(&path).unwrap();
            assert_reads_as(&s, &original);
            compact(&s);
            assert_reads_as(&s, &original);
            assert_signatures_know_their_entries(&s);
            let before = record_bytes(&original);
            let after = s.with_writer(|c| record_bytes(c));
            assert!(after <= before / 2.0, "node {node} of {version}: {before} bytes have become {after}");
            s.downgrade().unwrap();
            assert_reads_as(&SqliteStore::open(&path).unwrap(), &original);
        }
    }
}

#[test]
fn packed_stores_of_releases_are_read_and_keep_their_cells() {
    for version in VERSIONS.lines().filter(|version| !UNPACKED_RELEASES.contains(version)) {
        let recorded = Recorded::unpack(version);
        for node in 1..=3 {
            let original = recorded.original(node);
            let path = recorded.copy(node, "migrated");
            open_replica(&path).make_standalone().unwrap();
            let s = SqliteStore::open(&path).unwrap();
            assert_eq!(s.compaction_progress(), Ok(None));
            rows(&original, "SELECT tenant, request, result IS NOT NULL FROM request", |row| {
                let (tenant, request) = id(row);
                assert_eq!(s.result(&tenant, &request).unwrap().is_some(), row.get_unwrap::<_, bool>(2));
                s.attempts(&tenant, &request).unwrap();
                s.approvals(&tenant, &request).unwrap();
            });
            assert_signatures_know_their_entries(&s);
            s.downgrade().unwrap();
            assert_same_cells(&path, &original);
        }
    }
}

#[test]
fn the_tombstone_of_a_forward_that_was_stored_as_a_reveal_never_expires() {
    let recorded = Recorded::unpack_recording("0.3.0", "clients");
    let s = SqliteStore::open(&recorded.copy(1, "migrated")).unwrap();
    let forward = s.log_entries(0, 1_000).unwrap().iter().find_map(|entry| {
        let EventBody::IntentReceived { envelope, .. } = Event::from_entry(entry).unwrap().body else { return None };
        Intent::read_unverified(&envelope).ok().filter(|intent| intent.action_kind() == ActionKind::Forward)
    });
    let forward = forward.unwrap();
    assert_eq!(forward.expirable_since(tally_domain::Edition::NEWEST), None);
    let now = UnixMillis(2 * forward.not_before.0);
    apply_retention(&s, now);
    let tombstones = s.list_tombstones(None, 1_000).unwrap();
    assert_commits(&s, Write::Archive(ArchiveWrite::Expire { now, period_ms: 0 }));
    assert_eq!(s.list_tombstones(None, 1_000).unwrap(), tombstones);
    let tombstone = s.tombstone((&forward.tenant, &forward.request_id)).unwrap().unwrap();
    assert_eq!(tombstone.reserved_id.action, Action::Reveal);
    assert_eq!(s.downgrade(), Ok(()));
}

#[test]
fn a_downgrade_restores_the_released_schema() {
    assert_eq!(Some(PREVIOUS_RELEASE), VERSIONS.lines().next_back());
    let recorded = Recorded::unpack(PREVIOUS_RELEASE);
    let path = recorded.copy(2, "downgraded");
    SqliteStore::open(&path).unwrap().downgrade().unwrap();
    let sql = "SELECT sql FROM sqlite_schema UNION SELECT user_version FROM pragma_user_version ORDER BY 1";
    let schema = |c: &Connection| rows(c, sql, |row| row.get_unwrap::<_, Value>(0));
    assert_eq!(schema(&Connection::open(&path).unwrap()), schema(&recorded.original(2)));

    let s = SqliteStore::open(&path).unwrap();
    let drop_first = "DROP TRIGGER log_is_never_cut; DELETE FROM log_reference; DELETE FROM log WHERE idx = 0";
    s.with_writer(|c| c.execute_batch(drop_first)).unwrap();
    assert_eq!(s.downgrade(), Ok(()), "the release works without dropped entries");
}

#[test]
fn an_interrupted_conversion_loses_nothing_and_can_be_repeated() {
    let recorded = Recorded::unpack("0.2.0");
    let original = recorded.original(3);
    let path = recorded.copy(3, "interrupted");
    let execute = |sql: &str| Connection::open(&path).unwrap().execute_batch(sql).unwrap();
    let interrupt = "CREATE TRIGGER interrupt BEFORE UPDATE ON attempt BEGIN SELECT RAISE(ABORT, 'stop'); END";

    // A later migration fails, and the earlier ones are rolled back with it.
    execute("CREATE TABLE tombstone (in_the_way)");
    assert!(SqliteStore::open(&path).is_err());
    let version = |c: &Connection| rows(c, "PRAGMA user_version", |row| row.get_unwrap::<_, u32>(0));
    assert_eq!(version(&Connection::open(&path).unwrap()), version(&original));
    execute("DROP TABLE tombstone");

    execute(interrupt);
    assert!(wait(SqliteStore::open(&path).unwrap().compact_next()).is_err());
    assert_same_cells(&path, &original);
    execute("DROP TRIGGER interrupt");
    let s = SqliteStore::open(&path).unwrap();
    compact(&s);
    assert_reads_as(&s, &original);
    assert_signatures_know_their_entries(&s);
}

#[derive(Clone, Default)]
struct Entries(Arc<Mutex<Vec<Entry>>>);

impl Journal for Entries {
    fn append(&mut self, entry: &Entry) -> Result<(), StoreError> {
        self.0.lock().push(entry.clone());
        Ok(())
    }

    fn confirm(&mut self, _: Position) -> Result<(), StoreError> {
        Ok(())
    }
}

#[test]
fn a_follower_gets_the_migration_and_the_compaction_through_the_journal() {
    let recorded = Recorded::unpack("0.2.0");
    let journal = Entries::default();
    let [owner, follower, orphan] = ["owner", "follower", "orphan"].map(|name| open_replica(&recorded.copy(1, name)));
    assert_eq!(follower.schema(), Ok(25));
    owner.become_owner(Term([1; 16]), Box::new(journal.clone())).unwrap();
    compact(&owner);
    follower.apply_entries(&journal.0.lock()).unwrap();
    assert_eq!((follower.schema(), follower.table_digests()), (Ok(SCHEMA), owner.table_digests()));
    assert_reads_as(&follower, &recorded.original(1));
    assert!(!journal.0.lock().iter().skip(1).any(Entry::may_erase_secrets), "the compaction would cause snapshots");
    assert!(follower.downgrade().unwrap_err().to_string().contains("--store-to sqlite"));

    orphan.start_journal(Term([2; 16])).unwrap();
    assert_eq!(orphan.schema(), Ok(SCHEMA));
}
