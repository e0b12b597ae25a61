//! The pool of unused presignatures, and the demand tracking that decides how many to generate. Presignatures exist
//! only in memory and are never written to disk.

use crate::session::Members;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, EcdsaEngine, Epoch, KeyName, NodeName, Reason, Refusal, Scheme, UnixMillis};
use tally_mpc::Presigned;

/// Maximum number of presignatures that a node keeps for its own requests, over all keys. They take at most 8 MiB.
const OWN_MAX: usize = 2_048;

/// Maximum number kept for one leader, with a margin for some that the leader has dropped. Beyond this, the oldest are
/// evicted.
const PER_LEADER_MAX: usize = OWN_MAX + OWN_MAX / 2;

/// Largest signer set: a presignature of FROST takes 330 bytes for each signer, and must stay within 4 KiB.
const SIGNERS_MAX: usize = 8;

/// How much longer members keep a presignature than its leader does. The leader is the last to learn that it is ready.
const GRACE_MS: u64 = 10_000;

/// This many requests for a key within [`BURST_MS`] count as a burst. The period is longer than a busy node's response
/// time, because callers that wait for responses arrive in waves.
const BURST_REQUESTS: usize = 10;
const BURST_MS: u64 = 1_000;

/// During a burst, a pool is refilled only once it has fallen to this many quarters of its target. Even at low
/// priority, an ECDSA refill takes processor time from the burst that the pool is meant to serve. A FROST refill is
/// cheap, and waits only so that one session's messages serve many presignatures.
fn low_water_quarters(scheme: Scheme) -> usize {
    match scheme {
        Scheme::EcdsaSecp256k1 => 1,
        Scheme::Ed25519 | Scheme::Taproot => 3,
    }
}

/// A refill is urgent while a key has fewer presignatures than this, which one wave of callers can use up.
const URGENT_BELOW: usize = 32;

/// The presignatures of a key that is kept ready: one for a request, and one for a second during the refill.
pub const KEPT_READY: usize = 2;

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

/// The scope of a presignature: its key, epoch, engine, leader and signer set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolScope {
    pub key: KeyName,
    pub epoch: Epoch,
    /// For ECDSA, the engine that has made it. After a change of engine, the old one's presignatures are not used.
    pub engine: Option<EcdsaEngine>,
    /// The only node that may propose it, so that two leaders never pick the same one.
    pub leader: NodeName,
    /// The signer set, ordered by party index.
    pub signers: Vec<NodeName>,
}

impl PoolScope {
    /// The scope for a leader and its signer set.
    pub fn new(record: &KeyRecord, engine: EcdsaEngine, leader: &NodeName, members: &Members) -> Self {
        let key = record.name.clone();
        let engine = engine.for_scheme(record.scheme);
        Self { key, epoch: record.epoch, engine, leader: leader.clone(), signers: members.names() }
    }

    /// Whether the presignatures were made with the key's present shares and with this engine.
    pub fn is_current(&self, record: &KeyRecord, engine: EcdsaEngine) -> bool {
        self.epoch == record.epoch && self.engine == engine.for_scheme(record.scheme)
    }
}

/// The presignatures of one key at one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PoolLevel {
    /// Ready for requests that this node leads.
    pub ready: usize,
    /// The target for `ready`.
    pub target: usize,
    /// Kept for other leaders.
    pub for_peers: usize,
}

/// All presignatures of a node.
pub struct Pool {
    me: NodeName,
    /// Presignatures that have left the pool for an attempt, and wait for its leader's second call.
    pub(crate) waiting: crate::direct::WaitingAttempts,
    per_key_max: usize,
    /// The keys that have presignatures even without demand.
    kept_ready: BTreeSet<KeyName>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    queues: BTreeMap<KeyName, Vec<ScopeQueue>>,
    demand: BTreeMap<KeyName, Demand>,
    /// The leaders that have a refill in progress.
    refilling: BTreeSet<NodeName>,
    /// Each peer's rank by distance. The nearest have rank 0.
    distance_ranks: BTreeMap<NodeName, usize>,
}

