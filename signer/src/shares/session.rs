//! The session that makes new shares, as one member sees it. The new shares end up *prepared*: stored beside the old
//! ones, but unused until the nodes have voted for their epoch.
//!
//! ```text
//! Hello -> Rounds -> (share encrypted and durable) -> report to the leader -> done
//! ```

use super::ChangeShares;
use super::plan::Proposal;
use crate::boot::BootIdentity;
use crate::request::ClearedPermit;
use crate::session::{Action, Failure, Members, PersistId, SealRequest, SessionError};
use crate::sign_session::Event;
use crate::wire::{self, Message};
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::digest::TaggedHash;
use tally_domain::key::KeyRecord;
use tally_domain::key::change::join_names;
use tally_domain::{Attempt, DerivationPath, Digest, EcdsaEngine, NodeName, PartyIndex, UnixMillis};
use tally_mpc::{BareShare, Channel, Fault, KeygenOutput, Progress, Protocol, Reshare, SessionContext, SessionId};
use tally_ports::hsm::SealingKeyId;
use tally_ports::store::{EpochWrite, Write, WriteBatch};

pub struct SharesInputs {
    /// This node's own permit.
    pub permit: Arc<ClearedPermit<ChangeShares>>,
    /// This node's identity for the current start.
    pub boot: Arc<BootIdentity>,
    /// The ECDSA engine of this node's active bundle.
    pub engine: EcdsaEngine,
    /// The leader's proposal.
    pub proposal: Proposal,
    /// The members that [`ChangeShares::members`] derived from the proposal.
    pub members: Members,
    /// This node's old share, if it deals.
    pub share: Option<BareShare>,
}

/// At the leader: the record that all holders have prepared.
pub type PreparedRecord = Option<KeyRecord>;

type Actions = Result<Vec<Action<PreparedRecord>>, SessionError>;

enum Stage {
    /// A member that has all hellos may send its first message before the last hello arrives here.
    Hello {
        early: BTreeMap<PartyIndex, Message>,
    },
    Rounds(Box<Reshare>),
    Storing(Box<KeyRecord>),
    /// This node has done its part.
    Ready,
}

/// One node's view of the making of new shares.
pub struct SharesSession {
    start: SharesInputs,
    stage: Stage,
    channel: Channel,
    hellos: BTreeMap<PartyIndex, [u8; 32]>,
    /// At the leader: the record that each holder has prepared.
    prepared_records: BTreeMap<PartyIndex, KeyRecord>,
}

impl SharesSession {
    /// Starts the session by sending a hello with a fresh nonce to the other members.
    pub fn start<R: CryptoRng>(start: SharesInputs, rng: &mut R) -> (Self, Vec<Action<PreparedRecord>>) {
        let (channel, nonce) = Channel::new(start.permit.verified().edition(), rng);
        let actions = start.members.broadcast(&Message::Hello { nonce, about: start.context_digest().0 }.encode());
        let hellos = BTreeMap::from([(start.members.me(), nonce)]);
        let stage = Stage::Hello { early: BTreeMap::new() };
        (Self { start, stage, channel, hellos, prepared_records: BTreeMap::new() }, actions)
    }

    /// Handles an event.
    ///
    /// # Errors
    /// [`SessionError`]; the session is over, and [`Self::fail`] says what to do.
    pub fn handle<R: CryptoRng>(&mut self, event: Event<'_>, rng: &mut R) -> Actions {
        let mut actions = match event {
            Event::Message { from, bytes } => {
                let read = self.start.members.party(from).zip(Message::decode(bytes));
                let (party, message) = read.ok_or_else(|| self.violation(from, "malformed message"))?;
                self.on_message(party, message, rng)?
            }
            Event::Persisted(_) => self.on_persisted(),
            Event::Vote(_) | Event::NoVote { .. } => Vec::new(),
        };
        if matches!(self.stage, Stage::Ready) && self.waiting_for().1.is_empty() {
            let first = self.prepared_records.values().next();
            if self.prepared_records.values().any(|other| Some(other) != first) {
                return Err(SessionError::Mismatch { stage: "ready" });
            }
            actions.push(Action::Done(first.cloned()));
        }
        Ok(actions)
    }

