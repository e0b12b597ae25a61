//! Identifies our keys in a PSBT. Its key paths are only hints. A hint counts only if our root derives exactly that key
//! at that path.
//!
//! The *root* is the key that the request names, and "our" keys are the root and its BIP-32 children. The *account* is
//! the child at the request's path. A *step* is one index of a derivation path.

use super::fault::PsbtFault;
use super::fields::taproot_origin;
use super::maps::Map;
use crate::Wallet;
use bitcoin::NetworkKind;
use bitcoin::bip32::{ChainCode, ChildNumber, Fingerprint, Xpub};
use bitcoin::secp256k1::{PublicKey, Secp256k1, VerifyOnly};
use std::collections::BTreeMap;
use tally_domain::{DerivationPath, Edition, EditionRule};

/// First index of hardened steps.
const HARDENED: u32 = 1 << 31;

/// Maximum derivation steps per PSBT, at 30 µs each. The heaviest sweep needs about 9,000, for 500 inputs with 16
/// cosigners. Wallets that count paths from an account can triple the steps for the key's own inputs and outputs.
const STEPS_MAX: usize = 16_384;

/// The maximum before edition 3. It covers 100 inputs with 16 cosigners plus 3,000 of our own outputs.
const EDITION_TWO_STEPS_MAX: usize = 8_192;

/// Returns the root as a BIP-32 extended key. An HSM key has no chain code, so its root must not be used for
/// derivation.
pub fn root(wallet: &Wallet) -> Option<Xpub> {
    Some(Xpub {
        network: NetworkKind::Main,
        depth: 0,
        parent_fingerprint: Fingerprint::default(),
        child_number: ChildNumber::Normal { index: 0 },
        public_key: PublicKey::from_slice(&wallet.public_key).ok()?,
        chain_code: ChainCode::from(wallet.chain_code.map_or([0; 32], |code| code.0)),
    })
}

/// The extended key at a path.
pub fn derive_xpub(wallet: &Wallet, path: &DerivationPath) -> Option<Xpub> {
    KeyDeriver::new(wallet, Edition::NEWEST)?.derive_own(path.steps()).ok()?
}

pub(crate) fn child(wallet: &Wallet, path: &DerivationPath) -> Option<PublicKey> {
    derive_xpub(wallet, path).map(|key| key.public_key)
}

/// A key with the origin that the PSBT states for it.
pub(super) struct KeyOriginHint<'a> {
    /// 33 bytes, or for Taproot 32.
    key: &'a [u8],
    pub(super) fingerprint: Fingerprint,
    /// The steps after the last hardened one. Some wallets insist on prefixing an origin such as `84h/0h/0h`.
    steps: Vec<u32>,
}

/// The hints of a map, from its fields for ECDSA and for Taproot.
pub(super) fn hints<'a>(map: &Map<'a>, ecdsa: u8, taproot: u8) -> impl Iterator<Item = KeyOriginHint<'a>> {
    let taproot_origins = map.records_of_type(taproot).filter_map(|(key, value)| Some((key, taproot_origin(value)?)));
    map.records_of_type(ecdsa).chain(taproot_origins).filter_map(|(key, origin)| {
        let (fingerprint, path) = origin.split_first_chunk::<4>()?;
        let steps = path.as_chunks().0.iter().rev().map(|step| u32::from_le_bytes(*step));
        let mut steps: Vec<_> = steps.take_while(|step| *step < HARDENED).take(DerivationPath::MAX_DEPTH).collect();
        steps.reverse();
        Some(KeyOriginHint { key, fingerprint: Fingerprint::from(*fingerprint), steps })
    })
}

/// Derives and caches child keys. Fails after [`STEPS_MAX`] derivations, which bounds the work for one PSBT.
pub(super) struct KeyDeriver<'w> {
    pub(super) wallet: &'w Wallet,
    secp: Secp256k1<VerifyOnly>,
    root: Xpub,
    children: BTreeMap<(Xpub, u32), Option<Xpub>>,
    steps_max: usize,
}

impl<'w> KeyDeriver<'w> {
    pub(super) fn new(wallet: &'w Wallet, edition: Edition) -> Option<Self> {
        let steps_max = if edition.lacks(EditionRule::LargeSweeps) { EDITION_TWO_STEPS_MAX } else { STEPS_MAX };
        let secp = Secp256k1::verification_only();
        let children = BTreeMap::new();
        Some(Self { wallet, secp, root: root(wallet)?, children, steps_max })
    }

    /// The root's fingerprint, in hex.
    pub(super) fn fingerprint(&self) -> String {
        self.root.fingerprint().to_string()
    }

    /// The child of any extended key; `None` where BIP-32 has none.
    pub(super) fn derive_from(&mut self, mut key: Xpub, steps: &[u32]) -> Result<Option<Xpub>, PsbtFault> {
        for step in steps {
            if self.children.len() >= self.steps_max {
                return Err(PsbtFault::TooManyRecords);
            }
            // The `bitcoin` crate adds to the depth without a check.
            let derive = || (key.depth < u8::MAX).then(|| key.ckd_pub(&self.secp, (*step).into()).ok()).flatten();
            let Some(child) = *self.children.entry((key, *step)).or_insert_with(derive) else { return Ok(None) };
            key = child;
        }
        Ok(Some(key))
    }

    /// The child of our root.
    pub(super) fn derive_own(&mut self, steps: &[u32]) -> Result<Option<Xpub>, PsbtFault> {
        if self.wallet.chain_code.is_none() && !steps.is_empty() {
            Ok(None)
        } else {
            self.derive_from(self.root, steps)
        }
    }

    pub(super) fn account_xpub(&mut self) -> Result<Option<Xpub>, PsbtFault> {
        self.derive_own(self.wallet.account.steps())
    }

    /// The account's own key, which needs no hint. An HSM key has no children, so this is its only key.
    pub(super) fn account(&mut self) -> Result<Option<(DerivationPath, PublicKey)>, PsbtFault> {
        Ok(self.account_xpub()?.map(|key| (self.wallet.account.clone(), key.public_key)))
    }

    /// Finds the path at which our root derives the hint's key. The wallet may count steps from the root or from the
    /// account, or put a made-up origin before the branch and index.
    pub(super) fn find(&mut self, hint: &KeyOriginHint<'_>) -> Result<Option<(DerivationPath, PublicKey)>, PsbtFault> {
        let account = self.wallet.account.steps();
        let steps = hint.steps.as_slice();
        let last_two = steps.last_chunk::<2>().map_or(steps, |two| two);
        for steps in [steps.to_vec(), [account, steps].concat(), [account, last_two].concat()] {
            let Ok(path) = DerivationPath::new(steps) else { continue };
            let Some(Xpub { public_key, .. }) = self.derive_own(path.steps())? else { continue };
            if public_key.serialize().ends_with(hint.key) {
                return Ok(Some((path, public_key)));
            }
        }
        Ok(None)
    }

    /// Whether the hint carries the fingerprint of our root or account. This does not prove that the key is ours.
    pub(super) fn has_our_fingerprint(&mut self, hint: &KeyOriginHint<'_>) -> Result<bool, PsbtFault> {
        let account = self.account_xpub()?;
        Ok(account.into_iter().chain([self.root]).any(|key| key.fingerprint() == hint.fingerprint))
    }
}