struct ScopeQueue {
    scope: PoolScope,
    ttl_ms: u64,
    /// Each with the time when it was made, the oldest first.
    items: VecDeque<(UnixMillis, Presigned)>,
}

impl ScopeQueue {
    fn expire(&mut self, now: UnixMillis) {
        // If the clock was set back, the newest entries show it first.
        if self.items.back().is_some_and(|(created, _)| *created > now) {
            self.items.clear();
        }
        while self.items.pop_front_if(|(created, _)| !is_within(*created, now, self.ttl_ms)).is_some() {}
    }

    fn oldest(&self) -> Option<UnixMillis> {
        self.items.front().map(|(created, _)| *created)
    }

    /// The number of presignatures in the first half of their lifetime.
    fn count_fresh(&self, now: UnixMillis) -> usize {
        self.items.iter().rev().take_while(|(created, _)| is_within(*created, now, self.ttl_ms / 2)).count()
    }

    /// When the newest presignature expires.
    fn empty_at(&self) -> Option<UnixMillis> {
        self.items.back().map(|(created, _)| created.plus(self.ttl_ms))
    }
}

/// The times at which this node led a key's most recent signatures.
struct Demand {
    scheme: Scheme,
    times: VecDeque<UnixMillis>,
}

impl Demand {
    /// Whether a burst should defer the refill of a pool that has `ready` presignatures.
    fn defers_refill(&self, ready: usize, now: UnixMillis) -> bool {
        let is_burst = self.times.iter().nth_back(BURST_REQUESTS - 1).is_some_and(|at| is_within(*at, now, BURST_MS));
        is_burst && ready > self.times.len() * low_water_quarters(self.scheme) / 4
    }
}

impl State {
    fn leader_queues(&mut self, leader: &NodeName) -> impl Iterator<Item = &mut ScopeQueue> {
        self.queues.values_mut().flatten().filter(move |queue| queue.scope.leader == *leader)
    }

    fn count_for_leader(&mut self, leader: &NodeName) -> usize {
        self.leader_queues(leader).map(|queue| queue.items.len()).sum()
    }

    fn count_for_key(&self, key: &KeyName, leader: &NodeName) -> usize {
        let queues = self.queues.get(key).into_iter().flatten();
        queues.filter(|queue| queue.scope.leader == *leader).map(|queue| queue.items.len()).sum()
    }

    fn queue(&mut self, scope: &PoolScope) -> Option<&mut ScopeQueue> {
        self.queues.get_mut(&scope.key)?.iter_mut().find(|queue| queue.scope == *scope)
    }
}

impl Pool {
    /// Creates an empty pool for node `me`, with a target of at most `per_key_max` per key. With 0, the node generates
    /// no presignatures, for itself or for peers.
    pub fn new(me: NodeName, per_key_max: usize) -> Self {
        Self { me, waiting: Default::default(), per_key_max, kept_ready: BTreeSet::new(), state: Mutex::default() }
    }

