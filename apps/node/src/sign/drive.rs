//! Drives a session state machine of `tally-signer`. Feeds it events, carries out its actions in order, and aborts it
//! when its peers are silent for too long.

mod exit;
mod machine;

use super::pending_checks::{self, Mark, Marked};
use crate::backup;
use crate::disk::commit;
use crate::disk::failpoint;
use crate::limits;
use crate::net::links::PEER_MESSAGE_MAX_BYTES;
use crate::net::turn::Turn;
use crate::node::sessions::{Inbound, Seat, SessionKey};
use crate::node::{Node, now};
use crate::randomness;
use crate::watch::metrics::names;
use crate::watch::stages::Stages;
use crate::wire::reply;
use exit::Leaving;
pub use machine::Machine;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::boot::Statement;
use tally_domain::ports::hsm::HsmError;
use tally_domain::ports::store::Write;
use tally_domain::{KeyName, NodeName, Reason, Refusal};
use tally_mpc::{KeyShare, Presigned};
use tally_proto::v1;
use tally_signer::claims::ClaimConflict;
use tally_signer::keygen_session::SealRequest;
use tally_signer::presign::{self, PresignSession};
use tally_signer::result::SignResult;
pub use tally_signer::session::Failed;
use tally_signer::session::{self, Action, Failure, SessionError};
use tally_signer::sign_session::{Event, SignSession, Start};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::Instrument as _;

/// A running session, with what it needs of the node.
struct Drive<M: Machine> {
    node: Arc<Node>,
    seat: Seat,
    mark: Option<Mark>,
    key: KeyName,
    members: Vec<NodeName>,
    my_index: u8,
    machine: M,
    in_the_way: Vec<ClaimConflict>,
    stages: Stages,
    began: Instant,
    /// Deadline of the present stage, if it has one.
    stage_ends: Option<Instant>,
    /// Whether a test has made this node fall silent here.
    silent: bool,
}

/// Runs a session about `key` to its end. Whatever must be durable is written before it is sent. The caller may drop
/// this future at any moment; a ban is kept even then.
///
/// # Errors
/// [`Failed`].
pub async fn drive<M: Machine>(
    node: &Arc<Node>,
    place: Marked,
    key: KeyName,
    my_index: u8,
    members: Vec<NodeName>,
    machine: M,
    first: Vec<Action<M::Output>>,
) -> Result<M::Output, Failed> {
    let (in_the_way, stages) = (Vec::new(), Stages::begin(&node.metrics, M::NAME, machine.waiting_for().0));
    let (node, Marked { seat, mark }) = (node.clone(), place);
    let mut drive = Drive {
        node,
        seat,
        mark,
        key,
        members,
        my_index,
        machine,
        in_the_way,
        stages,
        began: Instant::now(),
        stage_ends: None,
        silent: false,
    };
    let mut actions = VecDeque::from(first);
    loop {
        let ending = match drive.next(&mut actions).await {
            Ok(Next::Done(output)) => return Ok(output),
            Ok(Next::Event(event)) => match drive.step(event).await? {
                Ok((after, more)) => {
                    drive = after;
                    actions.extend(more);
                    continue;
                }
                Err(ending) => ending,
            },
            Err(trouble) => drive.end(&trouble),
        };
        return Err(ending.await.unwrap_or_else(|_| shut_down()));
    }
}

/// Starts a signing session, and runs it as [`drive`] does.
pub(super) async fn drive_signature(
    node: &Arc<Node>,
    seat: Marked,
    start: Start,
    presigned: Option<Presigned>,
) -> Result<SignResult, Failed> {
    let (me, names) = (start.members.me().get(), start.members.names());
    let key = start.claimed.permit().subject().intent().key.clone();
    let (session, actions) = match presigned {
        Some(presigned) => SignSession::start_presigned(start, presigned),
        None => SignSession::start(start, &mut randomness::fresh_rng()),
    };
    drive(node, seat, key, me, names, session, actions).await
}

