//! The message-independent part of a signature: the two rounds of an ECDSA presignature (section 8.4), or FROST's round
//! of nonce commitments (section 9.3).

pub(crate) mod ed25519;
pub(crate) mod frost;

use crate::fault::{Fault, Misuse};
use crate::machine::{Machine, Messages, Outgoing, PartyContext, Progress, Step};
use crate::online::ecdsa;
use crate::session::{Protocol, SessionId};
use crate::share::{KeyShare, Secret};
use crate::wire::ProtocolKind;
use crate::{legacy, native};
use rand_core::CryptoRng;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, EcdsaEngine, PartyIndex, Scheme, SignerSet};
use tally_ecdsa::presign::{self, AwaitingExtensions, AwaitingProducts, Request, Signer};
use tally_ecdsa::{Hidden, Paired};
use zeroize::ZeroizeOnDrop;

/// One signer's state machine for generating a presignature with exactly the signer set S.
pub struct Offline {
    machine: Machine<Round>,
    signers: SignerSet,
    key: Vec<u8>,
    me: PartyIndex,
}

/// One-time material for one signature by exactly the signer set S. A second signature from it would reveal the key. So
/// it is consumed on use, has no `Clone`, `Debug` or `Serialize`, is zeroed on drop, and exists only in memory (S-3.1).
pub struct Presignature {
    pub(crate) me: PartyIndex,
    pub(crate) key: Vec<u8>,
    pub(crate) signers: SignerSet,
    pub(crate) binding: Digest,
    pub(crate) material: Material,
}

// Every kind of material is zeroed on drop, and the other fields are public. The material is boxed, so that a move
// leaves no copies on the stack.
impl ZeroizeOnDrop for Presignature {}

pub(crate) enum Material {
    /// An ECDSA presignature for a pool. [`Presigned::open`](crate::Presigned::open) makes it ready to sign.
    Hidden(Box<Hidden>),
    Ecdsa(ecdsa::Material),
    Ed25519(Box<ed25519::Material>),
    Taproot(Box<frost::Material>),
}

/// The messages that a signer waits for.
enum Round {
    EcdsaExtensions(AwaitingExtensions),
    EcdsaProducts(AwaitingProducts),
    LegacyCommitments(legacy::offline::Commitments),
    LegacyProducts(legacy::offline::Products),
    Ed25519Commitments(ed25519::Commitments),
    TaprootCommitments(Box<frost::Commitments>),
}

impl Offline {
    /// Starts the protocol with the other members of `signers`. Returns the messages of round 1. The native ECDSA
    /// engine needs pairings, and so runs only in a [`BatchOffline`](crate::BatchOffline).
    ///
    /// # Errors
    /// [`Misuse::NotASigner`] when the share's party is not in `signers`; [`Misuse::OtherKey`] when the set does not
    /// consist of exactly t of the key's n parties; [`Misuse::Engine`].
    pub fn start<R: CryptoRng + ?Sized>(
        share: &KeyShare,
        signers: &SignerSet,
        session: SessionId,
        rng: &mut R,
    ) -> Result<(Self, Vec<Outgoing>), Fault> {
        Self::start_paired(share, signers, session, None, rng)
    }

    pub(crate) fn start_paired<R: CryptoRng + ?Sized>(
        share: &KeyShare,
        signers: &SignerSet,
        session: SessionId,
        paired: Option<&Paired>,
        rng: &mut R,
    ) -> Result<(Self, Vec<Outgoing>), Fault> {
        let me = share.party();
        let members: Vec<_> = signers.iter().collect();
        if !signers.contains(me) {
            return Err(Fault::caller(Misuse::NotASigner));
        }
        if SignerSet::new(share.threshold(), &members).is_err() {
            return Err(Fault::caller(Misuse::OtherKey));
        }

        let ctx = |kind| PartyContext { kind, session, me, peers: signers.others(me).collect() };
        let (ctx, round, messages) = match share.secret() {
            Secret::Legacy(secret) if session.engine() == Some(EcdsaEngine::Legacy) => {
                let ctx = ctx(ProtocolKind::OfflineLegacy);
                let (round, messages) = legacy::offline::start(&ctx, secret)?;
                (ctx, Round::LegacyCommitments(round), messages)
            }
            // The native engine reads only the scalar of a legacy share (section 12.3).
            Secret::Legacy(secret) => {
                let ctx = ctx(ProtocolKind::OfflineEcdsa);
                let scalar = secret.scalar().ok_or(Fault::caller(Misuse::BadShare))?;
                let (round, messages) = start_ecdsa(&ctx, &scalar, share.public_key(), paired, rng)?;
                (ctx, round, messages)
            }
            Secret::Ecdsa(scalar) => {
                let ctx = ctx(ProtocolKind::OfflineEcdsa);
                let (round, messages) = start_ecdsa(&ctx, scalar, share.public_key(), paired, rng)?;
                (ctx, round, messages)
            }
            Secret::Ed25519(secret) => {
                let ctx = ctx(ProtocolKind::OfflineFrost);
                let (round, messages) = ed25519::start(&ctx, secret.package(), rng)?;
                (ctx, Round::Ed25519Commitments(round), messages)
            }
            Secret::Taproot(secret) => {
                let ctx = ctx(ProtocolKind::OfflineFrost);
                let (round, messages) = frost::start(&ctx, secret.package(), rng)?;
                (ctx, Round::TaprootCommitments(Box::new(round)), messages)
            }
        };

        let (machine, outgoing) = Machine::start(ctx, round, messages);
        Ok((Self { machine, signers: signers.clone(), key: share.public_key().to_vec(), me }, outgoing))
    }

