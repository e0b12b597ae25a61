//! Reads and verifies the output that each input of a PSBT spends (BIP-174, "Data Signers Check For").
//!
//! An *anchor* is a pay-to-anchor output (BIP-433). It has no key, so anyone can spend it to add a fee to its
//! transaction.

use super::fault::{BadPsbt, PsbtFault, PsbtPart};
use super::fields::input;
use super::maps::Map;
use super::psbt::Psbt;
use bitcoin::consensus::deserialize;
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, Script, ScriptBuf, Transaction, TxOut};
use tally_domain::{Edition, EditionRule, Reason, phrase};

/// The output that an input spends.
pub struct Prevout {
    /// Its amount and script.
    pub output: TxOut,
    /// The version of the previous transaction, if the PSBT includes it. Without that transaction, the amount is only
    /// the PSBT's claim.
    pub(super) parent_version: Option<Version>,
}

impl Prevout {
    /// Whether it is a pay-to-anchor output, which anyone can spend.
    pub fn is_anchor(&self) -> bool {
        is_anchor(&self.output.script_pubkey)
    }

    pub(super) fn is_proven(&self) -> bool {
        self.parent_version.is_some()
    }
}

pub(super) fn is_anchor(script: &Script) -> bool {
    *script == *ScriptBuf::new_p2a()
}

/// Whether a wallet has finalised the input.
pub(super) fn is_final(map: &Map<'_>) -> bool {
    map.get(input::FINAL_SCRIPTSIG).or(map.get(input::FINAL_SCRIPTWITNESS)).is_some()
}

/// Whether the input spends an anchor. An input that cannot be read does not.
pub(super) fn spends_anchor(map: &Map<'_>, outpoint: OutPoint) -> bool {
    read_one(EditionRule::BitcoinAnchors.since(), map, outpoint).is_ok_and(|prevout| prevout.is_anchor())
}

/// The outputs that all inputs spend, in order.
///
/// # Errors
/// [`BadPsbt`].
pub fn read(edition: Edition, psbt: &Psbt<'_>) -> Result<Vec<Prevout>, BadPsbt> {
    let inputs = psbt.inputs.iter().zip(&psbt.tx.input).enumerate();
    inputs
        .map(|(index, (map, spends))| {
            read_one(edition, map, spends.previous_output).map_err(|fault| fault.at(PsbtPart::Input(index)))
        })
        .collect()
}

fn read_one(edition: Edition, map: &Map<'_>, outpoint: OutPoint) -> Result<Prevout, PsbtFault> {
    let found = find(map, outpoint);
    let is_anchor = found.as_ref().is_ok_and(|(prevout, _)| prevout.is_anchor());
    // An anchor is spent with an empty script and an empty witness, so wallets finalise it without a signature.
    let is_empty = matches!(map.get(input::FINAL_SCRIPTSIG), None | Some([]))
        && matches!(map.get(input::FINAL_SCRIPTWITNESS), None | Some([] | [0]));
    match (is_final(map), is_anchor && is_empty) {
        (true, false) => return Err(PsbtFault::Final),
        (true, true) if edition.lacks(EditionRule::BitcoinAnchors) => return Err(PsbtFault::anchor_input()),
        _ => {}
    }
    let (prevout, has_real_parent) = found?;
    match prevout.output.value {
        // BIP-322 spends a zero-value coin. If that were allowed, a signed message could pass as a transaction that
        // moves nothing. Its coin is not an anchor, and comes from a virtual transaction that spends nothing.
        Amount::ZERO if !is_anchor && !has_real_parent => Err(PsbtFault::Amount),
        Amount::ZERO if edition.lacks(EditionRule::BitcoinAnchors) => Err(PsbtFault::NeedsEditionThree {
            what: phrase!("psbt.empty_input", "spending an anchor or another output of zero value"),
            reason: Reason::TxUnparseable,
        }),
        value if value > Amount::MAX_MONEY => Err(PsbtFault::Amount),
        _ => Ok(prevout),
    }
}

/// Returns the output, and whether it is known to come from a transaction that spends other coins.
fn find(map: &Map<'_>, outpoint: OutPoint) -> Result<(Prevout, bool), PsbtFault> {
    let stated = map.get(input::WITNESS_UTXO).map(deserialize::<TxOut>).transpose();
    let stated = stated.map_err(|_| PsbtFault::Field { kind: input::WITNESS_UTXO })?;
    let Some(parent) = map.get(input::NON_WITNESS_UTXO) else {
        return Ok((Prevout { output: stated.ok_or(PsbtFault::MissingUtxo)?, parent_version: None }, false));
    };
    let parent: Transaction = deserialize(parent).map_err(|_| PsbtFault::Field { kind: input::NON_WITNESS_UTXO })?;
    if parent.compute_txid() != outpoint.txid {
        return Err(PsbtFault::TxidMismatch);
    }
    let out_of_range = PsbtFault::NoSuchOutput { index: outpoint.vout, outputs: parent.output.len() };
    let output = usize::try_from(outpoint.vout).ok().and_then(|index| parent.output.get(index)).ok_or(out_of_range)?;
    if stated.is_some_and(|stated| stated != *output) {
        return Err(PsbtFault::UtxoMismatch);
    }
    Ok((Prevout { output: output.clone(), parent_version: Some(parent.version) }, !parent.is_coinbase()))
}
