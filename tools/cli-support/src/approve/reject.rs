//! Rejects a request at every node. A rejection can only stop a request, so the nodes need not agree on it, as they must
//! for an approval. The approver rejects whatever any node holds under the request ID.

use super::agree::{AgreedView, distinct_views};
use super::approver::{self, ApproverStatus};
use super::{Submission, build_approval, render, render_repeated};
use crate::every_node::{Answer, ask_urgently};
use crate::output::{CommandOutput, field};
use anyhow::Context as _;
use futures_util::future::join_all;
use serde_json::json;
use std::collections::BTreeSet;
use tally_client::{Client, ClientError, Exit, KeyBacking, PendingInfo, RequestState};
use tally_domain::approval::{APPROVAL_TYPE, Verdict};
use tally_domain::dsse::SigningKey;
use tally_domain::{Action, NodeName, Reason, RequestId};

/// The word that nodes use for a rejection, and for the state of a rejected request.
const REJECTED: &str = "rejected";

/// A rejection that is ready to be signed.
pub struct Rejection {
    /// Each version of the request that the approver may reject. The most common one is first.
    targets: Vec<(AgreedView, ApproverStatus)>,
    /// The latest answer of each node.
    nodes: Vec<Answer<PendingInfo>>,
    /// The name that each node gave in its first answer.
    names: Vec<Option<NodeName>>,
}

