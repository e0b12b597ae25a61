//! Bans of peers (S-3.15). A ban takes effect in memory before it is on disk, and every session checks here
//! before it sends to a peer. Otherwise a peer that failed a check in one session could learn one bit of this node's
//! long-lived secrets from each other session.
//!
//! A ban covers its key in every epoch of its shares. Some also cover all other ECDSA keys, including later ones.

use crate::state::Core;
use std::sync::Arc;
use tally_domain::key::KeyState;
use tally_domain::{KeyName, NodeName, Scheme};
use tally_ports::store::{BanRow, StoreError};
use tally_signer::session::covers_all_ecdsa_keys;
use tokio::sync::watch;

pub struct Bans {
    core: Arc<Core>,
    rows: watch::Sender<Vec<BanRow>>,
}

impl Bans {
    /// Reads the bans from the store.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(core: &Arc<Core>) -> Result<Self, StoreError> {
        Ok(Self { core: core.clone(), rows: watch::Sender::new(core.store.bans()?) })
    }

    pub fn all(&self) -> Vec<BanRow> {
        self.rows.borrow().clone()
    }

    pub fn is_banned(&self, key: &KeyName, peer: &NodeName) -> bool {
        self.find_banned(key, std::slice::from_ref(peer)).is_some()
    }

    /// One of these peers that is banned for a key.
    pub fn find_banned(&self, key: &KeyName, peers: &[NodeName]) -> Option<NodeName> {
        self.find(&self.rows.borrow(), key, peers)
    }

    /// Waits until one of these peers is banned for a key.
    pub async fn wait_for_ban(&self, key: &KeyName, peers: &[NodeName]) -> NodeName {
        let mut updates = self.rows.subscribe();
        loop {
            let found = self.find(&updates.borrow_and_update(), key, peers);
            if let Some(peer) = found {
                return peer;
            }
            if updates.changed().await.is_err() {
                // Does not happen: `self` holds the sender for as long as this borrows it.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Bans a peer in memory, with immediate effect. The caller must write the ban to the store.
    pub fn put(&self, ban: BanRow) {
        self.rows.send_if_modified(|bans| {
            let is_same = |existing: &BanRow| (&existing.key, &existing.peer) == (&ban.key, &ban.peer);
            let all_ecdsa_keys = covers_all_ecdsa_keys(&ban);
            if all_ecdsa_keys {
                bans.retain(|existing| !is_same(existing) || covers_all_ecdsa_keys(existing));
            }
            let new = !bans.iter().any(is_same);
            if new {
                tracing::error!(key = %ban.key, peer = %ban.peer, what = ban.check, all_ecdsa_keys, "the peer is banned for this key");
                bans.push(ban);
            }
            new
        });
    }

    fn find(&self, bans: &[BanRow], key: &KeyName, peers: &[NodeName]) -> Option<NodeName> {
        let covers_key = |ban: &BanRow| ban.key == *key || (covers_all_ecdsa_keys(ban) && self.is_ecdsa(key));
        bans.iter().find(|ban| peers.contains(&ban.peer) && covers_key(ban)).map(|ban| ban.peer.clone())
    }

    /// A key that is still being generated does not count, because key generation uses no pairing.
    fn is_ecdsa(&self, key: &KeyName) -> bool {
        let entry = self.core.keys.get(key);
        entry.is_some_and(|entry| entry.state == KeyState::Active && entry.record.scheme == Scheme::EcdsaSecp256k1)
    }
}
