//! The malicious leader's own session state machines. It drives them without storing anything that would constrain it.

use super::Attack;
use crate::cluster::Cluster;
use crate::node::SessionKey;
use crate::packet::{Body, ReplyTo};
use prost::Message as _;
use std::collections::VecDeque;
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::vote::VoteBody;
use tally_domain::{NodeName, Reason, Refusal};
use tally_ports::store::{FreezeWrite, Write, WriteBatch};
use tally_signer::member::VoteOutcome;
use tally_signer::result::SignResult;
use tally_signer::session::{Action, SessionError};
use tally_signer::sign_session::{Event, SignSession};

impl Cluster {
    /// Starts the leader's state machine, once all members have accepted the proposal.
    pub(super) fn open_session(&mut self, key: SessionKey) {
        let session = self.attacker().sessions.get_mut(&key).expect("the session exists");
        let start = session.inputs.take().expect("a session that has not begun");
        let early = std::mem::take(&mut session.early);
        let (machine, actions) = SignSession::start(start, self.now, &mut self.rng);
        self.attacker().sessions.get_mut(&key).expect("the session exists").machine = Some(machine);
        self.run_actions(key, actions);
        for (from, bytes) in early {
            self.on_session_message(&from, key, bytes);
        }
    }

    /// A member sends a message.
    pub(super) fn on_session_message(&mut self, from: &NodeName, key: SessionKey, bytes: Vec<u8>) {
        let Some(session) = self.attacker().sessions.get_mut(&key) else { return };
        if session.machine.is_none() {
            session.early.push((from.clone(), bytes));
            return;
        }
        self.handle_event(key, Event::Message { from, bytes: &bytes });
    }

    fn handle_event(&mut self, key: SessionKey, event: Event<'_>) {
        let now = self.now;
        let attacker = self.attacker.as_mut().expect("the run has a malicious leader");
        let Some(machine) = attacker.sessions.get_mut(&key).and_then(|t| t.machine.as_mut()) else { return };
        match machine.handle(event, now, &mut self.rng) {
            Ok(actions) => self.run_actions(key, actions),
            Err(error) => self.fail_session(key, &error),
        }
    }

    fn run_actions(&mut self, key: SessionKey, actions: Vec<Action<SignResult>>) {
        let leader_name = self.attacker().node.clone();
        let mut actions = VecDeque::from(actions);
        while let Some(action) = actions.pop_front() {
            match action {
                Action::Send { to, bytes } => {
                    for bytes in self.tamper_message(key, &to, bytes) {
                        self.send_unchecked(&leader_name, &to, Body::Session { key, bytes });
                    }
                }
                Action::Persist { id, batch } => {
                    self.store_nonbinding(&leader_name, batch);
                    let now = self.now;
                    let attacker = self.attacker.as_mut().expect("the run has a malicious leader");
                    let machine = attacker.sessions.get_mut(&key).and_then(|t| t.machine.as_mut());
                    let machine = machine.expect("a machine that acts");
                    match machine.handle(Event::Persisted(id), now, &mut self.rng) {
                        Ok(more) => actions.extend(more),
                        Err(error) => return self.fail_session(key, &error),
                    }
                }
                Action::RequestVotes { voters, envelope, approvals, body } => {
                    self.request_votes(key, &voters, (*envelope, approvals), body);
                }
                Action::Seal(_) => panic!("a signing session seals nothing"),
                Action::Done(result) => return self.on_result(key, &result),
            }
        }
    }

    /// Stores the parts of a write batch that do not constrain the leader and that a correct store accepts. It needs
    /// them when it behaves correctly again.
    fn store_nonbinding(&mut self, leader_name: &NodeName, mut batch: WriteBatch) {
        let binds = |w: &Write| matches!(w, Write::ReserveBudget { .. } | Write::Freeze(FreezeWrite::NotFrozen { .. }));
        batch.writes.retain(|write| !binds(write));
        let _ = self.nodes.get_mut(leader_name).expect("a node").journal.commit(batch);
    }

