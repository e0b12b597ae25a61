//! Marks on the disk while a session checks peers' messages (S-3.16), and how a start counts marks that a crash left.
//!
//! An interrupted check bans nobody: a session's mark names all of its members, and a power cut leaves as many marks as
//! there were sessions. But a peer that can crash a node during a check learns what a failed check would tell it. So
//! each start that finds marks counts them for each key and peer, and operators are shown repetitions.

use crate::disk::{self, commit};
use crate::node::sessions::{Seat, SessionKey};
use crate::node::{Node, now};
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_audit::event::What;
use tally_domain::ports::store::{INTERRUPTED_REMEMBERED_MS, InterruptedCheck, Step, Store, StoreError, Write};
use tally_domain::{Digest, NodeName};
use tally_signer::boot::BootIdentity;
use tokio::runtime::Handle;

/// The id under which a session's mark is stored.
pub fn id(session: SessionKey) -> Digest {
    Digest::of(&session)
}

/// A session's mark on the disk. Dropping it, at whatever moment the session is given up, removes the mark.
pub struct Mark {
    node: Arc<Node>,
    id: Digest,
    gone: bool,
}

/// A session's seat, and its mark if the session checks messages whose failure could tell the sender something.
pub struct Marked {
    /// The session's seat.
    pub seat: Seat,
    /// The mark, for as long as such a session lasts.
    pub mark: Option<Mark>,
}

impl From<Seat> for Marked {
    fn from(seat: Seat) -> Self {
        Self { seat, mark: None }
    }
}

impl Mark {
    /// Takes charge of a mark that is about to be written.
    pub fn new(node: &Arc<Node>, id: Digest) -> Self {
        Self { node: node.clone(), id, gone: false }
    }

    /// Notes that another step has removed the mark.
    pub fn is_gone(&mut self) {
        self.gone = true;
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        // Without a runtime the node is going down in the middle of the session: the check counts as interrupted.
        let Some(runtime) = Handle::try_current().ok().filter(|_| !self.gone) else { return };
        let (node, session) = (self.node.clone(), self.id);
        let step = Step { writes: vec![Write::CheckDone { session }], leaves: Vec::new() };
        // If the mark stays all the same, the next start merely counts one interruption more.
        runtime.spawn(async move { drop(commit(&node, step).await) });
    }
}

/// Counts the checks that were interrupted when the node went down, and logs them.
///
/// # Errors
/// [`StoreError`].
pub async fn count_interrupted(store: &dyn Store, boot: &BootIdentity) -> Result<(), StoreError> {
    let marks = store.pending_checks()?;
    let groups: BTreeSet<_> = marks.iter().map(|mark| (&mark.key, &mark.peers)).collect();
    let each: BTreeSet<_> = groups.iter().flat_map(|(key, peers)| peers.iter().map(move |peer| (*key, peer))).collect();
    if marks.is_empty() {
        return Ok(());
    }
    let at = now();
    let mut writes: Vec<_> = marks.iter().map(|mark| Write::CheckDone { session: mark.session }).collect();
    writes.extend(each.iter().map(|(key, peer)| Write::CheckInterrupted {
        key: (*key).clone(),
        peer: (*peer).clone(),
        at,
    }));
    let leaf = |peers: &Vec<NodeName>| {
        let what = "CHECK_INTERRUPTED".into();
        boot.leaf(at, What::SessionFailed { request_id: None, what, culprit: None, missing: peers.clone() })
    };
    let leaves = groups.iter().map(|(_, peers)| leaf(peers)).collect();
    disk::commit_at_rest(store, Step { writes, leaves }).await?;
    for (key, peer) in each {
        tracing::warn!(%key, %peer, "the node went down while it checked messages of this peer; `tally node status` counts how often");
    }
    Ok(())
}

/// The checks that were interrupted recently.
///
/// # Errors
/// [`StoreError`].
pub fn interrupted(store: &dyn Store) -> Result<Vec<InterruptedCheck>, StoreError> {
    let mut checks = store.interrupted_checks()?;
    checks.retain(|check| now().0.saturating_sub(check.last_at.0) <= INTERRUPTED_REMEMBERED_MS);
    Ok(checks)
}
