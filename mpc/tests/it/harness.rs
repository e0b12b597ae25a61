//! A cluster in one thread: state machines, a message queue, and a seeded scheduler that delivers in any order.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rand_core::{TryCryptoRng, TryRng};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use tally_domain::key::KeyRecord;
use tally_domain::{
    Attempt, ClusterId, DerivationPath, Digest, EcdsaEngine, Epoch, KeyName, NodeName, PartyIndex, Purpose, RequestId,
    Scheme, SignerSet, Tenant, Threshold,
};
use tally_mpc::{
    Fault, KeyShare, Keygen, KeygenOutput, Offline, Outgoing, Pairings, Presignature, Progress, Protocol, Reshare,
    SessionContext, SessionId, SignInput,
};

pub type ByParty<T> = BTreeMap<PartyIndex, T>;

pub fn party(i: u8) -> PartyIndex {
    PartyIndex::new(i).unwrap()
}

pub fn node(p: PartyIndex) -> NodeName {
    NodeName::parse(&format!("node-{p}")).unwrap()
}

pub fn rng(seed: u64) -> StdRng {
    StdRng::seed_from_u64(seed)
}

/// A random generator that yields exactly the given bytes.
pub struct Tape {
    bytes: Box<dyn Iterator<Item = u8>>,
    pub drawn: usize,
}

impl Tape {
    pub fn new(bytes: impl IntoIterator<Item = u8> + 'static) -> Self {
        Self { bytes: Box::new(bytes.into_iter()), drawn: 0 }
    }
}

impl TryRng for Tape {
    type Error = Infallible;
    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        panic!("the protocols draw only bytes")
    }
    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        panic!("the protocols draw only bytes")
    }
    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.fill_with(|| self.bytes.next().expect("the tape has ended"));
        self.drawn += bytes.len();
        Ok(())
    }
}

impl TryCryptoRng for Tape {}

/// The context of a session of the native engine.
pub fn context(
    protocol: Protocol,
    scheme: Scheme,
    threshold: Threshold,
    parties: &[PartyIndex],
    seed: u64,
) -> SessionContext {
    let mut rng = rng(seed);
    SessionContext {
        protocol,
        scheme,
        engine: EcdsaEngine::Native,
        cluster: ClusterId::parse("test").unwrap(),
        key: KeyName::parse("hot").unwrap(),
        epoch: Epoch(1),
        threshold,
        parties: parties.iter().map(|p| (*p, node(*p))).collect(),
        tenant: Tenant::parse("acme").unwrap(),
        request: RequestId([7; 16]),
        attempt: Attempt(1),
        digest: Digest([9; 32]),
        path: DerivationPath::default(),
        bundle: Digest([3; 32]),
        nonces: parties.iter().map(|p| (*p, rng.random())).collect(),
    }
}

/// A message in transit.
#[derive(Clone)]
pub struct Packet {
    pub from: PartyIndex,
    pub to: PartyIndex,
    pub bytes: Vec<u8>,
}

impl Packet {
    /// Returns the round number in the header.
    pub fn round(&self) -> u8 {
        self.bytes[1]
    }

    pub fn is_setup(&self) -> bool {
        self.bytes[0] == 0xff
    }

    /// The position among its sender's messages in an ECDSA batch of `count`. A setup is step 0, and each group has two.
    pub fn step(&self, count: usize) -> u8 {
        match count {
            _ if self.is_setup() => 0,
            1 => self.round(),
            // The group, a length of two bytes, and the first frame's version and round.
            _ => 2 * self.bytes[0] + self.bytes[4],
        }
    }

    /// Flips the lowest bit of a byte of the body.
    pub fn flip(&mut self, at: usize) {
        self.bytes[tally_mpc::HEADER_BYTES + at] ^= 1;
    }

    /// Flips the lowest bit of a byte counted from the end.
    pub fn flip_from_end(&mut self, at: usize) {
        let len = self.bytes.len();
        self.bytes[len - at] ^= 1;
    }
}

