//! Derives the policy facts and the required signatures from a PSBT. Every input must belong to the key, or from
//! edition 3 be an anchor. The amount spent is the fee plus all outputs that are not change.

use super::change::{ChangeDetector, Destination, OwnedInput};
use super::coin::{self, Coin};
use super::fault::{BadPsbt, PsbtFault, PsbtPart};
use super::keys::KeyDeriver;
use super::maps::Map;
use super::ownership::{recognise_payjoin, signing_paths};
use super::prevout::{self, Prevout, is_anchor};
use super::psbt::Psbt;
use super::receivers::Receivers;
use super::relay::{self, DustCheck};
use super::remark::{self, Remark};
use crate::chain::Context;
use crate::wallet::memo;
use crate::{ChainError, Decoded, Job, Jobs};
use bitcoin::consensus::serialize;
use bitcoin::script::Instruction;
use bitcoin::{Address, Script, TxOut};
use tally_domain::facts::{AssetRef, Facts, OpaqueFacts, Paths, Payee, Payout, SpendFacts, SpendTerms};
use tally_domain::signatures::signatures_max;
use tally_domain::{EditionRule, Scheme};

pub(crate) fn decode(context: Context<'_>, content: &[u8]) -> Result<Decoded, ChainError> {
    let Context { edition, wallet, network, .. } = context;
    let psbt = Psbt::read(edition, content)?;
    let mut keys = KeyDeriver::new(wallet, edition).ok_or(ChainError::PublicKey)?;
    let prevouts = prevout::read(edition, &psbt).map_err(|bad| recognise_payjoin(bad, &psbt, &mut keys))?;
    // The signature hash of each legacy input covers the whole transaction, so its size must bound that work. Edition 2
    // bounds it by the number of inputs, and reports other faults first.
    let virtual_bytes = match relay::virtual_bytes(edition, &psbt, &prevouts) {
        Err(bad) if edition.has(EditionRule::LargeSweeps) => return Err(bad.into()),
        checked => checked,
    };
    let coins = coin::read(edition, &psbt, &prevouts)?;
    let (inputs, jobs) = own_inputs(&mut keys, &psbt, &prevouts, &coins)?;
    let fee = fee(&psbt, &prevouts)?;
    let terms = terms(&psbt, &prevouts, &inputs)?;
    let (payouts, retained, memos, hints) = Default::default();
    let facts =
        SpendFacts { network, payouts, retained, fee, fee_rate: fee.div_ceil(virtual_bytes?), memos, hints, terms };
    let receivers = Receivers::derive(context, &mut keys)?;
    let outputs = Outputs {
        facts,
        change: ChangeDetector::new(edition, keys, &inputs, &receivers, &psbt.global),
        dust: DustCheck::new(edition, fee),
        remarks: remark::anchor_inputs(&prevouts),
    };
    let facts = match outputs.read(&psbt)? {
        (mut facts, mut remarks, None) => {
            receivers.check_paid(&facts)?;
            remarks.extend(remark::unmarked_change(wallet, &psbt, &facts, &inputs));
            facts.hints = remark::hints(remarks);
            Facts::Spend(facts)
        }
        (.., Some(index)) => {
            let why = format!("output {index} pays a script that has no address");
            let value = Some(output_total(&psbt).into());
            Facts::Opaque(OpaqueFacts {
                fee_max: u128::from(fee).into(),
                value,
                ..OpaqueFacts::new(network.chain(), "", why)
            })
        }
    };
    Ok(Decoded { facts, jobs: Jobs::at_most(signatures_max(edition), jobs)?, account_nonce: None })
}

/// Returns the key's own inputs, and the signatures that they need.
fn own_inputs<'c, 'a>(
    keys: &mut KeyDeriver<'_>,
    psbt: &Psbt<'_>,
    prevouts: &[Prevout],
    coins: &'c [Option<Coin<'a>>],
) -> Result<(Vec<OwnedInput<'c, 'a>>, Vec<Job>), BadPsbt> {
    let mut inputs = Vec::new();
    let mut jobs = Vec::new();
    for (index, ((coin, map), prevout)) in coins.iter().zip(&psbt.inputs).zip(prevouts).enumerate() {
        let at_input = |fault: PsbtFault| fault.at(PsbtPart::Input(index));
        if let Some(coin) = coin {
            let paths = signing_paths(keys, coin, map).map_err(at_input)?;
            inputs.extend(paths.first().map(|path| OwnedInput { coin, path: path.clone() }));
            jobs.extend(paths.into_iter().map(|path| Job { path, to_sign: coin.to_sign() }));
        }
        // A SegWit version 0 signature commits only to the amount of its own input. With two requests that each
        // misstate the other input, a client gets two valid signatures and the difference goes to fees
        // (CVE-2020-14199). A Taproot signature commits to all amounts, and a legacy signature to none.
        let is_only_input = coins.len() == 1 && coin.as_ref().is_none_or(|coin| coin.lock.is_segwit());
        if !prevout.is_proven() && !is_only_input && keys.wallet.scheme != Scheme::Taproot {
            return Err(at_input(PsbtFault::UnprovenAmount));
        }
    }
    if inputs.is_empty() { Err(PsbtFault::OnlyAnchors.into()) } else { Ok((inputs, jobs)) }
}

