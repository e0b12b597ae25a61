//! FROST key generation (ePrint 2020/852, figure 1) in which the parties also compare an echo, a hash of everything
//! that was broadcast, because the protocol is insecure without a real broadcast channel.
//!
//! Round 1: commitment to the polynomial with a proof of knowledge, and entropy for the chain code. Every receiver gets
//! the same message. Round 2: echo of round 1, and the receiver's secret share. Section 9.2 defines both.

use super::{KeygenOutput, echo, output};
use crate::fault::{BadMessage, Disagreement, Fault};
use crate::frost::{self, RngCompat, Suite};
use crate::machine::{Messages, PartyContext, RoundMessages};
use crate::share::{KeyPublic, KeyShare};
use crate::wire;
use frost_core::Identifier;
use frost_core::keys::dkg::{self, round1, round2};
use rand_core::CryptoRng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, PartyIndex, Threshold};

/// Waits for round 1.
pub(super) struct Commitments<C: Suite> {
    threshold: Threshold,
    secret: round1::SecretPackage<C>,
    own_commitment: Commitment<C>,
}

/// Waits for round 2.
pub(super) struct Shares<C: Suite> {
    threshold: Threshold,
    secret: round2::SecretPackage<C>,
    packages: BTreeMap<Identifier<C>, round1::Package<C>>,
    chain_code: Digest,
    echo: Digest,
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "C: Suite")]
struct Commitment<C: Suite> {
    package: round1::Package<C>,
    entropy: [u8; 32],
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "C: Suite")]
struct Share<C: Suite> {
    echo: [u8; 32],
    package: round2::Package<C>,
}

/// Round 1: draws `chain_i` and the polynomial `f_i`, and sends `A_i`, the proof and `chain_i` to every peer.
pub(super) fn start<C: Suite, R: CryptoRng + ?Sized>(
    ctx: &PartyContext,
    threshold: Threshold,
    rng: &mut R,
) -> Result<(Commitments<C>, Messages), Fault> {
    let t = u16::from(threshold.t());
    let n = u16::from(threshold.n());

    let mut entropy = [0; 32];
    rng.fill_bytes(&mut entropy);
    let (secret, package) = dkg::part1(frost::identifier(ctx.me)?, n, t, RngCompat(rng))
        .map_err(|e| frost::classify_error(&e, 1, Disagreement::PublicKey))?;

    let own_commitment = Commitment { package, entropy };
    let messages = Messages::per_receiver(ctx.peers.iter().copied(), |_| Ok(&own_commitment))?;
    Ok((Commitments { threshold, secret, own_commitment }, messages))
}

impl<C: Suite> Commitments<C> {
    /// Round 2: checks the peers' polynomials and proofs, and sends the echo and `f_i(j)` to each peer j.
    pub(super) fn step(self, ctx: &PartyContext, bodies: &RoundMessages) -> Result<(Shares<C>, Messages), Fault> {
        let t = usize::from(self.threshold.t());
        let received = bodies.decode(|_, c: &Commitment<C>| {
            // A longer polynomial would raise the threshold of everyone's key (TOB-SILA-1).
            let coefficient_count = c.package.commitment().serialize().map_err(|_| BadMessage::Malformed)?.len();
            if coefficient_count == t { Ok(()) } else { Err(BadMessage::Malformed) }
        })?;

        let own_bytes = wire::encode(&self.own_commitment)?;
        let by_party: BTreeMap<_, _> = bodies.raw().chain([(ctx.me, own_bytes.as_slice())]).collect();
        let echo = echo(ctx, 1, by_party);
        let chain_code = chain_code(ctx, &received, &self.own_commitment);

        // The library verifies every proof (check `Proof`) before it returns any `f_i(j)`. The proof keeps the last
        // sender from cancelling the others' parts of the key (U7 in section 13.2).
        let packages: BTreeMap<_, _> = received
            .into_iter()
            .map(|(from, c)| Ok((frost::identifier(from)?, c.package)))
            .collect::<Result<_, Fault>>()?;
        let (secret, outgoing) =
            dkg::part2(self.secret, &packages).map_err(|e| frost::classify_error(&e, 1, Disagreement::PublicKey))?;

        let messages = Messages::per_receiver(ctx.peers.iter().copied(), |to| {
            let package = outgoing.get(&frost::identifier(to)?).ok_or(Fault::Bug { what: "no package for a peer" })?;
            Ok(Share { echo: echo.0, package: package.clone() })
        })?;
        Ok((Shares { threshold: self.threshold, secret, packages, chain_code, echo }, messages))
    }
}

impl<C: Suite> Shares<C> {
    /// The result: checks the echoes and each `f_j(i)`, and adds up the share.
    pub(super) fn finish(self, ctx: &PartyContext, bodies: &RoundMessages) -> Result<KeygenOutput, Fault> {
        // The echoes come first. A party that has sent two versions of round 1 leaves the others with different keys.
        let received = bodies.decode(|_, _: &Share<C>| Ok(()))?;
        if received.values().any(|share| share.echo != self.echo.0) {
            return Err(Fault::Mismatch { round: 2, what: Disagreement::Broadcast });
        }

        // The library checks each `f_j(i)` against `A_j` (check `SecretShare`). For Taproot, it then tweaks the key.
        let shares: BTreeMap<_, _> = received
            .into_iter()
            .map(|(from, share)| Ok((frost::identifier(from)?, share.package)))
            .collect::<Result<_, Fault>>()?;
        let mismatch = |e| frost::classify_error(&e, 2, Disagreement::PublicKey);
        let (key, group) = dkg::part3(&self.secret, &self.packages, &shares).map_err(mismatch)?;

        let public_share = |party: PartyIndex| {
            let share = group.verifying_shares().get(&frost::identifier(party)?);
            share.ok_or(Fault::Bug { what: "no public share of a party" })?.serialize().map_err(mismatch)
        };
        let public = KeyPublic {
            scheme: C::SCHEME,
            threshold: self.threshold,
            public_key: group.verifying_key().serialize().map_err(mismatch)?,
            public_shares: self.threshold.parties().map(public_share).collect::<Result<_, _>>()?,
        };

        let share = KeyShare::new(ctx.me, public, C::wrap_secret(key))?;
        Ok(output(ctx, &[self.echo], share, self.chain_code))
    }
}

/// Computes the chain code as a hash of every party's entropy. The last sender could bias it, but gains nothing. A
/// chain code is not secret, and only has to differ from those of other keys.
fn chain_code<C: Suite>(
    ctx: &PartyContext,
    received: &BTreeMap<PartyIndex, Commitment<C>>,
    own_commitment: &Commitment<C>,
) -> Digest {
    let by_party: BTreeMap<_, _> =
        received.iter().map(|(from, c)| (*from, c)).chain([(ctx.me, own_commitment)]).collect();
    let start = TaggedHash::new("tally/v1/chain-code").field(ctx.session.as_bytes());
    by_party.into_iter().fold(start, |hash, (from, c)| hash.number(u64::from(from.get())).field(&c.entropy)).finish()
}
