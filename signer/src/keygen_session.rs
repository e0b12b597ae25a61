//! Creation or import of one key, as one of its n nodes sees it. It succeeds only when all n have signed the same
//! record (S-3.24).
//!
//! ```text
//! Hello -> Rounds -> (share sealed, durable as pending) -> Storing -> (share kept) -> Signing
//!       -> (certificate durable) -> done
//! ```

mod keep;
mod rounds;

pub use crate::session::SealRequest;
pub use rounds::ImportInputs;

use crate::approval::unless_closed;
use crate::boot::BootIdentity;
use crate::request::ClearedPermit;
use crate::session::{Action, Failure, Members, PersistId, SessionError};
use crate::sign_session::Event;
use crate::wire::{self, Message};
use prost::Message as _;
use rand_core::CryptoRng;
use rounds::{Rounds, context};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::boot::SignedMessage;
use tally_domain::key::{KEY_TYPE, KeyCertificate, KeyRecord};
use tally_domain::{Digest, Epoch, KeySpec, NodeName, PartyIndex, SecretBytes, UnixMillis};
use tally_mpc::import::DealtShare;
use tally_mpc::{Channel, Fault, KeygenOutput, Outgoing, Progress};
use tally_policy::Bundle;
use tally_ports::hsm::SealingKeyId;
use tally_ports::store::{Write, WriteBatch};

/// Maximum number of early messages buffered per member: one protocol round and its signed key record.
const EARLY_MAX: usize = 3;

/// The inputs of a key generation.
pub struct KeygenInputs {
    /// This node's own permit.
    pub permit: ClearedPermit<KeySpec>,
    /// This node's identity for the current start.
    pub boot: Arc<BootIdentity>,
    /// The bundle that permitted the request.
    pub bundle: Arc<Bundle>,
    /// All share-holders, with names.
    pub members: Members,
}

/// A key whose record all n nodes have signed, and which this node has stored durably.
#[derive(Debug)]
pub struct CreatedKey {
    pub record: KeyRecord,
    /// The signatures of all n nodes over the record.
    pub certificate: KeyCertificate,
}

enum Stage {
    Hello { hellos: BTreeMap<PartyIndex, [u8; 32]> },
    Rounds { echo: Digest, machine: Rounds },
    Sealing { record: Box<KeyRecord> },
    PersistingPending { id: PersistId, record: Box<KeyRecord> },
    Storing { record: Box<KeyRecord> },
    PersistingKept { id: PersistId, record: Box<KeyRecord> },
    Signing { record: Box<KeyRecord>, messages: BTreeMap<PartyIndex, SignedMessage> },
    PersistingActive { id: PersistId, created: Box<CreatedKey> },
    Ended,
}

/// One node's view of the creation of a key.
pub struct KeygenSession {
    start: KeygenInputs,
    is_import: bool,
    /// An import's share, until the rounds start.
    dealt_share: Option<DealtShare>,
    stage: Stage,
    channel: Channel,
    /// The members that have stored their shares.
    stored: BTreeSet<PartyIndex>,
    early_messages: BTreeMap<PartyIndex, VecDeque<Message>>,
    next_persist: u32,
}

impl KeygenSession {
    /// Starts the session by sending a hello with a fresh nonce to the other nodes.
    pub fn start<R: CryptoRng>(inputs: KeygenInputs, rng: &mut R) -> (Self, Vec<Action<CreatedKey>>) {
        let (channel, nonce) = Channel::new(inputs.permit.verified().edition(), rng);
        let hello = Message::Hello { nonce, about: context(&inputs, BTreeMap::new()).id().digest().0 }.encode();
        let actions = inputs.members.broadcast(&hello);
        let stage = Stage::Hello { hellos: BTreeMap::from([(inputs.members.me(), nonce)]) };
        let session = Self {
            start: inputs,
            is_import: false,
            dealt_share: None,
            stage,
            channel,
            stored: BTreeSet::new(),
            early_messages: BTreeMap::new(),
            next_persist: 0,
        };
        (session, actions)
    }

