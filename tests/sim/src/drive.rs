//! Drives a session that signs or makes presignatures: feeds it packets, and carries out its actions in order.

use crate::cluster::Cluster;
use crate::packet::{Body, ReplyTo};
use crate::tasks::SimHost;
use rand::rngs::StdRng;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use tally_domain::{Digest, KeyName, NodeName, Refusal, UnixMillis};
use tally_mpc::Presigned;
use tally_ports::store::{BanRow, Write, WriteBatch};
use tally_signer::host::{Host as _, SessionKey};
use tally_signer::lead::{NoVote, read_vote};
use tally_signer::member::VoteOutcome;
use tally_signer::presign::{self, PresignSession};
use tally_signer::reservations::BucketConflict;
use tally_signer::result::SignResult;
use tally_signer::session::{self, Action, FailedSession, Failure, Members, SessionError, SessionExit, ban_batch};
use tally_signer::sign_session::{Event, QuorumWait, SignInputs, SignSession};

/// Maximum size of a message that is buffered for a session that is not open yet. It fits a handshake.
const EARLY_BYTES_MAX: usize = 256;

/// An event in a session's inbox.
pub(crate) enum Inbound {
    Message(Vec<u8>),
    Voted(Box<Result<VoteOutcome, Refusal>>),
}

/// An open session's inbox.
pub(crate) struct Inbox {
    pub(crate) session: SessionKey,
    members: Members,
    queue: RefCell<VecDeque<(NodeName, Inbound)>>,
}

/// An open session; closed on drop.
pub(crate) type InboxHandle = Rc<Inbox>;

/// The ID of a session's pending-check marker (see [`tally_signer::checks`]).
pub(crate) fn check_id(session: SessionKey) -> Digest {
    Digest::of(&session)
}

impl Cluster {
    /// Opens a session, and gives it the messages that came before it.
    pub(crate) fn open_inbox(
        &mut self,
        node: &NodeName,
        session: SessionKey,
        members: &Members,
    ) -> Result<InboxHandle, Refusal> {
        let live = self.running_node(node);
        if live.inboxes.get(&session).and_then(Weak::upgrade).is_some() {
            return Err(Refusal::malformed("session"));
        }
        let inbox = Rc::new(Inbox { session, members: members.clone(), queue: RefCell::default() });
        live.inboxes.insert(session, Rc::downgrade(&inbox));
        for (from, bytes) in live.early_messages.remove(&session).unwrap_or_default() {
            self.deliver_to_session(node, from, session, Inbound::Message(bytes));
        }
        Ok(inbox)
    }

    pub(crate) fn deliver_to_session(
        &mut self,
        node: &NodeName,
        from: NodeName,
        session: SessionKey,
        inbound: Inbound,
    ) {
        let live = self.running_node(node);
        match (live.inboxes.get(&session).and_then(Weak::upgrade), inbound) {
            (Some(inbox), Inbound::Message(_)) if inbox.members.party(&from).is_none() => {}
            (Some(inbox), inbound) => inbox.queue.borrow_mut().push_back((from, inbound)),
            (None, Inbound::Message(bytes)) if bytes.len() <= EARLY_BYTES_MAX => {
                live.early_messages.entry(session).or_default().push((from, bytes));
            }
            (None, _) => {}
        }
    }

    /// Counts an interruption of a node's checks of a peer's messages.
    pub fn count_interruption(&mut self, node: &NodeName, key: &KeyName, peer: &NodeName) {
        let count = Write::CheckInterrupted { key: key.clone(), peer: peer.clone(), at: self.now() };
        self.write(node, WriteBatch { writes: vec![count], log_entries: Vec::new() }).expect("a count never conflicts");
    }

    /// Sends a message of a session about `key`, unless the peer is banned for that key.
    pub(crate) fn send_in_session(
        &mut self,
        node: &NodeName,
        to: &NodeName,
        key: &KeyName,
        session: SessionKey,
        bytes: Vec<u8>,
    ) {
        if !self.enforces_ban_in_session(node, key, to) {
            self.send(node, to, Body::Session { key: session, bytes });
        }
    }
}

type Actions<M> = Vec<Action<<M as Machine>::Output>>;

