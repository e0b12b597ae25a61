//! The sessions that the holders of a key run: presignatures, signatures and reshares.

use crate::harness::{ByParty, Key, Machine, Packet, Signer, node, party, rng, run, to_packets};
use rand::rngs::StdRng;
use rand_core::CryptoRng;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{EcdsaEngine, Epoch, PartyIndex, Threshold, UnixMillis};
use tally_mpc::fault::Misuse;
use tally_mpc::{
    BatchCombiner, BatchOffline, Fault, Handshake, KeyShare, Offline, Opening, Presignatures, Presigned, Progress,
    Protocol, Reshare, ResharePlan, Seed, SignInput, Signature, batch,
};

/// The clock stands still, so no pairing expires.
pub const NOW: UnixMillis = UnixMillis(1_800_000_000_000);

/// A signer that makes a batch of presignatures, with its share and its random generator.
pub struct BatchSigner<'a, R = StdRng>(pub BatchOffline, pub &'a KeyShare, pub R);

impl<R: CryptoRng> Machine for BatchSigner<'_, R> {
    type Output = Presignatures;
    fn message(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Progress<Presignatures>, Fault> {
        let Self(machine, share, rng) = self;
        let progress = machine.message(share, from, bytes, rng);
        if progress.is_err() {
            let again = machine.message(share, from, bytes, rng);
            assert_eq!(again.err(), Some(Fault::Caller { what: Misuse::Ended }), "a fault ends the whole batch");
        }
        progress
    }
}

/// The parameters of a session that makes presignatures.
#[derive(Clone, Copy)]
pub struct Batch<'a> {
    pub protocol: Protocol,
    pub members: &'a [u8],
    pub count: usize,
    pub seed: u64,
}

impl<'a> Batch<'a> {
    pub fn new(members: &'a [u8], count: usize, seed: u64) -> Self {
        Self { protocol: Protocol::Sign, members, count, seed }
    }

    pub fn for_pool(members: &'a [u8], count: usize, seed: u64) -> Self {
        Self { protocol: Protocol::Presign, members, count, seed }
    }
}

/// Gives each handshake its peers' offers.
pub fn exchange_offers(handshakes: &mut ByParty<Handshake>) {
    let parties: Vec<_> = handshakes.keys().copied().collect();
    for from in &parties {
        for to in parties.iter().filter(|to| *to != from) {
            let offer = handshakes[from].offer(*to);
            batch::receive_offer(handshakes.get_mut(to), *from, &offer).unwrap();
        }
    }
}

/// The seeds and openings that the signers send when they assign a pooled presignature to a request.
pub struct Openings {
    pub seeds: ByParty<Opening>,
    /// By receiver, and then by sender.
    pub nonces: ByParty<ByParty<Vec<u8>>>,
}

impl Openings {
    pub fn of(all: &ByParty<Presigned>) -> Self {
        let sent_to = |to: PartyIndex| {
            all.iter().filter(|(from, _)| **from != to).map(|(from, own)| (*from, own.nonce_opening(to))).collect()
        };
        let seeds = all.iter().map(|(p, own)| (*p, own.opening())).collect();
        Self { seeds, nonces: all.keys().map(|to| (*to, sent_to(*to))).collect() }
    }

    pub fn open(&self, all: ByParty<Presigned>) -> ByParty<Result<Presignatures, Fault>> {
        all.into_iter().map(|(p, own)| (p, own.open(&self.seeds, &self.nonces[&p]))).collect()
    }
}

impl Key {
    /// Begins the handshake of `me` with the other members.
    pub fn handshake(&self, me: u8, members: &[u8]) -> Handshake {
        let peers: ByParty<_> = members.iter().filter(|i| **i != me).map(|i| (party(*i), node(party(*i)))).collect();
        let me = party(me);
        let mut rng = rng(!self.handshakes.replace(self.handshakes.get() + 1));
        self.pairings[&me].handshake(&self.record.name, &node(me), peers.iter().map(|(p, n)| (*p, n)), NOW, &mut rng)
    }

    /// The members' handshakes after all offers. There are none unless the native ECDSA engine signs.
    pub fn handshakes(&self, members: &[u8]) -> ByParty<Handshake> {
        let is_native = self.engine.for_scheme(self.record.scheme) == Some(EcdsaEngine::Native);
        let mut all = members.iter().filter(|_| is_native).map(|i| (party(*i), self.handshake(*i, members))).collect();
        exchange_offers(&mut all);
        all
    }

    /// Sets up the members' missing pairings, so that their next session begins with round 1.
    pub fn pair(&self, members: &[u8]) {
        let mut all = self.handshakes(members);
        let mut rng = rng(self.handshakes.get());
        let setups: Vec<_> = all.iter().map(|(p, handshake)| (*p, handshake.setups(&mut rng).unwrap())).collect();
        for (from, bodies) in setups {
            bodies.iter().for_each(|(to, body)| all.get_mut(to).unwrap().receive_setup(from, body).unwrap());
        }
    }

    pub fn start_signer(
        &self,
        batch: Batch<'_>,
        me: PartyIndex,
        handshake: Option<Handshake>,
    ) -> Result<(BatchSigner<'_>, Vec<Packet>), Fault> {
        let Batch { protocol, members, count, seed } = batch;
        let share = &self.shares[&me];
        let mut rng = rng(seed * 1000 + u64::from(me.get()));
        let session = self.session(protocol, members, seed);
        let (machine, first) = BatchOffline::start(share, &self.signers(members), session, count, handshake, &mut rng)?;
        Ok((BatchSigner(machine, share, rng), to_packets(me, first).collect()))
    }

