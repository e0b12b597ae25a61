//! The session that generates one batch of presignatures, as one member of the signer set sees it.
//!
//! ```text
//! Committing -> Offline -> a member adds its parts to its pool and notifies the leader
//!                       -> the leader adds its own last, so it never proposes one that a member does not have yet
//! ```

use super::RefillSlot;
use crate::boot::BootIdentity;
use crate::pairing;
use crate::session::{Action, Failure, Members, SessionError, failed_check_batch};
use crate::sign_session::Event;
use crate::wire::{self, Message};
use rand_core::CryptoRng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_domain::digest::TaggedHash;
use tally_domain::key::KeyRecord;
use tally_domain::{
    Attempt, DerivationPath, Digest, EcdsaEngine, Edition, NodeName, PartyIndex, RequestId, SignerSet, UnixMillis,
};
use tally_mpc::{
    BatchOffline, Handshake, KeyShare, Pairings, Presigned, Progress, Protocol, Seed, SessionContext, SessionId, batch,
};

pub struct PresignInputs {
    pub record: Arc<KeyRecord>,
    /// This node's share.
    pub share: Arc<KeyShare>,
    /// The ECDSA engine of this node's active bundle.
    pub engine: EcdsaEngine,
    /// The edition of that bundle.
    pub edition: Edition,
    /// This node's pairings, for the native engine.
    pub pairings: Arc<Pairings>,
    /// This node's identity for the current start.
    pub boot: Arc<BootIdentity>,
    /// The signer set, with node names.
    pub members: Members,
    pub signers: SignerSet,
    /// The node that requested the presignatures and will propose them.
    pub leader: NodeName,
    pub count: usize,
    /// The refill slot that receives them.
    pub refill: RefillSlot,
}

/// One member's state in a presigning session.
pub struct PresignSession {
    record: Arc<KeyRecord>,
    share: Arc<KeyShare>,
    engine: EcdsaEngine,
    edition: Edition,
    /// With the native ECDSA engine, until the protocol begins.
    handshake: Option<Handshake>,
    boot: Arc<BootIdentity>,
    members: Members,
    signers: SignerSet,
    leader: NodeName,
    count: usize,
    refill: Option<RefillSlot>,
    seeds: Vec<Seed>,
    commitments: BTreeMap<PartyIndex, Vec<Digest>>,
    /// The members that have added their parts to their pools.
    finished_members: BTreeSet<PartyIndex>,
    stage: Stage,
}

enum Stage {
    /// Waiting for every member's seed commitments. `early` buffers each member's first protocol message, if that
    /// arrives before all commitments have.
    Committing {
        early_messages: BTreeMap<PartyIndex, Message>,
    },
    Offline {
        echo: Digest,
        machine: Box<BatchOffline>,
    },
    Pooling {
        generated: Vec<Presigned>,
    },
}

type Actions = Vec<Action<()>>;

impl PresignSession {
    /// Starts the session and generates one random [`Seed`] per presignature. The leader sends its seed commitments
    /// first, which tells the others that every member is ready to receive messages.
    pub fn start<R: CryptoRng>(inputs: PresignInputs, now: UnixMillis, rng: &mut R) -> (Self, Actions) {
        let PresignInputs { record, share, engine, edition, pairings, boot, members, signers, leader, count, refill } =
            inputs;
        let seeds: Vec<_> = (0..count).map(|_| Seed::random(rng)).collect();
        let handshake = pairing::handshake(&pairings, (&record, engine), &members, now, rng);
        let own_commitments = seeds.iter().map(|seed| seed.commitment(members.me())).collect();
        let commitments = BTreeMap::from([(members.me(), own_commitments)]);
        let finished_members = BTreeSet::new();
        let refill = Some(refill);
        let stage = Stage::Committing { early_messages: BTreeMap::new() };
        let this = Self {
            record,
            share,
            engine,
            edition,
            handshake,
            boot,
            members,
            signers,
            leader,
            count,
            refill,
            seeds,
            commitments,
            finished_members,
            stage,
        };
        let actions = if this.is_leader() { this.broadcast_commitments() } else { Vec::new() };
        (this, actions)
    }

