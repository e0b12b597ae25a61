//! Replicas of a store on real PostgreSQL servers.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests fail loudly")]

mod copies;
mod failover;
mod health;
mod journal;
mod last_owner;
mod lease;
mod login;
mod server;
mod tables;

use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::SecretBytes;
use tally_domain::health::FindingKind;
use tally_ports::store::{Store as _, StoreError, WriteBatch};
use tally_store::{Options, SqliteStore};
use tally_store_replica::testing::free_port;
use tally_store_replica::testing::{Postgres, url};
use tally_store_replica::{
    Database, Durability, Follower, FollowerState, JournalKey, Ownership, Replica, ReplicaError,
};
use tally_store_replica::{PollOutcome, SNAPSHOT_AFTER_BYTES, Settings, SynchronousCommit, move_in};
use tempfile::TempDir;

const DB: &str = "postgres";
const NO_STANDBY: Durability = Durability { commit: SynchronousCommit::On, standby: false, full_page_writes: true };

/// A lease that outlasts any test, so that its owner need not renew it.
const LONG_LEASE: Duration = Duration::from_secs(600);

struct Machine {
    name: &'static str,
    dir: TempDir,
    url: String,
    snapshot_after: u64,
    lease: Duration,
    replicas: Option<std::num::NonZeroU8>,
}

impl Machine {
    fn new(name: &'static str, ports: &[u16]) -> Self {
        Self {
            name,
            dir: TempDir::new().unwrap(),
            url: url(ports, DB),
            snapshot_after: SNAPSHOT_AFTER_BYTES,
            lease: LONG_LEASE,
            replicas: None,
        }
    }

    /// Creates the first machine, which moves a new store into PostgreSQL.
    fn first(ports: &[u16]) -> Self {
        let machine = Self::new("a", ports);
        move_in(&machine.open(), |_| Ok::<_, ReplicaError>(())).unwrap();
        machine
    }

    fn open(&self) -> Arc<Replica> {
        let store =
            SqliteStore::open_with(&self.dir.path().join("tally.db"), &Options { replica: true, ..Options::default() });
        let settings = Settings {
            database: Database::new(&self.url, None, NO_STANDBY).unwrap(),
            node: "test/node-1".into(),
            address: self.name.into(),
            dir: self.dir.path().into(),
            snapshot_after: self.snapshot_after,
            lease: self.lease,
            replicas: self.replicas,
            ask: None,
        };
        let key = JournalKey::new(&SecretBytes::new(vec![7; 32]), b"sealed".to_vec());
        Arc::new(Replica {
            settings,
            store: Arc::new(store.unwrap()),
            key: Arc::new(key),
            is_failing: false.into(),
            fingerprints: Default::default(),
        })
    }

    fn become_owner(&self) -> Ownership {
        Follower::new(self.open(), Vec::new()).take_over().unwrap()
    }
}

/// Follows the journal until the replica has nothing more to read.
fn follow(replica: &Arc<Replica>) -> Result<PollOutcome, ReplicaError> {
    let mut follower = Follower::new(replica.clone(), Vec::new());
    loop {
        match follower.poll()? {
            PollOutcome::Follows(FollowerState::Behind(_)) => {}
            outcome => return Ok(outcome),
        }
    }
}

fn follower_state(replica: &Arc<Replica>) -> FollowerState {
    let PollOutcome::Follows(follower_state) = follow(replica).unwrap() else { panic!("it is the owner") };
    follower_state
}

/// Expires the lease now instead of waiting. The owner renews it only by committing write batches.
fn expire(server: &Postgres) {
    server.sql(DB, "UPDATE tally_owner SET until = clock_timestamp()");
}

fn take_over(server: &Postgres, replica: &Arc<Replica>) -> Ownership {
    eventually("a takeover", || {
        expire(server);
        if let PollOutcome::Owns(ownership) = follow(replica).unwrap() { Some(ownership) } else { None }
    })
}

/// The kinds of the owner's health findings.
fn findings(owner: &Ownership) -> Vec<FindingKind> {
    owner.status().findings("node-1", &owner.replica().settings.address).iter().map(|finding| finding.kind).collect()
}

fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + Duration::from_secs(90);
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(Instant::now() < end, "timed out waiting for: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Returns a log entry large enough for the relay to recognize its append.
fn log_entry(n: u64) -> Vec<u8> {
    format!("<plain leaf {n:08}>").repeat(150).into_bytes()
}

fn commit(store: &SqliteStore, entries: Vec<Vec<u8>>) -> Result<u64, StoreError> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime
        .block_on(store.commit(WriteBatch { writes: Vec::new(), log_entries: entries }))
        .map(|committed| committed.first_entry)
}

fn append(owner: &Ownership, entries: std::ops::Range<u64>) {
    entries.for_each(|n| assert_eq!(commit(&owner.replica().store, vec![log_entry(n)]), Ok(n)));
}

fn assert_log_entries(replica: &Replica, count: u64) {
    assert_eq!(replica.store.log_size(), Ok(count));
    assert!(replica.store.log_entries(0, u32::MAX).unwrap() == (0..count).map(log_entry).collect::<Vec<_>>());
}

fn expect_error<T>(outcome: Result<T, ReplicaError>) -> ReplicaError {
    outcome.err().unwrap_or_else(|| panic!("this must fail"))
}
