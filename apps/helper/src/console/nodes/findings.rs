//! Restricts the node's health findings to what a console user may see.

use super::{ConsoleUser, is_node, machine, sees_client};
use crate::api::health;
use crate::api::visibility::Visibility;
use crate::node::Node;
use serde_json::{Value, json};
use tally_domain::health::{Finding, FindingKind};

/// The maximum number of findings of one kind. A fault that affects every key would otherwise fill the screen.
const PER_KIND_MAX: usize = 8;

/// The findings, most urgent first, without those about other tenants. A finding has its text only if every client may
/// read it, because the others can name files and addresses of the node's machine.
pub fn visible(node: &Node, user: &ConsoleUser) -> Vec<Value> {
    let public = health::evaluate(node, &Visibility::NO_TENANT);
    let to_json = |finding: &Finding| {
        let text = public.iter().find(|one| (one.kind, &one.subject) == (finding.kind, &finding.subject));
        let names_key = matches!(finding.kind, FindingKind::PeerBanned | FindingKind::PeerBlocked);
        let subject = Some(&finding.subject).filter(|subject| names_key || is_node(user, subject));
        json!({
            "kind": finding.kind.as_str(), "severity": finding.severity.as_str(), "subject": subject,
            "date_ms": finding.date.map(|date| date.0), "text": text.map(ToString::to_string),
        })
    };
    let mut all = health::evaluate(node, &Visibility::UNRESTRICTED);
    all.retain(|finding| is_visible(node, user, finding));
    let listed = all.chunk_by(|a, b| a.kind == b.kind).flat_map(|same| same.iter().take(PER_KIND_MAX));
    let mut listed: Vec<_> = listed.map(to_json).collect();
    listed.dedup();
    listed
}

fn is_visible(node: &Node, user: &ConsoleUser, Finding { kind, subject, .. }: &Finding) -> bool {
    match kind {
        FindingKind::PeerBanned | FindingKind::PeerBlocked => user.sees_key_named(node, subject),
        FindingKind::Certificate => subject.strip_prefix("client ").is_none_or(|client| sees_client(user, client)),
        FindingKind::Sink => machine::sees_sink(node, user, subject),
        _ => true,
    }
}