    /// Accepts the encrypted share, and returns the action that stores it.
    pub fn on_sealed(&mut self, sealed_share: Vec<u8>, now: UnixMillis) -> Vec<Action<PreparedRecord>> {
        let Stage::Storing(record) = &self.stage else { return Vec::new() };
        let intent = self.start.permit.intent();
        let from = self.start.permit.operation().from.epoch;
        let write = EpochWrite::Prepare {
            active_epoch: from,
            request: intent.request_id,
            expires_at: intent.expires_at,
            sealed_share,
        };
        let entries = vec![self.start.boot.log_entry(now, EventBody::KeyPending { record: record.to_bytes() })];
        vec![Action::Persist {
            id: PersistId(1),
            batch: WriteBatch { writes: vec![Write::Epoch(record.clone(), write)], log_entries: entries },
        }]
    }

    /// The stage in which the session waits, and the members that it waits for.
    pub fn waiting_for(&self) -> (&'static str, Vec<NodeName>) {
        let others = self.start.members.others().map(|(party, _)| party);
        let (stage, missing) = match &self.stage {
            Stage::Hello { .. } => ("hello", others.filter(|party| !self.hellos.contains_key(party)).collect()),
            Stage::Rounds(machine) => ("deal", machine.missing()),
            Stage::Storing(_) => ("seal", Vec::new()),
            Stage::Ready => ("ready", others.filter(|party| self.awaits_record_from(*party)).collect()),
        };
        (stage, missing.into_iter().filter_map(|party| self.start.members.name(party)).collect())
    }

    /// Ends the session. The old shares go on signing.
    pub fn fail(self, error: &SessionError, now: UnixMillis) -> Failure {
        Failure::without_ban(error, &self.start.members, self.start.permit.intent().request_id, &self.start.boot, now)
    }

    fn awaits_record_from(&self, party: PartyIndex) -> bool {
        let is_holder = usize::from(party.get()) <= self.start.permit.operation().holders().len();
        self.start.is_leader() && is_holder && !self.prepared_records.contains_key(&party)
    }

    fn on_message<R: CryptoRng>(&mut self, party: PartyIndex, message: Message, rng: &mut R) -> Actions {
        let Some(from) = self.start.members.name(party) else { return Ok(Vec::new()) };
        let awaits_record = self.awaits_record_from(party);
        let own_echo = wire::echo(&self.hellos);
        match (&mut self.stage, message) {
            (_, Message::Abort(reason)) => {
                Err(SessionError::PeerAborted { from, reason: reason.chars().take(32).collect() })
            }
            (Stage::Hello { .. }, Message::Hello { nonce, about: context_digest })
                if !self.hellos.contains_key(&party) =>
            {
                if Digest(context_digest) != self.start.context_digest() {
                    return Err(SessionError::Mismatch { stage: "hello" });
                }
                self.hellos.insert(party, nonce);
                if self.waiting_for().1.is_empty() { self.deal(rng) } else { Ok(Vec::new()) }
            }
            (Stage::Hello { early }, message @ Message::Protocol { .. }) if !early.contains_key(&party) => {
                early.insert(party, message);
                Ok(Vec::new())
            }
            (Stage::Rounds(_), Message::Protocol { echo, .. }) if echo != own_echo.0 => {
                Err(SessionError::Mismatch { stage: "deal" })
            }
            (Stage::Rounds(machine), Message::Protocol { bytes, .. }) => {
                let progress = self.channel.decrypt(party, &bytes).and_then(|frame| machine.message(party, &frame));
                let (out, seal) = match progress.map_err(|fault| self.blame(fault))? {
                    Progress::Wait(out) => (out, None),
                    Progress::Done(out, output) => (out, Some(self.seal(output).map_err(SessionError::Fault)?)),
                };
                let out = self.channel.encrypt(out).map_err(SessionError::Fault)?;
                Ok(self.start.members.wrap_protocol_messages(&own_echo, out).into_iter().chain(seal).collect())
            }
            (_, Message::Statement(bytes)) if awaits_record => {
                let record = KeyRecord::from_bytes(&bytes).map_err(|_| self.violation(&from, "malformed record"))?;
                self.prepared_records.insert(party, record);
                Ok(Vec::new())
            }
            _ => Err(self.violation(&from, "message out of turn")),
        }
    }

