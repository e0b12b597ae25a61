//! Streams a range of a node's audit log.

use crate::client::Client;
use crate::error::ClientError;
use std::ops::Range;
use std::time::Duration;
use tally_proto::v1;
use tally_proto::v1::audit_service_client::AuditServiceClient;
use tokio::time::timeout;

/// The maximum accepted chunk size. The transport's own message limit is 4 MiB, and one audit log entry can be 17 MiB.
const CHUNK_MAX_BYTES: usize = 18 * 1024 * 1024;

impl Client {
    /// Passes a range of the first endpoint's audit log entries to `on_entry`, in order and without gaps. It stops when
    /// `on_entry` fails, or when the node sends no further chunk of entries within `chunk_timeout`.
    ///
    /// There is no overall deadline, and no retry or failover. To continue after an error, request the remaining range.
    ///
    /// # Errors
    /// [`ClientError`], or the error of `on_entry`. Some entries may already have been passed to `on_entry`.
    pub async fn read_log_range<E: From<ClientError>>(
        &self,
        entries: Range<u64>,
        chunk_timeout: Duration,
        mut on_entry: impl FnMut(Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some(link) = self.first_link().filter(|_| !entries.is_empty()) else { return Ok(()) };
        let status = |s: tonic::Status| ClientError::from_status(&link.endpoint, &s);
        let mut service = AuditServiceClient::new(link.channel()).max_decoding_message_size(CHUNK_MAX_BYTES);
        let mut next = entries.start;
        let opening = service.read_entries(v1::ReadEntriesRequest { from: next, limit: entries.end - next });
        let opened = timeout(chunk_timeout, opening).await.map_err(|_| link.deadline_error())?;
        let mut chunks = opened.map_err(status)?.into_inner();
        loop {
            let chunk = timeout(chunk_timeout, chunks.message()).await.map_err(|_| link.deadline_error())?;
            let Some(chunk) = chunk.map_err(status)? else { break };
            if chunk.first != next {
                return Err(link.invalid_field("first").into());
            }
            for entry in chunk.leaves {
                if next == entries.end {
                    return Err(link.invalid_field("leaves").into());
                }
                next += 1;
                on_entry(entry)?;
            }
        }
        if next == entries.end { Ok(()) } else { Err(link.invalid_field("leaves").into()) }
    }
}
