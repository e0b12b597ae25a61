//! Streams changes to a tenant's requests.

use crate::channel::Link;
use crate::client::Client;
use crate::content::SUMMARY_MAX_BYTES;
use crate::error::ClientError;
use crate::response::{self, BadField, RequestInfo};
use std::ops::ControlFlow;
use std::time::Duration;
use tally_proto::v1;
use tally_proto::v1::signing_service_client::SigningServiceClient;
use tokio::time::timeout;

/// Timeout for opening a stream. An open stream has no timeout, because it is idle until a request changes.
const OPEN_TIMEOUT: Duration = Duration::from_secs(15);

/// A change that a node reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestUpdate {
    /// The request in its present state; `None` in a report that says where the stream begins or resumes.
    pub request: Option<RequestInfo>,
    /// The cursor from which to resume without missing a change.
    pub cursor: String,
}

impl Client {
    /// Passes each request change at the first endpoint to `on_update`, until `on_update` breaks or the node stops.
    ///
    /// `cursor` comes from an earlier report of the same node. An empty cursor starts at the current time. There is
    /// only one attempt, because cursors are specific to a node. However, a stream that outlives a
    /// [replaced certificate](Client::reload_certificates) is opened again at its last cursor.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn watch_requests(
        &self,
        cursor: &str,
        mut on_update: impl FnMut(RequestUpdate) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        let Some(link) = self.first_link() else { return Ok(()) };
        let mut cursor = cursor.to_owned();
        loop {
            let is_replaced = link.watch_replacement();
            let outcome = self.stream_requests(link, &mut cursor, &mut on_update).await;
            if outcome.is_ok() || !is_replaced() {
                return outcome;
            }
        }
    }

    /// Reads one stream, and advances `cursor` with it.
    async fn stream_requests(
        &self,
        link: &Link,
        cursor: &mut String,
        on_update: &mut impl FnMut(RequestUpdate) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        let to_error = |status: tonic::Status| ClientError::from_status(&link.endpoint, &status);
        let request = v1::WatchRequestsRequest { tenant: self.profile().tenant.to_string(), cursor: cursor.clone() };
        let mut service = SigningServiceClient::new(link.channel()).max_decoding_message_size(SUMMARY_MAX_BYTES);
        let opened = timeout(OPEN_TIMEOUT, service.watch_requests(request)).await.map_err(|_| link.deadline_error())?;
        let mut updates = opened.map_err(to_error)?.into_inner();
        while let Some(update) = updates.message().await.map_err(to_error)? {
            let request = update.request.map(|r| response::request(Some(r))).transpose();
            let request = request.map_err(|BadField(field)| link.invalid_field(field))?;
            cursor.clone_from(&update.cursor);
            if on_update(RequestUpdate { request, cursor: update.cursor }).is_break() {
                return Ok(());
            }
        }
        Ok(())
    }
}
