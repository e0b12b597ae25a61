//! Key generation by all n share-holders (sections 5 and 9.2). The result is only a proposal. The key exists once all n
//! have signed its record (invariant 13, S-3.24), which establishes agreement on the transcript and every public share.

mod frost;

use crate::fault::{Fault, Misuse};
use crate::frost::{Ed25519, Taproot};
use crate::machine::{Machine, Messages, Outgoing, PartyContext, Progress, RoundMessages, Step};
use crate::session::SessionId;
use crate::share::{KeyPublic, KeyShare, Secret};
use crate::wire::ProtocolKind;
use crate::{legacy, native};
use rand_core::CryptoRng;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, EcdsaEngine, PartyIndex, Scheme, Threshold};
use tally_ecdsa::keygen as ecdsa;

/// One node's state machine for key generation.
pub struct Keygen(Machine<Round>);

/// One node's result of key generation.
pub struct KeygenOutput {
    /// This node's share. It must be encrypted and stored durably before the record is signed.
    pub share: KeyShare,
    /// The root public key, from which child keys are derived. secp256k1: 33 bytes compressed, for Taproot too.
    /// Ed25519: 32 bytes.
    pub public_key: Vec<u8>,
    /// Each party's public share, in the order of the index.
    pub public_shares: Vec<Vec<u8>>,
    /// The BIP-32 chain code, generated jointly.
    pub chain_code: Digest,
    /// Hash over all that was broadcast, and the result.
    pub transcript: Digest,
}

/// The messages that a node waits for.
enum Round {
    EcdsaCommitments(ecdsa::AwaitingCommitments, Threshold),
    EcdsaOpenings(ecdsa::AwaitingOpenings, Threshold),
    LegacyFragments(legacy::keygen::Fragments),
    LegacyCommitments(legacy::keygen::Commitments),
    LegacyReveals(legacy::keygen::Reveals),
    Ed25519Commitments(frost::Commitments<Ed25519>),
    Ed25519Shares(frost::Shares<Ed25519>),
    TaprootCommitments(frost::Commitments<Taproot>),
    TaprootShares(frost::Shares<Taproot>),
}

impl Keygen {
    /// Starts as party `me`, between 1 and the n of `threshold`. Returns the messages of round 1.
    ///
    /// # Errors
    /// [`Misuse::NotASigner`] when `me` is above n.
    pub fn start<R: CryptoRng + ?Sized>(
        scheme: Scheme,
        threshold: Threshold,
        me: PartyIndex,
        session: SessionId,
        rng: &mut R,
    ) -> Result<(Self, Vec<Outgoing>), Fault> {
        if me.get() > threshold.n() {
            return Err(Fault::caller(Misuse::NotASigner));
        }

        let peers = threshold.parties().filter(|p| *p != me).collect();
        let ctx = |kind| PartyContext { kind, session, me, peers };
        let (ctx, round, messages) = match scheme {
            Scheme::EcdsaSecp256k1 if session.engine() == Some(EcdsaEngine::Native) => {
                let (round, bodies) = ecdsa::start(session.digest(), threshold, me, rng);
                (ctx(ProtocolKind::KeygenEcdsa), Round::EcdsaCommitments(round, threshold), bodies.into())
            }
            Scheme::EcdsaSecp256k1 => {
                let ctx = ctx(ProtocolKind::KeygenLegacy);
                let (round, messages) = legacy::keygen::start(&ctx, threshold)?;
                (ctx, Round::LegacyFragments(round), messages)
            }
            Scheme::Ed25519 => {
                let ctx = ctx(ProtocolKind::KeygenFrost);
                let (round, messages) = frost::start(&ctx, threshold, rng)?;
                (ctx, Round::Ed25519Commitments(round), messages)
            }
            Scheme::Taproot => {
                let ctx = ctx(ProtocolKind::KeygenFrost);
                let (round, messages) = frost::start(&ctx, threshold, rng)?;
                (ctx, Round::TaprootCommitments(round), messages)
            }
        };

        let (machine, outgoing) = Machine::start(ctx, round, messages);
        Ok((Self(machine), outgoing))
    }

    /// Handles a message from `from`, as identified by the channel. No protocol draws from `_rng` after its first
    /// round. The parameter allows a replacement protocol to do so.
    ///
    /// # Errors
    /// [`Fault`]. All but [`Fault::Caller`] end the machine.
    pub fn message<R: CryptoRng + ?Sized>(
        &mut self,
        from: PartyIndex,
        bytes: &[u8],
        _rng: &mut R,
    ) -> Result<Progress<KeygenOutput>, Fault> {
        self.0.message(from, bytes, |ctx, round, bodies| round.step(ctx, &bodies))
    }

