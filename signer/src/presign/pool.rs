//! The pool of unused presignatures, and the demand tracking that decides how many to generate. Presignatures exist
//! only in memory and are never written to disk.

use crate::session::Members;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, Epoch, KeyName, NodeName, Reason, Refusal, Scheme, UnixMillis};
use tally_mpc::Presigned;

/// Maximum number of presignatures that a node keeps for its own requests, over all keys. They take at most 8 MiB.
const OWN_MAX: usize = 2_048;

/// Maximum number kept for one leader, with a margin for some that the leader has dropped. Beyond this, the oldest are
/// evicted.
const OF_A_LEADER_MAX: usize = OWN_MAX + OWN_MAX / 2;

/// Largest signer set: a presignature of FROST takes 330 bytes for each signer, and must stay within 4 KiB.
const SIGNERS_MAX: usize = 8;

/// How much longer members keep a presignature than its leader does. The leader is the last to learn that it is ready.
const GRACE_MS: u64 = 10_000;

/// This many requests for a key within [`BURST_MS`] count as a burst. The period is longer than a busy node's response
/// time, because callers that wait for responses arrive in waves.
const BURST_REQUESTS: usize = 10;
const BURST_MS: u64 = 1_000;

/// During a burst, an ECDSA pool is refilled only once it has fallen to its target divided by this. Even at low
/// priority, a refill takes processor time from the burst that the pool is meant to serve.
const LOW_WATER_PART: usize = 4;

/// How long a leader may use a presignature, and how far back it counts demand. Restoring a memory snapshot would reuse
/// one-time material, so the lifetime is as short as the cost of regeneration allows (S-3.2).
fn lifetime_ms(scheme: Scheme) -> u64 {
    match scheme {
        Scheme::EcdsaSecp256k1 => 10 * 60_000,
        Scheme::Ed25519 | Scheme::Taproot => 20_000,
    }
}

/// Whether a time lies within the last `span_ms`. A future time, as seen after the clock is set back, does not.
fn is_within(then: UnixMillis, now: UnixMillis, span_ms: u64) -> bool {
    now.0.checked_sub(then.0).is_some_and(|age| age < span_ms)
}

/// The scope of a presignature: its key, epoch, leader and signer set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shelf {
    /// The key.
    pub key: KeyName,
    /// The epoch of its shares.
    pub epoch: Epoch,
    /// The only node that may propose it, so that two leaders never pick the same one.
    pub leader: NodeName,
    /// The signer set, ordered by party index.
    pub signers: Vec<NodeName>,
}

impl Shelf {
    /// The scope for a leader and its signer set.
    pub fn of(record: &KeyRecord, leader: &NodeName, members: &Members) -> Self {
        Self { key: record.name.clone(), epoch: record.epoch, leader: leader.clone(), signers: members.names() }
    }
}

/// The presignatures of one key at one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stock {
    /// Ready for requests that this node leads.
    pub ready: usize,
    /// The target for `ready`.
    pub wanted: usize,
    /// Kept for other leaders.
    pub for_peers: usize,
}

/// All presignatures of a node.
pub struct Pool {
    me: NodeName,
    of_a_key_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    racks: BTreeMap<KeyName, Vec<Rack>>,
    demand: BTreeMap<KeyName, Demand>,
    /// The leaders that have a refill in progress.
    filling: BTreeSet<NodeName>,
}

struct Rack {
    shelf: Shelf,
    keep_ms: u64,
    /// Each with the time when it was made, the oldest first.
    items: VecDeque<(UnixMillis, Presigned)>,
}

impl Rack {
    fn expire(&mut self, now: UnixMillis) {
        // If the clock was set back, the newest entries show it first.
        if self.items.back().is_some_and(|(made, _)| *made > now) {
            self.items.clear();
        }
        while self.items.pop_front_if(|(made, _)| !is_within(*made, now, self.keep_ms)).is_some() {}
    }

    fn oldest(&self) -> Option<UnixMillis> {
        self.items.front().map(|(made, _)| *made)
    }
}

/// The times at which this node led a key's most recent signatures.
struct Demand {
    scheme: Scheme,
    times: VecDeque<UnixMillis>,
}

