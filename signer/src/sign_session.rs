//! One attempt at a request's signatures, as one member of the signer set S sees it. All members run the same state
//! machine. The leader only proposed the attempt.
//!
//! ```text
//! Hello -> Offline -> (vote durable) -> Voting -> (partial durable) -> Combining -> (result durable) -> done
//! ```
//!
//! In `Hello` the members exchange fresh randomness, and in `Offline` they generate the presignatures. With a
//! presignature from the pool, the hello messages open it, and `Offline` is skipped. Under a limit, the leader may
//! issue its reservations again before the vote (`issue_time`).
//!
//! A member passes `Voting` only with [the votes of all of S](crate::reservations::ballot), and with those of a quorum
//! if [a limit applies](crate::reservations). It computes its partial signature only then (`votes`). Each step in
//! parentheses emits [`Action::Persist`], and the session reveals the written value only after [`Event::Persisted`]
//! (invariant 5).

mod attempt;
mod hello;
mod issue_time;
mod stage;
mod votes;

use crate::freeze::unless_frozen;
use crate::reservations::Ballot;
use crate::result::{self, SignResult};
use crate::session::{Action, Failure, PersistId, SessionError};
use crate::size;
use crate::wire::Message;
pub(crate) use attempt::{OwnVote, context_digest, failure};
pub use attempt::{SignInputs, abandon_batch};
use hello::{Hello, Hellos, Source};
use prost::Message as _;
use rand_core::CryptoRng;
use stage::{EarlyMessages, ReadyToVote, Stage};
use std::time::Duration;
use tally_domain::boot::SignedMessage;
use tally_domain::{Digest, KeyName, NodeName, PartyIndex, Refusal, UnixMillis};
use tally_mpc::{Presigned, Progress};
pub use votes::QuorumWait;
use votes::VoterResponse;
pub(crate) use votes::ballot_error;

/// An input to a session.
#[derive(Debug)]
pub enum Event<'a> {
    /// A member sent bytes over its authenticated channel.
    Message {
        /// The sender, as authenticated by the channel.
        from: &'a NodeName,
        /// The encoded message.
        bytes: &'a [u8],
    },
    /// A write batch is durable.
    Persisted(PersistId),
    /// A voter outside S has voted.
    Vote(SignedMessage),
    /// A voter outside S will not vote.
    NoVote {
        voter: NodeName,
        /// The refusal for the client, if no quorum is left without this voter.
        why: Refusal,
    },
}

/// One member's view of one attempt.
pub struct SignSession {
    start: SignInputs,
    stage: Stage,
    early_messages: EarlyMessages,
    next_persist: u32,
    has_voted: bool,
    has_released: bool,
    early_voter_responses: Vec<VoterResponse>,
}

impl SignSession {
    /// Starts the session by sending a hello with a fresh nonce to the other members.
    pub fn start<R: CryptoRng>(start: SignInputs, now: UnixMillis, rng: &mut R) -> (Self, Vec<Action<SignResult>>) {
        let hellos = Hellos::fresh(&start, now, rng);
        Self::new(start, hellos)
    }

    /// Starts the session with a presignature taken from the pool for this attempt. The hello opens it.
    pub fn start_presigned(start: SignInputs, presigned: Presigned) -> (Self, Vec<Action<SignResult>>) {
        let hellos = Hellos::pooled(&start, presigned);
        Self::new(start, hellos)
    }

    fn new(start: SignInputs, (hellos, actions): (Hellos, Vec<Action<SignResult>>)) -> (Self, Vec<Action<SignResult>>) {
        let stage = Stage::Hello(hellos);
        let early_messages = EarlyMessages::default();
        let early_voter_responses = Vec::new();
        (
            Self {
                start,
                stage,
                early_messages,
                next_persist: 0,
                has_voted: false,
                has_released: false,
                early_voter_responses,
            },
            actions,
        )
    }

    /// Handles an event.
    ///
    /// # Errors
    /// [`SessionError`]; the session is over, and [`SignSession::fail`] says what to do.
    pub fn handle<R: CryptoRng>(
        &mut self,
        event: Event<'_>,
        now: UnixMillis,
        rng: &mut R,
    ) -> Result<Vec<Action<SignResult>>, SessionError> {
        let mut actions = match event {
            Event::Message { from, bytes } => {
                let stage = self.stage.name();
                let violation = |what: &str| SessionError::Violation { from: from.clone(), stage, what: what.into() };
                let party = self.start.members.party(from).ok_or_else(|| violation("not a member of this session"))?;
                let message = Message::decode(bytes).ok_or_else(|| violation("malformed message"))?;
                self.on_message(party, from, message, now, rng)?
            }
            Event::Persisted(id) => {
                let mut actions = self.on_persisted(id);
                for response in std::mem::take(&mut self.early_voter_responses) {
                    actions.extend(self.on_voter_response(response, now)?);
                }
                actions
            }
            Event::Vote(vote) => self.on_voter_response(VoterResponse::Vote(vote), now)?,
            Event::NoVote { voter, why } => self.on_voter_response(VoterResponse::NoVote { voter, why }, now)?,
        };

        // A stage that has just begun may find its messages waiting.
        while let Some((party, message)) = self.early_messages.next_for(self.stage.expected_message_kind()) {
            let Some(from) = self.start.members.name(party) else { continue };
            actions.extend(self.on_message(party, &from, message, now, rng)?);
        }
        Ok(actions)
    }

