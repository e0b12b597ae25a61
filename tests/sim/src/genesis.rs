//! The beginning of every run: nodes that have made a key together, in real key generation sessions.

use crate::byzantine::{message_round, read};
use crate::journal::Journal;
use crate::node::next_incarnation;
use crate::world::{START_OF_TIME, World};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tally_audit::event::{EventBody, IntentSender};
use tally_domain::{NodeName, PartyIndex, Refusal, Scheme, Threshold};
use tally_ports::store::{ReserveId, Write, WriteBatch};
use tally_signer::admit;
use tally_signer::boot::BootIdentity;
use tally_signer::freeze::Freezes;
use tally_signer::keygen_session::{CreatedKey, KeygenInputs, KeygenSession, activate_batch};
use tally_signer::request::Permit;
use tally_signer::session::{Action, Members, SessionError};
use tally_signer::sign_session::Event;

/// A cluster with one key, as its nodes have it on their disks.
pub struct Genesis {
    pub world: Arc<World>,
    /// Each node's disk.
    pub journals: BTreeMap<NodeName, Journal>,
    /// The key, which is the same at every node.
    pub created: CreatedKey,
}

/// A node that stops sending at some point during key generation.
#[derive(Debug, Clone)]
pub struct Silence {
    pub node: NodeName,
    /// The first round of the threshold protocol in which it is silent, or 0 for the handshake. With `None`, it only
    /// withholds its signature on the record.
    pub round: Option<u8>,
}

/// The failure that the other nodes report after their timeout.
#[derive(Debug)]
pub struct ReportedFailure {
    /// The error for the caller.
    pub refusal: Refusal,
    /// The nodes that are blamed.
    pub culprits: Vec<NodeName>,
    /// The nodes that did not respond.
    pub missing: Vec<NodeName>,
}

struct Packet {
    from: NodeName,
    to: NodeName,
    bytes: Vec<u8>,
}

/// Key generation under way.
struct KeygenRun {
    world: Arc<World>,
    journals: BTreeMap<NodeName, Journal>,
    sessions: BTreeMap<NodeName, KeygenSession>,
    created: BTreeMap<NodeName, CreatedKey>,
    packets: Vec<Packet>,
    boots: BTreeMap<NodeName, Arc<BootIdentity>>,
    silence: Option<Silence>,
    rng: StdRng,
}

impl Genesis {
    /// `n` nodes make a key that t of them sign with; messages arrive in an order drawn from `seed`. An ECDSA key uses
    /// the native engine.
    pub fn new(scheme: Scheme, t: u32, n: u8, seed: u64) -> Self {
        Self::from_world(default_world(scheme, n), scheme, t, seed)
    }

    /// The world's signers generate a key with threshold t, and its witnesses receive the key's record.
    pub fn from_world(world: World, scheme: Scheme, t: u32, seed: u64) -> Self {
        let mut keygen = KeygenRun::new(world, seed);
        keygen.start_all(scheme, t);
        keygen.deliver_all();
        keygen.finish()
    }

    /// Like [`Genesis::new`], but one node goes silent. Returns the failure that each other node reports after its
    /// timeout, and the key that the same request creates once the node is back.
    pub fn after_silence(
        silence: Silence,
        scheme: Scheme,
        t: u32,
        n: u8,
        seed: u64,
    ) -> (BTreeMap<NodeName, ReportedFailure>, Self) {
        let mut keygen = KeygenRun::new(default_world(scheme, n), seed);
        let silent = silence.node.clone();
        keygen.silence = Some(silence);
        keygen.start_all(scheme, t);
        keygen.deliver_all();
        let mut failures = keygen.time_out();
        failures.remove(&silent);
        keygen.silence = None;
        match keygen.created.remove(&silent) {
            // The silent node has everyone else's signature, and they have the key's record. They adopt its quorum
            // certificate.
            Some(created) => keygen.adopt(created),
            None => {
                assert!(keygen.created.is_empty(), "a key without the silent node's signature");
                keygen.start_all(scheme, t);
                keygen.deliver_all();
            }
        }
        (failures, keygen.finish())
    }
}