/// Starts a session that makes presignatures, and runs it as [`drive`] does.
pub(super) async fn drive_presigning(node: &Arc<Node>, seat: Marked, start: presign::Start) -> Result<(), Failed> {
    let (key, me, names) = (start.record.name.clone(), start.members.me().get(), start.members.names());
    let (session, actions) = PresignSession::start(start, &mut randomness::fresh_rng());
    drive(node, seat, key, me, names, session, actions).await
}

/// Logs and counts a failure of this kind of session.
pub(super) fn report(node: &Node, kind: &str, failure: &Failure) {
    let Failure { refusal, culprits, missing, .. } = failure;
    tracing::warn!(reason = refusal.reason.as_str(), facts = ?refusal.to_metadata(), ?culprits, ?missing, "session failed");
    node.metrics.count(&names::SESSION_FAILURES, &[kind, refusal.reason.as_str()]);
    culprits.iter().for_each(|peer| node.metrics.count(&names::BLAME, &[peer.as_str()]));
    missing.iter().for_each(|peer| node.metrics.count(&names::MISSING, &[peer.as_str()]));
}

/// The failure when the runtime shuts down: nothing else cancels the tasks that the driver waits for.
fn shut_down() -> Failed {
    Refusal::new(Reason::SessionAborted).into()
}

/// The task that ends a session; it runs to its end even if nobody awaits it.
type Ending = JoinHandle<Failed>;

enum Owned {
    Message(NodeName, Vec<u8>),
    Persisted(tally_signer::PersistId),
    Vote(Statement),
    NoVote(NodeName, Refusal),
}

enum Next<O> {
    Event(Owned),
    Done(O),
}

impl<M: Machine> Drive<M> {
    /// Does what the session asked for, in order, until there is an event for it or it is done.
    async fn next(&mut self, actions: &mut VecDeque<Action<M::Output>>) -> Result<Next<M::Output>, SessionError> {
        while let Some(action) = actions.pop_front() {
            // A session that is done has nothing left to protect from a banned member.
            if !matches!(action, Action::Done(_)) {
                self.go_on()?;
            }
            match action {
                Action::Send { to, bytes } => self.send(to, bytes),
                Action::Persist { id, step } => {
                    // A session votes only after all of its checks have passed.
                    let committed = if step.writes.iter().any(|w| matches!(w, Write::Vote { .. })) {
                        pending_checks::commit_and_remove(&self.node, step, &mut self.mark).await
                    } else {
                        commit(&self.node, step).await
                    };
                    committed.map_err(SessionError::Own)?;
                    return Ok(Next::Event(Owned::Persisted(id)));
                }
                Action::Canvass { voters, envelope, approvals, body } => {
                    let request = limits::vote_request(&self.node, &envelope, &approvals, body);
                    limits::ask(&self.node, &self.seat.outbox, voters, &request);
                }
                Action::Seal(request) => {
                    let sealed = seal(&self.node, *request).await.map_err(SessionError::Own)?;
                    actions.extend(self.machine.sealed(sealed, now()));
                }
                Action::Done(output) => return Ok(Next::Done(output)),
            }
        }
        self.next_inbound().await.map(Next::Event)
    }

    /// Ends the session if a member has been banned for its key.
    fn go_on(&self) -> Result<(), SessionError> {
        match self.node.bans.one_of(&self.key, &self.members) {
            Some(peer) => Err(SessionError::Banned { peer }),
            None => Ok(()),
        }
    }

    fn patience(&mut self) -> Instant {
        let now = Instant::now();
        match self.machine.stage_max() {
            Some(longest) => *self.stage_ends.get_or_insert(now + longest),
            None => {
                self.stage_ends = None;
                now + M::SILENCE_MAX
            }
        }
    }

