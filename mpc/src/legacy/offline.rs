//! The message-independent part of DKLs23 signing (ePrint 2023/765, protocol 3.6). Only phase 3 uses the digest, as `w
//! = H(m)*phi + r*v`. With a zero digest this yields `r*v`, and hence v. The library's check that all parties sign the
//! same message then has no effect. The quorum certificate replaces it by binding the presignature to one digest
//! (S-3.4).
//!
//! Round 1 sends a commitment to the party's instance point (its term of the nonce point R), and the oblivious transfer
//! (OT) extension. Round 2 opens the commitment and completes the two-party multiplications. Nothing is broadcast. A
//! party that shows different instance points to different peers passes each pair's checks, but leaves them with
//! different R and so with different bindings: they never certify a digest together.

use crate::fault::{BadMessage, Disagreement, Fault};
use crate::legacy;
use crate::machine::{Messages, PartyContext, RoundMessages};
use crate::offline::Material;
use crate::online::ecdsa;
use dkls23_core::protocols::Abort;
use dkls23_core::protocols::signing::{
    KeepPhase1to2, KeepPhase2to3, SignData, TransmitPhase1to2, TransmitPhase2to3, UniqueKeep1to2, UniqueKeep2to3,
};
use dkls23_core::utilities::multiplication::{L, MulDataToReceiver, OT_WIDTH};
use dkls23_core::utilities::ot::extension::{BATCH_SIZE, KAPPA};
use k256::elliptic_curve::group::GroupEncoding as _;
use k256::elliptic_curve::ops::Reduce as _;
use k256::elliptic_curve::point::AffineCoordinates as _;
use k256::{ProjectivePoint, Scalar, Secp256k1};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use tally_domain::{EcdsaEngine, PartyIndex};
use tally_ecdsa::Opened;

/// Length of the salt in the library's commitments.
const SALT_BYTES: usize = 64;

/// Waits for round 1.
pub(crate) struct Commitments {
    data: SignData,
    unique: UniqueKeep1to2<Secp256k1>,
    peer_state: BTreeMap<dkls23_core::protocols::PartyIndex, KeepPhase1to2<Secp256k1>>,
}

/// Waits for round 2.
pub(crate) struct Products {
    data: SignData,
    unique: UniqueKeep2to3<Secp256k1>,
    peer_state: BTreeMap<dkls23_core::protocols::PartyIndex, KeepPhase2to3<Secp256k1>>,
}

pub(crate) fn start(
    ctx: &PartyContext,
    legacy::Share(party): &legacy::Share,
) -> Result<(Commitments, Messages), Fault> {
    let data = SignData {
        sign_id: ctx.session.as_bytes().to_vec(),
        counterparties: ctx.peers.iter().map(|p| legacy::library_index(*p)).collect::<Result<_, _>>()?,
        message_hash: [0; 32],
    };
    let (unique, peer_state, transmit) =
        party.sign_phase1(&data).map_err(|abort| legacy::classify_abort(&abort, ctx.me, 1))?;

    let messages = Messages::per_receiver(ctx.peers.iter().copied(), |to| {
        let message = transmit.iter().find(|m| m.parties.receiver.as_u8() == to.get());
        message.ok_or(Fault::Bug { what: "no message for a peer" })
    })?;
    Ok((Commitments { data, unique, peer_state }, messages))
}

impl Commitments {
    pub(crate) fn step(
        self,
        ctx: &PartyContext,
        legacy::Share(party): &legacy::Share,
        bodies: &RoundMessages,
    ) -> Result<(Products, Messages), Fault> {
        let received = bodies.decode(|from, m: &TransmitPhase1to2| {
            legacy::check_parties(&m.parties, from, ctx.me)?;
            let well_formed = [m.mul_transmit.u.len(), m.mul_transmit.verify_t.len()] == [usize::from(KAPPA); 2];
            if well_formed { Ok(()) } else { Err(BadMessage::Malformed) }
        })?;
        let received: Vec<_> = received.into_values().collect();

        let (unique, peer_state, transmit) = run_check(ctx.me, &ctx.peers, 1, || {
            party.sign_phase2(&self.data, self.unique, self.peer_state, &received)
        })?;

        let messages = Messages::per_receiver(ctx.peers.iter().copied(), |to| {
            let message = transmit.iter().find(|m| m.parties.receiver.as_u8() == to.get());
            message.ok_or(Fault::Bug { what: "no message for a peer" })
        })?;
        Ok((Products { data: self.data, unique, peer_state }, messages))
    }
}

