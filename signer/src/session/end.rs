//! Ends a failed session in a fixed order: enforce the ban, write to disk, then notify the other members.

use super::Failure;
use crate::reservations::BucketConflict;
use tally_domain::{NodeName, Reason, Refusal};
use tally_ports::store::{BanRow, WriteBatch};

/// The outcome that a leader gets from a failed session.
#[derive(Debug)]
pub struct FailedSession {
    /// The error for the caller.
    pub refusal: Refusal,
    /// Peers to leave out of the next attempt.
    pub excluded: Vec<NodeName>,
    /// The other members, if the failure is not attributed to any node.
    pub suspects: Vec<NodeName>,
    /// Conflicting reservations reported by voters outside the signer set.
    pub conflicts: Vec<BucketConflict>,
}

impl From<Refusal> for FailedSession {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, excluded: Vec::new(), suspects: Vec::new(), conflicts: Vec::new() }
    }
}

/// The side effects that a driver provides for ending a session.
#[expect(async_fn_in_trait, reason = "the node's futures are `Send`, the simulator's are not")]
pub trait SessionExit {
    /// Puts a ban in force: no message about the key goes to the peer any more, and open sessions with it end.
    fn ban(&self, ban: BanRow);
    /// Commits the session's last write batch, and removes its [pending-check marker](crate::checks) in the same
    /// commit.
    async fn commit_last(&mut self, batch: WriteBatch) -> Result<(), Refusal>;
    /// Retries writing a ban in the background until it succeeds. The session's pending-check marker stays until then.
    fn retry_ban_write(&mut self, ban: BanRow);
    /// Tells a member that this node has left, unless the member is banned.
    fn send_abort(&self, to: &NodeName);
}

/// Ends a session with `others`. A ban is in force when this function returns; the future does the rest, and the driver
/// must run it to its end even if nobody waits for it.
pub fn end(
    mut exit: impl SessionExit,
    failure: Failure,
    others: Vec<NodeName>,
    conflicts: Vec<BucketConflict>,
) -> impl Future<Output = FailedSession> {
    let ban = failure.ban();
    let excluded = failure.excluded();
    if let Some(ban) = &ban {
        exit.ban(ban.clone());
    }
    // There is neither a ban nor an abandonment to store, so the abort reveals nothing that must be durable first.
    let is_only_storage = failure.refusal.reason == Reason::Storage && failure.batch.writes.is_empty();
    async move {
        if let Err(refusal) = exit.commit_last(failure.batch).await {
            if let Some(ban) = ban {
                exit.retry_ban_write(ban);
            }
            // Silence would make a full disk look like an unreachable node. Any other failure that was not written must
            // not be sent: the other members run into their timeout (S-3.15).
            if is_only_storage {
                others.iter().for_each(|to| exit.send_abort(to));
            }
            return FailedSession { conflicts, ..refusal.into() };
        }
        others.iter().for_each(|to| exit.send_abort(to));
        let suspects = if excluded.is_empty() { others } else { Vec::new() };
        FailedSession { refusal: failure.refusal, excluded, suspects, conflicts }
    }
}
