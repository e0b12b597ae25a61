//! `tally audit export`: fetches all nodes' checkpoints concurrently, and then extends each node's exported audit log
//! up to its checkpoint.

mod download;

use crate::output::{CommandOutput, Progress, error_chain};
use anyhow::{Context as _, anyhow};
use futures_util::future::join_all;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;
use tally_archive::Attachment;
use tally_archive_tools::export::{ExportError, LogExport, prepare};
use tally_client::{Client, Exit, NodeInfo};
use tally_domain::{NodeName, UnixMillis};

/// The result of exporting one node's log.
pub struct ExportResult {
    endpoint: String,
    /// The name that the node reports, or that its peers have for this address. `None` if neither is known.
    node: Option<NodeName>,
    outcome: anyhow::Result<Counts>,
}

/// The number of entries in an exported log, and how many of them are new.
struct Counts {
    entries: u64,
    added: u64,
}

/// A reachable node, and its locked directory in the export folder.
struct LogSource {
    client: Client,
    node: NodeName,
    export: LogExport,
    /// Cosigned checkpoints and time stamps. They are fetched before the checkpoint, so that it covers them.
    attachments: anyhow::Result<Vec<Attachment>>,
}

/// Exports the log of every reachable endpoint. Also reports unreachable endpoints and nodes without an endpoint.
pub async fn export(client: &Client, out: &Path) -> anyhow::Result<Vec<ExportResult>> {
    let progress = Progress::start("preparing the export", None);
    prepare(out)?;
    let endpoints = client.endpoints().enumerate().filter_map(|(i, endpoint)| Some((endpoint, client.pinned(i)?)));
    let mut responses =
        join_all(endpoints.map(async |(endpoint, client)| (endpoint, client.node().await, client))).await;
    let nodes: Vec<(NodeName, String)> = responses.iter().flat_map(|(_, info, _)| info).flat_map(known_peers).collect();
    // Several endpoints can be replicas of one node.
    let mut answered = BTreeSet::new();
    responses.retain(|(_, info, _)| info.iter().all(|info| answered.insert(info.node.clone())));
    // Lock before asking for checkpoints. Otherwise a concurrent export could pass ours, and look like a rollback.
    let sources = join_all(responses.into_iter().map(async |(endpoint, info, client)| match info {
        Ok(info) => (endpoint, Some(info.node.clone()), LogSource::open(client, info.node, out).await),
        Err(error) => (endpoint, node_for_endpoint(&nodes, endpoint), Err(error.into())),
    }))
    .await;
    let time = crate::clock::now();
    // Fetch all checkpoints first. The logs are verified against each other, so they should end at about the same time.
    let sources =
        sources.into_iter().map(async |(endpoint, node, source)| (endpoint, node, with_checkpoint(source).await));
    let sources = join_all(sources).await;
    drop(progress);
    let mut logs = Vec::new();
    for (endpoint, node, source) in sources {
        let outcome = match source {
            Ok((source, note)) => source.write(&note, time).await,
            Err(error) => Err(error),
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

async fn with_checkpoint(source: anyhow::Result<LogSource>) -> anyhow::Result<(LogSource, String)> {
    let source = source?;
    let note = source.client.checkpoint().await?.note;
    Ok((source, note))
}

/// The nodes that a node knows of, with their addresses.
fn known_peers(info: &NodeInfo) -> impl Iterator<Item = (NodeName, String)> {
    info.peers.iter().map(|peer| (peer.node.clone(), peer.address.clone()))
}

/// Looks up an endpoint's node name in the addresses that the reachable nodes report for their peers.
fn node_for_endpoint(nodes: &[(NodeName, String)], endpoint: &str) -> Option<NodeName> {
    let address = endpoint.strip_prefix("https://")?;
    nodes.iter().find(|(_, peer_address)| peer_address == address).map(|(node, _)| node.clone())
}

impl LogSource {
    async fn open(client: Client, node: NodeName, out: &Path) -> anyhow::Result<Self> {
        // Opening may hash a whole log, which must not hold up the calls to other nodes.
        let out = out.to_owned();
        let name = node.to_string();
        let export = tokio::task::spawn_blocking(move || LogExport::open(&out, &name)).await??;
        let attachments = crate::witness::fetch(&client).await;
        Ok(Self { client, node, export, attachments })
    }

    async fn write(self, note: &str, time: UnixMillis) -> anyhow::Result<Counts> {
        let exported = download::extend(&self.client, &self.node, self.export, note).await?;
        let attached =
            self.attachments.and_then(|files| Ok(files.iter().try_for_each(|file| exported.attach(file))?));
        attached.context("the entries were saved, but not their cosignatures and time stamps")?;
        exported.finish(Some(time))?;
        Ok(Counts { entries: exported.entries, added: exported.added })
    }
}

/// Whether the folder and the node disagree, so that running the command again cannot help.
fn needs_attention(error: &anyhow::Error) -> bool {
    use ExportError::{Conflict, Damaged, OtherLog, OtherMachine};
    matches!(error.downcast_ref(), Some(Conflict { .. } | Damaged { .. } | OtherLog { .. } | OtherMachine { .. }))
}

/// Formats one line per node. The exit code shows whether all logs were exported.
pub fn render(logs: &[ExportResult]) -> CommandOutput {
    let mut lines = Vec::new();
    let mut documents = Vec::new();
    let mut exit = Exit::Done;
    for log in logs {
        let node = log.node.as_ref().map(NodeName::as_str);
        match &log.outcome {
            Ok(Counts { entries, added }) => {
                let new = if added == entries { String::new() } else { format!(" ({added} new)") };
                lines.push(format!("{}: {entries} entries{new}", node.unwrap_or(&log.endpoint)));
                documents.push(json!({ "endpoint": log.endpoint, "node": node, "leaves": entries, "added": added }));
            }
            Err(error) => {
                exit = if exit == Exit::Other || needs_attention(error) { Exit::Other } else { Exit::Unavailable };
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

    #[test]
    fn unavailable_log_is_reported_by_node_name_and_exit_code() {
        let name = |n: &str| NodeName::parse(n).unwrap();
        let nodes = [(name("node-1"), "10.0.0.1:7101".to_owned()), (name("node-2"), "10.0.0.2:7101".to_owned())];
        assert_eq!(node_for_endpoint(&nodes, "https://10.0.0.2:7101"), Some(name("node-2")));
        assert_eq!(node_for_endpoint(&nodes, "https://balancer:7101"), None);
        let log = |node: &str, outcome| ExportResult { endpoint: "https://e".into(), node: Some(name(node)), outcome };
        let all = |entries| Ok(Counts { entries, added: entries });
        let good = render(&[log("node-1", all(7)), log("node-2", all(8))]);
        assert!(format!("{good:?}").contains("exit: Done"));
        let bad = format!("{:?}", render(&[log("node-1", all(7)), log("node-2", Err(anyhow!("away")))]));
        assert!(bad.contains("exit: Unavailable") && bad.contains("node-2 (https://e): NOT EXPORTED: away"), "{bad}");
    }
}
