//! The node's side of state sync (`tally_signer::state_sync`). An existing node serves its used request IDs, limit
//! reservations and key names, and a new machine fetches them.

use super::{retirements, send_heartbeat};
use crate::disk::commit;
use crate::freeze;
use crate::node::{Node, now};
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::ports::store::{Store, WriteBatch};
use tally_domain::{KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_proto::v1;
use tally_signer::boot::BootIdentity;
use tally_signer::state_sync::{self, CertifiedKey, KeyControl, PAGE_ROWS, SyncHost, SyncProgress};

/// Pause before retrying a sync source or the disk. Requests under velocity limits may be waiting for this machine's
/// vote.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Returns a page of state for a new machine.
///
/// # Errors
/// As [`state_sync::build_page`].
pub fn serve_page(
    node: &Node,
    requester: &NodeName,
    request: &v1::HandOverRequest,
) -> Result<v1::HandOverResponse, Refusal> {
    let (bundle, requester) = (node.bundle(), (requester, request.identity.as_str()));
    let rows = state_sync::build_page(&*node.store, bundle.roster(), requester, &request.cursor, PAGE_ROWS, now())?;
    Ok(v1::HandOverResponse { page: rows })
}

/// Syncs from all sync sources concurrently, without a timeout. Returns immediately if this machine already votes.
pub async fn run(node: Arc<Node>) {
    if !node.state_sync.in_progress() {
        return;
    }
    tracing::info!(
        "this machine is new: it votes after it has copied the used request IDs, limit reservations and key names \
         from its peers"
    );
    tokio::spawn(report_too_few_sources(node.clone()));
    let host = SyncingNode(&node);
    loop {
        join_all(node.peers.by_reachability().iter().map(|peer| sync_from(&host, peer))).await;
        // Prevent epoch switches between reading a key's row and updating the in-memory state.
        let switching = node.epochs.switch_lock.lock().await;
        let finished = state_sync::finish(&host).await;
        drop(switching);
        match finished {
            Ok(true) => break,
            Ok(false) => {}
            Err(refusal) => tracing::error!(%refusal, "cannot finish state sync"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    node.buckets.clear();
    node.state_sync.mark_finished();
    for row in node.store.sync_sources().unwrap_or_default() {
        tracing::info!(teller = %row.sync_source, row.ids, row.reservations, row.names, all = row.is_done(), "synced from this source");
    }
    tracing::info!("state sync is finished; this node votes now");
    join_all(node.peers.by_reachability().iter().map(|peer| send_heartbeat(&node, peer))).await;
}

/// Logs once if too few sync sources are left. This may become apparent only from a bundle that arrives later.
async fn report_too_few_sources(node: Arc<Node>) {
    while node.state_sync.in_progress() {
        if let Ok(Some(progress)) = SyncProgress::read(&*node.store, node.bundle().roster(), node.name())
            && progress.quorum.spare().is_none()
        {
            let (left, needed) = (progress.sync_sources.len(), progress.quorum.votes());
            return tracing::error!(
                left,
                needed,
                "too few sync sources are left: this machine cannot finish state sync, and must be replaced \
                 (docs/operate/state-sync.md)"
            );
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Fetches pages from one sync source until no more are needed from it.
async fn sync_from(host: &SyncingNode<'_>, teller: &NodeName) {
    loop {
        let result = state_sync::sync_page(host, teller).await;
        let is_new = host.0.state_sync.record_outcome(teller, result.as_ref().err().map(|refusal| refusal.reason));
        match result {
            Ok(true) => continue,
            Ok(false) => return,
            Err(refusal) if is_new => tracing::warn!(%teller, %refusal, "state sync is waiting for this sync source"),
            Err(_) => {}
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns the progress of each sync source, or `None` if state sync is not running.
///
/// # Errors
/// As [`SyncProgress::read`].
pub fn status(node: &Node) -> Result<Option<v1::Learning>, Refusal> {
    // Use the flag that rejects calls. The store shows state sync as finished slightly earlier.
    if !node.state_sync.in_progress() {
        return Ok(None);
    }
    let progress = SyncProgress::of_new_machine(&*node.store, node.bundle().roster(), node.name())?;
    let sources = progress.sync_sources.iter().map(|row| v1::Teller {
        node: row.sync_source.to_string(),
        done: row.is_done(),
        ids: row.ids,
        claims: row.reservations,
        names: row.names,
        trouble: node.state_sync.last_error(&row.sync_source).map_or("", Reason::as_str).into(),
    });
    let needed = u32::try_from(progress.quorum.votes()).unwrap_or(u32::MAX);
    Ok(Some(v1::Learning { needed, tellers: sources.collect() }))
}

struct SyncingNode<'a>(&'a Arc<Node>);

impl SyncHost for SyncingNode<'_> {
    fn boot(&self) -> &BootIdentity {
        &self.0.boot
    }

    fn now(&self) -> UnixMillis {
        now()
    }

    fn bundle(&self) -> Arc<Bundle> {
        self.0.bundle()
    }

    fn read<T>(&self, read: impl FnOnce(&dyn Store) -> T) -> T {
        read(&*self.0.store)
    }

    async fn commit(&self, step: WriteBatch) -> Result<(), Refusal> {
        commit(self.0, step).await
    }

    async fn fetch(&self, source: &NodeName, cursor: Vec<u8>) -> Result<Vec<u8>, Refusal> {
        let node = self.0;
        // Require a heartbeat first. It proves the sync source's identity key, and shows its bans and whether it was
        // restored.
        node.peers.status(source).incarnation.ok_or(Reason::Signers)?;
        node.peers.check_fence(source)?;
        let request = v1::HandOverRequest { identity: node.hsm.identity().to_string(), cursor };
        Ok(node.peers.call(source, |mut p| async move { p.hand_over(request).await }).await?.page)
    }

    async fn store_control(&self, source: &NodeName, stop: KeyControl) -> Result<(), Refusal> {
        let stored = match stop {
            KeyControl::Unfreeze(certificate) => {
                freeze::gossip::store_unfreeze(self.0, source, certificate).await.map(drop)
            }
            KeyControl::Freeze(statement) => freeze::gossip::store_freeze(self.0, source, statement).await.map(drop),
            KeyControl::Retirement(certificate) => retirements::receive_listed(self.0, source, certificate).await,
        };
        match stored {
            // A third node has too many freezes, or has had one name assigned to two keys. That must not stall this
            // sync source.
            Err(refusal) if matches!(refusal.reason, Reason::Overloaded | Reason::KeyExists) => Ok(()),
            stored => stored,
        }
    }

    fn note_key(&self, key: CertifiedKey) {
        match key {
            CertifiedKey::Threshold(record, _) => self.0.keys.switch(&record),
            CertifiedKey::Hsm(record, certificate) => drop(self.0.hsm_keys.put(record, Some(certificate))),
        }
    }

    fn note_disputed(&self, key: &KeyName) {
        tracing::error!(%key, "too few sync sources agree on this key's record, so only its name is stored; compare \
             `tally key show` on each node");
    }
}
