//! Manages the markers that sessions keep on disk while they run oblivious transfer (OT) checks
//! (`tally_signer::checks`, S-3.16). A session removes its own marker, startup counts the leftover markers, and a clean
//! shutdown leaves none.
//!
//! INVARIANT: at most one check fails per key and peer between two starts, and its marker is removed only in the write
//! batch that records the failure. Counting one interruption per start therefore covers every unrecorded failure,
//! however many sessions were open.
//!
//! A marker is a row in the store that says a check is in progress. Each check lets a malicious peer test one guess
//! about this node's OT secret, so a crash must not hide a failed check.

use crate::clock::now;
use crate::features::sign::SignContext;
use crate::features::sign::sessions::SessionHandle;
use crate::features::sign::stalls::OnStall;
use crate::randomness::fresh_rng;
use crate::state::disk::{self, commit};
use rand::Rng as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::EventBody;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, Epoch, KeyName, NodeName, Refusal};
use tally_mpc::Fault;
use tally_ports::store::{INTERRUPTIONS_MAX, InterruptedCheck, Store, StoreError, Write, WriteBatch};
use tally_signer::boot::BootIdentity;
use tally_signer::session::SessionError;
use tokio::runtime::Handle;
use tokio::sync::OwnedMutexGuard;

/// Longest time that a shutdown waits for a store that does not write: half of what the systemd unit allows.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// A session's marker on the disk. Dropping it removes the marker, unless one of the session's checks has failed.
pub struct CheckMarker {
    ctx: Arc<SignContext>,
    id: Digest,
    key: KeyName,
    epoch: Epoch,
    peers: Vec<NodeName>,
    state: State,
}

enum State {
    /// No check has failed.
    Open,
    /// A check has failed, and that is not on the disk yet.
    Failed,
    /// A write batch has removed the marker.
    Removed,
}

/// A session's registration and inbox (`SessionHandle`), with its marker if the session runs OT checks.
pub struct SessionWithMarker {
    /// The session's registration and inbox.
    pub session_handle: SessionHandle,
    /// The marker, until the checks are over.
    pub check_marker: Option<CheckMarker>,
    /// What the session does about a node whose disk is stalled.
    pub on_stall: OnStall,
}

impl From<SessionHandle> for SessionWithMarker {
    fn from(session_handle: SessionHandle) -> Self {
        Self { session_handle, check_marker: None, on_stall: OnStall::Wait }
    }
}

impl CheckMarker {
    /// Creates the guard for a marker that is about to be written.
    ///
    /// # Errors
    /// `SIGNERS` during a shutdown.
    pub fn new(ctx: &Arc<SignContext>, record: &KeyRecord, peers: &[NodeName]) -> Result<Self, Refusal> {
        // Use a random ID. The leader chooses the session ID, and could reuse it to remove the marker of a failed
        // check.
        let mut id = Digest([0; 32]);
        fresh_rng().fill_bytes(&mut id.0);
        ctx.checks.open()?;
        let key = record.name.clone();
        let epoch = record.epoch;
        let peers = peers.to_vec();
        Ok(Self { ctx: ctx.clone(), id, key, epoch, peers, state: State::Open })
    }

    /// The id under which the marker is stored.
    pub fn id(&self) -> Digest {
        self.id
    }

    /// Takes the locks for running a check. The caller holds them until any failure has taken effect in memory.
    ///
    /// # Errors
    /// When a peer was banned or blocked meanwhile, or the node is shutting down.
    pub async fn begin_check(&self) -> Result<Vec<OwnedMutexGuard<()>>, SessionError> {
        let Self { ctx, key, epoch, peers, .. } = self;
        let guards = ctx.checks.lock(key, peers).await;
        if let Some(peer) = ctx.bans.find_banned(key, peers) {
            return Err(SessionError::Banned { peer });
        }
        let allowed = peers.iter().try_for_each(|peer| ctx.checks.check_allowed(key, *epoch, ctx.name(), peer));
        allowed.map(|()| guards).map_err(SessionError::Own)
    }

    /// Notes why the session ends. If a check has failed, dropping the marker no longer removes it.
    pub fn record_failure(&mut self, error: &SessionError) {
        let SessionError::Fault(fault) = error else { return };
        if matches!(fault, Fault::Crashed { culprit: None, .. }) {
            // Nobody can be banned, but the peer that caused the crash must not get a second guess.
            self.peers.iter().for_each(|peer| self.ctx.checks.block(&self.key, self.epoch, peer, now()));
            self.state = State::Failed;
        } else if fault.party_to_ban().is_some() {
            self.state = State::Failed;
        }
    }

    /// Records that a durable write batch has removed the marker.
    pub fn set_removed(mut self) {
        self.state = State::Removed;
    }
}

