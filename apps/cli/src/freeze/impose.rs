//! Imposes a freeze without relying on the first node, which may be behind, cut off from its peers, or malicious.
//!
//! The request goes to further nodes only if the first has failed, because each of them imposes a freeze of its own.

use futures_util::StreamExt as _;
use futures_util::future::{join, join_all};
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeSet;
use tally_cli_support::every_node::endpoints;
use tally_client::{Acknowledgements, Client, ClientError, Frozen, SignedIntent, Unstopped};
use tally_domain::Scope;

/// The number of nodes that must list a freeze. If one of them lies, the other still sends the freeze to all.
const CONFIRMATIONS: usize = 2;

/// Freezes at the first node that accepts the request. `is_final` tells which errors no other node may overrule.
pub async fn at_any_node(
    client: &Client,
    intent: &SignedIntent,
    is_final: impl Fn(&ClientError) -> bool,
) -> Result<Frozen, ClientError> {
    let error = match client.freeze(intent).await {
        Err(error) if !error.is_transient() && !is_final(&error) => error,
        outcome => return outcome,
    };

    let refused_by = error.refused().map(|refused| refused.endpoint.clone());
    for node in each_node(client) {
        if node.endpoints().next() != refused_by.as_deref()
            && let Ok(frozen) = node.freeze(intent).await
        {
            return Ok(frozen);
        }
    }
    Err(error)
}

/// Checks a node's report of a freeze against the other nodes, and freezes them directly if it has not reached them.
pub async fn confirm(client: &Client, intent: &SignedIntent, scope: &Scope, frozen: Frozen) -> (Frozen, Unstopped) {
    let (mut unstopped, survey) = join(client.unstopped(&frozen), survey(client, scope, &frozen)).await;
    if survey.confirmations >= CONFIRMATIONS && unstopped.is_all_stopped() {
        return (frozen, unstopped);
    }

    let outcomes = join_all(survey.lacking.iter().map(|node| node.freeze(intent))).await;
    let mut reports: Vec<_> = outcomes.into_iter().flatten().collect();
    let Some(direct) = reports.first().cloned() else {
        // The report is false if more nodes lack the freeze than it admits.
        unstopped.is_complete &= survey.lacking.len() <= frozen.told.waiting.len();
        return (frozen, unstopped);
    };

    reports.push(frozen);
    let frozen = Frozen { told: combined_delivery(&direct, &reports), ..direct };
    let unstopped = client.unstopped(&frozen).await;
    (frozen, unstopped)
}

/// What the nodes say about a freeze. Silent nodes are in neither group.
#[derive(Default)]
struct Survey {
    confirmations: usize,
    lacking: Vec<Client>,
}

async fn survey(client: &Client, scope: &Scope, frozen: &Frozen) -> Survey {
    let list = |node: Client| async move { (node.freezes().await, node) };
    let mut lists: FuturesUnordered<_> = each_node(client).into_iter().map(list).collect();

    let mut survey = Survey::default();
    while let Some((freezes, node)) = lists.next().await {
        let Ok(freezes) = freezes else { continue };
        if freezes.iter().any(|freeze| freeze.scope == *scope && freeze.name.id == frozen.freeze.name.id) {
            survey.confirmations += 1;
        } else {
            survey.lacking.push(node);
        }
        // A silent node must not delay a freeze that has reached all nodes.
        if survey.confirmations >= CONFIRMATIONS && frozen.told.waiting.is_empty() {
            break;
        }
    }
    survey
}

/// A node counts as waiting if any report says so, unless it has imposed a freeze itself.
fn combined_delivery(shown: &Frozen, reports: &[Frozen]) -> Acknowledgements {
    let imposed: BTreeSet<_> = reports.iter().map(|report| &report.freeze.name.by).collect();
    let reported: BTreeSet<_> = reports.iter().flat_map(|report| &report.told.waiting).collect();
    let peers = shown.told.acknowledged.iter().chain(&shown.told.waiting);
    let all: BTreeSet<_> = peers.chain(reported.difference(&imposed).copied()).cloned().collect();
    let (waiting, acknowledged) = all.into_iter().partition(|node| reported.contains(node) && !imposed.contains(node));
    Acknowledgements { acknowledged, waiting }
}

/// A client for each node, which gives up as soon as the node hangs.
fn each_node(client: &Client) -> Vec<Client> {
    endpoints(client).into_iter().filter_map(|(index, _)| Some(client.only(index)?.once())).collect()
}
