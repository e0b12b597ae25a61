//! Verifies the results that nodes return.

use crate::keys::child_key;
use crate::problem::Problem;
use tally_cli_support::crosscheck;
use tally_client::{KeyBacking, KeyDetails, Signed};
use tally_domain::{ContentKind, DerivationPath, HsmScheme, Intent, KeyName, Scheme, WrappedKey};

/// The signed bytes of a Taproot input with scripts: its digest and the scripts' Merkle root.
const SCRIPT_INPUT_BYTES: usize = 64;

/// Checks that the response has valid signatures over the intent's content, and that `key` has made all of them.
pub(crate) fn signature(key: &KeyDetails, intent: &Intent, signed: &Signed) -> Result<(), Problem> {
    let other_key = || Problem::wrong_answer(format_args!("the signature is not by key {}", intent.key));
    let is_threshold = matches!(key.key.backing, KeyBacking::Threshold { .. });
    if signed.home.is_none() != is_threshold {
        return Err(other_key());
    }
    crosscheck::verify(intent, signed).map_err(|error| Problem::wrong_answer(format_args!("{error:#}")))?;
    let is_taproot = matches!(key.key.backing, KeyBacking::Threshold { scheme: Scheme::Taproot, .. });
    let is_own = |path: &DerivationPath, public_key: &[u8], signed_bytes: &[u8]| {
        // The scripts change the output key. The check above has matched it with the coin in the caller's PSBT.
        let has_scripts = is_taproot && intent.kind == ContentKind::Psbt && signed_bytes.len() == SCRIPT_INPUT_BYTES;
        path.steps().starts_with(intent.path.steps())
            && (has_scripts || child_key(&key.key, path).is_ok_and(|child| child == public_key))
    };
    let first_path = signed.signatures.first().map_or(&intent.path, |first| &first.path);
    if !is_own(first_path, &signed.public_key, &signed.signed_bytes)
        || !signed.signatures.iter().skip(1).all(|entry| is_own(&entry.path, &entry.public_key, &entry.signed_bytes))
    {
        return Err(other_key());
    }
    // The response does not name an RSA key's padding, so the check above accepts both.
    match key.hsm_public_key().filter(|key| key.key().scheme() == HsmScheme::Rsa3072) {
        Some(rsa) if rsa.verify(&signed.signed_bytes, &signed.signature).is_err() => {
            Err(Problem::wrong_answer("the signature does not have the key's padding"))
        }
        _ => Ok(()),
    }
}

/// Checks the header of wrapped data. Only the HSM can check the ciphertext.
pub(crate) fn wrapped(kek: &KeyName, blob: &[u8], plaintext_len: usize) -> Result<(), Problem> {
    let label = WrappedKey::from_bytes(blob).map_err(Problem::wrong_answer)?.label;
    if label.kek == *kek && usize::from(label.bytes) == plaintext_len {
        Ok(())
    } else {
        Err(Problem::wrong_answer("the wrapped data names another KEK or another length"))
    }
}