impl Products {
    pub(crate) fn finish(
        self,
        ctx: &PartyContext,
        legacy::Share(party): &legacy::Share,
        bodies: &RoundMessages,
    ) -> Result<(Material, Vec<u8>), Fault> {
        let received = bodies.decode(|from, m: &TransmitPhase2to3<Secp256k1>| check_products(m, from, ctx.me))?;
        let received: Vec<_> = received.into_values().collect();

        let phi = self.unique.inversion_mask;
        let own_point = ProjectivePoint::from(self.unique.instance_point);
        let big_r = received.iter().fold(own_point, |sum, m| sum + m.instance_point).to_affine();

        let (_, share) = run_check(ctx.me, &ctx.peers, 2, || {
            party.sign_phase3(&self.data, self.unique, self.peer_state, &received)
        })?;

        // With the digest zero, w = x(R)*v. That x(R) is zero modulo the order has probability 2^-256.
        let x_inverse = Option::<Scalar>::from(Scalar::reduce(&big_r.x()).invert())
            .ok_or(Fault::Mismatch { round: 2, what: Disagreement::Input })?;
        let shares = Box::new(Opened { big_r: big_r.into(), phi, u: share.u, v: share.w * x_inverse });

        let public = big_r.to_bytes().to_vec();
        Ok((Material::Ecdsa(ecdsa::Material { shares, engine: EcdsaEngine::Legacy, seeds: None }), public))
    }
}

/// Runs the library's check of peer messages and catches a panic. Only here does a panic leak information about our
/// long-lived OT secrets, and only to the senders of these messages. The state passed to the library is dropped with
/// the panic.
fn run_check<T>(
    me: PartyIndex,
    senders: &BTreeSet<PartyIndex>,
    round: u8,
    check: impl FnOnce() -> Result<T, Abort>,
) -> Result<T, Fault> {
    let Ok(outcome) = catch_unwind(AssertUnwindSafe(check)) else {
        let culprit = senders.first().copied().filter(|_| senders.len() == 1);
        return Err(Fault::Crashed { culprit, round });
    };
    outcome.map_err(|abort| legacy::classify_abort(&abort, me, round))
}

/// Validates lengths and indices before the library sees them (S-3.21). Detecting a wrong length uses no secret, so it
/// causes no ban.
fn check_products(m: &TransmitPhase2to3<Secp256k1>, from: PartyIndex, me: PartyIndex) -> Result<(), BadMessage> {
    legacy::check_parties(&m.parties, from, me)?;

    let MulDataToReceiver { vector_of_tau, verify_u, gamma_sender, .. } = &m.mul_transmit;
    let tau_is_valid = vector_of_tau.len() == usize::from(OT_WIDTH)
        && vector_of_tau.iter().all(|row| row.len() == usize::from(BATCH_SIZE));
    let lengths_are_valid = [verify_u.len(), gamma_sender.len()] == [usize::from(L); 2] && m.salt.len() == SALT_BYTES;
    if tau_is_valid && lengths_are_valid { Ok(()) } else { Err(BadMessage::Malformed) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crashed(senders: &[u8]) -> Fault {
        let party = |n: u8| PartyIndex::new(n).unwrap();
        let senders = senders.iter().copied().map(party).collect();
        run_check::<()>(party(1), &senders, 2, || panic!("what a message makes the library do")).unwrap_err()
    }

    #[test]
    fn s_3_16_crash_is_blamed_on_a_peer_only_if_no_other_party_could_have_caused_it() {
        assert_eq!(crashed(&[2]).party_to_ban().map(PartyIndex::get), Some(2));
        assert_eq!((crashed(&[2, 3]).party_to_ban(), crashed(&[2, 3]).culprit()), (None, None));
    }
}
