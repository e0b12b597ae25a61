//! The arithmetic of a signer in FROST(Ed25519, SHA-512): sections 4, 5.1, 5.2 and 6.1 of RFC 9591.
//!
//! It gives the same bytes as `frost-ed25519`, whose generic code multiplies without tables and encodes a point again
//! for each use. Here a point stays beside its encoding. Nonces and shares are handled in constant time, and
//! commitments, which are public, in variable time. The formulas in the comments are those of section 9.3 of the
//! specification.

use crate::derive::DerivedKey;
use curve25519_dalek_4::edwards::CompressedEdwardsY;
use curve25519_dalek_4::traits::{Identity as _, IsIdentity as _, VartimeMultiscalarMul as _};
use curve25519_dalek_4::{EdwardsPoint, Scalar};
use rand_core::CryptoRng;
use sha2::{Digest as _, Sha512};
use std::sync::LazyLock;
use tally_domain::PartyIndex;
use tally_ecdsa::declassify;
use zeroize::Zeroizing;

/// The suite's context string, which starts the input of every hash except the challenge.
const CONTEXT: &[u8] = b"FROST-ED25519-SHA512-v1";

/// A point of prime order, and its canonical encoding.
#[derive(Clone, Copy)]
pub(crate) struct Point {
    point: EdwardsPoint,
    bytes: [u8; 32],
}

impl Point {
    /// Reads a public point. Refuses the identity and points with torsion. That also refuses all non-canonical
    /// encodings, because none of them stands for a point of prime order.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.try_into().ok()?;
        let point = CompressedEdwardsY(bytes).decompress()?;

        // The scalar -1 is the order minus one, so adding the point once more gives the order times the point.
        let times_order =
            EdwardsPoint::vartime_double_scalar_mul_basepoint(&-Scalar::ONE, &point, &Scalar::ZERO) + point;
        (times_order.is_identity() && !point.is_identity()).then_some(Self { point, bytes })
    }

    /// Like [`Self::read`], with an eighth of the point as proof. Eight times any point of the curve has no torsion.
    fn read_proven(bytes: &[u8; 32], eighth: &[u8; 32]) -> Option<Self> {
        let point = CompressedEdwardsY(*eighth).decompress()?.mul_by_cofactor();
        Self::publish(point).filter(|proven| proven.bytes == *bytes)
    }

    /// Encodes a point of the prime-order group that everyone may know. Refuses the identity.
    fn publish(point: EdwardsPoint) -> Option<Self> {
        let bytes = point.compress().0.map(declassify);
        (bytes != CompressedEdwardsY::identity().0).then_some(Self { point, bytes })
    }

    /// The encoding of this point plus `tweak` times the generator, unless that is the identity.
    pub(crate) fn tweaked(&self, tweak: &Scalar) -> Option<[u8; 32]> {
        Self::publish(self.point + EdwardsPoint::mul_base(tweak)).map(|child| child.bytes)
    }
}

/// One signer's commitments to its two nonces.
#[derive(Clone, Copy)]
pub(crate) struct Commitment {
    pub(crate) party: PartyIndex,
    hiding: Point,
    binding: Point,
}

impl Commitment {
    /// Reads the two points that `party` has sent, which an [`OrderProof`] may follow.
    pub(crate) fn read(party: PartyIndex, bytes: &[u8]) -> Option<Self> {
        let [hiding, binding] = match bytes.as_chunks() {
            ([hiding, binding], []) => [Point::read(hiding), Point::read(binding)],
            ([hiding, binding, hiding_eighth, binding_eighth], []) => {
                [Point::read_proven(hiding, hiding_eighth), Point::read_proven(binding, binding_eighth)]
            }
            _ => return None,
        };
        Some(Self { party, hiding: hiding?, binding: binding? })
    }

    pub(crate) fn to_bytes(self) -> [[u8; 32]; 2] {
        [self.hiding.bytes, self.binding.bytes]
    }
}

/// An eighth of each point of a commitment. It reveals nothing, because anyone could compute it from the commitment.
pub(crate) struct OrderProof([EdwardsPoint; 2]);