    /// The stage in which the session waits, and the members that it waits for: for time-outs.
    pub fn waiting_for(&self) -> (&'static str, Vec<NodeName>) {
        let missing: Vec<PartyIndex> = match &self.stage {
            Stage::Hello(hellos) => self.start.signers.iter().filter(|p| !hellos.nonces.contains_key(p)).collect(),
            Stage::Offline { machine, .. } => machine.missing(),
            Stage::AwaitingIssueTime(_) => return (self.stage.name(), vec![self.start.leader.clone()]),
            Stage::Voting { ballot, .. } => return self.waiting_for_votes(ballot),
            Stage::Combining { received, .. } => self.start.signers.iter().filter(|p| !received.contains(p)).collect(),
            Stage::PersistingVote { .. }
            | Stage::PersistingRelease { .. }
            | Stage::PersistingResult { .. }
            | Stage::Ended => Vec::new(),
        };
        (self.stage.name(), missing.into_iter().filter_map(|p| self.start.members.name(p)).collect())
    }

    /// Whether the remaining work is only the arithmetic of one signature, with no presignature to generate.
    pub fn is_cheap(&self) -> bool {
        let presigns =
            matches!(self.stage, Stage::Hello(Hellos { source: Source::Session { .. }, .. }) | Stage::Offline { .. });
        let request = self.start.reserved.permit().subject();
        !presigns && request.jobs().count() == 1 && !size::is_large(request.intent())
    }

    /// How much longer than usual the other nodes may need for one step.
    pub fn extra_step_time(&self) -> Duration {
        size::extra_step_time(self.start.reserved.permit().subject().intent())
    }

    /// How much longer than one signature the whole session may take.
    pub fn extra_signing_time(&self) -> Duration {
        size::extra_signing_time(self.start.reserved.permit().subject().jobs().count())
    }

    /// Whether a member's message may exceed the size of an ordinary peer message.
    pub fn needs_large_messages(&self) -> bool {
        size::needs_large_messages(self.start.reserved.permit())
    }

    /// Ends the session. Returns the write batch that must be durable before anything is sent, and the error for the
    /// caller.
    pub fn fail(self, error: &SessionError, now: UnixMillis) -> Failure {
        failure(&self.start, error, self.has_voted && !self.has_released, now)
    }

    /// The message that tells the other members that this node has left.
    pub fn abort_message(failure: &Failure) -> Vec<u8> {
        Message::Abort(failure.refusal.reason.as_str().into()).encode()
    }

    fn on_message<R: CryptoRng>(
        &mut self,
        party: PartyIndex,
        from: &NodeName,
        message: Message,
        now: UnixMillis,
        rng: &mut R,
    ) -> Result<Vec<Action<SignResult>>, SessionError> {
        let stage = self.stage.name();
        if let Message::Abort(reason) = message {
            return Err(SessionError::aborted(from, &reason));
        }

        match self.stage.compare_message_stage(&message) {
            std::cmp::Ordering::Equal => {}
            std::cmp::Ordering::Greater => {
                return self
                    .early_messages
                    .push(party, message)
                    .map(|()| Vec::new())
                    .map_err(|what| SessionError::Violation { from: from.clone(), stage, what });
            }
            std::cmp::Ordering::Less => {
                let what = "message of an earlier stage".into();
                return Err(SessionError::Violation { from: from.clone(), stage, what });
            }
        }

        match message {
            Message::Hello { nonce, about } => {
                self.on_hello((party, from), Hello { nonce, context: Digest(about), attachment: Vec::new() }, now, rng)
            }
            Message::EcdsaHello { nonce, about, attachment } => {
                self.on_hello((party, from), Hello { nonce, context: Digest(about), attachment }, now, rng)
            }
            Message::Protocol { echo, bytes } => self.on_offline(party, Digest(echo), &bytes, now, rng),
            Message::IssuedAt(issued_at) => self.on_issue_time(from, UnixMillis(issued_at), now),
            Message::Statement(bytes) => self.on_vote(from, &bytes, now),
            Message::Partial(bytes) => self.on_partial(party, from, &bytes, now),
            Message::Votes(votes) => self.on_forwarded_votes(from, &votes, now),
            // The sender need not be at fault: a malicious leader can give two kinds of session the same name.
            Message::Commitments { .. } | Message::EcdsaCommitments { .. } => Err(SessionError::Mismatch { stage }),
            Message::Abort(_) | Message::Stocked => Err(SessionError::Violation {
                from: from.clone(),
                stage,
                what: "the message does not belong in a signing session".into(),
            }),
        }
    }

