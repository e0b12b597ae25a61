//! Per-key bans of peers (S-3.15). A ban takes effect in memory before it is on disk, and every session checks here
//! before it sends to a peer. Otherwise a peer that failed a check in one session could learn one bit of this node's
//! long-lived secrets from each other session.
//!
//! A ban covers the key in every epoch of its shares.

use tally_domain::{KeyName, NodeName};
use tally_ports::store::{BanRow, Store, StoreError};
use tokio::sync::watch;

/// All bans of this node.
pub struct Bans(watch::Sender<Vec<BanRow>>);

impl Bans {
    /// Reads the bans from the store.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(store: &dyn Store) -> Result<Self, StoreError> {
        Ok(Self(watch::Sender::new(store.bans()?)))
    }

    /// All bans.
    pub fn all(&self) -> Vec<BanRow> {
        self.0.borrow().clone()
    }

    /// Whether a peer is banned for a key.
    pub fn is_banned(&self, key: &KeyName, peer: &NodeName) -> bool {
        self.find_banned(key, std::slice::from_ref(peer)).is_some()
    }

    /// One of these peers that is banned for a key.
    pub fn find_banned(&self, key: &KeyName, peers: &[NodeName]) -> Option<NodeName> {
        find(&self.0.borrow(), key, peers)
    }

    /// Waits until one of these peers is banned for a key.
    pub async fn wait_for_ban(&self, key: &KeyName, peers: &[NodeName]) -> NodeName {
        let mut updates = self.0.subscribe();
        loop {
            let found = find(&updates.borrow_and_update(), key, peers);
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
        self.0.send_if_modified(|bans| {
            let new = !bans.iter().any(|existing| (&existing.key, &existing.peer) == (&ban.key, &ban.peer));
            if new {
                tracing::error!(key = %ban.key, peer = %ban.peer, what = ban.check, "the peer is banned for this key");
                bans.push(ban);
            }
            new
        });
    }
}

fn find(bans: &[BanRow], key: &KeyName, peers: &[NodeName]) -> Option<NodeName> {
    bans.iter().find(|ban| ban.key == *key && peers.contains(&ban.peer)).map(|ban| ban.peer.clone())
}
