//! The short form of `tally node status`: one line per node, followed only by items that need attention.

use super::{certificates, replicas, sinks, state_sync, suspicion};
use crate::freeze;
use tally_cli_support::output::field;
use tally_client::{ClientError, NodeInfo};

/// Formats the overall verdict, which is the first line.
pub fn verdict(responding_count: usize, node_count: usize, problem_count: usize) -> String {
    match problem_count {
        0 => format!("HEALTHY: {responding_count} of {node_count} nodes respond"),
        1 => format!("UNHEALTHY: {responding_count} of {node_count} nodes respond; 1 problem"),
        _ => format!("UNHEALTHY: {responding_count} of {node_count} nodes respond; {problem_count} problems"),
    }
}

pub fn status_text(endpoint: &str, response: &Result<NodeInfo, ClientError>) -> String {
    let node = match response {
        Ok(node) => node,
        Err(error) => return format!("{endpoint} down\n{}", field("reason", error)),
    };
    let (role, hsm) = (node.role.as_str(), if node.hsm.error.is_none() { "ok" } else { "NOT OK" });
    let (reachable_count, peers) = (node.peers.iter().filter(|peer| peer.reachable).count(), node.peers.len());
    let mut lines = vec![format!(
        "{} up at {endpoint}: {role}, {}, bundle {}, HSM {hsm}, {reachable_count} of {peers} peers",
        node.node, node.version, node.bundle_version
    )];
    lines.extend(super::BundleValidity::from_node(node).warning().map(|warning| field("bundle", warning)));
    lines.extend(certificates::lines(node));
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