    fn deal<R: CryptoRng>(&mut self, rng: &mut R) -> Actions {
        let share = self.start.share.take();
        let session = self.start.session(self.hellos.clone());
        let SharesInputs { permit, proposal, members, .. } = &self.start;
        let plan = permit.operation().plan(proposal, members);
        let (machine, out) =
            Reshare::start(plan, members.me(), share.as_ref(), session, rng).map_err(SessionError::Fault)?;
        self.channel.connect(&self.hellos);
        let out = self.channel.encrypt(out).map_err(SessionError::Fault)?;
        let mut actions = members.wrap_protocol_messages(&wire::echo(&self.hellos), out);
        let next = machine.map_or(Stage::Ready, |machine| Stage::Rounds(Box::new(machine)));
        if let Stage::Hello { early } = std::mem::replace(&mut self.stage, next) {
            for (party, message) in early {
                actions.extend(self.on_message(party, message, rng)?);
            }
        }
        Ok(actions)
    }

    fn seal(&mut self, output: KeygenOutput) -> Result<Action<PreparedRecord>, Fault> {
        let operation = self.start.permit.operation();
        let record = KeyRecord {
            threshold: operation.facts.after.threshold,
            epoch: self.start.proposal.epoch,
            participants: operation.holders().to_vec(),
            public_shares: output.public_shares,
            transcript: output.transcript,
            ..operation.from.clone()
        };
        let id = SealingKeyId::derive(&record.name, record.epoch, &record.request_id);
        let aad = record.share_aad(&self.start.boot.node);
        let share = output.share.to_bytes()?;
        self.stage = Stage::Storing(Box::new(record.clone()));
        Ok(Action::Seal(Box::new(SealRequest { id, aad, record, share })))
    }

    fn on_persisted(&mut self) -> Vec<Action<PreparedRecord>> {
        let Stage::Storing(record) = &self.stage else { return Vec::new() };
        let record = KeyRecord::clone(record);
        self.stage = Stage::Ready;
        if self.start.is_leader() {
            self.prepared_records.insert(self.start.members.me(), record);
            return Vec::new();
        }
        vec![Action::Send {
            to: self.start.proposal.leader.clone(),
            bytes: Message::Statement(record.to_bytes()).encode(),
        }]
    }

    /// Attributes a fault without a ban, because no check in this session involves a secret that outlives it.
    fn blame(&self, fault: Fault) -> SessionError {
        let culprit = fault.culprit().and_then(|party| self.start.members.name(party));
        culprit.map_or(SessionError::Fault(fault), |culprit| self.violation(&culprit, &fault.to_string()))
    }

    fn violation(&self, from: &NodeName, what: &str) -> SessionError {
        SessionError::Violation { from: from.clone(), stage: self.waiting_for().0, what: what.into() }
    }
}

impl SharesInputs {
    fn is_leader(&self) -> bool {
        self.proposal.leader == self.boot.node
    }

    /// A digest of the parameters that the members must agree on before any of them deals.
    fn context_digest(&self) -> Digest {
        self.session(BTreeMap::new()).digest()
    }

    fn session(&self, nonces: BTreeMap<PartyIndex, [u8; 32]>) -> SessionId {
        let ChangeShares { from, facts } = self.permit.operation();
        let digest = TaggedHash::new("tally/v1/reshare")
            .field(self.permit.verified().digest().as_bytes())
            .field(&from.to_bytes())
            .field(join_names(&self.proposal.dealers).as_bytes())
            .finish();
        let context = SessionContext {
            protocol: Protocol::Reshare,
            scheme: from.scheme,
            engine: self.engine,
            cluster: from.cluster.clone(),
            key: from.name.clone(),
            epoch: self.proposal.epoch,
            threshold: facts.after.threshold,
            parties: self.members.pairs(),
            tenant: from.tenant.clone(),
            request: self.permit.intent().request_id,
            attempt: Attempt(1),
            digest,
            path: DerivationPath::default(),
            bundle: self.permit.bundle(),
            nonces,
        };
        context.id()
    }
}
