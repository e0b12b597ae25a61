//! A pairing (section 8.1): the base OTs of two running nodes, which all their presignatures extend.
//!
//! A pairing is never stored, copied or revived. A failed check of the extension tells the peer one bit of a secret
//! that the pairing keeps, so the first failure destroys the pairing. A restart does too. Secrecy therefore does not
//! depend on any write to the disk.

mod handshake;
mod table;

pub use handshake::{Handshake, OFFER_BYTES, Paired};
pub use table::Pairings;

use crate::base_ot::{AliceSeeds, BobSeeds, Directions, PeerPoints, Pending};
use crate::block::Column;
use crate::check::{Abort, Check};
use crate::curve::{random_bytes, reduce};
use crate::extension::{self, AliceOts, BobOts, ExtensionId};
use crate::secrets::declassify;
use crate::wire::{Body, Reader, body};
use k256::Scalar;
use parking_lot::Mutex;
use rand_core::CryptoRng;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, NodeName, PartyIndex};
use zeroize::Zeroizing;

/// One end of a pairing: a node's name and its nonce.
#[derive(Clone, Copy)]
pub(crate) struct End<'a> {
    pub(crate) name: &'a NodeName,
    pub(crate) nonce: &'a [u8; 32],
}

/// This node's side of a pairing.
pub(crate) struct Pairing {
    /// p of section 8.1.
    context: Digest,
    directions: Directions,
    /// Whether this node's name is the lower one. Its values then come first in the hashes of both.
    is_lower: bool,
    /// Set to make the table replace this node's nonce, and with it every pairing that was made with that nonce.
    is_retired: Arc<AtomicBool>,
    pub(crate) state: Mutex<State>,
}

/// The progress of a pairing. It only moves forward, and `setup` is the body that this node sends to its peer.
pub(crate) enum State {
    New,
    Sent { setup: Body, secrets: Box<Pending> },
    Ready { setup: Body, secrets: Box<Secrets> },
    Destroyed,
}

/// The ID and the secrets of a complete pairing.
pub(crate) struct Secrets {
    pub(crate) id: Digest,
    pub(crate) alice: AliceSeeds,
    pub(crate) bob: BobSeeds,
    /// z of section 8.1.
    pub(crate) zero: Zeroizing<[u8; 32]>,
}

/// The values that a signer derives from a pairing for round 1 of a presignature.
pub(crate) struct Begun {
    pub(crate) id: Digest,
    pub(crate) ots: Box<BobOts>,
    pub(crate) extension: Vec<u8>,
    /// This pair's term in the signer's share of zero. The peer has its negative.
    pub(crate) zero_share: Scalar,
}

impl Pairing {
    pub(crate) fn new(own: End<'_>, peer: End<'_>, is_retired: Arc<AtomicBool>) -> Self {
        let is_lower = own.name.as_str() < peer.name.as_str();
        let add = |hash: TaggedHash, end: End<'_>| hash.field(end.name.as_str().as_bytes()).field(end.nonce);
        let ends = if is_lower { [own, peer] } else { [peer, own] };
        let context = ends.into_iter().fold(TaggedHash::new("tally/v1/ecdsa/pairing"), add).finish();

        // d(Bob) names a direction after the node that is Bob in it, so both nodes compute the same two IDs.
        let direction = |bob: End<'_>| {
            let hash = TaggedHash::new("tally/v1/ecdsa/pairing/direction").field(&context.0);
            hash.field(bob.name.as_str().as_bytes()).finish()
        };
        let directions = Directions { as_alice: direction(peer), as_bob: direction(own) };

