//! Keeps the pool of presignatures filled, and takes part in the orders of other nodes.

use super::drive::drive_presigning;
use super::host::NodeHost;
use crate::node::backoff::Backoff;
use crate::node::{Node, now};
use crate::timings::Task;
use crate::wire;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::{Edition, Epoch, KeyName, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::presign::{self, Order};

/// Pause when no key lacks a whole order: demand adds up meanwhile, so that one session makes several presignatures.
const PAUSE: Duration = Duration::from_millis(100);

/// How often the pool is looked through for what must go. Using it is refused at once; this is about its memory.
const SWEEP_EVERY: Duration = Duration::from_millis(500);

/// Longest order: a slow peer must not keep the other keys from their turn.
const ORDER_MAX: Duration = Duration::from_secs(30);

/// Keeps the pool until the node stops. Nothing that a peer does holds up the sweeping.
pub async fn maintain(node: Arc<Node>) {
    let host = NodeHost::new(&node);
    let sweeping = async {
        loop {
            presign::sweep(&host);
            node.metrics.round_done(Task::Presign);
            tokio::time::sleep(SWEEP_EVERY).await;
        }
    };
    tokio::join!(sweeping, fill(&node, &host));
}

/// Orders what the pool lacks, one session at a time and the keys by turns.
async fn fill(node: &Node, host: &NodeHost) {
    let mut failing = HashMap::new();
    loop {
        let lacking = if node.check_takes_part().is_ok() { node.pool.lacking(now()) } else { Vec::new() };
        failing.retain(|(key, _), _| lacking.iter().any(|(lacks, _)| lacks == key));
        let mut is_behind = false;
        for (key, count) in lacking {
            let made = order(node, host, &key, count, &mut failing).await;
            is_behind |= made.is_some_and(|made| made < count);
        }
        if !is_behind {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Makes up to `count` presignatures with the best peers; gives how many, if it does. Peers of an order that fails are
/// left alone for a while.
async fn order(
    node: &Node,
    host: &NodeHost,
    key: &KeyName,
    count: usize,
    failing: &mut HashMap<(KeyName, NodeName), Backoff>,
) -> Option<usize> {
    let record = presign::signing_key(host, key).ok()?;
    let mut peers = node.peers.by_reachability();
    peers.retain(|peer| {
        // Nodes of the first release lack the call.
        let knows_how = node.peers.status(peer).edition.is_some_and(|reads| reads >= Edition::Two.number());
        let is_due = failing.get(&(key.clone(), peer.clone())).is_none_or(|backoff| backoff.is_due(Instant::now()));
        knows_how && is_due && presign::can_order(host, &record, peer)
    });
    let peers = peers.get(..usize::from(record.threshold.t()) - 1)?;
    let count = count.min(presign::session_max(record.scheme));
    let made = tokio::time::timeout(ORDER_MAX, presign::make(host, record, peers, count)).await;
    let made = made.unwrap_or(Err(Reason::Deadline.into()));
    for peer in peers {
        let backoff = failing.entry((key.clone(), peer.clone())).or_default();
        match &made {
            Ok(()) => _ = backoff.worked(),
            Err(refusal) if backoff.failed(refusal.reason.as_str(), Instant::now()) => {
                tracing::info!(%key, %peer, %refusal, "no presignatures are made with this peer for now");
            }
            Err(_) => {}
        }
    }
    made.ok().map(|()| count)
}

/// Answers a leader's order, and takes part in the background.
///
/// # Errors
/// A [`Refusal`].
pub async fn on_order(
    node: Arc<Node>,
    leader: NodeName,
    request: v1::PresignRequest,
) -> Result<v1::PresignResponse, Refusal> {
    let order = Order {
        session: wire::session(&request.session)?,
        key: KeyName::parse(&request.key).map_err(|_| Refusal::malformed("key"))?,
        epoch: Epoch(request.epoch),
        signers: request.signers,
        count: usize::try_from(request.count).unwrap_or(usize::MAX),
    };
    let (seat, start) = presign::join(&NodeHost::new(&node), leader, &order).await?;
    // The driver logs a failure and tells the other members.
    tokio::spawn(async move { drive_presigning(&node, seat, start).await });
    Ok(v1::PresignResponse {})
}
