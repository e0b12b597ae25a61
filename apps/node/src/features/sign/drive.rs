//! Drives a session state machine of `tally-signer`. Feeds it events, carries out its actions in order, and aborts it
//! when its peers are silent for too long.
//!
//! A turn is one call of the state machine with one event. A check marker is the stored record that the session's
//! oblivious transfer checks are in progress; see `pending_checks`.

mod exit;
mod machine;
mod priority;

use super::pending_checks::{self, CheckMarker, SessionWithMarker};
use super::stalls::OnStall;
use crate::clock::now;
use crate::features::backup;
use crate::features::sign::SignContext;
use crate::features::sign::sessions::{SessionHandle, SessionKey};
use crate::net::cpu_burst::QueuedBurst;
use crate::net::large::LARGE_MESSAGE_MAX_BYTES;
use crate::net::links::{Patience, rpc};
use crate::net::wire::reply;
use crate::pipeline::limits;
use crate::randomness;
use crate::state::disk::{commit, failpoint};
use crate::state::inbox::Inbound;
use crate::telemetry::metrics::names;
use crate::telemetry::stages::StageTimer;
use exit::AbortedSession;
pub use machine::SessionMachine;
use priority::{LOW_PRIORITY_MAX, at_low_priority};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::{KeyName, NodeName, Reason, Refusal};
use tally_mpc::{KeyShare, Presigned, on_wiped_stack};
use tally_ports::hsm::HsmError;
use tally_ports::store::Write;
use tally_proto::v1;
use tally_signer::keygen_session::SealRequest;
use tally_signer::presign::{self, PresignSession};
use tally_signer::reservations::BucketConflict;
use tally_signer::result::SignResult;
pub use tally_signer::session::FailedSession;
use tally_signer::session::{self, Action, Failure, SessionError};
use tally_signer::sign_session::{Event, SignInputs, SignSession};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::Instrument as _;

/// A running session, with what it needs of the node.
struct Driver<M: SessionMachine> {
    ctx: Arc<SignContext>,
    session_handle: SessionHandle,
    check_marker: Option<CheckMarker>,
    on_stall: OnStall,
    key: KeyName,
    members: Vec<NodeName>,
    my_index: u8,
    machine: M,
    conflicts: Vec<BucketConflict>,
    stages: StageTimer,
    started_at: Instant,
    /// Deadline of the present stage, if it has one.
    stage_deadline: Option<Instant>,
    /// Whether a test failpoint has stopped this session from sending messages.
    is_silenced: bool,
}

/// Runs a session about `key` to its end. Whatever must be durable is written before it is sent. The caller may drop
/// this future at any moment; a ban is kept even then.
///
/// # Errors
/// [`FailedSession`].
pub async fn drive<M: SessionMachine>(
    ctx: &Arc<SignContext>,
    marked: SessionWithMarker,
    key: KeyName,
    my_index: u8,
    members: Vec<NodeName>,
    machine: M,
    first_actions: Vec<Action<M::Output>>,
) -> Result<M::Output, FailedSession> {
    let conflicts = Vec::new();
    let stages = StageTimer::begin(&ctx.metrics, M::NAME, machine.waiting_for().0);
    let ctx = ctx.clone();
    let SessionWithMarker { session_handle, check_marker, on_stall } = marked;
    let mut drive = Driver {
        on_stall,
        ctx,
        session_handle,
        check_marker,
        key,
        members,
        my_index,
        machine,
        conflicts,
        stages,
        started_at: Instant::now(),
        stage_deadline: None,
        is_silenced: false,
    };
    let mut actions = VecDeque::from(first_actions);
    loop {
        let cleanup = match drive.next(&mut actions).await {
            Ok(Next::Done(output)) => return Ok(output),
            Ok(Next::Event(event)) => match drive.step(event).await? {
                Ok((after, more)) => {
                    drive = after;
                    actions.extend(more);
                    continue;
                }
                Err(cleanup) => cleanup,
            },
            Err(error) => drive.end(&error),
        };
        return Err(cleanup.await.unwrap_or_else(|_| shutdown_failure()));
    }
}