        Self { context, directions, is_lower, is_retired, state: Mutex::new(State::New) }
    }

    /// This node's setup. The first caller draws it, and concurrent sessions get the same bytes.
    pub(crate) fn setup<R: CryptoRng + ?Sized>(&self, peer: PartyIndex, rng: &mut R) -> Result<Body, Abort> {
        let mut state = self.state.lock();
        match &*state {
            State::New => {
                let (secrets, points) = Pending::draw(&self.directions, rng)?;
                let setup = body(&[&points, &random_bytes::<32, R>(rng)]);
                *state = State::Sent { setup: body(&[&setup]), secrets };
                Ok(setup)
            }
            State::Sent { setup, .. } | State::Ready { setup, .. } => Ok(body(&[setup])),
            State::Destroyed => Err(Check::PairingAlive.failed(peer)),
        }
    }

    /// Completes the pairing with the peer's setup, unless a concurrent session has done so. Returns the pairing's ID.
    pub(crate) fn complete(&self, peer: PartyIndex, peer_setup: &[u8]) -> Result<Digest, Abort> {
        let mut state = self.state.lock();
        let id = |setup: &[u8]| {
            let id = self.hash_both(TaggedHash::new("tally/v1/ecdsa/pairing/id"), setup, peer_setup);
            Digest(id.0.map(declassify))
        };

        match &mut *state {
            State::New => Err(Abort::Misuse),
            State::Sent { setup, secrets: pending } => {
                let (points, peer_zero) = Reader::whole(peer, peer_setup, |reader| {
                    Ok((PeerPoints::read(reader, peer, &self.directions)?, reader.bytes::<32>()?))
                })?;

                // z is the secret from which both nodes derive their shares of zero.
                let own_zero = setup.last_chunk::<32>().ok_or(Abort::Misuse)?;
                let zero = self.hash_both(TaggedHash::new("tally/v1/ecdsa/pairing/zero"), own_zero, peer_zero);

                let alice = pending.alice_seeds(&self.directions, &points);
                let bob = pending.bob_seeds(&self.directions, &points);

                // Replacing the state drops `pending`, which wipes a and the y_i.
                let id = id(setup);
                let secrets = Box::new(Secrets { id, alice, bob, zero: Zeroizing::new(zero.0) });
                *state = State::Ready { setup: std::mem::take(setup), secrets };
                Ok(id)
            }
            State::Ready { setup, secrets } => {
                // The ID hashes both setups, so an equal ID means that the peer has sent the same setup again.
                let is_same = Check::PairingSetup.require_public(peer, id(setup) == secrets.id);
                is_same.inspect_err(|_| self.retire()).map(|()| secrets.id)
            }
            State::Destroyed => Err(Check::PairingAlive.failed(peer)),
        }
    }

    /// Begins a presignature as Bob, with the random column `x`.
    pub(crate) fn begin(&self, session: &Digest, me: PartyIndex, peer: PartyIndex, x: Column) -> Result<Begun, Abort> {
        let state = self.state.lock();
        let secrets = state.secrets(peer)?;

        let (ots, extension) = extension::extend(&ExtensionId::new(session, &secrets.id, me, peer), &secrets.bob, x);

        // The signer with the lower index adds this term and the other subtracts it (section 8.4).
        let term =
            reduce(TaggedHash::new("tally/v1/ecdsa/zero-share").field(&*secrets.zero).field(&session.0).finish().0);

        Ok(Begun { id: secrets.id, ots, extension, zero_share: if me.cmp(&peer).is_lt() { term } else { -term } })
    }

    /// Checks the peer's extension as Alice.
    ///
    /// INVARIANT: the lock is held from the question whether the pairing is alive until a failure has destroyed it.
    /// Parallel sessions therefore cannot each test a guess about Δ (sections 8.1 and 11).
    pub(crate) fn receive_extension(
        &self,
        session: &Digest,
        (me, peer): (PartyIndex, PartyIndex),
        peer_id: &[u8; 32],
        message: &extension::Message<'_>,
    ) -> Result<AliceOts, Abort> {
        let mut state = self.state.lock();
        let secrets = state.secrets(peer)?;

        // With different pairings the extension would fail, and an honest peer would be blamed.
        Check::PairingId.require_public(peer, secrets.id.0 == *peer_id).inspect_err(|_| self.retire())?;

        let id = ExtensionId::new(session, &secrets.id, peer, me);
        extension::receive(&id, &secrets.alice, peer, message).inspect_err(|_| self.destroy_locked(&mut state))
    }

    /// Wipes the secrets. Sessions that still hold the pairing cannot use it any more.
    pub(crate) fn destroy(&self) {
        self.destroy_locked(&mut self.state.lock());
    }

    fn destroy_locked(&self, state: &mut State) {
        *state = State::Destroyed;
        self.retire();
    }

    /// Makes later sessions use a new nonce. Sessions that already hold the pairing can continue.
    fn retire(&self) {
        self.is_retired.store(true, Ordering::SeqCst);
    }

    fn hash_both(&self, hash: TaggedHash, own: &[u8], peer: &[u8]) -> Digest {
        let (lower, upper) = if self.is_lower { (own, peer) } else { (peer, own) };
        hash.field(&self.context.0).field(lower).field(upper).finish()
    }
}

impl State {
    fn secrets(&self, peer: PartyIndex) -> Result<&Secrets, Abort> {
        match self {
            Self::Ready { secrets, .. } => Ok(secrets),
            Self::Destroyed => Err(Check::PairingAlive.failed(peer)),
            Self::New | Self::Sent { .. } => Err(Abort::Misuse),
        }
    }
}