    /// Handles an event.
    ///
    /// # Errors
    /// [`SessionError`]; the session is over, and [`PresignSession::fail`] says what to do.
    pub fn handle<R: CryptoRng>(
        &mut self,
        event: Event<'_>,
        now: UnixMillis,
        rng: &mut R,
    ) -> Result<Actions, SessionError> {
        let Event::Message { from, bytes } = event else { return Ok(Vec::new()) };
        let party = self.members.party(from).ok_or_else(|| self.violation(from, "not a member of this session"))?;
        let message = Message::decode(bytes).ok_or_else(|| self.violation(from, "malformed message"))?;
        let mut actions = self.on_message(party, from, message, rng)?;
        actions.extend(self.add_to_pool(now));
        Ok(actions)
    }

    pub fn record(&self) -> &KeyRecord {
        &self.record
    }

    /// Whether the next turn may set up a pairing, which signatures with the same peers would wait for.
    pub fn may_set_up_pairing(&self) -> bool {
        self.handshake.is_some() || matches!(&self.stage, Stage::Offline { machine, .. } if machine.is_pairing())
    }

    /// Whether the pool is about to run empty, so that signatures depend on this session.
    pub fn is_urgent(&self) -> bool {
        self.refill.as_ref().is_some_and(RefillSlot::is_urgent)
    }

    /// The stage in which the session waits, and the members that it waits for: for time-outs.
    pub fn waiting_for(&self) -> (&'static str, Vec<NodeName>) {
        let others = self.members.others().map(|(party, _)| party);
        let (stage, missing) = match &self.stage {
            Stage::Committing { .. } => ("hello", others.filter(|p| !self.commitments.contains_key(p)).collect()),
            Stage::Offline { machine, .. } => ("offline", machine.missing()),
            Stage::Pooling { .. } => ("stock", others.filter(|p| !self.finished_members.contains(p)).collect()),
        };
        (stage, missing.into_iter().filter_map(|party| self.members.name(party)).collect())
    }

    /// Ends the session. A failed check causes a ban, as in a signing session.
    pub fn fail(self, error: &SessionError, now: UnixMillis) -> Failure {
        let batch = failed_check_batch(error, &self.record.name, self.record.epoch, &self.members, &self.boot, now);
        Failure::with_batch(batch, error, &self.members, None, &self.boot, now)
    }

    fn on_message<R: CryptoRng>(
        &mut self,
        party: PartyIndex,
        from: &NodeName,
        message: Message,
        rng: &mut R,
    ) -> Result<Actions, SessionError> {
        let is_leader = self.is_leader();
        let out_of_turn = self.violation(from, "message out of turn");
        match (message, &mut self.stage) {
            (Message::Abort(reason), _) => Err(SessionError::aborted(from, &reason)),
            (Message::Commitments { about, list }, Stage::Committing { .. }) => {
                self.on_commitments((party, from), Digest(about), list, &[], rng)
            }
            (Message::EcdsaCommitments { about, list, offer }, Stage::Committing { .. }) => {
                self.on_commitments((party, from), Digest(about), list, &offer, rng)
            }
            // The sender need not be at fault: a malicious leader can give two kinds of session the same name.
            (Message::Hello { .. } | Message::EcdsaHello { .. }, Stage::Committing { .. }) => {
                Err(SessionError::Mismatch { stage: "hello" })
            }
            (message @ Message::Protocol { .. }, Stage::Committing { early_messages }) => {
                early_messages.insert(party, message).map_or(Ok(Vec::new()), |_| Err(out_of_turn))
            }
            (Message::Protocol { echo: peer_echo, bytes }, Stage::Offline { echo, machine }) => {
                if peer_echo != echo.0 {
                    return Err(SessionError::Mismatch { stage: "offline" });
                }
                match machine.message(&self.share, party, &bytes, rng).map_err(SessionError::Fault)? {
                    Progress::Wait(out) => Ok(self.members.wrap_protocol_messages(echo, out)),
                    Progress::Done(out, presignatures) => {
                        let actions = self.members.wrap_protocol_messages(echo, out);
                        let seeds = std::mem::take(&mut self.seeds);
                        let generated =
                            Presigned::from_batch(presignatures, self.record.scheme, seeds, &self.commitments);
                        self.stage = Stage::Pooling { generated: generated.map_err(SessionError::Fault)? };
                        Ok(actions)
                    }
                }
            }
            (Message::Stocked, _) if is_leader => self.finished_members.insert(party).then(Vec::new).ok_or(out_of_turn),
            _ => Err(out_of_turn),
        }
    }