    /// Handles a message from `from`, as identified by the channel. `share` must be the one the session started with.
    /// No protocol draws from `_rng` after its first round. The parameter allows a replacement protocol to do so.
    ///
    /// With the legacy ECDSA engine, a failure or crash in a check leaks information about stored secrets to the
    /// sender. So before this call, the caller must durably record that a check is pending (S-3.16).
    ///
    /// # Errors
    /// [`Fault`]. All but [`Fault::Caller`] end the machine.
    pub fn message<R: CryptoRng + ?Sized>(
        &mut self,
        share: &KeyShare,
        from: PartyIndex,
        bytes: &[u8],
        _rng: &mut R,
    ) -> Result<Progress<Presignature>, Fault> {
        if share.party() != self.me || share.public_key() != self.key {
            return Err(Fault::caller(Misuse::OtherKey));
        }

        let Self { machine, signers, key, me } = self;
        machine.message(from, bytes, |ctx, round, bodies| {
            let (material, public) = match (round, share.secret()) {
                // Round 1 of section 8.4 is complete. The engine checks the extensions before it answers with round 2.
                (Round::EcdsaExtensions(state), _) => {
                    let (state, bodies) = native::step(&bodies, |received| state.multiply(received))?;
                    return Ok(Step::Next(Round::EcdsaProducts(state), bodies.into()));
                }
                // Round 2 is complete. The engine checks the products, and the openings if the request is fixed.
                (Round::EcdsaProducts(state), _) => {
                    let commitments = state.commitments();
                    (native::step(&bodies, |received| state.finish(received))?.into(), commitments)
                }
                (Round::LegacyCommitments(state), Secret::Legacy(secret)) => {
                    let (state, messages) = state.step(ctx, secret, &bodies)?;
                    return Ok(Step::Next(Round::LegacyProducts(state), messages));
                }
                (Round::LegacyProducts(state), Secret::Legacy(secret)) => state.finish(ctx, secret, &bodies)?,
                (Round::Ed25519Commitments(state), Secret::Ed25519(_)) => state.finish(&bodies)?,
                (Round::TaprootCommitments(state), Secret::Taproot(_)) => state.finish(ctx, &bodies)?,
                (
                    Round::LegacyCommitments(_)
                    | Round::LegacyProducts(_)
                    | Round::Ed25519Commitments(_)
                    | Round::TaprootCommitments(_),
                    _,
                ) => {
                    return Err(Fault::Bug { what: "scheme of the share" });
                }
            };

            // Votes carry the binding, so signers that have received different commitments get no certificate, and
            // compute no partial signature (section 10.2).
            let binding = binding(share.scheme(), ctx, signers, &public);
            let me = *me;
            let key = key.clone();
            let signers = signers.clone();
            Ok(Step::Done(Presignature { me, key, signers, binding, material }))
        })
    }

    /// The round whose messages this node waits for, from 1.
    pub fn round(&self) -> u8 {
        self.machine.round()
    }

    /// The parties whose message for this round is missing. Empty when the machine is done or has failed.
    pub fn missing(&self) -> Vec<PartyIndex> {
        self.machine.missing()
    }
}

impl Presignature {
    /// The hash that votes bind to a digest (S-3.4). It covers the signers' commitments to their nonces (the nonce
    /// point itself with the legacy engine), the signer set and the session ID. Every signer computes it from its own
    /// state, so mismatched presignatures have different bindings.
    pub fn binding(&self) -> Digest {
        self.binding
    }

    /// The signer set S.
    pub fn signers(&self) -> &SignerSet {
        &self.signers
    }
}

impl From<presign::Presignature> for Material {
    fn from(presignature: presign::Presignature) -> Self {
        match presignature {
            presign::Presignature::Hidden(hidden) => Self::Hidden(hidden),
            presign::Presignature::Opened(shares) => {
                Self::Ecdsa(ecdsa::Material { shares, engine: EcdsaEngine::Native, seeds: None })
            }
        }
    }
}

/// Starts round 1 of section 8.4.
fn start_ecdsa<R: CryptoRng + ?Sized>(
    ctx: &PartyContext,
    share: &tally_ecdsa::Share,
    public_key: &[u8],
    paired: Option<&Paired>,
    rng: &mut R,
) -> Result<(Round, Messages), Fault> {
    let is_native = ctx.session.engine() == Some(EcdsaEngine::Native);
    let paired = paired.filter(|paired| is_native && paired.peers().eq(ctx.peers.iter().copied()));
    let paired = paired.ok_or(Fault::caller(Misuse::Engine))?;

    // Only the ID of a signing session covers a request, so only there may the nonce point be revealed immediately.
    let request = if ctx.session.protocol() == Protocol::Sign { Request::Fixed } else { Request::Later };
    let signer = Signer { session: ctx.session.digest(), me: ctx.me, share, public_key, paired, request };

    let (state, bodies) = presign::start(&signer, rng).map_err(|abort| native::fault(abort, 1))?;
    Ok((Round::EcdsaExtensions(state), bodies.into()))
}

/// The `binding` of sections 8.4 and 9.3. `public` is the signers' commitments, or R with the legacy engine.
fn binding(scheme: Scheme, ctx: &PartyContext, signers: &SignerSet, public: &[u8]) -> Digest {
    TaggedHash::new("tally/v1/presignature")
        .number(u64::from(scheme.number()))
        .field(ctx.session.as_bytes())
        .field(&signers.to_bytes())
        .field(public)
        .finish()
}
