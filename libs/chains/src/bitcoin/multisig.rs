//! Decides whether a multisig output belongs to the same wallet as *all* inputs. If one matching input were enough, a
//! cosigner could add a small coin from a wallet that they constructed. The inputs authenticate the PSBT's extended
//! keys, because finding another extended key that derives the same key at `/branch/index` is infeasible.

use super::change::OwnedInput;
use super::fault::PsbtFault;
use super::fields::global;
use super::keys::KeyDeriver;
use super::lock::{COSIGNERS_MAX, Lock, Multisig, ScriptWrapping};
use super::maps::Map;
use super::remark::Remark;
use bitcoin::bip32::Xpub;
use tally_domain::DerivationPath;

/// The multisig wallet that a transaction spends from, if there is one.
pub(super) struct InputWallet<'c, 'a> {
    inputs: &'c [OwnedInput<'c, 'a>],
    /// The cosigners' extended keys, as the PSBT states them.
    xpubs: Vec<Xpub>,
    /// How the inputs compare with the first one. It is computed when the first output needs it.
    agreement: Option<Agreement>,
}

/// How far the multisig scripts of all inputs agree with that of the first.
#[derive(Clone, Copy)]
enum Agreement {
    /// They are not all of one wallet.
    Mixed,
    SameWallet {
        all_sorted: bool,
        same_order: bool,
    },
}

struct MultisigWallet {
    wrap: ScriptWrapping,
    needed: usize,
    /// For each public key in the script, the index of the extended key that derives it. Index 0 is our account.
    cosigners: Vec<usize>,
    /// Whether the script's keys are sorted (BIP-67).
    is_sorted: bool,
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

impl<'c, 'a> InputWallet<'c, 'a> {
    pub(super) fn new(inputs: &'c [OwnedInput<'c, 'a>], global: &Map<'_>) -> Self {
        // Some wallets write the version bytes of SLIP-132, which say nothing about the keys.
        let read = |(key, _): (&[u8], _)| Xpub::decode(&[&[0x04, 0x88, 0xb2, 0x1e], key.get(4..)?].concat()).ok();
        let xpubs = global.records_of_type(global::XPUB).take(COSIGNERS_MAX).filter_map(read).collect();
        Self { inputs, xpubs, agreement: None }
    }

    /// Returns the reason that an output with our key at `path` is not in this wallet, or `None` if it is.
    pub(super) fn mismatch(
        &mut self,
        keys: &mut KeyDeriver<'_>,
        multisig: &Multisig<'_>,
        path: &DerivationPath,
    ) -> Result<Option<Remark>, PsbtFault> {
        let Some(output) = self.identify(keys, multisig, path)? else {
            let has_too_few = self.xpubs.len() + 1 < multisig.keys.len();
            return Ok(Some(if has_too_few { Remark::MissingXpubs } else { Remark::UnknownCosigner }));
        };
        let first = self.inputs.first().map(|input| self.identify_input(keys, input)).transpose()?.flatten();
        let Some(first) = first.filter(|first| first.is_same_wallet(&output)) else {
            return Ok(Some(Remark::OtherMultisig));
        };
        let agreement = self.agreement.map_or_else(|| self.compare_inputs(keys, &first), Ok)?;
        self.agreement = Some(agreement);
        let is_same = match agreement {
            Agreement::Mixed => false,
            // `sortedmulti`, or `multi`.
            Agreement::SameWallet { all_sorted, same_order } => {
                all_sorted && output.is_sorted || same_order && output.cosigners == first.cosigners
            }
        };
        Ok((!is_same).then_some(Remark::OtherMultisig))
    }

    fn compare_inputs(&self, keys: &mut KeyDeriver<'_>, first: &MultisigWallet) -> Result<Agreement, PsbtFault> {
        let mut all_sorted = true;
        let mut same_order = true;
        for input in self.inputs {
            let Some(other) = self.identify_input(keys, input)?.filter(|other| other.is_same_wallet(first)) else {
                return Ok(Agreement::Mixed);
            };
            all_sorted &= other.is_sorted;
            same_order &= other.cosigners == first.cosigners;
        }
        Ok(Agreement::SameWallet { all_sorted, same_order })
    }

    fn identify_input(
        &self,
        keys: &mut KeyDeriver<'_>,
        input: &OwnedInput<'_, '_>,
    ) -> Result<Option<MultisigWallet>, PsbtFault> {
        let Lock::Multisig(multisig) = &input.coin.lock else { return Ok(None) };
        self.identify(keys, multisig, &input.path)
    }

    /// The wallet of a script in which our key is at `path`, if each of its other keys is at the same branch and index
    /// below an extended key of the PSBT.
    fn identify(
        &self,
        keys: &mut KeyDeriver<'_>,
        multisig: &Multisig<'_>,
        path: &DerivationPath,
    ) -> Result<Option<MultisigWallet>, PsbtFault> {
        let (Some(steps @ [_, _]), Some(our_xpub)) =
            (path.steps().strip_prefix(keys.wallet.account.steps()), keys.account_xpub()?)
        else {
            return Ok(None);
        };
        let mut children = Vec::new();
        for xpub in std::iter::once(&our_xpub).chain(&self.xpubs) {
            children.push(keys.derive_from(*xpub, steps)?.map(|child| child.public_key.serialize()));
        }
        let cosigner = |key: &&[u8]| children.iter().position(|child| child.is_some_and(|child| child == **key));
        let cosigners = multisig.keys.iter().map(cosigner).collect::<Option<_>>();
        let wrap = multisig.wrap;
        let needed = multisig.needed;
        let is_sorted = multisig.keys.is_sorted();
        Ok(cosigners.map(|cosigners| MultisigWallet { wrap, needed, cosigners, is_sorted }))
    }
}
