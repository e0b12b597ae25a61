//! Derives the policy facts and the required signatures from a PSBT. Every input must belong to the key. The amount
//! spent is the fee plus all outputs that are not change.

use super::account::AddressType;
use super::change::{ChangeDetector, OwnedInput};
use super::coin::{self, Coin};
use super::fault::{BadPsbt, PsbtFault, PsbtPart};
use super::fields::input;
use super::keys::{KeyDeriver, hints};
use super::lock::Lock;
use super::maps::Map;
use super::psbt::{Psbt, WEIGHT_MAX};
use crate::wallet::memo;
use crate::{ChainError, Decoded, Job, Jobs, Wallet};
use bitcoin::consensus::serialize;
use bitcoin::script::Instruction;
use bitcoin::{Address, Script, TxOut};
use tally_domain::facts::{AssetRef, Facts, OpaqueFacts, Paths, Payout, SpendFacts, SpendTerms};
use tally_domain::{DerivationPath, ExactNetwork, Scheme};

/// The maximum length of a DER-encoded low-s ECDSA signature, including its sighash type byte.
const ECDSA_BYTES: usize = 72;

pub(crate) fn decode(wallet: &Wallet, network: ExactNetwork, content: &[u8]) -> Result<Decoded, ChainError> {
    let psbt = Psbt::read(content)?;
    let coins = coin::read(&psbt)?;
    let mut keys = KeyDeriver::new(wallet).ok_or(ChainError::PublicKey)?;
    let (mut jobs, mut inputs) = (Vec::new(), Vec::new());
    for (index, (coin, map)) in coins.iter().zip(&psbt.inputs).enumerate() {
        let at_input = |fault: PsbtFault| fault.at(PsbtPart::Input(index));
        let paths = signing_paths(&mut keys, coin, map).map_err(at_input)?;
        inputs.push(OwnedInput { coin, path: paths.first().ok_or(PsbtFault::Foreign).map_err(at_input)?.clone() });
        // A SegWit version 0 signature commits only to the amount of its own input. With two requests that each
        // misstate the other input, a client gets two valid signatures and the difference goes to fees
        // (CVE-2020-14199). A Taproot signature commits to all amounts, and a legacy signature to none.
        let is_committed = wallet.scheme == Scheme::Taproot || coin.lock.is_segwit() && coins.len() == 1;
        if !coin.is_amount_proven && !is_committed {
            return Err(at_input(PsbtFault::UnprovenAmount).into());
        }
        jobs.extend(paths.into_iter().map(|path| Job { path, to_sign: coin.to_sign() }));
    }
    let paths = inputs.iter().map(|input| input.path.clone()).collect();
    let facts = facts(&psbt, &coins, paths, ChangeDetector::new(keys, &inputs, &psbt.global), network)?;
    Ok(Decoded { facts, jobs: Jobs::new(jobs)?, account_nonce: None })
}

/// Returns the paths, at or below the request's path, of the keys that can sign for an input's UTXO.
fn signing_paths(keys: &mut KeyDeriver<'_>, coin: &Coin<'_>, map: &Map<'_>) -> Result<Vec<DerivationPath>, PsbtFault> {
    let wallet = keys.wallet;
    if (coin.lock == Lock::Single(AddressType::P2tr)) != (wallet.scheme == Scheme::Taproot) {
        return Ok(Vec::new());
    }
    let mut our_keys = Vec::new();
    for hint in hints(map, input::BIP32_DERIVATION, input::TAP_BIP32_DERIVATION) {
        our_keys.extend(keys.find(&hint)?);
    }
    our_keys.extend(keys.account()?);
    let mut paths = Vec::new();
    for (path, key) in our_keys {
        if path.steps().starts_with(wallet.account.steps()) && !paths.contains(&path) && coin.is_spendable_by(&key) {
            paths.push(path);
        }
    }
    Ok(paths)
}