/// Starts a signing session, and runs it as [`drive`] does.
pub(super) async fn drive_signature(
    ctx: &Arc<SignContext>,
    session_handle: SessionWithMarker,
    inputs: SignInputs,
    presigned: Option<Presigned>,
) -> Result<SignResult, FailedSession> {
    let me = inputs.members.me().get();
    let names = inputs.members.names();
    let key = inputs.reserved.permit().subject().intent().key.clone();
    let (session, actions) = match presigned {
        Some(presigned) => SignSession::start_presigned(inputs, presigned),
        None => {
            let record = inputs.reserved.permit().subject().record().clone();
            let started = SignSession::start(inputs, now(), &mut randomness::fresh_rng());
            ctx.keys.end_pairings_if_outdated(&record);
            started
        }
    };
    drive(ctx, session_handle, key, me, names, session, actions).await
}

/// Starts a session that makes presignatures, and runs it as [`drive`] does.
pub(super) async fn drive_presigning(
    ctx: &Arc<SignContext>,
    session_handle: SessionWithMarker,
    inputs: presign::PresignInputs,
) -> Result<(), FailedSession> {
    let key = inputs.record.name.clone();
    let me = inputs.members.me().get();
    let names = inputs.members.names();
    let (session, actions) = on_wiped_stack(|| PresignSession::start(inputs, now(), &mut randomness::fresh_rng()));
    ctx.keys.end_pairings_if_outdated(session.record());
    drive(ctx, session_handle, key, me, names, session, actions).await
}

/// Logs and counts a failure of this kind of session.
pub(super) fn report_failure(ctx: &SignContext, kind: &str, failure: &Failure) {
    let Failure { refusal, culprits, missing, .. } = failure;
    tracing::warn!(reason = refusal.reason.as_str(), facts = ?refusal.to_metadata(), ?culprits, ?missing, "session failed");
    ctx.metrics.count(&names::SESSION_FAILURES, &[kind, refusal.reason.as_str()]);
    culprits.iter().for_each(|peer| ctx.metrics.count(&names::BLAME, &[peer.as_str()]));
    missing.iter().for_each(|peer| ctx.metrics.count(&names::MISSING, &[peer.as_str()]));
    ctx.peers.demote(missing, refusal);
}

/// The failure when the runtime shuts down: nothing else cancels the tasks that the driver waits for.
fn shutdown_failure() -> FailedSession {
    Refusal::new(Reason::SessionAborted).into()
}

/// The task that ends a session; it runs to its end even if nobody awaits it.
type CleanupTask = JoinHandle<FailedSession>;

enum OwnedEvent {
    Message(NodeName, Vec<u8>),
    Persisted(tally_signer::PersistId),
    Vote(SignedMessage),
    NoVote(NodeName, Refusal),
}

enum Next<O> {
    Event(OwnedEvent),
    Done(O),
}

impl<M: SessionMachine> Driver<M> {
    /// Does what the session asked for, in order, until there is an event for it or it is done.
    async fn next(&mut self, actions: &mut VecDeque<Action<M::Output>>) -> Result<Next<M::Output>, SessionError> {
        while let Some(action) = actions.pop_front() {
            // A session that is done has nothing left to protect from a banned member.
            if !matches!(action, Action::Done(_)) {
                self.check_no_ban()?;
            }
            match action {
                Action::Send { to, bytes } => self.send(to, bytes),
                Action::Persist { id, batch } => {
                    // A session votes only after all of its checks have passed.
                    let committed = if batch.writes.iter().any(|w| matches!(w, Write::Vote { .. })) {
                        pending_checks::commit_and_remove(&self.ctx, batch, &mut self.check_marker).await
                    } else {
                        commit(&self.ctx, batch).await
                    };
                    committed.map_err(SessionError::Own)?;
                    return Ok(Next::Event(OwnedEvent::Persisted(id)));
                }
                Action::RequestVotes { voters, envelope, approvals, body } => {
                    let request = limits::vote_request(&self.ctx, &envelope, &approvals, body);
                    let inbox = &self.session_handle.inbox_sender;
                    let extra_time = self.machine.extra_step_time();
                    limits::request_votes(&self.ctx, inbox, voters, &request, extra_time);
                }
                Action::Seal(request) => {
                    let sealed = back_up_and_seal(&self.ctx, *request).await.map_err(SessionError::Own)?;
                    actions.extend(self.machine.sealed(sealed, now()));
                }
                Action::Done(output) => return Ok(Next::Done(output)),
            }
        }
        self.next_inbound().await.map(Next::Event)
    }