/// The whole fee. The part that anchors contribute is not deducted, so limits never count less than the key spends.
fn fee(psbt: &Psbt<'_>, prevouts: &[Prevout]) -> Result<u64, BadPsbt> {
    let spent: u128 = prevouts.iter().map(|prevout| u128::from(prevout.output.value.to_sat())).sum();
    Ok(spent.checked_sub(output_total(psbt)).and_then(|fee| u64::try_from(fee).ok()).ok_or(PsbtFault::Overspent)?)
}

fn output_total(psbt: &Psbt<'_>) -> u128 {
    psbt.tx.output.iter().map(|output| u128::from(output.value.to_sat())).sum()
}

fn terms(psbt: &Psbt<'_>, prevouts: &[Prevout], inputs: &[OwnedInput<'_, '_>]) -> Result<SpendTerms, BadPsbt> {
    let outpoint = psbt.exclusion_outpoint(prevouts.iter().map(Prevout::is_anchor))?;
    Ok(SpendTerms::Bitcoin {
        inputs: inputs.iter().map(|input| input.path.clone()).collect(),
        lock_time: if psbt.tx.is_lock_time_enabled() { psbt.tx.lock_time.to_consensus_u32() } else { 0 },
        exclusion_outpoint: serialize(&outpoint).try_into().map_err(|_| PsbtFault::Empty)?,
    })
}

/// Adds a transaction's outputs to its facts.
struct Outputs<'c, 'a, 'w> {
    facts: SpendFacts,
    change: ChangeDetector<'c, 'a, 'w>,
    dust: DustCheck,
    remarks: Vec<(usize, Remark)>,
}

/// The facts, the remarks with the index of their input or output, and the first output that has no address.
type ReadOutputs = (SpendFacts, Vec<(usize, Remark)>, Option<usize>);

impl Outputs<'_, '_, '_> {
    fn read(mut self, psbt: &Psbt<'_>) -> Result<ReadOutputs, BadPsbt> {
        let mut opaque_output = None;
        for (index, (output, map)) in psbt.tx.output.iter().zip(&psbt.outputs).enumerate() {
            let is_decoded = self.add(index, output, map).map_err(|fault| fault.at(PsbtPart::Output(index)))?;
            opaque_output = opaque_output.or((!is_decoded).then_some(index));
        }
        Ok((self.facts, self.remarks, opaque_output))
    }

    /// Returns `false` if the output's script has no address, which makes the transaction opaque.
    fn add(&mut self, index: usize, output: &TxOut, map: &Map<'_>) -> Result<bool, PsbtFault> {
        let script = &output.script_pubkey;
        let amount = output.value.to_sat();
        let facts = &mut self.facts;
        if script.is_op_return() {
            facts.memos.push(op_return_data(script));
            return if amount == 0 { Ok(true) } else { Err(PsbtFault::Burn { amount }) };
        }
        self.dust.check(output)?;
        let (destination, remark) = self.change.classify(script, map)?;
        let remark = if is_anchor(script) { Some(Remark::AnchorOutput { amount }) } else { remark };
        self.remarks.extend(remark.map(|remark| (index, remark)));
        // An empty anchor moves nothing and has no payee. With a value, it is a payment to whoever spends it first.
        if is_anchor(script) && amount == 0 {
            return Ok(true);
        }
        let Ok(address) = Address::from_script(script, super::library_network(facts.network)) else { return Ok(false) };
        let (list, payee, to) = match destination {
            Destination::Change(path) => (&mut facts.retained, Payee::Wallet, Some(path)),
            Destination::Unscanned(path) => (&mut facts.payouts, Payee::Unscanned, Some(path)),
            Destination::Payment(path) => (&mut facts.payouts, Payee::Wallet, path),
        };
        let paths = Paths { from: None, to };
        list.push(Payout { payee, paths, ..Payout::transfer(AssetRef::Native, amount.into(), address.to_string()) });
        Ok(true)
    }
}

/// Returns the data after `OP_RETURN`: the bytes of a single push, or else the rest of the script.
fn op_return_data(script: &Script) -> String {
    let rest = script.as_bytes().get(1..).unwrap_or_default();
    match Script::from_bytes(rest).instructions().take(2).collect::<Vec<_>>().as_slice() {
        [Ok(Instruction::PushBytes(bytes))] => memo(bytes.as_bytes()),
        _ => memo(rest),
    }
}
