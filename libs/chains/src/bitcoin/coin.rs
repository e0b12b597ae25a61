//! Verifies each input of a PSBT and computes its signature hash. Nothing here depends on who owns the coin.
//!
//! A *coin* is the UTXO that an input spends, and its *lock* is its parsed locking script.

use super::account::AddressType;
use super::fault::{BadPsbt, PsbtFault, PsbtPart};
use super::fields::{input, number};
use super::lock::{Lock, Multisig};
use super::maps::Map;
use super::psbt::Psbt;
use crate::ToSign;
use bitcoin::consensus::deserialize;
use bitcoin::hashes::Hash as _;
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, ecdsa};
use bitcoin::sighash::{Prevouts, SighashCache};
use bitcoin::{Amount, EcdsaSighashType, OutPoint, Script, TapSighashType, Transaction, TxOut};
use tally_domain::Digest;

/// The `SIGHASH_ALL` byte that is appended to a signature.
pub(super) const SIGHASH_ALL: u8 = 1;

/// A key, and its signature.
type Cosignature<'a> = (&'a [u8], &'a [u8]);

/// One input.
pub(super) struct Coin<'a> {
    pub(super) output: TxOut,
    pub(super) lock: Lock<'a>,
    /// Whether the amount comes from a previous transaction that matches the outpoint, rather than only from the PSBT's
    /// claim.
    pub(super) is_amount_proven: bool,
    /// The script that a P2SH output commits to; else empty.
    pub(super) redeem: &'a [u8],
    /// The Merkle root of a Taproot output's script tree, if it has one.
    pub(super) merkle_root: Option<Digest>,
    /// Whether [`SIGHASH_ALL`] is appended to the signature. Only Taproot can omit it, as `SIGHASH_DEFAULT`.
    pub(super) has_sighash_byte: bool,
    pub(super) digest: Digest,
    /// The verified multisig signatures that the PSBT already contains for this input.
    pub(super) cosignatures: Vec<Cosignature<'a>>,
}

impl Coin<'_> {
    pub(super) fn to_sign(&self) -> ToSign {
        let digest = self.digest;
        self.merkle_root.map_or(ToSign::Digest(digest), |merkle_root| ToSign::Output { digest, merkle_root })
    }

    /// Whether this key spends the coin, alone or with others; for Taproot it is the internal key.
    pub(super) fn is_spendable_by(&self, key: &PublicKey) -> bool {
        match &self.lock {
            Lock::Single(kind) => kind.script_with(key, self.merkle_root) == self.output.script_pubkey,
            Lock::Multisig(multisig) => multisig.keys.contains(&key.serialize().as_slice()),
        }
    }
}

/// All inputs, in order.
pub(super) fn read<'a>(psbt: &Psbt<'a>) -> Result<Vec<Coin<'a>>, BadPsbt> {
    let at_input = |index| move |fault: PsbtFault| fault.at(PsbtPart::Input(index));
    let inputs = || psbt.inputs.iter().zip(&psbt.tx.input).enumerate();
    let spent = inputs().map(|(index, (map, spends))| prevout(map, spends.previous_output).map_err(at_input(index)));
    let spent: Vec<_> = spent.collect::<Result<_, _>>()?;
    let mut hashes = Sighashes { cache: SighashCache::new(&psbt.tx), spent: &spent };
    let coins = inputs().zip(&spent);
    coins.map(|((index, (map, _)), output)| hashes.coin(index, map, output).map_err(at_input(index))).collect()
}

/// The output that an input spends (BIP-174, "Data Signers Check For").
fn prevout(map: &Map<'_>, outpoint: OutPoint) -> Result<TxOut, PsbtFault> {
    if map.get(input::FINAL_SCRIPTSIG).or(map.get(input::FINAL_SCRIPTWITNESS)).is_some() {
        return Err(PsbtFault::Final);
    }
    let stated = map.get(input::WITNESS_UTXO).map(deserialize::<TxOut>).transpose();
    let stated = stated.map_err(|_| PsbtFault::Field { kind: input::WITNESS_UTXO })?;
    let output = match (map.get(input::NON_WITNESS_UTXO), stated) {
        (None, stated) => stated.ok_or(PsbtFault::MissingUtxo)?,
        (Some(previous_tx), stated) => {
            let tx: Transaction =
                deserialize(previous_tx).map_err(|_| PsbtFault::Field { kind: input::NON_WITNESS_UTXO })?;
            if tx.compute_txid() != outpoint.txid {
                return Err(PsbtFault::TxidMismatch);
            }
            let out_of_range = PsbtFault::NoSuchOutput { index: outpoint.vout, outputs: tx.output.len() };
            let output =
                usize::try_from(outpoint.vout).ok().and_then(|index| tx.output.get(index)).ok_or(out_of_range)?;
            if stated.is_some_and(|stated| stated != *output) {
                return Err(PsbtFault::UtxoMismatch);
            }
            output.clone()
        }
    };
    // BIP-322 spends a zero-value coin. If that were allowed, a signed message could pass as a transaction that moves
    // nothing.
    if output.value == Amount::ZERO || output.value > Amount::MAX_MONEY { Err(PsbtFault::Amount) } else { Ok(output) }
}