    /// Waits for the next message of a member or answer of a voter, until the stage's deadline.
    async fn next_inbound(&mut self) -> Result<Owned, SessionError> {
        let patience = self.patience();
        loop {
            let (stage, missing) = self.machine.waiting_for();
            let inbound = tokio::select! {
                biased;
                peer = self.node.bans.will_have(&self.key, &self.members) => return Err(SessionError::Banned { peer }),
                why = self.node.checks.will_stop(), if self.mark.is_some() => return Err(SessionError::Own(why)),
                inbound = tokio::time::timeout_at(patience, self.seat.inbox.recv()) => inbound,
            };
            match inbound {
                Ok(Some(Inbound::Message(from, bytes))) => return Ok(Owned::Message(from, bytes)),
                Ok(Some(Inbound::Vote(vote))) => return Ok(Owned::Vote(vote)),
                Ok(Some(Inbound::NoVote(voter, why, found))) => {
                    self.in_the_way.extend(found);
                    return Ok(Owned::NoVote(voter, why));
                }
                Ok(Some(Inbound::Unreachable(peer))) if missing.contains(&peer) => {
                    return Err(SessionError::Silent { missing: vec![peer], stage });
                }
                Ok(Some(Inbound::Unreachable(_))) => {}
                Ok(None) | Err(_) => return Err(SessionError::Silent { missing, stage }),
            }
        }
    }

    /// Runs one turn: passes an event to the state machine and catches any panic. Unless the turn is cheap, it runs on
    /// a blocking thread. A failure ends the session within the turn, because the driver may have been dropped
    /// meanwhile and a ban must not be lost with it.
    async fn step(self, event: Owned) -> Result<Result<(Self, Vec<Action<M::Output>>), Ending>, Failed> {
        let locks = match &self.mark {
            Some(mark) => mark.begin_check().await,
            None => Ok(Vec::new()),
        };
        let locks = match locks {
            Ok(locks) => locks,
            Err(trouble) => return Ok(Err(self.end(&trouble))),
        };
        let (span, turn, is_light) = (tracing::Span::current(), Turn::begin(), self.machine.is_light());
        let turn = move || {
            // The locks are released after `end` has put a ban in force.
            let (_locks, _entered) = (locks, span.entered());
            let (mut this, turn) = (self, turn.runs());
            let gives_way = this.machine.gives_way() && this.began.elapsed() < GIVES_WAY_MAX;
            let machine = &mut this.machine;
            let event = match &event {
                Owned::Message(from, bytes) => Event::Message { from, bytes },
                Owned::Persisted(id) => Event::Persisted(*id),
                Owned::Vote(vote) => Event::Vote(vote.clone()),
                Owned::NoVote(voter, why) => Event::NoVote { voter: voter.clone(), why: why.clone() },
            };
            let handle = || {
                let mut rng = randomness::for_this_turn().map_err(SessionError::Own)?;
                machine.handle(event, now(), &mut rng)
            };
            let outcome = if gives_way { at_low_priority(handle) } else { catch_unwind(AssertUnwindSafe(handle)) };
            let stage = this.machine.waiting_for().0;
            // The wait time of a low-priority turn does not indicate overload.
            if !gives_way {
                this.node.load.turn_took(turn.ends());
            }
            this.stages.at(stage);
            match outcome.unwrap_or(Err(SessionError::Crashed { stage })) {
                Ok(actions) => Ok((this, actions)),
                Err(trouble) => Err(this.end(&trouble)),
            }
        };
        if is_light {
            // Yield first, so that the turn's wait time still measures the node's load.
            tokio::task::yield_now().await;
            return Ok(turn());
        }
        tokio::task::spawn_blocking(turn).await.map_err(|_| shut_down())
    }