/// A protocol state machine.
pub trait Machine {
    type Output;
    fn message(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Progress<Self::Output>, Fault>;
}

impl Machine for Keygen {
    type Output = KeygenOutput;
    fn message(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Progress<KeygenOutput>, Fault> {
        Keygen::message(self, from, bytes, &mut rng(1))
    }
}

impl Machine for Reshare {
    type Output = KeygenOutput;
    fn message(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Progress<KeygenOutput>, Fault> {
        Reshare::message(self, from, bytes)
    }
}

/// A signer that makes one presignature outside a batch, with its share. The native ECDSA engine cannot do that.
pub struct Signer<'a>(pub Offline, pub &'a KeyShare);

impl Machine for Signer<'_> {
    type Output = Presignature;
    fn message(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Progress<Presignature>, Fault> {
        self.0.message(self.1, from, bytes, &mut rng(1))
    }
}

pub fn to_packets(from: PartyIndex, outgoing: Vec<Outgoing>) -> impl Iterator<Item = Packet> {
    outgoing.into_iter().map(move |o| Packet { from, to: o.to, bytes: o.bytes })
}

/// Delivers all messages in an order derived from `seed`, passing each through `tamper`. A party stops after a fault.
pub fn run<M: Machine>(
    mut machines: BTreeMap<PartyIndex, M>,
    mut queue: Vec<Packet>,
    seed: u64,
    mut tamper: impl FnMut(&mut Packet),
) -> BTreeMap<PartyIndex, Result<M::Output, Fault>> {
    let mut order = rng(seed);
    let mut results = BTreeMap::new();
    while !queue.is_empty() {
        let mut packet = queue.swap_remove(order.random_range(0..queue.len()));
        tamper(&mut packet);
        let Some(machine) = machines.get_mut(&packet.to) else { continue };
        match machine.message(packet.from, &packet.bytes) {
            Ok(Progress::Wait(outgoing)) => queue.extend(to_packets(packet.to, outgoing)),
            Ok(Progress::Done(outgoing, output)) => {
                queue.extend(to_packets(packet.to, outgoing));
                machines.remove(&packet.to);
                results.insert(packet.to, Ok(output));
            }
            Err(fault) => {
                machines.remove(&packet.to);
                results.insert(packet.to, Err(fault));
            }
        }
    }
    results
}

/// The faults among the results of [`run`].
pub fn faults<T>(results: ByParty<Result<T, Fault>>) -> ByParty<Fault> {
    results.into_iter().filter_map(|(p, result)| Some((p, result.err()?))).collect()
}

/// A `tamper` for [`run`] that changes party 1's messages of one round.
pub fn from_1(round: u8, mut change: impl FnMut(&mut Packet)) -> impl FnMut(&mut Packet) {
    move |packet| {
        if packet.from == party(1) && !packet.is_setup() && packet.round() == round {
            change(packet);
        }
    }
}

pub fn keygen_session(engine: EcdsaEngine, scheme: Scheme, threshold: Threshold, seed: u64) -> SessionId {
    let parties: Vec<_> = threshold.parties().collect();
    SessionContext { engine, ..context(Protocol::Keygen, scheme, threshold, &parties, seed) }.id()
}

pub fn start_keygen(scheme: Scheme, threshold: Threshold, seed: u64) -> (ByParty<Keygen>, Vec<Packet>) {
    start_keygen_with(EcdsaEngine::Native, scheme, threshold, seed)
}

pub fn start_keygen_with(
    engine: EcdsaEngine,
    scheme: Scheme,
    threshold: Threshold,
    seed: u64,
) -> (ByParty<Keygen>, Vec<Packet>) {
    let session = keygen_session(engine, scheme, threshold, seed);
    let mut machines = BTreeMap::new();
    let mut queue = Vec::new();
    for p in threshold.parties() {
        let (machine, first) =
            Keygen::start(scheme, threshold, p, session, &mut rng(seed * 100 + u64::from(p.get()))).unwrap();
        queue.extend(to_packets(p, first));
        machines.insert(p, machine);
    }
    (machines, queue)
}

/// A key as its n running nodes hold it.
pub struct Key {
    pub record: KeyRecord,
    pub shares: ByParty<KeyShare>,
    /// The engine that the nodes' bundle selects.
    pub engine: EcdsaEngine,
    pub pairings: ByParty<Pairings>,
    /// Seeds the nonces of pairings, which must differ even between sessions with the same seed.
    pub handshakes: Cell<u64>,
}

pub fn make_key(scheme: Scheme, t: u32, n: u32, seed: u64) -> Key {
    make_key_with(EcdsaEngine::Native, scheme, t, n, seed)
}

pub fn make_key_with(engine: EcdsaEngine, scheme: Scheme, t: u32, n: u32, seed: u64) -> Key {
    let threshold = Threshold::new(t, n).unwrap();
    let (machines, queue) = start_keygen_with(engine, scheme, threshold, seed);
    Key { engine, ..Key::from_outputs(Epoch(1), run(machines, queue, seed, |_| {})) }
}

pub fn key_2_of_3(scheme: Scheme) -> Key {
    make_key(scheme, 2, 3, 11)
}

impl Key {
    /// The key at nodes that have just started, and use the native engine.
    pub fn new(record: KeyRecord, shares: ByParty<KeyShare>) -> Self {
        let pairings = shares.keys().map(|p| (*p, Pairings::default())).collect();
        Self { record, shares, engine: EcdsaEngine::Native, pairings, handshakes: Cell::new(0) }
    }

