//! The interface between the driver and a session state machine, with each protocol's timeouts.
//!
//! A turn is one call of `handle`. The driver, in `drive`, performs the actions that it returns.

use crate::net::deadline::CALL_MAX;
use crate::net::large::LARGE_MESSAGE_MAX_BYTES;
use crate::net::links::PEER_MESSAGE_MAX_BYTES;
use crate::randomness::FreshRng;
use std::time::Duration;
use tally_domain::{NodeName, Scheme, UnixMillis};
use tally_signer::keygen_session::{self, CreatedKey, KeygenSession};
use tally_signer::presign::PresignSession;
use tally_signer::result::SignResult;
use tally_signer::session::{Action, Failure, SessionError};
use tally_signer::shares::session::{PreparedRecord, SharesSession};
use tally_signer::sign_session::{Event, QuorumWait, SignSession};

/// A session state machine of `tally-signer`.
pub trait SessionMachine: Send + 'static {
    /// Name of the protocol, in metrics and traces.
    const NAME: &'static str;
    type Output: Send + 'static;
    /// Longest silence before the members that the session waits for count as gone.
    const SILENCE_TIMEOUT: Duration;

    /// Whether the session's long computations run at a lower priority than signatures.
    fn is_low_priority(&self) -> bool {
        false
    }

    /// Whether the next turn costs about as little as handing it to another thread and back.
    fn is_cheap(&self) -> bool {
        false
    }

    /// Longest time for the whole present stage, however many messages arrive meanwhile; `None` if only silence counts.
    fn stage_timeout(&self) -> Option<Duration> {
        None
    }

    /// The time that is added to each timeout, because the request is large.
    fn extra_step_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Longest time for the whole session; `None` if its few rounds bound it.
    fn time_max(&self) -> Option<Duration> {
        None
    }

    /// The largest message that the session takes, and so may keep for a later stage.
    fn message_max_bytes(&self) -> usize {
        PEER_MESSAGE_MAX_BYTES
    }

    /// Handles an event and returns the actions that follow.
    fn handle(
        &mut self,
        event: Event<'_>,
        now: UnixMillis,
        rng: &mut FreshRng,
    ) -> Result<Vec<Action<Self::Output>>, SessionError>;
    /// Continues after the driver has encrypted the share, as [`Action::Seal`] requested.
    fn sealed(&mut self, sealed: Vec<u8>, now: UnixMillis) -> Vec<Action<Self::Output>>;
    /// The present stage, and the members that it waits for.
    fn waiting_for(&self) -> (&'static str, Vec<NodeName>);
    /// Ends the session early.
    fn fail(self, error: &SessionError, now: UnixMillis) -> Failure;
    /// The message that tells the other members of the failure.
    fn abort_message(failure: &Failure) -> Vec<u8>;
}

/// Timeout for voters outside the signer set S. Each admits the request and waits for its disk once, which takes
/// milliseconds. A voter that misses the timeout is unreachable, and another round would wait for the same voter.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(4);

/// How much longer members wait for the leader to forward the quorum's votes, so that the leader gives up first and
/// says why.
const LEADER_GRACE: Duration = Duration::from_secs(1);

impl SessionMachine for SignSession {
    const NAME: &'static str = "sign";
    type Output = SignResult;
    /// A signing round takes milliseconds of computing; this leaves room for a busy machine and a slow network.
    const SILENCE_TIMEOUT: Duration = Duration::from_secs(4);

    fn is_cheap(&self) -> bool {
        Self::is_cheap(self)
    }

    fn extra_step_time(&self) -> Duration {
        Self::extra_step_time(self)
    }

    /// No honest leader waits longer. Another one could hold the request for hours, by sending each round just in time.
    fn time_max(&self) -> Option<Duration> {
        Some(CALL_MAX + self.extra_signing_time())
    }

    fn message_max_bytes(&self) -> usize {
        if self.needs_large_messages() { LARGE_MESSAGE_MAX_BYTES } else { PEER_MESSAGE_MAX_BYTES }
    }

    fn stage_timeout(&self) -> Option<Duration> {
        match self.awaits_quorum()? {
            QuorumWait::ForVoters => Some(VOTERS_TIMEOUT),
            QuorumWait::ForLeader => Some(VOTERS_TIMEOUT + LEADER_GRACE),
        }
    }

