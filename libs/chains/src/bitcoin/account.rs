//! A key's addresses.

use crate::ChainError;
use bitcoin::hashes::Hash as _;
use bitcoin::key::TapTweak as _;
use bitcoin::secp256k1::{PublicKey, Secp256k1, XOnlyPublicKey};
use bitcoin::{Address, CompressedPublicKey, ScriptBuf, TapNodeHash};
use tally_domain::{Digest, ExactNetwork, Scheme};

/// The types of addresses that one key spends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressType {
    /// `bc1q...`
    P2wpkh,
    /// `3...`
    P2shP2wpkh,
    /// `1...`
    P2pkh,
    /// `bc1p...`
    P2tr,
}

impl AddressType {
    /// Returns the address types that a key of this scheme can spend.
    pub fn for_scheme(scheme: Scheme) -> &'static [Self] {
        match scheme {
            Scheme::EcdsaSecp256k1 => &[Self::P2wpkh, Self::P2shP2wpkh, Self::P2pkh],
            Scheme::Taproot => &[Self::P2tr],
            Scheme::Ed25519 => &[],
        }
    }

    pub fn default_for(scheme: Scheme) -> Self {
        if scheme == Scheme::Taproot { Self::P2tr } else { Self::P2wpkh }
    }

    /// Returns the type's name in CLI commands and API responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::P2wpkh => "p2wpkh",
            Self::P2shP2wpkh => "p2sh-p2wpkh",
            Self::P2pkh => "p2pkh",
            Self::P2tr => "p2tr",
        }
    }

    /// Reads the name.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::P2wpkh, Self::P2shP2wpkh, Self::P2pkh, Self::P2tr].into_iter().find(|kind| kind.as_str() == text)
    }

    /// Returns the output script that pays `key`. For Taproot, `key` is the internal key, with no script tree (BIP-86).
    pub fn script(self, key: &PublicKey) -> ScriptBuf {
        self.script_with(key, None)
    }

    pub(super) fn script_with(self, key: &PublicKey, merkle_root: Option<Digest>) -> ScriptBuf {
        let compressed = CompressedPublicKey(*key);
        match self {
            Self::P2wpkh => ScriptBuf::new_p2wpkh(&compressed.wpubkey_hash()),
            Self::P2shP2wpkh => Self::P2wpkh.script(key).to_p2sh(),
            Self::P2pkh => ScriptBuf::new_p2pkh(&compressed.pubkey_hash()),
            Self::P2tr => {
                let scripts = merkle_root.map(|root| TapNodeHash::from_byte_array(root.0));
                ScriptBuf::new_p2tr(&Secp256k1::verification_only(), key.x_only_public_key().0, scripts)
            }
        }
    }
}

/// The address of a compressed public key; for Taproot that is the internal key.
///
/// # Errors
/// [`ChainError::PublicKey`].
pub fn address(public_key: &[u8], kind: AddressType, network: ExactNetwork) -> Result<String, ChainError> {
    let key = PublicKey::from_slice(public_key).map_err(|_| ChainError::PublicKey)?;
    let address = Address::from_script(&kind.script(&key), super::library_network(network));
    address.map(|address| address.to_string()).map_err(|_| ChainError::PublicKey)
}

/// The address of a Taproot output's key, which is what signatures verify under.
///
/// # Errors
/// [`ChainError::PublicKey`].
pub fn output_address(output_key: &[u8], network: ExactNetwork) -> Result<String, ChainError> {
    let key = XOnlyPublicKey::from_slice(output_key).map_err(|_| ChainError::PublicKey)?;
    Ok(Address::p2tr_tweaked(key.dangerous_assume_tweaked(), super::library_network(network)).to_string())
}