    fn send(&mut self, to: NodeName, mut bytes: Vec<u8>) {
        let stage = self.machine.waiting_for().0;
        self.silent |= failpoint::falls_silent(stage);
        if self.silent {
            return;
        }
        failpoint::cheats(stage, &mut bytes);
        let (node, session, from) = (self.node.clone(), self.seat.key, self.my_index);
        let (report, key) = (self.seat.outbox.clone(), self.key.clone());
        let work = async move {
            if deliver(&node, &key, &to, session, from, bytes).await.is_err() {
                // The session may have ended meanwhile, and then needs no report.
                let _ = mpsc::Sender::try_send(&report, Inbound::Unreachable(to));
            }
        };
        tokio::spawn(work.in_current_span());
    }

    /// Ends the session. Any ban is in force when this returns. A separate task then makes the final writes and
    /// notifies the other members.
    fn end(self, trouble: &SessionError) -> Ending {
        let Self { node, seat, mut mark, key, members, my_index, machine, in_the_way, silent, .. } = self;
        mark.iter_mut().for_each(|mark| mark.ends_with(trouble));
        let failure = machine.fail(trouble, now());
        report(&node, M::NAME, &failure);
        let abort = (!silent).then(|| M::abort_message(&failure));
        let others = members.into_iter().filter(|member| member != node.name()).collect();
        let exit = Leaving { node, seat, mark, key, my_index, abort };
        tokio::spawn(session::end(exit, failure, others, in_the_way).in_current_span())
    }
}

/// Maximum time for which a session runs at low priority. On a persistently busy machine, it would otherwise exceed its
/// peers' silence timeout.
const GIVES_WAY_MAX: Duration = Duration::from_secs(10);

/// Niceness added for a low-priority turn, which then gets a third of the CPU time of each signing thread (sched(7)).
/// With a tenth, a change of shares on a busy machine misses its deadline.
const NICER: i32 = 5;

/// Runs `work` at low priority on a new thread. On Linux, niceness is per thread and cannot be lowered again
/// (setpriority(2)).
fn at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> std::thread::Result<T> {
    let work = || {
        // Where that is refused, the work runs at the usual priority.
        let _ = rustix::process::nice(NICER);
        work()
    };
    std::thread::scope(|scope| match std::thread::Builder::new().spawn_scoped(scope, work) {
        Ok(thread) => thread.join(),
        Err(error) => Err(Box::new(error) as _),
    })
}

/// Delivers one message of a session about `key`, unless the peer is banned for that key before the message is through.
///
/// # Errors
/// When the peer is banned, cannot be reached or does not take it.
pub async fn deliver(
    node: &Arc<Node>,
    key: &KeyName,
    to: &NodeName,
    session: SessionKey,
    from: u8,
    message: Vec<u8>,
) -> Result<(), Refusal> {
    if message.len() > PEER_MESSAGE_MAX_BYTES {
        return Err(Reason::Oversized.into());
    }
    let leaf = node.last_leaf();
    let request = v1::DeliverRequest { session: session.to_vec(), from: u32::from(from), message, leaf };
    tokio::select! {
        biased;
        _ = node.bans.will_have(key, std::slice::from_ref(to)) => Err(Reason::PeerBanned.into()),
        taken = node.peers.call(to, |mut peer| async move { peer.deliver(request).await }) => taken.map(|_| ()),
    }
}

async fn seal(node: &Arc<Node>, request: SealRequest) -> Result<Vec<u8>, Refusal> {
    if node.backups.target().is_some() {
        let bare = KeyShare::from_bytes(&request.share).map_err(|_| Reason::Bug)?.bare();
        backup::share(node, &request.record, &bare).await?;
    }
    match node.hsm.create_sealing_key(request.id).await {
        // An existing key is left from an earlier attempt of the same request, which failed before all nodes had signed
        // the record. The share that it encrypted is worthless.
        Ok(()) | Err(HsmError::KeyExists { .. }) => {}
        Err(error) => return Err(reply::of_hsm(&error)),
    }
    node.hsm.seal(request.id, request.aad.0.to_vec(), request.share).await.map_err(|e| reply::of_hsm(&e))
}
