//! `tally audit export`: fetches all nodes' checkpoints concurrently, and then downloads each node's audit log up to
//! its checkpoint.

use crate::output::{CommandOutput, UsageError, error_chain};
use anyhow::{Context as _, anyhow};
use futures_util::future::join_all;
use serde_json::json;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;
use tally_audit::export::{CHECKPOINT_FILE, ENTRIES_FILE, append_entry};
use tally_client::{Client, ClientError, Exit, LogCheckpoint, NodeInfo};
use tally_domain::NodeName;

/// The result of exporting one node's log.
pub struct ExportResult {
    endpoint: String,
    /// The name that the node reports, or that its peers have for this address. `None` if neither is known.
    node: Option<NodeName>,
    /// Number of audit log entries exported.
    outcome: anyhow::Result<u64>,
}

/// A reachable node, and the checkpoint up to which its log is exported.
struct LogSource {
    client: Client,
    info: NodeInfo,
    checkpoint: LogCheckpoint,
}

/// Exports the log of every reachable endpoint. Also reports unreachable endpoints and nodes without an endpoint.
pub async fn export(client: &Client, out: &Path) -> anyhow::Result<Vec<ExportResult>> {
    private_dir(out, true)?;
    if std::fs::read_dir(out).with_context(|| format!("cannot read {}", out.display()))?.next().is_some() {
        // Existing files may be evidence: do not overwrite them or mix others in.
        return Err(UsageError(format!("{} is not empty; export to a new directory", out.display())).into());
    }
    let endpoints = client.endpoints().enumerate().filter_map(|(i, endpoint)| Some((endpoint, client.pinned(i)?)));
    // Fetch all checkpoints first. The logs are verified against each other, so they should end at about the same time.
    let responses =
        join_all(endpoints.map(async |(endpoint, node_client)| (endpoint, fetch_checkpoint(node_client).await))).await;
    let nodes: Vec<(NodeName, String)> =
        responses.iter().flat_map(|(_, response)| response).flat_map(known_peers).collect();
    let mut logs = Vec::new();
    for (endpoint, response) in responses {
        let (node, outcome) = match response {
            Ok(source) => (Some(source.info.node.clone()), write(&source, out).await),
            Err(error) => (node_for_endpoint(&nodes, endpoint), Err(error.into())),
        };
        logs.push(ExportResult { endpoint: endpoint.to_owned(), node, outcome });
    }
    let covered_nodes: BTreeSet<_> = logs.iter().filter_map(|log| log.node.clone()).collect();
    let mut uncovered_nodes: Vec<_> = nodes.into_iter().filter(|(node, _)| !covered_nodes.contains(node)).collect();
    uncovered_nodes.sort();
    uncovered_nodes.dedup();
    logs.extend(uncovered_nodes.into_iter().map(|(node, address)| ExportResult {
        endpoint: address,
        node: Some(node),
        outcome: Err(anyhow!("this node did not answer at any endpoint in the profile")),
    }));
    Ok(logs)
}

async fn fetch_checkpoint(client: Client) -> Result<LogSource, ClientError> {
    let info = client.node().await?;
    let checkpoint = client.checkpoint().await?;
    Ok(LogSource { client, info, checkpoint })
}

/// The nodes that a node knows of, with their addresses.
fn known_peers(source: &LogSource) -> impl Iterator<Item = (NodeName, String)> {
    source.info.peers.iter().map(|peer| (peer.node.clone(), peer.address.clone()))
}

/// Looks up an endpoint's node name in the addresses that the reachable nodes report for their peers.
fn node_for_endpoint(nodes: &[(NodeName, String)], endpoint: &str) -> Option<NodeName> {
    let address = endpoint.strip_prefix("https://")?;
    nodes.iter().find(|(_, peer_address)| peer_address == address).map(|(node, _)| node.clone())
}

