//! Round handling shared by all state machines (section 4.2): tracks expected senders, buffers current and early
//! messages, and detects when a round is complete.

use crate::fault::{BadMessage, Fault, Misuse};
use crate::session::SessionId;
use crate::wire::{self, MessageAddress, ProtocolKind};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::PartyIndex;
use zeroize::Zeroizing;

/// A message to one party. It may contain secrets and must go only to that party's encrypted channel, so there is no
/// `Debug`.
pub struct Outgoing {
    pub to: PartyIndex,
    pub bytes: Vec<u8>,
}

/// The result of handling a message.
pub enum Progress<T> {
    /// Send these (there may be none) and wait.
    Wait(Vec<Outgoing>),
    /// Send these (there may be none); the machine is done.
    Done(Vec<Outgoing>, T),
}

/// A session, and this node's position in it.
pub(crate) struct PartyContext {
    pub(crate) kind: ProtocolKind,
    pub(crate) session: SessionId,
    pub(crate) me: PartyIndex,
    /// The other parties.
    pub(crate) peers: BTreeSet<PartyIndex>,
}

impl PartyContext {
    pub(crate) fn frame(&self, round: u8, messages: Messages) -> Vec<Outgoing> {
        let Self { kind, session, me, .. } = *self;
        let frame = |(to, body): (PartyIndex, Zeroizing<Vec<u8>>)| {
            let address = MessageAddress { kind, session, round, from: me, to };
            Outgoing { to, bytes: address.frame(&body) }
        };
        messages.0.into_iter().map(frame).collect()
    }
}

/// Bodies to send in one round.
pub(crate) struct Messages(Vec<(PartyIndex, Zeroizing<Vec<u8>>)>);

impl From<tally_ecdsa::Sent> for Messages {
    fn from(bodies: tally_ecdsa::Sent) -> Self {
        Self(bodies.into_iter().collect())
    }
}

impl Messages {
    /// One body for each receiver.
    pub(crate) fn per_receiver<T: Serialize>(
        receivers: impl IntoIterator<Item = PartyIndex>,
        mut body: impl FnMut(PartyIndex) -> Result<T, Fault>,
    ) -> Result<Self, Fault> {
        let encode = |to| Ok((to, wire::encode(&body(to)?)?));
        receivers.into_iter().map(encode).collect::<Result<_, _>>().map(Self)
    }
}

/// All bodies of one complete round.
pub(crate) struct RoundMessages {
    round: u8,
    by_sender: BTreeMap<PartyIndex, Zeroizing<Vec<u8>>>,
}

impl RoundMessages {
    pub(crate) fn round(&self) -> u8 {
        self.round
    }

    /// Each body as received, ordered by sender.
    pub(crate) fn raw(&self) -> impl Iterator<Item = (PartyIndex, &[u8])> {
        self.by_sender.iter().map(|(from, body)| (*from, body.as_slice()))
    }

    /// Decodes and checks every body. The error names the sender of the first invalid one.
    pub(crate) fn decode<T: Serialize + DeserializeOwned>(
        &self,
        check: impl Fn(PartyIndex, &T) -> Result<(), BadMessage>,
    ) -> Result<BTreeMap<PartyIndex, T>, Fault> {
        let read = |(from, body)| {
            let value = wire::decode::<T>(body).ok_or(BadMessage::Malformed);
            value.and_then(|value| check(from, &value).map(|()| (from, value))).map_err(|what| Fault::Violation {
                culprit: from,
                round: self.round,
                what,
            })
        };
        self.raw().map(read).collect()
    }
}

/// The result of a round.
pub(crate) enum Step<S, T> {
    /// The next round.
    Next(S, Messages),
    /// The protocol's output.
    Done(T),
}