impl OrderProof {
    pub(crate) fn to_bytes(&self) -> [[u8; 32]; 2] {
        self.0.map(|eighth| eighth.compress().0.map(declassify))
    }
}

/// A signer's nonces for one signature.
pub(crate) struct Nonces {
    /// The hiding nonce and the binding nonce. Boxed, so that a move leaves no copies.
    scalars: Box<Zeroizing<[Scalar; 2]>>,
    me: PartyIndex,
    committed: [[u8; 32]; 2],
}

/// A signature share, and the group commitment R that it is for.
pub(crate) struct Signed {
    pub(crate) big_r: [u8; 32],
    pub(crate) share: [u8; 32],
}

impl Nonces {
    /// Derives both nonces from fresh randomness and the secret share. Returns `None` if one of them is zero.
    pub(crate) fn commit<R: CryptoRng + ?Sized>(
        me: PartyIndex,
        share: &Scalar,
        rng: &mut R,
    ) -> Option<(Self, Commitment, OrderProof)> {
        static EIGHTH: LazyLock<Scalar> = LazyLock::new(|| Scalar::from(8_u8).invert());

        // d_i and e_i, each Hs("nonce", 32 random bytes ‖ share_i).
        let mut scalars = Box::new(Zeroizing::new([Scalar::ZERO; 2]));
        for scalar in scalars.iter_mut() {
            let mut random = Zeroizing::new([0; 32]);
            rng.fill_bytes(random.as_mut_slice());
            *scalar = hash_to_scalar(&[CONTEXT, b"nonce", random.as_slice(), share.as_bytes()]);
        }

        // D_i = 8·D'_i and E_i = 8·E'_i. One multiplication thus gives both a point and its order proof.
        let eighths = scalars.each_ref().map(|scalar| EdwardsPoint::mul_base(&Zeroizing::new(scalar * *EIGHTH)));
        let [hiding, binding] = eighths.map(|eighth| Point::publish(eighth.mul_by_cofactor()));
        let commitment = Commitment { party: me, hiding: hiding?, binding: binding? };

        Some((Self { scalars, me, committed: commitment.to_bytes() }, commitment, OrderProof(eighths)))
    }

    /// Signs under a child of the key that `share` belongs to. `list` has the commitments of distinct signers, in the
    /// order of their index. Returns `None` if it lacks this signer's own, or if R is the identity.
    pub(crate) fn sign(&self, share: &Scalar, key: &DerivedKey, list: &[Commitment], message: &[u8]) -> Option<Signed> {
        // RFC 9591 requires a signer to find its own commitments in the list before it uses the nonces.
        let position = list.iter().position(|entry| entry.party == self.me && entry.to_bytes() == self.committed)?;

        // R = Σ (D_j + ρ_j·E_j). All of these values are public, so variable time is safe.
        let factors = binding_factors(&key.public_key, list, message);
        let bound = EdwardsPoint::vartime_multiscalar_mul(&factors, list.iter().map(|entry| entry.binding.point));
        let big_r = Point::publish(list.iter().fold(bound, |sum, entry| sum + entry.hiding.point))?.bytes;

        // z_i = d_i + ρ_i·e_i + λ_i·x_i·c, where `weight` is λ_i·c and `child_share` is x_i.
        let weight = lagrange(self.me, list)? * hash_to_scalar(&[&big_r, &key.public_key, message]);
        let child_share = Zeroizing::new(share + read_scalar(key.tweak)?);
        let [hiding, binding] = &**self.scalars;
        Some(Signed { big_r, share: (hiding + binding * factors.get(position)? + weight * *child_share).to_bytes() })
    }
}

/// Reads a public scalar. Refuses one that is not below the order.
pub(crate) fn read_scalar(bytes: [u8; 32]) -> Option<Scalar> {
    Scalar::from_canonical_bytes(bytes).into()
}

