//! Verifies each input of a PSBT and computes its signature hash. Nothing here depends on who owns the coin.
//!
//! A *coin* is the UTXO that an input spends, and its *lock* is its parsed locking script.

use super::account::AddressType;
use super::fault::{BadPsbt, PsbtFault, PsbtPart};
use super::fields::{input, number};
use super::lock::{Lock, Multisig};
use super::maps::Map;
use super::prevout::Prevout;
use super::psbt::Psbt;
use crate::ToSign;
use bitcoin::hashes::Hash as _;
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, ecdsa};
use bitcoin::sighash::{Prevouts, SighashCache};
use bitcoin::{EcdsaSighashType, Script, TapSighashType, Transaction, TxOut};
use tally_domain::{Digest, Edition, EditionRule};

/// The `SIGHASH_ALL` byte that is appended to a signature.
pub(super) const SIGHASH_ALL: u8 = 1;

/// A key, and its signature.
type Cosignature<'a> = (&'a [u8], &'a [u8]);

/// One input that needs a signature.
pub(super) struct Coin<'a> {
    pub(super) output: TxOut,
    pub(super) lock: Lock<'a>,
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

/// All inputs, in order. An anchor has no lock and no signature, and is `None`.
pub(super) fn read<'a>(
    edition: Edition,
    psbt: &Psbt<'a>,
    prevouts: &[Prevout],
) -> Result<Vec<Option<Coin<'a>>>, BadPsbt> {
    let spent: Vec<_> = prevouts.iter().map(|prevout| &prevout.output).collect();
    let mut hashes = Sighashes { cache: SighashCache::new(&psbt.tx), spent: &spent };
    let read_one = |(index, (map, prevout)): (usize, (&Map<'a>, &Prevout))| {
        if prevout.is_anchor() && edition.has(EditionRule::BitcoinAnchors) {
            return Ok(None);
        }
        hashes.coin(index, map, &prevout.output).map(Some).map_err(|fault| {
            let is_anchor = prevout.is_anchor() && fault == PsbtFault::UnknownScript;
            if is_anchor { PsbtFault::anchor_input() } else { fault }.at(PsbtPart::Input(index))
        })
    };
    psbt.inputs.iter().zip(prevouts).enumerate().map(read_one).collect()
}

/// Returns an input's lock, and whether [`SIGHASH_ALL`] is appended to its signatures.
pub(super) fn read_lock<'a>(map: &Map<'a>, output: &TxOut) -> Result<(Lock<'a>, bool), PsbtFault> {
    let lock =
        Lock::from_scripts(&output.script_pubkey, map.get(input::REDEEM_SCRIPT), map.get(input::WITNESS_SCRIPT))?;
    let has_sighash_byte = match map.get(input::SIGHASH_TYPE).and_then(number) {
        // Bitcoin Core writes 0 for the default type, which means `SIGHASH_ALL` for non-Taproot inputs.
        None | Some(0) => lock != Lock::Single(AddressType::P2tr),
        Some(1) => true,
        Some(kind) => return Err(PsbtFault::Sighash { kind }),
    };
    Ok((lock, has_sighash_byte))
}

/// State shared by the signature hashes of one transaction.
struct Sighashes<'t> {
    cache: SighashCache<&'t Transaction>,
    spent: &'t [&'t TxOut],
}

impl Sighashes<'_> {
    fn coin<'a>(&mut self, index: usize, map: &Map<'a>, output: &TxOut) -> Result<Coin<'a>, PsbtFault> {
        let (lock, has_sighash_byte) = read_lock(map, output)?;
        let is_taproot = lock == Lock::Single(AddressType::P2tr);
        let redeem = map.get(input::REDEEM_SCRIPT).unwrap_or_default();
        let digest = self.digest(index, &lock, output, redeem, has_sighash_byte).ok_or(PsbtFault::UnknownScript)?;
        let cosignatures = match &lock {
            Lock::Multisig(multisig) => cosignatures(map, multisig, digest)?,
            Lock::Single(_) => Vec::new(),
        };
        let merkle_root = map.get(input::TAP_MERKLE_ROOT).filter(|_| is_taproot).and_then(Digest::from_slice);
        Ok(Coin { output: output.clone(), lock, redeem, merkle_root, has_sighash_byte, digest, cosignatures })
    }

    fn digest(
        &mut self,
        index: usize,
        lock: &Lock<'_>,
        output: &TxOut,
        redeem: &[u8],
        has_sighash_byte: bool,
    ) -> Option<Digest> {
        let cache = &mut self.cache;
        let TxOut { value, script_pubkey } = output;
        let ecdsa = EcdsaSighashType::All;
        let taproot = if has_sighash_byte { TapSighashType::All } else { TapSighashType::Default };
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