/// A session of `tally-signer`.
trait Machine {
    type Output;
    fn on_event(&mut self, event: Event<'_>, now: UnixMillis, rng: &mut StdRng) -> Result<Actions<Self>, SessionError>;
    /// Returns the stage, the nodes that it waits for, and whether those are voters outside the signer set.
    fn wait_state(&self) -> ((&'static str, Vec<NodeName>), bool);
    fn end(self, error: &SessionError, now: UnixMillis) -> Failure;
}

impl Machine for SignSession {
    type Output = SignResult;
    fn on_event(&mut self, event: Event<'_>, now: UnixMillis, rng: &mut StdRng) -> Result<Actions<Self>, SessionError> {
        self.handle(event, now, rng)
    }
    fn wait_state(&self) -> ((&'static str, Vec<NodeName>), bool) {
        (self.waiting_for(), self.awaits_quorum() == Some(QuorumWait::ForVoters))
    }
    fn end(self, error: &SessionError, now: UnixMillis) -> Failure {
        self.fail(error, now)
    }
}

impl Machine for PresignSession {
    type Output = ();
    fn on_event(&mut self, event: Event<'_>, now: UnixMillis, rng: &mut StdRng) -> Result<Actions<Self>, SessionError> {
        self.handle(event, now, rng)
    }
    fn wait_state(&self) -> ((&'static str, Vec<NodeName>), bool) {
        (self.waiting_for(), false)
    }
    fn end(self, error: &SessionError, now: UnixMillis) -> Failure {
        self.fail(error, now)
    }
}

/// A running session.
struct Driver<'a, M> {
    host: &'a SimHost,
    inbox: InboxHandle,
    key: KeyName,
    machine: M,
    rng: StdRng,
    conflicts: Vec<BucketConflict>,
}

/// Runs a signing session to completion.
pub(crate) async fn drive(
    host: &SimHost,
    inbox: InboxHandle,
    inputs: SignInputs,
    presigned: Option<Presigned>,
) -> Result<SignResult, FailedSession> {
    let key = inputs.reserved.permit().subject().intent().key.clone();
    host.with(|cluster, node| {
        cluster.history.record_session(node, inbox.session, &inputs, presigned.as_ref().map(Presigned::binding))
    });
    let mut rng = host.with(|cluster, _| cluster.session_rng());
    let (machine, first_actions) = match presigned {
        Some(presigned) => SignSession::start_presigned(inputs, presigned),
        None => SignSession::start(inputs, host.now(), &mut rng),
    };
    Driver { host, inbox, key, machine, rng, conflicts: Vec::new() }.finish(first_actions).await
}

/// Runs a presigning session to completion.
pub(crate) async fn drive_presigning(
    host: &SimHost,
    inbox: InboxHandle,
    inputs: presign::PresignInputs,
) -> Result<(), FailedSession> {
    let key = inputs.record.name.clone();
    host.with(|cluster, _| cluster.history.record_session_key(inbox.session, &key));
    let mut rng = host.with(|cluster, _| cluster.presigning_rng());
    let (machine, first_actions) = PresignSession::start(inputs, host.now(), &mut rng);
    Driver { host, inbox, key, machine, rng, conflicts: Vec::new() }.finish(first_actions).await
}

impl<M: Machine> Driver<'_, M> {
    async fn finish(mut self, first_actions: Actions<M>) -> Result<M::Output, FailedSession> {
        match self.run(first_actions.into()).await {
            Ok(output) => Ok(output),
            Err(error) => Err(self.end(&error).await),
        }
    }

    async fn run(&mut self, mut actions: VecDeque<Action<M::Output>>) -> Result<M::Output, SessionError> {
        let host = self.host;
        let session = self.inbox.session;
        loop {
            let action = actions.pop_front();
            if !matches!(action, Some(Action::Done(_))) {
                host.with(|cluster, node| self.check_bans(cluster, node))?;
            }
            match action {
                Some(Action::Send { to, bytes }) => {
                    host.with(|cluster, node| cluster.send_in_session(node, &to, &self.key, session, bytes));
                }
                Some(Action::Persist { id, mut batch }) => {
                    if batch.writes.iter().any(|write| matches!(write, Write::Vote { .. })) {
                        batch.writes.push(Write::CheckDone { session: check_id(session) });
                    }
                    host.commit(batch).await.map_err(SessionError::Own)?;
                    actions.extend(self.handle(Event::Persisted(id))?);
                }
                Some(Action::RequestVotes { voters, envelope, approvals, body }) => {
                    let envelope = Arc::from(envelope);
                    let verdicts = Arc::new(approvals);
                    let body = Arc::new(body);
                    let request = Body::Vote { reply_to: ReplyTo::Session(session), envelope, verdicts, body };
                    host.with(|cluster, node| {
                        voters.iter().for_each(|voter| cluster.send(node, voter, request.clone()))
                    });
                }
                Some(Action::Seal(_)) => panic!("a signing session seals nothing"),
                Some(Action::Done(result)) => return Ok(result),
                None => actions.extend(self.receive().await?),
            }
        }
    }

    fn handle(&mut self, event: Event<'_>) -> Result<Actions<M>, SessionError> {
        self.machine.on_event(event, self.host.now(), &mut self.rng)
    }

    fn check_bans(&self, cluster: &Cluster, node: &NodeName) -> Result<(), SessionError> {
        let banned =
            self.inbox.members.others().find(|(_, peer)| cluster.enforces_ban_in_session(node, &self.key, peer));
        banned.map_or(Ok(()), |(_, peer)| Err(SessionError::Banned { peer: peer.clone() }))
    }

    /// Waits for a member's message or a voter's answer, and gives it to the machine.
    async fn receive(&mut self) -> Result<Actions<M>, SessionError> {
        let next = |cluster: &mut Cluster, node: &NodeName| {
            self.check_bans(cluster, node).map(|()| self.inbox.queue.borrow_mut().pop_front()).transpose()
        };
        match self.host.until_or_timeout(next).await.transpose()? {
            Some((from, Inbound::Message(bytes))) => self.handle(Event::Message { from: &from, bytes: &bytes }),
            Some((voter, Inbound::Voted(response))) => match read_vote(&voter, *response) {
                Ok(vote) => self.handle(Event::Vote(vote)),
                Err(NoVote { why, conflicts }) => {
                    self.conflicts.extend(conflicts);
                    self.handle(Event::NoVote { voter, why })
                }
            },
            None => {
                let ((stage, missing), are_voters) = self.machine.wait_state();
                if are_voters {
                    self.host
                        .with(|cluster, node| cluster.running_node(node).unreachable.extend(missing.iter().cloned()));
                }
                Err(SessionError::Silent { missing, stage })
            }
        }
    }

    /// Ends the session in a task of its own, which outlives a call that is dropped.
    async fn end(self, error: &SessionError) -> FailedSession {
        let Self { host, inbox, key, machine, conflicts, .. } = self;
        let failure = machine.end(error, host.now());
        host.with(|cluster, node| {
            cluster.record_failure(node, error, &failure);
            cluster.history.record_failed_check(node, inbox.session, error, &failure);
        });
        let others = inbox.members.others().map(|(_, peer)| peer.clone()).collect();
        let exit = SimExit { host: host.clone(), inbox, key, abort: SignSession::abort_message(&failure) };
        let ending = session::end(exit, failure, others, conflicts);
        let outcome = Rc::new(Cell::new(None));
        let sender = outcome.clone();
        host.with(|cluster, node| cluster.spawn(node, async move |_| sender.set(Some(ending.await))));
        host.until(|_, _| outcome.take()).await
    }
}

/// A session that has failed.
struct SimExit {
    host: SimHost,
    inbox: InboxHandle,
    key: KeyName,
    abort: Vec<u8>,
}

impl SessionExit for SimExit {
    fn ban(&self, ban: BanRow) {
        self.host.with(|cluster, node| cluster.running_node(node).bans.insert((ban.key, ban.peer)));
    }

    async fn commit_last(&mut self, mut batch: WriteBatch) -> Result<(), Refusal> {
        batch.writes.push(Write::CheckDone { session: check_id(self.inbox.session) });
        self.host.commit(batch).await
    }

    fn retry_ban_write(&mut self, ban: BanRow) {
        write_ban(&self.host, ban, Some(check_id(self.inbox.session)));
    }

    fn send_abort(&self, to: &NodeName) {
        self.host
            .with(|cluster, node| cluster.send_in_session(node, to, &self.key, self.inbox.session, self.abort.clone()));
    }
}

/// Writes a ban in the background until that works, and ends the pending check of its session.
pub(crate) fn write_ban(host: &SimHost, ban: BanRow, check: Option<Digest>) {
    let write = async move |host: SimHost| loop {
        let mut batch = ban_batch(ban.clone(), &host.boot, host.now());
        batch.writes.extend(check.map(|session| Write::CheckDone { session }));
        if host.commit(batch).await.is_ok() {
            return;
        }
        host.sleep().await;
    };
    host.with(|cluster, node| cluster.spawn(node, write));
}
