//! Runs the parties of a protocol in one thread, and lets a test change their states and messages between the rounds.

use crate::base_ot::{AliceSeeds, BobSeeds};
use crate::block::{BASE_OTS, Block};
use crate::curve::{encode_point, random_bytes, random_scalar, times_generator};
use crate::keygen::{self, AwaitingCommitments};
use crate::pairing::{End, Pairing, Secrets, State};
use crate::presign::{self, AwaitingExtensions, AwaitingProducts, Presignature, Request, Signer};
use crate::{Abort, Body, Handshake, Hidden, Opened, Paired, Pairings, Received, Sent, Share};
use k256::{ProjectivePoint, Scalar};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_domain::{Digest, KeyName, NodeName, PartyIndex, Threshold, UnixMillis};

/// The honest party whose verdict a test examines.
pub const VICTIM: u8 = 1;
/// The second honest party, in tests with three.
pub const BYSTANDER: u8 = 2;
pub const CHEATER: u8 = 3;

pub const SESSION: Digest = Digest([0x51; 32]);
pub const NOW: u64 = 1_800_000_000_000;

/// Where the fields of a presignature's round 2 begin (section 8.4). The matrix M comes first.
pub mod offsets {
    pub const ETA: usize = 512 * 3 * 32;
    pub const PK: usize = ETA + 64;
    pub const GAMMA_V: usize = PK + 33;
    pub const PSI: usize = GAMMA_V + 33;
    pub const OPENING: usize = PSI + 32;
    pub const GAMMA_U: usize = OPENING + 65;
}

pub fn party(index: u8) -> PartyIndex {
    PartyIndex::new(index).unwrap()
}

pub fn name(index: u8) -> NodeName {
    NodeName::parse(&format!("node-{index}")).unwrap()
}

pub fn rng(seed: u64) -> StdRng {
    StdRng::seed_from_u64(seed)
}

pub fn random_block(rng: &mut StdRng) -> Block {
    Block::from_le_bytes(random_bytes(rng))
}

/// The parties' states after a round, and the bodies that each has sent in it.
pub struct Round<S> {
    pub states: BTreeMap<u8, S>,
    pub sent: BTreeMap<u8, Sent>,
}

impl<S> FromIterator<(u8, (S, Sent))> for Round<S> {
    fn from_iter<I: IntoIterator<Item = (u8, (S, Sent))>>(parties: I) -> Self {
        let (states, sent) = parties.into_iter().map(|(index, (state, sent))| ((index, state), (index, sent))).unzip();
        Self { states, sent }
    }
}

impl<S> Round<S> {
    pub fn state(&mut self, index: u8) -> &mut S {
        self.states.get_mut(&index).unwrap()
    }

    pub fn body(&mut self, from: u8, to: u8) -> &mut Body {
        self.sent.get_mut(&from).unwrap().get_mut(&party(to)).unwrap()
    }

    /// Overwrites a field of the cheater's body for the victim.
    pub fn forge(&mut self, offset: usize, field: &[u8]) {
        self.body(CHEATER, VICTIM)[offset..][..field.len()].copy_from_slice(field);
    }

