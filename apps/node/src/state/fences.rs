//! Detects nodes that were restored from an older copy. For each peer, tracks what the peer has signed about its own
//! log and incarnations, and whether it has seen state of this node that this node has lost. The in-memory state is
//! current as of the last message, and the stored state as of this node's last write batch.
//!
//! An acceptance records that a peer's operator has run `tallyd --accept-restore` for this node.

use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use tally_domain::boot::SignedMessage;
use tally_domain::restored::LastLogEntry;
use tally_domain::roster::Roster;
use tally_domain::{Digest, NodeName, UnixMillis};
use tally_ports::store::{Store, StoreError, Write};
use tally_signer::fence::{self, PeerRecord, SignedState};

/// The number of consecutive heartbeats with an unfinished rollback check after which the operator is warned. They take
/// a minute or two. A few are normal after a restart.
pub const UNCHECKED_HEARTBEATS_MAX: u64 = 100;

/// The rollback detection state for one peer.
#[derive(Default)]
pub struct PeerFenceState {
    /// The part that is stored and survives a restart.
    pub record: PeerRecord,
    /// The number of this node's audit log entries that the peer last reported having seen.
    pub seen_entries: u64,
    /// Digest of the peer's own signatures that this node last sent back to it.
    pub echoed_digest: Option<Digest>,
    /// Digest of this node's own signatures that the peer last sent back, while this node lacks some of what they
    /// cover.
    pub lost_state: Option<Digest>,
    /// Whether the peer has fenced this node without sending signatures as proof, as version 0.1 does.
    pub fences_without_proof: bool,
    /// The number of consecutive heartbeats in which the check of this node's own signatures waited for the archive.
    pub deferred_heartbeats: u64,
    /// The number of consecutive heartbeats in which the peer has not proved that its log extends the known one.
    pub unproven_heartbeats: u64,
    unsaved: bool,
}

/// The rollback detection state for all peers.
#[cfg_attr(test, derive(Default))]
pub struct Fences {
    peers: Mutex<HashMap<NodeName, PeerFenceState>>,
    node_count: AtomicUsize,
}

