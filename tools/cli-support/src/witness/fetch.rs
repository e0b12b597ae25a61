//! Asks nodes for their origins, cosigned checkpoints and time stamps.

use crate::output::{CommandOutput, error_chain};
use anyhow::Context as _;
use futures_util::future::join_all;
use serde_json::json;
use std::time::{Duration, Instant};
use tally_archive::Attachment;
use tally_audit::origin::PublicOrigin;
use tally_audit::witness::VerifierKey;
use tally_audit::witness::files::{self, EvidenceFile};
use tally_client::{Client, ClientError, Code, Exit};
use tally_domain::NodeName;

/// How long an export waits for cosignatures. A node gives up on a log witness after 15 seconds.
const COSIGN_WAIT_MAX: Duration = Duration::from_secs(20);
const COSIGN_POLL: Duration = Duration::from_millis(100);

/// Returns the files with one node's evidence, after its log witnesses have had the chance to cosign its whole log.
pub async fn fetch(client: &Client) -> anyhow::Result<Vec<Attachment>> {
    let size = match client.log_cosignatures(0).await {
        Err(ClientError::Status { code: Code::Unimplemented, .. }) => return Ok(Vec::new()),
        response => response?.log_size,
    };
    let deadline = Instant::now() + COSIGN_WAIT_MAX;
    let mut cosigned = client.log_cosignatures(size).await?;
    while cosigned.pending && Instant::now() < deadline {
        tokio::time::sleep(COSIGN_POLL).await;
        cosigned = client.log_cosignatures(size).await?;
    }
    let malformed = "the node has sent a malformed checkpoint";
    let mut all = Vec::new();
    for note in &cosigned.checkpoints {
        all.push(files::cosigned(note).context(malformed)?);
    }
    if !all.is_empty() {
        all.push(files::expected(size));
    }
    for stamp in client.log_timestamps().await? {
        all.extend(files::timestamp(&stamp.checkpoint, &stamp.response).context(malformed)?);
    }
    Ok(all.into_iter().map(|EvidenceFile { name, log_size, content }| Attachment { name, log_size, content }).collect())
}

/// `tally audit origin`. Its text is a valid part of a witness policy.
pub async fn origins(client: &Client) -> CommandOutput {
    let nodes = client.endpoints().enumerate().filter_map(|(i, endpoint)| Some((endpoint, client.pinned(i)?)));
    let responses = join_all(nodes.map(async |(endpoint, node)| (endpoint, log_key(&node).await))).await;
    let mut lines = Vec::new();
    let mut logs = Vec::new();
    let mut exit = Exit::Done;
    let mut seen = Vec::new();
    for (endpoint, response) in responses {
        match response {
            // Replicas of one node have several endpoints.
            Ok((_, key)) if seen.contains(&key) => {}
            Ok((node, key)) => {
                lines.push(format!("# {node} has the origin {}\nlog {key}", key.name()));
                logs.push(json!({
                    "endpoint": endpoint, "node": node.as_str(), "origin": key.name(), "verifier_key": key.to_string(),
                }));
                seen.push(key);
            }
            Err(error) => {
                exit = CommandOutput::failure(&error).exit();
                let error = error_chain(&error);
                // A node's error must not be able to add a line to the policy.
                lines.push(format!("# {endpoint} has failed: {}", error.replace(char::is_control, " ")));
                logs.push(json!({ "endpoint": endpoint, "error": error }));
            }
        }
    }
    CommandOutput::with_exit(exit, lines.join("\n"), json!({ "logs": logs }))
}

async fn log_key(node: &Client) -> anyhow::Result<(NodeName, VerifierKey)> {
    let key = VerifierKey::parse_log(&node.log_cosignatures(0).await?.verifier_key)?;
    let origin = PublicOrigin::parse(key.name()).context("the node has sent a malformed origin")?;
    Ok((origin.node, key))
}
