//! Compares the nodes' views of a request before an approver signs it.
//!
//! A view is one node's report of the request: the summary text that it decoded, and the digests of the intent and the
//! bundle. In a view, `signers` is the key's threshold, `owner` is the home node if the key is an HSM key, and `said`
//! lists the approvals and rejections.

use super::reasons::{is_warning, reason_lines};
use super::show::{summary_lines, unsigned_lines};
use crate::every_node::Answer;
use crate::output::field;
use anyhow::{bail, ensure};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use tally_client::{ApprovalInfo, Client, ClientError, PendingDetails, PendingInfo, Refused};
use tally_domain::{Reason, RequestId, Tenant, UnixMillis};
use tally_policy::summary_digest;

/// The height of a small terminal, in lines.
const SCREEN_LINES: usize = 24;

/// The view of a request that all responding nodes share.
pub struct AgreedView {
    /// The request as the first node reports it.
    pub request: PendingInfo,
    /// That node's endpoint.
    pub endpoint: String,
    /// The approvers' decisions, merged from all nodes, because one node may not have received them all yet.
    pub decisions: Vec<ApprovalInfo>,
    /// The nodes that share the view.
    pub nodes: Vec<String>,
    unavailable: Vec<String>,
    /// Each version of the facts that the summary lacks, with the nodes that report it. Nobody signs them and older
    /// nodes report none, so the nodes need not agree.
    unsigned: BTreeMap<String, Vec<String>>,
    /// Why the request waits, with the warnings of every node, so that no single node can hide one.
    reasons: Vec<String>,
}

impl AgreedView {
    /// Returns the summary that the approver sees.
    pub fn text(&self) -> &str {
        &self.request.summary
    }

    /// How many nodes agree.
    pub fn count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the lines to display to the approver.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![field("request", self.request.request_id)];
        lines.extend(self.reasons.iter().cloned());
        lines.extend(summary_lines(&self.request.summary));
        lines.extend(self.unsigned.iter().flat_map(|(facts, nodes)| unsigned_lines(facts, &nodes.join(", "))));
        if lines.len() > SCREEN_LINES {
            // Repeat the requester and the total, which have scrolled off the screen by the time of the prompt.
            lines.extend(self.request.summary.lines().take(2).map(|head| field("in short", head)));
            lines.extend(self.reasons.iter().filter(|line| is_warning(line)).cloned());
        }
        lines.push(field("agreed by", self.nodes.join(", ")));
        lines.extend((!self.unavailable.is_empty()).then(|| field("not shown by", self.unavailable.join("; "))));
        lines
    }
}

pub type NodeResponse = (String, Result<PendingInfo, ClientError>);

/// Fetches the request from every endpoint, and fails unless enough nodes respond and their views agree.
pub async fn agreed_view(client: &Client, id: RequestId) -> anyhow::Result<AgreedView> {
    let endpoints: Vec<_> = client.endpoints().map(str::to_owned).collect();
    let clients = (0..endpoints.len()).filter_map(|i| client.only(i));
    let responses = join_all(clients.map(async |node_client| node_client.once().pending_details(id).await)).await;
    let mut unsigned = BTreeMap::<_, Vec<_>>::new();
    for PendingDetails { request, unsigned_facts, .. } in responses.iter().flatten() {
        unsigned.entry(unsigned_facts.clone()).or_default().push(request.node.to_string());
    }

    let of_nodes: Vec<_> =
        responses.iter().flatten().filter_map(|one| one.reasons.as_ref()).map(reason_lines).collect();
    let warnings: BTreeSet<_> = of_nodes.iter().flatten().filter(|line| is_warning(line)).collect();
    let others = of_nodes.first().into_iter().flatten().filter(|line| !is_warning(line));
    let reasons = warnings.into_iter().chain(others).cloned().collect();

    let views = responses.into_iter().map(|response| response.map(|details| details.request));
    Ok(AgreedView { unsigned, reasons, ..agree(endpoints.into_iter().zip(views).collect())? })
}