async fn write(source: &LogSource, out: &Path) -> anyhow::Result<u64> {
    let LogSource { client, info, checkpoint } = source;
    // The name comes from the node. `.` and `..` are valid node names but unsafe as directory names.
    if info.node.as_str().bytes().all(|b| b == b'.') {
        return Err(UsageError(format!(
            "the node reports the name `{}`, which is not a valid directory name",
            info.node
        ))
        .into());
    }
    let mut entries = Vec::new();
    let mut append_result = Ok(());
    client
        .read_log(checkpoint.size, |entry| {
            if append_result.is_ok() {
                append_result = append_entry(&mut entries, &entry);
            }
        })
        .await?;
    append_result?;
    let dir = out.join(info.node.as_str());
    private_dir(&dir, false)?;
    private_file(&dir.join(ENTRIES_FILE), &entries).context("cannot write the exported audit log")?;
    private_file(&dir.join(CHECKPOINT_FILE), checkpoint.note.as_bytes()).context("cannot write the checkpoint")?;
    Ok(checkpoint.size)
}

/// Creates a directory that only this user can read. A log reveals payees and amounts, and contains every signed JWT.
fn private_dir(dir: &Path, recursive: bool) -> anyhow::Result<()> {
    let created = std::fs::DirBuilder::new().recursive(recursive).mode(0o700).create(dir);
    created.with_context(|| format!("cannot create {}", dir.display()))
}

fn private_file(path: &Path, content: &[u8]) -> std::io::Result<()> {
    std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?.write_all(content)
}

/// Formats one line per node. The exit code shows whether all logs were exported.
pub fn render(logs: &[ExportResult]) -> CommandOutput {
    let (mut lines, mut documents) = (Vec::new(), Vec::new());
    let mut exit = Exit::Done;
    for log in logs {
        let node = log.node.as_ref().map(NodeName::as_str);
        match &log.outcome {
            Ok(entry_count) => {
                lines.push(format!("{}: {entry_count} entries", node.unwrap_or(&log.endpoint)));
                documents.push(json!({ "endpoint": log.endpoint, "node": node, "leaves": entry_count }));
            }
            Err(error) => {
                exit = Exit::Unavailable;
                let label = node.map_or_else(|| log.endpoint.clone(), |node| format!("{node} ({})", log.endpoint));
                lines.push(format!("{label}: NOT EXPORTED: {}", error_chain(error)));
                documents.push(json!({ "endpoint": log.endpoint, "node": node, "error": error_chain(error) }));
            }
        }
    }
    let complete = exit == Exit::Done;
    CommandOutput::with_exit(exit, lines.join("\n"), json!({ "complete": complete, "logs": documents }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn exported_files_are_accessible_only_to_their_owner() {
        let temp = tempfile::tempdir().unwrap();
        let (dir, file) = (temp.path().join("logs/node-1"), temp.path().join("logs/node-1/entries"));
        private_dir(&dir, true).unwrap();
        private_file(&file, b"leaves").unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!([mode(dir.parent().unwrap()), mode(&dir), mode(&file)], [0o700, 0o700, 0o600]);
        assert!(
            private_file(&file, b"others").is_err(),
            "an existing file may be evidence, and must not be overwritten"
        );
    }

    #[test]
    fn unavailable_log_is_reported_by_node_name_and_exit_code() {
        let name = |n: &str| NodeName::parse(n).unwrap();
        let nodes = [(name("node-1"), "10.0.0.1:7101".to_owned()), (name("node-2"), "10.0.0.2:7101".to_owned())];
        assert_eq!(node_for_endpoint(&nodes, "https://10.0.0.2:7101"), Some(name("node-2")));
        assert_eq!(node_for_endpoint(&nodes, "https://balancer:7101"), None);
        let log = |node: &str, outcome| ExportResult { endpoint: "https://e".into(), node: Some(name(node)), outcome };
        let good = render(&[log("node-1", Ok(7)), log("node-2", Ok(8))]);
        assert!(format!("{good:?}").contains("exit: Done"));
        let bad = format!("{:?}", render(&[log("node-1", Ok(7)), log("node-2", Err(anyhow!("away")))]));
        assert!(bad.contains("exit: Unavailable") && bad.contains("node-2 (https://e): NOT EXPORTED: away"), "{bad}");
    }
}