fn facts(
    psbt: &Psbt<'_>,
    coins: &[Coin<'_>],
    inputs: Vec<DerivationPath>,
    mut change: ChangeDetector<'_, '_, '_>,
    network: ExactNetwork,
) -> Result<Facts, BadPsbt> {
    let tx = &psbt.tx;
    let spent: u128 = coins.iter().map(|coin| u128::from(coin.output.value.to_sat())).sum();
    let paid: u128 = tx.output.iter().map(|output| u128::from(output.value.to_sat())).sum();
    let fee = spent.checked_sub(paid).and_then(|fee| u64::try_from(fee).ok()).ok_or(PsbtFault::Overspent)?;
    let anchor = serialize(&psbt.anchor()?).try_into().map_err(|_| PsbtFault::Empty)?;
    let lock_time = if tx.is_lock_time_enabled() { tx.lock_time.to_consensus_u32() } else { 0 };
    let mut facts = SpendFacts {
        network,
        payouts: Vec::new(),
        retained: Vec::new(),
        fee,
        fee_rate: fee.div_ceil(virtual_bytes(psbt, coins)?),
        memos: Vec::new(),
        hints: Vec::new(),
        terms: SpendTerms::Bitcoin { inputs, lock_time, exclusion_outpoint: anchor },
    };
    let mut opaque_output = None;
    for (index, (output, map)) in tx.output.iter().zip(&psbt.outputs).enumerate() {
        let is_decoded =
            add_output(&mut facts, &mut change, output, map).map_err(|fault| fault.at(PsbtPart::Output(index)))?;
        opaque_output = opaque_output.or((!is_decoded).then_some(index));
    }
    Ok(opaque_output.map_or(Facts::Spend(facts), |index| {
        let why = format!("output {index} pays a script that has no address");
        Facts::Opaque(OpaqueFacts { fee_max: u128::from(fee).into(), ..OpaqueFacts::new(network.chain(), "", why) })
    }))
}

/// Adds an output to the facts; returns `false` if its script has no address, which makes the transaction opaque.
fn add_output(
    facts: &mut SpendFacts,
    change: &mut ChangeDetector<'_, '_, '_>,
    output: &TxOut,
    map: &Map<'_>,
) -> Result<bool, PsbtFault> {
    let (script, amount, asset) = (&output.script_pubkey, output.value.to_sat(), AssetRef::Native);
    if script.is_op_return() {
        facts.memos.push(op_return_data(script));
        return if amount == 0 { Ok(true) } else { Err(PsbtFault::Burn { amount }) };
    }
    let min = script.minimal_non_dust().to_sat();
    if amount < min {
        return Err(PsbtFault::Dust { amount, min });
    }
    let change_path = change.change_path(script, map)?;
    let Ok(address) = Address::from_script(script, super::library_network(facts.network)) else { return Ok(false) };
    let list = if change_path.is_some() { &mut facts.retained } else { &mut facts.payouts };
    let paths = Paths { from: None, to: change_path };
    list.push(Payout { paths, ..Payout::transfer(asset, amount.into(), address.to_string()) });
    Ok(true)
}

/// Returns the data after `OP_RETURN`: the bytes of a single push, or else the rest of the script.
fn op_return_data(script: &Script) -> String {
    let rest = script.as_bytes().get(1..).unwrap_or_default();
    match Script::from_bytes(rest).instructions().take(2).collect::<Vec<_>>().as_slice() {
        [Ok(Instruction::PushBytes(bytes))] => memo(bytes.as_bytes()),
        _ => memo(rest),
    }
}

/// Returns the virtual size of the signed transaction, assuming signatures of the maximum length.
fn virtual_bytes(psbt: &Psbt<'_>, coins: &[Coin<'_>]) -> Result<u64, PsbtFault> {
    let mut tx = psbt.tx.clone();
    for (input, coin) in tx.input.iter_mut().zip(coins) {
        let (count, bytes) = match &coin.lock {
            Lock::Single(AddressType::P2tr) => (1, 64 + usize::from(coin.has_sighash_byte)),
            Lock::Single(_) => (1, ECDSA_BYTES),
            Lock::Multisig(multisig) => (multisig.needed, ECDSA_BYTES),
        };
        let signature = vec![0; bytes];
        coin.lock.unlock(input, coin.redeem, &vec![(&[0; 33][..], signature.as_slice()); count]);
    }
    if tx.weight().to_wu() > WEIGHT_MAX { Err(PsbtFault::TooHeavy) } else { Ok(tx.weight().to_vbytes_ceil()) }
}
