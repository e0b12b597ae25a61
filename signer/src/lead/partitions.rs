//! Keeps sessions from colliding with other leaders' early votes, which [`holds`](crate::reservations::holds) defines.

use super::{LeaderHost, is_ready};
use crate::reservations::Partition;
use crate::sign_permit::Permit;
use futures_util::future::join_all;
use tally_domain::{EditionRule, NodeName, Reservations};

/// The other share-holders in whose partitions some of the reserved ranges lie.
pub(super) fn other_owners(me: &NodeName, permit: &Permit, reservations: &Reservations) -> Vec<NodeName> {
    let record = permit.subject().record();
    let mut owners = record.participants.clone();
    owners.retain(|node| node != me && Partition::of_holder(record, node).overlaps(permit.charges(), reservations));
    owners
}

/// Suspends the early votes of the nodes in whose partitions a session reserves budget. Returns whether one of them has
/// already voted for the same ranges.
///
/// The session's `members` are not asked, because their own holds prevent the collision. A node that does not answer is
/// ignored: votes enforce the limit in any case.
pub(super) async fn collides_with_early_vote(
    host: &impl LeaderHost,
    permit: &Permit,
    reservations: Option<&Reservations>,
    members: &[NodeName],
) -> bool {
    let sign_request = permit.subject();
    let Some(reservations) =
        reservations.filter(|_| sign_request.verified().edition().has(EditionRule::TwoCallSigning))
    else {
        return false;
    };

    let mut checks = Vec::new();
    for owner in other_owners(host.name(), permit, reservations) {
        if !members.contains(&owner) && is_ready(host, &sign_request.intent().key, &owner) {
            checks.push(host.check_reservations(owner, reservations));
        }
    }
    join_all(checks).await.contains(&Ok(true))
}
