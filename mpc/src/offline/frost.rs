//! FROST round 1 for Taproot (RFC 9591, section 5.1): one pair of hedged nonces for one signature (S-3.10). A hedged
//! nonce is derived from both fresh randomness and the secret share. The commitment list is generic, because the
//! library combines the partials of both suites.

use super::Material as AnyMaterial;
use crate::fault::{Disagreement, Fault};
use crate::frost::{self, RngCompat, Suite, Taproot};
use crate::machine::{Messages, PartyContext, RoundMessages};
use frost_core::Identifier;
use frost_core::keys::KeyPackage;
use frost_core::round1::{self, NonceCommitment, SigningCommitments, SigningNonces};
use rand_core::CryptoRng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_domain::PartyIndex;

/// Waits for round 1.
pub(crate) struct Commitments {
    nonces: SigningNonces<Taproot>,
}

/// Unused nonces, and the commitments of exactly the signer set S, including our own as it was sent.
pub(crate) struct Material {
    /// Zeroed when dropped.
    pub(crate) nonces: SigningNonces<Taproot>,
    /// A vector, because a map allocates space for eleven entries and pools hold thousands of these.
    list: Vec<(PartyIndex, Commitment<Taproot>)>,
}

impl Material {
    pub(crate) fn list(&self) -> CommitmentList<Taproot> {
        CommitmentList(self.list.iter().copied().collect())
    }
}

/// One signer's commitments, as on the wire: two points. Reading one refuses the identity, points with torsion and
/// non-canonical encodings.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "C: Suite")]
pub(crate) struct Commitment<C: Suite> {
    hiding: NonceCommitment<C>,
    binding: NonceCommitment<C>,
}

/// B of RFC 9591: the commitments of all signers, in the order of the index.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "C: Suite")]
pub(crate) struct CommitmentList<C: Suite>(pub(crate) BTreeMap<PartyIndex, Commitment<C>>);

/// Draws the nonces, and sends `D_i ‖ E_i` to every peer (section 9.3 of the specification).
pub(crate) fn start<R: CryptoRng + ?Sized>(
    ctx: &PartyContext,
    package: &KeyPackage<Taproot>,
    rng: &mut R,
) -> Result<(Commitments, Messages), Fault> {
    let (nonces, _) = round1::commit(package.signing_share(), &mut RngCompat(rng));
    let own = Commitment::from_nonces(&nonces);
    // Fails when a nonce is zero, because the library refuses to serialise the identity point.
    own.to_bytes()?;

    let messages = Messages::per_receiver(ctx.peers.iter().copied(), |_| Ok(own))?;
    Ok((Commitments { nonces }, messages))
}

impl Commitments {
    /// Reads the peers' commitments. Returns the material, and the `list` that the binding hashes.
    pub(crate) fn finish(self, ctx: &PartyContext, bodies: &RoundMessages) -> Result<(AnyMaterial, Vec<u8>), Fault> {
        let received = bodies.decode(|_, _: &Commitment<Taproot>| Ok(()))?;
        let list =
            CommitmentList(received.into_iter().chain([(ctx.me, Commitment::from_nonces(&self.nonces))]).collect());

        let public = list.to_bytes()?;
        let material = Material { nonces: self.nonces, list: list.0.into_iter().collect() };
        Ok((AnyMaterial::Taproot(Box::new(material)), public))
    }
}

impl<C: Suite> Commitment<C> {
    fn from_nonces(nonces: &SigningNonces<C>) -> Self {
        let commitments = nonces.commitments();
        Self { hiding: *commitments.hiding(), binding: *commitments.binding() }
    }

    fn to_bytes(self) -> Result<Vec<u8>, Fault> {
        let bytes =
            |c: NonceCommitment<C>| c.serialize().map_err(|e| frost::classify_error(&e, 1, Disagreement::Input));
        Ok([bytes(self.hiding)?, bytes(self.binding)?].concat())
    }
}

impl<C: Suite> CommitmentList<C> {
    /// Encodes the index and two points of each signer, as input to the binding hash.
    fn to_bytes(&self) -> Result<Vec<u8>, Fault> {
        self.0.iter().try_fold(Vec::new(), |mut bytes, (party, commitment)| {
            bytes.push(party.get());
            bytes.extend(commitment.to_bytes()?);
            Ok(bytes)
        })
    }

    /// Converts the list to the library's type.
    pub(crate) fn to_library(&self) -> Result<BTreeMap<Identifier<C>, SigningCommitments<C>>, Fault> {
        let entry = |(party, c): (&PartyIndex, &Commitment<C>)| {
            Ok((frost::identifier(*party)?, SigningCommitments::new(c.hiding, c.binding)))
        };
        self.0.iter().map(entry).collect()
    }
}
