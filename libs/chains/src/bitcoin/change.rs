//! Identifies change outputs. The PSBT's own change markers are not trusted. An output is change only if we derive
//! exactly its script, at a path that the wallet of the inputs scans.
//!
//! "Our" keys are the key that the request names and its BIP-32 children. The *account* is the child at the request's
//! path. Wallets scan `0/i` below it for receiving addresses, and `1/i` for change. A *coin* is a UTXO.

use super::account::AddressType;
use super::coin::Coin;
use super::fault::PsbtFault;
use super::fields::{global, output};
use super::keys::{KeyDeriver, hints};
use super::lock::{COSIGNERS_MAX, Lock, Multisig, ScriptWrapping};
use super::maps::Map;
use bitcoin::Script;
use bitcoin::bip32::Xpub;
use tally_domain::DerivationPath;

/// An input, with the path of our child key that signs it. If several of our keys sign it, this is the first one's
/// path.
pub(super) struct OwnedInput<'c, 'a> {
    pub(super) coin: &'c Coin<'a>,
    pub(super) path: DerivationPath,
}

/// Distinguishes change from payments.
pub(super) struct ChangeDetector<'c, 'a, 'w> {
    keys: KeyDeriver<'w>,
    inputs: &'c [OwnedInput<'c, 'a>],
    /// The cosigners' extended keys, as the PSBT states them.
    xpubs: Vec<Xpub>,
}

impl<'c, 'a, 'w> ChangeDetector<'c, 'a, 'w> {
    pub(super) fn new(keys: KeyDeriver<'w>, inputs: &'c [OwnedInput<'c, 'a>], global: &Map<'_>) -> Self {
        // Some wallets write the version bytes of SLIP-132, which say nothing about the keys.
        let read = |(key, _): (&[u8], _)| Xpub::decode(&[&[0x04, 0x88, 0xb2, 0x1e], key.get(4..)?].concat()).ok();
        Self {
            keys,
            inputs,
            xpubs: global.records_of_type(global::XPUB).take(COSIGNERS_MAX).filter_map(read).collect(),
        }
    }

    /// Returns the derivation path of a change output, or `None` if the output is a payment.
    pub(super) fn change_path(&mut self, script: &Script, map: &Map<'_>) -> Result<Option<DerivationPath>, PsbtFault> {
        let has_same_script = |input: &OwnedInput<'_, '_>| *input.coin.output.script_pubkey == *script;
        // All inputs come from this same address, so returning funds to it adds no risk.
        if self.inputs.iter().all(has_same_script) {
            return Ok(self.inputs.first().map(|input| input.path.clone()));
        }
        if let Some(OwnedInput { coin: Coin { lock: Lock::Single(kind), merkle_root: None, .. }, path }) =
            self.inputs.iter().find(|input| has_same_script(input))
        {
            return self.single_key_change_path(path, *kind, true);
        }
        let (mut our_keys, mut is_marked_as_ours) = (Vec::new(), false);
        for hint in hints(map, output::BIP32_DERIVATION, output::TAP_BIP32_DERIVATION) {
            let found = self.keys.find(&hint)?;
            is_marked_as_ours |= found.is_some() || self.keys.has_our_fingerprint(&hint)?;
            our_keys.extend(found);
        }
        let types = AddressType::for_scheme(self.keys.wallet.scheme);
        for (path, key) in &our_keys {
            if let Some(kind) = types.iter().find(|kind| *kind.script(key) == *script) {
                return self.single_key_change_path(path, *kind, false);
            }
        }
        match Lock::from_scripts(script, map.get(output::REDEEM_SCRIPT), map.get(output::WITNESS_SCRIPT)) {
            Ok(Lock::Multisig(multisig)) => {
                let our_cosigner =
                    our_keys.into_iter().find(|(_, key)| multisig.keys.contains(&key.serialize().as_slice()));
                let Some((path, _)) = our_cosigner.filter(|(path, _)| self.keys.wallet.is_scanned_by_wallets(path))
                else {
                    return Ok(None);
                };
                Ok(self.matches_input_wallet(&multisig, &path)?.then_some(path))
            }
            // These scripts may let others spend the output even if they contain our key, so they count as payments.
            Ok(Lock::Single(AddressType::P2tr)) if map.get(output::TAP_TREE).is_some() => Ok(None),
            Err(PsbtFault::UnknownScript) if map.get(output::WITNESS_SCRIPT).is_some() => Ok(None),
            _ if is_marked_as_ours => Err(PsbtFault::FalseChange),
            _ => Ok(None),
        }
    }

