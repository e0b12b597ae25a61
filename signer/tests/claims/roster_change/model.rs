//! Searches every order of votes, bundle changes, state syncs and rollbacks for two conflicting quorum certificates.
//!
//! Votes stay on the network for ever, so a crash or a lost or late message is just an order in which a vote is not
//! used yet. Leaders are the adversary and may ask any node anything at any time. A machine that was declared lost
//! keeps voting under the bundles that list it. A malicious machine (`liars`) votes for everything and reports nothing
//! in state sync. The search covers one window of a limit. A request ID is the case of an endless window.

use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

pub const MACHINES: usize = 8;

/// A bit set of machines or of reservations.
pub type Set = u8;

pub fn has(set: Set, member: usize) -> bool {
    set >> member & 1 == 1
}

pub fn members(set: Set) -> impl Iterator<Item = usize> + Clone {
    (0..MACHINES).filter(move |member| has(set, *member))
}

/// A set of machines and its quorum size.
#[derive(Clone, Copy)]
pub struct QuorumSet {
    pub of: Set,
    pub needed: u32,
}

/// A new machine, the first bundle that lists it, and its sync sources.
#[derive(Clone, Copy)]
pub struct Joiner {
    pub machine: usize,
    pub bundle: u8,
    pub sync_sources: QuorumSet,
}

#[derive(Clone)]
pub struct Model {
    /// The voters of each bundle.
    pub quorums: Vec<QuorumSet>,
    pub joiners: Vec<Joiner>,
    /// For each reservation, the reservations that conflict with it.
    pub excludes: &'static [Set],
    pub malicious: Set,
    /// The machine that may be restored once from a copy of its disk.
    pub restored: Option<usize>,
    /// A fault: nodes serve state sync before they have activated the bundle that lists the new machine.
    pub sync_early: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Machine {
    bundle: u8,
    /// The reservations that it voted for or received in state sync. It votes for nothing that conflicts with them.
    bound: Set,
    /// The number of sync sources that it has synced from.
    sources_synced: u8,
    /// Its sent messages, which no rollback undoes: its votes under each bundle, and the machines that have synced from
    /// it.
    votes: [Set; 3],
    synced_to: Set,
}

#[derive(Clone, Copy, Default)]
struct State {
    machines: [Machine; MACHINES],
    copy: Option<Machine>,
    was_restored: bool,
}

impl State {
    /// A 64-bit hash of the state. With ten million states, a collision occurs in one search of 300,000.
    fn fingerprint(&self) -> u64 {
        let bytes = |m: Machine| [m.bundle, m.bound, m.sources_synced, m.votes[0], m.votes[1], m.votes[2], m.synced_to];
        let all = self.machines.map(bytes);
        BuildHasherDefault::<DefaultHasher>::new().hash_one((
            all.as_flattened(),
            self.copy.map(bytes),
            self.was_restored,
        ))
    }

    fn with(mut self, machine: usize, change: impl FnOnce(&mut Machine)) -> Self {
        change(&mut self.machines[machine]);
        self
    }
}

/// An action of one machine.
#[derive(Debug, Clone, Copy)]
#[expect(dead_code, reason = "the fields are printed in a counterexample")]
pub enum Move {
    VotesFor(usize),
    ChangesToBundle(u8),
    Tells(usize),
    IsCopied,
    IsRestored,
}

/// Machines and their moves, in order.
pub type Schedule = Vec<(usize, Move)>;

impl Model {
    fn lists(&self, bundle: u8, machine: usize) -> bool {
        self.quorums.get(usize::from(bundle)).is_some_and(|quorum| has(quorum.of, machine))
    }

    fn has_synced(&self, state: &State, machine: usize) -> bool {
        self.joiners
            .iter()
            .all(|j| j.machine != machine || u32::from(state.machines[machine].sources_synced) >= j.sync_sources.needed)
    }

    /// The initial state, in which malicious sync sources have already reported an empty state.
    fn start(&self) -> State {
        self.joiners.iter().fold(State::default(), |state, j| {
            let sources_synced = (j.sync_sources.of & self.malicious).count_ones().min(j.sync_sources.needed) as u8;
            state.with(j.machine, |new| (new.bundle, new.sources_synced) = (j.bundle, sources_synced))
        })
    }

    /// Returns the reservations that a machine may vote for now.
    fn free(&self, state: &State, machine: usize) -> Set {
        let free = (0..self.excludes.len())
            .filter(|reservation| state.machines[machine].bound & self.excludes[*reservation] == 0);
        if self.has_synced(state, machine) { free.map(|reservation| 1 << reservation).sum() } else { 0 }
    }

