//! The two rounds of a presignature (section 8.4): Protocol 3.6 of DKLs23, up to the point where it needs the message.
//!
//! ```text
//! start -> AwaitingExtensions -> AwaitingProducts -> Hidden -> Opened
//! ```
//!
//! | function | step of Protocol 3.6 |
//! |---|---|
//! | [`start`] | 5 and 6, and `sk_i` of step 7 |
//! | [`AwaitingExtensions::multiply`] | 7 |
//! | [`AwaitingProducts::finish`] | 8: the checks of `pk_j`, and `u_i` and `v_i` |
//! | [`Hidden::open`], or `finish` for a fixed request | 8: the checks of `R_j`, and R |
//!
//! The paper writes `r_i` for `k_i`. Its values c and d have the superscripts u and v in place of the indices 0 and 1.
//! Each step after `start` takes its state by value, so it cannot run twice with the same secrets (invariant 6).

use crate::check::{Abort, Check};
use crate::curve::{decode_point, encode_point, encode_scalar, random_bytes, random_scalar, reduce, times_generator};
use crate::extension::{self, BobOts};
use crate::opening::{self, Hidden, HiddenPeer, OPENING_BYTES, Opened, Opening, Shares};
use crate::pairing::{Paired, Pairing};
use crate::secrets::on_wiped_stack;
use crate::share::{Share, lagrange};
use crate::vole::{self, Products};
use crate::wire::{Reader, Received, Sent, body};
use k256::{ProjectivePoint, Scalar};
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use std::sync::Arc;
use subtle::ConstantTimeEq as _;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, PartyIndex};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// Whether the request that a presignature will serve is known when it is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// The session ID covers the request. The openings travel with round 2, as in the published protocol.
    Fixed,
    /// The presignature is for a pool. Its nonce point stays hidden until it is assigned to a request.
    Later,
}

/// One signer's inputs to a presignature.
pub struct Signer<'a> {
    /// An ID that contains a fresh nonce of this signer, and is used for no other presignature.
    pub session: Digest,
    pub me: PartyIndex,
    pub share: &'a Share,
    /// The root public key, as a compressed point.
    pub public_key: &'a [u8],
    /// The pairings with exactly the other signers.
    pub paired: &'a Paired,
    pub request: Request,
}

/// A finished presignature.
pub enum Presignature {
    /// The result for [`Request::Fixed`].
    Opened(Box<Opened>),
    /// The result for [`Request::Later`].
    Hidden(Box<Hidden>),
}

/// A signer that has sent round 1.
pub struct AwaitingExtensions(pub(crate) State);

/// A signer that has sent round 2.
pub struct AwaitingProducts {
    pub(crate) state: State,
    /// Each signer's commitment to its nonce point.
    pub(crate) commitments: BTreeMap<PartyIndex, Digest>,
}

pub(crate) struct State {
    pub(crate) session: Digest,
    pub(crate) me: PartyIndex,
    pub(crate) request: Request,
    pub(crate) public_key: ProjectivePoint,
    pub(crate) own: Box<Own>,
    /// Boxed, because a map moves its values without wiping them.
    pub(crate) peers: BTreeMap<PartyIndex, Box<Peer>>,
}

/// A signer's secrets. The names are those of section 8.4.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct Own {
    /// The share of the nonce.
    pub(crate) k: Scalar,
    /// The share of the mask, which hides the nonce and the private key in the partial signatures.
    pub(crate) phi: Scalar,
    /// The salt of the commitment to `big_r`.
    pub(crate) salt: [u8; 32],
    /// The additive share of the private key for this presignature.
    pub(crate) sk: Scalar,
    /// `k·G`, which stays secret until the opening.
    pub(crate) big_r: ProjectivePoint,
    /// `sk·G`.
    pub(crate) pk: ProjectivePoint,
}

/// A signer's secrets for one peer.
pub(crate) struct Peer {
    pub(crate) pairing: Arc<Pairing>,
    /// The OTs in which this signer is Bob.
    pub(crate) ots: Box<BobOts>,
    /// χ_ij, the random scalar that those OTs give.
    pub(crate) chi: Zeroizing<Scalar>,
    /// The mask for the multiplication in which this signer is Alice.
    pub(crate) mask: Zeroizing<Scalar>,
    /// Its shares from that multiplication. They are zero until round 2.
    pub(crate) c: Zeroizing<Products>,
    /// Its opening for this peer. It is zero until round 2.
    pub(crate) opening: Zeroizing<[u8; OPENING_BYTES]>,
}

/// A peer's message of round 2.
struct Round2<'a> {
    product: vole::Message<'a>,
    pk: ProjectivePoint,
    gamma_v: ProjectivePoint,
    psi: Scalar,
    opening: Option<Opening<'a>>,
}

