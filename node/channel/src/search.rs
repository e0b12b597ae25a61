//! Calls for the search index.

use crate::Proto;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tally_domain::{NodeName, Tenant, UnixMillis};
use tally_events::{IndexPage, Unread};
use tally_proto::v1;

/// The index, in the console process's folder.
pub const INDEX_FILE: &str = "activity.db";

// The node serves these. Without a console, it does not serve `GetCheckpoint`.
crate::call::calls! {
    GetLogState -> LogState;
    ReadIndexPage -> Option<IndexPage>;
    GetCheckpoint -> Checkpoint;
}

// The helper serves these. The node has checked that its client may see the tenant.
crate::call::calls! {
    SearchRequests -> QueryResult<Vec<Found>>;
    DescribeRequests -> QueryResult<Vec<Found>>;
    ExportRequests -> Proto<v1::ExportRequestsResponse>;
    GetReport -> Proto<v1::GetReportResponse>;
}

/// Asks how far the audit log reaches.
#[derive(Serialize, Deserialize)]
pub struct GetLogState;

/// The extent of the audit log.
#[derive(Serialize, Deserialize)]
pub struct LogState {
    /// The number of entries.
    pub end: u64,
    /// The first stored entry and its time, if the node has dropped any.
    pub retained_from: Option<(u64, UnixMillis)>,
    /// The time until which the log may lack requests, as far as the node knows without the index.
    pub missing_until: Option<UnixMillis>,
    /// Whether the machine joined the cluster later, or again. Only the index knows when.
    pub is_new_or_restored: bool,
    /// Whether the cluster was rebuilt from backups.
    pub is_rebuilt: bool,
    pub node: NodeName,
    /// Whether it is or was a witness.
    pub is_witness: bool,
    /// The signers of the active bundle.
    pub signers: Vec<NodeName>,
    /// How long a query waits for the index to reach the end.
    pub catch_up: Duration,
}

impl LogState {
    /// The time after which the node has every request, in Unix milliseconds, or 0 if it lacks none.
    pub fn complete_since_ms(&self, joined_at: Option<UnixMillis>) -> u64 {
        let retained_from = self.retained_from.map(|(_, time)| time);
        retained_from.max(self.missing_until).max(joined_at).map_or(0, |time| time.0)
    }
}

/// Asks for the next events. There is no page if the index was made from a different log.
#[derive(Serialize, Deserialize)]
pub struct ReadIndexPage(pub Unread);

/// Asks for the checkpoint at the end of the log.
#[derive(Serialize, Deserialize)]
pub struct GetCheckpoint;

/// A checkpoint of a node's log.
#[derive(Clone, Serialize, Deserialize)]
pub struct Checkpoint {
    pub node: NodeName,
    /// The number of entries.
    pub size: u64,
    /// Their Merkle root.
    pub root: [u8; 32],
    /// The signed text.
    pub note: String,
}

#[derive(Serialize, Deserialize)]
pub struct QueryResult<T> {
    pub found: T,
    /// The number of audit log entries not yet indexed.
    pub unindexed_entries: u64,
    /// See [`LogState::complete_since_ms`].
    pub complete_since_ms: u64,
    /// What else the log lacks.
    pub coverage: Proto<v1::Coverage>,
}

/// What the index adds to a request. The node takes everything else from its store.
#[derive(Serialize, Deserialize)]
pub struct Found {
    pub id: [u8; 16],
    /// Its payments, note and reported state.
    pub details: Proto<v1::RequestDetails>,
}

/// Asks for a page of a tenant's matching requests.
#[derive(Serialize, Deserialize)]
pub struct SearchRequests(pub Tenant, pub Proto<v1::SearchRequestsRequest>);

/// Asks for a tenant's requests with these IDs.
#[derive(Serialize, Deserialize)]
pub struct DescribeRequests(pub Tenant, pub Vec<[u8; 16]>);

/// The tenants of an export or a report.
#[derive(Clone, Serialize, Deserialize)]
pub enum Tenants {
    All,
    /// The caller's tenant.
    One(Tenant),
}

/// Asks for a part of a CSV file.
#[derive(Serialize, Deserialize)]
pub struct ExportRequests(pub Tenants, pub Proto<v1::ExportRequestsRequest>);

#[derive(Serialize, Deserialize)]
pub struct GetReport {
    /// Its scope.
    pub tenants: Tenants,
    /// Whether the caller may see the use of limits that tenants share.
    pub sees_shared_limits: bool,
    /// The log that it covers.
    pub checkpoint: Checkpoint,
    /// Its period and language.
    pub params: Proto<v1::GetReportRequest>,
}
