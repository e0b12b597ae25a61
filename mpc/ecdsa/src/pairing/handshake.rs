//! How the signers of one session agree on their pairings (section 8.1).
//!
//! ```text
//! offers -> the same pairing in both? -> yes: use it
//!                                     -> no:  exchange setups
//! ```

use super::table::Generation;
use super::{End, Pairing};
use crate::check::{Abort, Check};
use crate::secrets::on_wiped_stack;
use crate::wire::{Reader, Sent};
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::{Digest, NodeName, PartyIndex};

/// The length of an offer: a nonce and the ID of a pairing.
pub const OFFER_BYTES: usize = 64;

/// One session's progress towards a pairing with each of its peers.
pub struct Handshake {
    me: NodeName,
    peers: BTreeMap<PartyIndex, Peer>,
}

struct Peer {
    name: NodeName,
    generation: Arc<Generation>,
    /// The pairing that this node's offer names. It stays fixed, so that both nodes decide from the same two offers.
    offered: Option<(Digest, Arc<Pairing>)>,
    stage: Stage,
}

enum Stage {
    AwaitingOffer,
    AwaitingSetup(Arc<Pairing>),
    Paired(Arc<Pairing>),
}

/// A pairing with each peer of a session.
pub struct Paired(pub(crate) BTreeMap<PartyIndex, Arc<Pairing>>);

impl Handshake {
    pub(super) fn new(me: NodeName, peers: impl Iterator<Item = (PartyIndex, NodeName, Arc<Generation>)>) -> Self {
        let peer = |(party, name, generation): (_, _, Arc<Generation>)| {
            (party, Peer { name, offered: generation.current(), generation, stage: Stage::AwaitingOffer })
        };
        Self { me, peers: peers.map(peer).collect() }
    }

    /// This node's offer to a peer, which travels with the session's first message. Empty for another party.
    pub fn offer(&self, to: PartyIndex) -> Vec<u8> {
        let offer =
            |peer: &Peer| [peer.generation.nonce, peer.offered.as_ref().map_or([0; 32], |(id, _)| id.0)].concat();
        self.peers.get(&to).map(offer).unwrap_or_default()
    }

    /// Takes a peer's offer. This does no arithmetic.
    ///
    /// # Errors
    /// [`Check::Encoding`], also for a second offer; [`Check::PairingRate`].
    pub fn receive_offer(&mut self, from: PartyIndex, offer: &[u8]) -> Result<(), Abort> {
        let peer = self.peers.get_mut(&from).ok_or(Abort::Misuse)?;
        if !matches!(peer.stage, Stage::AwaitingOffer) {
            return Err(Check::Encoding.failed(from));
        }

        let (nonce, id) = Reader::whole(from, offer, |reader| Ok((reader.bytes()?, reader.bytes::<32>()?)))?;

        peer.stage = match &peer.offered {
            Some((own_id, pairing)) if own_id.0 == *id => Stage::Paired(pairing.clone()),
            Some(_) | None => {
                let end = End { name: &peer.name, nonce };
                Stage::AwaitingSetup(peer.generation.pairing(&self.me, (from, end))?)
            }
        };
        Ok(())
    }

    /// The setups for the peers that need one. Call this once, after all offers have arrived.
    ///
    /// # Errors
    /// [`Check::PairingAlive`]; [`Abort::Misuse`] if an offer is missing.
    pub fn setups<R: CryptoRng + ?Sized>(&self, rng: &mut R) -> Result<Sent, Abort> {
        let mut setups = Sent::new();
        for (party, peer) in &self.peers {
            match &peer.stage {
                Stage::AwaitingOffer => return Err(Abort::Misuse),
                Stage::AwaitingSetup(pairing) => {
                    _ = setups.insert(*party, on_wiped_stack(|| pairing.setup(*party, rng))?)
                }
                Stage::Paired(_) => {}
            }
        }
        Ok(setups)
    }

    /// Takes a peer's setup.
    ///
    /// # Errors
    /// [`Check::Encoding`], also for a setup that is not expected; [`Check::BaseOtPoint`], [`Check::PairingSetup`],
    /// [`Check::PairingAlive`].
    pub fn receive_setup(&mut self, from: PartyIndex, setup: &[u8]) -> Result<(), Abort> {
        let peer = self.peers.get_mut(&from).ok_or(Abort::Misuse)?;
        let Stage::AwaitingSetup(pairing) = &peer.stage else { return Err(Check::Encoding.failed(from)) };

        // Later offers name the pairing only after the peer's setup has passed its checks.
        let id = on_wiped_stack(|| pairing.complete(from, setup))?;
        peer.generation.set_current(id, pairing.clone());

        peer.stage = Stage::Paired(pairing.clone());
        Ok(())
    }

    /// The peers with which there is no pairing yet.
    pub fn missing(&self) -> Vec<PartyIndex> {
        self.peers.iter().filter(|(_, peer)| peer.pairing().is_none()).map(|(party, _)| *party).collect()
    }

    /// The pairings, once none is missing.
    pub fn paired(&self) -> Option<Paired> {
        let pairings = self.peers.iter().map(|(party, peer)| Some((*party, peer.pairing()?.clone())));
        pairings.collect::<Option<_>>().map(Paired)
    }
}

impl Peer {
    fn pairing(&self) -> Option<&Arc<Pairing>> {
        match &self.stage {
            Stage::Paired(pairing) => Some(pairing),
            Stage::AwaitingOffer | Stage::AwaitingSetup(_) => None,
        }
    }
}

impl Paired {
    /// The peers, in ascending order.
    pub fn peers(&self) -> impl Iterator<Item = PartyIndex> {
        self.0.keys().copied()
    }
}
