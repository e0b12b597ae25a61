//! The short form of `tally node status`: one line per node, followed only by items that need attention.

use super::{replicas, sinks, state_sync, suspicion};
use crate::freeze;
use tally_cli_support::output::field;
use tally_client::{ClientError, NodeInfo};
use tally_domain::health::Finding;

/// Formats the overall verdict, which follows the findings.
pub fn verdict(responding_count: usize, node_count: usize, findings: &[Finding]) -> String {
    let problem_count = findings.iter().filter(|finding| finding.is_critical()).count();
    let counted = |count: usize, noun: &str| match count {
        0 => String::new(),
        1 => format!("; 1 {noun}"),
        _ => format!("; {count} {noun}s"),
    };
    let problems = counted(problem_count, "problem");
    let warnings = counted(findings.len() - problem_count, "warning");
    let verdict = if problem_count == 0 { "HEALTHY" } else { "UNHEALTHY" };
    format!("{verdict}: {responding_count} of {node_count} nodes respond{problems}{warnings}")
}

pub fn status_text(endpoint: &str, response: &Result<NodeInfo, ClientError>) -> String {
    let node = match response {
        Ok(node) => node,
        Err(error) => return format!("{endpoint} down\n{}", field("reason", error)),
    };
    let role = node.role.as_str();
    let hsm = if node.hsm.error.is_none() { "ok" } else { "NOT OK" };
    let reachable_count = node.peers.iter().filter(|peer| peer.reachable).count();
    let peers = node.peers.len();
    let mut lines = vec![format!(
        "{} up at {endpoint}: {role}, {}, bundle {}, HSM {hsm}, {reachable_count} of {peers} peers",
        node.node, node.version, node.bundle_version
    )];
    lines.extend(replicas::lines(node));
    lines.extend(state_sync::lines(node));
    lines.extend(node.peers.iter().filter(|peer| peer.fenced).map(|peer| field("FENCED", &peer.node)));
    lines.extend(node.freezes.iter().map(|f| field("FROZEN", freeze::line(f))));
    lines.extend(suspicion::lines(node));
    lines.extend(
        sinks::lines(node)
            .into_iter()
            .zip(&node.sinks)
            .filter(|(_, sink)| sink.failing.is_some())
            .map(|(line, _)| line),
    );
    lines.join("\n")
}
