//! A fixture for fuzzing sessions: two nodes that share a key, and a witness. It uses the simulation's world, but
//! drives the state machines directly.

use crate::sessions::{SessionOutput, run_honest};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tally_audit::event::{EventBody, IntentSender};
use tally_audit::{Checkpoint, Frontier, checkpoint as checkpoints, merkle};
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::vote::VoteBody;
use tally_domain::{
    Attempt, BucketReservation, Charge, ClusterId, Incarnation, Interval, NodeName, PartyIndex, Reservations, Scheme,
    SecretBytes, SignerSet, Threshold,
};
use tally_mpc::KeyShare;
use tally_policy::Bundle;
use tally_signer::admit::{self, Permit, SignRequest, VerifiedIntent};
use tally_signer::boot::{BootIdentity, UncertifiedBootKey};
use tally_signer::freeze::Freezes;
use tally_signer::keygen_session::{self, KeygenSession};
use tally_signer::presign::PresignSession;
use tally_signer::reservations::{attach_reservations, check_vote_request};
use tally_signer::session::{Action, Failure, Members, PersistId, SessionError};
use tally_signer::sign_session::{Event, SignInputs, SignSession};
use tally_sim::world::{Limit, START_OF_TIME, identity, node_name};
use tally_sim::{Genesis, World};

/// A session, and who leads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionKind {
    Sign,
    /// A message is signed under a velocity limit. The fuzzed member leads, and forwards the witness's vote.
    LimitedFollowing,
    /// The same, led by the honest member.
    LimitedLeading,
    /// A key is made.
    Keygen(Scheme),
}

/// All session kinds, by index.
pub const SESSIONS: [SessionKind; 5] = [
    SessionKind::Sign,
    SessionKind::LimitedFollowing,
    SessionKind::LimitedLeading,
    SessionKind::Keygen(Scheme::Ed25519),
    SessionKind::Keygen(Scheme::Taproot),
];

/// The immutable fixture that all sessions share.
pub struct Fixture {
    /// The policy bundle of all nodes.
    pub bundle: Arc<Bundle>,
    world: Arc<World>,
    pub record: KeyRecord,
    shares: BTreeMap<NodeName, Arc<KeyShare>>,
    boots: BTreeMap<NodeName, Arc<BootIdentity>>,
    /// Node 1's audit log entries from key generation.
    keygen_entries: Vec<Vec<u8>>,
}

impl Fixture {
    /// Makes an Ed25519 key.
    pub fn new() -> Self {
        let limit = Limit { max: 1_000, window_ms: 60_000 };
        Self::from_genesis(Genesis::from_world(World::new(2, 1, Some(limit)), Scheme::Ed25519, 2, 7))
    }

    /// Uses the key of two signers and a witness.
    pub fn from_genesis(Genesis { world, journals, created }: Genesis) -> Self {
        let share = |(name, journal): (&NodeName, &tally_sim::journal::Journal)| {
            let (_, key) = journal.keys().next()?;
            let share = KeyShare::from_bytes(&SecretBytes::new(key.share.clone())).ok()?;
            Some((name.clone(), Arc::new(share)))
        };
        let boots = world.names.iter().map(|name| (name.clone(), Arc::new(boot(name)))).collect();
        Self {
            bundle: world.bundle.clone(),
            shares: journals.iter().filter_map(share).collect(),
            keygen_entries: journals[&Self::node(1)].entries().to_vec(),
            record: created.record,
            world,
            boots,
        }
    }

    /// Nodes 1 and 2 hold the key.
    pub fn node(i: u8) -> NodeName {
        node_name(i)
    }

    pub fn sign_request(&self) -> SignRequest {
        admit::decode_sign_request(self.verified_intent(), Some((&self.record, KeyState::Active))).unwrap()
    }

