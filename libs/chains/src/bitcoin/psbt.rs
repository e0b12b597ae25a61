//! A whole PSBT of version 0 (BIP-174) or 2 (BIP-370): its maps, and the one transaction that they describe. Both
//! versions are parsed into a transaction first, and then pass through the same validation.

use super::fault::{BadPsbt, PsbtFault, PsbtPart};
use super::fields::{self, global, input, number, output};
use super::maps::{MAGIC, Map, Reader, Record, compact_size};
use bitcoin::absolute::LockTime;
use bitcoin::consensus::deserialize;
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, ScriptBuf, Sequence, Transaction, TxIn, TxOut};
use std::collections::BTreeSet;
use tally_domain::signatures::SIGNATURES_MAX;
use tally_domain::{Edition, EditionRule};

/// Maximum PSBT size: 500 inputs, each with a previous transaction of 30 KB, such as an exchange's batch of 950
/// withdrawals. Together with a request's receiving paths, it fits the limit on detached content.
pub const PSBT_MAX_BYTES: usize = 15 * 1024 * 1024;

/// Maximum PSBT size before edition 3: 100 such inputs.
pub(super) const EDITION_TWO_MAX_BYTES: usize = 3 * 1024 * 1024;

/// Maximum transaction weight that Bitcoin nodes relay (Bitcoin Core, `MAX_STANDARD_TX_WEIGHT`).
pub(super) const WEIGHT_MAX: u64 = 400_000;

/// Maximum number of inputs within that weight. An input without its signature has 41 bytes of 4 weight units each.
const INPUTS_MAX: usize = WEIGHT_MAX as usize / 164;

/// Maximum number of outputs within that weight. The smallest output has 9 bytes of 4 weight units each.
const OUTPUTS_MAX: usize = WEIGHT_MAX as usize / 36;

/// A PSBT with well-formed fields and one map per input and output.
pub struct Psbt<'a> {
    pub(super) global: Map<'a>,
    pub(super) inputs: Vec<Map<'a>>,
    pub(super) outputs: Vec<Map<'a>>,
    /// The unsigned transaction.
    pub tx: Transaction,
}

impl<'a> Psbt<'a> {
    /// Parses a PSBT under the rules of an edition.
    ///
    /// # Errors
    /// [`BadPsbt`].
    pub fn read(edition: Edition, content: &'a [u8]) -> Result<Self, BadPsbt> {
        if content.len() > PSBT_MAX_BYTES {
            return Err(PsbtFault::TooLarge.into());
        }
        if edition.lacks(EditionRule::LargeSweeps) && content.len() > EDITION_TWO_MAX_BYTES {
            return Err(PsbtFault::TooLargeForEdition.into());
        }
        let mut reader = Reader::new(content)?;
        let global = reader.map()?;
        let is_v2 = match global.get(global::VERSION).and_then(number) {
            None | Some(0) => false,
            Some(2) => true,
            Some(version) => return Err(PsbtFault::Version { version }.into()),
        };
        fields::check(PsbtPart::Global, &global, is_v2)?;
        let unsigned = if is_v2 { None } else { Some(unsigned(edition, &global)?) };
        let (inputs, outputs) = match &unsigned {
            Some(tx) => (tx.input.len(), tx.output.len()),
            None => (count(&global, global::INPUT_COUNT)?, count(&global, global::OUTPUT_COUNT)?),
        };
        check_input_count(edition, inputs)?;
        if outputs > OUTPUTS_MAX {
            return Err(PsbtFault::TooHeavyUnsigned.into());
        }
        let mut map = |part: PsbtPart| {
            let checked = reader.map().and_then(|map| fields::check(part, &map, is_v2).map(|()| map));
            checked.map_err(|fault| fault.at(part))
        };
        let inputs: Vec<_> = (0..inputs).map(PsbtPart::Input).map(&mut map).collect::<Result<_, _>>()?;
        let outputs: Vec<_> = (0..outputs).map(PsbtPart::Output).map(&mut map).collect::<Result<_, _>>()?;
        reader.end()?;
        let tx = unsigned.map_or_else(|| from_v2_fields(&global, &inputs, &outputs), Ok)?;
        check(&tx)?;
        // Version 2 has no field whose length bounds the transaction.
        if edition.has(EditionRule::LargeSweeps) && tx.weight().to_wu() > WEIGHT_MAX {
            return Err(PsbtFault::TooHeavyUnsigned.into());
        }
        Ok(Self { global, inputs, outputs, tx })
    }

