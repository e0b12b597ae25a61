//! Private derivation: BIP-32 for secp256k1, and SLIP-10 and RFC 8032 for Ed25519.

use crate::path::HARDENED;
use crate::{KeyFileError, WalletPath};
use bip32::{ChildNumber, ExtendedKey, ExtendedKeyAttrs, Prefix, XPrv};
use curve25519_dalek::scalar::clamp_integer;
use curve25519_dalek::{EdwardsPoint, Scalar};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha512};
use tally_domain::Digest;
use zeroize::Zeroizing;

/// 32 secret bytes.
pub(crate) type Secret = Zeroizing<[u8; 32]>;

/// A key that could be imported.
pub(crate) struct KeyPair {
    /// Big-endian for secp256k1, and little-endian for Ed25519.
    pub(crate) scalar: Secret,
    pub(crate) public_key: Vec<u8>,
    /// Present if the wallet has children of this key that nodes can derive.
    pub(crate) chain_code: Option<Digest>,
}

impl KeyPair {
    pub(crate) fn secp256k1(scalar: &[u8; 32]) -> Result<Self, KeyFileError> {
        Ok(Self { chain_code: None, ..Self::bip32(&extended_key(scalar, [0; 32], 0)?, &WalletPath::default())? })
    }

    pub(crate) fn bip32(root: &XPrv, path: &WalletPath) -> Result<Self, KeyFileError> {
        let key = path.0.iter().try_fold(root.clone(), |key, step| key.derive_child(ChildNumber(*step)));
        let key = key.map_err(|_| KeyFileError::Path("the key has no child at this path"))?;
        Ok(Self {
            scalar: Zeroizing::new(key.to_bytes()),
            public_key: key.public_key().to_bytes().into(),
            chain_code: Some(Digest(key.attrs().chain_code)),
        })
    }

    /// An Ed25519 private key is a seed. The scalar that signs is the clamped first half of its hash (RFC 8032, 5.1.5).
    pub(crate) fn from_ed25519_seed(seed: &[u8; 32]) -> Self {
        let hash = Zeroizing::new(<[u8; 64]>::from(Sha512::digest(seed)));
        Self::from_ed25519_scalar(&Zeroizing::new(clamp_integer(*first_half(&hash))), None)
    }

    pub(crate) fn from_ed25519_scalar(scalar: &[u8; 32], chain_code: Option<Digest>) -> Self {
        let scalar = Zeroizing::new(Scalar::from_bytes_mod_order(*scalar));
        let public_key = EdwardsPoint::mul_base(&scalar).compress().to_bytes().into();
        Self { scalar: Zeroizing::new(scalar.to_bytes()), public_key, chain_code }
    }

    /// The SLIP-10 chain code is dropped: it serves only hardened steps, and nodes would publish it.
    pub(crate) fn slip10(seed: &[u8; 64], path: &WalletPath) -> Result<Self, KeyFileError> {
        let mut node = hmac(b"ed25519 seed", &[seed])?;
        for step in &path.0 {
            if *step < HARDENED {
                return Err(KeyFileError::Path("every step of a Solana path is hardened, as in m/44h/501h/0h/0h"));
            }
            let (key, chain_code) = node.split_at(32);
            node = hmac(chain_code, &[&[0], key, &step.to_be_bytes()])?;
        }
        Ok(Self::from_ed25519_seed(&first_half(&node)))
    }
}

pub(crate) fn extended_key(scalar: &[u8; 32], chain_code: [u8; 32], depth: u8) -> Result<XPrv, KeyFileError> {
    let attrs = ExtendedKeyAttrs { depth, parent_fingerprint: [0; 4], child_number: ChildNumber(0), chain_code };
    let mut key = ExtendedKey { prefix: Prefix::XPRV, attrs, key_bytes: [0; 33] };
    key.key_bytes.iter_mut().skip(1).zip(scalar).for_each(|(to, from)| *to = *from);
    XPrv::try_from(key).map_err(|_| KeyFileError::OutOfRange)
}

pub(crate) fn first_half(bytes: &[u8; 64]) -> Secret {
    let mut half = Zeroizing::new([0; 32]);
    half.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
    half
}

fn hmac(key: &[u8], parts: &[&[u8]]) -> Result<Zeroizing<[u8; 64]>, KeyFileError> {
    // HMAC accepts keys of every length.
    let mut mac = Hmac::<Sha512>::new_from_slice(key).map_err(|_| KeyFileError::OutOfRange)?;
    parts.iter().for_each(|part| mac.update(part));
    Ok(Zeroizing::new(mac.finalize().into_bytes().into()))
}
