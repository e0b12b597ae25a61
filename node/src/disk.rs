//! The only way to write to the store. Every step passes here, so that metrics, caches and the faults that tests inject
//! see all of them.

pub mod failpoint;

use crate::node::Node;
use crate::node::lines::Taking;
use crate::node::replicas::Replication;
use crate::watch::metrics::names;
use failpoint::{Failpoint, Moment};
use std::time::Instant;
use tally_audit::merkle::leaf_hash;
use tally_domain::ports::store::{Step, Store, StoreError, Write};
use tally_domain::restored::LastLeaf;
use tally_domain::{Reason, Refusal};

/// Why a step was not written.
#[derive(Debug)]
pub enum CommitError {
    /// The step has a vote, a claim or a release, and this node was restored from an older copy: it may have forgotten
    /// earlier ones.
    Recovering,
    /// This replica follows, and the owner has not said that it took the step.
    NotTaken,
    /// The store has refused the step.
    Store(StoreError),
}

impl From<CommitError> for Refusal {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Recovering => Reason::Recovering.into(),
            CommitError::NotTaken => Reason::Storage.into(),
            CommitError::Store(error) => {
                let refusal = Self::from(error.clone());
                match refusal.reason {
                    Reason::Storage | Reason::Tampered => tracing::error!(%error, "the store does not write"),
                    Reason::Bug => tracing::error!(%error, "a step does not fit the store"),
                    _ => {}
                }
                refusal
            }
        }
    }
}

/// Makes a step durable.
///
/// # Errors
/// A refusal for the caller; what the operator needs is in this node's own log.
pub async fn commit(node: &Node, step: Step) -> Result<(), Refusal> {
    Ok(write(node, step).await?)
}

/// Like [`commit`], with the precise error, for a caller that can resolve a conflict.
///
/// # Errors
/// [`CommitError`].
pub async fn write(node: &Node, mut step: Step) -> Result<(), CommitError> {
    if let Replication::Follower { owner, revision } = &node.replication {
        return if owner.commit(&step, *revision).await { Ok(()) } else { Err(CommitError::NotTaken) };
    }
    let failpoint = Failpoint::of(&step);
    failpoint.pause(Moment::Before).await;
    failpoint.pass(Moment::Before);
    failpoint.check_disk_space().map_err(CommitError::Store)?;
    // Stops sessions that were already open when this node found that it was restored from an older copy.
    let binds = |write: &Write| matches!(write, Write::Vote { .. } | Write::Claim { .. } | Write::Release { .. });
    if step.writes.iter().any(binds) && node.check_not_fenced().is_err() {
        return Err(CommitError::Recovering);
    }
    let taking = Taking::of(&step);
    let last = step.leaves.last().map(|leaf| leaf_hash(leaf));
    let others = (step.leaves.len() as u64).saturating_sub(1);
    let begin = Instant::now();
    let (queued, kept) = node.fences.saving(|writes| {
        step.writes.extend(writes);
        node.store.commit(step)
    });
    let committed = queued.await.inspect_err(|_| node.fences.not_saved(&kept)).map_err(CommitError::Store)?;
    if let Some(hash) = last {
        node.last_written.note(LastLeaf { index: committed.first_leaf + others, hash });
    }
    node.metrics.took(&names::COMMIT_SECONDS, &[], begin.elapsed());
    node.lines.note(taking);
    failpoint.pause(Moment::After).await;
    failpoint.pass(Moment::After);
    Ok(())
}

/// Makes a step durable past a node's metrics and caches: during its start, to renew its lease, or when an operator
/// changes a stopped one.
///
/// # Errors
/// [`StoreError`].
pub async fn commit_at_rest(store: &dyn Store, step: Step) -> Result<(), StoreError> {
    let failpoint = Failpoint::of(&step);
    failpoint.pass(Moment::Before);
    store.commit(step).await?;
    failpoint.pass(Moment::After);
    Ok(())
}