impl Demand {
    /// Whether a burst should defer the refill of a pool that has `ready` presignatures.
    fn holds_refill_back(&self, ready: usize, now: UnixMillis) -> bool {
        let is_burst = self.times.iter().nth_back(BURST_REQUESTS - 1).is_some_and(|at| is_within(*at, now, BURST_MS));
        is_burst && self.scheme == Scheme::EcdsaSecp256k1 && ready > self.times.len() / LOW_WATER_PART
    }
}

impl State {
    fn racks_of(&mut self, leader: &NodeName) -> impl Iterator<Item = &mut Rack> {
        self.racks.values_mut().flatten().filter(move |rack| rack.shelf.leader == *leader)
    }

    fn count_of(&mut self, leader: &NodeName) -> usize {
        self.racks_of(leader).map(|rack| rack.items.len()).sum()
    }

    fn rack(&mut self, shelf: &Shelf) -> Option<&mut Rack> {
        self.racks.get_mut(&shelf.key)?.iter_mut().find(|rack| rack.shelf == *shelf)
    }
}

impl Pool {
    /// Creates an empty pool for node `me`, with a target of at most `of_a_key_max` per key. With 0, the node generates
    /// no presignatures, for itself or for peers.
    pub fn new(me: NodeName, of_a_key_max: usize) -> Self {
        Self { me, of_a_key_max, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that this node leads a signature. This raises the target by one for the lifetime of a presignature.
    pub fn note_demand(&self, record: &KeyRecord, now: UnixMillis) {
        if self.of_a_key_max == 0 || usize::from(record.threshold.t()) > SIGNERS_MAX {
            return;
        }
        let (mut state, scheme) = (self.state(), record.scheme);
        let demand = state.demand.entry(record.name.clone()).or_insert(Demand { scheme, times: VecDeque::new() });
        if demand.times.len() >= self.of_a_key_max {
            demand.times.pop_front();
        }
        demand.times.push_back(now);
    }

    /// Returns the keys to refill now, each with its shortfall, capped by the pool's free capacity.
    pub fn lacking(&self, now: UnixMillis) -> Vec<(KeyName, usize)> {
        let mut stocks = self.stocks();
        let mut room = OWN_MAX.saturating_sub(stocks.values().map(|stock| stock.ready).sum());
        let state = self.state();
        stocks.retain(|key, stock| {
            state.demand.get(key).is_some_and(|demand| !demand.holds_refill_back(stock.ready, now))
        });
        let lack = |(key, stock): (KeyName, Stock)| {
            let count = stock.wanted.saturating_sub(stock.ready).min(room);
            room -= count;
            (count > 0).then_some((key, count))
        };
        stocks.into_iter().filter_map(lack).collect()
    }

    /// Returns the presignature counts of each key.
    pub fn stocks(&self) -> BTreeMap<KeyName, Stock> {
        let (state, mut stocks) = (self.state(), BTreeMap::<KeyName, Stock>::new());
        for (key, demand) in &state.demand {
            stocks.entry(key.clone()).or_default().wanted = demand.times.len();
        }
        for Rack { shelf, items, .. } in state.racks.values().flatten() {
            let stock = stocks.entry(shelf.key.clone()).or_default();
            *(if shelf.leader == self.me { &mut stock.ready } else { &mut stock.for_peers }) += items.len();
        }
        stocks
    }

    /// Takes the oldest presignature that this node may propose and whose peers are all `usable`. Also returns those
    /// peers.
    pub fn take_own(
        &self,
        record: &KeyRecord,
        now: UnixMillis,
        usable: impl Fn(&NodeName) -> bool,
    ) -> Option<(Presigned, Vec<NodeName>)> {
        let peers = |shelf: &Shelf| Vec::from_iter(shelf.signers.iter().filter(|name| **name != self.me).cloned());
        let fits =
            |shelf: &Shelf| shelf.leader == self.me && shelf.epoch == record.epoch && peers(shelf).iter().all(&usable);
        let mut state = self.state();
        let racks = state.racks.get_mut(&record.name)?;
        racks.iter_mut().for_each(|rack| rack.expire(now));
        let stocked = racks.iter_mut().filter(|rack| !rack.items.is_empty() && fits(&rack.shelf));
        let rack = stocked.min_by_key(|rack| rack.oldest())?;
        rack.items.pop_front().map(|(_, presigned)| (presigned, peers(&rack.shelf)))
    }

    /// Takes the presignature that a leader proposes.
    pub fn take(&self, shelf: &Shelf, binding: Digest, now: UnixMillis) -> Option<Presigned> {
        let mut state = self.state();
        let rack = state.rack(shelf)?;
        rack.expire(now);
        let at = rack.items.iter().position(|(_, presigned)| presigned.binding() == binding)?;
        rack.items.remove(at).map(|(_, presigned)| presigned)
    }

    /// Drops all presignatures of a scope after a member has lost its parts, for example in a restart.
    pub fn clear(&self, shelf: &Shelf) {
        if let Some(rack) = self.state().rack(shelf) {
            rack.items.clear();
        }
    }

    /// Drops expired entries, and every scope for which `keep` returns false.
    pub fn retain(&self, now: UnixMillis, keep: impl Fn(&Shelf) -> bool) {
        let mut state = self.state();
        state.racks.retain(|_, racks| {
            racks.iter_mut().for_each(|rack| rack.expire(now));
            racks.retain(|rack| !rack.items.is_empty() && keep(&rack.shelf));
            !racks.is_empty()
        });
        state.demand.retain(|_, Demand { scheme, times }| {
            times.retain(|at| is_within(*at, now, lifetime_ms(*scheme)));
            !times.is_empty()
        });
    }

    /// Starts a refill for a leader. Each leader may run only one at a time. That bounds the work that a peer can
    /// cause, and how many checks of its messages can run before the first failure bans it.
    ///
    /// # Errors
    /// `CONTENTION` while the leader's previous refill is running. `PARAMETER_RANGE` if the pool is disabled or the
    /// signer set is too large.
    pub fn begin(self: Arc<Self>, shelf: Shelf, scheme: Scheme) -> Result<Filling, Refusal> {
        if self.of_a_key_max == 0 || shelf.signers.len() > SIGNERS_MAX {
            return Err(Refusal::new(Reason::ParameterRange).with("detail", "presignatures are disabled on this node, or the signer set is too large"));
        }
        if !self.state().filling.insert(shelf.leader.clone()) {
            return Err(Reason::Contention.into());
        }
        let keep_ms = lifetime_ms(scheme) + if shelf.leader == self.me { 0 } else { GRACE_MS };
        Ok(Filling { pool: self, shelf, keep_ms })
    }
}

/// A leader's refill slot, released on drop.
pub struct Filling {
    pool: Arc<Pool>,
    shelf: Shelf,
    keep_ms: u64,
}

impl Filling {
    /// Adds the presignatures to the pool.
    pub(super) fn finish(self, made: Vec<Presigned>, now: UnixMillis) {
        let (shelf, mut state) = (&self.shelf, self.pool.state());
        for _ in OF_A_LEADER_MAX..state.count_of(&shelf.leader) + made.len() {
            let stocked = state.racks_of(&shelf.leader).filter(|rack| !rack.items.is_empty());
            stocked.min_by_key(|rack| rack.oldest()).and_then(|rack| rack.items.pop_front());
        }
        let items = made.into_iter().map(|presigned| (now, presigned));
        match state.rack(shelf) {
            Some(rack) => rack.items.extend(items),
            None => {
                let rack = Rack { shelf: shelf.clone(), keep_ms: self.keep_ms, items: items.collect() };
                state.racks.entry(shelf.key.clone()).or_default().push(rack);
            }
        }
    }
}

impl Drop for Filling {
    fn drop(&mut self) {
        self.pool.state().filling.remove(&self.shelf.leader);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ecdsa_refill_yields_to_a_burst_while_the_pool_has_enough_presignatures() {
        let holds = |scheme, every_ms: u64, ready, pause_ms| {
            let demand = Demand { scheme, times: (1..=400).map(|nth| UnixMillis(nth * every_ms)).collect() };
            demand.holds_refill_back(ready, UnixMillis(400 * every_ms + pause_ms))
        };
        assert!(holds(Scheme::EcdsaSecp256k1, 5, 101, 0));
        assert!(holds(Scheme::EcdsaSecp256k1, 5, 101, 300), "between two waves of callers");
        assert!(!holds(Scheme::EcdsaSecp256k1, 5, 101, BURST_MS), "the burst is over");
        assert!(!holds(Scheme::EcdsaSecp256k1, 5, 100, 0), "the pool runs low");
        assert!(!holds(Scheme::EcdsaSecp256k1, 200, 399, 0), "a steady trickle");
        assert!(!holds(Scheme::Ed25519, 5, 399, 0));
    }
}
