//! Monitors which key shares still exist. This node test-decrypts its own at startup and periodically, and its peers
//! report theirs. Otherwise a lost share would be noticed only when another node fails, and the key would then be lost.

mod signers;

use crate::node::shares::PeerShares;
use crate::timings::{Task, timings};
pub use signers::{KeyHealth, count_by_health, key_signers};

use crate::backup;
use crate::node::Node;
use crate::node::keys::NoShare;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::key::KeyState;
use tally_domain::ports::hsm::HsmError;
use tally_domain::share::ShareState;
use tally_domain::{Epoch, KeyName, NodeName, Refusal};
use tally_proto::v1;

/// Shares on one page: with names of 64 bytes they take a third of the largest message between nodes.
const PAGE: usize = 1_000;

/// Maximum keys that a peer may report. It exceeds any real cluster, and bounds the memory that a peer can consume.
const KEYS_MAX: usize = 100_000;

/// Tests this node's shares one at a time as they become due, until the runtime ends.
pub async fn maintain(node: Arc<Node>) {
    loop {
        for held in signers::active(&node) {
            if held.record.party(node.name()).is_some() && node.shares.is_due(&held.record.name) {
                // The decrypted share is dropped immediately.
                let opened = node.keys.unseal(&held.record, node.name(), &*node.store, &*node.hsm).await.map(drop);
                // A share that was replaced or destroyed during the test is not lost.
                let is_active = node.keys.get(&held.record.name).is_some_and(|now| now.record == held.record);
                if is_active && node.key_ends.get(&held.record.name).is_none() {
                    node.shares.note(&held.record.name, found(&opened));
                }
            }
        }
        node.metrics.round_done(Task::Shares);
        tokio::time::sleep(timings().share_trial).await;
    }
}

/// Maps a test result to the share's state. Returns `None` if the HSM or the disk failed, rather than the share.
fn found(opened: &Result<(), NoShare>) -> Option<ShareState> {
    match opened {
        Ok(()) => Some(ShareState::Opens),
        Err(NoShare::Token(HsmError::KeyNotFound { .. })) => Some(ShareState::Unsealable),
        Err(NoShare::Damaged | NoShare::Token(HsmError::Integrity)) => Some(ShareState::Damaged),
        Err(NoShare::Missing) => Some(ShareState::Missing),
        Err(NoShare::Hollow) => Some(ShareState::Hollow),
        Err(NoShare::Token(_) | NoShare::Store(_)) => None,
    }
}

/// A page of this node's shares, for a peer.
pub fn page(node: &Node, after: &str) -> v1::FetchSharesResponse {
    let list = node.shares.list();
    let rest = node.keys.all().into_iter().filter(|held| held.record.name.as_str() > after);
    let shares = rest.take(PAGE).map(|held| v1::HeldShare {
        key: held.record.name.to_string(),
        epoch: held.record.epoch.0,
        share: node.shares.own(&held.record.name).map_or("", ShareState::as_str).into(),
        backup: backup::peers::word(node, &held.record).into(),
    });
    let recovery_key = node.backups.key_id().map(|id| id.0.to_vec()).unwrap_or_default();
    v1::FetchSharesResponse { list, shares: shares.collect(), recovery_key }
}

/// Fetches a peer's list of shares if its heartbeat announces a new version. Older releases have no list.
pub async fn heard(node: &Arc<Node>, peer: &NodeName, list: u64) {
    if !node.shares.is_news(peer, list) {
        return;
    }
    match fetch(node, peer).await {
        Ok(Some(reported)) => node.shares.note_reported(peer, reported),
        // The list changed while it was read. The next heartbeat triggers a retry.
        Ok(None) => {}
        Err(refusal) => tracing::debug!(peer = %peer, %refusal, "cannot fetch the peer's list of shares"),
    }
}

async fn fetch(node: &Arc<Node>, peer: &NodeName) -> Result<Option<PeerShares>, Refusal> {
    // The peer's list must have its shares of these keys. Of keys that become active later nothing is known yet.
    let mut active = node.keys.all();
    active.retain(|held| held.state == KeyState::Active && held.record.participants.contains(peer));
    let (mut after, mut list, mut listed) = (String::new(), None, HashMap::new());
    let mut backups = backup::peers::expect(&active);
    let complete = loop {
        let request = v1::FetchSharesRequest { after: after.clone() };
        let page = node.peers.call(peer, |mut p| async move { p.fetch_shares(request).await }).await?;
        if *list.get_or_insert(page.list) != page.list {
            return Ok(None);
        }
        backup::peers::add(&mut backups, &page);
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
    node.backups.known().peers.insert(peer.clone(), backups);
    for held in node.keys.all() {
        if let Some((theirs, _)) =
            listed.get(held.record.name.as_str()).filter(|(theirs, _)| *theirs > held.record.epoch)
        {
            node.epochs.look_at(&held.record.name, Duration::ZERO, Some(*theirs));
        }
    }
    let state = |name: &KeyName, epoch| match listed.get(name.as_str()) {
        Some((theirs, state)) => state.filter(|_| *theirs == epoch),
        None => complete.then_some(ShareState::Missing),
    };
    let shares = active.iter().map(|held| (held.record.name.clone(), state(&held.record.name, held.record.epoch)));
    Ok(Some(PeerShares { list: list.unwrap_or_default(), shares: shares.collect() }))
}