    /// Returns node 1's log after key generation and one signature.
    pub fn log(&self) -> Vec<Vec<u8>> {
        let me = Self::node(1);
        let verified_intent = self.verified_intent();
        let boot = &self.boots[&me];
        let intent = verified_intent.intent().clone();
        let permit = self.permit(verified_intent.clone(), SessionKind::Sign);
        let before = [
            EventBody::Boot {
                boot_cert: boot.cert().clone(),
                bundle: self.bundle.digest(),
                version: "0.1.0".into(),
                machine: None,
            },
            EventBody::IntentReceived {
                envelope: verified_intent.envelope().clone(),
                sender: IntentSender::Client(intent.client.clone()),
                digest: verified_intent.digest(),
            },
            EventBody::Decided {
                tenant: intent.tenant,
                request_id: intent.request_id,
                intent_digest: verified_intent.digest(),
                verdict: admit::verdict(Ok(permit.rule())),
                bundle: permit.bundle(),
                summary: String::new(),
                limits: Vec::new(),
            },
        ];
        let before = before.map(|body| boot.log_entry(START_OF_TIME, body));
        let signed = run_honest(self, SessionKind::Sign).entries;
        self.keygen_entries.iter().cloned().chain(before).chain(signed).collect()
    }

    /// Returns node 1's signed checkpoint over arbitrary entries.
    pub fn checkpoint(entries: &[Vec<u8>]) -> String {
        let cluster = cluster();
        let me = Self::node(1);
        let mut frontier = Frontier::new();
        let key = identity(&me);
        entries.iter().for_each(|entry| frontier.append(merkle::leaf_hash(entry)));
        let checkpoint = Checkpoint::from_frontier(&cluster, &me, &frontier);
        let signature = key.sign(&checkpoint.unsigned_note());
        checkpoint.with_signature(&checkpoints::origin(&cluster, &me), &key.verifying_key(), &signature)
    }

    fn verified_intent(&self) -> VerifiedIntent {
        let request = match self.record.scheme {
            Scheme::Ed25519 | Scheme::Taproot => self.world.message_request(2, "what is signed"),
            Scheme::EcdsaSecp256k1 => self.world.payout(2, 7),
        };
        admit::verify_intent(&self.bundle, request).unwrap()
    }

    fn permit(&self, verified_intent: VerifiedIntent, kind: SessionKind) -> Permit {
        let charges = |sign_request: &SignRequest| match kind {
            SessionKind::Sign | SessionKind::Keygen(_) => Ok(Vec::new()),
            SessionKind::LimitedFollowing | SessionKind::LimitedLeading => self.world.charges(sign_request),
        };
        let key = Some((&self.record, KeyState::Active));
        admit::admit_sign(verified_intent, key, &Freezes::default(), &self.bundle, START_OF_TIME, charges).unwrap()
    }

    fn members(&self, me: &NodeName) -> Members {
        let names: BTreeMap<PartyIndex, NodeName> =
            threshold().parties().zip(self.world.names.iter().cloned()).collect();
        let own_index = *names.iter().find(|(_, name)| *name == me).unwrap().0;
        Members::new(own_index, names)
    }

    /// A member's inputs, without any pairing.
    pub fn sign_inputs(&self, kind: SessionKind, me: &NodeName) -> SignInputs {
        let permit = self.permit(self.verified_intent(), kind);
        let reservations = reservations(permit.charges());
        let parties: Vec<PartyIndex> = threshold().parties().collect();
        SignInputs {
            reserved: attach_reservations(permit, reservations, START_OF_TIME).unwrap(),
            share: self.shares[me].clone(),
            pairings: Arc::default(),
            boot: self.boots[me].clone(),
            bundle: self.bundle.clone(),
            members: self.members(me),
            signers: SignerSet::new(threshold(), &parties).unwrap(),
            attempt: Attempt(1),
            leader: node_name(if kind == SessionKind::LimitedLeading { 1 } else { 2 }),
        }
    }