    /// The round whose messages this node waits for, from 1.
    pub fn round(&self) -> u8 {
        self.0.round()
    }

    /// The parties whose message for this round is missing. Empty when the machine is done or has failed.
    pub fn missing(&self) -> Vec<PartyIndex> {
        self.0.missing()
    }
}

impl Round {
    fn step(self, ctx: &PartyContext, bodies: &RoundMessages) -> Result<Step<Self, KeygenOutput>, Fault> {
        fn next<S>(round: fn(S) -> Round, (state, messages): (S, Messages)) -> Step<Round, KeygenOutput> {
            Step::Next(round(state), messages)
        }

        Ok(match self {
            Self::EcdsaCommitments(state, threshold) => {
                let (state, bodies) = native::step(bodies, |received| state.open(received))?;
                Step::Next(Self::EcdsaOpenings(state, threshold), bodies.into())
            }
            Self::EcdsaOpenings(state, threshold) => {
                Step::Done(ecdsa_output(ctx, threshold, native::step(bodies, |received| state.finish(received))?)?)
            }
            Self::LegacyFragments(state) => next(Self::LegacyCommitments, state.step(ctx, bodies)?),
            Self::LegacyCommitments(state) => next(Self::LegacyReveals, state.step(ctx, bodies)?),
            Self::LegacyReveals(state) => Step::Done(state.finish(ctx, bodies, None)?),
            Self::Ed25519Commitments(state) => next(Self::Ed25519Shares, state.step(ctx, bodies)?),
            Self::Ed25519Shares(state) => Step::Done(state.finish(ctx, bodies)?),
            Self::TaprootCommitments(state) => next(Self::TaprootShares, state.step(ctx, bodies)?),
            Self::TaprootShares(state) => Step::Done(state.finish(ctx, bodies)?),
        })
    }
}

fn ecdsa_output(ctx: &PartyContext, threshold: Threshold, key: ecdsa::NewKey) -> Result<KeygenOutput, Fault> {
    let public_shares = key.public_shares.into_iter().map(Vec::from).collect();
    let public =
        KeyPublic { scheme: Scheme::EcdsaSecp256k1, threshold, public_key: key.public_key.into(), public_shares };
    Ok(output(ctx, &[key.echo], KeyShare::new(ctx.me, public, Secret::Ecdsa(key.share))?, key.chain_code))
}

/// Hashes every party's broadcast in a round, as received. Each party sends its hash to all others in the next round.
/// Differing hashes mean that a party sent two versions (S-3.17, S-3.24).
pub(crate) fn echo<'a>(
    ctx: &PartyContext,
    round: u8,
    broadcasts: impl IntoIterator<Item = (PartyIndex, &'a [u8])>,
) -> Digest {
    let start = TaggedHash::new("tally/v1/echo").field(ctx.session.as_bytes()).number(u64::from(round));
    let add = |hash: TaggedHash, (from, bytes): (PartyIndex, &[u8])| hash.number(u64::from(from.get())).field(bytes);
    broadcasts.into_iter().fold(start, add).finish()
}

/// Hashes the whole key generation: the broadcasts and the result. This is the `transcript` of section 5.
fn transcript(ctx: &PartyContext, broadcasts: &[Digest], share: &KeyShare, chain_code: &Digest) -> Digest {
    let public = share.public();
    let mut hash = TaggedHash::new("tally/v1/keygen-transcript")
        .field(ctx.session.as_bytes())
        .number(u64::from(public.scheme.number()))
        .number(u64::from(public.threshold.t()))
        .number(u64::from(public.threshold.n()))
        .number(broadcasts.len() as u64);
    for broadcast in broadcasts {
        hash = hash.field(broadcast.as_bytes());
    }

    hash = hash.field(&public.public_key).field(chain_code.as_bytes());
    public.public_shares.iter().fold(hash, |hash, share| hash.field(share)).finish()
}

pub(crate) fn output(ctx: &PartyContext, broadcasts: &[Digest], share: KeyShare, chain_code: Digest) -> KeygenOutput {
    KeygenOutput {
        public_key: share.public().public_key.clone(),
        public_shares: share.public().public_shares.clone(),
        transcript: transcript(ctx, broadcasts, &share, &chain_code),
        chain_code,
        share,
    }
}