    fn handle(
        &mut self,
        event: Event<'_>,
        now: UnixMillis,
        rng: &mut FreshRng,
    ) -> Result<Vec<Action<SignResult>>, SessionError> {
        Self::handle(self, event, now, rng)
    }
    fn sealed(&mut self, _: Vec<u8>, _: UnixMillis) -> Vec<Action<SignResult>> {
        Vec::new()
    }
    fn waiting_for(&self) -> (&'static str, Vec<NodeName>) {
        Self::waiting_for(self)
    }
    fn fail(self, error: &SessionError, now: UnixMillis) -> Failure {
        Self::fail(self, error, now)
    }
    fn abort_message(failure: &Failure) -> Vec<u8> {
        Self::abort_message(failure)
    }
}

impl SessionMachine for PresignSession {
    const NAME: &'static str = "presign";
    type Output = ();
    /// No client waits for presigning, and its turns can be delayed for long on a busy machine.
    const SILENCE_TIMEOUT: Duration = KeygenSession::SILENCE_TIMEOUT;

    /// FROST presigning keeps normal priority. Its nonces cost less ahead of time than within a signature, so a busy
    /// node needs them most. So do the setup of a pairing and an urgent refill, which would otherwise keep signatures
    /// waiting.
    fn is_low_priority(&self) -> bool {
        self.record().scheme == Scheme::EcdsaSecp256k1 && !self.may_set_up_pairing() && !self.is_urgent()
    }
    fn handle(
        &mut self,
        event: Event<'_>,
        now: UnixMillis,
        rng: &mut FreshRng,
    ) -> Result<Vec<Action<()>>, SessionError> {
        Self::handle(self, event, now, rng)
    }
    fn sealed(&mut self, _: Vec<u8>, _: UnixMillis) -> Vec<Action<()>> {
        Vec::new()
    }
    fn waiting_for(&self) -> (&'static str, Vec<NodeName>) {
        Self::waiting_for(self)
    }
    fn fail(self, error: &SessionError, now: UnixMillis) -> Failure {
        Self::fail(self, error, now)
    }
    fn abort_message(failure: &Failure) -> Vec<u8> {
        SignSession::abort_message(failure)
    }
}

impl SessionMachine for KeygenSession {
    const NAME: &'static str = "key";
    type Output = CreatedKey;
    /// A round of the legacy engine's key generation takes up to a second of computing for each of up to 16 nodes.
    const SILENCE_TIMEOUT: Duration = Duration::from_secs(20);

    fn handle(
        &mut self,
        event: Event<'_>,
        now: UnixMillis,
        rng: &mut FreshRng,
    ) -> Result<Vec<Action<CreatedKey>>, SessionError> {
        Self::handle(self, event, now, rng)
    }
    fn sealed(&mut self, sealed: Vec<u8>, now: UnixMillis) -> Vec<Action<CreatedKey>> {
        Self::on_sealed(self, sealed, now)
    }
    fn waiting_for(&self) -> (&'static str, Vec<NodeName>) {
        Self::waiting_for(self)
    }
    fn fail(self, error: &SessionError, now: UnixMillis) -> Failure {
        Self::fail(self, error, now)
    }
    fn abort_message(failure: &Failure) -> Vec<u8> {
        keygen_session::abort_message(failure)
    }
}

impl SessionMachine for SharesSession {
    const NAME: &'static str = "shares";
    type Output = PreparedRecord;
    /// A leader that holds no share receives no messages during the rounds of key generation.
    const SILENCE_TIMEOUT: Duration = KeygenSession::SILENCE_TIMEOUT.saturating_mul(3);

    fn is_low_priority(&self) -> bool {
        true
    }
    fn handle(
        &mut self,
        event: Event<'_>,
        _: UnixMillis,
        rng: &mut FreshRng,
    ) -> Result<Vec<Action<PreparedRecord>>, SessionError> {
        Self::handle(self, event, rng)
    }
    fn sealed(&mut self, sealed: Vec<u8>, now: UnixMillis) -> Vec<Action<PreparedRecord>> {
        Self::on_sealed(self, sealed, now)
    }
    fn waiting_for(&self) -> (&'static str, Vec<NodeName>) {
        Self::waiting_for(self)
    }
    fn fail(self, error: &SessionError, now: UnixMillis) -> Failure {
        Self::fail(self, error, now)
    }
    fn abort_message(failure: &Failure) -> Vec<u8> {
        keygen_session::abort_message(failure)
    }
}