    /// Returns the path if an output that pays one of our keys is change. `is_reused` means that an input has the same
    /// address.
    fn single_key_change_path(
        &self,
        path: &DerivationPath,
        kind: AddressType,
        is_reused: bool,
    ) -> Result<Option<DerivationPath>, PsbtFault> {
        let wallet = self.keys.wallet;
        let matches_input_type = self.inputs.iter().any(|input| input.coin.lock == Lock::Single(kind));
        match path.steps().strip_prefix(wallet.account.steps()) {
            // Another account of the key is a payee like any other.
            None => Ok(None),
            Some([]) if is_reused => Ok(Some(path.clone())),
            Some(_) if !wallet.is_scanned_by_wallets(path) => {
                Err(PsbtFault::LostChange { path: path.clone(), account: wallet.account.clone() })
            }
            Some(_) if matches_input_type => Ok(Some(path.clone())),
            // A receiving address of another type is a deliberate choice. The funds leave this wallet, so the policy
            // decides.
            Some([0, _]) => Ok(None),
            Some(_) => Err(PsbtFault::ChangeOfOtherType),
        }
    }

    /// Whether a multisig output belongs to the same wallet as *all* inputs. If one matching input were enough, a
    /// cosigner could add a small coin from a wallet that they constructed. The inputs authenticate the extended keys,
    /// because finding another extended key that derives the same key at `/branch/index` is infeasible.
    fn matches_input_wallet(&mut self, multisig: &Multisig<'_>, path: &DerivationPath) -> Result<bool, PsbtFault> {
        let Some(wallet) = self.identify_wallet(multisig, path)? else { return Ok(false) };
        let (mut all_sorted, mut same_order) = (multisig.keys.is_sorted(), true);
        for OwnedInput { coin, path } in self.inputs {
            let Lock::Multisig(spent) = &coin.lock else { return Ok(false) };
            let Some(other) = self.identify_wallet(spent, path)?.filter(|other| other.is_same_wallet(&wallet)) else {
                return Ok(false);
            };
            all_sorted &= spent.keys.is_sorted();
            same_order &= other.cosigners == wallet.cosigners;
        }
        // `sortedmulti` (BIP-67), or `multi`.
        Ok(all_sorted || same_order)
    }

    /// The wallet of a script in which our key is at `path`, if each of its other keys is at the same branch and index
    /// below an extended key of the PSBT.
    fn identify_wallet(
        &mut self,
        multisig: &Multisig<'_>,
        path: &DerivationPath,
    ) -> Result<Option<MultisigWallet>, PsbtFault> {
        let (Some(steps @ [_, _]), Some(our_xpub)) =
            (path.steps().strip_prefix(self.keys.wallet.account.steps()), self.keys.account_xpub()?)
        else {
            return Ok(None);
        };
        let mut children = Vec::new();
        for xpub in std::iter::once(&our_xpub).chain(&self.xpubs) {
            children.push(self.keys.derive_from(*xpub, steps)?.map(|child| child.public_key.serialize()));
        }
        let cosigner = |key: &&[u8]| children.iter().position(|child| child.is_some_and(|child| child == **key));
        let cosigners = multisig.keys.iter().map(cosigner).collect::<Option<_>>();
        Ok(cosigners.map(|cosigners| MultisigWallet { wrap: multisig.wrap, needed: multisig.needed, cosigners }))
    }
}

/// A multisig wallet.
struct MultisigWallet {
    wrap: ScriptWrapping,
    needed: usize,
    /// For each public key in the script, the index of the extended key that derives it. Index 0 is our account.
    cosigners: Vec<usize>,
}

impl MultisigWallet {
    /// Whether both wallets have the same script type, threshold and cosigners, ignoring the cosigners' order.
    fn is_same_wallet(&self, other: &Self) -> bool {
        let sorted = |wallet: &Self| {
            let mut cosigners = wallet.cosigners.clone();
            cosigners.sort_unstable();
            (wallet.wrap, wallet.needed, cosigners)
        };
        sorted(self) == sorted(other)
    }
}