impl Fences {
    /// Reads the stored part for every other node of the roster.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(store: &dyn Store, me: &NodeName, roster: &Roster) -> Result<Self, StoreError> {
        let load_peer = |peer: &NodeName| -> Result<PeerFenceState, StoreError> {
            let record =
                store.peer_state(peer)?.map_or(Ok(PeerRecord::default()), |bytes| PeerRecord::decode(bytes.as_slice()));
            let record = record
                .map_err(|_| StoreError::Damaged { detail: format!("cannot decode the stored record of {peer}") })?;
            Ok(PeerFenceState { record, ..PeerFenceState::default() })
        };
        let others = roster.nodes.iter().map(|n| &n.name).filter(|name| *name != me);
        let peers = others.map(|name| Ok((name.clone(), load_peer(name)?))).collect::<Result<_, StoreError>>()?;
        Ok(Self { peers: Mutex::new(peers), node_count: roster.nodes.len().into() })
    }

    /// Forgets a machine that is replaced or removed. The caller clears the stored part.
    pub fn forget(&self, peer: &NodeName) {
        self.peers().remove(peer);
    }

    /// Notes how many nodes a new roster has.
    pub fn set_node_count(&self, nodes: usize) {
        self.node_count.store(nodes, Ordering::Relaxed);
    }

    fn peers(&self) -> MutexGuard<'_, HashMap<NodeName, PeerFenceState>> {
        self.peers.lock()
    }

    /// Reads or updates a peer's state. Changes to the stored part reach the disk with this node's next write batch.
    pub fn with_peer<T>(&self, peer: &NodeName, access: impl FnOnce(&mut PeerFenceState) -> T) -> T {
        let mut peers = self.peers();
        let state = peers.entry(peer.clone()).or_default();
        let before = state.record.clone();
        let result = access(state);
        state.unsaved |= state.record != before;
        result
    }

    /// The peers whose state satisfies a condition.
    pub fn peers_where(&self, condition: impl Fn(&PeerFenceState) -> bool) -> Vec<NodeName> {
        self.peers().iter().filter(|(_, state)| condition(state)).map(|(peer, _)| peer.clone()).collect()
    }

    /// Keeps the signed log position that came with a vote, a partial signature or a result, if it is the peer's
    /// highest. The signature is verified only on use, because a peer that sends a false one harms only itself.
    pub fn record_last_entry(&self, peer: &NodeName, entry: Option<SignedMessage>) {
        let index = |entry: &SignedMessage| LastLogEntry::read_unverified(entry).map(|entry| entry.index);
        let Some((new, entry)) = entry.and_then(|entry| Some((index(&entry)?, entry))) else { return };
        let mut peers = self.peers();
        let Some(state) = peers.get_mut(peer) else { return };
        if state.record.signed.entry.as_ref().and_then(index).is_none_or(|old| new > old) {
            state.record.signed.entry = Some(entry);
            state.unsaved = true;
        }
    }

    /// Passes all unsaved changes to `queue`, which adds them to a write batch and enqueues it. The lock is held
    /// meanwhile, so that changes are queued in order.
    pub fn with_unsaved<T>(&self, queue: impl FnOnce(Vec<Write>) -> T) -> (T, Vec<NodeName>) {
        let mut peers = self.peers();
        let take_unsaved = |(peer, state): (&NodeName, &mut PeerFenceState)| {
            std::mem::take(&mut state.unsaved).then(|| (peer.clone(), state.record.encode_to_vec()))
        };
        let unsaved: Vec<_> = peers.iter_mut().filter_map(take_unsaved).collect();
        let names = unsaved.iter().map(|(peer, _)| peer.clone()).collect();
        let queued =
            queue(unsaved.into_iter().map(|(node, encoded)| Write::PeerState { node, state: encoded }).collect());
        (queued, names)
    }

    /// Marks peers as unsaved again after the store has rejected the write batch with their changes.
    pub fn mark_unsaved(&self, peers: &[NodeName]) {
        let mut states = self.peers();
        peers.iter().for_each(|peer| states.entry(peer.clone()).or_default().unsaved = true);
    }

    /// Records that a peer holds this node's signatures over state that this node has lost. If that peer's operator had
    /// already accepted this node, it has been restored again, and all earlier acceptances are void.
    pub fn record_rollback(&self, peer: &NodeName, signed: &SignedState) {
        let mut peers = self.peers();
        let restored_again = peers.get(peer).is_some_and(|state| state.record.has_accepted);
        for (name, state) in peers.iter_mut() {
            let before = (state.record.has_seen_lost_state, state.record.has_accepted);
            if name == peer {
                state.record.has_seen_lost_state = true;
                state.lost_state = Some(digest(signed));
            }
            state.record.has_accepted &= !restored_again;
            state.unsaved |= before != (state.record.has_seen_lost_state, state.record.has_accepted);
        }
    }

    /// Records when this node learned from a peer that it was restored, unless that peer has already shown it.
    pub fn note_restore(&self, peer: &NodeName, at: UnixMillis) {
        let mut peers = self.peers();
        if !peers.get(peer).is_some_and(|state| state.record.has_seen_lost_state) {
            for state in peers.values_mut() {
                state.record.restored_at_ms = Some(at.0);
                state.unsaved = true;
            }
        }
    }

    /// When this node last detected that it had been restored from an older copy.
    pub fn restored_at(&self) -> Option<UnixMillis> {
        self.peers().values().filter_map(|state| state.record.restored_at_ms).max().map(UnixMillis)
    }

    /// Whether this node may vote and sign: either no peer has shown that it lost state, or enough operators have
    /// accepted it since.
    pub fn may_resume(&self) -> bool {
        let mut peers = self.peers();
        let allowed = peers.values().all(|state| !state.fences_without_proof)
            && fence::may_resume(peers.values().map(|state| &state.record), self.node_count.load(Ordering::Relaxed));
        if allowed && peers.values().all(|state| !state.record.has_seen_lost_state) {
            // Acceptances count for one restore: after another one, operators must accept this node again.
            for state in peers.values_mut().filter(|state| state.record.has_accepted) {
                state.record.has_accepted = false;
                state.unsaved = true;
            }
        }
        allowed
    }
}

/// Identifies a set of signatures that is sent back to the node that made them.
pub fn digest(signed: &SignedState) -> Digest {
    Digest::of(&signed.encode_to_vec())
}
