//! A node's status together with its own evaluation of its health.

use crate::client::Client;
use crate::error::ClientError;
use crate::response::{self, BadField, NodeInfo};
use crate::timeouts::READ;
use std::collections::BTreeMap;
use tally_domain::health::{Finding, FindingKind, Severity};
use tally_domain::roster::NodeRole;
use tally_domain::{Digest, HsmLevel, NodeName, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::node_service_client::NodeServiceClient;

/// A node's state and health.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeStatus {
    /// Its state, as [`Client::node`] returns it.
    pub info: NodeInfo,
    /// Its health. `None` if the node runs version 0.2.0 or older.
    pub health: Option<NodeHealth>,
    /// SHA-256 of its executable file, as logged at its start. `None` if it started under a bundle before edition 3.
    pub program_sha256: Option<Digest>,
    /// Whether it logged a TPM quote at its start. Only an audit checks the quote.
    pub has_tpm_quote: bool,
    /// The HSM levels of the node and its peers. A node whose level is unknown is absent.
    pub hsm_levels: BTreeMap<NodeName, HsmLevel>,
    /// Whether its operator allows modifiable keys in its HSM or its standby.
    pub hsm_modifiable_keys: bool,
    /// Warnings about its HSMs, which do not affect its health. Reported only to a client that can see all tenants.
    pub hsm_warnings: Vec<String>,
    /// Whether each peer answered its last call. Empty if it runs version 0.4.0 or older.
    pub answers: BTreeMap<NodeName, bool>,
}

/// A node's evaluation of its health.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct NodeHealth {
    /// The conditions that need attention, the most urgent first.
    pub findings: Vec<Finding>,
    /// Its data disk, once measured. Reported only to a client that can see all tenants.
    pub disk: Option<DiskInfo>,
}

/// The file system that holds a node's data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct DiskInfo {
    /// The space that the node can still use.
    pub free_bytes: u64,
    /// The size of the file system.
    pub total_bytes: u64,
    /// The estimated time until it is full. `None` unless free space is shrinking steadily.
    pub full_in_ms: Option<u64>,
    /// The median latency of recent writes to the store. `None` if there were too few.
    pub write_latency_us: Option<u64>,
}

impl Client {
    /// Returns the state and health of the first node that responds. Use [`Client::only`] to select a node.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn node_status(&self) -> Result<NodeStatus, ClientError> {
        let send = |c, r: v1::GetStatusRequest| async move { NodeServiceClient::new(c).get_status(r).await };
        self.call(READ, v1::GetStatusRequest {}, send, node_status).await
    }

    /// Chooses a home node: the first node that responds or, if its HSM only protects shares, the first signer with a
    /// full HSM that it reaches. Without one, it returns the responding node, whose refusal explains the problem.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn default_home(&self) -> Result<NodeName, ClientError> {
        let NodeStatus { info, hsm_levels, .. } = self.node_status().await?;
        let signers = info.peers.iter().filter(|peer| peer.reachable && peer.role == NodeRole::Signer);
        let mut candidates = std::iter::once(&info.node).chain(signers.map(|peer| &peer.node));
        let home = candidates.find(|node| hsm_levels.get(*node) == Some(&HsmLevel::Full));
        Ok(home.unwrap_or(&info.node).clone())
    }
}

fn node_status(mut status: v1::GetStatusResponse) -> Result<NodeStatus, BadField> {
    let health =
        status.health.take().map(|health| NodeHealth {
            findings: health.findings.iter().map(finding).collect(),
            disk: health.disk.map(|v1::DiskStatus { free_bytes, total_bytes, full_in_ms, write_latency_us }| {
                DiskInfo { free_bytes, total_bytes, full_in_ms, write_latency_us }
            }),
        });
    Ok(NodeStatus {
        health,
        program_sha256: Digest::from_slice(&status.program_sha256),
        has_tpm_quote: status.has_tpm_quote,
        hsm_levels: hsm_levels(&status),
        hsm_modifiable_keys: status.hsm_modifiable_keys,
        hsm_warnings: status.hsm.as_ref().map(hsm_warnings).unwrap_or_default(),
        answers: status.peers.iter().filter_map(|peer| NodeName::parse(&peer.node).ok().zip(peer.answers)).collect(),
        info: response::node(status)?,
    })
}

fn hsm_levels(status: &v1::GetStatusResponse) -> BTreeMap<NodeName, HsmLevel> {
    // A node that reports no level of its own is too old for the edition that any other level needs.
    let parse = |level: &str| if status.hsm_level.is_empty() { Some(HsmLevel::Full) } else { level.parse().ok() };
    let peers = status.peers.iter().map(|peer| (&peer.node, &peer.hsm_level));
    let nodes = peers.chain([(&status.node, &status.hsm_level)]);
    nodes.filter_map(|(node, level)| NodeName::parse(node).ok().zip(parse(level))).collect()
}

fn hsm_warnings(hsm: &v1::HsmStatus) -> Vec<String> {
    let of_standby = hsm.standby.iter().flat_map(|standby| &standby.warnings);
    hsm.warnings.iter().cloned().chain(of_standby.map(|warning| format!("standby: {warning}"))).collect()
}

fn finding(reported: &v1::HealthFinding) -> Finding {
    // A node must not be able to forge or erase other lines of a report.
    let line = |text: &str| text.replace(char::is_control, " ");
    let kind = FindingKind::from_name(&reported.kind);
    let mut finding = Finding::warning(kind, line(&reported.subject), line(&reported.message), line(&reported.remedy));
    finding.severity = Severity::from_name(&reported.severity);
    finding.date = reported.date_ms.map(UnixMillis);
    finding
}
