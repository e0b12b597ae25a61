//! Ed25519 child derivation (section 7.3), modelled on BIP-32. Each step hashes the parent's 32 bytes and the index
//! under the chain code. The left half is read as an RFC 8032 scalar, reduced, and added to the key. No standard
//! applies: SLIP-10 and BIP32-Ed25519 start from a seed, which no node has.

use super::hmac_step;
use crate::ed25519::Point;
use crate::fault::{Fault, Misuse};
use curve25519_dalek_4::Scalar;
use tally_domain::{DerivationPath, Digest};

/// Returns the child key at `path`, the tweak to the root's secret scalar (little-endian), and the child's chain code.
pub(super) fn child(
    public_key: &[u8],
    chain_code: &Digest,
    path: &DerivationPath,
) -> Result<(Vec<u8>, [u8; 32], Digest), Fault> {
    let root = Point::read(public_key).ok_or(Fault::caller(Misuse::BadPublicKey))?;

    let mut key = public_key.to_vec();
    let mut tweak = Scalar::ZERO;
    let mut current_chain_code = *chain_code;
    for step in path.steps() {
        let (left, next_chain_code) = hmac_step(&current_chain_code, &key, *step)?;
        tweak += Scalar::from_bytes_mod_order(left);
        key = root.tweaked(&tweak).ok_or(Fault::caller(Misuse::NoSuchChild))?.to_vec();
        current_chain_code = next_chain_code;
    }

    Ok((key, tweak.to_bytes(), current_chain_code))
}
