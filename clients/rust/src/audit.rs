//! Reads a node's audit log and its checkpoints.

use crate::client::Client;
use crate::error::ClientError;
use crate::timeouts::READ;
use std::time::Duration;
use tally_proto::v1;
use tally_proto::v1::audit_service_client::AuditServiceClient;
use tokio::time::timeout;

/// Timeout for the next chunk of a log.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(15);

/// The maximum accepted chunk size. The transport's own message limit is 4 MiB, and one audit log entry can be 17 MiB.
const CHUNK_MAX_BYTES: usize = 18 * 1024 * 1024;

/// A node's signature over the size and root hash of its audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogCheckpoint {
    /// A C2SP tlog-checkpoint. The caller must verify its signature.
    pub note: String,
    /// The number of entries covered, as the node reports it outside the signed note.
    pub size: u64,
}

impl Client {
    /// Returns a checkpoint over the whole audit log of the first node that responds. Use [`Client::only`] to select a
    /// node.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn checkpoint(&self) -> Result<LogCheckpoint, ClientError> {
        let send = |c, r: v1::GetCheckpointRequest| async move { AuditServiceClient::new(c).get_checkpoint(r).await };
        let read = |r: v1::GetCheckpointResponse| Ok(LogCheckpoint { note: r.note, size: r.size });
        self.call(READ, v1::GetCheckpointRequest {}, send, read).await
    }

    /// Passes the first `size` entries of the first endpoint's audit log to `on_entry`, in order and without gaps.
    /// There is no retry or failover, because the logs of different nodes cannot be mixed.
    ///
    /// # Errors
    /// [`ClientError`]. Some entries may already have been passed to `on_entry`.
    pub async fn read_log(&self, size: u64, mut on_entry: impl FnMut(Vec<u8>)) -> Result<(), ClientError> {
        let Some(link) = self.first_link() else { return Ok(()) };
        if size == 0 {
            return Ok(());
        }
        let status = |s: tonic::Status| ClientError::from_status(&link.endpoint, &s);
        let mut service = AuditServiceClient::new(link.channel.clone()).max_decoding_message_size(CHUNK_MAX_BYTES);
        let opening = service.read_entries(v1::ReadEntriesRequest { from: 0, limit: size });
        let opened = timeout(CHUNK_TIMEOUT, opening).await.map_err(|_| link.deadline_error())?;
        let mut chunks = opened.map_err(status)?.into_inner();
        let mut received = 0_u64;
        loop {
            let chunk = timeout(CHUNK_TIMEOUT, chunks.message()).await.map_err(|_| link.deadline_error())?;
            let Some(chunk) = chunk.map_err(status)? else { break };
            if chunk.first != received {
                return Err(link.invalid_field("first"));
            }
            for entry in chunk.leaves {
                if received == size {
                    return Err(link.invalid_field("leaves"));
                }
                received += 1;
                on_entry(entry);
            }
        }
        if received == size { Ok(()) } else { Err(link.invalid_field("leaves")) }
    }
}
