//! Compares the nodes' views of a request before an approver signs it.

use super::show::summary_lines;
use crate::output::field;
use anyhow::{bail, ensure};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use tally_client::{Client, ClientError, PendingInfo, Refused, SaidInfo};
use tally_domain::{Reason, RequestId};
use tally_policy::summary_digest;

/// Lines of a small terminal.
const SCREEN_LINES: usize = 24;

/// The view of a request that all responding nodes share.
pub struct Agreed {
    /// The request as the first node reports it.
    pub shown: PendingInfo,
    /// That node's endpoint.
    pub endpoint: String,
    /// The approvers' decisions, merged from all nodes, because one node may not have received them all yet.
    pub said: Vec<SaidInfo>,
    nodes: Vec<String>,
    away: Vec<String>,
}

impl Agreed {
    /// Returns the summary that the approver sees.
    pub fn text(&self) -> &str {
        &self.shown.summary
    }

    /// How many nodes agree.
    pub fn count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the lines to display to the approver.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![field("request", self.shown.request_id)];
        lines.extend(summary_lines(&self.shown.summary));
        if lines.len() > SCREEN_LINES {
            // Repeat the requester and the total, which have scrolled off the screen by the time of the prompt.
            lines.extend(self.shown.summary.lines().take(2).map(|head| field("in short", head)));
        }
        lines.push(field("agreed by", self.nodes.join(", ")));
        lines.extend((!self.away.is_empty()).then(|| field("not shown by", self.away.join("; "))));
        lines
    }
}

/// An endpoint and its response.
type Answer = (String, Result<PendingInfo, ClientError>);

/// Asks every endpoint.
pub async fn agreed(client: &Client, id: RequestId) -> anyhow::Result<Agreed> {
    let endpoints: Vec<_> = client.endpoints().map(str::to_owned).collect();
    let asked = (0..endpoints.len()).filter_map(|i| client.only(i));
    let answers = join_all(asked.map(async |one| one.once().summary(id).await)).await;
    agree(endpoints.into_iter().zip(answers).collect())
}

/// Requires identical responses from at least as many nodes as the key's signing threshold. For an HSM key, the home
/// node must respond, because it alone decides.
fn agree(answers: Vec<Answer>) -> anyhow::Result<Agreed> {
    let (mut shown, mut away) = (Vec::<PendingInfo>::new(), Vec::new());
    let mut first_endpoint = None;
    let (mut trouble, mut over) = (None::<ClientError>, None);
    for (endpoint, answer) in answers {
        match answer {
            // No node's text may send control characters to the terminal.
            Ok(pending) if pending.summary.chars().any(|c| c.is_control() && c != '\n') => {
                bail!(
                    "{endpoint} shows a request summary with control characters; do not approve the request, and \
                     notify that node's operator"
                )
            }
            Ok(pending) => {
                shown.push(pending);
                first_endpoint.get_or_insert(endpoint);
            }
            Err(error) => {
                over = over.or(is_over(&error));
                away.push(format!("{endpoint}: {error}"));
                trouble = trouble.filter(|t| t.refused().is_some()).or(Some(error));
            }
        }
    }
    let Some(first) = shown.first().cloned() else {
        return Err(trouble.map_or_else(|| anyhow::anyhow!("the profile has no endpoint"), Into::into));
    };
    for other in &shown {
        ensure!(
            summary_digest(&other.summary) == other.summary_digest,
            "{} shows a summary that does not match its digest; do not approve, and notify its operator",
            other.node
        );
        differs(&first, other)?;
    }
    let nodes: BTreeSet<_> = shown.iter().map(|p| p.node.to_string()).collect();
    let needed = shown.iter().map(|p| p.signers).max().unwrap_or(u32::MAX);
    let enough = u32::try_from(nodes.len()).is_ok_and(|have| have >= needed);
    let home = needed > 1 || nodes.contains(first.owner.as_str());
    let nodes: Vec<_> = nodes.into_iter().collect();
    if !enough || !home {
        // The request has ended, and the nodes that still show it are out of date.
        if let Some(refused) = over {
            return Err(ClientError::Refused(refused).into());
        }
        let from = if needed > 1 { format!("{needed} nodes") } else { format!("its home node {}", first.owner) };
        let why = if away.is_empty() {
            "the profile has no other endpoint: add the endpoints of more nodes".to_owned()
        } else {
            format!("other endpoints: {}", away.join("; "))
        };
        bail!("only {} reported the request, but {from} must decode and report it; {why}", nodes.join(", "));
    }
    let said = shown.into_iter().flat_map(|p| p.said).collect();
    Ok(Agreed { shown: first, endpoint: first_endpoint.unwrap_or_default(), said, nodes, away })
}

/// Returns a node's error if it says that the request is no longer pending approval.
fn is_over(error: &ClientError) -> Option<Box<Refused>> {
    let over = |r: &&Refused| matches!(r.reason, Reason::NotWaiting | Reason::Rejected | Reason::Expired);
    error.refused().filter(over).cloned().map(Box::new)
}