    fn is_leader(&self) -> bool {
        self.start.members.name(self.start.members.me()).as_ref() == Some(&self.start.leader)
    }

    fn on_offline<R: CryptoRng>(
        &mut self,
        party: PartyIndex,
        their_echo: Digest,
        bytes: &[u8],
        now: UnixMillis,
        rng: &mut R,
    ) -> Result<Vec<Action<SignResult>>, SessionError> {
        let Stage::Offline { session, echo, machine } = &mut self.stage else { return Ok(Vec::new()) };
        // The echo is compared before the frame is read. A member that has sent different nonces to two honest members
        // could otherwise make them blame each other (section 4.4 of the specification).
        if their_echo != *echo {
            return Err(SessionError::Mismatch { stage: "offline" });
        }

        let session = *session;
        let echo = *echo;
        match machine.message(&self.start.share, party, bytes, rng).map_err(SessionError::Fault)? {
            Progress::Wait(out) => Ok(self.start.members.wrap_protocol_messages(&echo, out)),
            Progress::Done(out, presignatures) => {
                let mut actions = self.start.members.wrap_protocol_messages(&echo, out);
                let ready = ReadyToVote { presignatures, session: session.digest(), from_pool: false };
                actions.extend(self.on_presignatures(ready, now)?);
                Ok(actions)
            }
        }
    }

    fn on_partial(
        &mut self,
        party: PartyIndex,
        from: &NodeName,
        bytes: &[u8],
        now: UnixMillis,
    ) -> Result<Vec<Action<SignResult>>, SessionError> {
        let Stage::Combining { combiner, received, certificate } = &mut self.stage else { return Ok(Vec::new()) };
        if !received.insert(party) {
            let what = "duplicate partial signature".into();
            return Err(SessionError::Violation { from: from.clone(), stage: "combine", what });
        }

        let Some(signatures) = combiner.add(party, bytes).map_err(SessionError::Fault)? else { return Ok(Vec::new()) };
        let sign_request = self.start.reserved.permit().subject();
        let result =
            result::from_combined(sign_request, self.start.reserved.permit().rule(), &signatures, certificate.clone())
                .map_err(SessionError::Own)?;

        // The result must be on disk before the caller gets it, so that a retry returns the same bytes (invariant 8).
        let batch = unless_frozen(result::complete_batch(sign_request, &result, &self.start.boot, now), self.key());
        let id = self.persist_id();
        self.stage = Stage::PersistingResult { id, result };
        Ok(vec![Action::Persist { id, batch }])
    }

    /// Continues after a write is durable. The vote, the partial signature and the result leave the session only
    /// here (invariant 5).
    fn on_persisted(&mut self, persisted_id: PersistId) -> Vec<Action<SignResult>> {
        match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::PersistingVote { id, body, signed_vote, presignatures } if id == persisted_id => {
                // Only from here on can a failure require a promise never to release. A vote whose write failed was not
                // sent, and a promise without a vote would use up the attempt's number forever. If such a vote did
                // reach the disk, recovery abandons it.
                self.has_voted = true;

                let bytes = Message::Statement(signed_vote.encode_to_vec()).encode();
                let ballot = Ballot::open(body, self.start.boot.node.clone(), signed_vote, self.quorum());
                self.stage = Stage::Voting { ballot, presignatures };
                self.start.members.broadcast(&bytes)
            }
            Stage::PersistingRelease { id, unreleased } if id == persisted_id => {
                let released = unreleased.persisted();
                let bytes = Message::Partial(released.partial).encode();
                self.stage = Stage::Combining {
                    combiner: released.combiner,
                    received: [self.start.members.me()].into(),
                    certificate: released.certificate,
                };
                self.start.members.broadcast(&bytes)
            }
            Stage::PersistingResult { id, result } if id == persisted_id => vec![Action::Done(result)],
            other => {
                self.stage = other;
                Vec::new()
            }
        }
    }

    fn key(&self) -> &KeyName {
        &self.start.reserved.permit().subject().intent().key
    }

    fn persist_id(&mut self) -> PersistId {
        self.next_persist += 1;
        PersistId(self.next_persist)
    }
}
