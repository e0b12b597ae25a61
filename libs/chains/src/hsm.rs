//! Decodes content for HSM keys: an unframed message (JWS and COSE have their own framing), a bank payment file, a raw
//! digest, or EVM content, which is treated exactly as for a threshold key. ECDSA and RSA sign the hash of a
//! message, which is computed here and not in the HSM.

use crate::{ChainError, Decoded, ToSign, evm, iso20022, raw, solana, tron, typed_data};
use tally_domain::algorithm::{Algorithm, Curve, Padding};
use tally_domain::facts::Facts;
use tally_domain::{Digest, Edition, EditionRule, ExactHsmScheme, PayloadKind, Scheme};

/// Reads the content of an intent for a key in an HSM, as [`crate::decode`] does for a threshold key.
///
/// # Errors
/// [`ChainError`] when the content is not of that kind, names a chain where there is none, or cannot be signed with
/// that scheme.
pub fn decode_hsm(
    kind: PayloadKind,
    scheme: ExactHsmScheme,
    chain: &str,
    content: &[u8],
) -> Result<Decoded, ChainError> {
    let edition = crate::edition_without_bundle(kind);
    read(edition, kind, scheme, chain, content).and_then(solana::reject_disguised_transaction)
}

/// Like [`decode_hsm`], but under the rules of the given edition. Nodes use this function.
///
/// # Errors
/// As [`decode_hsm`].
pub fn decode_hsm_as(
    edition: Edition,
    kind: PayloadKind,
    scheme: ExactHsmScheme,
    chain: &str,
    content: &[u8],
) -> Result<Decoded, ChainError> {
    let decoded = read(edition, kind, scheme, chain, content).and_then(solana::reject_disguised_transaction)?;
    evm::limits::check_gas_limit(edition, kind, content).map(|()| decoded)
}

fn read(
    edition: Edition,
    kind: PayloadKind,
    scheme: ExactHsmScheme,
    chain: &str,
    content: &[u8],
) -> Result<Decoded, ChainError> {
    match (kind, scheme.algorithm()) {
        (PayloadKind::EvmTransaction, Algorithm::Ecdsa(Curve::Secp256k1)) => evm::decode(edition, chain, content),
        (PayloadKind::TypedData, Algorithm::Ecdsa(Curve::Secp256k1)) => typed_data::decode(edition, chain, content),
        (PayloadKind::Message | PayloadKind::PersonalMessage | PayloadKind::RawDigest | PayloadKind::RawDigests, _)
            if !chain.is_empty() =>
        {
            Err(ChainError::MessageForChain)
        }
        (PayloadKind::Iso20022, _) if !chain.is_empty() => Err(ChainError::PaymentForChain),
        (PayloadKind::PersonalMessage, Algorithm::Ecdsa(Curve::Secp256k1)) => {
            crate::message::decode(edition, Scheme::EcdsaSecp256k1, content)
        }
        (PayloadKind::EvmTransaction | PayloadKind::TypedData | PayloadKind::PersonalMessage, _) => {
            Err(ChainError::HsmKeyScheme { scheme })
        }
        (PayloadKind::Message, _) => message(edition, scheme, content),
        (PayloadKind::Iso20022, Algorithm::Ed25519) => iso20022::decode(edition, Scheme::Ed25519, content),
        (PayloadKind::Iso20022, Algorithm::Ecdsa(_) | Algorithm::Rsa(..)) => {
            let facts = Facts::Payment(iso20022::payment_as(edition, content)?);
            Ok(Decoded { facts, jobs: signing_input(scheme, content).into(), account_nonce: None })
        }
        // Not for lists: there, 64 bytes are a digest and a Merkle root.
        (PayloadKind::RawDigest, Algorithm::Rsa(_, Padding::Pkcs1)) => {
            raw::decode_single(content, |digest| any_digest(scheme, digest).ok_or(ChainError::Pkcs1Digest))
        }
        (PayloadKind::RawDigest, Algorithm::Ecdsa(Curve::P384)) => {
            raw::decode_single(content, |digest| any_digest(scheme, digest).ok_or(ChainError::P384Digest))
        }
        (PayloadKind::RawDigest, _) => raw::decode_single(content, |digest| raw_digest(scheme, digest)),
        (PayloadKind::Wallet(_), _) => Err(ChainError::NeedsWallet),
        (PayloadKind::Bip137Message, Algorithm::Ecdsa(Curve::Secp256k1)) => {
            crate::bitcoin::bip137::decode(edition, chain, content)
        }
        (PayloadKind::Bip137Message, _) => Err(ChainError::Bip137Scheme),
        (PayloadKind::Jwt, _) => crate::jwt::decode(edition, scheme.jose_algorithm(), chain, content),
        (PayloadKind::Trial, _) => Err(ChainError::TrialNeedsThreshold),
        (PayloadKind::RawDigests, _) => {
            let decoded = raw::decode_list(edition, content, |digest| raw_digest(scheme, digest))?;
            let has_derivation_path = decoded.jobs.iter().any(|job| !job.path.is_root());
            if has_derivation_path { Err(ChainError::HsmPath) } else { Ok(decoded) }
        }
    }
}

fn message(edition: Edition, scheme: ExactHsmScheme, content: &[u8]) -> Result<Decoded, ChainError> {
    if content.is_empty() {
        return Err(ChainError::Empty);
    }
    // Tron signs the plain SHA-256 of a transaction. A payment file cannot be one: XML does not allow the byte 0x02.
    if edition.has(EditionRule::Tron) && scheme == ExactHsmScheme::EcdsaSecp256k1 && tron::may_be_transaction(content) {
        return Err(tron::BadTron::Disguised.into());
    }
    Ok(Decoded {
        facts: Facts::Message(crate::message::facts(edition, content)),
        jobs: signing_input(scheme, content).into(),
        account_nonce: None,
    })
}

/// Returns the signing input for these bytes: the bytes themselves, or their hash.
fn signing_input(scheme: ExactHsmScheme, content: &[u8]) -> ToSign {
    match scheme.algorithm() {
        Algorithm::Ed25519 => ToSign::Message(content.to_vec()),
        Algorithm::Ecdsa(_) | Algorithm::Rsa(..) => ToSign::of_digest(scheme.signing_input(content)),
    }
}

/// Like [`raw_digest`], for every length that the scheme signs.
fn any_digest(scheme: ExactHsmScheme, content: &[u8]) -> Option<ToSign> {
    let is_valid = scheme.signs_digest_of(content.len()) && content.iter().any(|byte| *byte != 0);
    is_valid.then(|| ToSign::of_digest(content.to_vec()))
}

fn raw_digest(scheme: ExactHsmScheme, content: &[u8]) -> Result<ToSign, ChainError> {
    // Reject a zero digest. An ECDSA signature on it can be forged from the public key, and no known message hashes to
    // it.
    let digest = Digest::from_slice(content).filter(|d| d.0 != [0; 32]).ok_or(ChainError::RawDigest)?;
    Ok(match scheme.algorithm() {
        Algorithm::Ed25519 => ToSign::Message(content.to_vec()),
        Algorithm::Ecdsa(_) | Algorithm::Rsa(..) => ToSign::Digest(digest),
    })
}
