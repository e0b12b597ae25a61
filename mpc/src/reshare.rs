//! New shares of an existing key, for the same nodes or others: one protocol for refresh, repair and reshare
//! (`docs/adr/0021-one-protocol-for-new-shares.md`).
//!
//! Round 1 is verifiable secret redistribution (Desmedt and Jajodia 1997; Wong, Wang and Wing 2002), in `dealing`.
//! In it, at least t old holders (the dealers) split their shares among the new holders. That is the whole protocol
//! (section 6), except that the legacy ECDSA engine continues with rounds 2 and 3 of its key generation, which create
//! new oblivious transfer (OT) state.
//!
//! No round checks that all holders received the same commitments from the dealers. Instead, the commitments are in the
//! transcript, and the new shares count only when all holders have signed the same key record, which includes the
//! transcript.

mod dealing;

use crate::bare::BareShare;
use crate::fault::{Fault, Misuse};
use crate::frost::{self, Ed25519, Suite, Taproot};
use crate::keygen::{KeygenOutput, output};
use crate::legacy;
use crate::machine::{Machine, Messages, Outgoing, PartyContext, Progress, RoundMessages, Step};
use crate::session::SessionId;
use crate::share::{KeyShare, Secret};
use crate::sharing::read_secret;
use crate::wire::ProtocolKind;
use dealing::{Dealing, NewShare};
use frost_core::keys::KeyPackage;
use rand_core::CryptoRng;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::key::KeyRecord;
use tally_domain::{EcdsaEngine, PartyIndex, Scheme, Threshold};
use tally_ecdsa::on_wiped_stack;

/// The dealers and receivers of a reshare. In the session, the new holders use their new indices 1 to n, and departing
/// dealers use higher ones.
#[derive(Debug, Clone)]
pub struct ResharePlan {
    /// The record of the shares that are dealt.
    pub from: KeyRecord,
    /// The new threshold.
    pub to: Threshold,
    /// At least t of the old holders. Maps each one's session index to its index in `from`.
    pub dealers: BTreeMap<PartyIndex, PartyIndex>,
}

/// A new holder's state machine for a reshare.
pub struct Reshare {
    plan: ResharePlan,
    machine: Machine<Round>,
}

/// The messages that a holder waits for.
enum Round {
    Dealings { own_dealing: Option<Dealing> },
    LegacyCommitments(legacy::keygen::Commitments, legacy::keygen::ExistingKey),
    LegacyReveals(legacy::keygen::Reveals, legacy::keygen::ExistingKey),
}

impl Reshare {
    /// Starts as party `me` of the session, with its old share if it is a dealer. Returns the messages of round 1. A
    /// party that gets no new share only sends these, and has no state machine.
    ///
    /// # Errors
    /// [`Misuse::Count`] for too few dealers; [`Misuse::OtherKey`] when `share` is not the one that the plan expects
    /// from this party.
    pub fn start<R: CryptoRng + ?Sized>(
        plan: ResharePlan,
        me: PartyIndex,
        share: Option<&BareShare>,
        session: SessionId,
        rng: &mut R,
    ) -> Result<(Option<Self>, Vec<Outgoing>), Fault> {
        // The weighted shares add up to the key only if at least t distinct old holders deal.
        let old_indices: BTreeSet<_> =
            plan.dealers.values().filter(|party| plan.from.node(**party).is_some()).collect();
        if old_indices.len() != plan.dealers.len() || old_indices.len() < usize::from(plan.from.threshold.t()) {
            return Err(Fault::caller(Misuse::Count));
        }
        if plan.dealers.get(&me).copied() != share.map(BareShare::party)
            || share.is_some_and(|s| !s.belongs_to(&plan.from))
        {
            return Err(Fault::caller(Misuse::OtherKey));
        }

        let is_holder = me.get() <= plan.to.n();
        let mut dealings = match (share, plan.from.scheme) {
            (None, _) if !is_holder => return Ok((None, Vec::new())),
            (None, _) => BTreeMap::new(),
            (Some(share), Scheme::Ed25519) => on_wiped_stack(|| dealing::deal::<Ed25519, R>(&plan, share, rng))?,
            (Some(share), Scheme::EcdsaSecp256k1 | Scheme::Taproot) => {
                on_wiped_stack(|| dealing::deal::<Taproot, R>(&plan, share, rng))?
            }
        };

        let kind = match (plan.from.scheme, session.engine()) {
            (Scheme::EcdsaSecp256k1, Some(EcdsaEngine::Native)) => ProtocolKind::ReshareEcdsa,
            (Scheme::EcdsaSecp256k1, _) => ProtocolKind::ReshareLegacy,
            (Scheme::Ed25519 | Scheme::Taproot, _) => ProtocolKind::ReshareFrost,
        };
        let ctx = PartyContext { kind, session, me, peers: plan.to.parties().filter(|party| *party != me).collect() };
        // A holder that does not deal sends `None` to each peer.
        let messages = Messages::per_receiver(ctx.peers.iter().copied(), |to| Ok(dealings.remove(&to)))?;
        let (machine, outgoing) = Machine::start(ctx, Round::Dealings { own_dealing: dealings.remove(&me) }, messages);

        let departing_dealers = plan.dealers.keys().copied().filter(|dealer| dealer.get() > plan.to.n()).collect();
        Ok((is_holder.then(|| Self { plan, machine: machine.with_send_only(departing_dealers) }), outgoing))
    }

