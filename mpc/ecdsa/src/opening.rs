//! A presignature whose nonce point is hidden, and its opening (section 8.5).

use crate::check::{Abort, Check};
use crate::curve::POINT_BYTES;
use crate::pairing::Pairing;
use crate::secrets::on_wiped_stack;
use crate::wire::{Reader, Received};
use k256::{ProjectivePoint, Scalar};
use std::collections::BTreeMap;
use std::sync::Weak;
use subtle::ConstantTimeEq as _;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, PartyIndex};
use zeroize::{Zeroize, ZeroizeOnDrop};

/// The length of an opening: a nonce point, a salt and Γu.
pub const OPENING_BYTES: usize = POINT_BYTES + 32 + POINT_BYTES;

/// A presignature that cannot sign until every peer's opening has passed its checks.
///
/// Its shares are private to this crate, and only [`Opened`] exposes them (invariant 6).
pub struct Hidden {
    pub(crate) session: Digest,
    pub(crate) shares: Shares,
    pub(crate) peers: BTreeMap<PartyIndex, Box<HiddenPeer>>,
}

/// The fields of [`Opened`], with only this signer's own term of the nonce point.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct Shares {
    pub(crate) big_r: ProjectivePoint,
    pub(crate) phi: Scalar,
    pub(crate) u: Scalar,
    pub(crate) v: Scalar,
}

/// A signer's opening for one peer, and the values with which it checks that peer's opening.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct HiddenPeer {
    /// Weak, so that a pool does not keep an ended pairing's secrets in memory.
    #[zeroize(skip)]
    pub(crate) pairing: Weak<Pairing>,
    #[zeroize(skip)]
    pub(crate) commitment: Digest,
    pub(crate) chi: Scalar,
    /// `d_0·G`. The check does not need d_0 itself.
    pub(crate) d_0_point: ProjectivePoint,
    pub(crate) own_opening: [u8; OPENING_BYTES],
}

/// A signer's share of a presignature that is ready for one signature. A second signature from it would reveal the key.
///
/// Let φ be the sum of all signers' `phi`. The sum of their `u` is φ times the discrete logarithm of the nonce point,
/// and the sum of their `v` is φ times the private key.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct Opened {
    /// The nonce point R, which all signers know.
    pub big_r: ProjectivePoint,
    /// The share of the mask.
    pub phi: Scalar,
    /// The share of the masked nonce.
    pub u: Scalar,
    /// The share of the masked private key.
    pub v: Scalar,
}

/// A peer's opening, not yet checked.
pub(crate) struct Opening<'a> {
    big_r: ProjectivePoint,
    big_r_bytes: &'a [u8],
    salt: &'a [u8; 32],
    gamma_u: ProjectivePoint,
}

impl<'a> Opening<'a> {
    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, Abort> {
        let (big_r, big_r_bytes) = reader.with_bytes(Reader::point)?;
        Ok(Self { big_r, big_r_bytes, salt: reader.bytes()?, gamma_u: reader.point()? })
    }
}

/// A signer's commitment to its nonce point.
pub(crate) fn commitment(session: &Digest, party: PartyIndex, big_r: &[u8], salt: &[u8; 32]) -> Digest {
    let hash = TaggedHash::new("tally/v1/ecdsa/nonce-commitment").field(&session.0).field(&[party.get()]);
    hash.field(big_r).field(salt).finish()
}

impl Hidden {
    /// This signer's opening for a peer. Empty for another party.
    ///
    /// # Security
    /// The caller must have assigned the presignature to one request, and must drop it if that attempt fails.
    pub fn opening(&self, to: PartyIndex) -> Vec<u8> {
        self.peers.get(&to).map(|peer| peer.own_opening.to_vec()).unwrap_or_default()
    }

    /// Checks every peer's opening.
    ///
    /// # Errors
    /// [`Check::Encoding`], [`Check::NonceCommitment`], [`Check::NonceInput`].
    pub fn open(self: Box<Self>, openings: &Received<'_>) -> Result<Box<Opened>, Abort> {
        on_wiped_stack(|| {
            let read = |party: &PartyIndex| Ok((*party, Reader::sent_by(*party, openings, Opening::read)?));
            self.check(&self.peers.keys().map(read).collect::<Result<_, _>>()?)
        })
    }

    /// Checks the decoded openings, and computes the nonce point `R = Σ R_j`.
    pub(crate) fn check(&self, openings: &BTreeMap<PartyIndex, Opening<'_>>) -> Result<Box<Opened>, Abort> {
        let Shares { mut big_r, phi, u, v } = self.shares;

        for (party, peer) in &self.peers {
            let opening = openings.get(party).ok_or(Abort::Misuse)?;

            // R_j must be the point that the peer committed to in round 1. The equation χ_ij·R_j = d_0·G + Γu then
            // shows that its first input to the multiplication was the discrete logarithm of R_j.
            let commitment = commitment(&self.session, *party, opening.big_r_bytes, opening.salt);
            let is_consistent = (opening.big_r * peer.chi).ct_eq(&(peer.d_0_point + opening.gamma_u));
            Check::NonceCommitment
                .require_public(*party, commitment == peer.commitment)
                .and_then(|()| Check::NonceInput.require(*party, is_consistent))
                .inspect_err(|_| peer.pairing.upgrade().iter().for_each(|pairing| pairing.destroy()))?;

            big_r += opening.big_r;
        }

        Ok(Box::new(Opened { big_r, phi, u, v }))
    }
}
