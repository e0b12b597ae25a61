//! Follows the audit logs of all nodes, and extracts what the watched keys have signed.
//!
//! Does: records a signed request only from evidence that no single node can forge: the client's signature on the
//! intent, and a quorum certificate of the key's holders or, for an HSM key, the signature itself. Such evidence counts
//! as soon as it is read. The *absence* of a request counts only in logs that hash to a checkpoint of the latest read.
//!
//! Does not: audit in full. `tally audit verify` also checks votes, approvals, limits, freezes and all other keys.

mod bundles;
mod completeness;
mod cursor;
mod entries;
mod fetch;
mod follower;
mod keys;
mod model;
pub mod state_file;
mod tables;
#[cfg(test)]
mod tests;

pub use keys::Record;
pub use model::{Completeness, Doubt, Observation, Observer, RequestRow, SignedRequest, WatchedKey};
pub use tables::{
    create_tables, denials, has_freeze_with_note, paying_keys, prune_denials, request, requests_after, signed,
};

use cursor::Machine;
use fetch::{Answer, Downloads, Endpoints};
use follower::{Follower, Progress};
use rusqlite::Connection;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;
use tally_client::Client;
use tally_domain::{ClientId, Digest, KeyName, UnixMillis};
use tally_policy::Bundle;
use tokio::runtime::Handle;

/// A read takes no further batch after this time, so that a long catch-up or a slow node does not delay a freeze.
const READ_TIME_MAX: Duration = Duration::from_secs(5);

/// The logs of a cluster, as far as they have been read.
pub struct Logs {
    follower: Follower,
    endpoints: Endpoints,
    downloads: Downloads,
    handle: Handle,
    /// The endpoints that gave no usable checkpoint in the latest read, each with the cause.
    failures: BTreeMap<String, String>,
    clocks: Vec<UnixMillis>,
}

/// The last checkpoint that the entries of one machine's log have matched.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Position {
    pub node: String,
    /// The number of entries.
    pub size: u64,
    /// The Merkle root, in hexadecimal.
    pub root: String,
    /// The signed note.
    pub checkpoint: String,
}

/// A request for a watched key that the policy has denied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denial {
    /// The client that signed it.
    pub client: ClientId,
    pub request: String,
    pub key: KeyName,
    /// The time in the first log that showed the denial.
    pub at: UnixMillis,
}

impl Logs {
    /// Resumes from the database. If `keys` has a new key, the logs are read again from their beginning.
    pub fn open(
        db: &Connection,
        auditor: Client,
        handle: Handle,
        trusted_bundle: &Path,
        keys: &[KeyName],
        observer: Observer,
    ) -> anyhow::Result<Self> {
        create_tables(db)?;
        let follower = Follower::open(db, trusted_bundle, keys, observer)?;
        let endpoints = Endpoints::new(&auditor);
        let downloads = Downloads::default();
        Ok(Self { follower, endpoints, downloads, handle, failures: BTreeMap::new(), clocks: Vec::new() })
    }

    /// Fetches a new checkpoint from every node, and reads towards it. An unreachable node is a doubt, not an error.
    pub fn read(&mut self, db: &Connection) -> anyhow::Result<()> {
        let result = self.read_batches(db);
        if result.is_err() {
            // The failed transaction was rolled back, so the state in memory is ahead of the database.
            self.follower.reload(db)?;
        }
        result
    }

    fn read_batches(&mut self, db: &Connection) -> anyhow::Result<()> {
        self.follower.begin_read(db)?;
        let mut unknown: Vec<Answer>;
        (unknown, self.failures) = self.handle.block_on(self.endpoints.checkpoints());
        self.clocks = unknown.iter().map(|answer| answer.time).collect();
        let started = Instant::now();
        let mut clients = BTreeMap::<Machine, Client>::new();
        loop {
            // A new machine's identity key is known only once another log has shown the bundle that admits it.
            unknown.retain(|answer| {
                let machine = self.follower.add_checkpoint(&answer.node, &answer.note, answer.is_fenced);
                machine.map(|machine| clients.entry(machine).or_insert_with(|| answer.client.clone())).is_none()
            });
            let wanted = self.follower.wanted(db)?;
            let time_left = READ_TIME_MAX.saturating_sub(started.elapsed());
            let Some((machine, batch)) = self.handle.block_on(self.downloads.next(&wanted, &clients, time_left)) else {
                break;
            };
            self.follower.apply(db, &machine, batch, now())?;
        }
        for Answer { endpoint, node, .. } in unknown {
            let cause = format!(
                "no trusted roster has the key that signed the checkpoint of {node}; if the cluster has replaced its \
                 machines, set `bundle` to a later bundle"
            );
            self.failures.insert(endpoint, cause);
        }
        self.follower.end_read(db)
    }

    /// The time at each node that answered when the latest read began, on that node's word.
    pub fn clocks(&self) -> &[UnixMillis] {
        &self.clocks
    }

    /// False while a reachable log has entries that the latest read had no time for.
    pub fn is_caught_up(&self) -> bool {
        self.follower.sources.values().all(|source| source.progress != Progress::Reading)
    }

    /// The watched keys whose records the logs contain.
    pub fn keys(&self) -> Vec<WatchedKey> {
        self.follower.keys.watched()
    }

    /// The newest bundle that is known to have been active.
    pub fn bundle(&self) -> Arc<Bundle> {
        Arc::clone(self.follower.bundles.newest())
    }

    /// The trusted bundle with this digest, if a log has shown it.
    pub fn past_bundle(&self, db: &Connection, digest: Digest) -> anyhow::Result<Option<Bundle>> {
        if bundles::is_trusted(db, digest)? { bundles::load(db, digest).map(Some) } else { Ok(None) }
    }

    /// The certified record of a watched key.
    pub fn record(&self, key: &KeyName) -> Option<&Record> {
        self.follower.keys.get(key).map(|history| &history.record)
    }

    /// Whether the logs must contain every signature that the cluster made with `key` between `since` and the beginning
    /// of the latest read.
    pub fn completeness(&self, key: &KeyName, since: UnixMillis) -> Completeness {
        self.follower.completeness(key, since)
    }

    /// The signers whose logs the latest read did not finish, and the watched keys that no log has.
    pub fn doubts(&self) -> Vec<Doubt> {
        self.follower.doubts(&self.failures)
    }

    /// The evidence of what has been read, including the logs of former machines.
    pub fn positions(&self) -> Vec<Position> {
        let heads = self.follower.cursors.iter().filter_map(|(machine, cursor)| Some((machine, cursor.head.as_ref()?)));
        let position = |(machine, head): (&Machine, &cursor::Head)| Position {
            node: machine.node().to_owned(),
            size: head.size,
            root: head.root.clone(),
            checkpoint: head.note.clone(),
        };
        heads.map(position).collect()
    }
}
