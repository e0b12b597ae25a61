//! Identifies the key's own outputs. The PSBT's change markers are not trusted. An output is the key's own only if we
//! derive exactly its script, and is change only at a path that the wallet of the inputs scans.
//!
//! "Our" keys are the key that the request names and its BIP-32 children. The *account* is the child at the request's
//! path. Wallets scan `0/i` below it for receiving addresses, and `1/i` for change. A *coin* is a UTXO.

use super::account::AddressType;
use super::coin::Coin;
use super::fault::PsbtFault;
use super::fields::output;
use super::keys::{KeyDeriver, hints};
use super::lock::{Lock, Multisig};
use super::maps::Map;
use super::multisig::InputWallet;
use super::receivers::Receivers;
use super::remark::Remark;
use bitcoin::Script;
use std::collections::BTreeMap;
use tally_domain::{DerivationPath, Edition, EditionRule, Phrase, Reason, Scheme, phrase};

/// An input, with the path of our child key that signs it. If several of our keys sign it, this is the first one's
/// path.
pub(super) struct OwnedInput<'c, 'a> {
    pub(super) coin: &'c Coin<'a>,
    pub(super) path: DerivationPath,
}

/// Where an output's coins go.
pub(super) enum Destination {
    /// To the wallet of the inputs, at a path that it scans.
    Change(DerivationPath),
    /// From edition 3: to the account, at a path that ordinary wallets do not scan.
    Unscanned(DerivationPath),
    /// Out of the wallet. From edition 3, it has a path if our key alone can spend it.
    Payment(Option<DerivationPath>),
}

/// An output's destination, and the reason if it looks like change but is not.
type Classified = (Destination, Option<Remark>);

fn payment(remark: Option<Remark>) -> Classified {
    (Destination::Payment(None), remark)
}

/// Distinguishes change from payments. The work for one output does not depend on the number of inputs.
pub(super) struct ChangeDetector<'c, 'a, 'w> {
    edition: Edition,
    keys: KeyDeriver<'w>,
    receivers: &'c Receivers<'w>,
    /// The first input of each address.
    spent_addresses: BTreeMap<&'c Script, &'c OwnedInput<'c, 'a>>,
    /// The distinct address types of the inputs. `None` stands for multisig.
    spent_types: Vec<Option<AddressType>>,
    multisig: InputWallet<'c, 'a>,
}

impl<'c, 'a, 'w> ChangeDetector<'c, 'a, 'w> {
    pub(super) fn new(
        edition: Edition,
        keys: KeyDeriver<'w>,
        inputs: &'c [OwnedInput<'c, 'a>],
        receivers: &'c Receivers<'w>,
        global: &Map<'_>,
    ) -> Self {
        let mut spent_addresses = BTreeMap::new();
        let mut spent_types = Vec::new();
        for input in inputs {
            spent_addresses.entry(input.coin.output.script_pubkey.as_script()).or_insert(input);
            let kind = if let Lock::Single(kind) = input.coin.lock { Some(kind) } else { None };
            if !spent_types.contains(&kind) {
                spent_types.push(kind);
            }
        }
        Self { edition, keys, receivers, spent_addresses, spent_types, multisig: InputWallet::new(inputs, global) }
    }

    pub(super) fn classify(&mut self, script: &Script, map: &Map<'_>) -> Result<Classified, PsbtFault> {
        match self.spent_addresses.get(script) {
            // All inputs come from this same address, so returning funds to it adds no risk.
            Some(input) if self.spent_addresses.len() == 1 => {
                return Ok((Destination::Change(input.path.clone()), None));
            }
            Some(OwnedInput { coin: Coin { lock: Lock::Single(kind), merkle_root: None, .. }, path }) => {
                return self.single_key(path, *kind, true);
            }
            _ => {}
        }
        if let Some((path, kind)) = self.receivers.find(script) {
            // The client has named the path, so it does not expect change.
            return self.single_key(path, kind, false).map(|(destination, _)| (destination, None));
        }
        let mut our_keys = Vec::new();
        let mut is_marked_as_ours = false;
        let mut stated = None;
        for hint in hints(map, output::BIP32_DERIVATION, output::TAP_BIP32_DERIVATION) {
            let found = self.keys.find(&hint)?;
            is_marked_as_ours |= found.is_some() || self.keys.has_our_fingerprint(&hint)?;
            our_keys.extend(found);
            stated = stated.or(Some(hint.fingerprint));
        }
        let scheme = self.keys.wallet.scheme;
        for (path, key) in &our_keys {
            if let Some(kind) = AddressType::for_scheme(scheme).iter().find(|kind| *kind.script(key) == *script) {
                return self.single_key(path, *kind, false);
            }
        }
        let if_marked = |remark| is_marked_as_ours.then_some(remark);
        match Lock::from_scripts(script, map.get(output::REDEEM_SCRIPT), map.get(output::WITNESS_SCRIPT)) {
            Ok(Lock::Multisig(multisig)) => {
                match our_keys.into_iter().find(|(_, key)| multisig.keys.contains(&key.serialize().as_slice())) {
                    Some((path, _)) => self.multisig(&multisig, path),
                    None => Ok(payment(self.spent_types.contains(&None).then_some(Remark::UnmarkedMultisig))),
                }
            }
            // These scripts may let others spend the output even if they contain our key, so they count as payments.
            Ok(Lock::Single(AddressType::P2tr)) if map.get(output::TAP_TREE).is_some() => {
                Ok(payment(if_marked(Remark::ScriptTree)))
            }
            Err(PsbtFault::UnknownScript) if map.get(output::WITNESS_SCRIPT).is_some() => {
                Ok(payment(if_marked(Remark::UnknownScript)))
            }
            _ if is_marked_as_ours => Err(PsbtFault::FalseChange { advice: false_change_advice(script, scheme) }),
            _ => Ok(payment(stated.map(|stated| Remark::OtherKey { stated, own: self.keys.fingerprint() }))),
        }
    }

