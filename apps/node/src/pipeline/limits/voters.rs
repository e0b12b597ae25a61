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
        // Any answer marks the peer as reachable. Every release serves this empty page, from memory.
        let request = v1::FetchFreezesRequest { skip: u32::MAX };
        let call = ctx.peers.call(&voter, |mut p| async move { p.fetch_freezes(request).await });
        drop(tokio::time::timeout(timings().voter_probe, call).await);
    });
    join_all(probes).await;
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

/// The voters that are unreachable or fenced, or none if the others form a quorum.
fn missing_for_quorum(ctx: &Pipeline) -> Vec<NodeName> {
    let quorum = Quorum::for_roster(ctx.bundle().roster());
    let mut available = quorum.voters().clone();
    available.retain(|voter| {
        let status = ctx.peers.status(voter);
        voter == ctx.name() || (status.reachable && !status.fenced)
    });
    if quorum.is_reached_by(&available) {
        return Vec::new();
    }
    quorum.voters().difference(&available).cloned().collect()
}
