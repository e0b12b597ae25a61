//! A node's pairings with all its peers, and the rules for when they end (section 8.1).
//!
//! No lock in this file is held during arithmetic, so a session can begin on a thread that must not block.

use super::handshake::Handshake;
use super::{End, Pairing};
use crate::check::{Abort, Check};
use crate::curve::random_bytes;
use parking_lot::Mutex;
use rand_core::CryptoRng;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_domain::{Digest, KeyName, NodeName, PartyIndex, UnixMillis};

/// How long a nonce and its pairings are used. This limits the value of a copy of a node's memory.
pub(crate) const LIFETIME_MS: u64 = 24 * 60 * 60 * 1_000;

/// How many pairings are kept for one nonce. With two, a late session of a peer's previous process does not displace
/// the pairing with its present one.
pub(crate) const PAIRINGS_PER_NONCE: usize = 2;

/// How many pairings a peer can cause at once. Restarts stay far below this.
pub(crate) const PAIRINGS_BURST: u64 = 32;

/// The time after which a peer can cause one more pairing. A pairing takes about a tenth of a second, so a malicious
/// peer cannot keep a core busy with them.
pub(crate) const PAIRING_INTERVAL_MS: u64 = 250;

/// All pairings of one running node.
#[derive(Default)]
pub struct Pairings(Mutex<BTreeMap<NodeName, Peer>>);

#[derive(Default)]
struct Peer {
    generation: Option<Arc<Generation>>,
    /// Outlives the nonce, because the peer can force a new nonce.
    rate_limit: Arc<Mutex<RateLimit>>,
}

/// One of this node's nonces for a peer, with the pairings that were made with it.
pub(crate) struct Generation {
    pub(crate) nonce: [u8; 32],
    created: UnixMillis,
    rate_limit: Arc<Mutex<RateLimit>>,
    is_retired: Arc<AtomicBool>,
    contents: Mutex<Contents>,
}

#[derive(Default)]
struct Contents {
    /// By the peer's nonce, the oldest first.
    pairings: VecDeque<([u8; 32], Arc<Pairing>)>,
    /// The pairing that was agreed last, with its ID.
    current: Option<(Digest, Arc<Pairing>)>,
    /// The keys whose shares are younger than the nonce.
    reshared_keys: BTreeSet<KeyName>,
}

/// Limits the rate of new pairings.
#[derive(Default)]
struct RateLimit {
    /// When the latest session with the peer began. A session's own start must not be used: the peer chooses when its
    /// offer arrives, and could make it look as if the clock had been set back.
    now_ms: u64,
    /// The time at which the whole burst is available again.
    full_at_ms: u64,
}

impl Pairings {
    /// Begins the handshake of a session for `key`, between this node `me` and `peers`.
    pub fn handshake<'a, R: CryptoRng + ?Sized>(
        &self,
        key: &KeyName,
        me: &NodeName,
        peers: impl IntoIterator<Item = (PartyIndex, &'a NodeName)>,
        now: UnixMillis,
        rng: &mut R,
    ) -> Handshake {
        let mut table = self.0.lock();
        let generation = |(party, name): (PartyIndex, &NodeName)| {
            // An ended nonce is dropped before one is chosen. The key's new shares therefore never meet an older
            // pairing, even if the periodic call of `forget_ended` has not happened yet.
            let peer = table.entry(name.clone()).or_default();
            peer.forget_ended(now, |reshared_keys| reshared_keys.contains(key));

            let Peer { generation, rate_limit } = peer;
            rate_limit.lock().set_time(now);

            let new = || {
                let nonce = random_bytes(rng);
                let rate_limit = rate_limit.clone();
                let (is_retired, contents) = Default::default();
                Arc::new(Generation { nonce, created: now, rate_limit, is_retired, contents })
            };
            (party, name.clone(), generation.get_or_insert_with(new).clone())
        };

        Handshake::new(me.clone(), peers.into_iter().map(generation))
    }