/// Draws all randomness of a presignature, and returns the bodies of round 1.
///
/// # Errors
/// [`Check::PairingAlive`]; [`Abort::Misuse`] for an invalid public key, or if the signer is among its own peers.
pub fn start<R: CryptoRng + ?Sized>(signer: &Signer<'_>, rng: &mut R) -> Result<(AwaitingExtensions, Sent), Abort> {
    on_wiped_stack(|| {
        let Signer { session, me, share, public_key, paired, request } = *signer;
        let public_key = public_key.try_into().ok().and_then(decode_point).ok_or(Abort::Misuse)?;

        // The order of all draws is part of the specification (section 3).
        let k = signer.nonce(0, rng);
        let phi = signer.nonce(1, rng);
        let salt = random_bytes(rng);

        // Round 1 carries only a commitment to R_i = k_i·G, so no signer can choose its point after seeing another's.
        let big_r = times_generator(&k);
        let commitment = opening::commitment(&session, me, &encode_point(&big_r), &salt);

        // sk_i is λ_i·share_i plus a share of zero, to which each pairing adds one term.
        let mut sk = lagrange(me, paired.peers()).ok_or(Abort::Misuse)? * **share.0;
        let mut peers = BTreeMap::new();
        let mut sent = Sent::new();

        // This signer is Bob towards each peer. The body is: id of the pairing ‖ commitment_i ‖ extension.
        for (party, pairing) in &paired.0 {
            let begun = pairing.begin(&session, me, *party, extension::column(&random_bytes(rng)))?;
            sk += begun.zero_share;
            sent.insert(*party, body(&[&begun.id.0, &commitment.0, &begun.extension]));

            let peer = Peer {
                pairing: pairing.clone(),
                chi: Zeroizing::new(vole::bob_scalar(&begun.ots)),
                ots: begun.ots,
                mask: Zeroizing::new(random_scalar(rng)),
                c: Zeroizing::default(),
                opening: Zeroizing::new([0; OPENING_BYTES]),
            };
            peers.insert(*party, Box::new(peer));
        }

        // pk_i = sk_i·G can be computed only now, when sk_i has all its terms.
        let own = Box::new(Own { k, phi, salt, sk, big_r, pk: times_generator(&sk) });
        Ok((AwaitingExtensions(State { session, me, request, public_key, own, peers }), sent))
    })
}

impl Signer<'_> {
    /// Draws k or φ. With the share and the session ID in the hash, a weak generator alone does not let those who see
    /// only signatures predict a nonce.
    fn nonce<R: CryptoRng + ?Sized>(&self, index: u8, rng: &mut R) -> Scalar {
        let hash = TaggedHash::new("tally/v1/ecdsa/nonce").field(&random_bytes::<32, R>(rng));
        reduce(hash.field(&encode_scalar(&self.share.0)).field(&self.session.0).field(&[index]).finish().0)
    }
}

impl AwaitingExtensions {
    /// Checks every peer's body of round 1, and returns the bodies of round 2.
    ///
    /// # Errors
    /// [`Check::Encoding`], [`Check::PairingAlive`], [`Check::PairingId`], [`Check::Extension`].
    pub fn multiply(self, received: &Received<'_>) -> Result<(AwaitingProducts, Sent), Abort> {
        on_wiped_stack(|| {
            let Self(mut state) = self;
            let State { session, me, request, own, peers, .. } = &mut state;
            let big_r = encode_point(&own.big_r);
            let pk = encode_point(&own.pk);

            let mut commitments = BTreeMap::from([(*me, opening::commitment(session, *me, &big_r, &own.salt))]);
            let mut sent = Sent::new();
            for (party, peer) in peers {
                let (pairing_id, commitment, extension) = Reader::sent_by(*party, received, |reader| {
                    Ok((reader.bytes()?, reader.bytes()?, extension::Message::read(reader)?))
                })?;
                commitments.insert(*party, Digest(*commitment));

                // This signer is now Alice. Her secrets enter the OTs only after the peer's extension has passed.
                let ots = peer.pairing.receive_extension(session, (*me, *party), pairing_id, &extension)?;

                // The multiplication of k_i and sk_i with the peer's χ gives her c_0 and c_1. The points Γu = c_0·G and
                // Γv = c_1·G let the peer check those two inputs against R_i and pk_i.
                let (c, product) = vole::send(&ots, &[own.k, own.sk, *peer.mask]);
                let [gamma_u, gamma_v] = c.map(|c| encode_point(&times_generator(&c)));
                *peer.c = c;
                peer.opening.copy_from_slice(&body(&[&big_r, &own.salt, &gamma_u]));

                // Γu reveals the nonce point to the peer, who knows χ and its own share. It belongs to the opening.
                let opening = match request {
                    Request::Fixed => peer.opening.as_slice(),
                    Request::Later => &[],
                };

                // The body is: product ‖ pk_i ‖ Γv ‖ ψ_ij. With ψ_ij = φ_i − χ_ij, the peer turns the products with the
                // random χ_ij into products with φ_i.
                sent.insert(*party, body(&[&product, &pk, &gamma_v, &encode_scalar(&(own.phi - *peer.chi)), opening]));
            }

            // The caller gets no body unless every peer's extension has passed.
            Ok((AwaitingProducts { state, commitments }, sent))
        })
    }
}

