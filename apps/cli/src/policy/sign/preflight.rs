//! Asks the nodes whether they would refuse a bundle, before the admins spend their signatures on it. Signing also
//! works without a profile or a network.

use crate::policy::known::Histories;
use futures_util::future::join_all;
use tally_cli_support::output::field;
use tally_cli_support::profile::ProfileArg;
use tally_client::{Client, NodeInfo, ProposalInfo};
use tally_domain::{Edition, EditionRule, NodeName};
use tally_policy::Bundle;

/// Fails if the nodes would refuse the bundle. Returns a warning if it is not known whether they support its edition.
/// `bundles` is the number of consecutive versions that the draft needs.
pub async fn check(
    profile: &ProfileArg,
    previous: &Bundle,
    bundle: &Bundle,
    bundles: u64,
) -> anyhow::Result<Option<String>> {
    let client = profile.client().ok();
    let nodes: Vec<_> = (0..).map_while(|index| Some(client.as_ref()?.only(index)?.once())).collect();
    if let Some(client) = &client {
        check_version(&Histories::ask(client).await, previous, bundle.version(), bundles)?;
    }
    if previous.edition() < bundle.edition() { check_edition(&nodes, bundle).await } else { Ok(None) }
}

/// A bundle that was signed weeks ago is easy to forget, and a second one with its version would be a fork.
fn check_version(histories: &Histories, previous: &Bundle, version: u64, bundles: u64) -> anyhow::Result<()> {
    // The profile may belong to another cluster.
    if !histories.is_agreed(previous.digest()) {
        return Ok(());
    }

    let agreed = histories.agreed();
    let taken_from = |first: u64| {
        agreed.iter().filter(move |known| (first..first.saturating_add(bundles)).contains(&known.name.version))
    };
    // This very bundle may have been proposed already, and now gets one more signature.
    let may_be_same = |known: &ProposalInfo| match known.state.as_str() {
        "waiting" | "ready" => (known.name.version == version) == (known.previous == Some(previous.digest())),
        state => matches!(state, "active" | "replaced"),
    };
    let Some(other) = taken_from(version).find(|known| !may_be_same(known)) else { return Ok(()) };

    let next = (histories.next_version(previous)..u64::MAX).find(|first| taken_from(*first).next().is_none());
    anyhow::bail!(
        "nothing was signed: version {} belongs to a bundle that is {}; set `version = {}` in bundle.toml",
        other.name.version,
        other.state,
        next.unwrap_or(u64::MAX)
    )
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