    /// Returns the outpoint by which velocity limits identify the transaction. Transactions that spend the same
    /// outpoint conflict, so they count as one payment. It is the one in the `REPLACED_COIN` field if set, or else the
    /// smallest, ordered by the transaction ID's serialised bytes and then by output index.
    ///
    /// `is_anchor` has an item for each input. Anchors are never chosen: anyone can spend one, and a replacement need
    /// not.
    pub(super) fn exclusion_outpoint(&self, is_anchor: impl Iterator<Item = bool>) -> Result<OutPoint, PsbtFault> {
        let signed = self.tx.input.iter().zip(is_anchor).filter(|(_, is_anchor)| !is_anchor);
        let mut spent = signed.map(|(input, _)| input.previous_output);
        let Some(replaced) = self.global.find(global::REPLACED_COIN) else {
            return spent.min().ok_or(PsbtFault::OnlyAnchors);
        };
        let replaced: OutPoint = deserialize(replaced).map_err(|_| PsbtFault::Field { kind: 0xfc })?;
        spent.find(|coin| *coin == replaced).ok_or_else(|| PsbtFault::NoReplacement { coin: replaced.to_string() })
    }

    /// Serialises the original file with these records set in its global map and its input maps.
    pub(super) fn write(&self, global: &[Record], inputs: &[Vec<Record>]) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        self.global.write(global, &mut out);
        for (index, map) in self.inputs.iter().enumerate() {
            map.write(inputs.get(index).map_or(&[], Vec::as_slice), &mut out);
        }
        self.outputs.iter().for_each(|map| map.write(&[], &mut out));
        out
    }
}

fn required_field<'a>(map: &Map<'a>, kind: u8) -> Result<&'a [u8], PsbtFault> {
    map.get(kind).ok_or(PsbtFault::Missing { kind })
}

fn parse_field<T: bitcoin::consensus::Decodable>(map: &Map<'_>, kind: u8) -> Result<T, PsbtFault> {
    deserialize(required_field(map, kind)?).map_err(|_| PsbtFault::Field { kind })
}

fn count(map: &Map<'_>, kind: u8) -> Result<usize, PsbtFault> {
    compact_size(required_field(map, kind)?).map(|(count, _)| count).ok_or(PsbtFault::Field { kind })
}

fn check_input_count(edition: Edition, count: usize) -> Result<(), PsbtFault> {
    match count {
        _ if count > INPUTS_MAX => Err(PsbtFault::TooManyInputs { count }),
        _ if count > SIGNATURES_MAX && edition.lacks(EditionRule::LargeSweeps) => {
            Err(PsbtFault::TooManyInputsForEdition { count })
        }
        _ => Ok(()),
    }
}

/// Parses the unsigned transaction of a version 0 PSBT. It must have neither scripts nor witnesses in its inputs.
fn unsigned(edition: Edition, global: &Map<'_>) -> Result<Transaction, PsbtFault> {
    let bytes = required_field(global, global::UNSIGNED_TX)?;
    if bytes.len() as u64 * 4 > WEIGHT_MAX {
        // The number of inputs follows the version.
        check_input_count(edition, bytes.get(4..).and_then(compact_size).map_or(0, |(count, _)| count))?;
        return Err(PsbtFault::TooHeavyUnsigned);
    }
    let tx: Transaction = parse_field(global, global::UNSIGNED_TX)?;
    let is_bare = tx.input.iter().all(|input| input.script_sig.is_empty() && input.witness.is_empty());
    if is_bare { Ok(tx) } else { Err(PsbtFault::Field { kind: global::UNSIGNED_TX }) }
}