    fn fail_session(&mut self, key: SessionKey, error: &SessionError) {
        let leader_name = self.attacker().node.clone();
        let Some(mut session) = self.attacker().sessions.remove(&key) else { return };
        let machine = session.machine.take().expect("the session has started");
        let mut failure = machine.fail(error, self.now);
        let batch = std::mem::take(&mut failure.batch);
        self.store_nonbinding(&leader_name, batch);
        // It does not tell the others that it has left: they find out by themselves.
        self.record_response(session.arrival.call, Err(failure.refusal));
    }

    fn request_votes(
        &mut self,
        key: SessionKey,
        voters: &[NodeName],
        (envelope, verdicts): (Envelope, Vec<Envelope>),
        body: Vec<u8>,
    ) {
        let leader_name = self.attacker().node.clone();
        let verdicts = if self.current_attack() == Attack::WrongApprovalsToVoters {
            self.attacker().false_approvals.clone()
        } else {
            verdicts
        };
        let envelope = Arc::new(envelope);
        let verdicts = Arc::new(verdicts);
        let body = Arc::new(body);
        for voter in voters {
            let envelope = envelope.clone();
            let verdicts = verdicts.clone();
            let body = body.clone();
            self.send_unchecked(
                &leader_name,
                voter,
                Body::Vote { reply_to: ReplyTo::Session(key), envelope, verdicts, body },
            );
        }
    }

    /// A voter has answered.
    pub(super) fn on_vote_response(
        &mut self,
        from: &NodeName,
        key: SessionKey,
        response: Result<VoteOutcome, Refusal>,
    ) {
        let response = response.and_then(|response| match response {
            VoteOutcome::Vote(vote) => Ok(vote),
            VoteOutcome::Conflict(_) => Err(Reason::Contention.into()),
        });
        let leader_name = self.attacker().node.clone();
        self.record_honest_response(from, response.as_ref().err().cloned());
        let Some(session) = self.attacker().sessions.get_mut(&key) else { return };
        if session.machine.is_none() {
            session.early_votes.extend(response.map(|vote| vote.encode_to_vec()));
            session.pending_requests -= 1;
            let now_due =
                if session.pending_requests == 0 { std::mem::take(&mut session.delayed_proposals) } else { Vec::new() };
            for (to, body) in now_due {
                self.send_unchecked(&leader_name, &to, body);
            }
            return;
        }
        match response {
            Ok(vote) => self.on_vote(key, vote),
            Err(refusal) => self.handle_event(key, Event::NoVote { voter: from.clone(), why: refusal }),
        }
    }

    fn on_vote(&mut self, key: SessionKey, vote: SignedMessage) {
        let attack = self.current_attack();
        let attacker = self.attacker();
        let session = attacker.sessions.get_mut(&key).expect("the session exists");
        let payload = &vote.signed.as_ref().expect("a whole statement").payload;
        let body = VoteBody::from_bytes(payload).expect("a vote");
        session.votes.push(vote.clone());
        if attack == Attack::None || attack == Attack::VotesWithheld {
            attacker.recorded.votes = attacker.sessions[&key].votes.iter().map(prost::Message::encode_to_vec).collect();
            attacker.recorded.reservations = body.reservations;
        }
        self.handle_event(key, Event::Vote(vote));
    }

    fn on_result(&mut self, key: SessionKey, result: &SignResult) {
        let leader_name = self.attacker().node.clone();
        let session = self.attacker().sessions.remove(&key).expect("the session exists");
        let bytes = result.encode_to_vec();
        let envelope = Arc::new(session.arrival.envelope.clone());
        let attack = self.current_attack();
        for to in self.world.names.clone().iter().filter(|n| **n != leader_name) {
            if let Some(result) = self.tampered_result(attack, to, &session.members.names(), result) {
                self.send_unchecked(&leader_name, to, Body::Complete { envelope: envelope.clone(), result });
            }
        }
        if attack == Attack::None {
            self.attacker().recorded.result = bytes.clone();
        }
        self.record_response(session.arrival.call, Ok(bytes));
    }
}