/// `ρ_j` for each signer. It hashes the key, the message and all commitments, so a change to any of them changes R.
fn binding_factors(public_key: &[u8], list: &[Commitment], message: &[u8]) -> Vec<Scalar> {
    let identifier = |entry: &Commitment| Scalar::from(entry.party.get()).to_bytes();
    let encoded = Vec::from_iter(list.iter().map(|entry| [identifier(entry), entry.hiding.bytes, entry.binding.bytes]));
    let list_hash = hash(&[CONTEXT, b"com", encoded.as_flattened().as_flattened()]);
    let message_hash = hash(&[CONTEXT, b"msg", message]);

    let factor = |entry| hash_to_scalar(&[CONTEXT, b"rho", public_key, &message_hash, &list_hash, &identifier(entry)]);
    list.iter().map(factor).collect()
}

/// The Lagrange coefficient of `me` among the signers, for the value at zero.
fn lagrange(me: PartyIndex, list: &[Commitment]) -> Option<Scalar> {
    /// The inverses of 1, 2, and so on, up to the largest difference between two indices.
    static INVERSES: LazyLock<Vec<Scalar>> =
        LazyLock::new(|| (1..PartyIndex::MAX).map(|difference| Scalar::from(difference).invert()).collect());

    let factor = |peer: PartyIndex| {
        let inverse = INVERSES.get(usize::from(peer.get().abs_diff(me.get())).checked_sub(1)?)?;
        let magnitude = Scalar::from(peer.get()) * inverse;
        Some(if peer > me { magnitude } else { -magnitude })
    };
    list.iter().map(|entry| entry.party).filter(|party| *party != me).map(factor).product()
}

fn hash(parts: &[&[u8]]) -> [u8; 64] {
    parts.iter().fold(Sha512::new(), |hash, part| hash.chain_update(part)).finalize().into()
}

fn hash_to_scalar(parts: &[&[u8]]) -> Scalar {
    Scalar::from_bytes_mod_order_wide(&Zeroizing::new(hash(parts)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use curve25519_dalek_4::constants::EIGHT_TORSION;

    #[test]
    fn a_proof_admits_exactly_the_points_that_the_multiplication_admits() {
        for multiple in 0..4_u8 {
            let eighth = EdwardsPoint::mul_base(&Scalar::from(multiple));
            for (index, torsion) in EIGHT_TORSION.iter().enumerate() {
                let bytes = (eighth.mul_by_cofactor() + torsion).compress().0;
                let expected = Point::read(&bytes).map(|read| read.point);
                assert_eq!(expected.is_some(), multiple != 0 && index == 0);
                for proof in EIGHT_TORSION.map(|torsion| (eighth + torsion).compress().0) {
                    assert_eq!(Point::read_proven(&bytes, &proof).map(|read| read.point), expected);
                }
            }
        }
    }

    #[test]
    fn a_commitment_with_a_damaged_proof_is_refused() {
        let me = PartyIndex::new(1).unwrap();
        let (_, own, proof) = Nonces::commit(me, &Scalar::ONE, &mut rand::rng()).unwrap();
        let bytes = [own.to_bytes(), proof.to_bytes()].concat().concat();
        for length in 0..=bytes.len() {
            let read = Commitment::read(me, &bytes[..length]).map(Commitment::to_bytes);
            assert_eq!(read, [64, 128].contains(&length).then_some(own.to_bytes()));
        }
        for bit in 0..8 * bytes.len() {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(Commitment::read(me, &damaged).is_none(), "bit {bit}");
        }
    }

    /// The other tests have no key with the highest index, because generating one takes seconds.
    #[test]
    fn lagrange_coefficients_match_the_library_for_all_indices() {
        let point = Point::publish(EdwardsPoint::mul_base(&Scalar::ONE)).unwrap();
        let parties = (1..=PartyIndex::MAX).map(|index| PartyIndex::new(index).unwrap());
        let list = Vec::from_iter(parties.clone().map(|party| Commitment { party, hiding: point, binding: point }));
        for me in parties.clone() {
            assert_eq!(
                lagrange(me, &list),
                crate::sharing::lagrange::<crate::frost::Ed25519>(parties.clone(), me).ok()
            );
        }
    }
}
