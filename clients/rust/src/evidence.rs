//! Reads what log witnesses and time-stamp authorities have signed about a node's audit log.

use crate::client::Client;
use crate::error::ClientError;
use crate::timeouts::READ;
use tally_proto::v1;
use tally_proto::v1::audit_service_client::AuditServiceClient;

/// A page beyond all time stamps, for calls that need none.
const NO_TIMESTAMPS: u64 = u64::MAX;

/// The most pages that are read. A node's time stamps fill 18, and a faulty node must not send pages without end.
const PAGES_MAX: usize = 32;

/// The cosigned checkpoints of a node's audit log. The caller must verify their signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogCosignatures {
    /// The C2SP verifier key of the log. Its name is the log's origin.
    pub verifier_key: String,
    /// The number of entries in the log.
    pub log_size: u64,
    /// Signed notes, newest first.
    pub checkpoints: Vec<String>,
    /// Whether a working log witness has yet to cosign the requested number of entries.
    pub pending: bool,
}

/// An RFC 3161 time stamp of a checkpoint. The caller must verify it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogTimestamp {
    /// The signed note whose bytes are stamped.
    pub checkpoint: String,
    /// The `TimeStampResp`, in DER.
    pub response: Vec<u8>,
}

impl Client {
    /// Returns the cosigned checkpoints of the first node that responds. Use [`Client::only`] to select a node. If they
    /// cover fewer than `size` entries, the node asks its log witnesses for more; call again while that is pending.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn log_cosignatures(&self, size: u64) -> Result<LogCosignatures, ClientError> {
        let response = self.log_evidence(NO_TIMESTAMPS, size).await?;
        Ok(LogCosignatures {
            verifier_key: response.verifier_key,
            log_size: response.log_size,
            checkpoints: response.cosigned_checkpoints,
            pending: response.cosigning,
        })
    }

    /// Returns the time stamps that the first endpoint stores, oldest first. There is no failover, because the logs of
    /// different nodes cannot be mixed.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn log_timestamps(&self) -> Result<Vec<LogTimestamp>, ClientError> {
        let mut all = Vec::new();
        let mut page = 0;
        let (Some(node), Some(link)) = (self.pinned(0), self.first_link()) else { return Ok(all) };
        for _ in 0..PAGES_MAX {
            let response = node.log_evidence(page, 0).await?;
            let stamps = response.timestamps.into_iter();
            all.extend(stamps.map(|stamp| LogTimestamp { checkpoint: stamp.checkpoint, response: stamp.response }));
            page = response.next_page;
            if page == 0 {
                return Ok(all);
            }
        }
        Err(link.invalid_field("next_page"))
    }

    async fn log_evidence(&self, page: u64, cosign_size: u64) -> Result<v1::GetLogEvidenceResponse, ClientError> {
        let send =
            |c, r: v1::GetLogEvidenceRequest| async move { AuditServiceClient::new(c).get_log_evidence(r).await };
        self.call(READ, v1::GetLogEvidenceRequest { page, cosign_size }, send, Ok).await
    }
}
