//! Non-hardened child key derivation (section 7). It uses only public data, so every node gets the same result.
//! secp256k1 follows BIP-32, and Ed25519 uses an analogous construction. For Taproot, the BIP-32 child is the internal
//! key of an output (BIP-86), and the output key signs.

mod ed25519;
mod secp256k1;

use crate::fault::{Fault, Misuse};
use hmac::{Hmac, KeyInit as _, Mac as _};
use parking_lot::Mutex;
use sha2::Sha512;
use std::collections::BTreeMap;
use tally_domain::{DerivationPath, Digest, Scheme};

pub(crate) use secp256k1::encode;
pub use secp256k1::{output_key, xpub};

/// Maximum number of cached keys, at about 500 bytes each. The cache is cleared when it overflows.
const CACHE_MAX: usize = 1_024;

/// All arguments of a derivation: scheme, root key, chain code, path and Merkle root.
type Arguments = (u32, Vec<u8>, Digest, Vec<u32>, Option<Digest>);

/// The keys that were derived recently. A node needs the same key several times for one signature, and each derivation
/// would validate the root and then multiply once for each step.
static CACHE: Mutex<BTreeMap<Arguments, DerivedKey>> = Mutex::new(BTreeMap::new());

/// A child key, and how it differs from its root. All of it is public.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DerivedKey {
    /// The key that signatures verify under. ECDSA: 33 bytes compressed. Ed25519: 32 bytes. Taproot: the output key of
    /// BIP-341, 32 bytes, x only.
    pub public_key: Vec<u8>,
    /// The scalar added to the root's secret key to get the child's (secp256k1 big-endian, Ed25519 little-endian). Zero
    /// for the root itself. It does not include the BIP-341 tweak.
    pub tweak: [u8; 32],
    /// The child's chain code.
    pub chain_code: Digest,
    /// Taproot: the Merkle root of the scripts that the output commits to. Without one, only the key can spend the
    /// output.
    pub merkle_root: Option<Digest>,
}

impl DerivedKey {
    /// Whether the tweak is zero.
    pub(crate) fn is_root(&self) -> bool {
        self.tweak == [0; 32]
    }
}

/// The key at `path` below the root of a key of that scheme.
///
/// # Errors
/// [`Misuse::BadPublicKey`], [`Misuse::NoSuchChild`].
pub fn derive(
    scheme: Scheme,
    public_key: &[u8],
    chain_code: &Digest,
    path: &DerivationPath,
) -> Result<DerivedKey, Fault> {
    derive_output(scheme, public_key, chain_code, path, None)
}

/// Derives the key at `path` for an output that may commit to scripts.
///
/// # Errors
/// As [`derive`]; [`Misuse::Scripts`] when a Merkle root is given for a non-Taproot key.
pub fn derive_output(
    scheme: Scheme,
    public_key: &[u8],
    chain_code: &Digest,
    path: &DerivationPath,
    merkle_root: Option<Digest>,
) -> Result<DerivedKey, Fault> {
    let arguments = (scheme.number(), public_key.to_vec(), *chain_code, path.steps().to_vec(), merkle_root);
    if let Some(key) = CACHE.lock().get(&arguments) {
        return Ok(key.clone());
    }

    let key = compute(scheme, public_key, chain_code, path, merkle_root)?;

    let mut cache = CACHE.lock();
    if cache.len() >= CACHE_MAX {
        cache.clear();
    }
    cache.insert(arguments, key.clone());
    Ok(key)
}

fn compute(
    scheme: Scheme,
    public_key: &[u8],
    chain_code: &Digest,
    path: &DerivationPath,
    merkle_root: Option<Digest>,
) -> Result<DerivedKey, Fault> {
    if merkle_root.is_some() && scheme != Scheme::Taproot {
        return Err(Fault::caller(Misuse::Scripts));
    }

    let (public_key, tweak, chain_code) = match scheme {
        Scheme::Ed25519 => ed25519::child(public_key, chain_code, path)?,
        Scheme::EcdsaSecp256k1 => {
            let (key, tweak, chain_code) = secp256k1::child(public_key, chain_code, path)?;
            (encode(&key), tweak, chain_code)
        }
        Scheme::Taproot => {
            let (internal, tweak, chain_code) = secp256k1::child(public_key, chain_code, path)?;
            let output = output_key(&secp256k1::x_only(&internal), merkle_root.as_ref())?;
            (output.to_vec(), tweak, chain_code)
        }
    };

    Ok(DerivedKey { public_key, tweak, chain_code, merkle_root })
}

/// Computes the HMAC of one BIP-32 step. The left half yields the tweak, and the right half is the child's chain code.
fn hmac_step(chain_code: &Digest, parent: &[u8], step: u32) -> Result<([u8; 32], Digest), Fault> {
    let mut mac = Hmac::<Sha512>::new_from_slice(chain_code.as_bytes()).map_err(|_| Fault::Bug { what: "HMAC key" })?;
    mac.update(parent);
    mac.update(&step.to_be_bytes());
    let output: [u8; 64] = mac.finalize().into_bytes().into();

    let (left, right) = output.split_first_chunk::<32>().ok_or(Fault::Bug { what: "half an HMAC" })?;
    let chain_code = Digest::from_slice(right).ok_or(Fault::Bug { what: "half an HMAC" })?;
    Ok((*left, chain_code))
}