impl Rejection {
    /// Fetches the request from every node. Fails unless one of them lets the owner of `key` reject it.
    pub async fn prepare(client: &Client, id: RequestId, key: &SigningKey) -> anyhow::Result<Self> {
        let key = &key.verifying_key();
        let nodes = ask_urgently(client, |node| async move { node.summary_for_rejection(id, key).await }).await;

        let mut targets = Vec::new();
        let mut refusal = None;
        for view in distinct_views(&nodes, &client.profile().tenant, id) {
            match approver::identify(&view, key, Verdict::Reject) {
                Ok(status) => targets.push((view, status)),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }

        if targets.is_empty() {
            return Err(refusal.map_or_else(|| clearest_error(nodes), Into::into));
        }
        let names = nodes.iter().map(|answer| answer.result.as_ref().ok().map(|shown| shown.node.clone())).collect();
        Ok(Self { targets, nodes, names })
    }

    /// The lines that the approver confirms.
    pub fn lines(&self) -> Vec<String> {
        self.targets.iter().flat_map(|(view, _)| view.lines()).collect()
    }

    /// Signs the rejection, and sends it to each node that has none. Fails unless one node has it afterwards.
    pub async fn submit(mut self, client: &Client, key: &SigningKey, reason: &str) -> anyhow::Result<CommandOutput> {
        for (view, status) in &self.targets {
            let rejection = build_approval(client, &view.request, status.name().clone(), Verdict::Reject);
            let envelope = &key.seal(APPROVAL_TYPE, rejection.to_bytes_with_reason(reason));
            let has_it = |shown: &PendingInfo| {
                shown.said.iter().any(|said| said.person == *status.name() && said.verdict == REJECTED)
            };
            let lacking = self.nodes.iter_mut().filter(|answer| !answer.result.as_ref().is_ok_and(has_it));
            join_all(lacking.map(|answer| async move { answer.result = answer.node.submit_approval(envelope).await }))
                .await;
        }

        let Some(latest_status) = self.nodes.iter().find_map(rejected_view).cloned() else {
            return Err(clearest_error(self.nodes));
        };
        let mut is_final = !self.may_be_completed(latest_status.request_id).await;
        for (view, _) in &self.targets {
            is_final &= self.is_stopped(&view.request).await;
        }
        self.report(latest_status, is_final)
    }

    /// Whether a node may have completed the request before the rejection reached it. Silence does not rule that out.
    async fn may_be_completed(&self, id: RequestId) -> bool {
        let not_waiting = self.nodes.iter().filter(|answer| refusal_reason(answer) == Some(Reason::NotWaiting));
        let requests = join_all(not_waiting.map(|answer| answer.node.request(id))).await;
        let mut states = requests.into_iter().map(|request| request.map(|request| request.state));
        states.any(|state| matches!(state, Ok(RequestState::Completed(_)) | Err(_)))
    }

    /// Whether the nodes that lack the rejection are too few to carry out the request.
    async fn is_stopped(&self, request: &PendingInfo) -> bool {
        let mut stopped: Vec<_> = self.nodes.iter().filter_map(rejected_view).map(|shown| &shown.node).collect();
        // A node must not speak for another by taking its name.
        for (_, name) in self.nodes.iter().zip(&self.names).filter(|(answer, _)| rejected_view(answer).is_none()) {
            stopped.retain(|node| Some(*node) != name.as_ref());
        }

        let needed = request.signers as usize;
        if needed <= 1 {
            return stopped.contains(&&request.owner);
        }

        // The profile may lack some nodes, and one node may conceal some.
        let answering = self.nodes.iter().filter(|answer| answer.result.is_ok());
        let reports = join_all(answering.map(|answer| executing_nodes(&answer.node, request))).await;
        let executing: BTreeSet<_> = reports.iter().flatten().flatten().collect();
        executing.len() >= needed && executing.iter().filter(|node| !stopped.contains(node)).count() < needed
    }

    fn report(self, latest_status: PendingInfo, is_final: bool) -> anyhow::Result<CommandOutput> {
        let (view, status) = self.targets.first().context("no node shows the request")?;
        let mut submission = Submission { latest_status, accepted_by: Vec::new(), failures: Vec::new() };
        let mut lacking = Vec::new();
        for answer in self.nodes {
            if rejected_view(&answer).is_some() {
                submission.accepted_by.push(answer.endpoint);
            } else {
                lacking.push(answer.endpoint.clone());
                submission.failures.extend(answer.result.err().map(|error| (answer.endpoint, error)));
            }
        }

        let approver = status.name();
        let with_headline = |headline| render(headline, view, approver, Verdict::Reject, &submission);
        let output = match status {
            _ if !is_final => {
                let headline = format!("NOT FINAL: rejected by {approver}, but other nodes could still sign");
                with_headline(format!("{headline}\n{}", advice(&view.request, &lacking))).exit_with(Exit::Unavailable)
            }
            ApproverStatus::AlreadyDecided(earlier) if lacking.is_empty() => render_repeated(view, earlier),
            _ => with_headline(format!("REJECTED by {approver}; the rejection is final")),
        };
        Ok(output.with_members(json!({ "final": is_final })))
    }
}

fn rejected_view(answer: &Answer<PendingInfo>) -> Option<&PendingInfo> {
    answer.result.as_ref().ok().filter(|shown| shown.state == REJECTED)
}

fn refusal_reason(answer: &Answer<PendingInfo>) -> Option<Reason> {
    Some(answer.result.as_ref().err()?.refused()?.reason)
}

/// Prefers the error of a node that knows the request. A silent node may know it, so "not found" comes last.
fn clearest_error(nodes: Vec<Answer<PendingInfo>>) -> anyhow::Error {
    let rank = |error: &ClientError| match error.refused().map(|refused| refused.reason) {
        Some(Reason::RequestNotFound) => 2,
        None => 1,
        Some(_) => 0,
    };
    let error = nodes.into_iter().filter_map(|answer| answer.result.err()).min_by_key(rank);
    error.map_or_else(|| anyhow::anyhow!("no node gave a valid answer; notify the nodes' operators"), Into::into)
}

/// The nodes that could take part in a request: the key's holders for a signature, and otherwise all.
async fn executing_nodes(node: &Client, request: &PendingInfo) -> Option<Vec<NodeName>> {
    if node.request(request.request_id).await.ok()?.action != Action::Sign.as_str() {
        let status = node.node().await.ok()?;
        return Some(status.peers.into_iter().map(|peer| peer.node).chain([status.node]).collect());
    }

    match node.key(&request.key).await.ok()?.backing {
        KeyBacking::Threshold { participants, .. } => Some(participants),
        _ => None,
    }
}

fn advice(request: &PendingInfo, lacking: &[String]) -> String {
    let nodes = if lacking.is_empty() { "nodes that the profile does not list".into() } else { lacking.join(", ") };
    let cancel = format!("cancel it as client {}: tally request cancel {}", request.client, request.request_id);
    [field("could still sign", nodes), field("to stop it", cancel)].join("\n")
}
