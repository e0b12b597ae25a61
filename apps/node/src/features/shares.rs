//! Monitors which key shares still exist. This node test-decrypts its own at startup and periodically, and its peers
//! report theirs. Otherwise a lost share would be noticed only when another node fails, and the key would then be lost.
//!
//! `epochs` switches a key to its new shares, and `cleanup` erases the old ones.

pub mod changes;
pub mod cleanup;
pub mod epochs;
pub mod repair;
pub mod request_ids;
mod signers;
mod state;

use crate::features::backup::{self, BackupContext};
use crate::features::bans::state::Bans;
use crate::state::keys::ShareError;
use crate::state::{Core, extends};
use crate::timings::{Task, timings};
use changes::Epochs;
pub use signers::{KeyHealth, count_by_health, key_signers, signers};
use state::{PeerShares, ShareHealth};

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::key::KeyState;
use tally_domain::share::ShareState;
use tally_domain::{Epoch, HsmLevel, KeyName, NodeName, Refusal};
use tally_ports::hsm::HsmError;
use tally_proto::v1;

/// Shares on one page: with names of 64 bytes they take a third of the largest message between nodes.
const PAGE_SIZE: usize = 1_000;

/// Maximum keys that a peer may report. It bounds the memory that a peer can consume.
pub const KEYS_MAX: usize = 100_000;

/// The state and handles for monitoring shares and switching epochs.
pub struct SharesContext {
    core: Arc<Core>,
    bans: Arc<Bans>,
    pub backup: Arc<BackupContext>,
    health: ShareHealth,
    epochs: Epochs,
    wake: tokio::sync::Notify,
}

extends!(SharesContext, core: Core);

impl SharesContext {
    pub fn new(core: &Arc<Core>, bans: &Arc<Bans>, backup: &Arc<BackupContext>) -> Arc<Self> {
        Arc::new(Self {
            core: core.clone(),
            bans: bans.clone(),
            backup: backup.clone(),
            health: ShareHealth::default(),
            epochs: Epochs::default(),
            wake: tokio::sync::Notify::new(),
        })
    }

    /// Whether this node's and its peers' shares can still be decrypted.
    pub fn health(&self) -> &ShareHealth {
        &self.health
    }

    /// The changes of shares that are in progress.
    pub fn epochs(&self) -> &Epochs {
        &self.epochs
    }

    /// The version of the list that [`page`] serves. It grows when the state of a share or of its backup changes.
    pub fn list_version(&self) -> u64 {
        self.health.list_version() + self.backup.coverage_changes()
    }
}

/// Tests this node's shares one at a time as they become due, until the runtime ends.
pub async fn maintain(ctx: Arc<SharesContext>) {
    loop {
        for entry in signers::active_keys(&ctx) {
            if entry.record.party(ctx.name()).is_some() && ctx.health.is_due(&entry.record.name) {
                let started = Instant::now();
                // The decrypted share is dropped immediately.
                let result = ctx.keys.unseal(&entry.record, ctx.name(), &*ctx.store, &*ctx.hsm).await.map(drop);
                // A share that was replaced or destroyed during the test is not lost.
                let is_active = ctx.keys.get(&entry.record.name).is_some_and(|current| current.record == entry.record);
                if is_active && ctx.retirements.get(&entry.record.name).is_none() {
                    ctx.health.record_test(&entry.record.name, share_state(&result));
                }
                // A small device does one thing at a time, and a pass takes minutes. Leave half of its time to signing.
                if ctx.config.hsm.level == HsmLevel::Shares {
                    tokio::time::sleep(started.elapsed()).await;
                    // The whole pass may take longer than a task that counts as stalled.
                    ctx.metrics.count_round(Task::Shares);
                }
            }
        }
        ctx.metrics.count_round(Task::Shares);
        let _timed_out = tokio::time::timeout(timings().share_test, ctx.wake.notified()).await;
    }
}

/// Wakes [`maintain`] if a share is waiting for its first test, and returns whether one is.
pub fn test_new_shares(ctx: &SharesContext) -> bool {
    let is_new = |key: &KeyName| ctx.health.own(key).is_none() && ctx.health.is_due(key);
    let has_new =
        signers::active_keys(ctx).any(|entry| entry.record.party(ctx.name()).is_some() && is_new(&entry.record.name));
    if has_new {
        ctx.wake.notify_one();
    }
    has_new
}

