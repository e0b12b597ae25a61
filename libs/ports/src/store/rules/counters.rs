//! Start numbers, peers' log heads and checkpoints never decrease. Interrupted checks are counted.
//!
//! A pending or interrupted "check" is a consistency check of a peer's messages in threshold ECDSA. A failed check can
//! leak secret bits to that peer, so the node records each check beforehand, and counts those that a crash interrupts.
//! A peer's "log head" is the size and Merkle root of its audit log.
//!
//! These functions validate a write against the stored rows, inside the transaction of its write batch. They return the
//! edits to apply, or a `Conflict` that rolls the whole batch back.

use super::{Edit, Edits, Tables, require, store_as_given};
use crate::store::{Conflict, InterruptedCheck};
use tally_domain::{Digest, Incarnation, KeyName, NodeName, UnixMillis};

pub fn own_incarnation(tables: &dyn Tables, next: Incarnation) -> Edits<'static> {
    let last = tables.incarnation(None)?.unwrap_or(Incarnation(0));
    store_if_monotonic(last.0.checked_add(1) == Some(next.0))
}

pub fn peer_incarnation(tables: &dyn Tables, peer: &NodeName, seen: Incarnation) -> Edits<'static> {
    store_if_monotonic(tables.incarnation(Some(peer))?.is_none_or(|highest| highest <= seen))
}

pub fn peer_head(tables: &dyn Tables, peer: &NodeName, size: u64, root: &Digest) -> Edits<'static> {
    store_if_monotonic(
        tables.peer_head(peer)?.is_none_or(|last| last.size < size || (last.size == size && last.root == *root)),
    )
}

pub fn checkpoint(tables: &dyn Tables, size: u64) -> Edits<'static> {
    store_if_monotonic(tables.checkpoint_size()?.is_none_or(|last| last <= size))
}

/// The count never expires, because a peer retains any secret bits that were leaked to it. Only the switch to new
/// shares resets it.
pub fn count_interruption(tables: &dyn Tables, key: &KeyName, peer: &NodeName, at: UnixMillis) -> Edits<'static> {
    let times = tables.interrupted_check(key, peer)?.map_or(1, |last| last.count.saturating_add(1));
    Ok(vec![Edit::CountInterrupted(InterruptedCheck {
        key: key.clone(),
        peer: peer.clone(),
        count: times,
        last_at: at,
    })])
}

fn store_if_monotonic(is_monotonic: bool) -> Edits<'static> {
    require(is_monotonic, Conflict::Backwards)?;
    store_as_given()
}