    pub fn received(&self, to: u8) -> Received<'_> {
        self.sent.iter().filter_map(|(from, sent)| Some((party(*from), sent.get(&party(to))?.as_slice()))).collect()
    }

    /// Runs the next step at one party.
    pub fn at<T>(&mut self, index: u8, step: impl FnOnce(S, &Received<'_>) -> T) -> T {
        let state = self.states.remove(&index).unwrap();
        step(state, &self.received(index))
    }

    /// Runs the next step at every party, at the victim first.
    pub fn next<T>(mut self, step: impl Fn(S, &Received<'_>) -> Result<(T, Sent), Abort>) -> Result<Round<T>, Abort> {
        let parties: Vec<u8> = self.states.keys().copied().collect();
        parties.into_iter().map(|index| Ok((index, self.at(index, &step)?))).collect()
    }

    /// Runs the last step at every party.
    pub fn end<T>(self, step: impl Fn(S, &Received<'_>) -> Result<T, Abort>) -> Result<Vec<T>, Abort> {
        Ok(self.next(|state, received| Ok((step(state, received)?, Sent::new())))?.states.into_values().collect())
    }
}

impl Round<AwaitingProducts> {
    /// Finishes a presignature for a pool. The bodies of the result are the openings.
    pub fn hide(self) -> Result<Round<Box<Hidden>>, Abort> {
        self.next(|state, received| {
            let Presignature::Hidden(hidden) = state.finish(received)? else { panic!("it was opened early") };
            let openings = received.keys().map(|peer| (*peer, Body::new(hidden.opening(*peer)))).collect();
            Ok((hidden, openings))
        })
    }

    /// Finishes and opens the presignature at one party. The peers' openings are taken from their states, so a cheater
    /// does not have to pass its own checks.
    pub fn open_at(&mut self, index: u8) -> Result<Box<Opened>, Abort> {
        let state = &self.states[&index].state;
        let opening = |peer: &PartyIndex| (*peer, *self.states[&peer.get()].state.peers[&party(index)].opening);
        let openings: BTreeMap<_, _> = state.peers.keys().map(opening).collect();
        let state = copy(&self.states[&index]);
        match state.finish(&self.received(index))? {
            Presignature::Opened(opened) => Ok(opened),
            Presignature::Hidden(hidden) => hidden.open(&openings.iter().map(|(peer, b)| (*peer, &b[..])).collect()),
        }
    }
}

/// A second signer in the same state, which the engine does not allow.
pub fn copy(signer: &AwaitingProducts) -> AwaitingProducts {
    use crate::extension::{BobOts, Rows};
    use crate::presign::{Own, Peer, State};
    let State { session, me, request, public_key, ref own, ref peers } = signer.state;
    let copy_peer = |peer: &Peer| {
        let rows = Rows { transcript: peer.ots.rows.transcript, rows: peer.ots.rows.rows.clone() };
        let pairing = peer.pairing.clone();
        let ots = Box::new(BobOts { x: peer.ots.x, rows });
        let chi = peer.chi.clone();
        let mask = peer.mask.clone();
        let c = peer.c.clone();
        let opening = peer.opening.clone();
        Box::new(Peer { pairing, ots, chi, mask, c, opening })
    };
    let peers = peers.iter().map(|(party, peer)| (*party, copy_peer(peer))).collect();
    let state = State { session, me, request, public_key, own: Box::new(Own { ..**own }), peers };
    AwaitingProducts { state, commitments: signer.commitments.clone() }
}

/// Round 1 of a key generation.
pub fn start_keygen(t: u32, n: u32, seed: u64) -> Round<AwaitingCommitments> {
    let threshold = Threshold::new(t, n).unwrap();
    let rng = &mut rng(seed);
    threshold.parties().map(|me| (me.get(), keygen::start(SESSION, threshold, me, rng))).collect()
}

/// What has become of a pairing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Kept,
    /// New sessions get a new nonce, and running sessions continue.
    Retired,
    /// Retired, and its secrets are wiped.
    Destroyed,
}

/// The signers of one key.
pub struct Signers {
    pub public_key: [u8; 33],
    pub shares: BTreeMap<u8, Share>,
    pub paired: BTreeMap<u8, Paired>,
    pub is_retired: BTreeMap<(u8, u8), Arc<AtomicBool>>,
}

impl Signers {
    /// Deals a key and the seeds of all pairings. The first and the last bit of every Δ are set.
    pub fn dealt(indices: &[u8]) -> Self {
        let rng = &mut rng(1);
        let polynomial: Vec<Scalar> = indices.iter().map(|_| random_scalar(rng)).collect();
        let value = |x: u8| polynomial.iter().rev().fold(Scalar::ZERO, |sum, a| sum * Scalar::from(u32::from(x)) + a);
        let mut this = Self {
            public_key: encode_point(&times_generator(&value(0))),
            shares: indices.iter().map(|index| (*index, Share::new(value(*index)))).collect(),
            paired: indices.iter().map(|index| (*index, Paired(BTreeMap::new()))).collect(),
            is_retired: BTreeMap::new(),
        };
        for (position, lower) in indices.iter().enumerate() {
            for upper in &indices[position + 1..] {
                let id = Digest(random_bytes(rng));
                let zero = random_bytes(rng);
                let (lower_alice, upper_bob) = deal_seeds(rng);
                let (upper_alice, lower_bob) = deal_seeds(rng);
                this.pair(*lower, *upper, Secrets { id, alice: lower_alice, bob: lower_bob, zero: zero.into() });
                this.pair(*upper, *lower, Secrets { id, alice: upper_alice, bob: upper_bob, zero: zero.into() });
            }
        }
        this
    }

    fn pair(&mut self, me: u8, peer: u8, secrets: Secrets) {
        let is_retired = self.is_retired.entry((me, peer)).or_default().clone();
        let own = End { name: &name(me), nonce: &[0; 32] };
        let other = End { name: &name(peer), nonce: &[0; 32] };
        let pairing = Pairing::new(own, other, is_retired);
        *pairing.state.lock() = State::Ready { setup: Body::default(), secrets: Box::new(secrets) };
        self.paired.get_mut(&me).unwrap().0.insert(party(peer), Arc::new(pairing));
    }

    pub fn pairing(&self, me: u8, peer: u8) -> &Pairing {
        &self.paired[&me].0[&party(peer)]
    }

    pub fn fate(&self, me: u8, peer: u8) -> Fate {
        let is_destroyed = matches!(*self.pairing(me, peer).state.lock(), State::Destroyed);
        match (self.is_retired[&(me, peer)].load(Ordering::SeqCst), is_destroyed) {
            (false, false) => Fate::Kept,
            (true, false) => Fate::Retired,
            (true, true) => Fate::Destroyed,
            (false, true) => panic!("the nonce of a destroyed pairing is still in use"),
        }
    }

    pub fn signer(&self, me: u8, session: Digest, request: Request) -> Signer<'_> {
        let share = &self.shares[&me];
        let paired = &self.paired[&me];
        Signer { session, me: party(me), share, public_key: &self.public_key, paired, request }
    }

    /// Round 1 of a presignature.
    pub fn start_session(&self, session: Digest, request: Request, seed: u64) -> Round<AwaitingExtensions> {
        let rng = &mut rng(seed);
        self.shares.keys().map(|me| (*me, presign::start(&self.signer(*me, session, request), rng).unwrap())).collect()
    }

    pub fn start(&self, request: Request) -> Round<AwaitingExtensions> {
        self.start_session(SESSION, request, 2)
    }
}