/// Maps a test result to the share's state. Returns `None` if the HSM or the disk failed, rather than the share.
fn share_state(result: &Result<(), ShareError>) -> Option<ShareState> {
    match result {
        Ok(()) => Some(ShareState::Opens),
        Err(ShareError::Hsm(HsmError::KeyNotFound { .. })) => Some(ShareState::Unsealable),
        Err(ShareError::Damaged | ShareError::Hsm(HsmError::Integrity)) => Some(ShareState::Damaged),
        Err(ShareError::Missing) => Some(ShareState::Missing),
        Err(ShareError::FromBackup) => Some(ShareState::Hollow),
        Err(ShareError::Hsm(_) | ShareError::Store(_)) => None,
    }
}

/// A page of this node's shares, for a peer.
pub fn page(ctx: &SharesContext, after: &str) -> v1::FetchSharesResponse {
    let list_version = ctx.list_version();
    // The cursor is empty for the first page, and otherwise a name from the previous one.
    let keys = ctx.keys.page(KeyName::parse(after).ok().as_ref(), PAGE_SIZE);
    let shares = keys.into_iter().map(|entry| v1::HeldShare {
        key: entry.record.name.to_string(),
        epoch: entry.record.epoch.0,
        share: ctx.health.own(&entry.record.name).map_or("", ShareState::as_str).into(),
        backup: backup::peers::status_name(&ctx.backup, &entry.record).into(),
    });
    let recovery_key = ctx.backup.backups().key_id().map(|id| id.0.to_vec()).unwrap_or_default();
    v1::FetchSharesResponse { list: list_version, shares: shares.collect(), recovery_key }
}

/// Fetches a peer's list of shares if its heartbeat announces a new version. Older software versions have no list.
pub async fn fetch_if_changed(ctx: &Arc<SharesContext>, peer: &NodeName, list_version: u64) {
    if !ctx.health.needs_fetch(peer, list_version) {
        return;
    }
    let own_version = ctx.health.list_version();
    match fetch(ctx, peer).await {
        // This node's keys may have changed meanwhile. Version 0 makes the next heartbeat fetch the list again.
        Ok(Some(reported)) if ctx.health.list_version() != own_version => {
            ctx.health.record_report(peer, PeerShares { list_version: 0, ..reported });
        }
        Ok(Some(reported)) => ctx.health.record_report(peer, reported),
        // The list changed while it was read. The next heartbeat triggers a retry.
        Ok(None) => {}
        Err(refusal) => tracing::debug!(peer = %peer, %refusal, "cannot fetch the peer's list of shares"),
    }
}

async fn fetch(ctx: &Arc<SharesContext>, peer: &NodeName) -> Result<Option<PeerShares>, Refusal> {
    // A share counts as missing only if its key was already active before the fetch, so take that list first.
    let mut active = ctx.keys.all();
    active.retain(|entry| entry.state == KeyState::Active && entry.record.participants.contains(peer));
    let mut after = String::new();
    let mut list_version = None;
    let mut listed = HashMap::new();
    let mut backups = backup::peers::initial_report(&active);
    let complete = loop {
        let request = v1::FetchSharesRequest { after: after.clone() };
        let page = ctx.peers.call(peer, |mut p| async move { p.fetch_shares(request).await }).await?;
        if *list_version.get_or_insert(page.list) != page.list {
            return Ok(None);
        }
        backup::peers::add_page(&mut backups, &page);
        // Names must ascend, so that a peer cannot make this endless.
        let next = page.shares.last().map(|share| share.key.clone()).filter(|last| *last > after);
        listed.extend(
            page.shares.into_iter().map(|share| (share.key, (Epoch(share.epoch), ShareState::parse(&share.share)))),
        );
        match next {
            Some(next) if listed.len() < KEYS_MAX => after = next,
            next => break next.is_none(),
        }
    };
    ctx.backup.backups().inventory().peers.insert(peer.clone(), backups);
    for entry in ctx.keys.all() {
        if let Some((peer_epoch, _)) =
            listed.get(entry.record.name.as_str()).filter(|(peer_epoch, _)| *peer_epoch > entry.record.epoch)
        {
            ctx.epochs.schedule(&entry.record.name, Duration::ZERO, Some(*peer_epoch));
        }
    }
    let state = |name: &KeyName, epoch| match listed.get(name.as_str()) {
        Some((peer_epoch, state)) => state.filter(|_| *peer_epoch == epoch),
        None => complete.then_some(ShareState::Missing),
    };
    let shares = active.iter().map(|entry| (entry.record.name.clone(), state(&entry.record.name, entry.record.epoch)));
    Ok(Some(PeerShares { list_version: list_version.unwrap_or_default(), shares: shares.collect() }))
}