    /// Handles an event.
    ///
    /// # Errors
    /// [`SessionError`]; the session is over, and [`KeygenSession::fail`] says what to do.
    pub fn handle<R: CryptoRng>(
        &mut self,
        event: Event<'_>,
        now: UnixMillis,
        rng: &mut R,
    ) -> Result<Vec<Action<CreatedKey>>, SessionError> {
        let mut actions = match event {
            Event::Message { from, bytes } => {
                let stage = self.stage_name();
                let violation = |what: &str| SessionError::Violation { from: from.clone(), stage, what: what.into() };
                let party = self.start.members.party(from).ok_or_else(|| violation("not a member of this session"))?;
                let message = Message::decode(bytes).ok_or_else(|| violation("malformed message"))?;
                self.on_message(party, from, message, now, rng)?
            }
            Event::Persisted(id) => self.on_persisted(id),
            // Key generation is not charged to a limit.
            Event::Vote(_) | Event::NoVote { .. } => Vec::new(),
        };
        while let Some((party, message)) = self.next_early() {
            let Some(from) = self.start.members.name(party) else { continue };
            actions.extend(self.on_message(party, &from, message, now, rng)?);
        }
        Ok(actions)
    }

    /// Accepts the encrypted share, and returns the action that stores it as pending.
    pub fn on_sealed(&mut self, sealed_share: Vec<u8>, now: UnixMillis) -> Vec<Action<CreatedKey>> {
        let Stage::Sealing { record } = std::mem::replace(&mut self.stage, Stage::Ended) else { return Vec::new() };
        let bytes = record.to_bytes();
        let entry = self.start.boot.log_entry(now, EventBody::KeyPending { record: bytes.clone() });
        let write = Write::PutPendingKey {
            name: record.name.clone(),
            request: record.request_id,
            record: bytes,
            sealed_share,
            at: now,
        };
        let id = self.persist_id();
        self.stage = Stage::PersistingPending { id, record };
        let batch = WriteBatch { writes: vec![write], log_entries: vec![entry] };
        vec![Action::Persist { id, batch: unless_closed(batch, self.start.permit.verified()) }]
    }

    /// The stage in which the session waits, and the members that it waits for: for time-outs.
    pub fn waiting_for(&self) -> (&'static str, Vec<NodeName>) {
        let all = || self.start.members.pairs().into_iter().map(|(p, _)| p);
        let missing: Vec<PartyIndex> = match &self.stage {
            Stage::Hello { hellos } => all().filter(|p| !hellos.contains_key(p)).collect(),
            Stage::Rounds { machine, .. } => machine.missing(),
            Stage::Signing { messages, .. } => all().filter(|p| !messages.contains_key(p)).collect(),
            Stage::Storing { .. } => all().filter(|p| !self.stored.contains(p)).collect(),
            Stage::Sealing { .. }
            | Stage::PersistingPending { .. }
            | Stage::PersistingKept { .. }
            | Stage::PersistingActive { .. }
            | Stage::Ended => Vec::new(),
        };
        (self.stage_name(), missing.into_iter().filter_map(|p| self.start.members.name(p)).collect())
    }

    /// Ends the session. A pending share is not deleted, because another node may have all n signatures. The key is
    /// activated here when that certificate arrives.
    pub fn fail(self, error: &SessionError, now: UnixMillis) -> Failure {
        // No ban: there is no share yet that a failed check could leak, and the key does not exist.
        Failure::without_ban(error, &self.start.members, self.start.permit.intent().request_id, &self.start.boot, now)
    }