/// A running protocol. The first fault aborts it, and its state is dropped and zeroed.
pub(crate) struct Machine<S> {
    ctx: PartyContext,
    /// Parties that send only in round 1 and receive nothing.
    send_only: BTreeSet<PartyIndex>,
    round: u8,
    state: Option<S>,
    current_messages: BTreeMap<PartyIndex, Zeroizing<Vec<u8>>>,
    /// Buffered messages for the next round, at most one per sender. A faster peer cannot be further ahead than that.
    early_messages: BTreeMap<PartyIndex, Zeroizing<Vec<u8>>>,
}

impl<S> Machine<S> {
    /// A machine in round 1, and that round's messages.
    pub(crate) fn start(ctx: PartyContext, state: S, messages: Messages) -> (Self, Vec<Outgoing>) {
        let outgoing = ctx.frame(1, messages);
        let (send_only, current_messages, early_messages) = Default::default();
        (Self { ctx, send_only, round: 1, state: Some(state), current_messages, early_messages }, outgoing)
    }

    /// Makes round 1 wait for these parties too.
    pub(crate) fn with_send_only(self, send_only: BTreeSet<PartyIndex>) -> Self {
        Self { send_only, ..self }
    }

    fn senders(&self) -> impl Iterator<Item = PartyIndex> {
        self.ctx.peers.iter().chain(self.send_only.iter().filter(|_| self.round == 1)).copied()
    }

    /// The round whose messages we wait for, from 1.
    pub(crate) fn round(&self) -> u8 {
        self.round
    }

    /// The parties whose message for this round is missing.
    pub(crate) fn missing(&self) -> Vec<PartyIndex> {
        let waiting = self.state.is_some();
        self.senders().filter(|p| waiting && !self.current_messages.contains_key(p)).collect()
    }

    /// Takes a message; runs every round that it completes.
    pub(crate) fn message<T>(
        &mut self,
        from: PartyIndex,
        bytes: &[u8],
        mut step: impl FnMut(&PartyContext, S, RoundMessages) -> Result<Step<S, T>, Fault>,
    ) -> Result<Progress<T>, Fault> {
        // An outsider must not be able to end a session (S-3.22).
        if !self.senders().any(|sender| sender == from) {
            return Err(Fault::caller(Misuse::NotAMember(from)));
        }

        // Take the state before anything can fail, so that the protocol cannot continue after a fault.
        let mut state = self.state.take().ok_or(Fault::caller(Misuse::Ended))?;
        self.accept(from, bytes).map_err(|what| Fault::Violation { culprit: from, round: self.round, what })?;

        // A round runs only when it has every sender's body. The early messages can complete the next round at once.
        let mut outgoing = Vec::new();
        while self.current_messages.len() == self.senders().count() {
            let bodies = RoundMessages { round: self.round, by_sender: std::mem::take(&mut self.current_messages) };
            match step(&self.ctx, state, bodies)? {
                Step::Next(next, messages) => {
                    state = next;
                    self.round += 1;
                    self.current_messages = std::mem::take(&mut self.early_messages);
                    outgoing.extend(self.ctx.frame(self.round, messages));
                }
                Step::Done(output) => return Ok(Progress::Done(outgoing, output)),
            }
        }

        self.state = Some(state);
        Ok(Progress::Wait(outgoing))
    }

    /// Checks a frame's size, version, round and hash, and keeps its body. No body is decoded before its round is
    /// complete.
    fn accept(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<(), BadMessage> {
        let PartyContext { kind, session, me, .. } = self.ctx;
        let round = wire::read_round(kind, bytes)?;
        let slot = if round == self.round {
            &mut self.current_messages
        } else if round == self.round + 1 && round <= kind.rounds() && !self.send_only.contains(&from) {
            &mut self.early_messages
        } else {
            return Err(BadMessage::OutOfTurn);
        };

        let body = wire::unframe(&MessageAddress { kind, session, round, from, to: me }, bytes)?;
        if slot.insert(from, body).is_some() { Err(BadMessage::Duplicate) } else { Ok(()) }
    }
}
