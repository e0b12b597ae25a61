//! The status of a node's audit log archive.

use crate::client::Client;
use crate::error::ClientError;
use crate::response::BadField;
use crate::timeouts::READ;
use serde::Serialize;
use tally_domain::NodeName;
use tally_proto::v1;
use tally_proto::v1::node_service_client::NodeServiceClient;

/// One node's archive and retention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ArchiveInfo {
    /// The node.
    pub node: NodeName,
    /// The configured directory or bucket, if the node has an archive.
    pub location: Option<String>,
    /// This node's directory within that location, once the node has decrypted its archive key.
    pub directory: Option<String>,
    /// The IDs of the configured recovery keys that can decrypt the archive.
    pub recipients: Vec<String>,
    /// The number of audit log entries, including dropped ones.
    pub log_size: u64,
    /// The number of entries, from the first one, that were written to the archive and read back.
    pub archived_entries: u64,
    /// The number of entries, from the first one, that are only in the archive.
    pub dropped_entries: u64,
    /// The configured retention, if there is one.
    pub retention_ms: Option<u64>,
    /// The number of entries on the node that are in segments whose retention has ended.
    pub expired_entries: u64,
    /// The time of the newest of those entries, in Unix milliseconds.
    pub expired_until_ms: Option<u64>,
    /// The reasons why some or all of those entries must stay on the node.
    pub holds: Vec<RetentionHold>,
    /// Problems with the archive, each with its remedy.
    pub faults: Vec<String>,
    /// The configured period after which tombstones of JWTs, card and wrap calls expire, if there is one.
    pub tombstone_expiry_ms: Option<u64>,
    /// The expiry mark: the latest `not_before` of an intent whose tombstone has expired, in Unix milliseconds.
    pub expiry_mark_ms: Option<u64>,
    /// The earliest `not_before` of the tombstones that can expire, in Unix milliseconds.
    pub oldest_expirable_ms: Option<u64>,
}

/// A reason to keep audit log entries on the node after their retention has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RetentionHold {
    /// A stable name, such as `sink`.
    pub kind: String,
    /// The reason, for people.
    pub message: String,
}

impl Client {
    /// Returns the archive status of the first node that responds. Use [`Client::only`] to select a node. With
    /// `retention_ms`, the expired entries and the holds are those of that retention, and the node changes nothing.
    ///
    /// # Errors
    /// [`ClientError`]; `ACL` unless the client is an auditor.
    pub async fn archive(&self, retention_ms: Option<u64>) -> Result<ArchiveInfo, ClientError> {
        let send = |c, r: v1::GetArchiveRequest| async move { NodeServiceClient::new(c).get_archive(r).await };
        self.call(READ, v1::GetArchiveRequest { retention_ms }, send, archive).await
    }
}

fn archive(response: v1::GetArchiveResponse) -> Result<ArchiveInfo, BadField> {
    let text = |text: String| (!text.is_empty()).then_some(text);
    let hold = |v1::RetentionHold { kind, message }| RetentionHold { kind, message };
    Ok(ArchiveInfo {
        node: NodeName::parse(&response.node).map_err(|_| BadField("node"))?,
        location: text(response.location),
        directory: text(response.directory),
        recipients: response.recipients,
        log_size: response.log_size,
        archived_entries: response.archived_entries,
        dropped_entries: response.dropped_entries,
        retention_ms: response.retention_ms,
        expired_entries: response.expired_entries,
        expired_until_ms: response.expired_until_ms,
        holds: response.holds.into_iter().map(hold).collect(),
        faults: response.faults,
        tombstone_expiry_ms: response.tombstone_expiry_ms,
        expiry_mark_ms: response.expiry_mark_ms,
        oldest_expirable_ms: response.oldest_expirable_ms,
    })
}