/// The engine does not matter to FROST keys, so those keep edition 1 under test.
fn default_world(scheme: Scheme, signers: u8) -> World {
    let world = World::new(signers, 0, None);
    if scheme == Scheme::EcdsaSecp256k1 { world.with_native_engine() } else { world }
}

impl KeygenRun {
    fn new(world: World, seed: u64) -> Self {
        let world = Arc::new(world);
        Self {
            journals: world.names.iter().map(|name| (name.clone(), Journal::default())).collect(),
            world,
            sessions: BTreeMap::new(),
            created: BTreeMap::new(),
            packets: Vec::new(),
            boots: BTreeMap::new(),
            silence: None,
            rng: StdRng::seed_from_u64(seed),
        }
    }

    fn signers(&self) -> Vec<NodeName> {
        self.world.names.iter().take(self.world.signers).cloned().collect()
    }

    fn start_all(&mut self, scheme: Scheme, t: u32) {
        for name in self.signers() {
            self.begin(&name, scheme, t);
        }
    }

    /// Delivers messages until none is under way.
    fn deliver_all(&mut self) {
        while !self.packets.is_empty() {
            let index = self.rng.random_range(0..self.packets.len());
            let Packet { from, to, bytes } = self.packets.swap_remove(index);
            let session = self.sessions.get_mut(&to).expect("a participant");
            let event = Event::Message { from: &from, bytes: &bytes };
            let actions = session.handle(event, START_OF_TIME, &mut self.rng).expect("an honest message");
            self.run_actions(&to, actions);
        }
    }

    /// Times out the sessions of all nodes that have not finished.
    fn time_out(&mut self) -> BTreeMap<NodeName, ReportedFailure> {
        let mut failures = BTreeMap::new();
        for (name, session) in std::mem::take(&mut self.sessions) {
            if self.created.contains_key(&name) {
                continue;
            }
            let (stage, missing) = session.waiting_for();
            let failure = session.fail(&SessionError::Silent { missing, stage }, START_OF_TIME);
            self.journals.get_mut(&name).expect("a node").commit(failure.batch).expect("a valid write batch");
            let refusal = failure.refusal;
            let culprits = failure.culprits;
            let missing = failure.missing;
            failures.insert(name, ReportedFailure { refusal, culprits, missing });
        }
        failures
    }

    /// All nodes adopt the key that one of them has certified.
    fn adopt(&mut self, created: CreatedKey) {
        for name in self.signers() {
            let batch = activate_batch(&created, &self.boots[&name], START_OF_TIME);
            self.journals.get_mut(&name).expect("a node").commit(batch).expect("the record that it has signed");
            let record = created.record.clone();
            let certificate = created.certificate.clone();
            self.created.insert(name, CreatedKey { record, certificate });
        }
    }

    fn finish(mut self) -> Genesis {
        let mut all: Vec<CreatedKey> = std::mem::take(&mut self.created).into_values().collect();
        assert_eq!(all.len(), self.world.signers, "every signer has the key");
        assert!(all.windows(2).all(|w| w[0].record == w[1].record), "every node has the same key");
        let created = all.pop().expect("at least one node");
        for name in self.world.names.clone().iter().skip(self.world.signers) {
            self.send_record(name, &created);
        }
        Genesis { journals: self.journals, created, world: self.world }
    }

    /// Whether the message is dropped because its sender has fallen silent.
    fn is_withheld(&self, from: &NodeName, bytes: &[u8]) -> bool {
        let Some(silence) = self.silence.as_ref().filter(|silence| silence.node == *from) else { return false };
        let message_round_number = read(bytes).as_ref().and_then(message_round);
        match (message_round_number, silence.round) {
            (Some(message_round_number), Some(round)) => message_round_number >= round,
            (None, _) => true,
            (Some(_), None) => false,
        }
    }

