//! Checks that a leader has the same active bundle as this node.

use super::gossip;
use crate::features::bundle::BundleContext;
use std::sync::Arc;
use tally_domain::{NodeName, Refusal};

/// Refuses a leader with another active bundle. First asks the leader for activations that this node may have missed.
pub async fn check(ctx: &Arc<BundleContext>, leader: &NodeName, leader_digest: &[u8]) -> Result<(), Refusal> {
    if ctx.check_same_bundle(leader, leader_digest).is_err() {
        gossip::catch_up(ctx, leader).await;
    }
    ctx.check_same_bundle(leader, leader_digest)
}
