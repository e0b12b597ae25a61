//! The malicious leader's own session state machines. It drives them without storing anything that would constrain it.

use super::Lie;
use crate::cluster::Cluster;
use crate::node::SessionKey;
use crate::packet::Body;
use prost::Message as _;
use std::collections::VecDeque;
use std::sync::Arc;
use tally_domain::boot::Statement;
use tally_domain::dsse::Envelope;
use tally_domain::ports::store::{FreezeWrite, Step, Write};
use tally_domain::vote::VoteBody;
use tally_domain::{NodeName, Reason, Refusal};
use tally_signer::member::VoteAnswer;
use tally_signer::result::SignResult;
use tally_signer::session::{Action, SessionError};
use tally_signer::sign_session::{Event, SignSession};

impl Cluster {
    /// All members have agreed.
    pub(super) fn open_session(&mut self, key: SessionKey) {
        let table = self.evil().tables.get_mut(&key).expect("the session exists");
        let start = table.start.take().expect("a session that has not begun");
        let early = std::mem::take(&mut table.early);
        let (machine, actions) = SignSession::start(start, &mut self.rng);
        self.evil().tables.get_mut(&key).expect("the session exists").machine = Some(machine);
        self.do_all(key, actions);
        for (from, bytes) in early {
            self.at_table(&from, key, bytes);
        }
    }

    /// A member sends a message.
    pub(super) fn at_table(&mut self, from: &NodeName, key: SessionKey, bytes: Vec<u8>) {
        let Some(table) = self.evil().tables.get_mut(&key) else { return };
        if table.machine.is_none() {
            table.early.push((from.clone(), bytes));
            return;
        }
        self.turn(key, Event::Message { from, bytes: &bytes });
    }

    fn turn(&mut self, key: SessionKey, event: Event<'_>) {
        let now = self.now;
        let evil = self.evil.as_mut().expect("the run has a malicious leader");
        let Some(machine) = evil.tables.get_mut(&key).and_then(|t| t.machine.as_mut()) else { return };
        match machine.handle(event, now, &mut self.rng) {
            Ok(actions) => self.do_all(key, actions),
            Err(trouble) => self.give_up(key, &trouble),
        }
    }

    fn do_all(&mut self, key: SessionKey, actions: Vec<Action<SignResult>>) {
        let at = self.evil().node.clone();
        let mut actions = VecDeque::from(actions);
        while let Some(action) = actions.pop_front() {
            match action {
                Action::Send { to, bytes } => {
                    for bytes in self.change(key, &to, bytes) {
                        self.post(&at, &to, Body::Session { key, bytes });
                    }
                }
                Action::Persist { id, step } => {
                    self.keep_what_fits(&at, step);
                    let now = self.now;
                    let evil = self.evil.as_mut().expect("the run has a malicious leader");
                    let machine = evil.tables.get_mut(&key).and_then(|t| t.machine.as_mut());
                    let machine = machine.expect("a machine that acts");
                    match machine.handle(Event::Persisted(id), now, &mut self.rng) {
                        Ok(more) => actions.extend(more),
                        Err(trouble) => return self.give_up(key, &trouble),
                    }
                }
                Action::Canvass { voters, envelope, approvals, body } => {
                    self.ask_voters(key, &voters, (*envelope, approvals), body);
                }
                Action::Seal(_) => panic!("a signing session seals nothing"),
                Action::Done(result) => return self.has_result(key, &result),
            }
        }
    }

    /// Stores the parts of a write batch that do not constrain the leader and that a correct store accepts. It needs
    /// them when it behaves correctly again.
    fn keep_what_fits(&mut self, at: &NodeName, mut step: Step) {
        let binds = |w: &Write| matches!(w, Write::Claim { .. } | Write::Freeze(FreezeWrite::Unfrozen { .. }));
        step.writes.retain(|write| !binds(write));
        let _ = self.nodes.get_mut(at).expect("a node").journal.commit(step);
    }

    fn give_up(&mut self, key: SessionKey, trouble: &SessionError) {
        let at = self.evil().node.clone();
        let Some(mut table) = self.evil().tables.remove(&key) else { return };
        let machine = table.machine.take().expect("the session has started");
        let mut failure = machine.fail(trouble, self.now);
        let step = std::mem::take(&mut failure.step);
        self.keep_what_fits(&at, step);
        // It does not tell the others that it has left: they find out by themselves.
        self.conclude(table.arrival.call, Err(failure.refusal));
    }

    fn ask_voters(
        &mut self,
        key: SessionKey,
        voters: &[NodeName],
        (envelope, statements): (Envelope, Vec<Envelope>),
        body: Vec<u8>,
    ) {
        let at = self.evil().node.clone();
        let statements = if self.how() == Lie::SaidToVoters { self.evil().shown.clone() } else { statements };
        let (envelope, statements, body) = (Arc::new(envelope), Arc::new(statements), Arc::new(body));
        for voter in voters {
            let (envelope, statements, body) = (envelope.clone(), statements.clone(), body.clone());
            self.post(&at, voter, Body::Vote { key, envelope, statements, body });
        }
    }

    /// A voter has answered.
    pub(super) fn vote_answered(&mut self, from: &NodeName, key: SessionKey, answer: Result<VoteAnswer, Refusal>) {
        let answer = answer.and_then(|answer| match answer {
            VoteAnswer::Vote(vote) => Ok(vote),
            VoteAnswer::InTheWay(_) => Err(Reason::Contention.into()),
        });
        let at = self.evil().node.clone();
        self.heard_from(from, answer.as_ref().err().cloned());
        let Some(table) = self.evil().tables.get_mut(&key) else { return };
        if table.machine.is_none() {
            table.strange_votes.extend(answer.map(|vote| vote.encode_to_vec()));
            table.questions -= 1;
            let now_due = if table.questions == 0 { std::mem::take(&mut table.held_back) } else { Vec::new() };
            for (to, body) in now_due {
                self.post(&at, &to, body);
            }
            return;
        }
        match answer {
            Ok(vote) => self.take_vote(key, vote),
            Err(refusal) => self.turn(key, Event::NoVote { voter: from.clone(), why: refusal }),
        }
    }

    fn take_vote(&mut self, key: SessionKey, vote: Statement) {
        let lie = self.how();
        let evil = self.evil();
        let table = evil.tables.get_mut(&key).expect("the session exists");
        let payload = &vote.signed.as_ref().expect("a whole statement").payload;
        let body = VoteBody::from_bytes(payload).expect("a vote");
        table.votes.push(vote.clone());
        if lie == Lie::None || lie == Lie::VotesWithheld {
            evil.seen.votes = evil.tables[&key].votes.iter().map(prost::Message::encode_to_vec).collect();
            evil.seen.claims = body.claims;
        }
        self.turn(key, Event::Vote(vote));
    }

    fn has_result(&mut self, key: SessionKey, result: &SignResult) {
        let at = self.evil().node.clone();
        let table = self.evil().tables.remove(&key).expect("the session exists");
        let bytes = result.encode_to_vec();
        let envelope = Arc::new(table.arrival.envelope.clone());
        let lie = self.how();
        for to in self.world.names.clone().iter().filter(|n| **n != at) {
            if let Some(result) = self.tale(lie, to, &table.members.names(), result) {
                self.post(&at, to, Body::Complete { envelope: envelope.clone(), result });
            }
        }
        if lie == Lie::None {
            self.evil().seen.result = bytes.clone();
        }
        self.conclude(table.arrival.call, Ok(bytes));
    }
}
