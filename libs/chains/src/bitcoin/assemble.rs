//! Adds our signatures or a replacement marker to a PSBT. Everything else is preserved byte for byte, so that unknown
//! fields survive and every node returns the same result.
//!
//! "Our" signatures are those that the cluster made for this request. A *coin* is the UTXO that an input spends. The
//! *replacement marker* is a proprietary PSBT field. It names the outpoint by which velocity limits identified an
//! earlier transaction, so that a fee bump is not counted as a second payment.

use super::account::AddressType;
use super::coin::{self, Coin, SIGHASH_ALL};
use super::fault::BadPsbt;
use super::fields::{global, input};
use super::lock::Lock;
use super::maps::Record;
use super::prevout::{self, spends_anchor};
use super::psbt::Psbt;
use crate::{Assembled, ChainError, ProducedSignature};
use bitcoin::consensus::serialize;
use bitcoin::secp256k1::{PublicKey, ecdsa};
use bitcoin::{OutPoint, TxIn};
use std::collections::BTreeMap;
use tally_domain::Edition;

/// The bits of `PSBT_GLOBAL_TX_MODIFIABLE` that allow further inputs and outputs (BIP-370, "Signer").
const MODIFIABLE: u8 = 0b11;

/// A public key and its signature, both encoded for a Bitcoin script.
type KeySignature = (Vec<u8>, Vec<u8>);

pub(crate) fn assemble(content: &[u8], produced: &[ProducedSignature<'_>]) -> Result<Assembled, ChainError> {
    // Each edition only adds to what the earlier ones can parse.
    let psbt = Psbt::read(Edition::NEWEST, content)?;
    let coins = coin::read(Edition::NEWEST, &psbt, &prevout::read(Edition::NEWEST, &psbt)?)?;
    let mut by_signed_bytes = BTreeMap::<_, Vec<_>>::new();
    for one in produced {
        by_signed_bytes.entry(one.signed_bytes).or_default().push(one);
    }
    let mut tx = psbt.tx.clone();
    let mut records = Vec::new();
    let mut is_final = true;
    for (coin, input) in coins.iter().zip(&mut tx.input) {
        // An anchor is final with its empty script and witness.
        let Some(coin) = coin else {
            records.push(Vec::new());
            continue;
        };
        let our_signatures = by_signed_bytes.get(coin.to_sign().to_bytes().as_slice()).map_or(&[][..], Vec::as_slice);
        let our_signatures = our_signatures.iter().map(|one| encode_signature(coin, one));
        let our_signatures: Vec<_> = our_signatures.collect::<Option<_>>().ok_or(ChainError::StraySignature)?;
        is_final &= finalise(coin, input, &our_signatures);
        records.push(our_signatures.into_iter().map(|signed| signature_record(coin, signed)).collect::<Vec<_>>());
    }
    if records.iter().map(Vec::len).sum::<usize>() != produced.len() {
        return Err(ChainError::StraySignature);
    }
    let unmodifiable_flags =
        psbt.global.get(global::TX_MODIFIABLE).map(|flags| flags.iter().map(|bits| bits & !MODIFIABLE).collect());
    let unmodifiable_flags: Vec<Record> =
        unmodifiable_flags.map(|flags| (vec![global::TX_MODIFIABLE], flags)).into_iter().collect();
    let payload = psbt.write(&unmodifiable_flags, &records);
    Ok(match is_final {
        true => Assembled { payload, transaction: serialize(&tx), transaction_id: tx.compute_txid().to_string() },
        false => Assembled { payload, ..Assembled::default() },
    })
}

/// Encodes a signature for the coin's script. Returns `None` if the signing key cannot spend the coin.
fn encode_signature(coin: &Coin<'_>, produced: &ProducedSignature<'_>) -> Option<KeySignature> {
    let key = produced.chain_public_key();
    let mut signature = if coin.lock == Lock::Single(AddressType::P2tr) {
        (coin.output.script_pubkey.as_bytes().get(2..)? == key).then(|| produced.signature.to_vec())?
    } else {
        coin.is_spendable_by(&PublicKey::from_slice(&key).ok()?).then(|| der(produced.signature))??
    };
    signature.extend(coin.has_sighash_byte.then_some(SIGHASH_ALL));
    Some((key, signature))
}

/// r and s as DER.
pub(super) fn der(signature: &[u8]) -> Option<Vec<u8>> {
    Some(ecdsa::Signature::from_compact(signature).ok()?.serialize_der().to_vec())
}

fn signature_record(coin: &Coin<'_>, (key, signature): KeySignature) -> Record {
    match coin.lock {
        Lock::Single(AddressType::P2tr) => (vec![input::TAP_KEY_SIG], signature),
        _ => ([&[input::PARTIAL_SIG], key.as_slice()].concat(), signature),
    }
}

/// Makes an input final, if ours and the cosigners' signatures are enough.
fn finalise(coin: &Coin<'_>, input: &mut TxIn, our_signatures: &[KeySignature]) -> bool {
    let our_signatures = our_signatures.iter().map(|(key, signature)| (key.as_slice(), signature.as_slice()));
    let all: Vec<_> = our_signatures.chain(coin.cosignatures.iter().copied()).collect();
    let (needed, signed): (_, Vec<_>) = match &coin.lock {
        Lock::Single(_) => (1, all),
        Lock::Multisig(multisig) => {
            let signature_by_key = |key: &&[u8]| all.iter().find(|(signer, _)| signer == key).copied();
            (multisig.needed, multisig.keys.iter().filter_map(signature_by_key).collect())
        }
    };
    signed.get(..needed).map(|signed| coin.lock.unlock(input, coin.redeem, signed)).is_some()
}

/// Marks the PSBT as the replacement of an earlier one, so that limits count both as one payment. Without the marker,
/// that happens only if both have the same smallest outpoint, for example because their inputs are identical.
///
/// # Errors
/// [`BadPsbt`] if either PSBT fails to parse, or if they do not share the coin under which the earlier one was counted.
pub fn replacing(psbt: &[u8], earlier: &[u8]) -> Result<Vec<u8>, BadPsbt> {
    let marker = (global::REPLACED_COIN.into(), serialize(&exclusion_outpoint(earlier)?));
    let marked = Psbt::read(Edition::NEWEST, psbt)?.write(&[marker], &[]);
    exclusion_outpoint(&marked)?;
    Ok(marked)
}

fn exclusion_outpoint(content: &[u8]) -> Result<OutPoint, BadPsbt> {
    let psbt = Psbt::read(Edition::NEWEST, content)?;
    let inputs = psbt.inputs.iter().zip(&psbt.tx.input);
    Ok(psbt.exclusion_outpoint(inputs.map(|(map, spends)| spends_anchor(map, spends.previous_output)))?)
}
