//! The log as the outbox of events: how far each sink has come, and the reads that events need.

use super::StoreError;
use crate::digest::Digest;
use crate::freeze::{FreezeName, Scope};
use crate::ids::{ClientId, KeyName, RequestId, SinkName, Tenant};
use crate::intent::Action;
use crate::time::UnixMillis;

/// How far a sink has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SinkRow {
    /// The sink.
    pub name: SinkName,
    /// The leaf of the first event that it has not acknowledged.
    pub leaf: u64,
    /// The slot of that event in the leaf.
    pub slot: u32,
    /// The `since` of its configuration when it was last moved there; empty if that has none.
    pub since: String,
    /// Since when it has only failed.
    pub failing_since: Option<UnixMillis>,
}

/// What a request id was taken for, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestOrigin {
    /// Digest of its intent.
    pub intent_digest: Digest,
    /// Its client.
    pub client: ClientId,
    /// Its key.
    pub key: KeyName,
    /// Its action.
    pub action: Action,
    /// The first leaf of the step that took the id; `None` if that was before store schema 23.
    pub first_leaf: Option<u64>,
}

/// Reads for sinks. They must not hold up those of requests, however far behind a sink is.
#[expect(clippy::missing_errors_doc, reason = "all reads fail alike")]
pub trait Outbox: Send + Sync {
    /// How far a sink has come.
    fn sink(&self, name: &SinkName) -> Result<Option<SinkRow>, StoreError>;

    /// Number of leaves.
    fn log_end(&self) -> Result<u64, StoreError>;

    /// Leaves from index `from`, at most `limit`.
    fn log_page(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, StoreError>;

    /// What a request id was taken for.
    fn origin(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<RequestOrigin>, StoreError>;

    /// A request's result.
    fn result(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<Vec<u8>>, StoreError>;

    /// What a freeze has stopped, also after it is lifted. `None` if this node heard of its lift first.
    fn freeze_scope(&self, name: &FreezeName) -> Result<Option<Scope>, StoreError>;

    /// The tenants that have a request of this id, by name.
    fn tenants_with(&self, request: &RequestId) -> Result<Vec<Tenant>, StoreError>;
}