    fn on_commitments<R: CryptoRng>(
        &mut self,
        (party, from): (PartyIndex, &NodeName),
        peer_context: Digest,
        list: Vec<[u8; 32]>,
        offer: &[u8],
        rng: &mut R,
    ) -> Result<Actions, SessionError> {
        if peer_context != self.id(BTreeMap::new()).digest() {
            return Err(SessionError::Mismatch { stage: "hello" });
        }
        let list: Vec<_> = list.into_iter().map(Digest).collect();
        if list.len() != self.count || self.commitments.insert(party, list).is_some() {
            return Err(self.violation(from, "message out of turn"));
        }
        batch::receive_offer(self.handshake.as_mut(), party, offer).map_err(SessionError::Fault)?;
        let mut actions = if *from == self.leader { self.broadcast_commitments() } else { Vec::new() };
        actions.extend(self.begin_offline(rng)?);
        Ok(actions)
    }

    fn broadcast_commitments(&self) -> Actions {
        let own_commitments = self.commitments.get(&self.members.me()).into_iter().flatten();
        let context = self.id(BTreeMap::new()).digest();
        let list = Vec::from_iter(own_commitments.map(|one| one.0));
        let offer = |to| self.handshake.as_ref().map(|handshake| handshake.offer(to)).unwrap_or_default();
        self.members.send_each(|to| Message::commitments(context, list.clone(), offer(to)))
    }

    /// Begins the protocol once all have committed. The commitments are the session's fresh randomness.
    fn begin_offline<R: CryptoRng>(&mut self, rng: &mut R) -> Result<Actions, SessionError> {
        if self.commitments.len() < self.signers.len() {
            return Ok(Vec::new());
        }
        let hash = |list: &[Digest]| list.iter().fold(TaggedHash::new("tally/v1/seeds"), |h, one| h.field(&one.0));
        let nonces = self.commitments.iter().map(|(party, list)| (*party, hash(list).finish().0)).collect();
        let echo = wire::echo(&nonces);
        let session = self.id(nonces).under(self.edition);
        let handshake = self.handshake.take();
        let started = BatchOffline::start(&self.share, &self.signers, session, self.count, handshake, rng);
        let (machine, out) = started.map_err(SessionError::Fault)?;
        let mut actions = self.members.wrap_protocol_messages(&echo, out);
        if let Stage::Committing { early_messages } =
            std::mem::replace(&mut self.stage, Stage::Offline { echo, machine: Box::new(machine) })
        {
            for (party, message) in early_messages {
                let Some(from) = self.members.name(party) else { continue };
                actions.extend(self.on_message(party, &from, message, rng)?);
            }
        }
        Ok(actions)
    }

    fn add_to_pool(&mut self, now: UnixMillis) -> Actions {
        let is_leader = self.is_leader();
        let is_due = !is_leader || self.finished_members.len() + 1 == self.signers.len();
        let Stage::Pooling { generated } = &mut self.stage else { return Vec::new() };
        let Some(refill) = self.refill.take_if(|_| is_due) else { return Vec::new() };
        refill.finish(std::mem::take(generated), now);
        let notification =
            (!is_leader).then(|| Action::Send { to: self.leader.clone(), bytes: Message::Stocked.encode() });
        notification.into_iter().chain([Action::Done(())]).collect()
    }

    fn is_leader(&self) -> bool {
        self.boot.node == self.leader
    }

    fn violation(&self, from: &NodeName, what: &str) -> SessionError {
        SessionError::Violation { from: from.clone(), stage: self.waiting_for().0, what: what.into() }
    }

    /// Computes the session ID. There is no request yet, so a hash of the leader and the count replaces the digest to
    /// sign. With the native ECDSA engine, the key record's transcript replaces the bundle, for the same reason as in a
    /// signing session.
    fn id(&self, nonces: BTreeMap<PartyIndex, [u8; 32]>) -> SessionId {
        let hash = TaggedHash::new("tally/v1/presign").field(self.leader.as_str().as_bytes());
        let is_native = self.engine.for_scheme(self.record.scheme) == Some(EcdsaEngine::Native);
        let context = SessionContext {
            protocol: Protocol::Presign,
            scheme: self.record.scheme,
            engine: self.engine,
            cluster: self.record.cluster.clone(),
            key: self.record.name.clone(),
            epoch: self.record.epoch,
            threshold: self.record.threshold,
            parties: self.members.pairs(),
            tenant: self.record.tenant.clone(),
            request: RequestId([0; 16]),
            attempt: Attempt(0),
            digest: hash.number(self.count as u64).finish(),
            path: DerivationPath::default(),
            bundle: if is_native { self.record.transcript } else { Digest([0; 32]) },
            nonces,
        };
        context.id()
    }
}