    /// Ends the session if a member has been banned for its key.
    fn check_no_ban(&self) -> Result<(), SessionError> {
        match self.ctx.bans.find_banned(&self.key, &self.members) {
            Some(peer) => Err(SessionError::Banned { peer }),
            None => Ok(()),
        }
    }

    fn receive_deadline(&mut self) -> Instant {
        let now = Instant::now() + self.machine.extra_step_time();
        let deadline = match self.machine.stage_timeout() {
            Some(longest) => *self.stage_deadline.get_or_insert(now + longest),
            None => {
                self.stage_deadline = None;
                now + M::SILENCE_TIMEOUT
            }
        };
        self.machine.time_max().map_or(deadline, |longest| deadline.min(self.started_at + longest))
    }

    /// Waits for the next message of a member or answer of a voter, until the stage's deadline.
    async fn next_inbound(&mut self) -> Result<OwnedEvent, SessionError> {
        let receive_deadline = self.receive_deadline();
        loop {
            let (stage, missing) = self.machine.waiting_for();
            let inbound = tokio::select! {
                biased;
                peer = self.ctx.bans.wait_for_ban(&self.key, &self.members) => return Err(SessionError::Banned { peer }),
                refusal = self.ctx.checks.wait_for_shutdown(), if self.check_marker.is_some() => return Err(SessionError::Own(refusal)),
                inbound = tokio::time::timeout_at(receive_deadline, self.session_handle.inbox.recv()) => inbound,
                peer = self.on_stall.wait(&self.ctx, stage, &missing) => Ok(Some(Inbound::Unreachable(peer))),
            };
            match inbound {
                Ok(Some(Inbound::Message(from, bytes))) if bytes.len() > self.machine.message_max_bytes() => {
                    return Err(SessionError::Violation { from, stage, what: "oversized message".into() });
                }
                Ok(Some(Inbound::Message(from, bytes))) => return Ok(OwnedEvent::Message(from, bytes)),
                Ok(Some(Inbound::Vote(vote))) => return Ok(OwnedEvent::Vote(vote)),
                Ok(Some(Inbound::NoVote(voter, refusal, found))) => {
                    self.conflicts.extend(found);
                    return Ok(OwnedEvent::NoVote(voter, refusal));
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
    async fn step(
        self,
        event: OwnedEvent,
    ) -> Result<Result<(Self, Vec<Action<M::Output>>), CleanupTask>, FailedSession> {
        let locks = match &self.check_marker {
            Some(check_marker) => check_marker.begin_check().await,
            None => Ok(Vec::new()),
        };
        let locks = match locks {
            Ok(locks) => locks,
            Err(error) => return Ok(Err(self.end(&error))),
        };
        let span = tracing::Span::current();
        let turn = QueuedBurst::new();
        let runs_inline = self.machine.is_cheap();
        let turn = move || {
            // The locks are released after `end` has put a ban in force.
            let _locks = locks;
            let _entered = span.entered();
            let mut this = self;
            let turn = turn.start();
            let is_low_priority = this.machine.is_low_priority() && this.started_at.elapsed() < LOW_PRIORITY_MAX;
            let machine = &mut this.machine;
            let event = match &event {
                OwnedEvent::Message(from, bytes) => Event::Message { from, bytes },
                OwnedEvent::Persisted(id) => Event::Persisted(*id),
                OwnedEvent::Vote(vote) => Event::Vote(vote.clone()),
                OwnedEvent::NoVote(voter, refusal) => Event::NoVote { voter: voter.clone(), why: refusal.clone() },
            };
            let handle = || {
                let mut rng = randomness::reseed_for_round().map_err(SessionError::Own)?;
                on_wiped_stack(|| machine.handle(event, now(), &mut rng))
            };
            let outcome =
                if is_low_priority { at_low_priority(handle) } else { catch_unwind(AssertUnwindSafe(handle)) };
            let stage = this.machine.waiting_for().0;
            // The wait time of a low-priority turn does not indicate overload.
            if !is_low_priority {
                this.ctx.load.record_cpu_burst(turn.finish());
            }
            this.stages.enter(stage);
            match outcome.unwrap_or(Err(SessionError::Crashed { stage })) {
                Ok(actions) => Ok((this, actions)),
                Err(error) => Err(this.end(&error)),
            }
        };
        if runs_inline {
            // Yield first, so that the turn's wait time still measures the node's load.
            tokio::task::yield_now().await;
            return Ok(turn());
        }
        tokio::task::spawn_blocking(turn).await.map_err(|_| shutdown_failure())
    }

    fn send(&mut self, to: NodeName, mut bytes: Vec<u8>) {
        let stage = self.machine.waiting_for().0;
        self.is_silenced |= failpoint::is_silenced(stage);
        if self.is_silenced {
            return;
        }
        failpoint::corrupt_if_set(stage, &mut bytes);
        let ctx = self.ctx.clone();
        let session = self.session_handle.session_id;
        let from = self.my_index;
        let own_inbox = self.session_handle.inbox_sender.clone();
        let key = self.key.clone();
        let work = async move {
            if deliver(&ctx, &key, &to, session, from, bytes).await.is_err() {
                // The session may have ended meanwhile, and then needs no report.
                let _ = mpsc::Sender::try_send(&own_inbox, Inbound::Unreachable(to));
            }
        };
        tokio::spawn(work.in_current_span());
    }

    /// Ends the session. Any ban is in force when this returns. A separate task then makes the final writes and
    /// notifies the other members.
    fn end(self, error: &SessionError) -> CleanupTask {
        let Self {
            ctx, session_handle, mut check_marker, key, members, my_index, machine, conflicts, is_silenced, ..
        } = self;
        check_marker.iter_mut().for_each(|check_marker| check_marker.record_failure(error));
        let failure = machine.fail(error, now());
        report_failure(&ctx, M::NAME, &failure);
        let abort = (!is_silenced).then(|| M::abort_message(&failure));
        let others = members.into_iter().filter(|member| member != ctx.name()).collect();
        let exit = AbortedSession { ctx, session_handle, check_marker, key, my_index, abort_message: abort };
        tokio::spawn(session::end(exit, failure, others, conflicts).in_current_span())
    }
}

/// Delivers one message of a session about `key`, unless the peer is banned for that key before delivery completes.
///
/// # Errors
/// When the peer is banned, cannot be reached or rejects the message.
pub async fn deliver(
    ctx: &Arc<SignContext>,
    key: &KeyName,
    to: &NodeName,
    session: SessionKey,
    from: u8,
    message: Vec<u8>,
) -> Result<(), Refusal> {
    if message.len() > LARGE_MESSAGE_MAX_BYTES {
        return Err(Reason::Oversized.into());
    }
    let request = v1::DeliverRequest { session: session.to_vec(), from: u32::from(from), message, leaf: None };
    tokio::select! {
        biased;
        _ = ctx.bans.wait_for_ban(key, std::slice::from_ref(to)) => Err(Reason::PeerBanned.into()),
        outcome = ctx.call_peer::<rpc::Deliver>(to, request, Patience::UntilTimeout) => outcome.map(|_| ()),
    }
}

async fn back_up_and_seal(ctx: &Arc<SignContext>, request: SealRequest) -> Result<Vec<u8>, Refusal> {
    if ctx.backup.backups().target().is_some() {
        let bare = KeyShare::from_bytes(&request.share).map_err(|_| Reason::Bug)?.bare();
        backup::share(&ctx.backup, &request.record, &bare).await?;
    }
    match ctx.hsm.create_sealing_key(request.id).await {
        // An existing key is left from an earlier attempt of the same request, which failed before all nodes had signed
        // the record. The share that it encrypted is worthless.
        Ok(()) | Err(HsmError::KeyExists { .. }) => {}
        Err(error) => return Err(reply::from_hsm_error(&error)),
    }
    ctx.hsm.seal(request.id, request.aad.0.to_vec(), request.share).await.map_err(|e| reply::from_hsm_error(&e))
}
