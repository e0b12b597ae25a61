//! A node's replicas and their database.
//!
//! The *journal* is the ordered log of the node's writes in PostgreSQL. The owner appends to it, and each follower
//! applies it to a local copy of the node's state.

use std::time::Duration;
use tally_proto::v1;

/// Followers report every second. One that has been silent this long is considered down.
const SILENT_MAX: Duration = Duration::from_secs(10);

/// The status of the replicas, as the owner replica reports it.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct ReplicasInfo {
    /// The owner's address.
    pub owner: String,
    /// The number of the journal's last entry.
    pub head: u64,
    /// Entries that this owner has appended.
    pub appends: u64,
    /// The number of write batches that followers have prepared for this owner.
    pub steps_of_followers: u64,
    /// The other replicas, including stopped ones that the node has not forgotten.
    pub followers: Vec<FollowerInfo>,
    /// PostgreSQL's version.
    pub server_version: String,
    /// Its `synchronous_commit`.
    pub synchronous_commit: String,
    /// Its `synchronous_standby_names`.
    pub synchronous_standby_names: String,
    /// A database setting that would make the node refuse to start next time.
    pub refused_setting: Option<String>,
}

/// A replica that is not the owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowerInfo {
    /// Its address.
    pub address: String,
    /// The number of journal entries that the follower has not applied yet.
    pub behind: u64,
    /// The time since its last report. A follower reports every second.
    pub silent: Duration,
    /// Its program's version.
    pub version: String,
    /// Its program is older than the store's schema, so it cannot take over.
    pub too_old: bool,
}

impl FollowerInfo {
    /// Whether the follower has not reported for so long that it is considered down.
    pub fn is_silent(&self) -> bool {
        self.silent >= SILENT_MAX
    }

    /// Whether the follower is running, and new enough to become the owner. A copy that differs from the owner's also
    /// prevents a takeover; the node reports that as a health finding.
    pub fn can_take_over(&self) -> bool {
        !self.is_silent() && !self.too_old
    }
}

pub(super) fn replicas(r: v1::Replicas) -> ReplicasInfo {
    let follower = |v1::Follower { address, behind, silent_ms, version, too_old }| FollowerInfo {
        address,
        behind,
        silent: Duration::from_millis(silent_ms),
        version,
        too_old,
    };
    ReplicasInfo {
        owner: r.owner,
        head: r.head,
        appends: r.appends,
        steps_of_followers: r.steps_of_followers,
        followers: r.followers.into_iter().map(follower).collect(),
        server_version: r.server_version,
        synchronous_commit: r.synchronous_commit,
        synchronous_standby_names: r.synchronous_standby_names,
        refused_setting: Some(r.refused_setting).filter(|setting| !setting.is_empty()),
    }
}
