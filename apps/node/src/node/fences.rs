//! Detects nodes that were restored from an older copy. For each peer, tracks what the peer has signed about its own
//! log and incarnations, and whether it has seen state of this node that this node has lost. The in-memory state is
//! current as of the last message, and the stored state as of this node's last write batch.

use prost::Message as _;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tally_domain::boot::Statement;
use tally_domain::ports::store::{Store, StoreError, Write};
use tally_domain::restored::LastLeaf;
use tally_domain::roster::Roster;
use tally_domain::{Digest, NodeName};
use tally_signer::fence::{self, Kept, Signed};

/// The rollback detection state for one peer.
#[derive(Default)]
pub struct PeerMemory {
    /// The part that is stored and survives a restart.
    pub kept: Kept,
    /// The number of this node's audit log entries that the peer last reported having seen.
    pub has_seen: u64,
    /// Digest of the peer's own signatures that this node last sent back to it.
    pub given: Option<Digest>,
    /// Digest of this node's own signatures that the peer last sent back, while this node lacks some of what they
    /// cover.
    pub lacks: Option<Digest>,
    /// The peer fences this node, and its release is too old to prove why with signatures.
    pub refuses: bool,
    unsaved: bool,
}

/// The rollback detection state for all peers.
pub struct Fences {
    peers: Mutex<HashMap<NodeName, PeerMemory>>,
    nodes: AtomicUsize,
}

impl Fences {
    /// Reads the stored part for every other node of the roster.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn load(store: &dyn Store, me: &NodeName, roster: &Roster) -> Result<Self, StoreError> {
        let known = |peer: &NodeName| -> Result<PeerMemory, StoreError> {
            let kept = store.peer_kept(peer)?.map_or(Ok(Kept::default()), |bytes| Kept::decode(bytes.as_slice()));
            let kept =
                kept.map_err(|_| StoreError::Damaged { what: format!("cannot decode the stored record of {peer}") })?;
            Ok(PeerMemory { kept, ..PeerMemory::default() })
        };
        let others = roster.nodes.iter().map(|n| &n.name).filter(|name| *name != me);
        let peers = others.map(|name| Ok((name.clone(), known(name)?))).collect::<Result<_, StoreError>>()?;
        Ok(Self { peers: Mutex::new(peers), nodes: roster.nodes.len().into() })
    }

    /// Forgets a machine that is replaced or removed. The caller clears the stored part.
    pub fn forget(&self, peer: &NodeName) {
        self.peers().remove(peer);
    }

    /// Notes how many nodes a new roster has.
    pub fn set_nodes(&self, nodes: usize) {
        self.nodes.store(nodes, Ordering::Relaxed);
    }

    fn peers(&self) -> MutexGuard<'_, HashMap<NodeName, PeerMemory>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads or updates a peer's state. Changes to the stored part reach the disk with this node's next write batch.
    pub fn with_peer<T>(&self, peer: &NodeName, look: impl FnOnce(&mut PeerMemory) -> T) -> T {
        let mut peers = self.peers();
        let known = peers.entry(peer.clone()).or_default();
        let before = known.kept.clone();
        let seen = look(known);
        known.unsaved |= known.kept != before;
        seen
    }

    /// Keeps the signed log position that came with a vote, a partial signature or a result, if it is the peer's
    /// highest. The signature is verified only on use, because a peer that sends a false one harms only itself.
    pub fn keep_leaf(&self, peer: &NodeName, leaf: Option<Statement>) {
        let index = |leaf: &Statement| LastLeaf::read_unverified(leaf).map(|leaf| leaf.index);
        let Some((new, leaf)) = leaf.and_then(|leaf| Some((index(&leaf)?, leaf))) else { return };
        let mut peers = self.peers();
        let Some(known) = peers.get_mut(peer) else { return };
        if known.kept.signed.leaf.as_ref().and_then(index).is_none_or(|old| new > old) {
            known.kept.signed.leaf = Some(leaf);
            known.unsaved = true;
        }
    }

    /// Passes all unsaved changes to `queue`, which adds them to a write batch and enqueues it. The lock is held
    /// meanwhile, so that changes are queued in order.
    pub fn saving<T>(&self, queue: impl FnOnce(Vec<Write>) -> T) -> (T, Vec<NodeName>) {
        let mut peers = self.peers();
        let kept = |(peer, known): (&NodeName, &mut PeerMemory)| {
            std::mem::take(&mut known.unsaved).then(|| (peer.clone(), known.kept.encode_to_vec()))
        };
        let unsaved: Vec<_> = peers.iter_mut().filter_map(kept).collect();
        let names = unsaved.iter().map(|(peer, _)| peer.clone()).collect();
        let queued = queue(unsaved.into_iter().map(|(node, kept)| Write::PeerKept { node, kept }).collect());
        (queued, names)
    }

    /// Marks peers as unsaved again after the store has rejected the write batch with their changes.
    pub fn not_saved(&self, peers: &[NodeName]) {
        let mut known = self.peers();
        peers.iter().for_each(|peer| known.entry(peer.clone()).or_default().unsaved = true);
    }

    /// Records that a peer holds this node's signatures over state that this node has lost. If that peer's operator had
    /// already accepted this node, it has been restored again, and all earlier acceptances are void.
    pub fn found_ahead(&self, peer: &NodeName, signed: &Signed) {
        let mut peers = self.peers();
        let again = peers.get(peer).is_some_and(|known| known.kept.agrees);
        for (name, known) in peers.iter_mut() {
            let before = (known.kept.ahead, known.kept.agrees);
            if name == peer {
                known.kept.ahead = true;
                known.lacks = Some(digest(signed));
            }
            known.kept.agrees &= !again;
            known.unsaved |= before != (known.kept.ahead, known.kept.agrees);
        }
    }

    /// Whether this node may take part in anything.
    pub fn may_resume(&self) -> bool {
        let mut peers = self.peers();
        let may = peers.values().all(|known| !known.refuses)
            && fence::may_resume(peers.values().map(|known| &known.kept), self.nodes.load(Ordering::Relaxed));
        if may && peers.values().all(|known| !known.kept.ahead) {
            // Acceptances count for one restore: after another one, operators must accept this node again.
            for known in peers.values_mut().filter(|known| known.kept.agrees) {
                (known.kept.agrees, known.unsaved) = (false, true);
            }
        }
        may
    }
}

/// Identifies a set of signatures that is sent back to the node that made them.
pub fn digest(signed: &Signed) -> Digest {
    Digest::of(&signed.encode_to_vec())
}
