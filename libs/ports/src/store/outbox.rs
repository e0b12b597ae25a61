//! The audit log as the event outbox: each sink's delivery position, and the reads needed to build events.
//!
//! A sink is a configured destination for events. One log entry can produce several events, which are distinguished by
//! their "slot" number.

use super::StoreError;
use tally_domain::digest::Digest;
use tally_domain::freeze::{FreezeName, Scope};
use tally_domain::ids::{ClientId, KeyName, RequestId, SinkName, Tenant};
use tally_domain::intent::Action;
use tally_domain::time::UnixMillis;

/// The delivery position of an event sink.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SinkRow {
    pub name: SinkName,
    /// The audit log entry of the first event that it has not acknowledged.
    pub entry_index: u64,
    /// The slot of that event within the entry.
    pub slot: u32,
    /// The configured `since` value to which the sink was last repositioned. Empty if none is configured.
    pub since: String,
    /// The start of its current run of failures.
    pub failing_since: Option<UnixMillis>,
}

/// The intent that a request ID was reserved for, and the audit log position of that write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestOrigin {
    pub intent_digest: Digest,
    pub client: ClientId,
    pub key: KeyName,
    pub action: Action,
    /// The first audit log entry of the write batch that reserved the ID. `None` if that was before store schema 23.
    pub first_entry: Option<u64>,
}

/// Reads for event sinks. They must not delay reads for requests, however far behind a sink is.
#[expect(clippy::missing_errors_doc, reason = "all reads fail alike")]
pub trait Outbox: super::Evidence + Send + Sync {
    /// The delivery position of a sink.
    fn sink(&self, name: &SinkName) -> Result<Option<SinkRow>, StoreError>;

    /// The number of audit log entries.
    fn log_end(&self) -> Result<u64, StoreError>;

    /// Returns up to `limit` audit log entries, starting at index `from`.
    fn log_page(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, StoreError>;

    /// The intent that a request ID was reserved for.
    fn origin(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<RequestOrigin>, StoreError>;

    fn result(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<Vec<u8>>, StoreError>;

    /// The scope of a freeze, even after it is lifted. `None` if this node received the unfreeze first.
    fn freeze_scope(&self, name: &FreezeName) -> Result<Option<Scope>, StoreError>;

    /// The tenants that have a request of this id, by name.
    fn tenants_with_request(&self, request: &RequestId) -> Result<Vec<Tenant>, StoreError>;
}
