//! Derives the EVM addresses of a key.

use alloy_primitives::Address;
use bitcoin::NetworkKind;
use bitcoin::bip32::{ChainCode, ChildNumber, Fingerprint, Xpub};
use bitcoin::secp256k1::{PublicKey, Secp256k1, VerifyOnly};
use tally_chains::Wallet;
use tally_domain::{DerivationPath, Scheme};

/// A derived key. Each of its children costs one further step of derivation, whatever the depth.
pub struct Parent {
    curve: Secp256k1<VerifyOnly>,
    key: Xpub,
    has_children: bool,
}

impl Parent {
    /// Derives the key at a path. Returns `None` unless the key is an ECDSA key that has this path.
    pub fn at(wallet: &Wallet, path: &DerivationPath) -> Option<Self> {
        let has_children = wallet.chain_code.is_some();
        if wallet.scheme != Scheme::EcdsaSecp256k1 || !(has_children || path.is_root()) {
            return None;
        }
        let root = Xpub {
            network: NetworkKind::Main,
            depth: 0,
            parent_fingerprint: Fingerprint::default(),
            child_number: ChildNumber::Normal { index: 0 },
            public_key: PublicKey::from_slice(&wallet.public_key).ok()?,
            chain_code: ChainCode::from(wallet.chain_code.map_or([0; 32], |code| code.0)),
        };
        let curve = Secp256k1::verification_only();
        let steps: Vec<_> = path.steps().iter().map(|index| ChildNumber::Normal { index: *index }).collect();
        Some(Self { key: root.derive_pub(&curve, &steps).ok()?, curve, has_children })
    }

    pub fn address(&self) -> Address {
        address(&self.key)
    }

    /// The address of a child. Returns `None` for a key in an HSM, which has no children.
    pub fn child(&self, index: u32) -> Option<Address> {
        let index = ChildNumber::from_normal_idx(index).ok().filter(|_| self.has_children)?;
        Some(address(&self.key.ckd_pub(&self.curve, index).ok()?))
    }
}

fn address(key: &Xpub) -> Address {
    let [_, coordinates @ ..] = key.public_key.serialize_uncompressed();
    Address::from_raw_public_key(&coordinates)
}
