//! FROST round 1 for Ed25519 (RFC 9591, section 5.1): one pair of hedged nonces for one signature (S-3.10).

use super::Material as AnyMaterial;
use crate::ed25519::{Commitment, Nonces};
use crate::fault::{BadMessage, Disagreement, Fault};
use crate::frost::Ed25519;
use crate::machine::{Messages, PartyContext, RoundMessages};
use frost_core::keys::KeyPackage;
use rand_core::CryptoRng;
use zeroize::Zeroizing;

/// Waits for round 1.
pub(crate) struct Commitments(Box<Material>);

/// Unused nonces, and the commitments of exactly the signer set S in the order of the index, including our own.
pub(crate) struct Material {
    pub(crate) nonces: Nonces,
    pub(crate) list: Vec<Commitment>,
}

/// Draws the nonces, and sends `D_i ‖ E_i` to every peer (section 9.3 of the specification).
pub(crate) fn start<R: CryptoRng + ?Sized>(
    ctx: &PartyContext,
    package: &KeyPackage<Ed25519>,
    rng: &mut R,
) -> Result<(Commitments, Messages), Fault> {
    let share = Zeroizing::new(package.signing_share().to_scalar());
    let (nonces, own, proof) =
        Nonces::commit(ctx.me, &share, rng).ok_or(Fault::Mismatch { round: 1, what: Disagreement::Input })?;

    let peers = ctx.peers.iter().copied();
    let messages = if ctx.session.sends_order_proofs() {
        let body = [own.to_bytes(), proof.to_bytes()];
        Messages::per_receiver(peers, |_| Ok(body))?
    } else {
        Messages::per_receiver(peers, |_| Ok(own.to_bytes()))?
    };

    // The exact capacity, because pools hold thousands of these.
    let mut list = Vec::with_capacity(1 + ctx.peers.len());
    list.push(own);
    Ok((Commitments(Box::new(Material { nonces, list })), messages))
}

impl Commitments {
    /// Reads the peers' commitments. Returns the material, and the `list` that the binding hashes.
    pub(crate) fn finish(self, bodies: &RoundMessages) -> Result<(AnyMaterial, Vec<u8>), Fault> {
        let Self(mut material) = self;
        for (from, body) in bodies.raw() {
            let malformed = Fault::Violation { culprit: from, round: bodies.round(), what: BadMessage::Malformed };
            material.list.push(Commitment::read(from, body).ok_or(malformed)?);
        }

        // Every signer must hash the same list, and this signer's own entry was added first.
        material.list.sort_unstable_by_key(|entry| entry.party);
        let public = material.encoded_list();
        Ok((AnyMaterial::Ed25519(material), public))
    }
}

impl Material {
    /// Encodes the index and two points of each signer, as the binding hash and a partial signature contain them.
    pub(crate) fn encoded_list(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.list.len() * (1 + 2 * 32));
        for entry in &self.list {
            bytes.push(entry.party.get());
            bytes.extend_from_slice(entry.to_bytes().as_flattened());
        }
        bytes
    }
}