/// Builds the transaction from the fields of a version 2 PSBT.
fn from_v2_fields(global: &Map<'_>, inputs: &[Map<'_>], outputs: &[Map<'_>]) -> Result<Transaction, BadPsbt> {
    let parse_input = |map: &Map<'_>| {
        let previous_output =
            OutPoint::new(parse_field(map, input::PREVIOUS_TXID)?, parse_field(map, input::OUTPUT_INDEX)?);
        let sequence = map.get(input::SEQUENCE).and_then(number).map_or(Sequence::MAX, Sequence);
        Ok::<_, PsbtFault>(TxIn { previous_output, sequence, ..TxIn::default() })
    };
    let parse_output = |map: &Map<'_>| {
        let script_pubkey = ScriptBuf::from_bytes(required_field(map, output::SCRIPT)?.to_vec());
        Ok::<_, PsbtFault>(TxOut { value: Amount::from_sat(parse_field(map, output::AMOUNT)?), script_pubkey })
    };
    let input = inputs
        .iter()
        .enumerate()
        .map(|(index, map)| parse_input(map).map_err(|fault| fault.at(PsbtPart::Input(index))));
    let output = outputs
        .iter()
        .enumerate()
        .map(|(index, map)| parse_output(map).map_err(|fault| fault.at(PsbtPart::Output(index))));
    Ok(Transaction {
        version: Version(parse_field(global, global::TX_VERSION)?),
        lock_time: LockTime::from_consensus(lock_time(global, inputs)?),
        input: input.collect::<Result<_, _>>()?,
        output: output.collect::<Result<_, _>>()?,
    })
}

/// BIP-370, "Determining Lock Time". Returns the latest lock time of the kind that every input with a requirement
/// accepts. Height is preferred if both kinds are possible.
fn lock_time(global: &Map<'_>, inputs: &[Map<'_>]) -> Result<u32, PsbtFault> {
    let requirements = |map: &Map<'_>| {
        [input::REQUIRED_HEIGHT_LOCKTIME, input::REQUIRED_TIME_LOCKTIME].map(|kind| map.get(kind).and_then(number))
    };
    let (heights, times): (Vec<_>, Vec<_>) = inputs
        .iter()
        .map(requirements)
        .filter(|requirements| *requirements != [None, None])
        .map(|[height, time]| (height, time))
        .unzip();
    if heights.is_empty() {
        return Ok(global.get(global::FALLBACK_LOCKTIME).and_then(number).unwrap_or(0));
    }
    let latest =
        |all: Vec<Option<u32>>| all.into_iter().try_fold(0, |latest: u32, requirement| Some(latest.max(requirement?)));
    latest(heights).or(latest(times)).ok_or(PsbtFault::LockTimes)
}

fn check(tx: &Transaction) -> Result<(), BadPsbt> {
    if tx.input.is_empty() || tx.output.is_empty() {
        return Err(PsbtFault::Empty.into());
    }
    if !(1..=3).contains(&tx.version.0) {
        return Err(PsbtFault::TransactionVersion { version: tx.version.0 }.into());
    }
    let mut coins = BTreeSet::new();
    if let Some(index) = tx.input.iter().position(|input| !coins.insert(input.previous_output)) {
        return Err(PsbtFault::DuplicateInput.at(PsbtPart::Input(index)));
    }
    // This bound keeps sums of outputs from overflowing.
    match tx.output.iter().position(|output| output.value > Amount::MAX_MONEY) {
        Some(index) => Err(PsbtFault::Amount.at(PsbtPart::Output(index))),
        None => Ok(()),
    }
}
