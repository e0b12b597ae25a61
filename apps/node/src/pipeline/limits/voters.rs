//! Keeps a home node from reserving budget that no quorum can certify. Such a reservation stays for a whole window, so
//! the requests that fail during an outage would use up the limit.

use crate::pipeline::state::Pipeline;
use crate::timings::timings;
use futures_util::future::join_all;
use tally_domain::{NodeName, Quorum, Reason, Refusal};
use tally_proto::v1;

/// Calls the missing voters if the quorum needs them, because they may have returned since the last heartbeat.
pub(super) async fn probe_missing(ctx: &Pipeline) {
    let probes = missing_for_quorum(ctx).into_iter().map(|voter| async move {
        drop(tokio::time::timeout(timings().voter_probe, probe(ctx, &voter)).await);
    });
    join_all(probes).await;
}

/// Any answer marks the voter as reachable. Every release refuses this empty request without side effects: with
/// `LEARNING` during a state sync, and with `MALFORMED` once it votes.
async fn probe(ctx: &Pipeline, voter: &NodeName) {
    let answer = ctx.peers.call(voter, |mut p| async move { p.recover(v1::RecoverRequest::default()).await }).await;
    match answer.map_err(|refusal| refusal.reason) {
        Err(Reason::Learning) => ctx.peers.update_status(voter, |status| status.syncing = true),
        Err(Reason::Malformed) => ctx.peers.update_status(voter, |status| status.syncing = false),
        _ => {}
    }
}

/// Fails with `VOTERS` if this node knows that too few nodes can vote.
pub(super) fn check_quorum_reachable(ctx: &Pipeline) -> Result<(), Refusal> {
    let missing = missing_for_quorum(ctx);
    if missing.is_empty() {
        return Ok(());
    }
    let names: Vec<_> = missing.iter().map(NodeName::as_str).collect();
    Err(Refusal::new(Reason::Voters).with("node", names.join(",")))
}

/// The voters that are unreachable, fenced or in state sync, or none if the others form a quorum.
fn missing_for_quorum(ctx: &Pipeline) -> Vec<NodeName> {
    let quorum = Quorum::for_roster(ctx.bundle().roster());
    let mut available = quorum.voters().clone();
    available.retain(|voter| {
        let status = ctx.peers.status(voter);
        voter == ctx.name() || (status.reachable && !status.fenced && !status.syncing)
    });
    if quorum.is_reached_by(&available) {
        return Vec::new();
    }
    quorum.voters().difference(&available).cloned().collect()
}