    /// Checks that all holders have finished with the same record, and reads their shares from the stored form.
    pub fn from_outputs(epoch: Epoch, outputs: ByParty<Result<KeygenOutput, Fault>>) -> Self {
        let mut records = Vec::new();
        let mut shares = BTreeMap::new();
        for (p, output) in outputs {
            let KeygenOutput { share, public_key, public_shares, chain_code, transcript } = output.unwrap();
            records.push(KeyRecord {
                cluster: ClusterId::parse("test").unwrap(),
                name: KeyName::parse("hot").unwrap(),
                tenant: Tenant::parse("acme").unwrap(),
                request_id: RequestId([7; 16]),
                scheme: share.scheme(),
                purpose: Purpose::Transaction,
                threshold: share.threshold(),
                epoch,
                participants: share.threshold().parties().map(node).collect(),
                public_key,
                public_shares,
                imported: false,
                chain_code,
                transcript,
            });
            shares.insert(p, KeyShare::from_bytes(&share.to_bytes().unwrap()).unwrap());
        }
        assert_eq!(records, vec![records[0].clone(); records[0].threshold.n().into()]);
        Self::new(records.remove(0), shares)
    }

    /// The key that signs at a path.
    pub fn child(&self, path: &DerivationPath) -> Vec<u8> {
        let KeyRecord { scheme, public_key, chain_code, .. } = &self.record;
        tally_mpc::derive(*scheme, public_key, chain_code, path).unwrap().public_key
    }

    pub fn signers(&self, members: &[u8]) -> SignerSet {
        let members: Vec<_> = members.iter().map(|i| party(*i)).collect();
        SignerSet::new(self.record.threshold, &members).unwrap()
    }

    pub fn session(&self, protocol: Protocol, members: &[u8], seed: u64) -> SessionId {
        let members: Vec<_> = members.iter().map(|i| party(*i)).collect();
        let context = context(protocol, self.record.scheme, self.record.threshold, &members, seed);
        SessionContext { engine: self.engine, ..context }.id()
    }
}

pub fn input(message: &[u8], path: &str) -> SignInput {
    let path = DerivationPath::parse(path).unwrap();
    SignInput { message: message.to_vec(), path, merkle_root: None, entropy: Digest([0x55; 32]) }
}