    fn begin(&mut self, name: &NodeName, scheme: Scheme, t: u32) {
        let seed = self.rng.random();
        let journal = self.journals.get_mut(name).expect("a node");
        let boot = Arc::new(next_incarnation(journal, &self.world, name, &seed, START_OF_TIME));
        self.boots.insert(name.clone(), boot.clone());
        let signers = &self.world.names[..self.world.signers];
        let threshold = Threshold::new(t, signers.len().try_into().expect("few nodes")).expect("a threshold");
        let verified = admit::verify_intent(&self.world.bundle, self.world.create_key_request(scheme, threshold))
            .expect("an honest intent");
        let permit = admit::admit_create(verified, None, &Freezes::default(), name, &self.world.bundle, START_OF_TIME)
            .and_then(Permit::start_uncharged)
            .expect("a permitted key");
        journal.commit(reserve_id(&permit, &boot)).expect("a new request");
        let parties = threshold.parties().zip(signers.iter().cloned());
        let names: BTreeMap<PartyIndex, NodeName> = parties.collect();
        let me = *names.iter().find(|(_, n)| *n == name).expect("a participant").0;
        let start = KeygenInputs { permit, boot, bundle: self.world.bundle.clone(), members: Members::new(me, names) };
        let (session, actions) = KeygenSession::start(start, &mut self.rng);
        self.sessions.insert(name.clone(), session);
        self.run_actions(name, actions);
    }

    /// Gives a witness the key's record, without a share.
    fn send_record(&mut self, name: &NodeName, created: &CreatedKey) {
        let seed = self.rng.random();
        let journal = self.journals.get_mut(name).expect("a node");
        next_incarnation(journal, &self.world, name, &seed, START_OF_TIME);
        let key = created.record.name.clone();
        let record = created.record.to_bytes();
        let at = START_OF_TIME;
        let request = created.record.request_id;
        let pending =
            Write::PutPendingKey { name: key.clone(), request, record: record.clone(), sealed_share: Vec::new(), at };
        let active = Write::ActivateKey {
            name: key,
            record,
            certificate: prost::Message::encode_to_vec(&created.certificate),
            at,
        };
        journal.commit(WriteBatch { writes: vec![pending, active], log_entries: Vec::new() }).expect("a free name");
    }

    fn run_actions(&mut self, node: &NodeName, actions: Vec<Action<CreatedKey>>) {
        let mut actions = VecDeque::from(actions);
        while let Some(action) = actions.pop_front() {
            if let Action::Send { bytes, .. } = &action
                && self.is_withheld(node, bytes)
            {
                continue;
            }
            let session = self.sessions.get_mut(node).expect("a participant");
            match action {
                Action::Send { to, bytes } => self.packets.push(Packet { from: node.clone(), to, bytes }),
                Action::Persist { id, batch } => {
                    self.journals.get_mut(node).expect("a node").commit(batch).expect("a valid write batch");
                    let event = Event::Persisted(id);
                    actions.extend(session.handle(event, START_OF_TIME, &mut self.rng).expect("no trouble"));
                }
                // There is no HSM here, so shares stay unencrypted.
                Action::Seal(request) => {
                    actions.extend(session.on_sealed(request.share.expose().to_vec(), START_OF_TIME));
                }
                Action::RequestVotes { .. } => panic!("key generation is not charged to a limit"),
                Action::Done(created) => {
                    self.created.insert(node.clone(), created);
                }
            }
        }
    }
}

pub(crate) fn reserve_id(permit: &Permit<impl tally_signer::request::Operation>, boot: &BootIdentity) -> WriteBatch {
    let intent = permit.intent();
    let verified = permit.verified();
    let reserve_id = ReserveId {
        tenant: intent.tenant.clone(),
        request: intent.request_id,
        intent_digest: verified.digest(),
        client: intent.client.clone(),
        key: intent.key.clone(),
        action: intent.action,
        at: START_OF_TIME,
        expirable_since: None,
    };
    let received = EventBody::IntentReceived {
        envelope: verified.envelope().clone(),
        sender: IntentSender::Client(intent.client.clone()),
        digest: verified.digest(),
    };
    let decided = EventBody::Decided {
        tenant: intent.tenant.clone(),
        request_id: intent.request_id,
        intent_digest: verified.digest(),
        verdict: admit::verdict(Ok(permit.rule())),
        bundle: permit.bundle(),
        summary: String::new(),
        limits: Vec::new(),
    };
    let entries = vec![boot.log_entry(START_OF_TIME, received), boot.log_entry(START_OF_TIME, decided)];
    WriteBatch { writes: vec![Write::ReserveId(reserve_id)], log_entries: entries }
}
