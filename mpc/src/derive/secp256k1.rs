//! BIP-32 over secp256k1 (section 7.1), and the output keys of BIP-341 (section 7.2).

use super::hmac_step;
use crate::fault::{Fault, Misuse};
use k256::elliptic_curve::PrimeField as _;
use k256::elliptic_curve::point::{AffineCoordinates as _, DecompactPoint as _};
use k256::elliptic_curve::sec1::ToSec1Point as _;
use k256::{AffinePoint, FieldBytes, ProjectivePoint, PublicKey, Scalar};
use sha2::{Digest as _, Sha256};
use tally_domain::{DerivationPath, Digest};

/// Returns the child key at `path`, the tweak to the root's secret key (big-endian), and the child's chain code.
pub(super) fn child(
    public_key: &[u8],
    chain_code: &Digest,
    path: &DerivationPath,
) -> Result<(PublicKey, [u8; 32], Digest), Fault> {
    let root = parse(public_key)?;

    let mut key = root;
    let mut tweak = Scalar::ZERO;
    let mut current_chain_code = *chain_code;
    for step in path.steps() {
        let (left, next_chain_code) = hmac_step(&current_chain_code, &encode(&key), *step)?;
        // BIP-32 does not reduce the left half of the HMAC. If it is at least the group order, the child does not
        // exist.
        tweak += canonical_scalar(left)?;
        key = add_tweak(&root, &tweak)?;
        current_chain_code = next_chain_code;
    }

    Ok((key, tweak.to_repr().into(), current_chain_code))
}

/// Encodes the root key as a BIP-32 `xpub` of depth 0. Its holder can compute every address, and nothing else.
///
/// # Errors
/// [`Misuse::BadPublicKey`] when the key is not secp256k1.
pub fn xpub(public_key: &[u8], chain_code: &Digest) -> Result<String, Fault> {
    let key = parse(public_key)?;
    let attrs = bip32::ExtendedKeyAttrs {
        depth: 0,
        parent_fingerprint: [0; 4],
        child_number: bip32::ChildNumber(0),
        chain_code: chain_code.0,
    };
    Ok(bip32::XPub::new(key.into(), attrs).to_string(bip32::Prefix::XPUB))
}

/// Computes the BIP-341 output key of an internal key: `Q = P + int(hash_TapTweak(P || root)) G`.
///
/// # Errors
/// [`Misuse::BadPublicKey`] when no point has that x; [`Misuse::NoSuchChild`] with a probability below 2^-127.
pub fn output_key(internal: &[u8; 32], merkle_root: Option<&Digest>) -> Result<[u8; 32], Fault> {
    let even_y_point = Option::<AffinePoint>::from(AffinePoint::decompact(&FieldBytes::from(*internal)));
    let even_y_point =
        even_y_point.and_then(|point| PublicKey::from_affine(point).ok()).ok_or(Fault::caller(Misuse::BadPublicKey))?;

    let tag = Sha256::digest("TapTweak");
    let hash = Sha256::new().chain_update(tag).chain_update(tag).chain_update(internal);
    let hash = merkle_root.into_iter().fold(hash, |hash, root| hash.chain_update(root.as_bytes())).finalize();

    Ok(x_only(&add_tweak(&even_y_point, &canonical_scalar(hash.into())?)?))
}

pub(super) fn x_only(key: &PublicKey) -> [u8; 32] {
    key.as_affine().x().into()
}

fn add_tweak(key: &PublicKey, tweak: &Scalar) -> Result<PublicKey, Fault> {
    let point = key.to_projective() + ProjectivePoint::mul_by_generator(tweak);
    PublicKey::from_affine(point.to_affine()).map_err(|_| Fault::caller(Misuse::NoSuchChild))
}

fn canonical_scalar(bytes: [u8; 32]) -> Result<Scalar, Fault> {
    Option::from(Scalar::from_repr(FieldBytes::from(bytes))).ok_or(Fault::caller(Misuse::NoSuchChild))
}

/// A compressed secp256k1 point that is not the identity.
fn parse(public_key: &[u8]) -> Result<PublicKey, Fault> {
    let key = PublicKey::from_sec1_bytes(public_key).map_err(|_| Fault::caller(Misuse::BadPublicKey))?;
    if encode(&key) == public_key { Ok(key) } else { Err(Fault::caller(Misuse::BadPublicKey)) }
}

pub(crate) fn encode(key: &PublicKey) -> Vec<u8> {
    key.to_sec1_point(true).as_bytes().to_vec()
}
