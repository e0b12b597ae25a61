//! The rules by which Bitcoin nodes relay a transaction, as far as they can be checked without the chain. A transaction
//! that breaks one would count against limits, and never be mined.
//!
//! The limits on signature operations need no check: the scripts that are signed reach the weight limit first.

use super::account::AddressType;
use super::coin;
use super::fault::{BadPsbt, PsbtFault, PsbtPart};
use super::fields::input;
use super::lock::Lock;
use super::prevout::Prevout;
use super::psbt::{Psbt, WEIGHT_MAX};
use bitcoin::transaction::Version;
use bitcoin::{Transaction, TxIn, TxOut};
use tally_domain::{Edition, EditionRule, Phrase, Reason, phrase};

/// The maximum length of a DER-encoded low-s ECDSA signature, including its sighash type byte.
const ECDSA_BYTES: usize = 72;

/// The version that opts into the restrictions of BIP-431 (TRUC).
const TRUC: Version = Version(3);

/// The maximum weight of a version 3 transaction: 10,000 virtual bytes (Bitcoin Core, `TRUC_MAX_VSIZE`).
const TRUC_WEIGHT_MAX: u64 = 40_000;

/// The maximum weight of a version 3 transaction whose parent is unconfirmed: 1,000 virtual bytes (Bitcoin Core,
/// `TRUC_CHILD_MAX_VSIZE`).
const TRUC_CHILD_WEIGHT_MAX: u64 = 4_000;

/// The minimum size without witnesses (Bitcoin Core, `MIN_STANDARD_TX_NONWITNESS_SIZE`). A transaction of 64 bytes
/// could pass for a node of a block's Merkle tree.
pub(super) const BASE_BYTES_MIN: usize = 65;

/// Checks the size of the signed transaction, and returns it in virtual bytes. Signatures are assumed to have the
/// maximum length.
pub(super) fn virtual_bytes(edition: Edition, psbt: &Psbt<'_>, prevouts: &[Prevout]) -> Result<u64, BadPsbt> {
    let tx = with_placeholder_signatures(psbt, prevouts)?;
    if edition.lacks(EditionRule::BitcoinAnchors) {
        return Ok(check_weight(&tx, WEIGHT_MAX, phrase!("psbt.transaction", "a transaction"))?);
    }
    if tx.base_size() < BASE_BYTES_MIN {
        return Err(PsbtFault::TooSmall.into());
    }
    // An anchor below the dust threshold is relayed only together with the transaction that spends it, so its own
    // transaction is unconfirmed.
    let mut is_child = false;
    for (index, anchor) in prevouts.iter().enumerate().filter(|(_, one)| one.is_anchor() && is_dust(&one.output)) {
        if let Some(parent) = anchor.parent_version.filter(|parent| (*parent == TRUC) != (tx.version == TRUC)) {
            return Err(PsbtFault::ParentVersion { parent: parent.0 }.at(PsbtPart::Input(index)));
        }
        is_child = true;
    }
    let (max, what) = match tx.version {
        TRUC if is_child => (
            TRUC_CHILD_WEIGHT_MAX,
            phrase!("psbt.truc_child", "a version 3 transaction that spends an unconfirmed anchor"),
        ),
        TRUC => (TRUC_WEIGHT_MAX, phrase!("psbt.truc", "a version 3 transaction")),
        _ => (WEIGHT_MAX, phrase!("psbt.transaction", "a transaction")),
    };
    Ok(check_weight(&tx, max, what)?)
}

fn with_placeholder_signatures(psbt: &Psbt<'_>, prevouts: &[Prevout]) -> Result<Transaction, BadPsbt> {
    let mut tx = psbt.tx.clone();
    let inputs = tx.input.iter_mut().zip(&psbt.inputs).zip(prevouts).enumerate();
    for (index, ((spends, map), prevout)) in inputs.filter(|(_, (_, prevout))| !prevout.is_anchor()) {
        let (lock, has_sighash_byte) =
            coin::read_lock(map, &prevout.output).map_err(|fault| fault.at(PsbtPart::Input(index)))?;
        let (count, bytes) = match &lock {
            Lock::Single(AddressType::P2tr) => (1, 64 + usize::from(has_sighash_byte)),
            Lock::Single(_) => (1, ECDSA_BYTES),
            Lock::Multisig(multisig) => (multisig.needed, ECDSA_BYTES),
        };
        let redeem = map.get(input::REDEEM_SCRIPT).unwrap_or_default();
        let signature = vec![0; bytes];
        lock.unlock(spends, redeem, &vec![(&[0; 33][..], signature.as_slice()); count]);
    }
    Ok(tx)
}

/// Returns the virtual size, or a fault that says how many of the first inputs fit.
fn check_weight(tx: &Transaction, max: u64, what: Phrase) -> Result<u64, PsbtFault> {
    let weight = tx.weight();
    if weight.to_wu() <= max {
        return Ok(weight.to_vbytes_ceil());
    }
    let has_witness = tx.input.iter().any(|input| !input.witness.is_empty());
    let weight_of = |input: &TxIn| if has_witness { input.segwit_weight() } else { input.legacy_weight() }.to_wu();
    let mut total = weight.to_wu().saturating_sub(tx.input.iter().map(weight_of).sum());
    let fitting = tx.input.iter().take_while(|input| {
        total += weight_of(input);
        total <= max
    });
    let fit = fitting.count();
    let virtual_bytes = weight.to_vbytes_ceil();
    Err(PsbtFault::TooHeavy { virtual_bytes, max: max / 4, what, inputs: tx.input.len(), fit })
}

/// Whether an output is worth less than it costs to spend. An `OP_RETURN` output never is.
fn is_dust(output: &TxOut) -> bool {
    output.value < output.script_pubkey.minimal_non_dust()
}

/// Checks a transaction's outputs for dust, one at a time. From edition 3, a transaction that pays no fee may have one
/// such output (*ephemeral dust*), which the transaction that pays its fee must spend.
pub(super) struct DustCheck {
    edition: Edition,
    fee: u64,
    has_dust: bool,
}

impl DustCheck {
    pub(super) fn new(edition: Edition, fee: u64) -> Self {
        Self { edition, fee, has_dust: false }
    }

    pub(super) fn check(&mut self, output: &TxOut) -> Result<(), PsbtFault> {
        if !is_dust(output) {
            return Ok(());
        }
        let amount = output.value.to_sat();
        let min = output.script_pubkey.minimal_non_dust().to_sat();
        if self.fee > 0 || std::mem::replace(&mut self.has_dust, true) {
            return Err(PsbtFault::Dust { amount, min });
        }
        if self.edition.lacks(EditionRule::BitcoinAnchors) {
            let what = phrase!("psbt.free_dust", "an anchor or other dust in a transaction that pays no fee");
            return Err(PsbtFault::NeedsEditionThree { what, reason: Reason::TxUnsafe });
        }
        Ok(())
    }
}
