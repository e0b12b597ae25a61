//! Proves control of a Bitcoin address by signing a message (BIP-322, simple form). The signature spends a virtual
//! output that commits to the message and exists on no chain. ECDSA keys prove their P2WPKH address, and Taproot keys
//! their P2TR address.

use super::account::{AddressType, address};
use super::assemble::der;
use super::coin::SIGHASH_ALL;
use super::keys::child;
use crate::{Assembled, ChainError, Decoded, ProducedSignature, ToSign, Wallet, message};
use bitcoin::absolute::LockTime;
use bitcoin::consensus::serialize;
use bitcoin::hashes::Hash as _;
use bitcoin::opcodes::all::OP_RETURN;
use bitcoin::script::Builder;
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, XOnlyPublicKey, schnorr};
use bitcoin::sighash::{Prevouts, SighashCache};
use bitcoin::transaction::Version;
use bitcoin::{
    Amount, EcdsaSighashType, OutPoint, ScriptBuf, Sequence, TapSighashType, Transaction, TxIn, TxOut, Witness,
};
use tally_domain::facts::{AddressProof, Facts};
use tally_domain::{Digest, EditionRule, ExactNetwork};

const TAG: &str = "BIP0322-signed-message";

pub(crate) fn decode(wallet: &Wallet, network: ExactNetwork, content: &[u8]) -> Result<Decoded, ChainError> {
    let kind = AddressType::default_for(wallet.scheme);
    let key = child(wallet, &wallet.account).ok_or(ChainError::PublicKey)?;
    let digest = digest(kind.script(&key), content).ok_or(ChainError::PublicKey)?;
    let address = address(&key.serialize(), kind, network)?;
    let message = message::facts(EditionRule::DisguisedJsonTransactions.since(), content);
    let facts = Facts::AddressProof(AddressProof { network, address, message, is_bip137: false });
    Ok(Decoded { facts, jobs: ToSign::Digest(digest).into(), account_nonce: None })
}

/// Builds the witness in its transaction encoding.
pub(crate) fn assemble(content: &[u8], produced: &ProducedSignature<'_>) -> Result<Assembled, ChainError> {
    let key = produced.chain_public_key();
    let (script, witness) = match PublicKey::from_slice(&key) {
        Ok(ecdsa) => {
            let signature = [der(produced.signature).ok_or(ChainError::Signature)?, vec![SIGHASH_ALL]].concat();
            (AddressType::P2wpkh.script(&ecdsa), Witness::from_slice(&[signature, key]))
        }
        // OP_1, and a push of the output's key.
        Err(_) => ([&[0x51, 32], key.as_slice()].concat().into(), Witness::from_slice(&[produced.signature])),
    };
    match digest(script, content) {
        Some(digest) if digest.0 == produced.signed_bytes => {
            Ok(Assembled { payload: serialize(&witness), ..Assembled::default() })
        }
        _ => Err(ChainError::StraySignature),
    }
}

/// Verifies a witness that spends the P2TR output `script` with its key and the default signature hash.
pub(crate) fn verify_taproot(script: ScriptBuf, message: &[u8], witness: &[u8]) -> bool {
    let verify = || {
        // One item of 64 bytes.
        let signature = schnorr::Signature::from_slice(witness.strip_prefix(&[1, 64])?).ok()?;
        let key = XOnlyPublicKey::from_slice(script.as_bytes().strip_prefix(&[0x51, 32])?).ok()?;
        let digest = Message::from_digest(digest(script, message)?.0);
        Secp256k1::verification_only().verify_schnorr(&signature, &digest, &key).ok()
    };
    verify().is_some()
}

/// Returns the signature hash of BIP-322's virtual transaction `to_sign`, which spends the one output of `to_spend`.
fn digest(script: ScriptBuf, message: &[u8]) -> Option<Digest> {
    let transaction = |previous_output, script_sig, script_pubkey| Transaction {
        version: Version(0),
        lock_time: LockTime::ZERO,
        input: vec![TxIn { previous_output, script_sig, sequence: Sequence::ZERO, witness: Witness::new() }],
        output: vec![TxOut { value: Amount::ZERO, script_pubkey }],
    };
    let commitment = Builder::new().push_int(0).push_slice(super::tagged_hash(TAG, message).0).into_script();
    let to_spend = transaction(OutPoint::null(), commitment, script.clone());
    let op_return = Builder::new().push_opcode(OP_RETURN).into_script();
    let mut to_sign =
        SighashCache::new(transaction(OutPoint::new(to_spend.compute_txid(), 0), ScriptBuf::new(), op_return));
    Some(Digest(if script.is_p2tr() {
        let spent = Prevouts::All(&to_spend.output);
        to_sign.taproot_key_spend_signature_hash(0, &spent, TapSighashType::Default).ok()?.to_byte_array()
    } else {
        to_sign.p2wpkh_signature_hash(0, &script, Amount::ZERO, EcdsaSighashType::All).ok()?.to_byte_array()
    }))
}