    /// Ensures that the new shares of `key` never sign under a pairing that is older than they are. Call this before
    /// the node can sign with them. Someone who has read a pairing from this node's memory, and later controls the
    /// peer, could otherwise extract the new share, and the refresh would have been in vain.
    ///
    /// The next [`Self::forget_ended`] drops these pairings, so call this also when a key is retired.
    pub fn note_new_shares(&self, key: &KeyName) {
        for generation in self.0.lock().values().filter_map(|peer| peer.generation.as_ref()) {
            generation.contents.lock().reshared_keys.insert(key.clone());
        }
    }

    /// Forgets the pairings that have ended, and those that are older than any key's shares. Call this often: Δ and a
    /// peer's record of one multiplication reveal the share that it used, even after that share was erased.
    pub fn forget_ended(&self, now: UnixMillis) {
        for peer in self.0.lock().values_mut() {
            peer.forget_ended(now, |reshared_keys| !reshared_keys.is_empty());
        }
    }
}

impl Peer {
    fn forget_ended(&mut self, now: UnixMillis, is_outdated_by: impl Fn(&BTreeSet<KeyName>) -> bool) {
        // Refreshing many busy keys in a row must not use up the peer's rate limit.
        if self.generation.take_if(|old| is_outdated_by(&old.contents.lock().reshared_keys)).is_some() {
            self.rate_limit.lock().give_one();
        }

        self.generation.take_if(|old| old.has_ended(now));
    }
}

impl Generation {
    /// A clock that was set back far counts too, so that it cannot extend the lifetime without bound.
    fn has_ended(&self, now: UnixMillis) -> bool {
        self.is_retired.load(Ordering::SeqCst) || now.0.abs_diff(self.created.0) >= LIFETIME_MS
    }

    pub(crate) fn current(&self) -> Option<(Digest, Arc<Pairing>)> {
        self.contents.lock().current.clone()
    }

    pub(crate) fn set_current(&self, id: Digest, pairing: Arc<Pairing>) {
        self.contents.lock().current = Some((id, pairing));
    }

    /// The pairing for the peer's nonce. Concurrent sessions get the same one, and so share the work of its setup.
    pub(crate) fn pairing(&self, me: &NodeName, (party, peer): (PartyIndex, End<'_>)) -> Result<Arc<Pairing>, Abort> {
        let pairings = &mut self.contents.lock().pairings;
        if let Some((_, pairing)) = pairings.iter().find(|(nonce, _)| nonce == peer.nonce) {
            return Ok(pairing.clone());
        }

        // Only a new nonce counts against the limit, and a refused one displaces no pairing.
        Check::PairingRate.require_public(party, self.rate_limit.lock().take())?;

        if pairings.len() == PAIRINGS_PER_NONCE {
            pairings.pop_front();
        }
        let pairing = Arc::new(Pairing::new(End { name: me, nonce: &self.nonce }, peer, self.is_retired.clone()));
        pairings.push_back((*peer.nonce, pairing.clone()));
        Ok(pairing)
    }
}

impl RateLimit {
    fn set_time(&mut self, now: UnixMillis) {
        self.now_ms = now.0;
        // The upper bound matters after the clock was set back.
        self.full_at_ms = self.full_at_ms.clamp(self.now_ms, self.empty_until());
    }

    fn take(&mut self) -> bool {
        let after = self.full_at_ms.saturating_add(PAIRING_INTERVAL_MS);
        let is_allowed = after <= self.empty_until();
        if is_allowed {
            self.full_at_ms = after;
        }
        is_allowed
    }

    /// Makes room for a pairing that this node has caused itself.
    fn give_one(&mut self) {
        self.full_at_ms = self.full_at_ms.saturating_sub(PAIRING_INTERVAL_MS);
    }

    /// The value of `full_at_ms` when nothing is left.
    fn empty_until(&self) -> u64 {
        self.now_ms.saturating_add(PAIRINGS_BURST * PAIRING_INTERVAL_MS)
    }
}
