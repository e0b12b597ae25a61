//! Guards are safety mechanisms that a test can switch off, to show that the invariant checks detect their absence. The
//! switches exist only in the simulator, never in a shipped program.

use crate::cluster::Cluster;
use crate::journal::RequestKey;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tally_domain::{KeyName, NodeName};
use tally_ports::store::{AttemptId, AttemptRow, Conflict, StateSyncWrite, Write, WriteBatch};

/// The probability that a write without fsync finds that the operating system has flushed the writes before it.
const FLUSH_PROBABILITY: f64 = 0.2;

/// A guard of every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// Without it, a node votes for reservations that conflict with those of other requests.
    ConflictCheck,
    /// Without it, a crash loses the last write batches that the disk acknowledged.
    Fsync,
    /// Without it, a node stores a ban but continues to work with the peer.
    Ban,
    /// Without it, a node overlooks its votes, and a second vote for an attempt replaces the first.
    SingleVote,
    /// Without it, a node draws the same one-time material in every session. It has no effect on the legacy ECDSA
    /// engine, which draws its own.
    SingleUse,
    /// Without it, every refill puts the same presignatures into the pools, as if they were never taken out. It has no
    /// effect on the legacy ECDSA engine either.
    TakenFromPool,
    /// Without it, presignatures repeat in the same way, and the store does not record which are spent.
    SingleUseOfPresignature,
    /// Without it, a node keeps its pairings across a restart, as if they were on its disk.
    VolatilePairings,
    /// Without it, a node signs with new shares under the pairings that it had before them.
    RenewedPairings,
    /// Without it, any roster may follow any other.
    RosterSuccession,
    /// Without it, a new machine votes without state sync.
    StateSync,
    /// Without it, a new machine does not wait for a sync source that is down.
    EverySyncSource,
    /// Without it, a node serves state sync to a new machine before activating the bundle that lists that machine.
    SyncAfterActivation,
    /// Without it, a new machine treats its predecessor's open attempts as its own votes, and ignores results.
    InheritedAttempts,
    /// Without it, a request that shrinks leaves nothing behind.
    Tombstone,
    /// Without it, a leader reserves budget in another node's partition of a limit bucket without telling that node.
    PartitionCheck,
    /// Without it, a leader that has signed in one call answers its client before the result leaves the node.
    ResultDelivery,
}

impl Cluster {
    /// Switches a guard off at all nodes.
    pub fn switch_off(&mut self, guard: Guard) {
        self.disabled_guard = Some(guard);
    }

    /// Switches it on again.
    pub fn switch_on(&mut self) {
        self.disabled_guard = None;
    }

    /// Whether a new machine continues as if this sync source had no data.
    pub(crate) fn skips_source(&self, sync_source: &NodeName) -> bool {
        self.disabled_guard == Some(Guard::StateSync)
            || self.disabled_guard == Some(Guard::EverySyncSource) && !self.is_up(sync_source)
    }

    /// See [`Guard::InheritedAttempts`].
    fn mishandle_inherited_attempts(&self, batch: &mut WriteBatch) {
        for write in &mut batch.writes {
            if let Write::StateSync(StateSyncWrite::Request(inherited)) = write {
                (inherited.completed, inherited.attempts) = Default::default();
            }
        }
        if !batch.writes.contains(&Write::StateSync(StateSyncWrite::Finish)) {
            return;
        }
        for journal in self.nodes.values().map(|node| &node.journal) {
            let open = journal
                .all_attempts()
                .filter(|(request_key, _)| journal.results().all(|(done, _)| done != *request_key));
            batch.writes.extend(open.filter_map(|((tenant, request), row)| {
                let attempt = AttemptId { tenant: tenant.clone(), request: *request, attempt: row.attempt };
                Some(Write::Vote { attempt, message: Vec::new(), body: row.vote_body.clone()? })
            }));
        }
    }

    /// Commits a write batch to a node's journal.
    pub(crate) fn write(&mut self, this_node: &NodeName, mut batch: WriteBatch) -> Result<(), Conflict> {
        if self.disabled_guard == Some(Guard::InheritedAttempts) {
            self.mishandle_inherited_attempts(&mut batch);
        }
        let node = self.nodes.get_mut(this_node).expect("a node");
        match self.disabled_guard {
            Some(Guard::ConflictCheck) => {
                match node
                    .journal
                    .commit(WriteBatch { writes: batch.writes.clone(), log_entries: batch.log_entries.clone() })
                {
                    Err(Conflict::Reservation { .. }) => {
                        batch.writes.retain(|write| !matches!(write, Write::ReserveBudget { .. }))
                    }
                    done => return done,
                }
            }
            Some(Guard::Fsync) if node.flushed.is_none() || self.rng.random_bool(FLUSH_PROBABILITY) => {
                node.flushed = Some(node.journal.clone());
            }
            Some(Guard::SingleUseOfPresignature) => {
                batch.writes.retain(|write| !matches!(write, Write::SpendPresignature(_)))
            }
            Some(Guard::SingleVote) => {
                for write in &batch.writes {
                    if let Write::Vote { attempt, .. } = write {
                        node.journal.forget(attempt);
                    }
                }
            }
            _ => {}
        }
        node.journal.commit(batch)
    }

    /// The attempts at a request that a node finds on its disk.
    pub(crate) fn read_attempts(&self, this_node: &NodeName, request: &RequestKey) -> Vec<AttemptRow> {
        if self.disabled_guard == Some(Guard::SingleVote) {
            Vec::new()
        } else {
            self.journal(this_node).attempts(request)
        }
    }

    /// The generator from which a session draws its one-time material.
    pub(crate) fn session_rng(&mut self) -> StdRng {
        if self.disabled_guard == Some(Guard::SingleUse) {
            StdRng::seed_from_u64(0)
        } else {
            StdRng::from_rng(&mut self.rng)
        }
    }

    /// The same for a session that makes presignatures.
    pub(crate) fn presigning_rng(&mut self) -> StdRng {
        let repeats = matches!(self.disabled_guard, Some(Guard::TakenFromPool | Guard::SingleUseOfPresignature));
        if repeats { StdRng::seed_from_u64(0) } else { self.session_rng() }
    }

    /// Whether a node checks reservations against those that it has voted for or holds.
    pub(crate) fn checks_reservations(&self, this_node: &NodeName) -> bool {
        self.disabled_guard != Some(Guard::ConflictCheck) && !self.votes_for_all(this_node)
    }

    /// Whether a node keeps a peer out of new sessions with a key.
    pub(crate) fn enforces_ban(&self, this_node: &NodeName, key: &KeyName, peer: &NodeName) -> bool {
        self.disabled_guard != Some(Guard::Ban) && self.nodes[this_node].has_banned(key, peer)
    }

    /// As [`Self::enforces_ban`], for sessions that are open.
    pub(crate) fn enforces_ban_in_session(&self, this_node: &NodeName, key: &KeyName, peer: &NodeName) -> bool {
        !self.faults.lax_bans && self.enforces_ban(this_node, key, peer)
    }
}
