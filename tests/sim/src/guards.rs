//! Guards that a test switches off, to show that the checks of a run notice it. The switches are on the simulator's side
//! of the ports: no shipped program has one.

use crate::cluster::Cluster;
use crate::journal::RequestKey;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tally_domain::ports::store::{AttemptId, AttemptRow, Conflict, HandOverWrite, Step, Write};
use tally_domain::{KeyName, NodeName};

/// How often a write without fsync finds that the operating system has flushed the writes before it.
const FLUSHED: f64 = 0.2;

/// A guard of every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// Without it, a node votes for reservations that conflict with those of other requests.
    ClaimCheck,
    /// Without it, a crash loses the last write batches that the disk acknowledged.
    Fsync,
    /// Without it, a node stores a ban but continues to work with the peer.
    Ban,
    /// Without it, a node overlooks its votes, and a second vote for an attempt replaces the first.
    SingleVote,
    /// Without it, a node draws the same one-time material in every session. Only for FROST: `dkls23-core` draws its own.
    SingleUse,
    /// Without it, every refill puts the same presignatures into the pools, as if they were never taken out. Only for
    /// FROST.
    TakenFromPool,
    /// Without it, presignatures repeat in the same way, and the store does not record which are spent.
    SingleUseOfPresignature,
    /// Without it, any roster may follow any other.
    MayFollow,
    /// Without it, a new machine votes without state sync.
    Learning,
    /// Without it, a new machine does not wait for a sync source that is down.
    EveryTeller,
    /// Without it, a node serves state sync to a new machine before activating the bundle that lists that machine.
    TellAfterChange,
    /// Without it, a new machine treats its predecessor's open attempts as its own votes, and ignores results.
    ToldAttempts,
}

impl Cluster {
    /// Switches a guard off at all nodes.
    pub fn switch_off(&mut self, guard: Guard) {
        self.off = Some(guard);
    }

    /// Switches it on again.
    pub fn switch_on(&mut self) {
        self.off = None;
    }

    /// Whether a new machine continues as if this sync source had no data.
    pub(crate) fn passes_over(&self, teller: &NodeName) -> bool {
        self.off == Some(Guard::Learning) || self.off == Some(Guard::EveryTeller) && !self.is_up(teller)
    }

    /// See [`Guard::ToldAttempts`].
    fn mistake_told_attempts(&self, step: &mut Step) {
        for write in &mut step.writes {
            if let Write::HandOver(HandOverWrite::Request(bound)) = write {
                (bound.completed, bound.attempts) = Default::default();
            }
        }
        if !step.writes.contains(&Write::HandOver(HandOverWrite::Finish)) {
            return;
        }
        for journal in self.nodes.values().map(|node| &node.journal) {
            let open = journal.all_attempts().filter(|(of, _)| journal.results().all(|(done, _)| done != *of));
            step.writes.extend(open.filter_map(|((tenant, request), row)| {
                let attempt = AttemptId { tenant: tenant.clone(), request: *request, attempt: row.attempt };
                Some(Write::Vote { attempt, statement: Vec::new(), body: row.vote_body.clone()? })
            }));
        }
    }

    /// Commits a write batch to a node's journal.
    pub(crate) fn write(&mut self, at: &NodeName, mut step: Step) -> Result<(), Conflict> {
        if self.off == Some(Guard::ToldAttempts) {
            self.mistake_told_attempts(&mut step);
        }
        let node = self.nodes.get_mut(at).expect("a node");
        match self.off {
            Some(Guard::ClaimCheck) => {
                match node.journal.commit(Step { writes: step.writes.clone(), leaves: step.leaves.clone() }) {
                    Err(Conflict::Claim { .. }) => step.writes.retain(|write| !matches!(write, Write::Claim { .. })),
                    done => return done,
                }
            }
            Some(Guard::Fsync) if node.flushed.is_none() || self.rng.random_bool(FLUSHED) => {
                node.flushed = Some(node.journal.clone());
            }
            Some(Guard::SingleUseOfPresignature) => step.writes.retain(|write| !matches!(write, Write::Spend(_))),
            Some(Guard::SingleVote) => {
                for write in &step.writes {
                    if let Write::Vote { attempt, .. } = write {
                        node.journal.forget(attempt);
                    }
                }
            }
            _ => {}
        }
        node.journal.commit(step)
    }

    /// The attempts at a request that a node finds on its disk.
    pub(crate) fn read_attempts(&self, at: &NodeName, request: &RequestKey) -> Vec<AttemptRow> {
        if self.off == Some(Guard::SingleVote) { Vec::new() } else { self.journal(at).attempts(request) }
    }

    /// The generator from which a session draws its one-time material.
    pub(crate) fn session_rng(&mut self) -> StdRng {
        if self.off == Some(Guard::SingleUse) { StdRng::seed_from_u64(0) } else { StdRng::from_rng(&mut self.rng) }
    }

    /// The same for a session that makes presignatures.
    pub(crate) fn presigning_rng(&mut self) -> StdRng {
        let repeats = matches!(self.off, Some(Guard::TakenFromPool | Guard::SingleUseOfPresignature));
        if repeats { StdRng::seed_from_u64(0) } else { self.session_rng() }
    }

    /// Whether a node checks reservations against those that it has voted for or holds.
    pub(crate) fn checks_claims(&self, at: &NodeName) -> bool {
        self.off != Some(Guard::ClaimCheck) && !self.votes_for_all(at)
    }

    /// Whether a node keeps a peer out of new sessions with a key.
    pub(crate) fn heeds_ban(&self, at: &NodeName, key: &KeyName, peer: &NodeName) -> bool {
        self.off != Some(Guard::Ban) && self.nodes[at].has_banned(key, peer)
    }

    /// As [`Self::heeds_ban`], for sessions that are open.
    pub(crate) fn heeds_ban_in_session(&self, at: &NodeName, key: &KeyName, peer: &NodeName) -> bool {
        !self.faults.lax_bans && self.heeds_ban(at, key, peer)
    }
}
