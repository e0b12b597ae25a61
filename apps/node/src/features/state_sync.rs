//! The node's side of state sync (`tally_signer::state_sync`). An existing node serves its used request IDs, limit
//! reservations and key names, and a new machine fetches them.

use crate::clock::now;
use crate::features::freeze::{self, FreezeContext};
use crate::features::heartbeat::{HeartbeatContext, send_heartbeat};
use crate::features::retirement::{self, RetirementContext};
use crate::features::shares::SharesContext;
use crate::state::disk::{commit, spare_bytes};
use crate::state::{Core, extends};
use futures_util::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_ports::store::{Store, WriteBatch};
use tally_proto::v1;
use tally_signer::boot::BootIdentity;
use tally_signer::state_sync::{self, CertifiedKey, KeyControl, PAGE_ROWS, SyncHost, SyncProgress};

/// Pause before retrying a sync source or the disk. Requests under velocity limits may be waiting for this machine's
/// vote.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub struct StateSyncContext {
    core: Arc<Core>,
    shares: Arc<SharesContext>,
    freeze: Arc<FreezeContext>,
    retirement: Arc<RetirementContext>,
    heartbeat: Arc<HeartbeatContext>,
    /// The error of the last call to each sync source, if it failed.
    errors: Mutex<BTreeMap<NodeName, Reason>>,
}

extends!(StateSyncContext, core: Core);

impl StateSyncContext {
    pub fn new(
        core: &Arc<Core>,
        shares: &Arc<SharesContext>,
        freeze: &Arc<FreezeContext>,
        retirement: &Arc<RetirementContext>,
        heartbeat: &Arc<HeartbeatContext>,
    ) -> Arc<Self> {
        Arc::new(Self {
            core: core.clone(),
            shares: shares.clone(),
            freeze: freeze.clone(),
            retirement: retirement.clone(),
            heartbeat: heartbeat.clone(),
            errors: Mutex::default(),
        })
    }

    /// Returns the reason why a sync source is stalled.
    fn last_error(&self, source: &NodeName) -> Option<Reason> {
        self.errors.lock().get(source).copied()
    }

    /// Records the outcome of a call to a sync source. Returns whether it differs from the previous one.
    fn record_outcome(&self, source: &NodeName, error: Option<Reason>) -> bool {
        let mut errors = self.errors.lock();
        let before = errors.remove(source);
        errors.extend(error.map(|reason| (source.clone(), reason)));
        before != error
    }
}

/// Returns a page of state for a new machine.
///
/// # Errors
/// As [`state_sync::build_page`].
pub fn serve_page(
    ctx: &StateSyncContext,
    requester: &NodeName,
    request: &v1::HandOverRequest,
) -> Result<v1::HandOverResponse, Refusal> {
    let bundle = ctx.bundle();
    let requester = (requester, request.identity.as_str());
    let rows = state_sync::build_page(&*ctx.store, bundle.roster(), requester, &request.cursor, PAGE_ROWS, now())?;
    Ok(v1::HandOverResponse { page: rows })
}

