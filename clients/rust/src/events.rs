//! A node's events, for auditors.

use crate::channel::Link;
use crate::client::Client;
use crate::error::ClientError;
use std::ops::ControlFlow;
use std::time::Duration;
use tally_proto::v1;
use tally_proto::v1::audit_service_client::AuditServiceClient;
use tokio::time::timeout;

/// Timeout for opening a stream. An open stream has no timeout, because it is idle until an event occurs.
const OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// Selects the events to read (docs/integrate/events.md).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EventQuery {
    /// The starting point: a cursor from this node, a UTC timestamp or `beginning`. Empty means the current time.
    pub since: String,
    /// Whether to wait for new events after reaching the end of the log.
    pub follow: bool,
    /// Event types or families, such as `request.signed` or `freeze`. Empty selects all but the high-volume types.
    pub types: Vec<String>,
    /// The tenants to include. Empty selects all.
    pub tenants: Vec<String>,
}

/// An ordered page of events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventPage {
    /// CloudEvents in JSON. The first page is empty and only carries the stream's starting cursor.
    pub events: Vec<String>,
    /// The cursor from which to resume without missing or repeating an event.
    pub cursor: String,
}

impl Client {
    /// Passes the first endpoint's events to `on_page`, until `on_page` breaks or the query completes. There is only
    /// one attempt, because cursors are specific to a node. However, a stream that outlives a
    /// [replaced certificate](Client::reload_certificates) is opened again at its last cursor.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn read_events(
        &self,
        mut query: EventQuery,
        mut on_page: impl FnMut(EventPage) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        let Some(link) = self.first_link() else { return Ok(()) };
        loop {
            let is_replaced = link.watch_replacement();
            let outcome = Self::stream_events(link, &mut query, &mut on_page).await;
            if outcome.is_ok() || !is_replaced() {
                return outcome;
            }
        }
    }

    /// Reads one stream, and advances the query's `since` with it.
    async fn stream_events(
        link: &Link,
        query: &mut EventQuery,
        on_page: &mut impl FnMut(EventPage) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        let to_error = |status: tonic::Status| ClientError::from_status(&link.endpoint, &status);
        let EventQuery { since, follow, types, tenants } = query.clone();
        let mut service = AuditServiceClient::new(link.channel());
        // A node that was rolled back to 0.3.0 cannot parse a cursor's hash, so the hash has a field of its own.
        let (since, since_hash) = since.split_once('@').unwrap_or((&since, ""));
        let opening = service.read_events(v1::ReadEventsRequest {
            since: since.into(),
            since_hash: since_hash.into(),
            hashed_cursors: true,
            follow,
            types,
            tenants,
        });
        let mut pages =
            timeout(OPEN_TIMEOUT, opening).await.map_err(|_| link.deadline_error())?.map_err(to_error)?.into_inner();
        while let Some(v1::ReadEventsResponse { events, cursor }) = pages.message().await.map_err(to_error)? {
            query.since.clone_from(&cursor);
            if on_page(EventPage { events, cursor }).is_break() {
                break;
            }
        }
        Ok(())
    }
}