fn deal_seeds(rng: &mut StdRng) -> (AliceSeeds, BobSeeds) {
    let delta = random_block(rng) | 1 | 1 << 127;
    let pairs: Vec<[Block; 2]> = (0..BASE_OTS).map(|_| [random_block(rng), random_block(rng)]).collect();
    let seeds = pairs.iter().enumerate().map(|(i, pair)| pair[usize::from(delta >> i & 1 == 1)]).collect();
    (AliceSeeds { delta, seeds }, BobSeeds(pairs))
}

/// Reads the secrets of a complete pairing.
pub fn with_secrets<T>(pairing: &Pairing, read: impl FnOnce(&Secrets) -> T) -> T {
    let State::Ready { secrets, .. } = &*pairing.state.lock() else { panic!("the pairing is not ready") };
    read(secrets)
}

/// An offer that names no pairing.
pub fn offer(nonce: u8) -> Vec<u8> {
    [[nonce; 32], [0; 32]].concat()
}

/// A valid setup that takes no time to make: every point is the generator.
pub fn simple_setup() -> Vec<u8> {
    [encode_point(&ProjectivePoint::GENERATOR).repeat(257), vec![0; 32]].concat()
}

/// A running node, which has one peer.
pub struct Node {
    pub me: u8,
    pub peer: u8,
    pub table: Pairings,
    pub rng: StdRng,
}

impl Node {
    pub fn new(me: u8, peer: u8, seed: u64) -> Self {
        Self { me, peer, table: Pairings::default(), rng: rng(seed) }
    }

    pub fn handshake_at(&mut self, key: &str, now: u64) -> Handshake {
        let key = KeyName::parse(key).unwrap();
        let peers = [(party(self.peer), &name(self.peer))];
        self.table.handshake(&key, &name(self.me), peers, UnixMillis(now), &mut self.rng)
    }

    pub fn handshake(&mut self) -> Handshake {
        self.handshake_at("key", NOW)
    }

    /// The offer that a new session would send.
    pub fn offer(&mut self) -> Vec<u8> {
        self.handshake().offer(party(self.peer))
    }

    pub fn nonce(&mut self) -> Vec<u8> {
        self.offer()[..32].to_vec()
    }

    /// Begins a session with a peer that offers `offer`. Returns the setup for the peer, if it needs one.
    pub fn answer(&mut self, offer: &[u8]) -> (Handshake, Option<Body>) {
        let mut handshake = self.handshake();
        handshake.receive_offer(party(self.peer), offer).unwrap();
        let setup = handshake.setups(&mut self.rng).unwrap().remove(&party(self.peer));
        (handshake, setup)
    }

    /// Runs the handshake of one session at both nodes.
    pub fn pair_with(&mut self, other: &mut Self) -> [Paired; 2] {
        let offers = (self.offer(), other.offer());
        let (mut own, own_setup) = self.answer(&offers.1);
        let (mut others, other_setup) = other.answer(&offers.0);
        assert_eq!(own_setup.is_some(), other_setup.is_some(), "only one node waits for a setup");
        if let Some((own_setup, other_setup)) = own_setup.zip(other_setup) {
            own.receive_setup(party(other.me), &other_setup).unwrap();
            others.receive_setup(party(self.me), &own_setup).unwrap();
        }
        [own, others].map(|handshake| handshake.paired().unwrap())
    }
}