    fn stage_name(&self) -> &'static str {
        match self.stage {
            Stage::Hello { .. } => "hello",
            Stage::Rounds { .. } => "keygen",
            Stage::Sealing { .. } | Stage::PersistingPending { .. } => "seal",
            Stage::Storing { .. } | Stage::PersistingKept { .. } | Stage::Signing { .. } => "certify",
            Stage::PersistingActive { .. } => "record",
            Stage::Ended => "ended",
        }
    }

    fn on_message<R: CryptoRng>(
        &mut self,
        party: PartyIndex,
        from: &NodeName,
        message: Message,
        now: UnixMillis,
        rng: &mut R,
    ) -> Result<Vec<Action<CreatedKey>>, SessionError> {
        let violation = |stage, what: &str| SessionError::Violation { from: from.clone(), stage, what: what.into() };
        match (&self.stage, message) {
            (_, Message::Abort(reason)) => {
                Err(SessionError::PeerAborted { from: from.clone(), reason: reason.chars().take(32).collect() })
            }
            (Stage::Hello { .. }, Message::Hello { nonce, about: context_digest }) => {
                self.on_hello(party, from, nonce, Digest(context_digest), rng)
            }
            (Stage::Rounds { .. }, Message::Protocol { echo, bytes }) => {
                self.on_round(party, Digest(echo), &bytes, rng)
            }
            (_, Message::Stocked) if self.keeps_signed_share() && !self.stored.contains(&party) => {
                Ok(self.on_stored(party))
            }
            (Stage::Signing { .. }, Message::Statement(bytes)) => self.on_signed_record(party, from, &bytes, now),
            (Stage::Hello { .. }, early_messages @ Message::Protocol { .. })
            | (
                Stage::Hello { .. } | Stage::Rounds { .. } | Stage::Sealing { .. },
                early_messages @ Message::Statement(_),
            )
            | (
                Stage::PersistingPending { .. } | Stage::Storing { .. } | Stage::PersistingKept { .. },
                early_messages @ Message::Statement(_),
            ) => {
                let queue = self.early_messages.entry(party).or_default();
                if queue.len() >= EARLY_MAX {
                    return Err(violation("keygen", "too many messages for later stages"));
                }
                queue.push_back(early_messages);
                Ok(Vec::new())
            }
            _ => Err(violation(self.stage_name(), "message out of turn")),
        }
    }

    fn next_early(&mut self) -> Option<(PartyIndex, Message)> {
        let is_expected: fn(&Message) -> bool = match self.stage {
            Stage::Rounds { .. } => |m| matches!(m, Message::Protocol { .. }),
            Stage::Signing { .. } => |m| matches!(m, Message::Statement(_)),
            _ => return None,
        };
        self.early_messages.iter_mut().find_map(|(party, queue)| {
            let index = queue.iter().position(is_expected)?;
            queue.remove(index).map(|m| (*party, m))
        })
    }

    fn on_hello<R: CryptoRng>(
        &mut self,
        party: PartyIndex,
        from: &NodeName,
        nonce: [u8; 32],
        peer_context: Digest,
        rng: &mut R,
    ) -> Result<Vec<Action<CreatedKey>>, SessionError> {
        let Stage::Hello { hellos } = &mut self.stage else { return Ok(Vec::new()) };
        if peer_context != context(&self.start, BTreeMap::new()).id().digest() {
            return Err(SessionError::Mismatch { stage: "hello" });
        }
        if hellos.insert(party, nonce).is_some() {
            let what = "duplicate hello message".into();
            return Err(SessionError::Violation { from: from.clone(), stage: "hello", what });
        }
        let spec = *self.start.permit.operation();
        if hellos.len() < usize::from(spec.threshold.n()) {
            return Ok(Vec::new());
        }
        let echo = wire::echo(hellos);
        self.channel.connect(hellos);
        let session = context(&self.start, std::mem::take(hellos)).id();
        let (machine, out) = Rounds::start(spec, self.dealt_share.take(), self.start.members.me(), session, rng)
            .map_err(SessionError::Fault)?;
        self.stage = Stage::Rounds { echo, machine };
        self.send(&echo, out)
    }

    fn send(&self, echo: &Digest, frames: Vec<Outgoing>) -> Result<Vec<Action<CreatedKey>>, SessionError> {
        let frames = self.channel.encrypt(frames).map_err(SessionError::Fault)?;
        Ok(self.start.members.wrap_protocol_messages(echo, frames))
    }

    fn on_round<R: CryptoRng>(
        &mut self,
        party: PartyIndex,
        their_echo: Digest,
        bytes: &[u8],
        rng: &mut R,
    ) -> Result<Vec<Action<CreatedKey>>, SessionError> {
        let Stage::Rounds { echo, machine } = &mut self.stage else { return Ok(Vec::new()) };
        if their_echo != *echo {
            return Err(SessionError::Mismatch { stage: "keygen" });
        }
        let echo = *echo;
        let frame = self.channel.decrypt(party, bytes).map_err(SessionError::Fault)?;
        match machine.message(party, &frame, rng).map_err(SessionError::Fault)? {
            Progress::Wait(out) => self.send(&echo, out),
            Progress::Done(out, output) => {
                let mut actions = self.send(&echo, out)?;
                let (record, share) = self.record(output).map_err(SessionError::Fault)?;
                let request = SealRequest {
                    id: SealingKeyId::derive(&record.name, record.epoch, &record.request_id),
                    aad: record.share_aad(&self.start.boot.node),
                    record: record.clone(),
                    share,
                };
                self.stage = Stage::Sealing { record: Box::new(record) };
                actions.push(Action::Seal(Box::new(request)));
                Ok(actions)
            }
        }
    }

    fn record(&self, output: KeygenOutput) -> Result<(KeyRecord, SecretBytes), Fault> {
        let intent = self.start.permit.intent();
        let spec = *self.start.permit.operation();
        let record = KeyRecord {
            cluster: self.start.boot.cluster.clone(),
            name: intent.key.clone(),
            tenant: intent.tenant.clone(),
            request_id: intent.request_id,
            scheme: spec.scheme,
            purpose: spec.purpose,
            threshold: spec.threshold,
            epoch: Epoch(1),
            participants: self.start.members.names(),
            public_key: output.public_key,
            public_shares: output.public_shares,
            chain_code: output.chain_code,
            transcript: output.transcript,
            imported: self.is_import,
        };
        Ok((record, output.share.to_bytes()?))
    }

    fn on_signed_record(
        &mut self,
        party: PartyIndex,
        from: &NodeName,
        bytes: &[u8],
        now: UnixMillis,
    ) -> Result<Vec<Action<CreatedKey>>, SessionError> {
        let Stage::Signing { record, messages } = &mut self.stage else { return Ok(Vec::new()) };
        let violation =
            |what: &str| SessionError::Violation { from: from.clone(), stage: "certify", what: what.into() };
        let signed_record = SignedMessage::decode(bytes).map_err(|_| violation("malformed key record signature"))?;
        let (cert, body) =
            signed_record.open(KEY_TYPE, self.start.bundle.roster()).map_err(|e| violation(&e.to_string()))?;
        if cert.node != *from {
            return Err(violation("the key record was not signed by its sender"));
        }
        if body != record.to_bytes() {
            return Err(SessionError::Mismatch { stage: "certify" });
        }
        if messages.insert(party, signed_record).is_some() {
            return Err(violation("duplicate key record signature"));
        }
        if messages.len() < usize::from(record.threshold.n()) {
            return Ok(Vec::new());
        }
        let certificate = KeyCertificate { signed_records: std::mem::take(messages).into_values().collect() };
        let created = CreatedKey { record: (**record).clone(), certificate };
        let batch = activate_batch(&created, &self.start.boot, now);
        let id = self.persist_id();
        self.stage = Stage::PersistingActive { id, created: Box::new(created) };
        Ok(vec![Action::Persist { id, batch }])
    }

    fn on_persisted(&mut self, persisted_id: PersistId) -> Vec<Action<CreatedKey>> {
        match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::PersistingPending { id, record } if id == persisted_id && self.keeps_signed_share() => {
                self.announce_stored(record)
            }
            Stage::PersistingPending { id, record } | Stage::PersistingKept { id, record } if id == persisted_id => {
                let own_signed_record = record.sign(self.start.boot.key(), self.start.boot.cert());
                let bytes = Message::Statement(own_signed_record.encode_to_vec()).encode();
                let messages = BTreeMap::from([(self.start.members.me(), own_signed_record)]);
                self.stage = Stage::Signing { record, messages };
                self.start.members.broadcast(&bytes)
            }
            Stage::PersistingActive { id, created } if id == persisted_id => vec![Action::Done(*created)],
            other => {
                self.stage = other;
                Vec::new()
            }
        }
    }

    fn persist_id(&mut self) -> PersistId {
        self.next_persist += 1;
        PersistId(self.next_persist)
    }
}

/// Returns the write batch that activates a certified key and logs it. A node that receives the certificate later uses
/// it too.
pub fn activate_batch(created: &CreatedKey, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
    let record = &created.record;
    let writes = vec![
        Write::ActivateKey {
            name: record.name.clone(),
            record: record.to_bytes(),
            certificate: created.certificate.encode_to_vec(),
            at: now,
        },
        Write::Complete {
            tenant: record.tenant.clone(),
            request: record.request_id,
            result: record.to_bytes(),
            at: now,
        },
    ];
    let entry = boot.log_entry(now, EventBody::KeyActive { certificate: created.certificate.clone() });
    WriteBatch { writes, log_entries: vec![entry] }
}

/// The message that tells the other members that this node has left.
pub fn abort_message(failure: &Failure) -> Vec<u8> {
    Message::Abort(failure.refusal.reason.as_str().into()).encode()
}
