//! Ed25519 child derivation, modelled on BIP-32. Each step hashes the parent's 32 bytes and the index under the chain
//! code. The left half is read as an RFC 8032 scalar, reduced, and added to the key. No standard applies: SLIP-10 and
//! BIP32-Ed25519 start from a seed, which no node has.

use super::hmac_step;
use crate::fault::{Fault, Misuse};
use crate::frost::Ed25519;
use frost_core::{Field as _, Group as _, Scalar, VerifyingKey};
use frost_ed25519::{Ed25519Group, Ed25519ScalarField};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tally_domain::{DerivationPath, Digest};

/// Maximum number of cached root keys, at 200 bytes each. The cache is cleared when it overflows.
const ROOT_CACHE_MAX: usize = 1_024;

/// Cache of validated root points. Validation costs a scalar multiplication, and one signature derives several times.
static ROOT_CACHE: Mutex<BTreeMap<Vec<u8>, VerifyingKey<Ed25519>>> = Mutex::new(BTreeMap::new());

/// Refuses the identity, points with torsion and non-canonical encodings.
fn read_root(bytes: &[u8]) -> Result<VerifyingKey<Ed25519>, Fault> {
    let roots = || ROOT_CACHE.lock();
    if let Some(root) = roots().get(bytes) {
        return Ok(*root);
    }
    let root = VerifyingKey::deserialize(bytes).map_err(|_| Fault::caller(Misuse::BadPublicKey))?;
    let mut roots = roots();
    if roots.len() >= ROOT_CACHE_MAX {
        roots.clear();
    }
    roots.insert(bytes.to_vec(), root);
    Ok(root)
}

/// Returns the child key at `path`, the tweak to the root's secret scalar (little-endian), and the child's chain code.
pub(super) fn child(
    public_key: &[u8],
    chain_code: &Digest,
    path: &DerivationPath,
) -> Result<(Vec<u8>, [u8; 32], Digest), Fault> {
    let root = read_root(public_key)?;
    let mut key = public_key.to_vec();
    let mut tweak = Ed25519ScalarField::zero();
    let mut current_chain_code = *chain_code;
    for step in path.steps() {
        let (left, next_chain_code) = hmac_step(&current_chain_code, &key, *step)?;
        tweak += Scalar::<Ed25519>::from_bytes_mod_order(left);
        let point = root.to_element() + Ed25519Group::generator() * tweak;
        // The library refuses to serialise the identity point, which is not a valid key.
        key = Ed25519Group::serialize(&point).map_err(|_| Fault::caller(Misuse::NoSuchChild))?.to_vec();
        current_chain_code = next_chain_code;
    }
    Ok((key, Ed25519ScalarField::serialize(&tweak), current_chain_code))
}