fn differs(a: &PendingInfo, b: &PendingInfo) -> anyhow::Result<()> {
    let what = if a.intent_digest != b.intent_digest {
        "hold different intents under this id"
    } else if a.bundle != b.bundle {
        "have different policy bundles"
    } else if a.summary_digest != b.summary_digest {
        "decode it differently"
    } else {
        return Ok(());
    };
    // For a long text, show one screen starting just before the first difference.
    let same = a.summary.lines().zip(b.summary.lines()).take_while(|(of_a, of_b)| of_a == of_b).count();
    let texts = [a, b].map(|p| {
        let lines: Vec<_> = p.summary.lines().skip(same.saturating_sub(SCREEN_LINES / 2)).take(SCREEN_LINES).collect();
        format!("{}:\n{}", p.node, lines.join("\n"))
    });
    bail!("{} and {} {what}; do not approve, and notify their operators\n{}", a.node, b.node, texts.join("\n"))
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use tally_client::Code;
    use tally_domain::{ClientId, Digest, KeyName, NodeName, Tenant, UnixMillis};

    pub fn told(node: &str, text: &str) -> Answer {
        let shown = PendingInfo {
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
        (format!("https://{node}"), Ok(shown))
    }

    /// Builds an agreed view from one node, for a key that only this node signs with.
    pub fn agreed_on(answer: Answer, change: impl FnOnce(&mut PendingInfo)) -> Agreed {
        let alone = |p: &mut PendingInfo| p.signers = 1;
        agree(vec![changed(changed(answer, change), alone)]).unwrap()
    }

    fn changed(mut answer: Answer, change: impl FnOnce(&mut PendingInfo)) -> Answer {
        change(answer.1.as_mut().unwrap());
        answer
    }

    fn away(node: &str) -> Answer {
        let endpoint = format!("https://{node}");
        (endpoint.clone(), Err(ClientError::Deadline { endpoint }))
    }

    fn why(answers: Vec<Answer>) -> String {
        agree(answers).map(|_| ()).unwrap_err().to_string()
    }

    #[test]
    fn approval_text_is_shown_only_if_enough_nodes_agree_on_it() {
        let agreed = agree(vec![told("node-1", "pay bob"), away("node-2"), told("node-3", "pay bob")]).unwrap();
        assert_eq!((agreed.text(), agreed.count()), ("pay bob", 2));
        assert!(agreed.lines().iter().any(|line| line.contains("https://node-2")));

        let two = why(vec![told("node-1", "pay bob"), told("node-2", "pay bob"), told("node-3", "pay eve")]);
        assert!(two.contains("node-1 and node-3 decode it differently") && two.contains("pay eve"), "{two}");
        let intent = changed(told("node-2", "pay bob"), |p| p.intent_digest = Digest([9; 32]));
        assert!(why(vec![told("node-1", "pay bob"), intent]).contains("different intents"));
        let bundle = changed(told("node-2", "pay bob"), |p| p.bundle = Digest([9; 32]));
        assert!(why(vec![told("node-1", "pay bob"), bundle]).contains("different policy bundles"));
        // The node shows a different text but reports the other nodes' digest.
        let lie = changed(told("node-2", "pay eve"), |p| p.summary_digest = summary_digest("pay bob"));
        assert!(
            why(vec![told("node-1", "pay bob"), lie]).contains("node-2 shows a summary that does not match its digest")
        );
        let steering = told("node-2", "pay bob\u{1b}[2K");
        assert!(why(vec![told("node-1", "pay bob"), steering]).contains("control characters"));
    }

    #[test]
    fn agreement_needs_as_many_distinct_nodes_as_signing_does() {
        assert!(why(vec![told("node-1", "pay bob"), away("node-2")]).contains("2 nodes must"));
        assert!(why(vec![told("node-1", "pay bob"), told("node-1", "pay bob")]).contains("only node-1 reported"));
        assert!(why(vec![away("node-1"), away("node-2")]).contains("https://node-2"));
        let alone = why(vec![told("node-1", "pay bob")]);
        assert!(alone.ends_with("the profile has no other endpoint: add the endpoints of more nodes"), "{alone}");
        // Two nodes have signed the request and the third does not know yet. The error must say that the request is
        // done.
        let done = |node: &str| {
            let endpoint = format!("https://{node}");
            let (reason, code, metadata) = (Reason::NotWaiting, Code::FailedPrecondition, Default::default());
            let refused = Refused { endpoint: endpoint.clone(), reason, code, metadata, retry_after: None };
            (endpoint, Err(ClientError::Refused(Box::new(refused))))
        };
        for answers in
            [vec![told("node-1", "pay bob"), done("node-2"), away("node-3")], vec![done("node-1"), away("node-2")]]
        {
            let error = agree(answers).map(|_| ()).unwrap_err();
            let refused = error.downcast_ref::<ClientError>().and_then(ClientError::refused).unwrap();
            assert_eq!(refused.reason, Reason::NotWaiting);
        }
        // One node that calls the request done cannot block a decision while enough others agree.
        assert!(agree(vec![told("node-1", "pay bob"), done("node-2"), told("node-3", "pay bob")]).is_ok());
        let in_hsm = |node| changed(told(node, "pay bob"), |p| p.signers = 1);
        assert!(agree(vec![in_hsm("node-1"), away("node-2")]).is_ok());
        assert!(why(vec![away("node-1"), in_hsm("node-2"), in_hsm("node-3")]).contains("its home node node-1 must"));
    }
}
