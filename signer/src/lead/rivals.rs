//! Finds *rivals*, the other leaders of the same request, before this node reserves budget for it.

use super::{LeaderHost, is_ready};
use crate::sign_permit::Permit;
use tally_domain::{EditionRule, Reason};

/// Whether a rival may have voted early without this node's knowledge. Two sessions need no question, because they
/// meet at a common member before anyone votes.
pub(super) fn are_possible(host: &impl LeaderHost, permit: &Permit) -> bool {
    permit.subject().verified().edition().has(EditionRule::RivalLeadersMeet)
        && !permit.charges().is_empty()
        && crate::direct::is_eligible(permit)
        && !host.holds().leaders.is_sole(permit.subject().intent())
}

/// Asks the other share-holders whether they work on the request, or have done so. The caller holds the request's
/// lock, so at least one of two rivals finds the other.
///
/// A node that does not answer is ignored: signing must go on without it, and votes enforce the limit in any case.
pub(super) async fn exist(host: &impl LeaderHost, permit: &Permit) -> bool {
    let request = permit.subject();
    let mut others = request.record().participants.clone();
    others.retain(|holder| holder != host.name() && is_ready(host, &request.intent().key, holder));
    let responses = host.request_reports(&others, request.verified()).await;

    let has_rival = responses.iter().any(|response| match response {
        Ok(reports) => reports.result.is_some() || !reports.attempts.is_empty(),
        Err(refusal) => refusal.reason == Reason::Contention,
    });

    if !has_rival {
        host.holds().leaders.note_asked(request.intent(), host.now());
    }
    has_rival
}
