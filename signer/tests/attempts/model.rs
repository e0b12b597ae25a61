//! The steps that an honest node can take, and the search through all their orders.
//!
//! This file decides only when a node asks the [shipped rules](crate::shipped). Where it differs from a real node, it
//! allows more:
//!
//! - Whatever a node has written counts as sent, and stays on the network. Any node may receive it at any time, again
//!   or never. That covers lost, repeated and reordered messages.
//! - Proposals, hellos and the offline rounds are not signed, so the model lets them arrive without a sender. A member
//!   may thus be proposed any attempt, with every promise that exists.
//! - A node may try to promise at any time, even while its session runs or after it has released. That covers a
//!   release or a promise that reaches the disk after its task has lost the request's lock.
//! - Signing in two calls has the writes of a session with a pooled presignature. Its member commits the release and
//!   the result together, which the model allows as two consecutive steps.
//! - The malicious node has signed every possible vote and promise, and has every partial signature of its own.

use crate::memo::{Memo, Table};
use crate::shipped::{Promises, Recovery, Shipped};
use crate::state::*;
use crate::store::Verdict;

/// Nodes and their steps, in order.
pub type Schedule = Vec<(Node, Step)>;

/// One step with the states around it.
pub struct Transition<'a> {
    pub node: Node,
    pub step: Step,
    pub before: &'a Machine,
    pub after: &'a Machine,
    /// All nodes after the step.
    pub state: &'a State,
}

pub struct Model<'a> {
    pub shipped: &'a Shipped,
    pub bounds: Bounds,
    disabled: &'a [Rule],
    votes: Vec<Vote>,
    /// For a node's own vote, the signed votes that complete its ballot.
    accepted_votes: Memo<(Node, Vote), Vec<(Node, Vote)>>,
    pub recoveries: Memo<(Node, u8, Rows, [Rows; 3]), Vec<Recovery>>,
}

type Steps = Vec<(Step, Machine)>;

impl<'a> Model<'a> {
    pub fn new(shipped: &'a Shipped, bounds: Bounds, disabled: &'a [Rule]) -> Self {
        let (accepted_votes, recoveries) = Default::default();
        Self { shipped, bounds, disabled, votes: bounds.votes(), accepted_votes, recoveries }
    }

    pub fn is_off(&self, rule: Rule) -> bool {
        !self.disabled.is_empty() && self.disabled.contains(&rule)
    }

    /// Searches breadth first. Returns the number of states, or the shortest schedule that ends with a wanted step.
    pub fn search(&self, mut is_wanted: impl FnMut(&Transition) -> bool) -> Result<usize, Schedule> {
        let holds = |node| self.bounds.presignature.is_some_and(|(leader, member)| node == leader || node == member);
        let start: State = NODES.map(|node| Machine { has_presignature: holds(node), ..Machine::default() });
        // Each state, with the step that first reached it and the position of the state before that step.
        let mut states = vec![(start, None::<(Node, Step, usize)>)];
        let mut seen: Table<State, ()> = Table::from_iter([(start, ())]);
        let mut position = 0;
        while let Some(&(old, _)) = states.get(position) {
            for node in NODES.into_iter().filter(|node| !self.bounds.is_malicious(*node)) {
                let before = &old[node as usize];
                for (step, after) in self.steps(&old, node) {
                    if after == *before {
                        continue;
                    }
                    let mut state = old;
                    state[node as usize] = after;
                    if is_wanted(&Transition { node, step, before, after: &after, state: &state }) {
                        let back = std::iter::successors(Some((node, step, position)), |(_, _, from)| states[*from].1);
                        return Err(Vec::from_iter(back).iter().rev().map(|(node, step, _)| (*node, *step)).collect());
                    }
                    if seen.insert(state, ()).is_none() {
                        states.push((state, Some((node, step, position))));
                    }
                }
            }
            position += 1;
        }
        Ok(states.len())
    }

    fn steps(&self, state: &State, node: Node) -> Steps {
        let me = state[node as usize];
        let disk = if self.is_off(Rule::Durability) { Disk::default() } else { me.disk };
        let mut steps = vec![(Step::Crashes, Machine { disk, running: None, has_presignature: false, ..me })];
        for row in me.disk.rows.iter().flatten() {
            self.write(&mut steps, Step::Promises(row.vote), (node, me), &[Change::Promise(row.vote)]);
        }
        if self.bounds.may_cancel {
            self.write(&mut steps, Step::Cancels, (node, me), &[Change::Cancel]);
        }
        match me.running {
            Some(vote) => self.continue_attempt(&mut steps, state, node, vote),
            None => {
                self.write(&mut steps, Step::FreesId, (node, me), &[Change::FreeId]);
                for intent in 0..self.bounds.intents {
                    if self.is_off(Rule::StoredResult) || self.shipped.is_open(&me.disk, intent) {
                        self.lead(&mut steps, state, node, intent);
                        self.join(&mut steps, state, node, intent);
                    }
                }
            }
        }
        steps
    }

    /// The steps of `lead::sign`, up to the leader's vote.
    fn lead(&self, steps: &mut Steps, state: &State, node: Node, intent: u8) {
        let me = state[node as usize];
        let is_own_presignature = me.has_presignature && self.bounds.presignature.is_some_and(|pair| pair.0 == node);
        for recovery in self.recover(state, node, intent) {
            if let Recovery::Combine(vote) = recovery {
                self.write(steps, Step::Combines(vote), (node, me), &[Change::Complete(vote)]);
            }
            let Recovery::Start(attempt) = recovery else { continue };
            for &vote in &self.votes {
                if vote.attempt != attempt || vote.intent != intent || !vote.has_signer(node) {
                    continue;
                }
                let is_possible = match vote.nonce {
                    Nonce::Fresh => true,
                    Nonce::Pooled => is_own_presignature,
                    Nonce::OneCall => is_own_presignature && attempt == 1,
                };
                if is_possible {
                    self.begin_attempt(steps, Step::VotesAsLeader(vote), (node, me), vote);
                }
            }
        }
    }