    fn moves(&self, state: State, machine: usize) -> Vec<(Move, State)> {
        let me = state.machines[machine];
        let vote = |reservation| (Move::VotesFor(reservation), state.with(machine, |me| me.bound |= 1 << reservation));
        let mut moves: Vec<_> = members(self.free(&state, machine) & !me.bound).map(vote).collect();
        if self.lists(me.bundle + 1, machine) {
            moves.push((Move::ChangesToBundle(me.bundle + 1), state.with(machine, |me| me.bundle += 1)));
        }
        for j in self.joiners.iter().filter(|j| has(j.sync_sources.of, machine) && !has(me.synced_to, j.machine)) {
            let may_serve = (me.bundle >= j.bundle || self.sync_early) && self.has_synced(&state, machine);
            if may_serve && !self.has_synced(&state, j.machine) {
                let synced_to = state.with(j.machine, |new| {
                    (new.sources_synced, new.bound) = (new.sources_synced + 1, new.bound | me.bound)
                });
                moves.push((Move::Tells(j.machine), synced_to.with(machine, |me| me.synced_to |= 1 << j.machine)));
            }
        }
        if self.restored == Some(machine) && !state.was_restored {
            moves.push(match state.copy {
                None => (Move::IsCopied, State { copy: Some(Machine { votes: [0; 3], synced_to: 0, ..me }), ..state }),
                Some(copy) => (Move::IsRestored, self.restore(state, machine, copy)),
            });
        }
        moves
    }

    /// Rolls a machine back to the copy. If its state sync was incomplete then, it asks all sync sources again.
    fn restore(&self, state: State, machine: usize, copy: Machine) -> State {
        let mut state = state.with(machine, |me| *me = Machine { votes: me.votes, synced_to: me.synced_to, ..copy });
        if !self.has_synced(&state, machine) {
            state.machines[machine].sources_synced = self.start().machines[machine].sources_synced;
            state.machines.iter_mut().for_each(|sync_source| sync_source.synced_to &= !(1 << machine));
        }
        State { copy: None, was_restored: true, ..state }
    }

    /// A machine that is bound to a reservation votes for it under each bundle as soon as it may, since that adds no
    /// constraint.
    fn cast_votes(&self, mut state: State, honest: &[usize]) -> State {
        for &machine in honest {
            let free = self.free(&state, machine);
            let me = &mut state.machines[machine];
            me.votes[usize::from(me.bundle)] |= me.bound & free;
        }
        state
    }

    /// Whether two conflicting reservations are certified, each under any bundle.
    fn has_violation(&self, state: &State) -> bool {
        let is_certified = |reservation: &usize| {
            self.quorums.iter().enumerate().any(|(bundle, quorum)| {
                let voted = |m: &usize| has(self.malicious, *m) || has(state.machines[*m].votes[bundle], *reservation);
                members(quorum.of).filter(voted).count() >= quorum.needed as usize
            })
        };
        let certified: Set = (0..self.excludes.len()).filter(is_certified).map(|reservation| 1 << reservation).sum();
        members(certified).any(|reservation| certified & self.excludes[reservation] != 0)
    }

    /// Searches breadth first. Returns the number of states, or the shortest schedule that leads to a violation.
    pub fn search(&self) -> Result<usize, Schedule> {
        let honest: Vec<_> =
            members(self.quorums.iter().fold(0, |all, quorum| all | quorum.of) & !self.malicious).collect();
        // Machines that are in every bundle differ only in their numbers, so one order of them stands for all.
        let stays = |m: &usize| self.quorums.iter().all(|quorum| has(quorum.of, *m)) && self.restored != Some(*m);
        let alike: Vec<_> = honest.iter().copied().filter(stays).collect();
        let sorted = |mut state: State| {
            let mut machines: Vec<_> = alike.iter().map(|m| state.machines[*m]).collect();
            machines.sort_unstable();
            alike.iter().zip(machines).for_each(|(m, machine)| state.machines[*m] = machine);
            state
        };
        let mut seen = HashSet::new();
        let mut open = VecDeque::from([(self.start(), None)]);
        // How each state was reached, and from which.
        let mut trace: Vec<((usize, Move), Option<usize>)> = Vec::new();
        while let Some((state, trace_index)) = open.pop_front() {
            if self.has_violation(&state) {
                let back: Vec<usize> =
                    std::iter::successors(trace_index, |trace_index: &usize| trace[*trace_index].1).collect();
                return Err(back.into_iter().rev().map(|trace_index| trace[trace_index].0).collect());
            }
            for &machine in &honest {
                for (step, next) in self.moves(state, machine) {
                    let next = self.cast_votes(next, &honest);
                    if seen.insert(sorted(next).fingerprint()) {
                        open.push_back((next, Some(trace.len())));
                        trace.push(((machine, step), trace_index));
                    }
                }
            }
        }
        Ok(seen.len())
    }
}
