//! Off-chain messages of version 0 (Solana's proposal "Off-chain message signing"). They prove control of an address.
//! The signed bytes begin with 0xff, which no transaction does, so the signature cannot move funds.

use super::address::{address, child};
use super::fault::BadSolana;
use super::message::TRANSACTION_MAX_BYTES;
use crate::{Assembled, ChainError, Decoded, ProducedSignature, ToSign, Wallet, message};
use tally_domain::facts::{AddressProof, Facts};
use tally_domain::{EditionRule, ExactNetwork};

const SIGNING_DOMAIN: &[u8] = b"\xffsolana offchain";

/// The value of the application domain field when no application is named.
const NO_APPLICATION: [u8; 32] = [0; 32];

/// Signing domain, version, application, format, the number of signers, one signer, and the text's length.
const PREAMBLE_BYTES: usize = 16 + 1 + 32 + 1 + 1 + 32 + 2;

pub(crate) fn decode(wallet: &Wallet, network: ExactNetwork, content: &[u8]) -> Result<Decoded, ChainError> {
    let key = child(wallet, &wallet.account).ok_or(ChainError::PublicKey)?;
    let message = message::facts(EditionRule::DisguisedJsonTransactions.since(), content);
    let proof = AddressProof { network, address: address(&key), message, is_bip137: false };
    let jobs = ToSign::Message(with_preamble(&key, content)?).into();
    Ok(Decoded { facts: Facts::AddressProof(proof), jobs, account_nonce: None })
}

/// Encodes the signed off-chain message: the number of signatures, the one signature, and the message.
pub(crate) fn assemble(content: &[u8], produced: &ProducedSignature<'_>) -> Result<Assembled, ChainError> {
    if with_preamble(&produced.chain_public_key(), content)? != produced.signed_bytes {
        return Err(ChainError::StraySignature);
    }
    Ok(Assembled { payload: [&[1], produced.signature, produced.signed_bytes].concat(), ..Assembled::default() })
}

pub(crate) fn with_preamble(signer: &[u8], text: &[u8]) -> Result<Vec<u8>, BadSolana> {
    let total_bytes = u16::try_from(PREAMBLE_BYTES + text.len()).ok().filter(|_| std::str::from_utf8(text).is_ok());
    // The narrowest format that holds the text: printable ASCII or UTF-8 within a packet, or UTF-8 beyond one.
    let format = match usize::from(total_bytes.ok_or(BadSolana::NotText)?) {
        ..=TRANSACTION_MAX_BYTES => u8::from(!text.iter().all(|byte| matches!(byte, b' '..=b'~'))),
        _ => 2,
    };
    let length = u16::try_from(text.len()).map_err(|_| BadSolana::NotText)?.to_le_bytes();
    Ok([SIGNING_DOMAIN, &[0], &NO_APPLICATION, &[format, 1], signer, &length, text].concat())
}