    pub fn start_batch(&self, batch: Batch<'_>) -> (ByParty<BatchSigner<'_>>, Vec<Packet>) {
        let mut handshakes = self.handshakes(batch.members);
        let mut machines = BTreeMap::new();
        let mut queue = Vec::new();
        for p in self.signers(batch.members).iter() {
            let (machine, first) = self.start_signer(batch, p, handshakes.remove(&p)).unwrap();
            queue.extend(first);
            machines.insert(p, machine);
        }
        (machines, queue)
    }

    /// Starts one presignature outside a batch.
    pub fn start_offline(&self, members: &[u8], seed: u64) -> (ByParty<Signer<'_>>, Vec<Packet>) {
        let signers = self.signers(members);
        let session = self.session(Protocol::Sign, members, seed);
        let mut machines = BTreeMap::new();
        let mut queue = Vec::new();
        for p in signers.iter() {
            let share = &self.shares[&p];
            let mut rng = rng(seed * 1000 + u64::from(p.get()));
            let (machine, first) = Offline::start(share, &signers, session, &mut rng).unwrap();
            queue.extend(to_packets(p, first));
            machines.insert(p, Signer(machine, share));
        }
        (machines, queue)
    }

    pub fn presign(&self, batch: Batch<'_>, tamper: impl FnMut(&mut Packet)) -> ByParty<Result<Presignatures, Fault>> {
        let (machines, queue) = self.start_batch(batch);
        run(machines, queue, batch.seed, tamper)
    }

    /// Makes one presignature for the pool.
    pub fn presigned(&self, members: &[u8], seed: u64, tamper: impl FnMut(&mut Packet)) -> ByParty<Presigned> {
        let mut seeds: ByParty<_> = members.iter().map(|i| (party(*i), Seed::random(&mut rng((*i).into())))).collect();
        let commitments: ByParty<_> = seeds.iter().map(|(p, seed)| (*p, vec![seed.commitment(*p)])).collect();
        let join = |(p, result): (_, Result<_, _>)| {
            let own = vec![seeds.remove(&p).unwrap()];
            (p, Presigned::from_batch(result.unwrap(), self.record.scheme, own, &commitments).unwrap().remove(0))
        };
        self.presign(Batch::for_pool(members, 1, seed), tamper).into_iter().map(join).collect()
    }

    /// Checks that all signers have the same binding, and computes their partial signatures.
    pub fn partials(
        &self,
        presignatures: ByParty<Result<Presignatures, Fault>>,
        inputs: &[SignInput],
    ) -> (ByParty<BatchCombiner>, ByParty<Vec<u8>>) {
        let bindings: BTreeSet<_> = presignatures.values().map(|own| own.as_ref().unwrap().binding()).collect();
        assert_eq!((bindings.len(), presignatures.len()), (1, self.record.threshold.t().into()));
        let partials = |(p, own): (_, Result<_, _>)| {
            let (combiner, bytes) =
                batch::partials(own.unwrap(), &self.shares[&p], &self.record.chain_code, inputs).unwrap();
            ((p, combiner), (p, bytes))
        };
        presignatures.into_iter().map(partials).collect()
    }

    /// Signs, and checks that all members combine the same signatures. Returns them with each member's partials.
    pub fn sign_with(
        &self,
        presignatures: ByParty<Result<Presignatures, Fault>>,
        inputs: &[SignInput],
    ) -> (Vec<Signature>, ByParty<Vec<u8>>) {
        let (combiners, partials) = self.partials(presignatures, inputs);
        let mut results = Vec::new();
        for (me, mut combiner) in combiners {
            let others = partials.iter().filter(|(from, _)| **from != me);
            results.extend(others.filter_map(|(from, bytes)| combiner.add(*from, bytes).unwrap()));
        }
        assert_eq!(results, vec![results[0].clone(); partials.len()]);
        (results.remove(0), partials)
    }

    /// Makes a presignature for one input, and signs with it.
    pub fn sign(&self, members: &[u8], input: &SignInput, seed: u64) -> (Signature, ByParty<Vec<u8>>) {
        let presignatures = self.presign(Batch::new(members, 1, seed), |_| {});
        let (signatures, partials) = self.sign_with(presignatures, std::slice::from_ref(input));
        (signatures[0], partials)
    }

    /// Starts all parties of a reshare, in the order of their indices. A dealer is (index in the session, old index).
    pub fn start_reshare(
        &self,
        to: Threshold,
        dealers: &[(u8, u8)],
        rng: &mut impl CryptoRng,
    ) -> (ByParty<Reshare>, Vec<Packet>) {
        let dealers: ByParty<_> = dealers.iter().map(|(now, old)| (party(*now), party(*old))).collect();
        let parties: BTreeSet<_> = to.parties().chain(dealers.keys().copied()).collect();
        let session = self.session(Protocol::Reshare, &[], 0);
        let plan = ResharePlan { from: self.record.clone(), to, dealers };
        let mut machines = BTreeMap::new();
        let mut queue = Vec::new();
        for me in parties {
            let share = plan.dealers.get(&me).map(|old| self.shares[old].bare());
            let (machine, first) = Reshare::start(plan.clone(), me, share.as_ref(), session, rng).unwrap();
            machines.extend(machine.map(|machine| (me, machine)));
            queue.extend(to_packets(me, first));
        }
        (machines, queue)
    }

    pub fn reshare(&self, (t, n): (u32, u32), dealers: &[(u8, u8)]) -> Self {
        let to = Threshold::new(t, n).unwrap();
        let Epoch(epoch) = self.record.epoch;
        let (machines, queue) = self.start_reshare(to, dealers, &mut rng(epoch.into()));
        let new = Self::from_outputs(Epoch(epoch + 1), run(machines, queue, 5, |_| {}));
        assert_eq!((&new.record.public_key, new.record.chain_code), (&self.record.public_key, self.record.chain_code));
        Self { engine: self.engine, ..new }
    }
}