/// Syncs from all sync sources concurrently, without a timeout. Returns immediately if this machine already votes.
pub async fn run(ctx: Arc<StateSyncContext>) {
    if !ctx.state_sync.in_progress() {
        return;
    }
    tracing::info!(
        "this machine is new: it votes after it has copied the used request IDs, limit reservations and key names \
         from its peers"
    );
    crate::lifecycle::spawn("state sync report", report_too_few_sources(ctx.clone()));
    let host = SyncingNode(&ctx);
    loop {
        join_all(ctx.peers.by_reachability().iter().map(|peer| sync_from(&host, peer))).await;
        // Prevent epoch switches between reading a key's row and updating the in-memory state.
        let switch_guard = ctx.shares.epochs().switch_lock.lock().await;
        let finished = state_sync::finish(&host).await;
        drop(switch_guard);
        match finished {
            Ok(true) => break,
            Ok(false) => {}
            Err(refusal) => tracing::error!(%refusal, "cannot finish state sync"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    ctx.buckets.clear();
    ctx.state_sync.mark_finished();
    for row in ctx.store.sync_sources().unwrap_or_default() {
        tracing::info!(teller = %row.sync_source, row.ids, row.reservations, row.names, all = row.is_done(), "synced from this source");
    }
    tracing::info!("state sync is finished; this node votes now");
    join_all(ctx.peers.by_reachability().iter().map(|peer| send_heartbeat(&ctx.heartbeat, peer))).await;
}

/// Logs once if too few sync sources are left. This may become apparent only from a bundle that arrives later.
async fn report_too_few_sources(ctx: Arc<StateSyncContext>) {
    while ctx.state_sync.in_progress() {
        if let Ok(Some(progress)) = SyncProgress::read(&*ctx.store, ctx.bundle().roster(), ctx.name())
            && progress.quorum.spare_voters().is_none()
        {
            let left = progress.sync_sources.len();
            let needed = progress.quorum.votes();
            return tracing::error!(
                left,
                needed,
                "too few sync sources are left: this machine cannot finish state sync, and must be replaced \
                 (docs/operate/nodes.md)"
            );
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Fetches pages from one sync source until no more are needed from it.
async fn sync_from(host: &SyncingNode<'_>, source: &NodeName) {
    loop {
        let result = state_sync::sync_page(host, source).await;
        let is_new = host.0.record_outcome(source, result.as_ref().err().map(|refusal| refusal.reason));
        match result {
            Ok(true) => continue,
            Ok(false) => return,
            Err(refusal) if is_new => {
                tracing::warn!(teller = %source, %refusal, "state sync is waiting for this sync source")
            }
            Err(_) => {}
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns the progress of each sync source, or `None` if state sync is not running.
///
/// # Errors
/// As [`SyncProgress::read`].
pub fn status(ctx: &StateSyncContext) -> Result<Option<v1::Learning>, Refusal> {
    // Use the same in-memory flag that makes this node reject calls. The store shows state sync as finished slightly
    // earlier.
    if !ctx.state_sync.in_progress() {
        return Ok(None);
    }
    let progress = SyncProgress::for_new_machine(&*ctx.store, ctx.bundle().roster(), ctx.name())?;
    let sources = progress.sync_sources.iter().map(|row| v1::Teller {
        node: row.sync_source.to_string(),
        done: row.is_done(),
        ids: row.ids,
        claims: row.reservations,
        names: row.names,
        trouble: ctx.last_error(&row.sync_source).map_or("", Reason::as_str).into(),
    });
    let needed = u32::try_from(progress.quorum.votes()).unwrap_or(u32::MAX);
    Ok(Some(v1::Learning { needed, tellers: sources.collect() }))
}

struct SyncingNode<'a>(&'a Arc<StateSyncContext>);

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

    fn spare_bytes(&self) -> Result<u64, Refusal> {
        spare_bytes(self.0)
    }

    async fn commit(&self, batch: WriteBatch) -> Result<(), Refusal> {
        commit(self.0, batch).await
    }

    async fn fetch(&self, source: &NodeName, cursor: Vec<u8>) -> Result<Vec<u8>, Refusal> {
        let ctx = self.0;
        // Require a heartbeat first. It proves the sync source's identity key, and shows its bans and whether it was
        // restored.
        ctx.peers.status(source).incarnation.ok_or(Reason::Signers)?;
        ctx.peers.check_fence(source)?;
        let request = v1::HandOverRequest { identity: ctx.hsm.identity().to_string(), cursor };
        Ok(ctx.peers.call(source, |mut p| async move { p.hand_over(request).await }).await?.page)
    }

    async fn store_control(&self, source: &NodeName, control: KeyControl) -> Result<(), Refusal> {
        let stored = match control {
            KeyControl::Unfreeze(certificate) => {
                freeze::gossip::store_unfreeze(&self.0.freeze, source, certificate).await.map(drop)
            }
            KeyControl::Freeze(message) => {
                freeze::gossip::store_freeze(&self.0.freeze, source, message).await.map(drop)
            }
            KeyControl::Retirement(certificate) => {
                retirement::gossip::receive_listed(&self.0.retirement, source, certificate).await
            }
        };
        match stored {
            // Some other node has exceeded its freeze quota, or has caused one name to be assigned to two keys. That
            // must not stall this sync source.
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
