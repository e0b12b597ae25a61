//! The trial message, with which a threshold key shows during its ceremony that it can sign.
//!
//! An Ed25519 key signs the statement, and the other schemes sign its SHA-256. The statement begins with 0xff, which is
//! not the start of a Solana transaction, of UTF-8 text or of a protobuf message. The client chooses only the run ID,
//! which appears in hex between fixed lines. `docs/reference/policy.md` has the argument for each chain.

use crate::{ChainError, Decoded, ToSign};
use bitcoin::key::TapTweak as _;
use bitcoin::secp256k1::{self, Message, Secp256k1, schnorr};
use tally_domain::facts::Facts;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, Edition, EditionRule, PublicKey, Scheme};

pub fn statement(run: &Digest) -> Vec<u8> {
    let text = format!("Tigertally key ceremony trial, version 1\nRun: {run}\nThis signature authorises nothing.\n");
    [&[0xff], text.as_bytes()].concat()
}

/// The input that a key of this scheme signs.
pub fn to_sign(scheme: Scheme, run: &Digest) -> ToSign {
    match scheme {
        Scheme::Ed25519 => ToSign::Message(statement(run)),
        Scheme::EcdsaSecp256k1 | Scheme::Taproot => ToSign::Digest(Digest::of(&statement(run))),
    }
}

/// Whether these 64 bytes are the key's signature of the run's trial message. A Taproot key signs with its output key
/// (BIP-86).
pub fn verify(record: &KeyRecord, run: &Digest, signature: &[u8]) -> bool {
    verify_root(record.scheme, &record.public_key, run, signature)
}

/// Like [`verify`], with the public key as the key's record has it.
pub fn verify_root(scheme: Scheme, public_key: &[u8], run: &Digest, signature: &[u8]) -> bool {
    let to_sign = to_sign(scheme, run);
    match scheme {
        Scheme::EcdsaSecp256k1 | Scheme::Ed25519 => {
            PublicKey::from_threshold(public_key).is_ok_and(|key| key.verify(to_sign.message(), signature).is_ok())
        }
        Scheme::Taproot => verify_taproot(public_key, to_sign.digest(), signature).is_some(),
    }
}

fn verify_taproot(internal_key: &[u8], digest: Digest, signature: &[u8]) -> Option<()> {
    let context = Secp256k1::verification_only();
    let (internal_key, _) = secp256k1::PublicKey::from_slice(internal_key).ok()?.x_only_public_key();
    let (output_key, _) = internal_key.tap_tweak(&context, None);
    let signature = schnorr::Signature::from_slice(signature).ok()?;
    context.verify_schnorr(&signature, &Message::from_digest(digest.0), &output_key.into()).ok()
}

pub(crate) fn decode(edition: Edition, scheme: Scheme, chain: &str, content: &[u8]) -> Result<Decoded, ChainError> {
    if edition.lacks(EditionRule::Ceremonies) {
        return Err(ChainError::NeedsEditionThree);
    }
    let run = Digest::from_slice(content).filter(|_| chain.is_empty()).ok_or(ChainError::Trial)?;
    Ok(Decoded { facts: Facts::Trial(run), jobs: to_sign(scheme, &run).into(), account_nonce: None })
}