    /// Handles a message from `from`, as identified by the channel.
    ///
    /// # Errors
    /// [`Fault`]. All but [`Fault::Caller`] end the machine. No check uses the old OT state, so none calls for a ban.
    pub fn message(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Progress<KeygenOutput>, Fault> {
        self.machine.message(from, bytes, |ctx, round, bodies| on_wiped_stack(|| round.step(&self.plan, ctx, &bodies)))
    }

    /// The parties whose message for this round is missing.
    pub fn missing(&self) -> Vec<PartyIndex> {
        self.machine.missing()
    }
}

impl Round {
    fn step(
        self,
        plan: &ResharePlan,
        ctx: &PartyContext,
        bodies: &RoundMessages,
    ) -> Result<Step<Self, KeygenOutput>, Fault> {
        Ok(match (self, plan.from.scheme) {
            (Self::Dealings { own_dealing }, Scheme::Ed25519) => {
                Step::Done(frost_share::<Ed25519>(plan, ctx, own_dealing, bodies)?)
            }
            (Self::Dealings { own_dealing }, Scheme::Taproot) => {
                Step::Done(frost_share::<Taproot>(plan, ctx, own_dealing, bodies)?)
            }
            (Self::Dealings { own_dealing }, Scheme::EcdsaSecp256k1) if ctx.kind == ProtocolKind::ReshareEcdsa => {
                Step::Done(ecdsa_share(plan, ctx, own_dealing, bodies)?)
            }
            (Self::Dealings { own_dealing }, Scheme::EcdsaSecp256k1) => {
                let NewShare { share, public, commitments } =
                    dealing::receive::<Taproot>(plan, ctx, own_dealing, bodies)?;
                let (state, messages) = legacy::keygen::start_with_share(ctx, plan.to, &share)?;
                let key = legacy::keygen::ExistingKey { public, chain_code: plan.from.chain_code, commitments };
                Step::Next(Self::LegacyCommitments(state, key), messages)
            }
            (Self::LegacyCommitments(state, key), _) => {
                let (state, messages) = state.step(ctx, bodies)?;
                Step::Next(Self::LegacyReveals(state, key), messages)
            }
            (Self::LegacyReveals(state, key), _) => Step::Done(state.finish(ctx, bodies, Some(&key))?),
        })
    }
}

fn ecdsa_share(
    plan: &ResharePlan,
    ctx: &PartyContext,
    own_dealing: Option<Dealing>,
    bodies: &RoundMessages,
) -> Result<KeygenOutput, Fault> {
    let NewShare { share, public, commitments } = dealing::receive::<Taproot>(plan, ctx, own_dealing, bodies)?;
    let share = tally_ecdsa::Share::from_bytes(share.expose()).ok_or(Fault::Bug { what: "own share" })?;
    Ok(output(ctx, &[commitments], KeyShare::new(ctx.me, public, Secret::Ecdsa(share))?, plan.from.chain_code))
}

fn frost_share<C: Suite>(
    plan: &ResharePlan,
    ctx: &PartyContext,
    own_dealing: Option<Dealing>,
    bodies: &RoundMessages,
) -> Result<KeygenOutput, Fault> {
    let NewShare { share, public, commitments } = dealing::receive::<C>(plan, ctx, own_dealing, bodies)?;

    let share = read_secret::<C>(share.expose())?;
    let key = *frost::public_keys::<C>(&public)?.verifying_key();
    let package = KeyPackage::new(frost::identifier(ctx.me)?, *share, (*share).into(), key, u16::from(plan.to.t()));

    let share = KeyShare::new(ctx.me, public, C::wrap_secret(package))?;
    Ok(output(ctx, &[commitments], share, plan.from.chain_code))
}