    /// The steps of `member::join`, up to the member's vote.
    fn join(&self, steps: &mut Steps, state: &State, node: Node, intent: u8) {
        let me = state[node as usize];
        let promises = self.promises(state);
        let has_presignature = me.has_presignature && self.bounds.presignature.is_some_and(|pair| pair.1 == node);
        for &vote in &self.votes {
            if vote.intent != intent || !vote.has_signer(node) || (vote.nonce != Nonce::Fresh && !has_presignature) {
                continue;
            }
            if !self.is_off(Rule::CheckAttempt) && !self.shipped.joins(node, me.disk.rows, vote, promises) {
                continue;
            }
            if vote.nonce != Nonce::OneCall {
                self.begin_attempt(steps, Step::VotesAsMember(vote), (node, me), vote);
            } else if self.has_certificate(state, node, vote) {
                let batch = [Change::ReserveId(intent), Change::Vote(vote), Change::Spend, Change::Release(vote)];
                self.write(steps, Step::Replies(vote), (node, self.open(me)), &batch);
            }
        }
    }

    /// The request's lock is held from the checks to the vote, and other nodes see only a hello in between. The model
    /// therefore takes one step, which ends either before the vote or after it.
    fn begin_attempt(&self, steps: &mut Steps, step: Step, (node, me): (Node, Machine), vote: Vote) {
        let batch = [Change::ReserveId(vote.intent), Change::Vote(vote), Change::Spend];
        let (me, batch) = if vote.nonce == Nonce::Fresh { (me, &batch[..2]) } else { (self.open(me), &batch[..]) };
        self.write(steps, Step::FailsBeforeVoting(vote), (node, me), &batch[..1]);
        self.write(steps, step, (node, Machine { running: Some(vote), ..me }), batch);
    }

    fn continue_attempt(&self, steps: &mut Steps, state: &State, node: Node, vote: Vote) {
        let me = state[node as usize];
        let peer = vote.peer_of(node);
        let stopped = Machine { running: None, ..me };
        steps.push((Step::Stops, stopped));
        let has_peer_partial = self.bounds.is_malicious(peer) || state[peer as usize].has_released(vote);
        if me.has_released(vote) {
            if has_peer_partial {
                self.write(steps, Step::Completes(vote), (node, stopped), &[Change::Complete(vote)]);
            }
        } else if self.has_certificate(state, node, vote) {
            if vote.nonce != Nonce::OneCall {
                self.write(steps, Step::Releases(vote), (node, me), &[Change::Release(vote)]);
            } else if has_peer_partial {
                let batch = [Change::Release(vote), Change::Complete(vote)];
                self.write(steps, Step::Completes(vote), (node, stopped), &batch);
            }
        }
    }

    /// Takes the presignature from the pool, and sends its opening.
    fn open(&self, me: Machine) -> Machine {
        Machine { has_presignature: self.is_off(Rule::Pool), openings: (me.openings + 1).min(2), ..me }
    }

    /// Whether any vote on the network completes a node's ballot.
    fn has_certificate(&self, state: &State, node: Node, own: Vote) -> bool {
        let accepted = self.accepted_votes.get((node, own), || {
            let signed = NODES.into_iter().flat_map(|voter| self.votes.iter().map(move |vote| (voter, *vote)));
            signed.filter(|signed| self.is_off(Rule::Ballot) || self.shipped.certifies(node, own, *signed)).collect()
        });
        accepted.iter().any(|&(voter, vote)| self.bounds.is_malicious(voter) || state[voter as usize].has_voted(vote))
    }

    fn promises(&self, state: &State) -> Promises {
        NODES.map(|node| {
            let has_all = self.bounds.is_malicious(node) || self.is_off(Rule::ProvesAbandoned);
            state[node as usize].sent.map(|row| has_all || matches!(row, Some(Row { stage: Stage::Promised, .. })))
        })
    }

    /// Adds a step that commits a write batch and sends its messages, unless the store refuses the batch.
    fn write(&self, steps: &mut Steps, step: Step, (node, mut me): (Node, Machine), batch: &[Change]) {
        for &change in batch {
            match self.judge(node, me.disk, change) {
                Verdict::Store => me.disk = me.disk.with(change),
                Verdict::Unchanged => continue,
                Verdict::Refuse => return,
            }
            if let Change::Vote(vote) | Change::Release(vote) | Change::Promise(vote) = change {
                me.sent[vote.slot()] = me.disk.rows[vote.slot()];
            }
        }
        steps.push((step, me));
    }

    fn judge(&self, node: Node, mut disk: Disk, change: Change) -> Verdict {
        let is_unchecked = match change {
            Change::ReserveId(_) => self.is_off(Rule::StoreReserveId),
            Change::FreeId => self.is_off(Rule::StoreFreeId),
            Change::Vote(_) => self.is_off(Rule::StoreVote),
            Change::Spend => self.is_off(Rule::StoreSpend),
            Change::Release(_) => self.is_off(Rule::StoreRelease),
            Change::Promise(_) => self.is_off(Rule::StorePromise),
            Change::Complete(_) | Change::Cancel => false,
        };
        disk.is_cancelled &= !self.is_off(Rule::StoreCancelled);
        if is_unchecked { Verdict::Store } else { self.shipped.judge(node, disk, change) }
    }
}