/// Requires identical responses from at least as many nodes as the key's signing threshold. For an HSM key, the home
/// node must respond, because it alone decides.
fn agree(responses: Vec<NodeResponse>) -> anyhow::Result<AgreedView> {
    let mut views = Vec::<PendingInfo>::new();
    let mut unavailable = Vec::new();
    let mut first_endpoint = None;
    let mut last_error = None::<ClientError>;
    let mut finished = None;
    for (endpoint, response) in responses {
        match response {
            Ok(pending) if has_control_characters(&pending.summary) => {
                bail!(
                    "{endpoint} shows a request summary with control characters; do not approve the request, and \
                     notify that node's operator"
                )
            }
            Ok(pending) => {
                views.push(pending);
                first_endpoint.get_or_insert(endpoint);
            }
            Err(error) => {
                finished = finished.or(finished_error(&error));
                unavailable.push(format!("{endpoint}: {error}"));
                last_error = last_error.filter(|t| t.refused().is_some()).or(Some(error));
            }
        }
    }
    let Some(first) = views.first().cloned() else {
        return Err(last_error.map_or_else(|| anyhow::anyhow!("the profile has no endpoint"), Into::into));
    };
    for other in &views {
        ensure!(
            summary_digest(&other.summary) == other.summary_digest,
            "{} shows a summary that does not match its digest; do not approve, and notify its operator",
            other.node
        );
        ensure_same(&first, other)?;
    }
    let nodes: BTreeSet<_> = views.iter().map(|p| p.node.to_string()).collect();
    let needed = views.iter().map(|p| p.signers).max().unwrap_or(u32::MAX);
    let has_enough_nodes = u32::try_from(nodes.len()).is_ok_and(|have| have >= needed);
    let has_required_home_node = needed > 1 || nodes.contains(first.owner.as_str());
    let nodes: Vec<_> = nodes.into_iter().collect();
    if !has_enough_nodes || !has_required_home_node {
        // The request has ended, and the nodes that still show it are out of date.
        if let Some(refused) = finished {
            return Err(ClientError::Refused(refused).into());
        }
        let from = if needed > 1 { format!("{needed} nodes") } else { format!("its home node {}", first.owner) };
        let explanation = if unavailable.is_empty() {
            "the profile has no other endpoint: add the endpoints of more nodes".to_owned()
        } else {
            format!("other endpoints: {}", unavailable.join("; "))
        };
        bail!("only {} reported the request, but {from} must decode and report it; {explanation}", nodes.join(", "));
    }
    // The approver signs this time, and an early one becomes the request's deadline.
    let expires_at = median(views.iter().map(|p| p.expires_at).collect()).unwrap_or(first.expires_at);
    let request = PendingInfo { expires_at, ..first };
    let decisions = views.into_iter().flat_map(|p| p.said).collect();
    Ok(AgreedView {
        request,
        endpoint: first_endpoint.unwrap_or_default(),
        decisions,
        nodes,
        unavailable,
        unsigned: BTreeMap::new(),
        reasons: Vec::new(),
    })
}

/// Groups the nodes by what they show, with the largest group first. Omits answers that no honest node would give.
pub fn distinct_views(answers: &[Answer<PendingInfo>], tenant: &Tenant, id: RequestId) -> Vec<AgreedView> {
    let mut views = Vec::<AgreedView>::new();
    for answer in answers {
        let Ok(shown) = &answer.result else { continue };
        let is_intact =
            summary_digest(&shown.summary) == shown.summary_digest && !has_control_characters(&shown.summary);
        if !is_intact || shown.tenant != *tenant || shown.request_id != id {
            continue;
        }

        let is_same = |other: &PendingInfo| {
            ensure_same(other, shown).is_ok()
                && other.signers == shown.signers
                && other.approvers == shown.approvers
                && other.initiators == shown.initiators
        };
        match views.iter_mut().find(|view| is_same(&view.request)) {
            Some(view) => view.nodes.push(shown.node.to_string()),
            None => views.push(AgreedView {
                request: shown.clone(),
                endpoint: answer.endpoint.clone(),
                decisions: shown.said.clone(),
                nodes: vec![shown.node.to_string()],
                unavailable: Vec::new(),
                unsigned: BTreeMap::new(),
                reasons: Vec::new(),
            }),
        }
    }
    views.sort_by_key(|view| std::cmp::Reverse(view.count()));
    views
}

