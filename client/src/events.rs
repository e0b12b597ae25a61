//! A node's events, for auditors.

use crate::client::Client;
use crate::error::ClientError;
use std::ops::ControlFlow;
use std::time::Duration;
use tally_proto::v1;
use tally_proto::v1::audit_service_client::AuditServiceClient;
use tokio::time::timeout;

/// Longest wait for a stream to begin; then it is quiet for as long as nothing happens.
const OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// Which events to read (docs/integrate/events.md).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EventQuery {
    /// A cursor of the node, a moment in UTC, or `beginning`; empty for now.
    pub since: String,
    /// Whether to go on with new events when the log has no more.
    pub follow: bool,
    /// Types or families, such as `request.signed` or `freeze`; empty for all but those that come in bulk.
    pub types: Vec<String>,
    /// Empty for all.
    pub tenants: Vec<String>,
}

/// Some events in their order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventPage {
    /// Each a CloudEvent in JSON. The first page has none, and says where the stream begins.
    pub events: Vec<String>,
    /// Go on from here, and none is missed or repeated.
    pub cursor: String,
}

impl Client {
    /// Gives the events of the first endpoint to `take`, until that breaks off or the query is done. One attempt:
    /// another node has other cursors.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn read_events(
        &self,
        query: EventQuery,
        mut take: impl FnMut(EventPage) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        let Some(link) = self.first() else { return Ok(()) };
        let broken = |status: tonic::Status| ClientError::from_status(&link.endpoint, &status);
        let EventQuery { since, follow, types, tenants } = query;
        let mut service = AuditServiceClient::new(link.channel.clone());
        let opening = service.read_events(v1::ReadEventsRequest { since, follow, types, tenants });
        let mut pages =
            timeout(OPEN_TIMEOUT, opening).await.map_err(|_| link.deadline())?.map_err(broken)?.into_inner();
        while let Some(v1::ReadEventsResponse { events, cursor }) = pages.message().await.map_err(broken)? {
            if take(EventPage { events, cursor }).is_break() {
                break;
            }
        }
        Ok(())
    }
}
