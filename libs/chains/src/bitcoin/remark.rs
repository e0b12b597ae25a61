//! The hints for the client and the approvers: anchors, and outputs that look like change but count as payments.
//!
//! From edition 3, hints are part of the text that approvers sign, so their wording can change only with a new edition.
//! A hint never contains a semicolon, which separates the parts of that text.

use super::account::AddressType;
use super::change::OwnedInput;
use super::keys::KeyDeriver;
use super::lock::Lock;
use super::ownership::key_path_field;
use super::prevout::Prevout;
use super::psbt::Psbt;
use crate::Wallet;
use crate::wallet::INDEX_MAX;
use bitcoin::bip32::Fingerprint;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::facts::SpendFacts;
use tally_domain::{DerivationPath, Edition};

/// The maximum number of hints. A wallet that omits a field omits it everywhere, so more would only repeat the advice.
const HINTS_MAX: usize = 8;

/// The number of unused addresses that wallets look ahead (BIP-44).
const GAP_LIMIT: u32 = 20;

/// What is notable about an input or output. The text follows its name, as in `output 1 contains this key`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Remark {
    #[error("spends an anchor of {amount} satoshis, which needs no signature")]
    AnchorInput { amount: u64 },
    #[error("is an anchor of {amount} satoshis, which anyone can spend to add a fee")]
    AnchorOutput { amount: u64 },
    #[error(
        "contains this key, and counts as change only if the PSBT has the cosigners' xpubs (`globalXpub`). Without \
         them it is a payment, because the other keys could be anyone's"
    )]
    MissingXpubs,
    #[error(
        "contains this key, but is a payment: the PSBT's xpubs (`globalXpub`) do not derive all of its other keys at \
         the same branch and index. If it is change, add the xpub of every cosigner"
    )]
    UnknownCosigner,
    #[error(
        "contains this key, but is a payment: multisig change must have the script type, threshold, cosigners and key \
         order of every input"
    )]
    OtherMultisig,
    #[error(
        "contains this key at {path}, but is a payment: wallets look for multisig change at {account}/0/i and \
         {account}/1/i, with i up to {INDEX_MAX}"
    )]
    UnscannedMultisig { path: DerivationPath, account: DerivationPath },
    #[error("is a multisig payment: it has no key path for this key. If it is change, add `bip32Derivation`")]
    UnmarkedMultisig,
    #[error("is a payment, because others may be able to spend its Taproot scripts. Change must have no script tree")]
    ScriptTree,
    #[error(
        "is a payment, because others may be able to spend its script. Change must pay a single key or plain multisig"
    )]
    UnknownScript,
    #[error(
        "pays this key at {path}, but is not change, because that is outside the request's path {account}. If it is \
         change, give a `--path` that the inputs and this output are below"
    )]
    OtherAccount { path: DerivationPath, account: DerivationPath },
    #[error(
        "pays this key alone at {path}, but is not change, because it takes coins out of the inputs' multisig wallet. \
         Change must go to that wallet"
    )]
    LeavesMultisig { path: DerivationPath },
    #[error(
        "pays this key at {path}, but is a payment, because no input has its address type. A policy bundle with \
         `edition = 3` recognises it"
    )]
    OtherType { path: DerivationPath },
    #[error(
        "is a payment: its key path has the fingerprint {stated}, and is not a path of this key ({own}). If it is \
         change, correct the wallet's descriptor"
    )]
    OtherKey { stated: Fingerprint, own: String },
    #[error(
        "pays this key at {path}, but is a payment, because it has no key path: add `{field}`, or give `--to-path`"
    )]
    Unmarked { path: DerivationPath, field: &'static str },
}

pub(super) fn anchor_inputs(prevouts: &[Prevout]) -> Vec<(usize, Remark)> {
    let anchors = prevouts.iter().enumerate().filter(|(_, prevout)| prevout.is_anchor());
    anchors.map(|(index, prevout)| (index, Remark::AnchorInput { amount: prevout.output.value.to_sat() })).collect()
}

/// Looks for change that the wallet did not mark, if no output is known to be the key's own. It tries the account's own
/// address, the first change addresses, and those after the highest one that an input spends. This affects no decision.
pub(super) fn unmarked_change(
    wallet: &Wallet,
    psbt: &Psbt<'_>,
    facts: &SpendFacts,
    inputs: &[OwnedInput<'_, '_>],
) -> Option<(usize, Remark)> {
    let has_own_output = !facts.retained.is_empty() || facts.payouts.iter().any(|one| one.paths.to.is_some());
    let is_single_key = inputs.iter().any(|input| matches!(input.coin.lock, Lock::Single(_)));
    if has_own_output || !is_single_key || wallet.chain_code.is_none() {
        return None;
    }
    let branch = [wallet.account.steps(), &[1]].concat();
    let spent = inputs.iter().filter_map(|input| input.path.steps().strip_prefix(branch.as_slice())?.first().copied());
    let highest = spent.max().unwrap_or_default().min(INDEX_MAX - GAP_LIMIT);
    let indices: BTreeSet<_> = (0..GAP_LIMIT).chain(highest..=highest + GAP_LIMIT).collect();
    let outputs: BTreeMap<_, _> = psbt.tx.output.iter().map(|output| &output.script_pubkey).zip(0..).collect();
    let mut keys = KeyDeriver::new(wallet, Edition::NEWEST)?;
    let change =
        indices.into_iter().filter_map(|index| DerivationPath::new([branch.as_slice(), &[index]].concat()).ok());
    std::iter::once(wallet.account.clone()).chain(change).find_map(|path| {
        let key = keys.derive_own(path.steps()).ok()??.public_key;
        let output = AddressType::for_scheme(wallet.scheme).iter().find_map(|kind| outputs.get(&kind.script(&key)))?;
        Some((*output, Remark::Unmarked { path, field: key_path_field(wallet.scheme) }))
    })
}

/// Writes the hints. An empty anchor output comes first, because approvers see it nowhere else.
pub(super) fn hints(mut remarks: Vec<(usize, Remark)>) -> Vec<String> {
    remarks.sort_by_key(|(_, remark)| *remark != Remark::AnchorOutput { amount: 0 });
    let text = |(index, remark): &(usize, Remark)| match remark {
        Remark::AnchorInput { .. } => format!("input {index} {remark}"),
        _ => format!("output {index} {remark}"),
    };
    let omitted = remarks.len().saturating_sub(HINTS_MAX);
    let more = (omitted > 0).then(|| format!("{omitted} more inputs or outputs have hints"));
    remarks.iter().take(HINTS_MAX).map(text).chain(more).collect()
}