/// No node's text may send control characters to the terminal.
fn has_control_characters(summary: &str) -> bool {
    summary.chars().any(|c| c.is_control() && c != '\n')
}

/// The lower median of the times that nodes report. Only a majority of them can make it later.
pub fn median(mut times: Vec<UnixMillis>) -> Option<UnixMillis> {
    times.sort();
    times.get(times.len().checked_sub(1)? / 2).copied()
}

/// Returns a node's error if it says that the request is no longer pending approval.
fn finished_error(error: &ClientError) -> Option<Box<Refused>> {
    let finished = |r: &&Refused| matches!(r.reason, Reason::NotWaiting | Reason::Rejected | Reason::Expired);
    error.refused().filter(finished).cloned().map(Box::new)
}

fn ensure_same(a: &PendingInfo, b: &PendingInfo) -> anyhow::Result<()> {
    let difference = if a.intent_digest != b.intent_digest {
        "hold different intents under this id"
    } else if a.bundle != b.bundle {
        "have different policy bundles"
    } else if a.summary_digest != b.summary_digest {
        "decode it differently"
    } else {
        return Ok(());
    };
    // For a long text, show one screen starting just before the first difference.
    let common_line_count =
        a.summary.lines().zip(b.summary.lines()).take_while(|(line_a, line_b)| line_a == line_b).count();
    let texts = [a, b].map(|p| {
        let lines: Vec<_> =
            p.summary.lines().skip(common_line_count.saturating_sub(SCREEN_LINES / 2)).take(SCREEN_LINES).collect();
        format!("{}:\n{}", p.node, lines.join("\n"))
    });
    bail!("{} and {} {difference}; do not approve, and notify their operators\n{}", a.node, b.node, texts.join("\n"))
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use tally_client::Code;
    use tally_domain::{ClientId, Digest, KeyName, NodeName, Tenant, UnixMillis};

    pub fn view_from(node: &str, text: &str) -> NodeResponse {
        let view = PendingInfo {
            node: NodeName::parse(node).unwrap(),
            tenant: Tenant::parse("acme").unwrap(),
            request_id: RequestId([1; 16]),
            client: ClientId::parse("payouts-1").unwrap(),
            key: KeyName::parse("hot").unwrap(),
            intent_digest: Digest([1; 32]),
            bundle: Digest([2; 32]),
            summary: text.into(),
            summary_digest: summary_digest(text),
            expires_at: UnixMillis(1),
            owner: NodeName::parse("node-1").unwrap(),
            signers: 2,
            state: "waiting".into(),
            reason: None,
            limit: None,
            room_at: None,
            needs: vec![],
            said: vec![],
            approvers: vec![],
            initiators: vec![],
        };
        (format!("https://{node}"), Ok(view))
    }

    /// Builds an agreed view from one node, for a key that only this node signs with.
    pub fn agreed_on(response: NodeResponse, change: impl FnOnce(&mut PendingInfo)) -> AgreedView {
        let alone = |p: &mut PendingInfo| p.signers = 1;
        agree(vec![changed(changed(response, change), alone)]).unwrap()
    }

    fn changed(mut response: NodeResponse, change: impl FnOnce(&mut PendingInfo)) -> NodeResponse {
        change(response.1.as_mut().unwrap());
        response
    }

    fn unavailable(node: &str) -> NodeResponse {
        let endpoint = format!("https://{node}");
        (endpoint.clone(), Err(ClientError::Deadline { endpoint }))
    }

    fn explanation(responses: Vec<NodeResponse>) -> String {
        agree(responses).map(|_| ()).unwrap_err().to_string()
    }

    #[test]
    fn approval_text_is_shown_only_if_enough_nodes_agree_on_it() {
        let agreed_view =
            agree(vec![view_from("node-1", "pay bob"), unavailable("node-2"), view_from("node-3", "pay bob")]).unwrap();
        assert_eq!((agreed_view.text(), agreed_view.count()), ("pay bob", 2));
        assert!(agreed_view.lines().iter().any(|line| line.contains("https://node-2")));

        let two = explanation(vec![
            view_from("node-1", "pay bob"),
            view_from("node-2", "pay bob"),
            view_from("node-3", "pay eve"),
        ]);
        assert!(two.contains("node-1 and node-3 decode it differently") && two.contains("pay eve"), "{two}");
        let intent = changed(view_from("node-2", "pay bob"), |p| p.intent_digest = Digest([9; 32]));
        assert!(explanation(vec![view_from("node-1", "pay bob"), intent]).contains("different intents"));
        let bundle = changed(view_from("node-2", "pay bob"), |p| p.bundle = Digest([9; 32]));
        assert!(explanation(vec![view_from("node-1", "pay bob"), bundle]).contains("different policy bundles"));
        // The node shows a different text but reports the other nodes' digest.
        let mismatched = changed(view_from("node-2", "pay eve"), |p| p.summary_digest = summary_digest("pay bob"));
        assert!(
            explanation(vec![view_from("node-1", "pay bob"), mismatched])
                .contains("node-2 shows a summary that does not match its digest")
        );
        let with_escape = view_from("node-2", "pay bob\u{1b}[2K");
        assert!(explanation(vec![view_from("node-1", "pay bob"), with_escape]).contains("control characters"));
    }

    #[test]
    fn agreement_needs_as_many_distinct_nodes_as_signing_does() {
        assert!(explanation(vec![view_from("node-1", "pay bob"), unavailable("node-2")]).contains("2 nodes must"));
        assert!(
            explanation(vec![view_from("node-1", "pay bob"), view_from("node-1", "pay bob")])
                .contains("only node-1 reported")
        );
        assert!(explanation(vec![unavailable("node-1"), unavailable("node-2")]).contains("https://node-2"));
        let alone = explanation(vec![view_from("node-1", "pay bob")]);
        assert!(alone.ends_with("the profile has no other endpoint: add the endpoints of more nodes"), "{alone}");
        // Two nodes have signed the request and the third does not know yet. The error must say that the request is
        // done.
        let done = |node: &str| {
            let endpoint = format!("https://{node}");
            let reason = Reason::NotWaiting;
            let code = Code::FailedPrecondition;
            let metadata = Default::default();
            let refused = Refused { endpoint: endpoint.clone(), reason, code, metadata, retry_after: None };
            (endpoint, Err(ClientError::Refused(Box::new(refused))))
        };
        for responses in [
            vec![view_from("node-1", "pay bob"), done("node-2"), unavailable("node-3")],
            vec![done("node-1"), unavailable("node-2")],
        ] {
            let error = agree(responses).map(|_| ()).unwrap_err();
            let refused = error.downcast_ref::<ClientError>().and_then(ClientError::refused).unwrap();
            assert_eq!(refused.reason, Reason::NotWaiting);
        }
        // One node that calls the request done cannot block a decision while enough others agree.
        assert!(agree(vec![view_from("node-1", "pay bob"), done("node-2"), view_from("node-3", "pay bob")]).is_ok());
        let in_hsm = |node| changed(view_from(node, "pay bob"), |p| p.signers = 1);
        assert!(agree(vec![in_hsm("node-1"), unavailable("node-2")]).is_ok());
        assert!(
            explanation(vec![unavailable("node-1"), in_hsm("node-2"), in_hsm("node-3")])
                .contains("its home node node-1 must")
        );
    }
}
