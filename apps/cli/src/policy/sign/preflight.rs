//! Asks the nodes whether they would refuse a bundle, before the admins spend their signatures on it. Signing also
//! works without a profile or a network.

use futures_util::future::join_all;
use tally_cli_support::output::field;
use tally_cli_support::profile::ProfileArg;
use tally_client::{Client, NodeInfo};
use tally_domain::{Edition, EditionRule, NodeName};
use tally_policy::{Bundle, renewal};

/// Fails if the nodes would refuse the bundle. Returns a warning if it is not known whether they support its edition.
pub async fn check(profile: &ProfileArg, previous: &Bundle, bundle: &Bundle) -> anyhow::Result<Option<String>> {
    let client = profile.client().ok();
    let nodes: Vec<_> = (0..).map_while(|index| Some(client.as_ref()?.only(index)?.once())).collect();
    if renewal::is_supported(previous) {
        check_version(&nodes, previous, bundle).await?;
    }
    if previous.edition() < bundle.edition() { check_edition(&nodes, bundle).await } else { Ok(None) }
}

/// A renewal that was signed weeks ago is easy to forget, and a second bundle with its version would be a fork.
async fn check_version(nodes: &[Client], previous: &Bundle, bundle: &Bundle) -> anyhow::Result<()> {
    let mut histories = join_all(nodes.iter().map(Client::policy_history)).await.into_iter().flatten();
    // The profile may belong to another cluster.
    let known =
        histories.find(|all| all.iter().any(|known| known.name.digest == previous.digest())).unwrap_or_default();
    let version = bundle.version();
    let next = known.iter().map(|known| known.name.version).fold(version, u64::max).saturating_add(1);
    match known.iter().find(|known| known.name.version == version).map(|known| known.state.as_str()) {
        Some(state @ ("scheduled" | "held" | "void")) => anyhow::bail!(
            "nothing was signed: version {version} belongs to a {state} renewal; set `version = {next}` in bundle.toml"
        ),
        _ => Ok(()),
    }
}

async fn check_edition(nodes: &[Client], bundle: &Bundle) -> anyhow::Result<Option<String>> {
    let statuses: Vec<_> = join_all(nodes.iter().map(Client::node)).await.into_iter().flatten().collect();
    let edition = bundle.edition();
    let names_with = |support| {
        let names = bundle.roster().nodes.iter().map(|node| &node.name);
        names
            .filter(|name| supports(&statuses, name, edition) == support)
            .map(NodeName::as_str)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let outdated = names_with(Some(false));
    let unknown = names_with(None);
    anyhow::ensure!(
        outdated.is_empty(),
        "nothing was signed: {outdated} cannot read bundle edition {edition}; update them first"
    );
    let warning = format!(
        "it is not known whether {unknown} can read bundle edition {edition}; pass a --profile that reaches at least \
         two nodes"
    );
    Ok((!unknown.is_empty()).then(|| field("warning", warning)))
}

/// Whether a node supports an edition above 1, if that is known. A status has only the editions of the node's peers.
fn supports(statuses: &[NodeInfo], name: &NodeName, edition: Edition) -> Option<bool> {
    let as_peer = statuses.iter().flat_map(|status| &status.peers).filter(|peer| peer.node == *name);
    if let Some(reported) = as_peer.filter_map(|peer| peer.edition).max() {
        return Some(reported >= edition.number());
    }
    // Version 0.1 reports no editions. A node that does report them supports edition 2, and perhaps no later one.
    let peer = statuses.iter().find(|status| status.node == *name)?.peers.iter().find(|peer| peer.reachable)?;
    peer.edition.map_or(Some(false), |_| (edition == EditionRule::EditionReports.since()).then_some(true))
}