    /// Returns a voter's response to the leader.
    fn witness_vote(&self, kind: SessionKind, voter: &NodeName, envelope: &Envelope, body: &[u8]) -> SignedMessage {
        let permit = self.permit(admit::verify_intent(&self.bundle, envelope.clone()).unwrap(), kind);
        let checked_vote =
            check_vote_request(permit, VoteBody::from_bytes(body).unwrap(), voter, START_OF_TIME).unwrap();
        checked_vote.vote(&self.boots[voter], START_OF_TIME).0
    }

    fn keygen_inputs(&self, scheme: Scheme, me: &NodeName) -> keygen_session::KeygenInputs {
        let verified_intent =
            admit::verify_intent(&self.bundle, self.world.create_key_request(scheme, threshold())).unwrap();
        let permit = admit::admit_create(verified_intent, None, &Freezes::default(), me, &self.bundle, START_OF_TIME);
        keygen_session::KeygenInputs {
            permit: permit.unwrap().start_uncharged().unwrap(),
            boot: self.boots[me].clone(),
            bundle: self.bundle.clone(),
            members: self.members(me),
        }
    }
}

fn cluster() -> ClusterId {
    ClusterId::parse("sim").unwrap()
}

fn threshold() -> Threshold {
    Threshold::new(2, 2).unwrap()
}

/// A boot identity from a different start than the one that generated the key.
fn boot(name: &NodeName) -> BootIdentity {
    let seed = [name.as_str().as_bytes()[5]; 32];
    let boot = UncertifiedBootKey::new(cluster(), name.clone(), Incarnation(9), &seed);
    let identity = identity(name);
    let signature = identity.sign(&boot.to_sign());
    boot.certify(identity.verifying_key().to_string(), signature)
}

/// Reserves the first units of each limit bucket.
fn reservations(charges: &[Charge]) -> Option<Reservations> {
    let bucket =
        |charge: &Charge| BucketReservation::new(charge, vec![Interval::new(0, charge.amount).unwrap()]).unwrap();
    let buckets: Vec<_> = charges.iter().map(bucket).collect();
    (!buckets.is_empty()).then(|| Reservations::new(START_OF_TIME, buckets).unwrap())
}

/// The output of a session member.
#[derive(Default)]
pub struct Output {
    /// Messages to the other member.
    pub sent: Vec<Vec<u8>>,
    /// Its audit log entries.
    pub entries: Vec<Vec<u8>>,
}

/// An effect that the harness must feed back into a session.
enum Effect {
    /// A write batch is durable.
    Persisted(PersistId),
    /// These voters must be asked to vote on this intent and vote body.
    RequestVotes(Vec<NodeName>, Box<Envelope>, Vec<u8>),
    /// The share, passed through unchanged in place of HSM encryption.
    Sealed(Vec<u8>),
}

/// One member's session, with its own seeded randomness. Writes are durable immediately, and no HSM encrypts the share.
pub enum Session {
    Sign(SessionKind, Box<SignSession>, StdRng),
    /// A key generation session.
    Keygen(Box<KeygenSession>, StdRng),
    /// A session that fills a pool, and so has no output.
    Presign(Box<PresignSession>, StdRng),
}

impl Session {
    /// Starts the session and returns its first messages.
    pub fn start(fixture: &Fixture, kind: SessionKind, me: &NodeName) -> (Self, Vec<Vec<u8>>) {
        let mut rng = StdRng::seed_from_u64(me.as_str().as_bytes()[5].into());
        match kind {
            SessionKind::Keygen(scheme) => {
                let (session, actions) = KeygenSession::start(fixture.keygen_inputs(scheme, me), &mut rng);
                (Self::Keygen(Box::new(session), rng), handshakes(actions))
            }
            SessionKind::Sign | SessionKind::LimitedFollowing | SessionKind::LimitedLeading => {
                let (session, actions) = SignSession::start(fixture.sign_inputs(kind, me), START_OF_TIME, &mut rng);
                (Self::Sign(kind, Box::new(session), rng), handshakes(actions))
            }
        }
    }