impl Drop for CheckMarker {
    fn drop(&mut self) {
        match self.state {
            State::Removed => self.ctx.checks.close(),
            // The session stays open, so that a shutdown leaves the marker for the next start to count.
            State::Failed => {}
            State::Open => {
                let Ok(runtime) = Handle::try_current() else { return };
                let ctx = self.ctx.clone();
                let session = self.id;
                runtime.spawn(async move {
                    // If this write fails, the shutdown removes the marker.
                    drop(
                        commit(
                            &ctx,
                            WriteBatch { writes: vec![Write::CheckDone { session }], log_entries: Vec::new() },
                        )
                        .await,
                    );
                    ctx.checks.close();
                });
            }
        }
    }
}

/// Commits a write batch together with the removal of the session's marker, if it has one.
///
/// # Errors
/// As [`commit`]. The session then keeps its marker.
pub async fn commit_and_remove(
    ctx: &SignContext,
    mut batch: WriteBatch,
    check_marker: &mut Option<CheckMarker>,
) -> Result<(), Refusal> {
    batch.writes.extend(check_marker.as_ref().map(|check_marker| Write::CheckDone { session: check_marker.id }));
    commit(ctx, batch).await?;
    check_marker.take().into_iter().for_each(CheckMarker::set_removed);
    Ok(())
}

/// Waits for `stop`, then ends all sessions that run checks, and waits until their verdicts are on the disk.
pub async fn drain_after(stop: impl Future<Output = ()>, ctx: Arc<SignContext>) {
    stop.await;
    let open = ctx.checks.stop();
    if open > 0 {
        tracing::info!(open, "the shutdown is waiting for open checks");
    }
    let drained = async {
        ctx.checks.all_closed().await;
        // No check has an unwritten failure now, so any marker that is left is one whose removal has failed.
        let left = ctx.store.pending_checks()?.into_iter();
        let writes: Vec<_> = left.map(|check_marker| Write::CheckDone { session: check_marker.session }).collect();
        if writes.is_empty() { Ok(()) } else { commit(&ctx, WriteBatch { writes, log_entries: Vec::new() }).await }
    };
    if !matches!(tokio::time::timeout(DRAIN_TIMEOUT, drained).await, Ok(Ok(()))) {
        tracing::error!("the verdicts of some checks are not on the disk; the next start counts an interruption");
    }
}

/// Counts one interruption for each key and peer that has a marker, and logs it. A replica that takes over does the
/// same.
///
/// # Errors
/// [`StoreError`]. The node must not serve then.
pub async fn count_interrupted(store: &dyn Store, boot: &BootIdentity) -> Result<(), StoreError> {
    let markers = store.pending_checks()?;
    let groups: BTreeSet<_> = markers.iter().map(|check_marker| (&check_marker.key, &check_marker.peers)).collect();
    let pairs: BTreeSet<_> =
        groups.iter().flat_map(|(key, peers)| peers.iter().map(move |peer| (*key, peer))).collect();
    if markers.is_empty() {
        return Ok(());
    }
    let at = now();
    let mut writes: Vec<_> =
        markers.iter().map(|check_marker| Write::CheckDone { session: check_marker.session }).collect();
    writes.extend(pairs.iter().map(|(key, peer)| Write::CheckInterrupted {
        key: (*key).clone(),
        peer: (*peer).clone(),
        at,
    }));
    let entry = |peers: &Vec<NodeName>| {
        let reason = "CHECK_INTERRUPTED".into();
        boot.log_entry(at, EventBody::SessionFailed { request_id: None, reason, culprit: None, missing: peers.clone() })
    };
    let entries = groups.iter().map(|(_, peers)| entry(peers)).collect();
    disk::commit_direct(store, WriteBatch { writes, log_entries: entries }).await?;
    for InterruptedCheck { key, peer, count: times, .. } in store.interrupted_checks()? {
        if times >= INTERRUPTIONS_MAX {
            tracing::error!(%key, %peer, times, "too many checks were interrupted; this node does not sign with this peer until `tally key refresh`");
        } else if pairs.contains(&(&key, &peer)) {
            tracing::warn!(%key, %peer, times, most = INTERRUPTIONS_MAX, "the node went down while it checked messages of this peer; `tally key refresh` resets the count");
        }
    }
    Ok(())
}

/// The interrupted checks of the shares that are in use.
pub fn interrupted_checks(ctx: &SignContext) -> Vec<InterruptedCheck> {
    let in_use = |(epoch, check): &(Epoch, InterruptedCheck)| {
        ctx.keys.get(&check.key).is_some_and(|key_entry| key_entry.record.epoch == *epoch)
            && ctx.retirements.get(&check.key).is_none()
    };
    ctx.checks.counts().into_iter().filter(in_use).map(|(_, check)| check).collect()
}