impl AwaitingProducts {
    /// The commitments of all signers to their nonce points, in ascending order of their index. Votes must bind them.
    pub fn commitments(&self) -> Vec<u8> {
        self.commitments.values().flat_map(|commitment| commitment.0).collect()
    }

    /// Checks every peer's body of round 2.
    ///
    /// # Errors
    /// [`Check::Encoding`], [`Check::Multiplication`], [`Check::KeyInput`], [`Check::KeySum`]; for a fixed request
    /// also those of [`Hidden::open`].
    pub fn finish(self, received: &Received<'_>) -> Result<Presignature, Abort> {
        on_wiped_stack(|| {
            // All bodies are decoded before any secret is used. A malformed one therefore reveals nothing, and does not
            // cost the pairing.
            let read = |party: &PartyIndex| Ok((*party, Round2::read(*party, received, self.state.request)?));
            let messages: BTreeMap<_, _> = self.state.peers.keys().map(read).collect::<Result<_, _>>()?;

            // A failed check that names a peer destroys the pairing with that peer (section 11.1).
            let hidden = self.combine(&messages).inspect_err(|abort| {
                if let Abort::Failed { peer: Some(party), .. } = abort
                    && let Some(peer) = self.state.peers.get(party)
                {
                    peer.pairing.destroy();
                }
            })?;

            match self.state.request {
                Request::Later => Ok(Presignature::Hidden(hidden)),
                Request::Fixed => {
                    let openings = messages.into_iter().filter_map(|(party, message)| Some((party, message.opening?)));
                    hidden.check(&openings.collect()).map(Presignature::Opened)
                }
            }
        })
    }

    /// Finishes the multiplications as Bob, checks the peers' key inputs, and computes u_i and v_i.
    fn combine(&self, messages: &BTreeMap<PartyIndex, Round2<'_>>) -> Result<Box<Hidden>, Abort> {
        let State { session, own, peers, public_key, .. } = &self.state;

        // With Φ = φ_i + Σ_j ψ_ji, the sums begin as u_i = k_i·Φ and v_i = sk_i·Φ.
        let big_phi = messages.values().fold(own.phi, |sum, message| sum + message.psi);
        let mut shares = Shares { big_r: own.big_r, phi: own.phi, u: own.k * big_phi, v: own.sk * big_phi };

        // Both maps have exactly the peers as their keys, so the pairs match.
        let mut hidden_peers = BTreeMap::new();
        for ((party, peer), message) in peers.iter().zip(messages.values()) {
            let [d_0, d_1] = vole::receive(&peer.ots, *party, &message.product)?;
            let [c_0, c_1] = *peer.c;

            // χ_ij·pk_j = d_1·G + Γv shows that the peer's second input was the discrete logarithm of pk_j.
            let is_consistent = (message.pk * *peer.chi).ct_eq(&(times_generator(&d_1) + message.gamma_v));
            Check::KeyInput.require(*party, is_consistent)?;

            shares.u += c_0 + d_0;
            shares.v += c_1 + d_1;

            // The same check of its first input needs R_j and Γu, so it waits for the opening (section 8.5).
            let hidden_peer = HiddenPeer {
                pairing: Arc::downgrade(&peer.pairing),
                commitment: *self.commitments.get(party).ok_or(Abort::Misuse)?,
                chi: *peer.chi,
                d_0_point: times_generator(&d_0),
                own_opening: *peer.opening,
            };
            hidden_peers.insert(*party, Box::new(hidden_peer));
        }

        // The inputs add up to the private key only if all pk add up to the public key. A wrong sum does not show who
        // has cheated, so it names a peer only if there is no other.
        let only_peer = peers.keys().next().copied().filter(|_| peers.len() == 1);
        let key = messages.values().fold(own.pk, |sum, message| sum + message.pk);
        Check::KeySum.require(only_peer, key.ct_eq(public_key))?;

        Ok(Box::new(Hidden { session: *session, shares, peers: hidden_peers }))
    }
}

impl<'a> Round2<'a> {
    fn read(party: PartyIndex, received: &Received<'a>, request: Request) -> Result<Self, Abort> {
        Reader::sent_by(party, received, |reader| {
            Ok(Self {
                product: vole::Message::read(reader)?,
                pk: reader.point()?,
                gamma_v: reader.point()?,
                psi: reader.scalar()?,
                opening: (request == Request::Fixed).then(|| Opening::read(reader)).transpose()?,
            })
        })
    }
}