    /// Sets the keys that have [`KEPT_READY`] presignatures even without demand.
    #[must_use]
    pub fn keeping_ready(self, keys: &BTreeSet<KeyName>) -> Self {
        Self { kept_ready: keys.clone(), ..self }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Records that this node leads a signature. This raises the target by one for the lifetime of a presignature.
    pub fn note_demand(&self, record: &KeyRecord, now: UnixMillis) {
        if self.per_key_max == 0 || usize::from(record.threshold.t()) > SIGNERS_MAX {
            return;
        }
        let mut state = self.state();
        let scheme = record.scheme;
        let demand = state.demand.entry(record.name.clone()).or_insert(Demand { scheme, times: VecDeque::new() });
        if demand.times.len() >= self.per_key_max {
            demand.times.pop_front();
        }
        demand.times.push_back(now);
    }

    /// Returns the keys to refill now, each with its shortfall, capped by the pool's free capacity.
    pub fn shortfalls(&self, now: UnixMillis) -> Vec<(KeyName, usize)> {
        let mut levels = self.levels();
        let mut capacity = OWN_MAX.saturating_sub(levels.values().map(|level| level.ready).sum());
        let state = self.state();
        levels.retain(|key, level| state.demand.get(key).is_some_and(|demand| !demand.defers_refill(level.ready, now)));
        let shortfall = |(key, level): (KeyName, PoolLevel)| {
            let count = level.target.saturating_sub(level.ready).min(capacity);
            capacity -= count;
            (count > 0).then_some((key, count))
        };
        levels.into_iter().filter_map(shortfall).collect()
    }

    /// Returns the keys that are kept ready and need presignatures, each with its shortfall, the most urgent first.
    ///
    /// A presignature counts only in the first half of its lifetime, so that its successor arrives before it expires.
    pub fn ready_shortfalls(&self, now: UnixMillis) -> Vec<(KeyName, usize)> {
        let state = self.state();
        let mut short = Vec::new();
        for key in &self.kept_ready {
            let own = || state.queues.get(key).into_iter().flatten().filter(|queue| queue.scope.leader == self.me);
            let fresh: usize = own().map(|queue| queue.count_fresh(now).min(KEPT_READY)).sum();
            let empty_at = own().filter_map(ScopeQueue::empty_at).max();
            if fresh < KEPT_READY {
                short.push((empty_at, key.clone(), KEPT_READY - fresh));
            }
        }

        short.sort();
        short.into_iter().map(|(_, key, count)| (key, count)).collect()
    }

    /// Returns the presignature counts of each key.
    pub fn levels(&self) -> BTreeMap<KeyName, PoolLevel> {
        let state = self.state();
        let mut levels = BTreeMap::<KeyName, PoolLevel>::new();
        for (key, demand) in &state.demand {
            levels.entry(key.clone()).or_default().target = demand.times.len();
        }
        for key in &self.kept_ready {
            let level = levels.entry(key.clone()).or_default();
            level.target = level.target.max(KEPT_READY);
        }
        for ScopeQueue { scope, items, .. } in state.queues.values().flatten() {
            let level = levels.entry(scope.key.clone()).or_default();
            *(if scope.leader == self.me { &mut level.ready } else { &mut level.for_peers }) += items.len();
        }
        levels
    }

    /// Returns the number of presignatures that this node may propose for a key.
    pub fn ready(&self, key: &KeyName) -> usize {
        self.state().count_for_key(key, &self.me)
    }

    /// Sets each peer's rank by distance, which [`Pool::take_as_leader`] follows. A peer without one has rank 0.
    pub fn set_distance_ranks(&self, ranks: BTreeMap<NodeName, usize>) {
        self.state().distance_ranks = ranks;
    }

    /// Takes a presignature that this node may propose and whose peers are all `usable`, and also returns those peers.
    /// It takes the oldest among those with the nearest peers.
    pub fn take_as_leader(
        &self,
        record: &KeyRecord,
        engine: EcdsaEngine,
        now: UnixMillis,
        usable: impl Fn(&NodeName) -> bool,
    ) -> Option<(Presigned, Vec<NodeName>)> {
        let peers = |scope: &PoolScope| Vec::from_iter(scope.signers.iter().filter(|name| **name != self.me).cloned());
        let is_usable = |scope: &PoolScope| {
            scope.leader == self.me && scope.is_current(record, engine) && peers(scope).iter().all(&usable)
        };
        let mut state = self.state();
        let State { queues, distance_ranks, .. } = &mut *state;
        let rank = |scope: &PoolScope| scope.signers.iter().filter_map(|name| distance_ranks.get(name).copied()).max();
        let queues = queues.get_mut(&record.name)?;
        queues.iter_mut().for_each(|queue| queue.expire(now));
        let non_empty = queues.iter_mut().filter(|queue| !queue.items.is_empty() && is_usable(&queue.scope));
        let queue = non_empty.min_by_key(|queue| (rank(&queue.scope).unwrap_or(0), queue.oldest()))?;
        queue.items.pop_front().map(|(_, presigned)| (presigned, peers(&queue.scope)))
    }

    /// Takes the presignature that a leader proposes.
    pub fn take(&self, scope: &PoolScope, binding: Digest, now: UnixMillis) -> Option<Presigned> {
        let mut state = self.state();
        let queue = state.queue(scope)?;
        queue.expire(now);
        let index = queue.items.iter().position(|(_, presigned)| presigned.binding() == binding)?;
        queue.items.remove(index).map(|(_, presigned)| presigned)
    }

    /// Drops all presignatures of a scope after a member has lost its parts, for example in a restart.
    pub fn clear(&self, scope: &PoolScope) {
        if let Some(queue) = self.state().queue(scope) {
            queue.items.clear();
        }
    }

    /// Drops expired entries, and every scope for which `keep` returns false.
    pub fn retain(&self, now: UnixMillis, keep: impl Fn(&PoolScope) -> bool) {
        let mut state = self.state();
        state.queues.retain(|_, queues| {
            queues.iter_mut().for_each(|queue| queue.expire(now));
            queues.retain(|queue| !queue.items.is_empty() && keep(&queue.scope));
            !queues.is_empty()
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
    pub fn begin_refill(self: Arc<Self>, scope: PoolScope, scheme: Scheme) -> Result<RefillSlot, Refusal> {
        if self.per_key_max == 0 || scope.signers.len() > SIGNERS_MAX {
            return Err(Refusal::new(Reason::ParameterRange)
                .with("detail", "presignatures are disabled on this node, or the signer set is too large"));
        }
        if !self.state().refilling.insert(scope.leader.clone()) {
            return Err(Reason::Contention.into());
        }
        let ttl_ms = lifetime_ms(scheme) + if scope.leader == self.me { 0 } else { GRACE_MS };
        Ok(RefillSlot { pool: self, scope, ttl_ms })
    }
}

/// The right to add one batch of presignatures for a leader. That leader cannot start another refill until this is
/// dropped.
pub struct RefillSlot {
    pool: Arc<Pool>,
    scope: PoolScope,
    ttl_ms: u64,
}

impl RefillSlot {
    /// Whether this node holds hardly any presignatures of the key for the leader.
    pub(crate) fn is_urgent(&self) -> bool {
        self.pool.state().count_for_key(&self.scope.key, &self.scope.leader) < URGENT_BELOW
    }

    /// Adds the presignatures to the pool.
    pub(crate) fn finish(self, created: Vec<Presigned>, now: UnixMillis) {
        let scope = &self.scope;
        let mut state = self.pool.state();
        for _ in PER_LEADER_MAX..state.count_for_leader(&scope.leader) + created.len() {
            let non_empty = state.leader_queues(&scope.leader).filter(|queue| !queue.items.is_empty());
            non_empty.min_by_key(|queue| queue.oldest()).and_then(|queue| queue.items.pop_front());
        }
        let items = created.into_iter().map(|presigned| (now, presigned));
        match state.queue(scope) {
            Some(queue) => queue.items.extend(items),
            None => {
                let queue = ScopeQueue { scope: scope.clone(), ttl_ms: self.ttl_ms, items: items.collect() };
                state.queues.entry(scope.key.clone()).or_default().push(queue);
            }
        }
    }
}

impl Drop for RefillSlot {
    fn drop(&mut self) {
        self.pool.state().refilling.remove(&self.scope.leader);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refill_yields_to_a_burst_while_the_pool_has_enough_presignatures() {
        let defers = |scheme, every_ms: u64, ready, pause_ms| {
            let demand = Demand { scheme, times: (1..=400).map(|nth| UnixMillis(nth * every_ms)).collect() };
            demand.defers_refill(ready, UnixMillis(400 * every_ms + pause_ms))
        };
        assert!(defers(Scheme::EcdsaSecp256k1, 5, 101, 0));
        assert!(defers(Scheme::EcdsaSecp256k1, 5, 101, 300), "between two waves of callers");
        assert!(!defers(Scheme::EcdsaSecp256k1, 5, 101, BURST_MS), "the burst is over");
        assert!(!defers(Scheme::EcdsaSecp256k1, 5, 100, 0), "the pool runs low");
        assert!(!defers(Scheme::EcdsaSecp256k1, 200, 399, 0), "a steady trickle");
        assert!(defers(Scheme::Ed25519, 5, 301, 0), "the session would be small");
        assert!(!defers(Scheme::Ed25519, 5, 300, 0));
        assert!(!defers(Scheme::Ed25519, 5, 399, BURST_MS));
    }
}