    /// Handles a message, and carries out the resulting actions.
    ///
    /// # Errors
    /// The error that ends the session.
    pub fn message(
        &mut self,
        fixture: &Fixture,
        from: &NodeName,
        bytes: &[u8],
        out: &mut Output,
    ) -> Result<Option<SessionOutput>, SessionError> {
        let event = Event::Message { from, bytes };
        match self {
            Self::Sign(kind, session, rng) => {
                let first = session.handle(event, START_OF_TIME, rng)?;
                let done = run_actions(first, out, |effect| match effect {
                    Effect::Persisted(id) => session.handle(Event::Persisted(id), START_OF_TIME, rng),
                    Effect::RequestVotes(voters, envelope, body) => {
                        let mut more = Vec::new();
                        for voter in voters {
                            let vote = fixture.witness_vote(*kind, &voter, &envelope, &body);
                            more.extend(session.handle(Event::Vote(vote), START_OF_TIME, rng)?);
                        }
                        Ok(more)
                    }
                    Effect::Sealed(_) => panic!("signing seals nothing"),
                })?;
                Ok(done.map(|result| SessionOutput::Signed(Box::new(result))))
            }
            Self::Keygen(session, rng) => {
                let first = session.handle(event, START_OF_TIME, rng)?;
                let done = run_actions(first, out, |effect| match effect {
                    Effect::Persisted(id) => session.handle(Event::Persisted(id), START_OF_TIME, rng),
                    Effect::Sealed(share) => Ok(session.on_sealed(share, START_OF_TIME)),
                    Effect::RequestVotes(..) => panic!("key generation reserves no budget"),
                })?;
                Ok(done.map(|created| SessionOutput::KeyCreated(Box::new(created))))
            }
            Self::Presign(session, rng) => {
                let first = session.handle(event, START_OF_TIME, rng)?;
                run_actions(first, out, |_| panic!("presigning only sends messages")).map(|_| None)
            }
        }
    }

    pub fn stage(&self) -> &'static str {
        match self {
            Self::Sign(_, session, _) => session.waiting_for().0,
            Self::Keygen(session, _) => session.waiting_for().0,
            Self::Presign(session, _) => session.waiting_for().0,
        }
    }

    /// Ends the session with an error.
    pub fn fail(self, error: &SessionError) -> Failure {
        match self {
            Self::Sign(_, session, _) => session.fail(error, START_OF_TIME),
            Self::Keygen(session, _) => session.fail(error, START_OF_TIME),
            Self::Presign(session, _) => session.fail(error, START_OF_TIME),
        }
    }
}

/// The messages of a session's first actions.
pub fn handshakes<R>(actions: Vec<Action<R>>) -> Vec<Vec<u8>> {
    let mut out = Output::default();
    let done = run_actions(actions, &mut out, |_| panic!("a session begins with handshake messages"));
    assert!(matches!(done, Ok(None)));
    out.sent
}

/// Runs actions until none remain. Collects outgoing messages, and passes the other effects to `act`.
fn run_actions<R>(
    first: Vec<Action<R>>,
    out: &mut Output,
    mut act: impl FnMut(Effect) -> Result<Vec<Action<R>>, SessionError>,
) -> Result<Option<R>, SessionError> {
    let mut actions = VecDeque::from(first);
    let mut done = None;
    while let Some(action) = actions.pop_front() {
        match action {
            Action::Send { bytes, .. } => out.sent.push(bytes),
            Action::Done(result) => done = Some(result),
            Action::Persist { id, batch } => {
                out.entries.extend(batch.log_entries);
                actions.extend(act(Effect::Persisted(id))?);
            }
            Action::RequestVotes { voters, envelope, body, .. } => {
                actions.extend(act(Effect::RequestVotes(voters, envelope, body))?)
            }
            Action::Seal(request) => actions.extend(act(Effect::Sealed(request.share.expose().to_vec()))?),
        }
    }
    Ok(done)
}
