//! Scalars and points of secp256k1, and their encodings (section 3).

use crate::scalar::reduce_once;
use k256::elliptic_curve::PrimeField as _;
use k256::elliptic_curve::point::{AffineCoordinates as _, DecompressPoint as _};
use k256::{AffinePoint, FieldBytes, ProjectivePoint, Scalar};
use rand_core::CryptoRng;
use subtle::Choice;

pub(crate) const SCALAR_BYTES: usize = 32;
pub(crate) const POINT_BYTES: usize = 33;

/// The first byte of a point whose y is even. For an odd y it is one more.
const EVEN: u8 = 2;

/// Reduces 32 bytes modulo the order. The bias is negligible only because the order is within 2^129 of 2^256.
#[inline(always)]
pub(crate) fn reduce(bytes: [u8; SCALAR_BYTES]) -> Scalar {
    let mut limbs = [0; 4];
    for (limb, bytes) in limbs.iter_mut().rev().zip(bytes.as_chunks().0) {
        *limb = u64::from_be_bytes(*bytes);
    }
    reduce_once(limbs, false)
}

pub(crate) fn random_bytes<const N: usize, R: CryptoRng + ?Sized>(rng: &mut R) -> [u8; N] {
    let mut bytes = [0; N];
    rng.fill_bytes(&mut bytes);
    bytes
}

pub(crate) fn random_scalar<R: CryptoRng + ?Sized>(rng: &mut R) -> Scalar {
    reduce(random_bytes(rng))
}

pub(crate) fn times_generator(scalar: &Scalar) -> ProjectivePoint {
    ProjectivePoint::mul_by_generator(scalar)
}

pub(crate) fn encode_scalar(scalar: &Scalar) -> [u8; SCALAR_BYTES] {
    scalar.to_repr().into()
}

/// Returns `None` for a value that is not below the order.
pub(crate) fn decode_scalar(bytes: &[u8; SCALAR_BYTES]) -> Option<Scalar> {
    let scalar = Scalar::from_repr(FieldBytes::from(*bytes));
    let is_valid = crate::secrets::declassify(scalar.is_some().unwrap_u8()) == 1;
    is_valid.then_some(scalar.unwrap_or(Scalar::ZERO))
}

/// Encodes a point without a branch, which the library's own encoding has for the identity. The identity gives bytes
/// that [`decode_point`] refuses, because no point has x = 0.
pub(crate) fn encode_point(point: &ProjectivePoint) -> [u8; POINT_BYTES] {
    let point = point.to_affine();
    let mut bytes = [0; POINT_BYTES];
    let [prefix, x @ ..] = &mut bytes;
    *prefix = EVEN.wrapping_add(point.y_is_odd().unwrap_u8());
    *x = point.x().into();
    bytes
}

/// Decodes a public point. The result is never the identity.
pub(crate) fn decode_point(bytes: &[u8; POINT_BYTES]) -> Option<ProjectivePoint> {
    let [prefix, x @ ..] = bytes;
    let is_odd = prefix.checked_sub(EVEN).filter(|parity| *parity <= 1)?;
    AffinePoint::decompress(&FieldBytes::from(*x), Choice::from(is_odd)).into_option().map(ProjectivePoint::from)
}
