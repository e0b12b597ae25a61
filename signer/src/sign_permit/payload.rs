//! Decodes a signing request's payload against its key, both for signing and for policy queries.

use super::sender_public_key;
use crate::intent::check_purpose;
use tally_chains::{ChainError, Decoded, Wallet, decode_as, decode_hsm_as};
use tally_domain::key::KeyRecord;
use tally_domain::reason::ExactReason;
use tally_domain::{
    Coded, DerivationPath, Edition, EditionRule, HsmKeyRecord, Intent, PayloadKind, Reason, Refusal, Scheme,
    WalletFormat,
};

/// The payload as a threshold key signs it.
pub(crate) fn for_threshold_key(edition: Edition, intent: &Intent, record: &KeyRecord) -> Result<Decoded, Refusal> {
    let kind = intent.payload_kind()?;
    if kind == PayloadKind::EvmTransaction && record.scheme != Scheme::EcdsaSecp256k1 {
        return Err(Refusal::new(Reason::KeyScheme).with("scheme", record.scheme.as_str()));
    }
    // A trial message is no content of any purpose, so every key may sign it.
    let is_trial = kind == PayloadKind::Trial;
    check_purpose(intent, kind, if is_trial { kind.exact_purpose() } else { record.purpose.into() })?;
    if is_trial && !intent.path.is_root() {
        return Err(refusal(ChainError::Trial));
    }
    let receiving_paths = receiving_paths(edition, intent)?;
    let public_key = record.public_key.clone();
    let account = intent.path.clone();
    let wallet = Wallet { scheme: record.scheme, public_key, chain_code: Some(record.chain_code), account };
    if let PayloadKind::Wallet(kind) = kind {
        return for_wallet(edition, kind, intent, &wallet, &receiving_paths);
    }
    let decoded = decode_as(edition, kind, record.scheme, &intent.chain, intent.payload()).map_err(refusal)?;
    let decoded = Decoded { jobs: decoded.jobs.within(&intent.path).map_err(refusal)?, ..decoded };
    let decoded = decoded.with_signer_facts(edition, intent.payload(), || sender_public_key(record, intent));
    decoded.with_receivers(edition, &wallet, &receiving_paths).map_err(refusal)
}

/// The payload as a key in an HSM signs it.
pub(crate) fn for_hsm_key(edition: Edition, intent: &Intent, record: &HsmKeyRecord) -> Result<Decoded, Refusal> {
    let kind = intent.payload_kind()?;
    if kind == PayloadKind::Trial {
        return Err(refusal(ChainError::TrialNeedsThreshold));
    }
    check_purpose(intent, kind, record.purpose)?;
    let public_key = record.public_key().ok_or(Reason::KeyPurpose)?;
    if !intent.path.is_root() {
        return Err(refusal(ChainError::HsmPath));
    }
    let receiving_paths = receiving_paths(edition, intent)?;
    let wallet = Wallet::from_hsm_key(public_key);
    if let PayloadKind::Wallet(kind) = kind {
        let other_scheme = || refusal(ChainError::WalletScheme { main: kind.spec().family.spec().main });
        return for_wallet(edition, kind, intent, &wallet.ok_or_else(other_scheme)?, &receiving_paths);
    }
    let decoded =
        decode_hsm_as(edition, kind, public_key.scheme(), &intent.chain, intent.payload()).map_err(refusal)?;
    let decoded = decoded.with_signer_facts(edition, intent.payload(), || public_key.secp256k1_compressed());
    // A key without a wallet cannot sign transactions.
    let Some(wallet) = wallet else { return Ok(decoded) };
    decoded.with_receivers(edition, &wallet, &receiving_paths).map_err(refusal)
}

/// The receiving paths of an intent. Older nodes refuse the action that carries them, even if it names none.
fn receiving_paths(edition: Edition, intent: &Intent) -> Result<Vec<DerivationPath>, Refusal> {
    match intent.transaction() {
        Some(_) if edition.lacks(EditionRule::OwnAddresses) => Err(refusal(ChainError::NeedsEditionThree)),
        transaction => Ok(transaction.map(|transaction| transaction.receiving_paths().to_vec()).unwrap_or_default()),
    }
}

fn for_wallet(
    edition: Edition,
    kind: WalletFormat,
    intent: &Intent,
    wallet: &Wallet,
    receiving_paths: &[DerivationPath],
) -> Result<Decoded, Refusal> {
    let decoded = wallet.decode_with_receivers(edition, kind, &intent.chain, intent.payload(), receiving_paths);
    let decoded = decoded.map_err(refusal)?;
    Ok(Decoded { jobs: decoded.jobs.within(&intent.path).map_err(refusal)?, ..decoded })
}

fn refusal(error: ChainError) -> Refusal {
    let refusal = match error {
        ChainError::NeedsEditionThree => Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", "3"),
        _ => Refusal::new(error.reason()),
    };
    refusal.with_detail(error.text())
}