/// State shared by the signature hashes of one transaction.
struct Sighashes<'t> {
    cache: SighashCache<&'t Transaction>,
    spent: &'t [TxOut],
}

impl Sighashes<'_> {
    fn coin<'a>(&mut self, index: usize, map: &Map<'a>, output: &TxOut) -> Result<Coin<'a>, PsbtFault> {
        let redeem = map.get(input::REDEEM_SCRIPT);
        let lock = Lock::from_scripts(&output.script_pubkey, redeem, map.get(input::WITNESS_SCRIPT))?;
        let is_amount_proven = map.get(input::NON_WITNESS_UTXO).is_some();
        let is_taproot = lock == Lock::Single(AddressType::P2tr);
        let has_sighash_byte = match map.get(input::SIGHASH_TYPE).and_then(number) {
            // Bitcoin Core writes 0 for the default type, which means `SIGHASH_ALL` for non-Taproot inputs.
            None | Some(0) => !is_taproot,
            Some(1) => true,
            Some(kind) => return Err(PsbtFault::Sighash { kind }),
        };
        let redeem = redeem.unwrap_or_default();
        let digest = self.digest(index, &lock, output, redeem, has_sighash_byte).ok_or(PsbtFault::UnknownScript)?;
        let cosignatures = match &lock {
            Lock::Multisig(multisig) => cosignatures(map, multisig, digest)?,
            Lock::Single(_) => Vec::new(),
        };
        let merkle_root = map.get(input::TAP_MERKLE_ROOT).filter(|_| is_taproot).and_then(Digest::from_slice);
        Ok(Coin {
            output: output.clone(),
            lock,
            is_amount_proven,
            redeem,
            merkle_root,
            has_sighash_byte,
            digest,
            cosignatures,
        })
    }

    fn digest(
        &mut self,
        index: usize,
        lock: &Lock<'_>,
        output: &TxOut,
        redeem: &[u8],
        has_sighash_byte: bool,
    ) -> Option<Digest> {
        let (cache, TxOut { value, script_pubkey }) = (&mut self.cache, output);
        let (ecdsa, taproot) =
            (EcdsaSighashType::All, if has_sighash_byte { TapSighashType::All } else { TapSighashType::Default });
        let script = match lock {
            Lock::Multisig(multisig) => multisig.script,
            Lock::Single(AddressType::P2shP2wpkh) => Script::from_bytes(redeem),
            Lock::Single(_) => script_pubkey,
        };
        Some(Digest(match lock {
            _ if !lock.is_segwit() => {
                cache.legacy_signature_hash(index, script, SIGHASH_ALL.into()).ok()?.to_byte_array()
            }
            Lock::Single(AddressType::P2tr) => {
                cache.taproot_key_spend_signature_hash(index, &Prevouts::All(self.spent), taproot).ok()?.to_byte_array()
            }
            Lock::Single(_) => cache.p2wpkh_signature_hash(index, script, *value, ecdsa).ok()?.to_byte_array(),
            Lock::Multisig(_) => cache.p2wsh_signature_hash(index, script, *value, ecdsa).ok()?.to_byte_array(),
        }))
    }
}

/// The signatures that the script's keys have made. A wrong one would make the final transaction invalid.
fn cosignatures<'a>(map: &Map<'a>, multisig: &Multisig<'_>, digest: Digest) -> Result<Vec<Cosignature<'a>>, PsbtFault> {
    let secp = Secp256k1::verification_only();
    let verifies = |key: &[u8], signature: &[u8]| {
        let signature = ecdsa::Signature::from_der(signature.strip_suffix(&[SIGHASH_ALL])?).ok()?;
        secp.verify_ecdsa(&Message::from_digest(digest.0), &signature, &PublicKey::from_slice(key).ok()?).ok()
    };
    let partial_sigs = map.records_of_type(input::PARTIAL_SIG).filter(|(key, _)| multisig.keys.contains(key));
    partial_sigs
        .map(|(key, signature)| verifies(key, signature).map(|()| (key, signature)).ok_or(PsbtFault::CosignerSignature))
        .collect()
}
