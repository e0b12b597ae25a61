//! Finds out whose clock is wrong when a request is refused as too early or too late.

use crate::clock::now;
use crate::pipeline::state::Pipeline;
use tally_audit::event::IntentSender;
use tally_domain::reservation::ISSUED_AT_TOLERANCE_MS;
use tally_domain::time::{describe_offset, format_offset, median_offset};
use tally_domain::{NodeName, Reason, Refusal};

/// Adds a clock diagnosis to an error about a request's validity period. If most nodes' clocks differ from this node's,
/// this node's is wrong, and the reason becomes `CLOCK_SKEW`. Otherwise the error includes this node's time, so that
/// the client can compare its own clock. The request is refused in either case.
pub fn with_diagnosis(ctx: &Pipeline, refusal: Refusal, from: &IntentSender) -> Refusal {
    match (refusal.reason, from) {
        (Reason::Expired | Reason::TooEarly, _) => {}
        (Reason::ClockSkew, IntentSender::Peer(leader)) => return with_leader_skew(ctx, refusal, leader),
        _ => return refusal,
    }
    let bundle = ctx.bundle();
    let statuses = bundle.roster().nodes.iter().map(|n| ctx.peers.status(&n.name));
    let skew =
        median_offset(statuses.filter(|status| status.incarnation.is_some()).map(|status| status.clock_offset_ms));
    if skew.unsigned_abs() <= ISSUED_AT_TOLERANCE_MS {
        return refusal.with("node", ctx.name().as_str()).with("node_time_ms", now().0.to_string());
    }
    let offset_text = format_offset(skew.saturating_neg());
    Refusal::new(Reason::ClockSkew)
        .with("node", ctx.name().as_str())
        .with("detail", format!("{}'s clock is {offset_text}, by most nodes' clocks", ctx.name()))
}

/// Adds the difference between this node's clock and the leader's, if it is larger than votes on limits permit.
fn with_leader_skew(ctx: &Pipeline, refusal: Refusal, leader: &NodeName) -> Refusal {
    let offset = ctx.peers.status(leader).clock_offset_ms;
    if offset.unsigned_abs() <= ISSUED_AT_TOLERANCE_MS {
        return refusal;
    }
    refusal.with("clocks", describe_offset(offset, leader.as_str(), ctx.name().as_str()))
}