    /// Classifies an output that pays one of our keys alone. `is_reused` means that an input has the same address.
    fn single_key(&self, path: &DerivationPath, kind: AddressType, is_reused: bool) -> Result<Classified, PsbtFault> {
        let wallet = self.keys.wallet;
        let has_own_addresses = self.edition.has(EditionRule::OwnAddresses);
        let owned = || path.clone();
        let account = || wallet.account.clone();
        let Some(steps) = path.steps().strip_prefix(wallet.account.steps()) else {
            let remark = Remark::OtherAccount { path: owned(), account: account() };
            return Ok((Destination::Payment(has_own_addresses.then(owned)), Some(remark)));
        };
        let is_only_key = has_own_addresses && wallet.chain_code.is_none();
        let is_scanned = wallet.is_scanned_by_wallets(path) || steps.is_empty() && (is_reused || is_only_key);
        let spends_multisig = self.spent_types.contains(&None);
        match (is_scanned, has_own_addresses) {
            (false, true) => Ok((Destination::Unscanned(owned()), None)),
            (false, false) => Err(PsbtFault::LostChange { path: owned(), account: account() }),
            _ if self.spent_types.contains(&Some(kind)) => Ok((Destination::Change(owned()), None)),
            (_, true) if spends_multisig => {
                Ok((Destination::Payment(Some(owned())), Some(Remark::LeavesMultisig { path: owned() })))
            }
            (_, true) => Ok((Destination::Change(owned()), None)),
            // A receiving address of another type is a deliberate choice, so the policy decides.
            _ if steps.first() == Some(&0) => Ok(payment(Some(Remark::OtherType { path: owned() }))),
            _ => Err(PsbtFault::NeedsEditionThree {
                what: phrase!("psbt.new_change_type", "change of an address type that no input has"),
                reason: Reason::TxUnsafe,
            }),
        }
    }

    /// Classifies a multisig output that has our key at `path`. It gets the path only if it belongs to the wallet of
    /// the inputs. The policy would otherwise take another party's script for a treasury address.
    fn multisig(&mut self, multisig: &Multisig<'_>, path: DerivationPath) -> Result<Classified, PsbtFault> {
        let wallet = self.keys.wallet;
        let is_scanned = wallet.is_scanned_by_wallets(&path);
        let has_branch_and_index = matches!(path.steps().strip_prefix(wallet.account.steps()), Some([_, _]));
        if !has_branch_and_index || !is_scanned && self.edition.lacks(EditionRule::OwnAddresses) {
            return Ok(payment(Some(Remark::UnscannedMultisig { path, account: wallet.account.clone() })));
        }
        Ok(match self.multisig.mismatch(&mut self.keys, multisig, &path)? {
            // More extended keys would not help a transaction that also spends single-key coins.
            Some(_) if self.spent_types != [None] => payment(Some(Remark::OtherMultisig)),
            Some(remark) => payment(Some(remark)),
            None if is_scanned => (Destination::Change(path), None),
            None => (Destination::Unscanned(path), None),
        })
    }
}

/// The likely reason that an honest wallet marked this script as change.
fn false_change_advice(script: &Script, scheme: Scheme) -> Phrase {
    match (script.is_p2tr(), scheme == Scheme::Taproot) {
        (true, false) => phrase!(
            "psbt.ecdsa_change",
            "an ECDSA key cannot spend a Taproot output, so use P2WPKH, P2SH-P2WPKH or P2PKH for change"
        ),
        (false, true) => {
            phrase!("psbt.taproot_change", "a Taproot key can spend only Taproot outputs, so use P2TR for change")
        }
        (true, true) => {
            phrase!("psbt.taproot_path", "correct its `tapBip32Derivation`, and give change no script tree")
        }
        _ if script.is_p2wsh() || script.is_p2sh() => {
            phrase!(
                "psbt.multisig_path",
                "correct its `bip32Derivation`, and for multisig add its `witnessScript` and any `redeemScript`"
            )
        }
        _ => phrase!("psbt.change_path", "correct its `bip32Derivation`, and check the wallet that built the PSBT"),
    }
}
