//! Restricts the node's health findings to what a console user may see.

use super::{ConsoleUser, VisibleKeys, is_node, machine};
use tally_channel::inventory::{Finding, Health};
use tally_domain::health::FindingKind;

/// The maximum number of findings of one kind. A fault that affects every key would otherwise fill the screen.
const PER_KIND_MAX: usize = 8;

/// The findings, most urgent first, without those about other tenants.
pub fn visible(user: &ConsoleUser, keys: &VisibleKeys, health: &Health) -> Vec<Finding> {
    let all: Vec<_> = health.findings.iter().filter_map(|finding| restrict(user, keys, health, finding)).collect();
    let listed = all.chunk_by(|a, b| a.kind == b.kind).flat_map(|same| same.iter().take(PER_KIND_MAX));
    let mut listed: Vec<_> = listed.cloned().collect();
    listed.dedup();
    listed
}

/// A visible finding keeps its subject only if that is a key or a node.
fn restrict(user: &ConsoleUser, keys: &VisibleKeys, health: &Health, finding: &Finding) -> Option<Finding> {
    let subject = finding.subject.as_deref().unwrap_or_default();
    let is_visible = match FindingKind::from_name(&finding.kind) {
        FindingKind::PeerBanned | FindingKind::PeerBlocked => return keys.contains(subject).then(|| finding.clone()),
        FindingKind::Certificate => subject.strip_prefix("client ").is_none_or(|client| user.sees_client(client)),
        FindingKind::Sink => machine::sees_sink(user, health, subject),
        _ => true,
    };
    is_visible.then(|| Finding { subject: is_node(user, subject).then(|| subject.into()), ..finding.clone() })
}
